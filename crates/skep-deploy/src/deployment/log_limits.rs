//! Limits the logs of services. By default, an engine lets them grow until its disk is full.

use serde_json::{Value, json};
use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, Silence, SwarmAccess},
};
use skep_guest::Command;
use skep_service::stack::Project;
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, defaults::Defaults};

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
        defaults: &mut Defaults<'_>,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let mut services = Vec::from_iter(&mut project.services);
        services.retain(|one| one.spec["TaskTemplate"]["LogDriver"].is_null());
        if services.is_empty() || !self.gets_defaults() {
            return Ok(());
        }
        let logging = match self.options.has_engine_logging {
            true => EngineLogging::Configured,
            false => ask_engines(current.access, cancel).await?,
        };
        let has_limit = |spec: &Value| spec["TaskTemplate"]["LogDriver"] == describe_limit();
        for service in services {
            let gets_limit = match logging {
                EngineLogging::Unlimited => defaults.is_due(&service.name, has_limit),
                EngineLogging::Configured => false,
                // A change might have to be undone.
                EngineLogging::Unknown => defaults.find_spec(&service.name).is_none_or(has_limit),
            };
            if gets_limit {
                service.spec["TaskTemplate"]["LogDriver"] = describe_limit();
            }
        }
        Ok(())
    }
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
        let Some(record) = access.cluster.as_ref().map(|one| one.record()) else {
            return Ok(false);
        };
        // Only an existing host has settings that are not from skep.
        if !record.driver.adopts_hosts() {
            let mut options =
                record.machines.iter().filter_map(|one| one.engine.settings.get("log-opts"));
            return Ok(options.any(|options| options.get("max-size").is_some()));
        }
        Ok(!access.run_query(node, &build_query(), cancel).await?.stdout.is_empty())
    };
    let (has_driver, has_limit) = tokio::try_join!(has_driver, has_limit)?;
    Ok(has_driver || has_limit)
}
