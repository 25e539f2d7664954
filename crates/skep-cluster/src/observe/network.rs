//! Compares the network of existing hosts with the desired one: their firewall, their engines' port, and their overlay
//! networks. The same inspection finds what others have [changed](super::drift) on them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_access::{
    Cluster, ClusterError, ClusterRecord, MachineRecord,
    state::survey::{Part, Survey},
    store::network::{NetworkKeys, NetworkSettings, closed_engine_port},
};
use skep_deploy::overlay::{contradicts_keys, is_ingress_outdated, list_overlays};
use skep_lifecycle::machines::drift::list_drift;
use skep_lifecycle::network::{
    encryption::{self, crosses_internet},
    facts::{HostNetwork, Inspection},
    firewall::{FirewallPlan, FirewallUpdate},
    other_firewalls::check_other_firewalls,
    pools::check_pools,
    ports::{Exposure, Publisher, describe_ports},
    state::{NetworkState, SwarmNetwork, Upcoming},
};
use skep_model::{Check, MachineName, Verdict};
use skep_service::{OWN_STACKS, api::PublishedPort};
use skep_spec::ClusterSpec;
use tokio_util::sync::CancellationToken;

use super::{down_hosts::list_skipped_hosts, drift::DriftPlan, is_omitted};
use crate::operation::Operation;

/// The operations for the network.
#[derive(Debug, Default)]
pub(crate) struct NetworkPlan {
    /// The settings and the firewall, which must admit a node before it joins.
    pub(crate) before_joins: Vec<Operation>,
    pub(crate) engine_ports: Vec<Operation>,
    pub(crate) overlay: Option<Operation>,
    pub(crate) drift: DriftPlan,
    pub(super) warnings: Vec<Check>,
}

/// The desired network, and the observed one.
pub(super) struct NetworkComparison<'a> {
    cluster: Option<&'a Cluster>,
    target: &'a ClusterRecord,
    spec: &'a ClusterSpec,
    /// Those of the spec, with the defaults that depend on the hosts.
    keys: NetworkKeys,
    current: NetworkSettings,
    state: NetworkState,
    overlays: Vec<Value>,
    /// The hosts that are down, and that no operation waits for.
    skipped: Vec<MachineName>,
}

impl<'a> NetworkComparison<'a> {
    pub(super) fn new(
        cluster: Option<&'a Cluster>,
        target: &'a ClusterRecord,
        spec: &'a ClusterSpec,
    ) -> Result<Self, ClusterError> {
        let current = cluster.map(|one| NetworkSettings::load(one.home(), &target.name));
        let current = current.transpose()?.unwrap_or_default();
        let state = NetworkState::default();
        Ok(Self {
            cluster,
            target,
            spec,
            keys: spec.network,
            current,
            state,
            overlays: Vec::new(),
            skipped: Vec::new(),
        })
    }

    pub(super) fn inspection(&self) -> Inspection {
        Inspection::new(self.target, self.begins_encryption() || self.may_choose_encryption())
    }

    /// Returns whether a host is about to encrypt for the first time. The cluster's readings report later obstacles, which
    /// must neither prevent nor delay a deployment.
    fn begins_encryption(&self) -> bool {
        self.keys.encrypt.unwrap_or(self.current.encrypts())
            && (self.has_newcomers() || !self.current.encrypts())
    }

    /// Returns whether the swarm is new, and neither a file nor an interrupted run has decided about encryption.
    fn may_choose_encryption(&self) -> bool {
        self.target.driver.is_public()
            && self.keys.encrypt.or(self.current.keys.encrypt).is_none()
            && self.target.swarm.is_none()
            && self.state.hosts.values().all(|host| !host.is_node)
    }

