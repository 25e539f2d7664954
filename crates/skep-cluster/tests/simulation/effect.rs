//! Changes of the simulated world, and the steps of a plan that name them.

use std::collections::BTreeMap;

use serde_json::Value;

/// A change of a machine, or of a node with its name.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Effect {
    pub(crate) machine: String,
    pub(crate) kind: EffectKind,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum EffectKind {
    Created,
    /// Created again around the disk that was left of it.
    Rebuilt,
    Removed,
    Started,
    Stopped,
    EngineRestarted,
    ClockSet,
    Initialized,
    Joined,
    Left,
    Promoted,
    Demoted,
    AvailabilitySet,
    Labeled,
    NodeRemoved,
}

// In these patterns, `#` is the machine's name, and `*` is any rest.
const CREATE: &str = "+ create #, *";
const START: &str = "+ start #";
const RESTART: &str = "~ restart #";
const REVIVE: &str = "~ restart #, *";
const RESIZE: &str = "~ resize #: *";
const REMOVE: &str = "- remove #";
const JOIN: &str = "~ join # to the swarm, *";
const REPLACE_SWARM: &str = "~ create a new swarm, *";
const REMOVE_STALE: &str = "~ remove #'s stale node entry";
const RECOVER: &str = "~ make # the only manager";
const UPGRADE: &str = "~ upgrade # with *";
const REJOIN: &str = "+ join # as *";
const TRUST: &str = "+ trust *";
const DISTRUST: &str = "- stop trusting *";
const SAVE: &str = "+ save snapshot *";
const RESTORE: &str = "~ restore snapshot *";

impl Effect {
    /// Returns whether a user who has read this step expects the change.
    pub(crate) fn is_named_by(&self, step: &str) -> bool {
        let patterns: &[&str] = match self.kind {
            EffectKind::Created => &[CREATE],
            EffectKind::Rebuilt => &[CREATE, START],
            EffectKind::Removed => &[REMOVE],
            EffectKind::Started => {
                &[CREATE, START, RESTART, UPGRADE, REVIVE, RESIZE, SAVE, RESTORE]
            }
            EffectKind::Stopped => {
                &["~ stop #", "~ power off #", RESTART, UPGRADE, REVIVE, RESIZE, SAVE, RESTORE]
            }
            EffectKind::EngineRestarted => &[
                "~ provision #",
                "~ restart the engine of #",
                "~ upgrade the engine of #",
                "~ renew the certificates of #'s engine",
                "~ set debug of #'s engine",
                TRUST,
                DISTRUST,
                REVIVE,
                // A machine that starts gets the certificates that it has missed.
                START,
                RESTART,
                UPGRADE,
            ],
            EffectKind::ClockSet => &["~ set the clock of #"],
            // Whether a machine that does not respond is a node is unknown.
            EffectKind::Initialized => &[
                "+ initialize a swarm on #",
                "~ restart the swarm on #",
                RECOVER,
                CREATE,
                JOIN,
                START,
                REVIVE,
                REPLACE_SWARM,
            ],
            EffectKind::Joined => &[REJOIN, CREATE, JOIN, START, REVIVE, REPLACE_SWARM],
            EffectKind::Left => &[
                "- remove # from the swarm",
                "- remove the swarm",
                "- reset the node of #",
                REMOVE,
                REPLACE_SWARM,
                // Before it joins again.
                CREATE,
                JOIN,
                START,
            ],
            // The manager that restarts a swarm may have been in the middle of its demotion.
            EffectKind::Promoted => &["~ promote # to manager", "~ restart the swarm on #"],
            EffectKind::Demoted => &["~ demote # to worker", REMOVE],
            EffectKind::AvailabilitySet => {
                &["~ set # to *", REMOVE, RESIZE, UPGRADE, TRUST, DISTRUST]
            }
            EffectKind::Labeled => &[
                "~ label # *",
                "+ keep *",
                "~ move volume *",
                "~ restore volume #:*",
                "- remove volume #:*",
                "~ restart the swarm on #",
            ],
            // A machine that gets the state of another node loses its own.
            EffectKind::NodeRemoved => &["- remove node #", "~ restart the swarm on #", REMOVE],
        };
        // A machine that joins again inherits the settings of its stale node entry, which is demoted and removed.
        let replacements: &[&str] = match self.kind {
            EffectKind::Demoted
            | EffectKind::AvailabilitySet
            | EffectKind::Labeled
            | EffectKind::NodeRemoved => &[REMOVE_STALE, REJOIN, CREATE, JOIN, START, REVIVE],
            _ => &[],
        };
        let patterns = patterns.iter().chain(replacements);
        patterns.map(|pattern| pattern.replace('#', &self.machine)).any(|pattern| {
            pattern.strip_suffix('*').map_or(step == pattern, |start| step.starts_with(start))
        })
    }
}

/// The hostname and the specification of each node, by its ID.
type NodeSpecs = BTreeMap<String, (String, Value)>;

/// Returns the changes between two lists of nodes.
pub(crate) fn compare_nodes(before: &NodeSpecs, after: &NodeSpecs) -> Vec<Effect> {
    let mut effects = Vec::new();
    for (id, (machine, was)) in before {
        let mut note = |kind| effects.push(Effect { machine: machine.clone(), kind });
        let Some((_, is)) = after.get(id) else {
            note(EffectKind::NodeRemoved);
            continue;
        };
        let role = if is["Role"] == "manager" { EffectKind::Promoted } else { EffectKind::Demoted };
        let fields = [
            ("Role", role),
            ("Availability", EffectKind::AvailabilitySet),
            ("Labels", EffectKind::Labeled),
        ];
        let changed = fields.into_iter().filter(|(field, _)| was[field] != is[field]);
        changed.for_each(|(_, kind)| note(kind));
    }
    effects
}
