//! Operations on a swarm and its nodes.

use std::net::SocketAddr;

use futures_util::future::join_all;
use secrecy::SecretString;
use skep_access::{
    Cluster, ClusterError,
    state::{stale_nodes::orphaned_nodes, survey::remember},
};
use skep_context::scaled;
use skep_deploy::node_program::equip_machines;
use skep_lifecycle::{guard::enforce, machines::gone, network::state::Upcoming};
use skep_model::{Advice, MachineName, Reason, Role};
use skep_recovery::redirect::{warn_of_routing_mesh, with_redirected_workers};
use skep_swarm::{
    Change, InitOptions, JoinOptions, Node, NodeId, NodeRole, NodeUpdate, Swarm, SwarmError,
    SwarmUpdate, Unlocked, lock::UNLOCK_TIMEOUT, options::MANAGER_PORT, quorum::judge,
};
use tokio_util::sync::CancellationToken;

use super::Run;
use crate::operation::{JoinRequest, Operation};

/// The result of a swarm's initialization.
#[derive(Debug)]
#[non_exhaustive]
pub struct Initialized {
    pub node: NodeId,
    /// Whether the machine was a manager before.
    pub existed: bool,
    /// Whether an existing swarm keeps settings that differ from the requested ones.
    pub has_other_settings: bool,
    /// The key of a new swarm that locks its managers.
    pub unlock_key: Option<SecretString>,
}