    /// Encrypts a new swarm if its hosts can. Otherwise the traffic must not begin to cross the internet in clear text.
    fn choose_encryption(&mut self) -> Vec<Check> {
        if self.keys.encrypt.or(self.current.keys.encrypt).is_some() {
            return Vec::new();
        }
        let is_node = |one: &MachineRecord| one.role.is_some();
        if self.may_choose_encryption() {
            let obstacles = encryption::list_obstacles(self.target, &self.state.hosts);
            self.keys.encrypt = obstacles.is_empty().then_some(true);
            return encryption::judge_obstacles(self.target, is_node, obstacles);
        }
        let has_joined = |one: &MachineRecord| {
            one.node.is_some() || self.state.hosts.get(&one.name).is_some_and(|host| host.is_node)
        };
        let is_exposed =
            crosses_internet(self.target, is_node) && !crosses_internet(self.target, has_joined);
        let fix = "set `encrypt` in [network]: true (encryption.md#encrypt-a-running-cluster), or false to accept that";
        Vec::from_iter(is_exposed.then(|| encryption::refuse_clear_text(fix)))
    }

    /// Returns the key `firewall`. A command without a file leaves a firewall off that a file has turned off.
    fn choose_firewall(&self) -> Option<bool> {
        let is_kept = self.spec.checkout.is_none() && self.current.keys.firewall == Some(false);
        self.keys.firewall.or(is_kept.then_some(false))
    }

    /// Returns whether a running cluster gets nothing but the firewall, and only because that is the default.
    fn is_upkeep(&self, settings: &NetworkSettings) -> bool {
        let had_open_stacks = settings.open_stacks != self.current.open_stacks;
        self.keys.firewall.is_none()
            && self.current.keys.firewall.is_none_or(|is_on| is_on && had_open_stacks)
            && NetworkKeys { firewall: Some(true), ..self.current.keys } == settings.keys
            && !self.has_newcomers()
    }

    /// Observes the cluster, and plans. `new_hosts` are those that the cluster does not have yet.
    pub(super) async fn plan(
        mut self,
        survey: &Survey,
        new_hosts: BTreeMap<MachineName, HostNetwork>,
        cancel: &CancellationToken,
    ) -> Result<NetworkPlan, ClusterError> {
        let has_settings =
            self.current != NetworkSettings::default() || self.keys != NetworkKeys::default();
        if !has_settings && !self.target.driver.is_public() {
            return Ok(NetworkPlan::default());
        }
        self.observe(survey, cancel).await?;
        let drift = self.plan_drift(survey);
        self.state.hosts.extend(new_hosts);
        let checks = [drift.checks.clone(), self.choose_encryption()].concat();
        let mut warnings = self.require_passed(checks)?;
        let mut settings = self.choose_settings();
        let upcoming = Upcoming {
            services: self
                .spec
                .stacks
                .iter()
                .flatten()
                .flat_map(Publisher::list_of_project)
                .collect(),
            data_port: self.spec.swarm.data_path_port,
        };
        let mut checks = self.check_hosts(&settings, &upcoming);
        checks.extend(self.check_joined_addresses(survey));
        warnings.extend(self.require_passed(checks)?);
        self.refuse_undeployed_labels(&settings, &upcoming)?;
        let overlay = self.plan_overlay(&settings)?;
        settings.is_untested |= overlay.is_some();
        let is_upkeep = self.is_upkeep(&settings);
        let before_joins = [
            self.plan_settings(&settings, is_upkeep),
            self.plan_firewall(&settings, upcoming, is_upkeep),
        ];
        Ok(NetworkPlan {
            before_joins: before_joins.into_iter().flatten().collect(),
            engine_ports: self.plan_engine_ports(&settings),
            overlay,
            drift,
            warnings,
        })
    }

    /// Returns the warnings among `checks`, or the failed ones as an error.
    fn require_passed(&self, checks: Vec<Check>) -> Result<Vec<Check>, ClusterError> {
        let (checks, warnings): (Vec<_>, _) =
            checks.into_iter().partition(|one| one.verdict == Verdict::Fail);
        let driver = self.target.driver.to_string();
        if checks.is_empty() {
            Ok(warnings)
        } else {
            Err(ClusterError::Preflight { driver, checks })
        }
    }

