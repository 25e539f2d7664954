//! Installs and removes the rules of hosts.

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError,
    connect::answers::{self, Answer},
    connect::observation::{Observation, Queries},
    state::survey::survey,
    store::network::NetworkSettings,
};
use skep_context::Context;
use skep_guest::{Command, Guest};
use skep_model::{Advice, Events, MachineName, Reason};
use skep_swarm::NodeState;
use tokio_util::sync::CancellationToken;

use super::{
    facts::Inspection,
    ports::{Exposure, describe_ports},
    rules::Rules,
    state::{NetworkState, SwarmNetwork, Upcoming},
};

/// The command with which a user removes the rules of a host.
pub const REMOVAL_COMMAND: &str = "sudo sh /etc/skep-firewall remove";

/// Receives the script `$2`, which has `$1` bytes, and lets it install itself. The lock excludes a killed command's script.
const INSTALL: &str = r#"
exec 9>"/run/$2.lock"
flock 9
new=/etc/$2.new
trap 'rm -f $new' EXIT
umask 022
cat >$new
if [ "$(wc -c <$new)" -ne "$1" ]; then echo "only a part arrived" >&2; exit 1; fi
sync $new
sh $new install </dev/null
"#;

const REMOVE: &str = r#"[ ! -e "/etc/$1" ] || sh "/etc/$1" remove"#;

const NAME: &str = "skep-firewall";

/// An update of the hosts' rules. It observes the cluster again when it runs.
#[derive(Debug, Clone, Default)]
pub struct FirewallUpdate {
    pub upcoming: Upcoming,
    /// `None` for an update that is part of another change, and that reports new ports itself.
    pub plan: Option<FirewallPlan>,
    /// Whether the change has ended. Nodes that are down are then not waited for, and removed stacks are forgotten.
    pub is_last: bool,
}

/// What a plan has found.
#[derive(Debug, Clone)]
pub struct FirewallPlan {
    pub hosts: Vec<MachineName>,
    /// The hosts that have not responded, and that the update does not wait for.
    pub skipped: Vec<MachineName>,
    /// `None` if the rules are removed.
    pub exposure: Option<Exposure>,
    /// Whether a running cluster only gets the firewall because that is the default.
    pub is_upkeep: bool,
}

impl FirewallUpdate {
    /// Returns its lines in a plan.
    pub fn list_steps(&self) -> Vec<(String, &'static str)> {
        let Some(FirewallPlan { hosts, exposure, .. }) = &self.plan else { return Vec::new() };
        let hosts = Vec::from_iter(hosts.iter().map(MachineName::as_str)).join(", ");
        let Some(Exposure { public, closed }) = exposure else {
            return vec![(format!("- remove the firewall of {hosts}"), "all ports become public")];
        };
        let closed =
            if closed.is_empty() { String::new() } else { format!(", {}", describe_ports(closed)) };
        vec![
            (format!("~ update the firewall of {hosts}"), ""),
            (format!("    public: {}", describe_ports(public)), ""),
            (format!("    closed: the swarm's ports{closed}"), ""),
        ]
    }

    /// Gives each host that responds its rules. Returns whether a host has changed.
    ///
    /// # Errors
    /// [`ClusterError::Partly`] or [`ClusterError::Guest`] for hosts that refuse their rules; [`ClusterError::Guarded`] for a
    /// planned host that does not respond; errors of a swarm that has a leader.
    pub async fn run(&self, cluster: &Cluster, context: Context<'_>) -> Result<bool, ClusterError> {
        self.run_and_warn(cluster, context.events, context).await
    }

    /// As [`run`](Self::run). `silence` receives the warnings about hosts and managers that do not respond.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    #[doc(hidden)]
    pub async fn run_and_warn(
        &self,
        cluster: &Cluster,
        silence: &Events,
        context: Context<'_>,
    ) -> Result<bool, ClusterError> {
        let record = cluster.record();
        let mut settings = NetworkSettings::load(cluster.home(), &record.name)?;
        let state = self.observe(cluster, Context::new(silence, context.cancel)).await?;
        if self.is_last
            && let Some(swarm) = &state.swarm
        {
            settings
                .open_stacks
                .retain(|stack| swarm.services.iter().any(|one| one.stack == *stack));
            let mut undecided = state.list_undecided_ports(&settings);
            undecided.retain(|stack, _| !settings.open_stacks.contains(stack));
            settings.undecided_ports = undecided;
            settings.save(cluster.home(), &record.name)?;
        }
        for (name, reason) in &state.silent {
            if self.plan.as_ref().is_some_and(|plan| plan.hosts.contains(name)) {
                let text = format!("cannot update the firewall of {name}: {reason}");
                return Err(ClusterError::refusal(
                    text,
                    "run the command again once the host responds",
                ));
            }
            let text = format!("its firewall may be out of date: {reason}");
            silence.warn(name, Reason::new(text, Advice::from("apply the cluster file again")));
        }
        let changes = state.plan_rules(record, &settings, &self.upcoming);
        let each = changes.iter().map(|(name, rules)| async move {
            let step = context.events.step(name, "updating the firewall");
            let result =
                step.end_with(replace_rules(cluster, name, rules.as_ref(), context.cancel).await);
            Answer { machine: name.clone(), result }
        });
        answers::all(join_all(Vec::from_iter(each)).await)?;
        if self.plan.is_none() && !changes.is_empty() {
            let exposure =
                Exposure::during_deployment(state.services(), &self.upcoming.services, &settings);
            report_new_ports(&state, exposure, context.events);
        }
        Ok(!changes.is_empty())
    }

