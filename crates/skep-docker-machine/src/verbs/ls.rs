//! `machine ls`: docker-machine's list, with its filters and formats.

use std::time::Duration;

use futures_util::future::join_all;
use skep_cluster::{
    Cluster, ClusterError,
    connect::{engines::EngineQuery, environment, find::everything},
    state::status::states,
};
use skep_environment::variable;
use skep_model::{ClusterName, MachineState, natural};
use skep_terminal::{
    advice::format_reason,
    failure::Failure,
    persona::Persona,
    session::{Session, to_document},
};
use skep_terminal::{
    cluster::machine_ls::{MachineFilters, MachineRow, TIMEOUT_STATE, parse_format, render},
    format::ListFormat,
    screens::list::ListError,
};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::{info::version_error, inspect::usage_exit, lookup::driver_name};
use crate::args::Ls;

/// Lists the machines of one cluster, or of all if none is named.
pub(super) async fn list_machines(session: Session<'_>, listing: &Ls) -> Result<(), Failure> {
    let filters = MachineFilters::parse(&listing.filter)?;
    let format = check_format(session.persona, &listing.format)?;
    let (clusters, damaged) = open_clusters(session)?;
    let mut broken = Vec::new();
    for (name, error) in &damaged {
        broken.extend(list_damaged(session, name, error));
    }
    let quick = listing.quiet && !filters.need_states() && !filters.need_roles();
    let limit = Duration::from_secs(listing.timeout);
    let asked = clusters.into_iter().map(|cluster| query_states(session, cluster, limit, quick));
    let mut rows: Vec<MachineRow> =
        join_all(asked).await.into_iter().flatten().chain(broken).collect();
    // skep queries the engines for swarm membership. docker-machine's list shows its records
    // instead.
    let roles = session.persona == Persona::Skep;
    let early = roles && filters.need_roles() || filters.need_engines();
    if early {
        query_engines(session, &mut rows, limit, roles).await;
    }
    rows.retain(|row| filters.matches(row));
    rows.sort_by(|a, b| {
        let lower = |row: &MachineRow| row.name.to_lowercase();
        natural(&lower(a), &lower(b)).then_with(|| natural(&a.name, &b.name))
    });
    if !listing.quiet && !early {
        query_engines(session, &mut rows, limit, roles).await;
        // An unresponsive engine overrides the driver's state.
        rows.retain(|row| filters.matches(row));
    }
    if session.cancel.is_cancelled() {
        return Err(ClusterError::Cancelled.into());
    }
    if listing.quiet {
        session.print_lines(rows.iter().map(|row| &row.name))?;
    } else if let Some(text) = render(&format, &rows)? {
        session.console.hand_on(&text)?;
    } else {
        let machines = Vec::from_iter(rows.iter().map(MachineRow::to_json));
        session.console.print(&to_document(serde_json::json!({ "machines": machines })))?;
    }
    match damaged.into_iter().next() {
        // docker-machine shows the error in the last column.
        Some((_, error)) if session.persona == Persona::Skep => Err(error),
        _ => Ok(()),
    }
}

/// All clusters, and the names of those with an unreadable record.
type LoadedClusters = (Vec<Cluster>, Vec<(ClusterName, Failure)>);

fn open_clusters(session: Session<'_>) -> Result<LoadedClusters, Failure> {
    let home = session.home()?;
    if let Some(name) = &session.selection.options().name {
        return Ok((vec![Cluster::open(&home, name)?], Vec::new()));
    }
    let everything = everything(&home)?;
    let damaged = everything.damaged.into_iter();
    Ok((everything.clusters, damaged.map(|(name, error)| (name, error.into())).collect()))
}

/// A cluster's machines with their states, queried from the driver in parallel.
async fn query_states(
    session: Session<'_>,
    cluster: Cluster,
    limit: Duration,
    quick: bool,
) -> Vec<MachineRow> {
    let start = Instant::now();
    let known = if quick { Ok(Ok(Vec::new())) } else { timeout(limit, states(&cluster)).await };
    let took = start.elapsed();
    let machines = cluster.record().machines.clone().into_iter().map(|machine| {
        let (state, error) = match &known {
            Ok(Ok(states)) => {
                let own = states.iter().find(|(other, _)| other.name == machine.name);
                (own.map_or(MachineState::Absent, |(_, state)| *state).to_string(), None)
            }
            Ok(Err(error)) => {
                (MachineState::Failed.to_string(), Some(skep_terminal::failure::one_line(error)))
            }
            Err(_) => (TIMEOUT_STATE.to_owned(), None),
        };
        let url = environment::url(&cluster, &machine).ok();
        MachineRow {
            name: machine.name.to_string(),
            state,
            driver: driver_name(session.persona, cluster.record().driver),
            is_active: url.is_some() && url == variable("DOCKER_HOST"),
            url,
            role: machine.role,
            record: Some((cluster.clone(), machine)),
            error,
            response_time: took,
            ..MachineRow::default()
        }
    });
    machines.collect()
}