    /// Judges the hosts that stay. A user who abandons the swarm needs no way back to it.
    fn plan_drift(&self, survey: &Survey) -> DriftPlan {
        let cluster = self.cluster.filter(|_| !self.spec.replace_swarm);
        let swarm = cluster.and_then(|cluster| survey.swarm_of_cluster(cluster.record()));
        let nodes = swarm.and_then(|swarm| swarm.nodes.as_deref()).unwrap_or_default();
        let mut hosts =
            cluster.map(|cluster| list_drift(cluster, &self.state, nodes)).unwrap_or_default();
        hosts.retain(|host| {
            self.target
                .machine(host.machine.as_str())
                .is_some_and(|one| !is_omitted(self.spec, one))
        });
        let has_firewall = self.choose_firewall() != Some(false);
        DriftPlan::new(&hosts, self.spec.stacks.as_deref().unwrap_or_default(), has_firewall)
    }

    async fn observe(
        &mut self,
        survey: &Survey,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let Some(cluster) = self.cluster else { return Ok(()) };
        let names = cluster.record().machines.iter().map(|machine| machine.name.clone());
        self.skipped =
            names.filter(|name| matches!(survey.part(name), Some(Part::Off(_)))).collect();
        self.skipped.extend(list_skipped_hosts(self.spec, self.target, survey));
        let swarm = survey.swarm_of_cluster(cluster.record()).filter(|swarm| swarm.nodes.is_some());
        let manager =
            swarm.and_then(|swarm| swarm.managers.iter().find_map(|one| survey.engine(one)));
        let swarm = async {
            let Some(manager) = manager else { return Ok((None, Vec::new())) };
            let swarm = SwarmNetwork::observe(manager, cancel).await?;
            let overlays = if self.sets_overlays() {
                list_overlays(manager, cancel).await?
            } else {
                Vec::new()
            };
            Ok::<_, ClusterError>((Some(swarm), overlays))
        };
        let inspection = self.inspection().with_setup();
        let hosts = NetworkState::observe_hosts(cluster, &inspection, &self.skipped, cancel);
        let (state, swarm) = tokio::join!(hosts, swarm);
        self.state = state;
        // A host that is lost must not prevent its own removal.
        let leaving = self.target.machines.iter().filter(|one| is_omitted(self.spec, one));
        self.skipped.extend(
            leaving.map(|one| one.name.clone()).filter(|name| self.state.silent.contains_key(name)),
        );
        (self.state.swarm, self.overlays) = swarm?;
        Ok(())
    }

    fn sets_overlays(&self) -> bool {
        self.keys.encrypt.is_some() || self.keys.mtu.is_some()
    }

    /// Returns whether a swarm exists, but has no leader. The cluster is planned again once it has one.
    fn is_swarm_unknown(&self) -> bool {
        self.state.swarm.is_none() && self.target.swarm.is_some() && !self.spec.replace_swarm
    }

    fn has_newcomers(&self) -> bool {
        !self.list_newcomers().is_empty()
    }

    fn list_newcomers(&self) -> Vec<MachineName> {
        let new =
            self.target.machines.iter().filter(|one| one.role.is_some() && one.node.is_none());
        new.map(|machine| machine.name.clone()).collect()
    }

    fn choose_settings(&self) -> NetworkSettings {
        if self.is_swarm_unknown() {
            return self.current.clone();
        }
        let of_skep = BTreeSet::from(OWN_STACKS.map(String::from));
        let own = BTreeSet::from_iter(
            self.spec
                .stacks
                .iter()
                .flatten()
                .filter(|one| !one.services.is_empty())
                .map(|one| one.stack.clone())
                .chain(self.spec.later_stacks.iter().cloned()),
        );
        let all = BTreeSet::from_iter(self.state.services().iter().map(|one| one.stack.clone()));
        let others = &(&all - &own) - &of_skep;
        let keys = NetworkKeys { firewall: self.choose_firewall(), ..self.keys };
        let open = self.state.list_undecided_ports(&self.current);
        self.current.with_file(keys, &(&own - &of_skep), &others, open)
    }

