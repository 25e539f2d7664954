//! `machine ip|url|status|active|config|version`: prints one line about a machine.

use std::time::Duration;

use skep_cluster::{
    Cluster, ClusterError,
    connect::{engines::engine_release, find::everything},
};
use skep_context::scaled;
use skep_engine::EngineError;
use skep_environment::variable;
use skep_model::{MachineState, Protocol, Reason};
use skep_pki::store::{AUTHORITY, CLIENT, CLIENT_KEY};
use skep_terminal::{failure::Failure, persona::Persona, session::Session};

use super::{
    lookup::ClusterMachine,
    selection::{named_one, named_or_default},
};

/// Timeout for querying the ports that a swarm publishes.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// docker-machine's message if the engine does not respond.
const UNREACHABLE: &str = "Cannot connect to the docker engine endpoint";

/// Prints addresses in the given order. Reports machines without one at the end.
pub(super) async fn print_ip(session: Session<'_>, machines: &[String]) -> Result<(), Failure> {
    let mut failed = Vec::new();
    let mut addresses = Vec::new();
    for name in named_or_default(session, machines)? {
        let address = async {
            let found = ClusterMachine::of(session, &name)?;
            answer_ports(session, &found).await;
            match session.persona {
                Persona::Skep => Ok(found.address()?),
                Persona::DockerMachine => {
                    let address = found.address_for_scripts()?;
                    name_ports(session, &found)?;
                    Ok::<_, Failure>(address)
                }
            }
        };
        match address.await {
            Ok(address) => addresses.push(address),
            Err(failure) => failed.push((name, failure)),
        }
    }
    let asked = addresses.len() + failed.len();
    session.print_lines(addresses)?;
    match failed.len() {
        0 => Ok(()),
        1 => Err(failed.remove(0).1),
        _ if session.persona == Persona::DockerMachine => Err(failed.remove(0).1),
        count => {
            let causes = failed.into_iter().map(|(name, failure)| Reason {
                text: format!("{name}: {}", failure.message.text),
                ..failure.message
            });
            Err(Failure::failed(format!("{count} of {asked} machines have no address"))
                .listing(causes.collect::<Vec<_>>()))
        }
    }
}

/// Users of the address expect the swarm's published ports to work, so forward them first. Does not
/// wait for an unresponsive engine.
async fn answer_ports(session: Session<'_>, found: &ClusterMachine) {
    let machine = &found.machine;
    let cancel = session.cancel;
    let runs = async { matches!(found.state().await, Ok(MachineState::Running)) };
    if !found.cluster.forwards_ports() || !runs.await {
        return;
    }
    let answer = async {
        let engine = match machine.role {
            Some(_) => found.cluster.manager(cancel).await.map(|(engine, _)| engine),
            // Individual machines may be in a swarm that was created with the docker CLI.
            None => found.cluster.engine(machine, cancel).await,
        };
        if let Ok(engine) = engine {
            found.cluster.publish_all(&engine, session.operation()).await;
        }
    };
    let _ = tokio::time::timeout(scaled(QUERY_TIMEOUT), answer).await;
}

/// Names the URLs of published ports where they respond at another address than the one for scripts.
fn name_ports(session: Session<'_>, found: &ClusterMachine) -> Result<(), Failure> {
    let own = found.address()?;
    let cluster = &found.cluster;
    if own == found.address_for_scripts()? {
        return Ok(());
    }
    // Some may have been opened since the record was read.
    let cluster = Cluster::open(cluster.home(), &cluster.record().name)?;
    let ports = cluster.record().publish.iter().filter(|port| port.protocol == Protocol::Tcp);
    let urls: Vec<_> = ports.map(|port| format!("http://{own}:{}", port.host)).collect();
    if !urls.is_empty() {
        let (name, urls) = (&found.machine.name, urls.join(" "));
        session.console.say(&format!("On this host, {name}'s published ports respond at {urls}"));
    }
    Ok(())
}

pub(super) async fn print_url(session: Session<'_>, machines: &[String]) -> Result<(), Failure> {
    let found = ClusterMachine::of(session, &named_one(session, machines)?)?;
    session.print_lines([found.url()?])
}

