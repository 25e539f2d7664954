//! The docker CLI's access to engines: TCP with mutual TLS, as with docker-machine, or SSH for hosts without that port.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_engine::tcp::{ClientFiles, Security, TcpEndpoint};
use skep_guest::SshConfig;
use skep_machine::{DriverOptions, System};
use skep_model::{ClusterName, MachineName, Reason};
use skep_pki::store::{AUTHORITY, CLIENT, CLIENT_KEY};
use skep_process::Program;
use tokio_util::sync::CancellationToken;

use crate::{
    Cluster, ClusterError, ClusterRecord, Home, MachineRecord,
    store::network::{NetworkSettings, closed_engine_port},
};

/// The docker CLI's settings for a machine's engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineAccess {
    /// `DOCKER_HOST`.
    pub host: String,
    /// The machine's address alone, for `NO_PROXY`.
    pub address: String,
    /// `DOCKER_CERT_PATH`: a directory with `ca.pem`, `cert.pem` and `key.pem`. It is unused for an `ssh://` host.
    pub certificates: PathBuf,
}

impl EngineAccess {
    /// Returns whether the docker CLI connects over SSH, without certificates.
    pub fn uses_ssh(&self) -> bool {
        self.host.starts_with("ssh://")
    }
}

impl Cluster {
    /// Returns whether a machine's engine has a TLS port that skep's firewall does not close.
    #[doc(hidden)]
    pub fn has_engine_port(&self, machine: &MachineRecord) -> bool {
        machine.system() != System::Found
            || !closed_engine_port(&self.files(&machine.name)).is_set()
                && NetworkSettings::load(self.home(), &self.record().name)
                    .is_ok_and(|one| !one.closes_engine_port())
    }
}

/// Returns the docker CLI's settings for a machine's engine. Renews the client certificate if it is due.
///
/// # Errors
/// [`ClusterError::Pki`], [`ClusterError::AuthorityLost`]; [`ClusterError::Guarded`] for a shared host that trusts another
/// store; as [`Cluster::reach`].
pub fn engine_access(
    cluster: &Cluster,
    machine: &MachineRecord,
) -> Result<EngineAccess, ClusterError> {
    let home = cluster.home();
    if let Some(host) = machine.options.login()
        && cluster.has_engine_port(machine)
        && crate::store::owners::has_other_issuer(
            cluster.home(),
            &cluster.record().name,
            &machine.name,
        )
    {
        let text = format!(
            "the engine of {} only accepts the certificates of another store",
            machine.name
        );
        let fix = format!(
            "connect over SSH: export DOCKER_HOST=ssh://{}@{}:{}",
            host.user, host.address, host.ssh_port
        );
        return Err(ClusterError::refusal(text, fix));
    }
    let url = url(cluster, machine)?;
    let address = host(cluster, machine)?;
    home.authority()?;
    Ok(EngineAccess { host: url, address, certificates: home.layout().certs() })
}

/// The time limit for the docker CLI's first request to an engine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the error of this host's docker CLI if it rejects a machine's engine as too old. Docker 29.0 to 29.2 require
/// API 1.44, which is that of Docker 25. skep's own guests have newer engines and are not queried.
pub async fn refused_by_cli(
    machine: &MachineRecord,
    access: &EngineAccess,
    cancel: &CancellationToken,
) -> Option<String> {
    if machine.system() == System::Skep || access.uses_ssh() {
        return None;
    }
    let version = Program::new("docker")
        .args(["version", "--format", "{{.Server.APIVersion}}"])
        .env("DOCKER_HOST", &access.host)
        .env("DOCKER_TLS_VERIFY", "1")
        .env("DOCKER_CERT_PATH", &access.certificates)
        .env_remove("DOCKER_CONTEXT")
        .deadline(CONNECT_TIMEOUT);
    // Without a docker CLI, none is too old.
    let (_, output) = version.run_any(cancel).await.ok()?;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    // The text is in `client.go` of moby's client.
    let mut lines = said.lines().filter(|line| line.contains("is not supported by this client"));
    lines.next().map(|line| line.trim().to_owned())
}

/// Returns a warning if the docker CLI cannot connect over SSH, because only skep knows the host's key. `home` is the
/// user's directory.
#[doc(hidden)]
pub async fn describe_unknown_key(
    cluster: &Cluster,
    machine: &MachineRecord,
    home: &Path,
    cancel: &CancellationToken,
) -> Option<Reason> {
    let access = cluster.access(machine).ok().filter(|_| !cluster.has_engine_port(machine))?;
    let url = access.ssh_url();
    // The docker CLI reports an `ssh` that is missing, or whose configuration is invalid.
    let config = SshConfig::read(url.strip_prefix("ssh://")?, cancel).await.ok()?;
    let text = "the docker CLI uses your ssh, whose known_hosts file lacks this host's key";
    let fix = format!(
        "run `ssh {url} true` once, and accept the key if it is the one that skep has pinned"
    );
    config.asks_for_key(&access, home).then(|| Reason::new(text, fix.into()))
}

/// Returns the URL of a machine's engine: `tcp://192.168.99.100:2376`, or `ssh://ann@web1` without a TLS port.
///
/// # Errors
/// As [`Cluster::reach`].
pub fn url(cluster: &Cluster, machine: &MachineRecord) -> Result<String, ClusterError> {
    if let DriverOptions::None(Some(url)) = &machine.options {
        return Ok(url.to_string());
    }
    if !cluster.has_engine_port(machine) {
        return Ok(cluster.access(machine)?.ssh_url());
    }
    let reach = cluster.reach(machine)?;
    Ok(format!("tcp://{}", SocketAddr::new(reach.host, reach.engine)))
}

