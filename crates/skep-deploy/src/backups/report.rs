//! The result of the last run, which the job keeps in a config of the swarm.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use skep_access::ClusterError;
use skep_engine::{Engine, filters_json};
use skep_node::backup::{
    BACKUP_STACK, REPORT_LABEL,
    records::{self, Record, VolumeRecord},
};
use skep_service::stack::NAMESPACE_LABEL;
use tokio_util::sync::CancellationToken;

/// Reads an index or a report.
///
/// # Errors
/// [`ClusterError::Guarded`], which quotes no line, because one can have the unlock key.
pub fn parse_records(bytes: &[u8]) -> Result<Vec<Record>, ClusterError> {
    records::parse_records(bytes).map_err(|line| {
        let text = format!("line {line} of the backup's records has an unknown format");
        ClusterError::refusal(text, "upgrade skep on this host")
    })
}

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
    lost_images: Vec<String>,
}

impl Report {
    /// Asks a manager. Needs neither the target nor its password.
    ///
    /// # Errors
    /// [`ClusterError::Engine`]; as [`parse_records`].
    pub async fn read(manager: &Engine, cancel: &CancellationToken) -> Result<Self, ClusterError> {
        let filters = filters_json(&[("label", REPORT_LABEL)]);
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
                Record::Omitted { node, name, reason } if node.is_empty() => {
                    report.omissions.push(format!("the backups lack {name}: {reason}"));
                    report.lost_images.push(name);
                }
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

    /// Returns the images of services that neither a node nor the backup has.
    pub fn list_lost_images(&self) -> &[String] {
        &self.lost_images
    }

    /// Writes the report of the backup of `time` to a swarm that was restored from it. The saved state only has the report
    /// of the run before that backup.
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
            "Labels": {REPORT_LABEL: "", NAMESPACE_LABEL: BACKUP_STACK},
            "Data": STANDARD.encode(lines.join("\n")),
        });
        match manager.post_json("/configs/create", &[], &config, cancel).await {
            // An interrupted restore has written it.
            Err(error) if matches!(error.api(), Some((409, _))) => Ok(()),
            written => Ok(written.map(drop)?),
        }
    }
}