impl Run<'_> {
    async fn connect(
        &self,
        cluster: &Cluster,
        machine: &MachineName,
    ) -> Result<Swarm, ClusterError> {
        let machine = cluster.machine(machine.as_str())?;
        Ok(Swarm::new(&cluster.engine(machine, self.executor.context.cancel).await?))
    }

    pub(super) async fn init_swarm(
        &self,
        machine: &MachineName,
        options: &InitOptions,
    ) -> Result<Initialized, ClusterError> {
        let cluster = self.executor.open_cluster()?;
        let cancel = self.executor.context.cancel;
        let swarm = self.connect(&cluster, machine).await?;
        let upcoming = Upcoming { data_port: options.data_path_port, ..Upcoming::default() };
        if options.force_new_cluster {
            self.executor.try_to_update_firewall(upcoming).await?;
        } else {
            self.executor.update_firewall(upcoming).await?;
            self.executor.prepare_overlay(machine).await?;
        }
        let init = swarm.init(options, cancel);
        let joined = match options.force_new_cluster {
            true => {
                with_redirected_workers(
                    &cluster,
                    cluster.machine(machine.as_str())?,
                    init,
                    self.executor.context,
                )
                .await?
            }
            false => init.await?,
        };
        if options.force_new_cluster {
            if self.cleared.survey.local(machine).is_some_and(|local| local.is_manager) {
                warn_of_routing_mesh(machine, self.executor.context);
            }
            gone::mark_missing(&cluster, &self.cleared.survey)?;
        }
        remember(&cluster, cancel).await?;
        let has_other_settings = joined.already && !has_settings(&swarm, options, cancel).await?;
        let unlock_key = match options.settings.autolock == Some(true) && !joined.already {
            true => swarm.unlock_key(cancel).await?,
            false => None,
        };
        Ok(Initialized {
            node: joined.node,
            existed: joined.already,
            has_other_settings,
            unlock_key,
        })
    }

    /// Returns whether the machine was not a node before.
    pub(super) async fn join_swarm(
        &self,
        machine: &MachineName,
        request: &JoinRequest,
    ) -> Result<bool, ClusterError> {
        let cluster = self.executor.open_cluster()?;
        let context = self.executor.context;
        let (engine, manager) = cluster.manager(context.cancel).await?;
        let swarm = Swarm::new(&engine);
        let remote = SocketAddr::new(cluster.address(manager)?, MANAGER_PORT);
        let token = swarm.tokens(context.cancel).await?.of(request.role).clone();
        let mut options =
            JoinOptions::new(remote, token, cluster.address(cluster.machine(machine.as_str())?)?);
        let JoinRequest { advertise, data_path, listen, .. } = request;
        options.addresses =
            options.addresses.with(advertise.as_ref(), data_path.as_ref(), listen.as_ref());
        options.availability = request.availability.clone();
        options.members =
            Some(swarm.nodes(context.cancel).await?.into_iter().map(|node| node.id).collect());
        self.executor.prepare_overlay(machine).await?;
        self.executor.update_firewall(Upcoming::default()).await?;
        Box::pin(equip_machines(&cluster, std::slice::from_ref(machine), context)).await;
        let joined = self.connect(&cluster, machine).await?.join(&options, context.cancel).await?;
        cluster.replace_former_nodes(&swarm, machine, &joined.node, context).await?;
        remember(&cluster, context.cancel).await?;
        Ok(!joined.already)
    }

    /// Returns whether the machine was a node.
    pub(super) async fn leave_swarm(&self, machine: &MachineName) -> Result<bool, ClusterError> {
        let swarm = self.connect(&self.executor.open_cluster()?, machine).await?;
        Ok(swarm.leave(self.executor.force, self.executor.context.cancel).await?)
    }

    pub(super) async fn unlock_nodes(
        &self,
        nodes: &[(Option<String>, Swarm)],
        key: &SecretString,
    ) -> Result<Vec<Result<Unlocked, SwarmError>>, ClusterError> {
        let mut each = Vec::new();
        for (_, swarm) in nodes {
            each.push(swarm.unlock(key, scaled(UNLOCK_TIMEOUT), self.executor.context.cancel));
        }
        let results = join_all(each).await;
        let accepted = nodes.iter().zip(&results).filter(|(_, result)| result.is_ok());
        let names = Vec::from_iter(accepted.filter_map(|((name, _), _)| name.clone()));
        if let Some(cluster) = self.executor.unlocked.filter(|_| !names.is_empty()) {
            self.await_swarm(cluster, &cluster.machine_names(&names)?, &[]).await?;
        }
        Ok(results)
    }

    /// Returns whether the swarm locks its managers from now on.
    pub(super) async fn update_swarm(&self, update: &SwarmUpdate) -> Result<bool, ClusterError> {
        let context = self.executor.context;
        let is_locking =
            self.executor.find_swarm().await?.update_swarm(update, context.cancel).await?;
        // A caller that has the swarm shows the key.
        if is_locking && self.executor.swarm.is_none() {
            let text = "managers now need the swarm's unlock key when they start";
            context.events.warn("", Reason::new(text, Advice::NoteUnlockKey));
        }
        Ok(is_locking)
    }

    /// Returns whether the node was different. A change of its role is waited for, because the quorum was judged for one
    /// at a time, and a node must not stop in between.
    pub(super) async fn update_node(
        &self,
        node: &Node,
        update: &NodeUpdate,
    ) -> Result<bool, ClusterError> {
        let cluster = self.executor.open_cluster().ok();
        let cancel = self.executor.context.cancel;
        let swarm = match (&self.executor.swarm, &cluster) {
            (None, Some(cluster)) => cluster.settled_nodes(cancel).await?.0,
            _ => self.executor.find_swarm().await?,
        };
        if let (Some(cluster), Some(Role::Manager)) = (&cluster, update.role) {
            cluster.await_demotion(node, self.executor.context).await?;
            // A new manager gets a task of the scheduler.
            let machines = Vec::from_iter(cluster.machine_of(node).map(|one| one.name.clone()));
            Box::pin(equip_machines(cluster, &machines, self.executor.context)).await;
        }
        let has_changed = swarm.update(&node.id, update, cancel).await?;
        if update.role.is_some() {
            swarm.until_role_settled(&node.id, cancel).await?;
        }
        if let (Some(cluster), Some(Role::Worker)) = (&cluster, update.role)
            && node.is_reachable_manager()
        {
            let demoted = Node { role: NodeRole::Worker, ..node.clone() };
            cluster.await_demotion(&demoted, self.executor.context).await?;
        }
        Ok(has_changed)
    }

    pub(super) async fn update_machine_node(
        &self,
        machine: &MachineName,
        update: &NodeUpdate,
    ) -> Result<(), ClusterError> {
        let cluster = self.executor.open_cluster()?;
        let context = self.executor.context;
        let (_, nodes) = cluster.settled_nodes(context.cancel).await?;
        let node = Box::new(find_node(&cluster, &nodes, machine)?.clone());
        let batch = vec![node.id.clone()];
        let step = match update.role {
            Some(role) => {
                let change = if role == Role::Manager { Change::Promote } else { Change::Demote };
                enforce(judge(&nodes, change, &batch), false, context.events)?;
                context.events.step(machine, format!("changing its role to {role}"))
            }
            None => context.events.step(machine, "updating the node"),
        };
        let operation = Operation::UpdateNode {
            node,
            update: update.clone(),
            batch,
            machine: Some(machine.clone()),
        };
        step.end_with(self.run_nested(operation.into()).await)?;
        if update.role.is_some() {
            // The next operation reads from the record which machines are managers.
            remember(&cluster, context.cancel).await?;
        }
        Ok(())
    }

    /// Removes the stale nodes of a machine, which keeps their settings, or those of a machine that was deleted.
    pub(super) async fn remove_stale_nodes(
        &self,
        machine: &MachineName,
    ) -> Result<(), ClusterError> {
        let cluster = self.executor.open_cluster()?;
        let context = self.executor.context;
        let (swarm, nodes) = cluster.settled_nodes(context.cancel).await?;
        if cluster.record().machine(machine.as_str()).is_some() {
            let own = &find_node(&cluster, &nodes, machine)?.id;
            return cluster.replace_former_nodes(&swarm, machine, own, context).await;
        }
        for node in orphaned_nodes(cluster.record(), &nodes) {
            if node.hostname == machine.as_str() {
                cluster.forget_node(&swarm, node, context).await;
            }
        }
        Ok(())
    }
}

