//! Reads the states of machines with few calls, because waiting machines poll them, and each call is a process.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::try_join_all;
use skep_context::scaled;
use skep_model::{ClusterName, MachineName, MachineState};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{VirtualBoxDriver, parse, power::state_of, program::Call, record::Machine};
use crate::{MachineError, console, record::DesiredPower, vbox_error::VBoxError};

/// How long `list runningvms` is enough for a machine that was seen running. The list shows at once that a machine has
/// ended, but includes paused and stuck ones.
const DETAILS_LIFETIME: Duration = Duration::from_secs(15);

type States = BTreeMap<MachineName, MachineState>;

/// The results of earlier queries.
#[derive(Debug, Default)]
pub(super) struct Observed {
    /// The last query: its cluster, when it began, and its result.
    last: Option<(ClusterName, Instant, States)>,
    /// When `showvminfo` last showed a machine running, by UUID.
    running: BTreeMap<String, Instant>,
}

impl VirtualBoxDriver {
    /// Returns the UUIDs of machines that are on, including paused and stuck ones.
    pub(super) async fn list_running(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, VBoxError> {
        let text = self.vbox.run(Call::new(["list", "runningvms"]), cancel).await?;
        Ok(parse::listed_uuids(&text).map(str::to_owned).collect())
    }

    /// Returns the state of each machine of a cluster. Callers that arrive during a query share the next one.
    pub(super) async fn read_states(
        &self,
        cluster: &ClusterName,
        cancel: &CancellationToken,
    ) -> Result<States, MachineError> {
        let called = Instant::now();
        let mut observed = self.observed.lock().await;
        if let Some((of, begun, states)) = &observed.last
            && of == cluster
            && *begun > called
        {
            return Ok(states.clone());
        }
        let begun = Instant::now();
        let refuse = |error| Self::refuse(&format!("inspect cluster {cluster}"), error);
        observed.running.retain(|_, seen| seen.elapsed() < scaled(DETAILS_LIFETIME));
        if !observed.running.is_empty() {
            let listed = self.list_running(cancel).await.map_err(refuse)?;
            observed.running.retain(|uuid, _| listed.contains(uuid));
        }
        let (mut states, mut unknown) = (States::new(), Vec::new());
        for paths in self.machines(cluster)? {
            // Every command that checks the machine also limits the size of its console log.
            let _ = console::bound_sparse(&paths.files.console());
            let state = match paths.files.read::<Machine>() {
                Ok(Some(record)) if observed.running.contains_key(&record.uuid) => {
                    MachineState::Running
                }
                Ok(Some(record)) if record.wanted != DesiredPower::Made => {
                    unknown.push((paths.id.machine, record));
                    continue;
                }
                Ok(_) => continue,
                // It exists, but cannot be used.
                Err(_) => MachineState::Failed,
            };
            states.insert(paths.id.machine, state);
        }
        let found = try_join_all(unknown.iter().map(|(_, record)| self.vm(&record.uuid, cancel)));
        let found = found.await.map_err(refuse)?;
        for ((name, record), vm) in unknown.into_iter().zip(found) {
            let Some(vm) = vm else { continue };
            states.insert(name, state_of(vm.power, record.wanted));
            if vm.power == parse::Power::Running {
                observed.running.insert(record.uuid, Instant::now());
            }
        }
        observed.last = Some((cluster.clone(), begun, states.clone()));
        Ok(states)
    }
}