    async fn observe(
        &self,
        cluster: &Cluster,
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<NetworkState, ClusterError> {
        let inspection = Inspection::new(cluster.record(), false);
        let observation = Observation::begin(cluster.home());
        observation.ask_early(cluster, Queries::NETWORK);
        observation.run_early(cluster, [inspection.to_command()]);
        let cluster = &observation.include(cluster);
        let swarm =
            async { SwarmNetwork::observe(&cluster.manager(cancel).await?.0, cancel).await };
        let swarm = match Box::pin(swarm).await {
            Ok(swarm) => Some(swarm),
            Err(error) => {
                // Managers without a leader may need the new rules to find each other.
                if !matches!(error, ClusterError::NoManager { .. })
                    && Box::pin(survey(cluster, cancel)).await?.has_leader()
                {
                    return Err(error);
                }
                if self.is_last && cluster.record().swarm.is_some() {
                    events.warn("", format!("the firewall keeps its earlier ports: {error}"));
                }
                None
            }
        };
        let mut skipped = self.plan.as_ref().map(|plan| plan.skipped.clone()).unwrap_or_default();
        let nodes = swarm.iter().flat_map(|swarm| &swarm.nodes);
        let down =
            Vec::from_iter(nodes.filter(|node| self.is_last && node.state == NodeState::Down));
        let machines = cluster
            .record()
            .machines
            .iter()
            .filter(|one| down.iter().any(|node| one.node.as_ref() == Some(&node.id)));
        skipped.extend(machines.map(|machine| machine.name.clone()));
        let mut state = NetworkState::observe_hosts(cluster, &inspection, &skipped, cancel).await;
        state.swarm = swarm;
        if cancel.is_cancelled() { Err(ClusterError::Cancelled) } else { Ok(state) }
    }
}

/// Tells the user who reaches the ports that no host had in its rules.
fn report_new_ports(before: &NetworkState, mut exposure: Exposure, events: &Events) {
    for rules in before.hosts.values().filter_map(|host| host.rules.as_ref()) {
        exposure.public.retain(|port, _| !rules.open.contains(port));
        exposure.closed.retain(|port, _| !rules.closed.contains(port));
    }
    if !exposure.public.is_empty() {
        events.warn("", format!("everyone can now reach {}", describe_ports(&exposure.public)));
    }
    if !exposure.closed.is_empty() {
        let text =
            format!("the firewall only lets nodes reach {}", describe_ports(&exposure.closed));
        let fix = "for a public port, give its service `x-skep-public: true`, or the label `skep.public=true`";
        events.warn("", Reason::new(text, Advice::from(fix)));
    }
}

async fn replace_rules(
    cluster: &Cluster,
    name: &MachineName,
    rules: Option<&Rules>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let guest = Box::pin(cluster.guest(cluster.machine(name.as_str())?, cancel)).await?;
    let Some(script) = rules.map(Rules::to_script) else {
        return remove_rules(&guest, cancel).await;
    };
    Ok(guest
        .run(&build_installation("installing the firewall", NAME, script), cancel)
        .await
        .map(drop)?)
}

/// Returns the command that installs a `script` with rules as `/etc/NAME`. Messages call the step `what`.
pub(super) fn build_installation(what: &str, name: &str, script: String) -> Command {
    Command::script(what, INSTALL).args([&script.len().to_string(), name]).stdin(script).as_root()
}

/// Returns the command that removes the script `name` with its rules, if the host has that script.
pub(super) fn build_removal(what: &str, name: &str) -> Command {
    Command::script(what, REMOVE).arg(name).as_root()
}

/// Removes the rules of a host, if it has any.
pub(crate) async fn remove_rules(
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    Ok(guest.run(&build_removal("removing the firewall", NAME), cancel).await.map(drop)?)
}
