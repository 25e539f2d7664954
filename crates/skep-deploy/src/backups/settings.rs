//! The settings of the backups, and the stack that takes them.

use std::{collections::BTreeMap, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::json;
use skep_access::ClusterError;
use skep_guest::command::quote;
use skep_service::stack::Project;

use crate::script_stack::{add_scripts, load_stack};

/// The stack that takes the backups.
pub const BACKUP_STACK: &str = "skep-backup";

/// The scheduled job of [`BACKUP_STACK`].
pub const BACKUP_JOB: &str = "skep-backup_job";

/// The default image of restic.
pub const RESTIC_IMAGE: &str = "restic/restic:0.18.1";

/// The default limit for a pause, also that of a backup to a file.
pub const DEFAULT_MAX_PAUSE: Duration = Duration::from_secs(30);

pub(super) const CONTAINER_SCRIPT: &str = include_str!("container.sh");
pub(super) const RESTIC_SCRIPT: &str = include_str!("restic.sh");

const SCRIPTS: [(&str, &str); 7] = [
    ("job.sh", include_str!("job.sh")),
    ("container.sh", CONTAINER_SCRIPT),
    ("node.sh", include_str!("node.sh")),
    ("pause.sh", include_str!("pause.sh")),
    ("records.sh", include_str!("records.sh")),
    ("restic.sh", RESTIC_SCRIPT),
    ("volumes.sh", include_str!("volumes.sh")),
];

/// A repository of restic, with all that opens it.
#[derive(Debug, Clone)]
pub struct Repository {
    /// Its location in restic's syntax, which contains no secret.
    pub target: String,
    pub(super) image: String,
    /// The line that `restic.sh` reads first.
    pub(super) login: SecretString,
}

impl Repository {
    /// `variables` are those of restic and of `restic.sh`, such as `RESTIC_PASSWORD`.
    pub fn new(target: &str, image: &str, variables: &[(&str, String)]) -> Self {
        let location = if target.starts_with('/') { "/repository" } else { target };
        let mut script = format!("RESTIC_REPOSITORY={}\n", quote(location));
        script.extend(variables.iter().map(|(name, value)| format!("{name}={}\n", quote(value))));
        let login = format!("{}\n", STANDARD.encode(script)).into();
        Self { target: target.into(), image: image.into(), login }
    }
}

/// The table `[backup]` of a cluster file.
#[derive(Debug, Clone)]
pub struct BackupSettings {
    pub repository: Repository,
    pub cron: String,
    pub timezone: String,
    /// The number of backups to keep for each of restic's periods, such as `daily`.
    pub keep: Vec<(&'static str, u32)>,
    pub max_pause: Duration,
    /// The URL that is called after each success.
    pub heartbeat: Option<String>,
}

impl BackupSettings {
    /// Returns the stack that takes the backups. `docker_image` has BusyBox and the docker CLI.
    ///
    /// # Errors
    /// [`ClusterError::Stack`] for an invalid image name or schedule.
    pub fn to_project(&self, docker_image: &str) -> Result<Project, ClusterError> {
        let keep = self.keep.iter().map(|(period, count)| format!("--keep-{period}={count}"));
        let job = json!({
            "image": docker_image,
            "init": true,
            "x-skep-schedule": {"cron": self.cron, "timezone": self.timezone},
            "environment": {
                "TARGET": self.repository.target,
                "KEEP": Vec::from_iter(keep).join(" "),
                "MAX_PAUSE": self.max_pause.as_secs().to_string(),
                "HEARTBEAT": self.heartbeat.as_deref().unwrap_or_default(),
                "RUN_ID": "{{.Task.ID}}",
            },
            "secrets": ["login"],
        });
        // Through this service, deployments send restic's image to the nodes, or fix its digest.
        let restic = json!({"image": self.repository.image, "deploy": {"replicas": 0}});
        let mut compose = json!({
            "services": {"job": job, "restic": restic},
            "secrets": {"login": {"environment": "LOGIN"}},
        });
        add_scripts(&mut compose, "job", &SCRIPTS);
        let login =
            BTreeMap::from([("LOGIN".into(), self.repository.login.expose_secret().into())]);
        load_stack(BACKUP_STACK, "[backup]", &compose, &login)
    }
}
