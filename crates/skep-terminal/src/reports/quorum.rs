//! The managers of a swarm: their quorum, and those that are locked.

use serde_json::json;
use skep_cluster::{
    Cluster,
    state::survey::{ObservedSwarm, Part, Survey, survey},
    up::SwarmConflict,
};
use skep_model::Role;
use skep_swarm::{
    Cause, LocalNodeState, ManagerRank, NodeRow, Quorum, Swarm, SwarmError, quorum::needed,
};

use crate::{
    advice::name_option,
    failure::{Exit, Failure, one_line, way_out_of},
    session::{Session, to_document},
};

/// Fails unless a cluster's swarm has its quorum. `shown` is the result of [`print_manager_view`].
pub async fn explain_quorum(
    session: Session<'_>,
    cluster: &Cluster,
    shown: Result<Quorum, ListFailure>,
) -> Result<(), Failure> {
    match shown {
        Ok(quorum) if quorum.is_there() => Ok(()),
        Ok(quorum) => Err(quorum_failure(cluster, &survey(cluster, session.cancel).await?, quorum)),
        Err(unlisted) => {
            let found = survey(cluster, session.cancel).await?;
            // The swarm with the most managers among the machines: with several, `up` shows all.
            let main = found.swarms.iter().max_by_key(|swarm| swarm.managers.len());
            let quorum = main.filter(|swarm| swarm.known_managers > 0).map(ObservedSwarm::quorum);
            match (unlisted, quorum) {
                (ListFailure::NoQuorum(asked), quorum) => {
                    Err(quorum_failure(cluster, &found, quorum.unwrap_or(asked)))
                }
                (ListFailure::Other(_), Some(quorum)) if !quorum.is_there() => {
                    Err(quorum_failure(cluster, &found, quorum))
                }
                (ListFailure::Other(failure), _) => Err(failure),
            }
        }
    }
}

/// Why the node list is unavailable.
#[derive(Debug)]
pub enum ListFailure {
    /// The managers have no leader. Contains the managers known to the queried one, of which only
    /// itself counts as reachable.
    NoQuorum(Quorum),
    Other(Failure),
}

impl From<SwarmError> for ListFailure {
    fn from(error: SwarmError) -> Self {
        ListFailure::Other(error.into())
    }
}

impl From<Failure> for ListFailure {
    fn from(failure: Failure) -> Self {
        ListFailure::Other(failure)
    }
}

/// Prints a manager's view, and returns the quorum's state.
pub async fn print_manager_view(
    session: Session<'_>,
    swarm: &Swarm,
    is_quiet: bool,
    is_json: bool,
) -> Result<Quorum, ListFailure> {
    let local = swarm.local(session.cancel).await?;
    let rows = match swarm.rows(session.cancel).await {
        Ok(rows) => rows,
        Err(error) if error.may_pass() && local.is_manager => {
            return Err(ListFailure::NoQuorum(Quorum {
                members: local.managers.len(),
                reachable: 1,
            }));
        }
        Err(error) => return Err(error.into()),
    };
    let managers: Vec<_> = rows.iter().filter(|row| row.manager.is_some()).collect();
    let heard =
        |row: &&&NodeRow| matches!(row.manager, Some(ManagerRank::Leader | ManagerRank::Reachable));
    let quorum =
        Quorum { members: managers.len(), reachable: managers.iter().filter(heard).count() };
    let leader = rows.iter().find(|row| row.manager == Some(ManagerRank::Leader));
    let swarm = local.cluster.unwrap_or_default();
    let needed = needed(quorum.members);
    let leader = leader.map(|row| row.hostname.as_str());
    let workers = rows.len() - quorum.members;
    if is_quiet {
        session.console.print(&format!("{swarm}\n"))?;
    } else if is_json {
        session.console.print(&to_document(json!({
            "swarm": swarm,
            "leader": leader,
            "managers": quorum.members,
            "reachable": quorum.reachable,
            "needed": needed,
            "workers": workers,
        })))?;
    } else {
        session.console.print(&format!(
            "Swarm:      {swarm}\nLeader:     {}\n\
             Managers:   {} ({} reachable, {needed} needed, {} may be lost)\n\
             Workers:    {workers}\n",
            leader.unwrap_or("none"),
            quorum.members,
            quorum.reachable,
            quorum.spare(),
        ))?;
    }
    Ok(quorum)
}

/// Reports the lost quorum, with the problems of all machines that could restore it.
fn quorum_failure(cluster: &Cluster, found: &Survey, quorum: Quorum) -> Failure {
    let record = cluster.record();
    let option = name_option(&record.name);
    let mut causes = Vec::new();
    for (name, part) in &found.parts {
        let is_manager =
            record.machine(name.as_str()).is_some_and(|one| one.role == Some(Role::Manager));
        match part {
            Part::Off(_) if is_manager && record.driver.adopts_hosts() => {
                causes.push(format!("{name}: the host is unreachable"));
            }
            Part::Off(state) if is_manager => {
                causes.push(format!("{name}: machine is {}", state.to_string().to_lowercase()));
            }
            Part::Silent(error) if is_manager => {
                causes.push(format!("{name}: {}", one_line(error.as_ref())));
            }
            Part::Known(local) if local.state == LocalNodeState::Locked => {
                causes.push(format!("{name} is locked: it needs the swarm's unlock key"));
            }
            _ => {}
        }
    }
    let doubt = SwarmConflict::NoQuorum { quorum, locked: found.locked() };
    Failure::failed(doubt.to_string()).listing(causes).with_fix(way_out_of(&doubt, &option))
}

/// Fails with the nodes that stay locked, `of` those that were tried.
pub fn explain_unlocking(
    failed: Vec<(Option<String>, SwarmError)>,
    of: usize,
) -> Result<(), Failure> {
    let count = failed.len();
    let mut failures = failed.into_iter();
    let Some((name, error)) = failures.next() else { return Ok(()) };
    let cause = error.cause();
    let mut failure = Failure::from(error);
    if let Some(cause @ Cause::WrongKey) = cause {
        // docker's message, with separate advice.
        failure.message = cause.to_string().into();
        failure.causes.clear();
        failure.fix = Some(
            "use the key from `skep swarm unlock-key`; a manager that missed a key rotation needs \
             the previous key"
                .into(),
        );
    }
    let names: Vec<String> =
        name.into_iter().chain(failures.filter_map(|(name, _)| name)).collect();
    if !names.is_empty() {
        failure.message.text = format!("{}: {}", names.join(", "), failure.message.text);
    }
    if count < of {
        failure.exit = Exit::Partly;
    }
    Err(failure)
}
