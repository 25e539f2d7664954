//! Installs [`skep_node`]'s program on the nodes, from which tasks bind it.
//!
//! `docs/internals/design/0024-the-nodes-run-one-program.md` has the reasons.

mod cargo;
mod installation;
pub(crate) mod stacks;
mod supply;
#[cfg(all(test, target_os = "linux"))]
mod tests;

use std::collections::BTreeSet;

use futures_util::future::{join_all, try_join_all};
use serde_json::Value;
use skep_access::{
    Cluster, ClusterError, Home,
    connect::nodes::{NodeAnswers, NodeEngine, SwarmAccess},
};
use skep_context::Context;
use skep_guest::Guest;
use skep_model::MachineName;
use skep_service::readiness::needs_program;
use tokio_util::sync::CancellationToken;

pub(crate) use self::installation::{Installation, Purpose};
use self::installation::{compress_program, download_program, install_program};
pub use self::{stacks::list_needing_nodes, supply::Processor};

/// Asks all nodes what they have of the program.
pub(crate) async fn inspect_nodes<'a>(
    access: &'a SwarmAccess,
    cancel: &CancellationToken,
) -> Result<NodeAnswers<'a, Installation>, ClusterError> {
    let inspect = |node| async move {
        match access.run_query(node, &Installation::build_query(), cancel).await {
            Err(ClusterError::NoLogin { .. }) => Ok(Installation::default()),
            output => Ok(Installation::parse(&output?.text())),
        }
    };
    access.ask_nodes(cancel, inspect).await
}

/// The installation of the program on the nodes that lack it, or that have an older one.
#[derive(Debug, Clone)]
pub struct ProgramInstall {
    pub(crate) purpose: Purpose,
    to: Vec<NodeEngine>,
    /// The processors for which neither this host nor a node has the program.
    pub(crate) builds: BTreeSet<Processor>,
    /// The nodes that need the program, and on which skep cannot install it.
    pub(crate) unsupported: Vec<String>,
    pub(crate) is_upkeep: bool,
}

impl ProgramInstall {
    /// Plans for those of the nodes that were `found` which need the program for a purpose.
    pub(crate) fn plan(
        purpose: Purpose,
        access: &SwarmAccess,
        found: &[(&NodeEngine, Installation)],
        is_needed: impl Fn(&NodeEngine) -> bool,
    ) -> Self {
        let lacking =
            found.iter().filter(|(node, one)| is_needed(node) && one.needs_install(purpose));
        let lacking = Vec::from_iter(lacking);
        let is_on_node = |processor| {
            found.iter().any(|(_, one)| one.is_current() && one.processor == Some(processor))
        };
        let home = access.cluster.as_ref().map(Cluster::home);
        let processors = lacking.iter().filter_map(|(_, one)| one.processor);
        let processors = BTreeSet::from_iter(processors.filter(|one| !is_on_node(*one)));
        Self {
            purpose,
            to: lacking.iter().map(|(node, _)| (*node).clone()).collect(),
            builds: processors
                .into_iter()
                .filter(|one| home.is_some_and(|home| needs_build(*one, home)))
                .collect(),
            unsupported: Vec::new(),
            is_upkeep: lacking.iter().all(|(_, one)| one.works_for(purpose)),
        }
    }

    /// Returns the installation for a cluster that has no machines yet, whose processors are unknown.
    pub(crate) fn for_new_cluster(purpose: Purpose) -> Self {
        Self {
            purpose,
            to: Vec::new(),
            builds: BTreeSet::new(),
            unsupported: Vec::new(),
            is_upkeep: false,
        }
    }

    /// Returns itself, unless there is nothing to do.
    pub(crate) fn if_needed(self) -> Option<Self> {
        (!self.to.is_empty() || !self.unsupported.is_empty()).then_some(self)
    }

    /// Returns the nodes; none before the cluster exists.
    pub fn nodes(&self) -> Vec<String> {
        self.to.iter().map(|node| node.name.clone()).chain(self.unsupported.clone()).collect()
    }

    /// Returns whether a plan with this installation need not show the `other` too.
    pub fn includes(&self, other: &Self) -> bool {
        let nodes = self.nodes();
        self.subject() == other.subject()
            && self.builds.is_superset(&other.builds)
            && other.nodes().iter().all(|node| nodes.contains(node))
    }

    /// Returns the name of the program in a plan.
    fn subject(&self) -> &'static str {
        match self.purpose {
            Purpose::HealthCheck => "the health check",
            Purpose::Scheduler | Purpose::Backups | Purpose::Alerts => "the node program",
        }
    }

    /// Returns its lines in a plan that calls the nodes `nodes`, each with its consequence, if any.
    pub fn list_steps(&self, nodes: &str) -> Vec<(String, &'static str)> {
        let builds = self.builds.iter().map(|processor| {
            let consequence = "takes some minutes, and adds that target to Rust if it is missing";
            (format!("+ build the node program for {processor} on this host"), consequence)
        });
        builds.chain([(format!("+ install {} on {nodes}", self.subject()), "")]).collect()
    }

    /// Returns whether it only replaces what another release of skep has installed, and what still works.
    pub fn is_upkeep(&self) -> bool {
        self.is_upkeep
    }

    /// Installs the program.
    ///
    /// # Errors
    /// [`ClusterError::NodeProgram`] if some nodes cannot get it, after the others have; [`ClusterError::Guest`].
    pub async fn run(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        if let Some(cluster) = &access.cluster {
            let each = self.to.iter().map(|node| access.log_in(node, context.cancel));
            let guests = try_join_all(Vec::from_iter(each)).await?;
            Box::pin(install_on(cluster, &guests, &[self.purpose], context)).await?;
        }
        if self.unsupported.is_empty() {
            return Ok(());
        }
        Err(ClusterError::NodeProgram {
            problem: format!("cannot install the node program on {}", self.unsupported.join(", ")),
            fix: "drain each node that skep cannot log in to, or whose processor is neither x86-64 nor ARM64".into(),
        })
    }
}

