//! Decides which machines get which system, and in which order.

use std::collections::BTreeMap;

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    engine_versions::EngineVersions,
    error::UpgradeError,
    state::survey::Survey,
    store::{
        marks::{self, BeforeUpgrade},
        network::NetworkSettings,
    },
};
use skep_context::Context;
use skep_data::volumes::read_machine;
use skep_machine::System;
use skep_model::{EngineVersion, MachineName, Role};
use skep_swarm::Node;

use super::{
    evacuation::Evacuation,
    health::find_obstacle,
    image_store::check_image_store,
    node::{NodeUpgrade, find_node, read_version},
    packages::HostPackages,
    systems::{SystemVersion, find_guest_system, read_guest_system},
};
use crate::network::encryption::are_compatible;

/// The complete version for each requested one. A command reads the sources once, and installs what it has shown.
pub type NewestVersions = tokio::sync::Mutex<BTreeMap<EngineVersion, EngineVersion>>;

/// Returns the upgrades in their order; none for machines that are up to date.
pub async fn plan_upgrades(
    cluster: &Cluster,
    survey: &Survey,
    wanted: &EngineVersions,
    newest: &NewestVersions,
    context: Context<'_>,
) -> Result<Vec<NodeUpgrade>, ClusterError> {
    cluster.machines(wanted.list_machines())?;
    survey.only_one_swarm(cluster.record())?;
    let is_begun = |name: &MachineName| marks::upgrade(&cluster.files(name)).is_set();
    let mut machines = Vec::from_iter(&cluster.record().machines);
    machines
        .retain(|one| wanted.is_empty() || wanted.of(&one.name).is_some() || is_begun(&one.name));
    machines.sort_by_key(|one| {
        (
            !is_begun(&one.name),
            is_manager(survey, one),
            survey.node_of(&one.name).is_some_and(Node::is_leader),
        )
    });
    // After an interruption, the swarm is ready when that machine is back.
    let is_resumed = machines.iter().any(|one| is_begun(&one.name));
    let planner = Planner { cluster, survey, context, newest };
    let mut upgrades = Vec::new();
    for machine in machines {
        match machine.system() {
            System::Boot2docker => {
                return Err(ClusterError::NoNewer { machine: machine.name.clone() });
            }
            System::Nothing => {
                return Err(ClusterError::NoLogin { machine: machine.name.to_string() });
            }
            System::Skep | System::Found => {}
        }
        if let Some(reason) = find_obstacle(cluster, survey, &machine.name).filter(|_| !is_resumed)
        {
            return Err(UpgradeError::NotReady { reason }.into());
        }
        upgrades.extend(Box::pin(planner.plan_machine(machine, wanted.of(&machine.name))).await?);
    }
    let record = cluster.record();
    if record.driver.has_open_network()
        || NetworkSettings::load(cluster.home(), &record.name)?.encrypts()
    {
        let names = cluster.record().machines.iter().map(|machine| &machine.name);
        let engines = names.map(|name| (name.clone(), read_version(survey, name).ok()));
        note_encryption_gaps(&mut upgrades, engines.collect());
    }
    Ok(upgrades)
}

/// Notes each upgrade after which its engine cannot exchange encrypted traffic with some of the other `engines`.
/// `None` is an unknown version.
fn note_encryption_gaps(
    upgrades: &mut [NodeUpgrade],
    mut engines: BTreeMap<MachineName, Option<EngineVersion>>,
) {
    for NodeUpgrade { machine, to, notes, .. } in upgrades {
        let Some(new) = to.engine else { continue };
        engines.insert(machine.clone(), Some(new));
        for (is_compatible, effect, note) in [
            (Some(false), "stops", "until they have the same engine"),
            (None, "may stop", "an engine's version is unknown"),
        ] {
            let others = engines.iter().filter(|(_, other)| {
                other.map(|other| are_compatible(new, other)) == is_compatible
            });
            let others = Vec::from_iter(others.map(|(name, _)| name.as_str())).join(", ");
            if !others.is_empty() {
                notes.push((
                    format!("! encrypted traffic between {machine} and {others} {effect}"),
                    note,
                ));
            }
        }
    }
}

fn is_manager(survey: &Survey, machine: &MachineRecord) -> bool {
    survey.role_of(&machine.name).or(machine.role) == Some(Role::Manager)
}

struct Planner<'a> {
    cluster: &'a Cluster,
    survey: &'a Survey,
    context: Context<'a>,
    newest: &'a NewestVersions,
}

