//! Deployments from one [version](crate::versions) of the files to another, with kills, failures and rollbacks. The
//! invariants:
//!
//! - The services that write to a volume at one moment also do so in one of the two versions.
//! - A service only starts on an empty volume in the place of its data if skep has said so.
//! - A host name that both versions serve without a volume always has a running task.
//! - A scheduled job does not run.
//! - A refusal changes nothing, a failure returns to the first version, and a second `up` has nothing to do.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use serde_json::json;
use skep_cluster::{ClusterError, execute::up, plan::plan};
use skep_service::{schedule::has_schedule, stack::StackError};
use skep_swarm::fake::RunningTask;

use crate::{
    player::kill_after,
    random::Random,
    site::Site,
    variable,
    versions::{SECRETS, Service, Version},
    volumes::list_mounted,
};

/// Pairs of versions in each run.
const PAIRS: u64 = 15;

/// What happens to the deployment of the second version.
#[derive(Debug, Clone, Copy)]
enum Course {
    Succeeds,
    IsRolledBack,
    Fails,
    /// It is killed after so many steps, and repeated.
    IsRepeated(usize),
    /// It is killed, and the first version is deployed again.
    IsAbandoned(usize),
}

fn name_service(task: &RunningTask) -> String {
    task.service["Spec"]["Name"].as_str().unwrap().into()
}

/// Returns the host names that must always answer, each with the services that may do so.
fn list_stateless_routes(versions: [&Version; 2]) -> BTreeMap<&'static str, BTreeSet<String>> {
    let all = || versions.into_iter().flat_map(|version| &version.services);
    let is_stateless = |name: &String| {
        all().filter(|one| one.name() == *name).all(|one| one.volume.is_none() && one.runs())
    };
    let mut routes = BTreeMap::<_, Vec<_>>::new();
    for service in all() {
        if let Some(host) = service.host {
            routes.entry(host).or_default().push(service.name());
        }
    }
    routes.retain(|_, services| services.len() == 2 && services.iter().all(is_stateless));
    routes.into_iter().map(|(host, services)| (host, services.into_iter().collect())).collect()
}

/// Checks the invariants about running tasks from now on. The result gets the first violation.
fn watch_tasks(site: &Site, versions: [&Version; 2]) -> Arc<Mutex<Option<String>>> {
    let allowed = versions.map(Version::list_writers);
    let routes = list_stateless_routes(versions);
    let violation = Arc::<Mutex<Option<String>>>::default();
    let first = violation.clone();
    site.player.bench.world.observe_tasks(move |tasks| {
        let mut writers = BTreeMap::<_, BTreeSet<_>>::new();
        for task in tasks {
            for volume in list_mounted(task) {
                writers.entry(volume).or_default().insert(name_service(task));
            }
        }
        let shared = writers.iter().find(|(volume, services)| {
            !allowed.iter().filter_map(|one| one.get(**volume)).any(|all| services.is_subset(all))
        });
        let down = routes
            .iter()
            .find(|(_, services)| !tasks.iter().any(|task| services.contains(&name_service(task))));
        let job = tasks.iter().find(|task| has_schedule(&task.service["Spec"]));
        let found = shared
            .map(|(volume, services)| format!("{services:?} write to {volume}"))
            .or_else(|| Some(format!("no task serves {}", down?.0)))
            .or_else(|| Some(format!("{} has run", name_service(job?))));
        let mut first = first.lock().unwrap();
        *first = first.take().or(found);
    });
    violation
}

/// Returns the empty volumes that take the place of a service's data. After a rename of the service, only a volume that
/// no other service keeps shows that it had any.
fn list_emptied(old: &Version, new: &Version) -> Vec<String> {
    let stored = old.list_writers();
    let is_kept = |volume: &String| {
        new.services.iter().any(|one| new.name_volume(one).as_ref() == Some(volume))
    };
    let had_data = |service: &&Service| {
        let mut earlier = old.services.iter().filter(|one| one.identity == service.identity);
        earlier.any(|one| {
            let volume = old.name_volume(one).filter(|volume| stored.contains_key(volume));
            volume.is_some_and(|volume| one.name() == service.name() || !is_kept(&volume))
        })
    };
    let volumes = new.services.iter().filter(had_data).filter_map(|one| new.name_volume(one));
    volumes.filter(|volume| !stored.contains_key(volume)).collect()
}

