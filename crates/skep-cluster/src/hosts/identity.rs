//! Which of the clusters of one name a file describes. A cluster is its hosts: two projects can both call theirs `prod`.
//!
//! A store has one cluster of each name, so each further one is in a store of its own inside it.

use skep_access::{
    Cluster, ClusterError, Home,
    store::{marks, user_ssh::UserSsh},
    team,
};
use skep_context::Context;
use skep_lifecycle::machines::NewMachine;
use skep_machine::ssh::Host;
use skep_model::ClusterName;
use skep_spec::{ClusterFile, UserEnvironment, find_origin};

use super::{find_cluster, find_own_keys, has_hosts_of};
use crate::observe::hosts::list_hosts;

/// Returns the store that has the only cluster `name`, or `home` if there is none.
///
/// # Errors
/// [`ClusterError::Guarded`] if several clusters have that name; [`ClusterError::Store`].
pub fn find_store(home: &Home, name: &ClusterName) -> Result<Home, ClusterError> {
    let mut stores = home.list_stores()?;
    stores.retain(|store| store.has_cluster(name));
    if stores.len() < 2 {
        return Ok(stores.pop().unwrap_or_else(|| home.clone()));
    }
    let each = stores.iter().filter_map(|store| Cluster::open(store, name).ok());
    let each =
        String::from_iter(each.map(|cluster| format!("\n  one with {}", name_machines(&cluster))));
    let text = format!("{} clusters are called {name}:{each}", stores.len());
    Err(ClusterError::refusal(
        text,
        "run the command in the directory whose cluster file has these hosts",
    ))
}

/// Returns the store that has the cluster `name` which `file` describes, or that is to get it. Changes no host.
/// The store forgets a lost cluster that a colleague has restored on the hosts of the file.
///
/// # Errors
/// [`ClusterError::Guarded`] if the file describes local machines, and the cluster is of hosts; [`ClusterError::Request`]
/// if only its unknown hosts could tell; as [`find_store`].
pub async fn select_store(
    home: &Home,
    name: &ClusterName,
    file: &ClusterFile,
    user: UserEnvironment<'_>,
    context: Context<'_>,
) -> Result<Home, ClusterError> {
    let mut clusters = Vec::new();
    for store in home.list_stores()?.iter().filter(|store| store.has_cluster(name)) {
        // The command reports a damaged record, or rebuilds it.
        let Ok(cluster) = Cluster::open(store, name) else { return find_store(home, name) };
        clusters.push(cluster);
    }
    let content = file.content();
    let is_local = content.driver.is_some() || !content.node.is_empty();
    // A file without a name says nothing against a local cluster that the user has selected.
    let may_differ =
        content.name.is_some() || clusters.iter().any(|one| one.record().driver.is_shared());
    if clusters.is_empty() {
        Ok(home.clone())
    } else if has_hosts_of(file, name) && may_differ {
        Box::pin(select_by_hosts(home, &clusters, file, user, context)).await
    } else if is_local && content.name.as_ref() == Some(name) {
        Box::pin(select_local(&clusters, file, context)).await
    } else {
        find_store(home, name)
    }
}

async fn select_local(
    clusters: &[Cluster],
    file: &ClusterFile,
    context: Context<'_>,
) -> Result<Home, ClusterError> {
    for cluster in clusters {
        if !cluster.record().driver.is_shared()
            || compare_origin(cluster, file, context).await? == Origin::ThisFile
        {
            return Ok(cluster.home().clone());
        }
    }
    let other = &clusters[0];
    let text = format!(
        "{} describes machines on this host, but cluster {} has the hosts {}",
        file.path().display(),
        other.record().name,
        name_machines(other)
    );
    Err(ClusterError::refusal(text, "change `name` in that file"))
}