    fn check_hosts(&self, settings: &NetworkSettings, upcoming: &Upcoming) -> Vec<Check> {
        let Self { target, spec, state, .. } = self;
        let mut checks = encryption::list_missing_addresses(&spec.private_addresses, &state.hosts);
        if self.begins_encryption() {
            checks.extend(encryption::list_obstacles(target, &state.hosts));
        }
        if self.has_newcomers() {
            let pools = state.swarm.as_ref().map_or(&spec.swarm.address_pool, |swarm| &swarm.pools);
            checks.extend(check_pools(pools, &state.hosts));
        }
        checks.extend(self.check_firewalls(settings, upcoming));
        checks
    }

    /// Returns a warning for each of the admin's firewalls that blocks other nodes.
    fn check_firewalls(&self, settings: &NetworkSettings, upcoming: &Upcoming) -> Vec<Check> {
        let port = self.state.data_port(upcoming);
        let machines = self.target.machines.iter();
        let hosts = machines.filter_map(|one| Some((one, self.state.hosts.get(&one.name)?)));
        let check = |(machine, host)| {
            check_other_firewalls(self.target, machine, host, port, settings.encrypts())
        };
        hosts.flat_map(check).collect()
    }

    fn check_joined_addresses(&self, survey: &Survey) -> Vec<Check> {
        let checks = self.spec.private_addresses.iter().filter_map(|(name, address)| {
            let recorded = self.cluster?.record().machine(name.as_str())?;
            let own = match survey.local(name) {
                Some(local) => local.address.parse().ok()?,
                None => recorded.node.as_ref().and(recorded.address)?,
            };
            let found = format!(
                "its node has joined with the address {own}, and cannot change to {address}"
            );
            let fix = "remove the node from the file, apply the file, and add the node again";
            (*address != own).then(|| Check::fail(name.as_str(), found, fix))
        });
        checks.collect()
    }

    /// Refuses to close a running stack whose ports only become public with its next version. If that version failed, the
    /// running one would lose its visitors.
    fn refuse_undeployed_labels(
        &self,
        settings: &NetworkSettings,
        upcoming: &Upcoming,
    ) -> Result<(), ClusterError> {
        let running = self.state.services();
        let closed_now = Exposure::new(running, &[], &self.current).closed;
        let public = Exposure::during_deployment(running, &upcoming.services, settings).public;
        let mut ports = Exposure::new(running, &[], settings).closed;
        ports.retain(|port, _| {
            public.contains_key(port)
                && !(self.current.has_firewall() && closed_now.contains_key(port))
        });
        if ports.is_empty() || !settings.has_firewall() {
            return Ok(());
        }
        let ports = describe_ports(&ports);
        Err(ClusterError::refusal(
            format!(
                "the firewall would close {ports} if this deployment failed, because the running version lacks `x-skep-public`"
            ),
            "deploy once without `firewall = true`, and then add that key",
        ))
    }

    fn plan_settings(&self, settings: &NetworkSettings, is_upkeep: bool) -> Option<Operation> {
        let recorded = |name: &MachineName| self.cluster?.record().machine(name.as_str())?.address;
        let mut addresses = self.spec.private_addresses.clone();
        addresses.retain(|name, address| recorded(name) != Some(*address));
        (*settings != self.current || !addresses.is_empty()).then(|| Operation::ConfigureNetwork {
            settings: settings.clone(),
            is_upkeep: is_upkeep && addresses.is_empty(),
            encrypts_by_default: self.keys.encrypt != self.spec.network.encrypt,
            addresses,
            newcomers: self.list_newcomers(),
        })
    }