fn is_refusal(error: &ClusterError) -> bool {
    matches!(
        error,
        ClusterError::Guarded { .. } | ClusterError::Stack(StackError::Obstacles { .. })
    )
}

impl Site {
    async fn with_version(version: &Version) -> Self {
        let site = Self::create(1, variable("SKEP_SEED").is_some()).await;
        let manager = site.cluster.manager(&site.cancel).await.unwrap().0;
        for name in SECRETS {
            manager
                .post_json("/secrets/create", &[], &json!({"Name": name}), &site.cancel)
                .await
                .unwrap();
        }
        site.up(version).await.unwrap();
        site.settle().await;
        site
    }

    async fn up(&self, version: &Version) -> Result<(), ClusterError> {
        self.apply_file(&version.to_deployments()).await
    }

    async fn list_services(&self) -> BTreeSet<String> {
        self.settle().await.iter().map(name_service).collect()
    }

    /// Runs a command that must end in `version`, unless it is refused and changes nothing. Returns whether it has run.
    async fn reach(
        &self,
        version: &Version,
        command: impl Future<Output = Result<(), ClusterError>>,
    ) -> Result<bool, String> {
        let world = &self.player.bench.world;
        let count_changes = || world.count_all(&["POST /services/", "POST /networks/", "DELETE /"]);
        let before = count_changes();
        match Box::pin(command).await {
            Err(error) if is_refusal(&error) && count_changes() == before => return Ok(false),
            Err(error) => return Err(format!("it fails: {error}: {error:?}")),
            Ok(()) => {}
        }
        let running = self.list_services().await;
        if running != version.list_running() {
            return Err(format!("{running:?} run in the end"));
        }
        let spec = self.describe_file(&version.to_deployments());
        let context = self.player.context(&self.cancel);
        match Box::pin(plan(self.cluster.home(), &self.player.name, &spec, context)).await {
            Ok(plan) if plan.steps.is_empty() => Ok(true),
            left => Err(format!("a second `up` has the plan {left:?}")),
        }
    }
}

/// Returns whether the second version was not refused.
async fn play(old: &Version, new: &Version, course: Course) -> Result<bool, String> {
    let site = Box::pin(Site::with_version(old)).await;
    let violation = watch_tasks(&site, [old, new]);
    let has_run = match course {
        Course::Succeeds | Course::IsRolledBack => site.reach(new, site.up(new)).await?,
        Course::IsRepeated(steps) => {
            kill_after(steps, Box::pin(site.up(new))).await;
            site.reach(new, site.up(new)).await?
        }
        Course::IsAbandoned(steps) => {
            kill_after(steps, Box::pin(site.up(new))).await;
            site.reach(old, site.up(old)).await?;
            false
        }
        Course::Fails => {
            let broken = Version { is_broken: true, ..new.clone() };
            let has_failed = site.up(&broken).await.is_err_and(|error| !is_refusal(&error));
            // A stack without a running service cannot fail, and so keeps its changes.
            let can_fail = |stack| new.services.iter().any(|one| one.stack == stack && one.runs());
            let running = site.list_services().await;
            if new.services.iter().all(|one| can_fail(one.stack))
                && !running.is_superset(&old.list_running())
            {
                return Err(format!("only {running:?} run after the failure"));
            }
            has_failed
        }
    };
    if let Some(volume) = list_emptied(old, new).first().filter(|_| has_run) {
        return Err(format!("{volume} starts empty"));
    }
    let list_others = |version: &Version| {
        Vec::from_iter(version.services.iter().filter(|one| one.stack != "shop").cloned())
    };
    let changes_only_shop =
        list_others(old) == list_others(new) && new.services.iter().any(|one| one.stack == "shop");
    if matches!(course, Course::IsRolledBack) && has_run && changes_only_shop {
        site.reach(old, site.roll_back(Some(1))).await?;
    }
    site.settle().await;
    site.player.check_data()?;
    violation.lock().unwrap().take().map_or(Ok(has_run), Err)
}

fn run(old: &Version, new: &Version, course: Course) -> Result<bool, String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime
        .block_on(Box::pin(play(old, new, course)))
        .map_err(|error| format!("{course:?}: {error}{new}"))
}