async fn select_by_hosts(
    home: &Home,
    clusters: &[Cluster],
    file: &ClusterFile,
    user: UserEnvironment<'_>,
    context: Context<'_>,
) -> Result<Home, ClusterError> {
    let name = &clusters[0].record().name;
    let spec = match (file.to_hosts(user, context).await, clusters) {
        (Ok(spec), _) => spec,
        // The store has its own logins.
        (Err(_), [only]) if compare_origin(only, file, context).await? != Origin::OtherProject => {
            return Ok(only.home().clone());
        }
        (Err(error), _) => return Err(error),
    };
    let hosts = list_hosts(name, &spec);
    if let Some(cluster) = clusters
        .iter()
        .find(|cluster| hosts.iter().any(|host| has_host(cluster, host, &spec.user_ssh)))
    {
        // If this store has met the new hosts during their restore, they did not have the swarm yet. A copy has that
        // swarm too, but does not replace its original.
        let is_copy = marks::isolation(cluster.home(), name).is_set();
        let swarm = cluster.record().swarm.as_ref().filter(|_| !is_copy);
        for former in clusters.iter().filter(|other| other.home().id() != cluster.home().id()) {
            if swarm.is_some() && former.record().swarm.as_ref() == swarm {
                forget_if_lost(former, file, context).await?;
            }
        }
        return Ok(cluster.home().clone());
    }
    // The hosts may have other addresses now. They are asked from another store, because connections belong to names.
    let vacant = home.open_vacant_store(name)?;
    if let Ok(Some(existing)) =
        find_cluster(&vacant, name, &spec, find_own_keys(user).as_deref(), context).await
    {
        let is_same = |cluster: &&Cluster| {
            team::find_id(cluster.home(), name).as_deref() == Some(existing.id())
        };
        let mut own = clusters.iter().find(is_same);
        if own.is_none()
            && let Some(former) = clusters.iter().find(|one| existing.has_swarm_of(one))
            && forget_if_lost(former, file, context).await?
        {
            own = Some(former);
        }
        let store = own.map_or(vacant, |cluster| cluster.home().clone());
        return existing.abandon().await.map(|()| store);
    }
    for cluster in clusters {
        if compare_origin(cluster, file, context).await? == Origin::ThisFile {
            let text = format!(
                "cluster {name} has {}, and none of the hosts of {}",
                name_machines(cluster),
                file.path().display()
            );
            context.events.warn("", text);
            return Ok(cluster.home().clone());
        }
    }
    Ok(vacant)
}

/// Forgets a cluster whose swarm now runs on the hosts of `file`, unless its own hosts respond. Returns whether it did.
async fn forget_if_lost(
    former: &Cluster,
    file: &ClusterFile,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    let is_lost = compare_origin(former, file, context).await? != Origin::OtherProject
        && Box::pin(team::is_lost(former, context)).await;
    if is_lost {
        Box::pin(team::forget_lost(former, context)).await?;
    }
    Ok(is_lost)
}

/// Returns the store's cluster `name` if its hosts are lost, and `file` lists new ones for a restore.
///
/// # Errors
/// [`ClusterError::Guarded`] if the cluster still runs on other hosts than those of the file; as [`find_cluster`].
#[doc(hidden)]
pub async fn find_replaced(
    home: &Home,
    name: &ClusterName,
    file: &ClusterFile,
    user: UserEnvironment<'_>,
    context: Context<'_>,
) -> Result<Option<Cluster>, ClusterError> {
    if !has_hosts_of(file, name) || team::find_id(home, name).is_none() {
        return Ok(None);
    }
    let cluster = Cluster::open(home, name)?;
    let spec = file.to_hosts(user, context).await?;
    if team::is_lost(&cluster, context).await {
        let vacant = home.open_vacant_store(name)?;
        return match find_cluster(&vacant, name, &spec, find_own_keys(user).as_deref(), context)
            .await?
        {
            Some(existing) => existing.abandon().await.map(|()| None),
            None => Ok(Some(cluster)),
        };
    }
    if list_hosts(name, &spec).iter().any(|host| has_host(&cluster, host, &spec.user_ssh)) {
        return Ok(None);
    }
    Err(ClusterError::refusal(
        format!("cluster {name} still runs on its former hosts: {}", name_machines(&cluster)),
        "switch those hosts off, because both swarms would run the jobs and write the backups",
    ))
}