/// Returns what docker-machine calls a machine's address: the IP address, or host and port of its URL.
///
/// # Errors
/// As [`Cluster::reach`].
pub fn host(cluster: &Cluster, machine: &MachineRecord) -> Result<String, ClusterError> {
    match &machine.options {
        DriverOptions::None(Some(url)) => Ok(url.address().to_owned()),
        _ => Ok(cluster.reach(machine)?.host.to_string()),
    }
}

/// Returns the TCP endpoint of a machine's engine.
pub(crate) fn engine_endpoint(
    cluster: &Cluster,
    machine: &MachineRecord,
) -> Result<TcpEndpoint, ClusterError> {
    let (host, port, security) = match &machine.options {
        DriverOptions::None(Some(url)) => {
            let authority = url.authority()?;
            let security = if authority.plain { Security::Plain } else { Security::Either };
            (authority.host, authority.port, security)
        }
        _ => {
            let reach = cluster.reach(machine)?;
            (reach.host.to_string(), reach.engine, Security::Tls)
        }
    };
    let directory = cluster.home().layout().certs();
    let certificates = ClientFiles {
        authority: directory.join(AUTHORITY),
        certificate: directory.join(CLIENT),
        key: directory.join(CLIENT_KEY),
    };
    Ok(TcpEndpoint { host, port, certificates, security })
}

/// The prefix of all docker contexts that skep creates.
pub const CONTEXT_PREFIX: &str = "skep-";

/// Returns the name of the docker context for a machine's engine.
pub fn context_name(cluster: &ClusterName, machine: &MachineName) -> String {
    format!("{CONTEXT_PREFIX}{cluster}-{machine}")
}

/// As [`context_name`], for a cluster of this store. The contexts of clusters of one name differ by the number of their
/// inner store, as in `skep-prod.2-web1`; no cluster has a dot in its name.
#[doc(hidden)]
pub fn context_name_in(home: &Home, cluster: &ClusterName, machine: &MachineName) -> String {
    match home.inner_number() {
        Some(number) => format!("{CONTEXT_PREFIX}{cluster}.{number}-{machine}"),
        None => context_name(cluster, machine),
    }
}

/// Creates or updates the docker context for a machine's engine, and returns its name: `skep-CLUSTER-MACHINE`, with a
/// number after `CLUSTER` for a further cluster of that name. The cluster's record keeps the name, so that the context is
/// removed with the cluster.
///
/// # Errors
/// [`ClusterError::Docker`] if the docker CLI is missing or fails; as [`engine_access`].
pub async fn make_context(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Result<String, ClusterError> {
    let access = engine_access(cluster, machine)?;
    let record = cluster.record();
    let name = context_name_in(cluster.home(), &record.name, &machine.name);
    let _lock = cluster.home().lock(&record.name)?;
    if let Some(mut record) = ClusterRecord::load(cluster.home(), &record.name)?
        && !record.contexts.contains(&name)
    {
        // Recorded before it is created, so that `down` finds it after an interruption.
        record.contexts.push(name.clone());
        record.save(cluster.home())?;
    }
    let endpoint = format_endpoint(&access);
    let exists =
        docker_context_program().arg("inspect").arg(&name).run_any(cancel).await?.0.success();
    let verb = if exists { "update" } else { "create" };
    let description = format!("machine {} of skep's cluster {}", machine.name, record.name);
    let arguments = [verb, "--description", &description, "--docker", &endpoint, &name];
    docker_context_program().args(arguments).run(cancel).await?;
    Ok(name)
}

/// Returns the value of `docker context create --docker`, which is a line of CSV.
fn format_endpoint(access: &EngineAccess) -> String {
    if access.uses_ssh() {
        return format!("host={}", access.host);
    }
    let files = [("ca", AUTHORITY), ("cert", CLIENT), ("key", CLIENT_KEY)].map(|(key, name)| {
        let field = format!("{key}={}", access.certificates.join(name).display());
        if field.contains([',', '"']) {
            format!("\"{}\"", field.replace('"', "\"\""))
        } else {
            field
        }
    });
    format!("host={},{}", access.host, files.join(","))
}

/// Removes a docker context, which may be missing.
pub async fn remove_context(name: &str, cancel: &CancellationToken) -> Result<(), ClusterError> {
    docker_context_program().args(["rm", "--force", name]).run(cancel).await?;
    Ok(())
}

fn docker_context_program() -> Program {
    Program::new("docker").arg("context")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_in_the_stores_path_does_not_end_a_field() {
        let format = |path: &str| {
            let (host, address) = ("tcp://a:1".into(), "a".into());
            format_endpoint(&EngineAccess { host, address, certificates: path.into() })
        };
        assert_eq!(format("/s"), "host=tcp://a:1,ca=/s/ca.pem,cert=/s/cert.pem,key=/s/key.pem");
        assert!(format("/a,b").starts_with(r#"host=tcp://a:1,"ca=/a,b/ca.pem","cert="#));
        assert!(format(r#"/a"b"#).ends_with(r#","key=/a""b/key.pem""#));
    }
}