#[test]
fn no_edit_costs_data_or_a_route() {
    let first = variable("SKEP_SEED").or(variable("SKEP_FIRST")).unwrap_or(0);
    let count = variable("SKEP_SEED").map_or(variable("SKEP_HISTORIES").unwrap_or(PAIRS), |_| 1);
    let mut failures = Vec::new();
    for seed in first..first + count {
        let random = &mut Random::new(seed);
        let old = Version::of_shop(random.one_in(2));
        let mut new = old.clone();
        while new == old || random.one_in(2) && new.services.len() > 2 {
            new = new.edit(random);
        }
        let steps = 40 + random.below(80);
        let course = random.pick([
            Course::Succeeds,
            Course::IsRolledBack,
            Course::Fails,
            Course::IsRepeated(steps),
            Course::IsAbandoned(steps),
        ]);
        failures.extend(run(&old, &new, course).err().map(|error| format!("seed {seed}, {error}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Random pairs may all be refused, which these must not be.
#[test]
fn common_edits_are_deployed_and_undone() {
    let old = Version::of_shop(false);
    let edits: [fn(&mut [Service]); 7] = [
        |all| all[0].key = "postgres",
        |all| all[0].key = "postgres",
        |all| all[2].key = "app",
        |all| {
            (all[0].volume, all[1].volume, all[3].volume) =
                (Some("keys"), Some("data"), Some("keys"));
        },
        |all| (all[1].port, all[2].port) = (Some(82), Some(81)),
        |all| all[4].stack = "new",
        |all| (all[0].key, all[3].key) = ("dump", "db"),
    ];
    for (edit, course) in
        edits.into_iter().zip([Course::Fails, Course::IsRolledBack].into_iter().cycle())
    {
        let mut new = old.clone();
        edit(&mut new.services);
        assert!(run(&old, &new, course).unwrap_or_else(|error| panic!("{error}")), "{new}");
    }
}

#[test]
fn a_writer_does_not_move_to_another_stack_while_it_runs() {
    let old = Version::of_shop(true);
    let mut new = old.clone();
    new.services[0].stack = "new";
    assert_eq!(run(&old, &new, Course::Succeeds), Ok(false));
}

#[tokio::test(start_paused = true)]
async fn an_unpruned_writer_is_refused_unless_it_is_allowed() {
    let mut version = Version::of_shop(false);
    let site = Site::with_version(&version).await;
    version.services[0].key = "postgres";
    let mut shop = version.to_deployments().pop().unwrap();
    let error = site.run_deployment(&shop).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "shop_postgres would write to volume shop_data while shop_db still does"
    );
    shop.options.allows_second_writer = true;
    site.run_deployment(&shop).await.unwrap();
    assert!(
        site.list_services().await.is_superset(&["shop_db".into(), "shop_postgres".into()].into())
    );
}

#[tokio::test(start_paused = true)]
async fn a_second_stack_on_the_same_volume_is_refused() {
    let mut version = Version::of_shop(true);
    let site = Site::with_version(&version).await;
    version.services.push(Service { stack: "staging", ..version.services[0].clone() });
    let error = site.up(&version).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "staging_db would write to volume named_data while shop_db still does"
    );
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_a_cleanup_has_deleted_needs_the_flag() {
    let running = Version::of_shop(false);
    let site = Site::with_version(&running).await;
    let mut stopped = running.clone();
    stopped.services[1].replicas = 0;
    site.up(&stopped).await.unwrap();
    site.settle().await;
    for machine in &site.cluster.record().machines {
        site.player.bench.world.damage(&machine.name, |guest| guest.volumes.remove("shop_keys"));
    }
    let error = site.up(&running).await.unwrap_err().to_string();
    assert!(
        error.starts_with("shop_cache starts with an empty volume shop_keys, which was deleted"),
        "{error}"
    );
    let mut spec = site.describe_file(&running.to_deployments());
    spec.accepts_data_loss = true;
    let context = site.player.context(&site.cancel);
    Box::pin(up(site.cluster.home(), &site.player.name, &spec, context)).await.unwrap();
    assert_eq!(site.list_services().await, running.list_running());
}
