//! `skep swarm status`

use serde_json::json;
use skep_cluster::{
    Cluster, ClusterError,
    state::survey::{ObservedSwarm, Part, Survey, survey},
    up::SwarmConflict,
};
use skep_model::Role;
use skep_swarm::{LocalNodeState, ManagerRank, NodeRow, Quorum, Swarm, SwarmError, quorum::needed};

use crate::{
    advice::name_option,
    args::{Format, Listing},
    commands::{print_json_with, print_text},
    context::Context,
    failure::{Failure, one_line, way_out_of},
};

pub(super) async fn print_status(context: &Context, listing: Listing) -> Result<(), Failure> {
    if context.global.engine.is_some() {
        let swarm = Swarm::new(&context.manager().await?);
        return match print_manager_view(context, &swarm, listing).await {
            Ok(quorum) if quorum.is_there() => Ok(()),
            Ok(quorum) => Err(Failure::failed(quorum.to_string())),
            Err(ListFailure::NoQuorum(quorum)) => Err(Failure::failed(quorum.to_string())),
            Err(ListFailure::Other(failure)) => Err(failure),
        };
    }
    let cluster = context.cluster()?;
    let shown = match cluster.manager(&context.cancel).await {
        Ok((engine, _)) => print_manager_view(context, &Swarm::new(&engine), listing).await,
        Err(error @ ClusterError::NoManager { .. }) => Err(ListFailure::Other(error.into())),
        Err(error) => return Err(error.into()),
    };
    match shown {
        Ok(quorum) if quorum.is_there() => Ok(()),
        Ok(quorum) => {
            Err(quorum_failure(&cluster, &survey(&cluster, &context.cancel).await?, quorum))
        }
        Err(unlisted) => {
            let found = survey(&cluster, &context.cancel).await?;
            // The swarm with the most managers among the machines: with several, `up` shows all.
            let main = found.swarms.iter().max_by_key(|swarm| swarm.managers.len());
            let quorum = main.filter(|swarm| swarm.known_managers > 0).map(ObservedSwarm::quorum);
            match (unlisted, quorum) {
                (ListFailure::NoQuorum(asked), quorum) => {
                    Err(quorum_failure(&cluster, &found, quorum.unwrap_or(asked)))
                }
                (ListFailure::Other(_), Some(quorum)) if !quorum.is_there() => {
                    Err(quorum_failure(&cluster, &found, quorum))
                }
                (ListFailure::Other(failure), _) => Err(failure),
            }
        }
    }
}

/// Why the node list is unavailable.
enum ListFailure {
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
async fn print_manager_view(
    context: &Context,
    swarm: &Swarm,
    listing: Listing,
) -> Result<Quorum, ListFailure> {
    let local = swarm.local(&context.cancel).await?;
    let rows = match swarm.rows(&context.cancel).await {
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
    let (swarm, needed) = (local.cluster.unwrap_or_default(), needed(quorum.members));
    let (leader, workers) = (leader.map(|row| row.hostname.as_str()), rows.len() - quorum.members);
    if listing.quiet {
        print_text(&format!("{swarm}\n"))?;
    } else if listing.format == Format::Json {
        print_json_with(json!({
            "swarm": swarm,
            "leader": leader,
            "managers": quorum.members,
            "reachable": quorum.reachable,
            "needed": needed,
            "workers": workers,
        }))?;
    } else {
        print_text(&format!(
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