impl Planner<'_> {
    async fn plan_machine(
        &self,
        machine: &MachineRecord,
        wanted: Option<EngineVersion>,
    ) -> Result<Option<NodeUpgrade>, ClusterError> {
        let Self { cluster, survey, context, .. } = *self;
        let name = &machine.name;
        let mut notes = Vec::new();
        let begun = marks::upgrade(&cluster.files(name)).get()?;
        let from = begun
            .as_ref()
            .map_or_else(|| read_version(survey, name), |before| Ok(before.version))?;
        let (system, to) = match (machine.system(), &begun) {
            (System::Found, _) => {
                let packages = HostPackages::read(cluster, machine, context).await?;
                let refuse = |reason| {
                    ClusterError::refusal(format!("{name} cannot get that version: {reason}"), "")
                };
                let (system, engine) = packages.choose(wanted).map_err(refuse)?;
                if !packages.can_restore() {
                    notes.push((
                        format!("! {name} cannot be restored"),
                        "its present packages are unavailable",
                    ));
                }
                (packages.list_installed(), SystemVersion { system, engine })
            }
            (_, Some(before)) => {
                (before.system.clone(), self.choose_guest(name, from, wanted).await?)
            }
            (_, None) => (
                read_guest_system(cluster, machine).await?,
                self.choose_guest(name, from, wanted).await?,
            ),
        };
        if begun.is_none() && system == to.system && to.engine == Some(from) {
            return Ok(None);
        }
        // After an interruption, the new engine may have written the state already.
        let newest = read_version(survey, name).map_or(from, |running| running.max(from));
        if let Some(to) =
            to.engine.filter(|to| to.major() < newest.major() && is_manager(survey, machine))
        {
            return Err(UpgradeError::Downgrade { machine: name.clone(), from: newest, to }.into());
        }
        if let Some(to) = to.engine.filter(|to| to.major() < newest.major())
            && let Some(engine) = survey.engine(name)
        {
            check_image_store(cluster, machine, engine, to, context.cancel).await?;
        }
        if let Some((client, node)) = find_node(survey, name) {
            let data = match survey.engine(name) {
                Some(_) => read_machine(cluster, machine, context.cancel).await?,
                // An interruption has left it off, so its tasks have ended.
                None => Vec::new(),
            };
            let evacuation = Evacuation::plan(&client, node, &data, context.cancel).await?;
            notes.extend(evacuation.staying.iter().map(|(service, reason)| {
                (format!("! {} stops on {name} until that is back", service.spec.name), *reason)
            }));
            notes.extend(evacuation.anonymous.iter().map(|data| {
                let text = format!("+ keep the {data} of {} on {name}", data.format_services());
                (text, "its task restarts, and then stops until that node is back")
            }));
        }
        let local = survey.local(name);
        if local.is_some_and(|local| local.auto_lock) {
            notes.push((format!("~ unlock {name}"), "after an interruption, you may need the key"));
        }
        let is_node = local.is_some_and(|local| local.node.is_some());

        let before = begun.unwrap_or(BeforeUpgrade {
            system,
            version: from,
            is_node,
            tasks: Vec::new(),
            services: BTreeMap::new(),
        });
        Ok(Some(NodeUpgrade { machine: name.clone(), before, to, notes }))
    }

    /// Without a requested version, a machine gets the default engine, unless its own is newer.
    async fn choose_guest(
        &self,
        machine: &MachineName,
        from: EngineVersion,
        wanted: Option<EngineVersion>,
    ) -> Result<SystemVersion, ClusterError> {
        let os = self.cluster.home().os()?;
        let Context { events, cancel, .. } = self.context;
        let Some(wanted) = wanted else {
            return find_guest_system(
                self.cluster,
                os.default_engine()
                    .map(|default| default.max(from))
                    .or(self.cluster.read_chosen_engine(machine)?),
            );
        };
        let mut known = self.newest.lock().await;
        let newest = match known.get(&wanted) {
            Some(newest) => *newest,
            None => os.choose_newest_engine(wanted, events, cancel).await?,
        };
        known.insert(wanted, newest);
        find_guest_system(self.cluster, Some(newest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_names_the_nodes_that_it_cuts_off() {
        let list_notes = |from: &str| {
            let version = from.parse().ok();
            let mut upgrades = ["a", "b"].map(|name| NodeUpgrade {
                machine: name.parse().unwrap(),
                before: BeforeUpgrade {
                    system: String::new(),
                    version: "28.5.2".parse().unwrap(),
                    is_node: true,
                    tasks: Vec::new(),
                    services: BTreeMap::new(),
                },
                to: SystemVersion { system: String::new(), engine: "29.2.1".parse().ok() },
                notes: Vec::new(),
            });
            let engines = upgrades.iter().map(|one| (one.machine.clone(), version)).collect();
            note_encryption_gaps(&mut upgrades, engines);
            Vec::from_iter(upgrades.into_iter().flat_map(|one| one.notes).map(|(text, _)| text))
        };
        assert_eq!(list_notes("29.1.3"), ["! encrypted traffic between a and b stops"]);
        assert_eq!(list_notes("unknown"), ["! encrypted traffic between a and b may stop"]);
        assert!(list_notes("28.5.2").is_empty());
    }
}