/// The machines of a cluster with a damaged record, by their directories, or the cluster itself
/// if there are none.
fn list_damaged(session: Session<'_>, cluster: &ClusterName, failure: &Failure) -> Vec<MachineRow> {
    let names = || {
        let names = session.home().ok()?.layout().cluster(cluster).machine_names().ok()?;
        (!names.is_empty()).then(|| names.iter().map(ToString::to_string).collect())
    };
    let names = names().unwrap_or_else(|| vec![cluster.to_string()]);
    let row = |name| MachineRow {
        name,
        state: MachineState::Failed.to_string(),
        damaged_cluster: Some(cluster.to_string()),
        driver: "not found".to_owned(),
        error: Some(format_reason(&failure.message, Persona::Skep)),
        ..MachineRow::default()
    };
    names.into_iter().map(row).collect()
}

/// Queries the engines of running machines in parallel for their versions and roles.
async fn query_engines(
    session: Session<'_>,
    rows: &mut [MachineRow],
    limit: Duration,
    roles: bool,
) {
    join_all(rows.iter_mut().map(|row| query_engine(row, limit, roles, session.cancel))).await;
}

/// Queries the engine's version if the machine runs, and with `roles` its swarm membership.
async fn query_engine(
    row: &mut MachineRow,
    limit: Duration,
    roles: bool,
    cancel: &CancellationToken,
) {
    let Some((cluster, machine)) = row.record.as_ref().filter(|_| row.is_running()) else { return };
    let start = Instant::now();
    let left = limit.saturating_sub(row.response_time);
    let query = EngineQuery::new(cluster, machine);
    let release = timeout(left, query.release(cancel));
    // The row shows an unknown role.
    let role = async {
        match roles {
            true => timeout(left, query.role(cancel)).await.ok()?.ok(),
            false => None,
        }
    };
    let (release, role) = tokio::join!(release, role);
    match release {
        Ok(Ok(release)) => row.release = Some(release),
        Ok(Err(error)) => row.error = Some(version_error(&error)),
        Err(_) => {
            row.state = TIMEOUT_STATE.to_owned();
            let seconds = limit.as_secs_f32();
            row.error =
                Some(format!("Unable to query docker version: no answer within {seconds} s"));
        }
    }
    row.role = role.unwrap_or(row.role);
    row.response_time += start.elapsed();
}

/// Rejects an unusable format before any query.
fn check_format(persona: Persona, format: &str) -> Result<ListFormat, Failure> {
    match parse_format(format).map_err(|error| Failure::new(usage_exit(persona), error))? {
        ListFormat::Raw => Err(ListError::RawUnsupported.into()),
        format => Ok(format),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use skep_terminal::failure::Exit;

    fn refused(format: &str) -> Failure {
        check_format(Persona::Skep, format).unwrap_err()
    }

    #[test]
    fn a_format_is_a_table_json_or_a_template() {
        assert!(matches!(check_format(Persona::Skep, "table"), Ok(ListFormat::Table(_))));
        assert!(matches!(check_format(Persona::Skep, "table {{.Name}}"), Ok(ListFormat::Table(_))));
        assert!(matches!(check_format(Persona::Skep, "json"), Ok(ListFormat::Json)));
        assert!(matches!(check_format(Persona::Skep, "{{.Name}}"), Ok(ListFormat::Each(_))));
        assert_eq!(refused("raw").exit, Exit::Usage);
        assert_eq!(refused("yaml").exit, Exit::Usage);
        assert_eq!(refused("{{.Name").exit, Exit::Usage);
        assert_eq!(check_format(Persona::DockerMachine, "{{.Name").unwrap_err().exit, Exit::Failed);
    }
}