pub(crate) fn needs_build(processor: Processor, home: &Home) -> bool {
    matches!(processor.find_program(home), Ok(None))
}

/// Gives machines what they lack for the `purposes`. A program that is unavailable keeps no other machine from its own.
async fn install_on(
    cluster: &Cluster,
    guests: &[Guest],
    purposes: &[Purpose],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let each = guests.iter().map(|guest| Installation::inspect(guest, context.cancel));
    let found = try_join_all(Vec::from_iter(each)).await?;
    let mut shortage = Ok(());
    for processor in Processor::ALL {
        let lacking = guests.iter().zip(&found).filter(|(_, one)| {
            one.processor == Some(processor)
                && purposes.iter().any(|purpose| one.needs_install(*purpose))
        });
        let lacking = Vec::from_iter(lacking);
        let mut packed = Vec::new();
        if lacking.iter().any(|(_, one)| !one.is_current()) {
            match obtain_program(cluster, processor, context).await {
                Ok(program) => packed = program,
                Err(error @ ClusterError::NodeProgram { .. }) => shortage = Err(error),
                Err(error) => return Err(error),
            }
        }
        let each = lacking.into_iter().filter_map(|(guest, one)| match one.is_current() {
            true => Some(install_program(guest, &[], context)),
            false => (!packed.is_empty()).then(|| install_program(guest, &packed, context)),
        });
        // A machine that cannot run the program must not stop the others in the middle.
        for installed in join_all(Vec::from_iter(each)).await {
            match installed {
                Err(error @ ClusterError::NodeProgram { .. }) => shortage = Err(error),
                other => other?,
            }
        }
    }
    shortage
}

/// Returns the compressed program: from this host, from another machine, or from a build.
async fn obtain_program(
    cluster: &Cluster,
    processor: Processor,
    context: Context<'_>,
) -> Result<Vec<u8>, ClusterError> {
    let cancel = context.cancel;
    let home = cluster.home();
    let find = || processor.find_program(home);
    if find()?.is_none() {
        for machine in &cluster.record().machines {
            // A machine that does not answer only costs a build.
            let Ok(guest) = Box::pin(cluster.guest(machine, cancel)).await else { continue };
            if let Ok(Some(packed)) = Box::pin(download_program(&guest, processor, cancel)).await {
                return Ok(packed);
            }
        }
        Box::pin(processor.build_program(&processor.locate_build(home), context)).await?;
    }
    let program = find()?.ok_or_else(|| processor.report_shortage("its build has disappeared"))?;
    compress_program(&program).map_err(|error| processor.report_shortage(&error.to_string()))
}

/// Installs the program on machines that join or become managers without a deployment, if a service or its rollback needs
/// it. A failure is a warning, because the machines can run other tasks, and the next deployment tries again.
pub async fn equip_machines(cluster: &Cluster, machines: &[MachineName], context: Context<'_>) {
    let cancel = context.cancel;
    if machines.is_empty() || cluster.record().swarm.is_none() {
        return;
    }
    // The callers report a swarm that does not answer.
    let Ok((manager, _)) = Box::pin(cluster.manager(cancel)).await else { return };
    let Ok(services) = manager.get_json::<Vec<Value>>("/services", &[], cancel).await else {
        return;
    };
    let has_check =
        |one: &Value| needs_program(&one["Spec"]) || needs_program(&one["PreviousSpec"]);
    let mut purposes =
        Vec::from_iter(services.iter().any(has_check).then_some(Purpose::HealthCheck));
    // The scheduler needs all that the backups and the alerts need.
    purposes.extend(
        services.iter().any(|one| stacks::runs_program(&one["Spec"])).then_some(Purpose::Scheduler),
    );
    if purposes.is_empty() {
        return;
    }
    let warn = |name: &str, error: ClusterError| {
        if !error.is_cancelled() {
            let text = "services with a host name, scheduled jobs, backups and alerts may not run here before the next deployment";
            context.events.warn(name, format!("{text}: {error}"));
        }
    };
    let each = machines.iter().map(|name| async move {
        let guest =
            async { Box::pin(cluster.guest(cluster.machine(name.as_str())?, cancel)).await };
        guest.await.map_err(|error| warn(name.as_str(), error)).ok()
    });
    let guests = Vec::from_iter(join_all(Vec::from_iter(each)).await.into_iter().flatten());
    if let Err(error) = Box::pin(install_on(cluster, &guests, &purposes, context)).await {
        warn(&Vec::from_iter(guests.iter().map(Guest::machine)).join(", "), error);
    }
}
