//! The states of a cluster's machines.

use std::collections::BTreeMap;

use bollard::models::{ContainerSummary, ContainerSummaryStateEnum};
use skep_model::{ClusterName, MachineName, MachineState};

use super::{ContainerDriver, attach, objects};
use crate::MachineError;

impl ContainerDriver {
    /// Returns the state of each machine of a cluster. Also restores the connection to
    /// their network, because commands query the states before they connect to a machine.
    pub(super) async fn read_states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        let found = self.list_machines(cluster).await?;
        if let Some(address) = found.iter().find_map(attach::labeled_address) {
            // If this fails, the connection to a machine reports the error.
            let _ = self.join_network(cluster, address.trunc()).await;
            let _ = self.restore_relay(cluster).await;
        }
        Ok(found
            .into_iter()
            .filter_map(|container| {
                let name = container.labels.as_ref()?.get(objects::MACHINE_LABEL)?.parse().ok()?;
                // Omits machines that are being removed.
                Some((name, machine_state(&container, cluster)?))
            })
            .collect())
    }
}

/// Returns the state of a machine from its container; `None` if it is being removed. The status
/// text, `Exited (1) 5 seconds ago`, shows whether it exited on its own. After a requested stop,
/// the exit code is 0, 137 (killed), 143 (terminated), or 2, with which runc exits if it has not
/// started the machine's first process yet; after a reboot of the host it is 255. A running machine that was disconnected from its
/// network has failed, because it cannot be used.
fn machine_state(container: &ContainerSummary, cluster: &ClusterName) -> Option<MachineState> {
    use ContainerSummaryStateEnum as Found;
    let ended_as_asked = |status: &str| {
        ["Exited (0)", "Exited (2)", "Exited (137)", "Exited (143)", "Exited (255)"]
            .iter()
            .any(|text| status.starts_with(text))
    };
    Some(match container.state {
        Some(Found::RUNNING) if !attach::is_attached(container, cluster) => MachineState::Failed,
        Some(Found::RUNNING | Found::STOPPING) => MachineState::Running,
        Some(Found::CREATED | Found::PAUSED) => MachineState::Stopped,
        Some(Found::EXITED) if container.status.as_deref().is_some_and(ended_as_asked) => {
            MachineState::Stopped
        }
        Some(Found::REMOVING | Found::DEAD) => return None,
        Some(Found::EXITED | Found::RESTARTING | Found::EMPTY) | None => MachineState::Failed,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use bollard::models::{ContainerSummaryNetworkSettings, EndpointSettings};

    use super::*;

    fn container(state: ContainerSummaryStateEnum, status: &str) -> ContainerSummary {
        let endpoint =
            EndpointSettings { ip_address: Some("192.168.99.100".into()), ..Default::default() };
        let networks = HashMap::from([("skep-demo".to_owned(), endpoint)]);
        ContainerSummary {
            state: Some(state),
            status: Some(status.into()),
            labels: Some(HashMap::from([(
                objects::ADDRESS_LABEL.to_owned(),
                "192.168.99.100/24".to_owned(),
            )])),
            network_settings: Some(ContainerSummaryNetworkSettings { networks: Some(networks) }),
            ..Default::default()
        }
    }

    fn state(container: &ContainerSummary) -> Option<MachineState> {
        super::machine_state(container, &"demo".parse().unwrap())
    }

    #[test]
    fn a_machine_that_ended_unasked_has_failed() {
        use ContainerSummaryStateEnum::{CREATED, EXITED, RUNNING};
        let of = |found, status: &str| state(&container(found, status)).unwrap();
        assert_eq!(of(RUNNING, "Up 3 seconds"), MachineState::Running);
        assert_eq!(of(CREATED, "Created"), MachineState::Stopped);
        assert_eq!(of(EXITED, "Exited (0) 2 minutes ago"), MachineState::Stopped);
        assert_eq!(of(EXITED, "Exited (2) 2 minutes ago"), MachineState::Stopped);
        assert_eq!(of(EXITED, "Exited (137) 2 minutes ago"), MachineState::Stopped);
        assert_eq!(of(EXITED, "Exited (255) 2 minutes ago"), MachineState::Stopped);
        assert_eq!(of(EXITED, "Exited (1) 2 minutes ago"), MachineState::Failed);
        assert_eq!(of(EXITED, "Exited (139) 2 minutes ago"), MachineState::Failed);
    }

    #[test]
    fn a_machine_that_is_being_removed_is_gone() {
        use ContainerSummaryStateEnum::{DEAD, REMOVING};
        assert_eq!(state(&container(REMOVING, "Removal In Progress")), None);
        assert_eq!(state(&container(DEAD, "Dead")), None);
    }

    #[test]
    fn a_machine_off_its_network_or_at_another_address_has_failed() {
        use ContainerSummaryStateEnum::{EXITED, RUNNING};
        let with = |found, networks: &[(&str, &str)]| {
            let mut container = container(found, "Exited (0) 2 minutes ago");
            let networks = networks.iter().map(|(name, address)| {
                let ip_address = Some((*address).to_owned());
                ((*name).to_owned(), EndpointSettings { ip_address, ..Default::default() })
            });
            container.network_settings.as_mut().unwrap().networks = Some(networks.collect());
            state(&container).unwrap()
        };
        assert_eq!(with(RUNNING, &[]), MachineState::Failed);
        assert_eq!(with(RUNNING, &[("bridge", "172.17.0.2")]), MachineState::Failed);
        assert_eq!(with(RUNNING, &[("skep-demo", "192.168.99.7")]), MachineState::Failed);
        let both = [("bridge", "172.17.0.2"), ("skep-demo", "192.168.99.100")];
        assert_eq!(with(RUNNING, &both), MachineState::Running);
        // A stopped machine is reconnected when it starts.
        assert_eq!(with(EXITED, &[]), MachineState::Stopped);
    }
}
