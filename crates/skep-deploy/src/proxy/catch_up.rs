//! Gives an entrance that cannot be reached the configuration with which it starts again.
//!
//! Its service gets a Swarm secret with an archive of that configuration, and unpacks the archive once before Caddy starts.
//! Swarm replaces the task of a node that was down, so the entrance never resumes its old routes.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_service::{
    api::Service,
    routes::PROXY_STACK,
    stack::{NAMESPACE_LABEL, update_unattended},
};
use tokio_util::sync::CancellationToken;

use super::{
    caddy::{NeededFile, RUNNING_CONFIG},
    config::Config,
    entrances::AbsentEntrance,
};

/// The entrypoint of an entrance that has never missed a change.
pub(crate) const ENTRYPOINT: [&str; 3] = ["caddy", "run", "--resume"];

/// Its arguments are the running configuration, a file that says that the archive is used up, and the archive. An empty
/// volume stays empty, because the copy of a cluster must order no certificates.
const UNPACK: &str = r#"[ -e "$2" ] || { [ ! -e "$1" ] || tar -xf "$3" -C /; sync; : >"$2"; }; exec caddy run --resume"#;

const ARCHIVE: &str = "/run/secrets/catch-up.tar";

/// Returns the name of the secret with which a service starts.
fn find_secret(service: &Service) -> Option<&str> {
    service.spec.task_template.container_spec.rest.get("Secrets")?[0]["SecretName"].as_str()
}

/// Returns the start of the names of the secrets that have a configuration.
fn name_prefix(service: &Service, config: &Config) -> String {
    format!("{}-{}-", service.spec.name, config.digest())
}

/// Makes a `ServiceSpec` start with a secret.
fn write_secret(spec: &mut Value, name: &str) {
    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
    let used = format!("{}/{name}.used", super::VOLUME);
    container["Command"] = json!(["sh", "-ec", UNPACK, "sh", RUNNING_CONFIG, used, ARCHIVE]);
    let file = json!({"Name": ARCHIVE, "UID": "0", "GID": "0", "Mode": 0o400});
    container["Secrets"] = json!([{"SecretName": name, "File": file}]);
}

/// Gives the desired `spec` of an entrance the secret of its `running` service. Without this, a deployment would restart the
/// entrance, or take the secret away before it is used.
pub(crate) fn keep_secret(spec: &mut Value, running: Option<&Service>) {
    if let Some(name) = running.and_then(find_secret) {
        write_secret(spec, name);
    } else if let Some(container) = spec["TaskTemplate"]["ContainerSpec"].as_object_mut()
        && container.remove("Secrets").is_some()
    {
        container.insert("Command".into(), json!(ENTRYPOINT));
    }
}

impl AbsentEntrance {
    /// Returns whether it starts with `config`, unless it has run since it got that.
    pub(super) fn has_archive_of(&self, config: &Config) -> bool {
        find_secret(&self.service)
            .is_some_and(|name| name.starts_with(&name_prefix(&self.service, config)))
    }

    /// Replaces its task by one that starts with `config`.
    pub(super) async fn catch_up(
        &self,
        access: &SwarmAccess,
        config: &Config,
        ca: Option<&NeededFile>,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let files = ca.cloned().into_iter().chain([(RUNNING_CONFIG.into(), config.to_bytes())]);
        let archive = pack_files(files).map_err(ClusterError::of_file("pack", ARCHIVE.as_ref()))?;
        // An earlier secret with the same configuration may be used up, so each one has a new name.
        let name = format!("{}{}", name_prefix(&self.service, config), self.service.version.index);
        let secret = json!({"Name": name, "Labels": {NAMESPACE_LABEL: PROXY_STACK}, "Data": STANDARD.encode(archive)});
        let manager = &access.manager;
        match manager.post_json("/secrets/create", &[], &secret, cancel).await {
            // An interrupted run has created it.
            Err(error) if matches!(error.api(), Some((409, _))) => {}
            created => drop(created?),
        }
        let secrets: Vec<Value> = manager.unobserved().get_json("/secrets", &[], cancel).await?;
        let created = secrets.iter().find(|one| one["Spec"]["Name"] == name);
        let mut change = |spec: &mut Value| {
            write_secret(spec, &name);
            update_unattended(spec);
            spec["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["SecretID"] =
                created.map(|one| one["ID"].clone()).unwrap_or_default();
            Ok(())
        };
        access.services().change(&self.service.id, &mut change, cancel).await?;
        if let Some(earlier) = find_secret(&self.service) {
            manager.delete(&format!("/secrets/{earlier}"), &[], cancel).await?;
        }
        Ok(())
    }
}

fn pack_files(files: impl Iterator<Item = NeededFile>) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in files {
        crate::tasks::append_private(&mut archive, &path, &content)?;
    }
    archive.into_inner()
}

#[cfg(test)]
mod tests {
    use skep_process::Program;

    use super::*;

    /// Stand-ins for `tar` and `caddy` show with which configuration the entrance starts.
    #[tokio::test]
    async fn an_archive_replaces_a_configuration_once_and_fills_no_empty_volume() {
        let script = format!(
            "tar() {{ echo archive >config; }}; {}",
            UNPACK.replace("exec caddy run --resume", ":")
        );
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("config");
        for (before, secret, after) in [
            (None, "a", None),
            (Some("loaded\n"), "a", Some("loaded\n")),
            (None, "b", Some("archive\n")),
            (Some("later\n"), "b", Some("later\n")),
        ] {
            before.inspect(|text| std::fs::write(&config, text).unwrap());
            let script = format!(r#"cd "$0"; sync() {{ :; }}; {script}"#);
            let sh = Program::new("sh").args(["-ec", &script]).arg(directory.path());
            sh.args(["config", secret, ""]).run(&CancellationToken::new()).await.unwrap();
            assert_eq!(
                std::fs::read(&config).ok().as_deref(),
                after.map(str::as_bytes),
                "{secret}"
            );
        }
    }
}