pub(super) async fn print_status(session: Session<'_>, machines: &[String]) -> Result<(), Failure> {
    let found = ClusterMachine::of(session, &named_one(session, machines)?)?;
    session.print_lines([found.state().await?])
}

/// Prints the first machine whose URL is `DOCKER_HOST`. Reads only the store, so there is no wait.
pub(super) async fn print_active(session: Session<'_>, _seconds: u64) -> Result<(), Failure> {
    let host = variable("DOCKER_HOST").unwrap_or_default();
    let mut names = Vec::new();
    for cluster in everything(&session.home()?)?.clusters {
        for machine in cluster.record().machines.clone() {
            let found = ClusterMachine { cluster: cluster.clone(), machine };
            if found.url().is_ok_and(|url| url == host) {
                names.push(found.machine.name);
            }
        }
    }
    names.sort_by(|a, b| skep_model::natural(a.as_str(), b.as_str()));
    match names.first() {
        Some(name) => session.print_lines([name]),
        None => {
            let none = Failure::failed("no active machine: DOCKER_HOST does not match any machine");
            Err(none.with_theirs("No active host found"))
        }
    }
}

/// Prints the docker CLI's connection options for a machine's engine.
pub(super) async fn print_config(
    session: Session<'_>,
    machines: &[String],
    swarm: bool,
) -> Result<(), Failure> {
    let found = ClusterMachine::of(session, &named_one(session, machines)?)?;
    if swarm {
        return Err(no_swarm_master(&found, "Error running connection boilerplate"));
    }
    let access = found.access()?;
    if access.uses_ssh() {
        return session.print_lines([format!("-H={}", access.host)]);
    }
    let file = |name: &str| access.certificates.join(name).display().to_string();
    session.console.print(&format!(
        "--tlsverify\n--tlscacert=\"{}\"\n--tlscert=\"{}\"\n--tlskey=\"{}\"\n-H={}\n",
        file(AUTHORITY),
        file(CLIENT),
        file(CLIENT_KEY),
        access.host
    ))
}

/// Rejects `--swarm`, with docker-machine's message for that command.
pub(crate) fn no_swarm_master(found: &ClusterMachine, before: &str) -> Failure {
    let text = format!(
        "\"{}\" is not a swarm master. The --swarm flag is intended for use with swarm masters",
        found.machine.name
    );
    let theirs = format!("{before}: {text}");
    Failure::failed(text)
        .with_fix("omit --swarm: every manager's engine serves the swarm")
        .with_theirs(theirs)
}

/// Prints this program's version, or that of a machine's engine.
pub(super) async fn print_version(
    session: Session<'_>,
    machines: &[String],
) -> Result<(), Failure> {
    if machines.is_empty() {
        let version = env!("CARGO_PKG_VERSION");
        return match session.persona {
            Persona::Skep => session.print_lines([format!("skep {version}")]),
            Persona::DockerMachine => {
                session.print_lines([format!("docker-machine version {version}, build skep")])
            }
        };
    }
    let found = ClusterMachine::of(session, &named_one(session, machines)?)?;
    let name = found.machine.name.as_str();
    let asked = engine_release(&found.cluster, name, session.cancel).await;
    let logs_in = found.machine.system().has_login();
    let release = match asked {
        // The machine may still be reachable over SSH if its TCP port is not.
        Err(error) if logs_in && !error.is_cancelled() => {
            let engine = found.cluster.engine(&found.machine, session.cancel).await;
            engine.map(|engine| engine.release().to_owned())
        }
        asked => asked,
    };
    match release {
        Ok(release) => session.print_lines([release]),
        Err(error) => {
            let theirs = version_error(&error);
            Err(Failure::from(error).with_theirs(theirs))
        }
    }
}

/// The reason for an unknown engine version, in the format of docker-machine's list.
pub(super) fn version_error(error: &ClusterError) -> String {
    let why = match error {
        ClusterError::Engine(EngineError::Refused { .. } | EngineError::NoSocket { .. }) => {
            UNREACHABLE.to_owned()
        }
        error => skep_terminal::failure::one_line(error),
    };
    format!("Unable to query docker version: {why}")
}

/// Whether a machine is only the URL of an engine.
pub(super) fn is_url(found: &ClusterMachine) -> bool {
    !found.machine.system().has_login()
}