/// Private addresses repeat behind different jump hosts, proxies and ports.
fn has_host(cluster: &Cluster, host: &NewMachine, ssh: &UserSsh) -> bool {
    let Some(own) = host.login() else { return false };
    let proxy = ssh.find_route(&host.name, own.address).and_then(|route| route.proxy.clone());
    let locate = |host: &Host| (host.address, host.ssh_port, host.jump.clone());
    cluster.record().machines.iter().any(|machine| {
        machine.options.login().map(locate) == Some(locate(own))
            && cluster.ssh_route(machine).and_then(|route| route.proxy) == proxy
    })
}

/// What a cluster was last changed from, apart from its hosts.
#[derive(Debug, PartialEq, Eq)]
enum Origin {
    ThisFile,
    OtherProject,
    Unknown,
}

async fn compare_origin(
    cluster: &Cluster,
    file: &ClusterFile,
    context: Context<'_>,
) -> Result<Origin, ClusterError> {
    let checkout = file.read_checkout(context.cancel).await?;
    let ownership = file.find_ownership(cluster, &checkout, context.cancel).await?;
    Ok(match find_origin(cluster.home(), &cluster.record().name)? {
        // A job may check out each project at the same path.
        _ if ownership.is_foreign() => Origin::OtherProject,
        Some(origin) if origin == checkout.path => Origin::ThisFile,
        Some(_) if !ownership.has_own_stack() => Origin::OtherProject,
        _ => Origin::Unknown,
    })
}

/// `web1 (192.0.2.1), web2 (192.0.2.2)`
fn name_machines(cluster: &Cluster) -> String {
    let names = cluster.record().machines.iter().map(|machine| match machine.address {
        Some(address) => format!("{} ({address})", machine.name),
        None => machine.name.to_string(),
    });
    Vec::from_iter(names).join(", ")
}

#[cfg(test)]
mod tests {
    use skep_machine::{DriverKind, DriverOptions};
    use std::{collections::BTreeMap, fs, path::Path};

    use skep_access::{ClusterRecord, MachineRecord, Settings};
    use skep_model::{Events, Role};
    use skep_spec::{file::Address, record_origin};
    use tokio_util::sync::CancellationToken;

    use super::*;

    /// No process listens on these ports.
    const FIRST: &str = "127.81.0.1:1";
    const SECOND: &str = "127.81.0.2:1";

    fn add_cluster(home: &Home, host: &str, origin: &Path) {
        let Ok(Address::At(host)) = host.parse() else { panic!("{host}") };
        let mut record = ClusterRecord::new("prod".parse().unwrap(), DriverKind::Ssh);
        let options = DriverOptions::Ssh(Some(host));
        record.machines.push(MachineRecord::new(
            "web1".parse().unwrap(),
            Some(Role::Manager),
            0,
            options,
        ));
        record.save(home).unwrap();
        record_origin(home, &record.name, origin).unwrap();
    }

    fn describe_host(host: &str) -> String {
        format!(
            "name = 'prod'\ndriver = 'ssh'\nnode = [{{name = 'web1', role = 'manager', host = '{host}'}}]"
        )
    }

