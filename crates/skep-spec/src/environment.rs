//! Further clusters of one project, each in its own file: `skep.prod.toml` for the cluster `prod`.

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
};

use skep_access::{Cluster, store::owners::find_owner};
use skep_deploy::ownership::list_source_files;
use skep_model::{ClusterName, MachineName};
use skep_service::stack::Rules;

use crate::{
    discover::{find_compose_files, find_named, find_nearest, name_after},
    file::{Address, Document, File, NAME},
    origin::find_origin,
};

/// Returns the name of a cluster's own file.
pub fn name_environment(cluster: &ClusterName) -> String {
    format!("skep.{cluster}.toml")
}

/// Returns the clusters that have their own file in a directory.
pub fn list_environments(directory: &Path) -> Vec<ClusterName> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| {
        entry.file_name().to_str()?.strip_prefix("skep.")?.strip_suffix(".toml")?.parse().ok()
    });
    let mut names = Vec::from_iter(names);
    names.sort();
    names
}

/// Returns a cluster's own file as [`find_nearest`] does, unless it names another cluster, or a `skep.toml` is nearer.
pub fn find_environment(directory: &Path, cluster: &ClusterName) -> Option<PathBuf> {
    let path = find_named(directory, &name_environment(cluster))?;
    let depth = |path: &Path| path.components().count();
    let is_nearest = find_nearest(directory).is_none_or(|other| depth(&other) >= depth(&path));
    // The command reports a file that it cannot read.
    let text = skep_read::text(directory.join(&path), skep_read::limit::RECORD).unwrap_or_default();
    let is_own = File::name_in(&text).ok().flatten().is_none_or(|name| name == *cluster);
    (is_nearest && is_own).then_some(path)
}

/// Returns whether an existing cluster is from its own file, rather than from the `skep.toml` that is nearest to `directory`.
/// Both can describe it: a project may keep the own file only for `--file`.
pub fn is_from_own_file(cluster: &Cluster, directory: &Path) -> bool {
    let home = cluster.home();
    let record = cluster.record();
    if record.of_file.is_some() {
        return false;
    }
    let read = |path| skep_read::text(directory.join(path), skep_read::limit::RECORD).ok();
    let named = find_nearest(directory).and_then(read).and_then(|text| File::name_in(&text).ok());
    let Some(named) = named.filter(|name| name.as_ref().is_none_or(|name| *name == record.name))
    else {
        return true;
    };
    if let Ok(Some(origin)) = find_origin(home, &record.name) {
        let is_own = origin.ends_with(name_environment(&record.name));
        return is_own || named.is_none() && !origin.ends_with(NAME);
    }
    match list_source_files(cluster).unwrap_or_default().first() {
        Some(file) => file != NAME,
        // A release that knew own files would have recorded the origin, except in the store of a colleague.
        None => {
            find_owner(home, &record.name) != home.id()
                || named.is_none() && record.stacks.is_empty()
        }
    }
}

/// Returns the text of a file for existing hosts, with the Compose files of an absolute directory. Files
/// for development are left out: `compose.override.yaml` and `.env`.
pub fn describe_hosts(directory: &Path, cluster: &ClusterName, hosts: &[Address]) -> String {
    let mut text = format!(
        "name = \"{cluster}\"\ndriver = \"ssh\"\nknown-hosts = \"skep.{cluster}.known_hosts\"\n"
    );
    let managers = if hosts.len() < 3 { 1 } else { 3 };
    for (place, (host, name)) in hosts.iter().zip(name_nodes(hosts)).enumerate() {
        let _ = writeln!(text, "\n[[node]]\nname = \"{name}\"\nhost = \"{host}\"");
        text.extend((place < managers).then_some("role = \"manager\"\n"));
    }
    let Some((files, rules)) = find_compose_files(directory, cluster.as_str()) else { return text };
    let _ = writeln!(text, "\n[stack.{}]", name_stack(directory));
    let _ = writeln!(text, "compose = {}", toml::Value::from(files));
    text.extend((rules == Rules::Compose).then_some("rules = \"compose\"\n"));
    if directory.join(format!(".env.{cluster}")).is_file() {
        let _ = writeln!(text, "env-file = [\".env.{cluster}\"]");
    }
    text + "build = true\nregistry-auth = true\n"
}

