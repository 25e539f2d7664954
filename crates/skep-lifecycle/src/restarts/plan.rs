//! The order in which engines restart, and its announcement.
//!
//! A swarm's managers always restart one at a time: the swarm keeps its quorum, and if one returns
//! locked, the others are not restarted. The leader is last, because each restart of a leader stops
//! the swarm for the 10 s until the others elect a new one.

use std::collections::BTreeMap;

use skep_model::MachineName;
use skep_service::api::Id;

use super::workload::SwarmLoad;

/// How engines are restarted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RestartOptions {
    /// Whether tasks move to other nodes before their node's engine restarts.
    pub drain: bool,
    /// Whether every engine will restart. Otherwise this is decided for each machine.
    pub certain: bool,
}

/// Returns the machines out of `left` to restart together next. `tried` tells whether any engine
/// has restarted yet: while tasks are running, the first one restarts alone, in case that every
/// restart fails.
pub(super) fn next_wave<'m>(
    world: &SwarmLoad,
    left: &[&'m MachineName],
    how: RestartOptions,
    tried: bool,
) -> Vec<&'m MachineName> {
    let is_leader = |name: &MachineName| world.load(name).is_some_and(|load| load.is_leader);
    let is_manager = |name: &MachineName| world.load(name).is_some_and(|load| load.is_manager);
    let is_busy = |name: &MachineName| world.load(name).is_some_and(|load| !load.tasks.is_empty());
    let managers = left.iter().copied().filter(|name| is_manager(name));
    let manager = managers.min_by_key(|name| (is_leader(name), is_busy(name)));
    match world {
        SwarmLoad::None => return left.to_vec(),
        SwarmLoad::Silent { .. } => return left.iter().take(1).copied().collect(),
        SwarmLoad::Swarm { any_tasks: false, .. } => {
            let now = |name: &&MachineName| !is_manager(name) || Some(*name) == manager;
            return left.iter().copied().filter(now).collect();
        }
        SwarmLoad::Swarm { .. } => {}
    }
    let idle = |name: &&MachineName| !is_busy(name) && !is_manager(name);
    let idle: Vec<_> = left.iter().copied().filter(idle).collect();
    if !idle.is_empty() {
        return idle;
    }
    let workers = left.iter().copied().filter(|name| !is_manager(name));
    let next = manager.into_iter().chain(workers);
    // With `drain`, the other nodes need room for the tasks. Without a leader, the swarm restarts no tasks.
    if how.drain || !tried || manager.is_some_and(is_leader) {
        return next.take(1).collect();
    }
    pick_wave(world, next)
}

/// Returns the first of these machines, and as many others as leave each service half of its nodes, rounded down.
fn pick_wave<'m>(
    world: &SwarmLoad,
    machines: impl Iterator<Item = &'m MachineName>,
) -> Vec<&'m MachineName> {
    let mut away: BTreeMap<&Id, usize> = BTreeMap::new();
    let mut wave = Vec::new();
    for name in machines {
        let Some(load) = world.load(name) else { continue };
        let spared = |service: &Id| {
            let away = away.get(service).copied().unwrap_or_default();
            away < world.nodes_of(service).div_ceil(2).max(1)
        };
        if load.services.keys().all(spared) {
            wave.push(name);
            for service in load.services.keys() {
                *away.entry(service).or_default() += 1;
            }
        }
    }
    wave
}

/// Returns all waves, assuming that no tasks move meanwhile.
pub(super) fn plan_waves<'m>(
    world: &SwarmLoad,
    machines: &[&'m MachineName],
    how: RestartOptions,
) -> Vec<Vec<&'m MachineName>> {
    let mut left = machines.to_vec();
    let mut waves = Vec::new();
    while !left.is_empty() {
        let wave = next_wave(world, &left, how, !waves.is_empty());
        left.retain(|name| !wave.contains(name));
        waves.push(wave);
    }
    waves
}

/// Announces the tasks that the restarts will interrupt, if any, and the order of the restarts.
pub(super) fn describe_restarts(
    world: &SwarmLoad,
    machines: &[&MachineName],
    how: RestartOptions,
) -> Option<String> {
    if let SwarmLoad::Silent { reason } = world {
        return Some(format!(
            "cannot query the tasks on {} ({reason}): restarting their engines one by one",
            format_names(machines)
        ));
    }
    let mut tasks: BTreeMap<&str, usize> = BTreeMap::new();
    let mut busy = Vec::new();
    for name in machines {
        let Some(load) = world.load(name).filter(|load| !load.tasks.is_empty()) else {
            continue;
        };
        busy.push(*name);
        for (service, count) in &load.tasks {
            *tasks.entry(service).or_default() += count;
        }
    }
    if busy.is_empty() {
        return None;
    }
    let count: usize = tasks.values().sum();
    let services: Vec<_> =
        tasks.iter().map(|(service, count)| format!("{count} of {service}")).collect();
    let waves = plan_waves(world, machines, how);
    let is_together =
        |wave: &Vec<&MachineName>| wave.len() > 1 && wave.iter().any(|name| busy.contains(name));
    let many = busy.len() > 1;
    let (what, verb) = match (many, how.certain) {
        (false, true) => ("the engine", "is"),
        (true, true) => ("the engines", "are"),
        (false, false) => ("the engine", "may be"),
        (true, false) => ("the engines", "may be"),
    };
    let order = if waves.iter().any(is_together) {
        let waves: Vec<_> = waves.iter().map(|wave| one_wave(wave)).collect();
        format!("{what} {verb} restarted in this order: {}", waves.join(", then "))
    } else {
        let turns = if many { ", one machine after the other" } else { "" };
        format!("{what} of {} {verb} restarted{turns}", format_names(&busy))
    };
    let does = match (count, how.drain) {
        (1, true) => "1 running task moves to another node first".to_owned(),
        (1, false) => "this interrupts 1 running task".to_owned(),
        (count, true) => format!("{count} running tasks move to other nodes first"),
        (count, false) => format!("this interrupts {count} running tasks"),
    };
    Some(format!("{order}; {does} ({})", services.join(", ")))
}

fn one_wave(names: &[&MachineName]) -> String {
    let together = if names.len() > 1 { " together" } else { "" };
    format!("{}{together}", format_names(names))
}

fn format_names(names: &[&MachineName]) -> String {
    match names {
        [] => String::new(),
        [one] => one.to_string(),
        [some @ .., last] => {
            let some: Vec<_> = some.iter().map(ToString::to_string).collect();
            format!("{} and {last}", some.join(", "))
        }
    }
}

/// Earlier name of [`RestartOptions`].
#[doc(hidden)]
#[deprecated(note = "use `RestartOptions`")]
pub type How = RestartOptions;

#[cfg(test)]
mod tests;