    #[tokio::test]
    async fn a_host_follows_its_file_to_another_port_and_its_record_has_no_route() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(Settings::of_test(directory.path())).unwrap();
        let path = directory.path().join("skep.toml");
        let name = "prod".parse().unwrap();
        add_cluster(&home, FIRST, &path);
        let mut record = ClusterRecord::load(&home, &name).unwrap().unwrap();
        record.machines[0].address = Some([127, 81, 0, 1].into());
        record.save(&home).unwrap();
        let user = UserEnvironment { variables: &BTreeMap::new(), home_directory: None };
        let events = Events::none();
        let cancel = CancellationToken::new();
        let context = Context::new(&events, &cancel);
        for address in [FIRST, "127.81.0.1:2"] {
            fs::write(&path, describe_host(address)).unwrap();
            let file = ClusterFile::read(&path).unwrap();
            let spec = file.to_hosts(user, context).await.unwrap();
            assert_eq!(spec.named()[0].host, address.parse().ok());
            let consent = Default::default();
            crate::hosts::attach(&home, &name, Some(&file), user, &consent, context).await.unwrap();
            let cluster = Cluster::open(&home, &name).unwrap();
            let access = cluster.access(&cluster.record().machines[0]).unwrap();
            assert_eq!(access.address().to_string(), address);
            assert_eq!(access.route().unwrap().alias, "127.81.0.1");
            assert_eq!(access.jump, None);
        }
    }

    async fn select(home: &Home, path: &Path, text: &str) -> Result<Home, ClusterError> {
        fs::write(path, text).unwrap();
        let user = UserEnvironment { variables: &BTreeMap::new(), home_directory: None };
        let events = Events::none();
        let cancel = CancellationToken::new();
        let file = ClusterFile::read(path).unwrap();
        select_store(home, &"prod".parse().unwrap(), &file, user, Context::new(&events, &cancel))
            .await
    }

    #[tokio::test]
    async fn a_silent_cluster_is_forgotten_for_its_successor_but_not_for_its_copy() {
        for is_copy in [false, true] {
            let root = tempfile::tempdir().unwrap();
            let home = Home::open(Settings::of_test(root.path())).unwrap();
            let path = root.path().join("skep.toml");
            let name = "prod".parse().unwrap();
            add_cluster(&home, FIRST, &path);
            let inner = home.open_vacant_store(&name).unwrap();
            add_cluster(&inner, SECOND, &path);
            for store in [&home, &inner] {
                let mut record = ClusterRecord::load(store, &name).unwrap().unwrap();
                record.swarm = Some("same".into());
                record.save(store).unwrap();
            }
            // Only a shared cluster can be lost.
            fs::write(home.layout().cluster(&name).directory().join("shared.json"), "").unwrap();
            if is_copy {
                let isolated = marks::Isolated { swarm: "same".into() };
                marks::isolation(&inner, &name).set(isolated).unwrap();
            }
            let selected = select(&home, &path, &describe_host(SECOND)).await.unwrap();
            assert_eq!(selected.id(), inner.id());
            assert_eq!(home.has_cluster(&name), is_copy);
        }
    }

    #[tokio::test]
    async fn a_file_selects_the_cluster_that_has_its_hosts() {
        let root = tempfile::tempdir().unwrap();
        let home = Home::open(Settings::of_test(root.path())).unwrap();
        let [own, other] = ["own.toml", "other.toml"].map(|name| root.path().join(name));
        add_cluster(&home, FIRST, &own);
        for (path, text, is_first) in [
            (&other, describe_host(FIRST), true),
            (&other, describe_host(SECOND), false),
            (&other, describe_host("127.81.0.1:2"), false),
            (&other, describe_host(SECOND).replace("name = 'prod'", ""), false),
            (&other, "name = 'prod'".into(), true),
            (&other, "name = 'dev'\ndriver = 'container'".into(), true),
            // All its hosts are being replaced.
            (&own, describe_host(SECOND), true),
        ] {
            let store = select(&home, path, &text).await.unwrap();
            assert_eq!(store.id() == home.id(), is_first, "{text}");
        }
        let local = select(&home, &other, "name = 'prod'\ndriver = 'container'").await.unwrap_err();
        assert!(local.to_string().contains("describes machines on this host"), "{local}");

        let inner = select(&home, &other, &describe_host(SECOND)).await.unwrap();
        add_cluster(&inner, SECOND, &other);
        assert_eq!(select(&home, &own, &describe_host(SECOND)).await.unwrap().id(), inner.id());
        assert_eq!(select(&home, &other, &describe_host(FIRST)).await.unwrap().id(), home.id());
        let ambiguous = find_store(&home, &"prod".parse().unwrap()).unwrap_err();
        assert!(ambiguous.to_string().starts_with("2 clusters are called prod"), "{ambiguous}");
    }
}
