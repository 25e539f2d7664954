//! The operations of a recovery, in their order.

use std::sync::Arc;

use skep_recovery::swarm::{Recovery, Source};

use super::{Operation, Order, Phase};

pub(crate) fn list_recovery_phases(recovery: Recovery) -> Vec<Phase> {
    let recovery = Arc::new(recovery);
    let saves = recovery.saved.iter().cloned().map(|machine| Operation::SaveSwarmState { machine });
    let resets = recovery.leaving.iter().cloned().map(|machine| Operation::ResetNode { machine });
    let volumes = match recovery.source.clone() {
        Source::Backup(backup, Some(machines)) if !backup.manifest.volumes.is_empty() => {
            Some(Operation::RestoreVolumes { backup, machines })
        }
        _ => None,
    };
    let restart = (!matches!(recovery.source, Source::Running))
        .then(|| Operation::RestartSwarm(recovery.clone()));
    let joins = recovery.joining.iter().cloned().map(|(machine, role, _)| Operation::RejoinNode {
        machine,
        role,
        manager: recovery.manager.clone(),
    });
    vec![
        Operation::ExplainRecovery(recovery.clone()).into(),
        Phase::new(Order::Parallel, saves),
        Operation::BeginRecovery(recovery.clone()).into(),
        Phase::new(Order::Parallel, resets),
        Phase::new(Order::Sequence, volumes.into_iter().chain(restart)),
        Phase::new(Order::Parallel, joins),
        Operation::FinishRecovery(recovery.clone()).into(),
    ]
}
