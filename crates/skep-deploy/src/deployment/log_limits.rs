//! Limits the logs of services. By default, an engine lets them grow until its disk is full.

use serde_json::{Value, json};
use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, Silence, SwarmAccess},
};
use skep_guest::Command;
use skep_service::{
    api::{FailureAction, RestartCondition, Service, Task, TaskState},
    stack::Project,
};
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment};

/// The engines' default driver. Services keep it, because log collectors read its files.
const DRIVER: &str = "json-file";

/// Prints something if the engine has a limit of its own, which its API does not report.
const FIND_LIMIT: &str = r#"grep -so '"max-size"' /etc/docker/daemon.json || :"#;

pub(super) fn build_query() -> Command {
    Command::script("reading the engine's log limit", FIND_LIMIT).as_root()
}

fn describe_limit() -> Value {
    json!({"Name": DRIVER, "Options": {"max-size": "10m", "max-file": "3"}})
}

/// What the engines of a swarm do with logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EngineLogging {
    Unlimited,
    /// The user has chosen a driver or a limit for an engine. A service's setting would override it.
    Configured,
    /// Some engines have not answered, and the others have no limit.
    Unknown,
}

impl Deployment {
    /// Adds the limit to the services without `logging`.
    pub(super) async fn limit_logs(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let mut services = Vec::from_iter(&mut project.services);
        services.retain(|one| one.spec["TaskTemplate"]["LogDriver"].is_null());
        if services.is_empty() {
            return Ok(());
        }
        let logging = match self.options.has_engine_logging {
            true => EngineLogging::Configured,
            false => ask_engines(current.access, cancel).await?,
        };
        for service in services {
            let gets_limit = match current.find_service(&service.name) {
                Some(known) if must_stay(known, &current.tasks, logging) => {
                    let all: Vec<Value> =
                        current.access.manager.get_json("/services", &[], cancel).await?;
                    let mut written = all.iter().filter(|one| one["ID"] == known.id.as_str());
                    written.any(|one| one["Spec"]["TaskTemplate"]["LogDriver"] == describe_limit())
                }
                _ => logging != EngineLogging::Configured,
            };
            if gets_limit {
                service.spec["TaskTemplate"]["LogDriver"] = describe_limit();
            }
        }
        Ok(())
    }
}

/// An existing service stays as it is if a change would run it again, or might have to be undone.
fn must_stay(known: &Service, tasks: &[Task], logging: EngineLogging) -> bool {
    logging == EngineLogging::Unknown || runs_once(known, tasks)
}

/// Returns whether a service is a job, has the settings of one that others wait for, or has completed.
fn runs_once(Service { id, spec, .. }: &Service, tasks: &[Task]) -> bool {
    let may_end = matches!(
        spec.task_template.restart_policy.condition,
        RestartCondition::None | RestartCondition::OnFailure
    );
    let is_awaited = spec
        .update_config
        .as_ref()
        .is_some_and(|one| one.failure_action == FailureAction::Continue);
    let newest =
        tasks.iter().filter(|task| task.service_id == *id).max_by_key(|task| task.created_at);
    let has_completed = newest.is_some_and(|task| task.status.state == TaskState::Complete);
    spec.mode.is_job() || may_end && (is_awaited || has_completed)
}

async fn ask_engines(
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<EngineLogging, ClusterError> {
    let answers = access.ask_nodes(cancel, |node| is_configured(access, node, cancel)).await?;
    Ok(if answers.answered.iter().any(|(_, is_configured)| *is_configured) {
        EngineLogging::Configured
    } else if answers.silent.iter().all(|node| matches!(node.silence, Silence::Foreign)) {
        EngineLogging::Unlimited
    } else {
        EngineLogging::Unknown
    })
}

async fn is_configured(
    access: &SwarmAccess,
    node: &NodeEngine,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    let has_driver = async {
        let info: Value = node.engine.get_json("/info", &[], cancel).await?;
        Ok::<_, ClusterError>(info["LoggingDriver"].as_str().is_some_and(|name| name != DRIVER))
    };
    let has_limit = async {
        // Only an existing host has settings that are not from skep.
        if access.cluster.as_ref().is_none_or(|one| !one.record().driver.adopts_hosts()) {
            return Ok(false);
        }
        Ok(!access.run_query(node, &build_query(), cancel).await?.stdout.is_empty())
    };
    let (has_driver, has_limit) = tokio::try_join!(has_driver, has_limit)?;
    Ok(has_driver || has_limit)
}

#[cfg(test)]
mod tests {
    use super::{EngineLogging::*, *};

    /// Returns whether a service whose task has this state keeps its setting, for each kind of engines.
    fn decide(spec: &Value, state: &str) -> [bool; 3] {
        let service = serde_json::from_value(json!({"ID": "a", "Spec": spec})).unwrap();
        let task = json!({"ID": "t", "ServiceID": "a", "Status": {"State": state}});
        let tasks = [serde_json::from_value(task).unwrap()];
        [Unlimited, Configured, Unknown].map(|logging| must_stay(&service, &tasks, logging))
    }

    #[test]
    fn a_server_follows_the_engines_only_if_they_are_known() {
        let spec = json!({"TaskTemplate": {"RestartPolicy": {"Condition": "on-failure"}}});
        assert_eq!(decide(&spec, "running"), [false, false, true]);
    }

    #[test]
    fn no_migration_runs_again_for_the_limit() {
        let once = json!({"RestartPolicy": {"Condition": "none"}});
        for (spec, state) in [
            (json!({"Mode": {"ReplicatedJob": {}}}), "complete"),
            (json!({"TaskTemplate": once}), "complete"),
            (
                json!({"TaskTemplate": once, "UpdateConfig": {"FailureAction": "continue"}}),
                "running",
            ),
        ] {
            assert_eq!(decide(&spec, state), [true; 3], "{spec}");
        }
    }
}
