//! The settings of the backups, and the stack that takes them.

use std::{collections::BTreeMap, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::json;
use skep_access::ClusterError;
use skep_guest::command::quote;
use skep_node::backup::BACKUP_STACK;
use skep_service::stack::Project;

use crate::node_program::stacks::{add_program, load_stack};

/// The service that keeps restic's image on all nodes.
pub(crate) const IMAGE_SERVICE: &str = "skep-backup_image";

/// The service with restic's image in the stack of earlier releases.
pub(crate) const EARLIER_IMAGE_SERVICE: &str = "skep-backup_restic";

/// The default image of restic.
pub const RESTIC_IMAGE: &str = "restic/restic:0.18.1";

/// The default limit for a pause, also that of a backup to a file.
pub const DEFAULT_MAX_PAUSE: Duration = Duration::from_secs(30);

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
    /// Returns the stack that takes the backups.
    ///
    /// # Errors
    /// [`ClusterError::Stack`] for an invalid image name or schedule.
    pub fn build_project(&self) -> Result<Project, ClusterError> {
        let keep = self.keep.iter().map(|(period, count)| format!("--keep-{period}={count}"));
        let mut job = json!({
            "image": self.repository.image,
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
        add_program(&mut job, "backup");
        // Swarm pulls the image for this service with the stack's login, and `docker system prune` leaves it alone.
        let image = json!({
            "image": self.repository.image,
            "entrypoint": ["sleep", i32::MAX.to_string()],
            "init": true,
            "user": "65534",
            "deploy": {"mode": "global", "update_config": {"parallelism": 0}},
        });
        let compose = json!({
            "services": {"job": job, "image": image},
            "secrets": {"login": {"environment": "LOGIN"}},
        });
        let login =
            BTreeMap::from([("LOGIN".into(), self.repository.login.expose_secret().into())]);
        load_stack(BACKUP_STACK, "[backup]", &compose, &login)
    }

    /// # Errors
    /// As [`build_project`](Self::build_project).
    #[deprecated = "use `build_project`"]
    pub fn to_project(&self, _docker_image: &str) -> Result<Project, ClusterError> {
        self.build_project()
    }
}