    fn plan_firewall(
        &self,
        settings: &NetworkSettings,
        upcoming: Upcoming,
        is_upkeep: bool,
    ) -> Option<Operation> {
        let outdated = self.state.list_outdated(self.target, settings, &upcoming);
        let running = self.state.services();
        let exposure = Exposure::new(running, &upcoming.services, settings);
        let opens_later = exposure.public
            != Exposure::during_deployment(running, &upcoming.services, settings).public;
        // The rules of a host that has not answered are unknown.
        let may_change = |name: &MachineName| {
            settings.has_firewall()
                && (opens_later || !self.state.hosts.contains_key(name))
                && !self.skipped.contains(name)
        };
        let names = self.target.machines.iter().map(|machine| machine.name.clone());
        let hosts =
            Vec::from_iter(names.filter(|name| outdated.contains(name) || may_change(name)));
        hosts.first()?;
        let exposure = settings.has_firewall().then_some(exposure);
        let plan = Some(FirewallPlan { hosts, skipped: self.skipped.clone(), exposure, is_upkeep });
        Some(Operation::UpdateFirewall(Box::new(FirewallUpdate { upcoming, plan, is_last: false })))
    }

    fn plan_engine_ports(&self, settings: &NetworkSettings) -> Vec<Operation> {
        let Some((cluster, is_open)) = self.cluster.zip(settings.keys.engine_port) else {
            return Vec::new();
        };
        let is_due = |name: &MachineName| {
            self.state.hosts.get(name).is_some_and(|host| {
                let is_marked = closed_engine_port(&cluster.files(name)).is_set();
                is_marked == is_open || host.has_tls != is_open || host.is_restart_due
            })
        };
        let names = cluster.record().machines.iter().map(|machine| machine.name.clone());
        names.filter(is_due).map(|machine| Operation::SetEnginePort { machine, is_open }).collect()
    }

    fn plan_overlay(&self, settings: &NetworkSettings) -> Result<Option<Operation>, ClusterError> {
        if self.is_swarm_unknown() {
            return Ok(None);
        }
        let has_options = settings.has_overlay_options();
        let replaces_ingress = match self.state.swarm {
            Some(_) => self.sets_overlays() && is_ingress_outdated(&self.overlays, self.keys),
            None => has_options,
        };
        self.refuse_used_networks(replaces_ingress)?;
        let is_due =
            replaces_ingress || has_options && self.has_newcomers() || settings.is_untested;
        Ok(is_due.then_some(Operation::ConfigureOverlay { replaces_ingress }))
    }

    /// Refuses keys that the networks of running stacks contradict. To create a network again, its services must go.
    fn refuse_used_networks(&self, replaces_ingress: bool) -> Result<(), ClusterError> {
        let mut networks = BTreeSet::new();
        let mut users = BTreeSet::new();
        for project in self.spec.stacks.iter().flatten() {
            for network in &project.networks {
                let known = self.overlays.iter().find(|one| one["Name"] == *network.name);
                let Some((known, create)) = known.zip(network.create.as_ref()) else { continue };
                if contradicts_keys(known, &create["Options"], self.keys) {
                    networks.insert(network.name.as_str());
                    users.insert(project.stack.as_str());
                }
            }
        }
        for service in self.state.services() {
            if replaces_ingress && service.ports.iter().any(PublishedPort::is_mesh) {
                networks.insert("ingress");
                users.insert(&service.stack);
            }
        }
        if networks.is_empty() {
            return Ok(());
        }
        let [networks, users] = [networks, users].map(|names| Vec::from_iter(names).join(", "));
        Err(ClusterError::refusal(
            format!("`encrypt` and `mtu` cannot change for networks that are in use: {networks}"),
            format!(
                "remove {users}, and apply the file again; the services are down meanwhile, and volumes stay"
            ),
        ))
    }
}
