//! The result of the last run, which the job keeps in a config of the swarm.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use skep_access::ClusterError;
use skep_engine::{Engine, filters_json};
use skep_service::stack::NAMESPACE_LABEL;
use tokio_util::sync::CancellationToken;

use super::{
    records::{Record, VolumeRecord, parse_records},
    settings::BACKUP_STACK,
};

const LABEL: &str = "skep.backup.report";

/// What the last run has saved. The default is that of a job that has not run yet.
#[derive(Debug, Default)]
pub struct Report {
    /// The ID of the run's task.
    pub(super) task: String,
    /// The ID of the backup that the run has written, which may be incomplete.
    pub backup: Option<String>,
    /// The time of the last run without an error, in seconds since 1970.
    pub succeeded: Option<i64>,
    /// The newest snapshot of each volume, which is from an earlier run if this one has failed.
    pub volumes: Vec<VolumeRecord>,
    /// Sentences about the data that backups leave out.
    pub omissions: Vec<String>,
    pub errors: Vec<String>,
}

impl Report {
    /// Asks a manager. Needs neither the target nor its password.
    ///
    /// # Errors
    /// [`ClusterError::Engine`]; as [`parse_records`].
    pub async fn read(manager: &Engine, cancel: &CancellationToken) -> Result<Self, ClusterError> {
        let filters = filters_json(&[("label", LABEL)]);
        let configs: Vec<Value> =
            manager.get_json("/configs", &[("filters", &filters)], cancel).await?;
        let newest = configs.iter().max_by_key(|config| config["Version"]["Index"].as_u64());
        let data = newest.and_then(|config| STANDARD.decode(config["Spec"]["Data"].as_str()?).ok());
        let mut report = Self::default();
        for record in parse_records(&data.unwrap_or_default())? {
            match record {
                Record::Run { task } => report.task = task,
                Record::Index { snapshot } => report.backup = Some(snapshot),
                Record::Succeeded(time) => report.succeeded = Some(time),
                Record::Volume(volume) => report.volumes.push(volume),
                Record::Omitted { node, name, reason } => {
                    report.omissions.push(format!("the backups lack {node}:{name}: {reason}"));
                }
                Record::Error(text) => report.errors.push(text),
                _ => {}
            }
        }
        report.volumes.sort_by_key(|volume| volume.name.clone());
        Ok(report)
    }

    /// Gives a restored swarm the report of its own backup of `time`. Its state has that of the run before.
    ///
    /// # Errors
    /// [`ClusterError::Engine`].
    pub async fn write_restored(
        manager: &Engine,
        target: &str,
        time: u32,
        volumes: &[VolumeRecord],
        errors: &[String],
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let mut lines = vec![json!({"run": {"target": target, "task": ""}}).to_string()];
        let volumes = volumes.iter().flat_map(serde_json::to_string);
        lines.extend(volumes.map(|volume| format!(r#"{{"volume":{volume}}}"#)));
        lines.extend(errors.iter().map(|text| json!({"error": text}).to_string()));
        lines.extend(errors.is_empty().then(|| json!({"succeeded": time}).to_string()));
        let config = json!({
            "Name": format!("skep-backup-report.{time}.restored"),
            "Labels": {LABEL: "", NAMESPACE_LABEL: BACKUP_STACK},
            "Data": STANDARD.encode(lines.join("\n")),
        });
        match manager.post_json("/configs/create", &[], &config, cancel).await {
            // An interrupted restore has written it.
            Err(error) if matches!(error.api(), Some((409, _))) => Ok(()),
            written => Ok(written.map(drop)?),
        }
    }
}