/// Returns the node of a machine: the recorded one, because stale nodes may have the same name.
fn find_node<'n>(
    cluster: &Cluster,
    nodes: &'n [Node],
    machine: &MachineName,
) -> Result<&'n Node, ClusterError> {
    let own = cluster.machine(machine.as_str())?.node.as_ref();
    let node = nodes.iter().find(|node| Some(&node.id) == own);
    node.or_else(|| nodes.iter().find(|node| node.hostname == machine.as_str())).ok_or_else(|| {
        ClusterError::Request {
            reason: format!("{machine} is no longer a node of the swarm").into(),
        }
    })
}

/// Returns whether an existing swarm has the requested settings.
async fn has_settings(
    swarm: &Swarm,
    options: &InitOptions,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    let there = swarm.settings(cancel).await?;
    let asked = options.settings.clone();
    // Settings that were not requested match.
    let with_there = SwarmUpdate {
        autolock: asked.autolock.or(there.autolock),
        cert_expiry: asked.cert_expiry.or(there.cert_expiry),
        dispatcher_heartbeat: asked.dispatcher_heartbeat.or(there.dispatcher_heartbeat),
        external_cas: asked.external_cas,
        max_snapshots: asked.max_snapshots.or(there.max_snapshots),
        snapshot_interval: asked.snapshot_interval.or(there.snapshot_interval),
        task_history_limit: asked.task_history_limit.or(there.task_history_limit),
    };
    let (pools, size, port) = swarm.made_with(cancel).await?;
    Ok(with_there == there
        && (options.pools.is_empty() || options.pools == pools)
        && options.subnet_size.is_none_or(|asked| asked == size)
        && options.data_path_port.is_none_or(|asked| asked == port))
}