/// Calls nodes as `ssh` does their hosts, if that gives each a name of its own.
fn name_nodes(hosts: &[Address]) -> Vec<String> {
    let of_host = |host: &Address| {
        let Address::Named(text) = host else { return None };
        let name = text.rsplit('@').next()?.split(['.', ':']).next()?.to_ascii_lowercase();
        name.parse::<MachineName>().is_ok().then_some(name)
    };
    let names = Vec::from_iter(hosts.iter().filter_map(of_host));
    match std::collections::BTreeSet::from_iter(&names).len() == hosts.len() {
        true => names,
        false => (1..=hosts.len()).map(|number| format!("node{number}")).collect(),
    }
}

/// Returns the only stack of the directory's `skep.toml`, so that services have the same names everywhere.
fn name_stack(directory: &Path) -> String {
    let text = skep_read::text(directory.join(NAME), skep_read::limit::RECORD).unwrap_or_default();
    let stacks = Document::parse(&text).map(|file| file.stack).unwrap_or_default();
    match <[_; 1]>::try_from(Vec::from_iter(stacks.into_keys())) {
        Ok([only]) if only.contains('.') => toml::Value::from(only).to_string(),
        Ok([only]) => only,
        Err(_) => name_after(directory),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use skep_model::Role;

    use super::*;

    #[test]
    fn a_cluster_stays_with_the_file_that_it_is_from() {
        use skep_access::{ClusterRecord, Home, Settings};
        for (nearest, origin, expected) in [
            ("name = 'prod'", None, false),
            ("name = 'prod'", Some("skep.toml"), false),
            ("name = 'prod'", Some("skep.prod.toml"), true),
            ("name = 'dev'", None, true),
            ("", Some("skep.toml"), false),
            ("", Some("other.toml"), true),
            ("", None, true),
        ] {
            let root = tempfile::tempdir().unwrap();
            let home = Home::open(Settings::of_test(root.path())).unwrap();
            let record = ClusterRecord::new("prod".parse().unwrap(), skep_machine::DriverKind::Ssh);
            record.save(&home).unwrap();
            fs::write(root.path().join(NAME), nearest).unwrap();
            if let Some(origin) = origin {
                crate::record_origin(
                    &home,
                    &record.name,
                    &root.path().join("earlier").join(origin),
                )
                .unwrap();
            }
            let is_own = is_from_own_file(&Cluster::new(&home, record), root.path());
            assert_eq!(is_own, expected, "{nearest}, from {origin:?}");
        }
    }

    #[test]
    fn a_file_for_hosts_has_their_variant_and_is_found_by_its_name() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path();
        for name in
            ["compose.yaml", "compose.override.yaml", "compose.prod.yml", ".env", ".env.prod"]
        {
            fs::write(directory.join(name), "").unwrap();
        }
        fs::write(directory.join(NAME), "stack.'my.shop'.compose = ['compose.yaml']").unwrap();
        let prod = "prod".parse().unwrap();
        let describe = |hosts: &str| {
            let hosts = Vec::from_iter(hosts.split(' ').map(|host| host.parse().unwrap()));
            describe_hosts(directory, &prod, &hosts)
        };
        let nodes = |hosts: &str| {
            let nodes = File::parse(&describe(hosts)).unwrap().nodes().unwrap();
            let star = |role| if role == Role::Manager { "*" } else { "" };
            Vec::from_iter(nodes.iter().map(|node| format!("{}{}", node.name, star(node.role))))
                .join(" ")
        };
        assert_eq!(nodes("a.example ann@B:22 c d"), "a* b* c* d");
        assert_eq!(nodes("a.example a.test"), "node1* node2");
        let text = describe("192.0.2.1");
        let files = ["compose.yaml", "compose.prod.yml"].map(PathBuf::from);
        assert_eq!(File::parse(&text).unwrap().stack["my.shop"].compose, files);
        assert!(text.contains("\nenv-file = [\".env.prod\"]"), "{text}");

        let below = directory.join("src");
        fs::create_dir(&below).unwrap();
        fs::write(directory.join("skep.prod.toml"), &text).unwrap();
        fs::write(directory.join("skep.test.toml"), &text).unwrap();
        assert_eq!(find_environment(&below, &prod).unwrap(), Path::new("../skep.prod.toml"));
        assert_eq!(find_environment(&below, &"test".parse().unwrap()), None);
        fs::write(below.join(NAME), "").unwrap();
        assert_eq!(find_environment(&below, &prod), None);
    }
}
