//! Compares an adopted host with what skep relies on. Its admin, its provider and cleanup jobs change it at any time.
//!
//! One script [inspects](inspect_beside) the host. [`HostSetup::list_findings`] is a pure function of its answer.

mod finding;
#[cfg(test)]
mod tests;

use serde_json::{Map, Value};
use tokio_util::sync::CancellationToken;

pub use self::finding::{Finding, Remedy, Repair};
use super::{
    Damage, HostFacts, Init, daemon,
    look::{Answer, look_script, parse_membership},
    written,
};
use crate::{
    Command, Guest, GuestError,
    engine_log::{ENGINE_LOG, find_failure},
};

/// What a host has answered.
#[derive(Debug, Clone)]
pub struct HostSetup {
    facts: HostFacts,
    answer: Answer,
}

/// What a host should be.
#[derive(Debug, Clone, Copy)]
pub struct Expectation<'a> {
    pub cluster: &'a str,
    pub machine: &'a str,
    /// The ID of its node.
    pub node: &'a str,
    /// The options of its engine, as the cluster has recorded them.
    pub options: &'a Map<String, Value>,
    /// Whether its engine has responded. One that is still starting has not written its packet rules yet.
    pub has_responded: bool,
}

/// Runs `script` as root with `arguments`, and inspects the host in the same round trip. Also returns the whole output,
/// in which the lines of the inspection begin with `@` or `|`.
///
/// # Errors
/// As [`Guest::run`].
pub async fn inspect_beside(
    guest: &Guest,
    what: &str,
    script: &str,
    arguments: impl IntoIterator<Item = String>,
    cancel: &CancellationToken,
) -> Result<(HostSetup, String), GuestError> {
    let text = guest.run(&build_inspection(what, script, arguments), cancel).await?.text();
    Ok((HostSetup::parse(&text), text))
}

/// Returns the command of [`inspect_beside`], whose output [`HostSetup::parse`] reads.
#[doc(hidden)]
pub fn build_inspection(
    what: &str,
    script: &str,
    arguments: impl IntoIterator<Item = String>,
) -> Command {
    let look = look_script();
    let inspect = include_str!("drift/inspect.sh");
    let both = format!("(set -- '' root; print_log() ({ENGINE_LOG}){look}{inspect})\n{script}");
    Command::script(what, both).args(arguments).as_root()
}

/// Turns IP forwarding on, as the engine does at its start.
///
/// # Errors
/// As [`Guest::run`].
pub async fn enable_forwarding(
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let enable =
        Command::script("turning on IP forwarding", "echo 1 >/proc/sys/net/ipv4/ip_forward");
    guest.run(&enable.as_root(), cancel).await.map(drop)
}

/// Removes network interfaces, unless they are gone.
///
/// # Errors
/// As [`Guest::run`].
pub async fn remove_interfaces(
    guest: &Guest,
    names: &[String],
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let script = r#"for name; do [ ! -e "/sys/class/net/$name" ] || ip link delete "$name"; done"#;
    guest
        .run(&Command::script("removing interfaces", script).args(names).as_root(), cancel)
        .await
        .map(drop)
}

impl HostSetup {
    /// Reads the output of [`build_inspection`].
    #[doc(hidden)]
    pub fn parse(text: &str) -> Self {
        let answer = Answer::parse(text);
        Self { facts: HostFacts::of_answer(&answer), answer }
    }

    /// Returns whether its engine runs. One that has responded may have its process ID in an unusual file.
    pub fn is_running(&self, expected: Expectation<'_>) -> bool {
        self.facts.is_running || expected.has_responded
    }

    /// Returns whether Docker's packet rules are missing.
    pub fn lacks_rules(&self) -> bool {
        self.check_rules().is_some()
    }

    /// Returns the changes of a host, causes first. A host that is another machine, or that skep has never set up, has
    /// none: it is not skep's to repair.
    pub fn list_findings(&self, expected: Expectation<'_>) -> Vec<Finding> {
        let facts = &self.facts;
        let is_node = facts.swarm.as_ref().is_some_and(|one| one.node == expected.node);
        let was_set_up = facts.before.is_some() || self.answer.fact("named").is_some();
        let is_own = facts.owner.as_ref().map_or(is_node && was_set_up, |owner| {
            owner.cluster == expected.cluster && owner.machine == expected.machine
        });
        if !is_own {
            return Vec::new();
        }
        let mut findings = Vec::from_iter(self.check_start(expected));
        findings.extend(self.check_data(expected.node).filter(|_| !is_node));
        if facts.hostname != expected.machine {
            findings.push(Finding::Renamed { name: skep_pki::printable(&facts.hostname) });
        }
        // One repair writes all of skep's files.
        if !matches!(findings.first(), Some(Finding::EngineRemoved | Finding::SettingsUnfinished)) {
            findings.extend(self.check_own_files());
        }
        if expected.has_responded {
            findings.extend(self.check_rules().into_iter().chain(self.check_forwarding()));
            let names = Vec::from_iter(self.answer.lines("interfaces").map(skep_pki::printable));
            findings.extend((!names.is_empty()).then_some(Finding::InterfacesLeft { names }));
        }
        findings.extend(self.find_dropping_chain());
        findings.extend(self.answer.lines("modules").filter_map(|line| {
            let (file, rule) = line.split_once(':')?;
            let module = rule.split_whitespace().nth(1)?;
            Some(Finding::ModuleDisabled { module: module.into(), file: skep_pki::printable(file) })
        }));
        findings.extend(
            (self.answer.fact("boot") == Some("disabled")).then_some(Finding::NotStartedAtBoot),
        );
        findings
    }

    fn init(&self) -> Init {
        self.facts.init.unwrap_or(Init::Sysv)
    }

    /// Returns why the engine does not run, or would not start again.
    fn check_start(&self, expected: Expectation<'_>) -> Option<Finding> {
        let facts = &self.facts;
        let is_running = self.is_running(expected);
        if facts.engine.is_none() && !is_running {
            return Some(Finding::EngineRemoved);
        }
        // The cluster only records new options once the engine has started with them.
        let is_recorded = |(key, value): (&String, &Value)| {
            expected.options.get(key).is_some_and(|one| includes(one, value))
        };
        if !is_running && written(facts).is_some_and(|(_, own)| !own.iter().all(is_recorded)) {
            return Some(Finding::SettingsUnfinished);
        }
        // Engines before version 23 cannot validate their settings.
        let refusal = self.answer.file("validation").and_then(find_failure);
        let damage = || match daemon::parse(facts.daemon.as_deref()?) {
            Err(Damage::NoObject(error)) => Some(error.to_string()),
            _ => None,
        };
        if let Some(message) = refusal.or_else(damage) {
            return Some(Finding::InvalidSettings { message });
        }
        if let Some(setting) = facts.swarm_conflict() {
            return Some(Finding::SwarmExcluded { setting });
        }
        let message = self.answer.file("log").and_then(find_failure)?;
        // The repair of skep's files starts an engine that needs them.
        let is_explained = self.check_own_files() == Some(Finding::FilesLost);
        (!is_explained).then_some(Finding::EngineFailed { message })
    }

    /// Returns where the data of an engine is that has lost its `node`.
    fn check_data(&self, node: &str) -> Option<Finding> {
        let init = self.init();
        if let Some(target) = self.answer.fact("unmounted") {
            return Some(Finding::DiskUnmounted { target: skep_pki::printable(target), init });
        }
        let former = parse_membership(self.answer.file("former-node")?)?;
        let data = skep_pki::printable(self.answer.fact("data")?);
        (former.node == node).then_some(Finding::DataLeftBehind { data, init })
    }

    /// Compares the engine's settings with those that skep has written. A repair would replace the values of the admin,
    /// so those come first.
    fn check_own_files(&self) -> Option<Finding> {
        let facts = &self.facts;
        if facts.owner.is_none() {
            return Some(Finding::FilesLost);
        }
        // A repair could not merge damaged files either.
        let mut own = daemon::own_settings(facts.before.as_deref()?).ok()?;
        let found = daemon::parse(facts.daemon.as_deref().unwrap_or_default()).ok()?;
        let has_port = own.contains_key("tlsverify");
        let lacks_certificates = has_port && (facts.ca.is_none() || facts.certificate.is_none());
        let lacks_drop_in = self.lacks_drop_in(&own) && found.contains_key("hosts");
        // Without a TLS port, skep's only address is the engine's default.
        own.retain(|key, value| {
            (has_port || key != "hosts") && !found.get(key).is_some_and(|one| includes(one, value))
        });
        // A repair adds to a list.
        let is_overridden = |key: &String| found.get(key).is_some_and(|one| !one.is_array());
        let (overridden, lost): (Vec<_>, Vec<_>) = own.keys().cloned().partition(is_overridden);
        if !overridden.is_empty() {
            Some(Finding::SettingsOverridden { keys: overridden })
        } else if lacks_certificates || lacks_drop_in {
            Some(Finding::FilesLost)
        } else {
            (!lost.is_empty()).then_some(Finding::SettingsLost { keys: lost })
        }
    }

    /// Returns whether systemd lacks skep's command for the engine, or has one for the program of an earlier package.
    fn lacks_drop_in(&self, own: &Map<String, Value>) -> bool {
        fn find_program(text: &str) -> Option<&str> {
            text.lines().find_map(|line| line.strip_prefix("ExecStart=")?.split_whitespace().next())
        }
        let wanted = self.facts.unit.drop_in(own, None).unwrap_or_default();
        let wanted = find_program(&wanted);
        wanted.is_some() && wanted != self.answer.file("drop-in").and_then(find_program)
    }

    /// Looks for the rules that every engine from 20.10 to 29 has in the tables `nat` and `filter`.
    fn check_rules(&self) -> Option<Finding> {
        let rules = self.answer.file("rules")?;
        let has = |chain: &str, words: &str| {
            rules.lines().any(|rule| rule.contains(chain) && rule.contains(words))
        };
        // The engine restores some jumps whenever it creates a network, but not the rules of its older networks.
        let is_complete = has("-A PREROUTING", "-j DOCKER")
            && has("-A FORWARD", "-j DOCKER")
            && (self.answer.fact("gateway").is_none() || has("FORWARD", "-i docker_gwbridge"));
        match self.facts.find_setting("iptables", &false.into()) {
            _ if is_complete => None,
            Some(setting) => Some(Finding::RulesDisabled { setting, init: self.init() }),
            None => Some(Finding::RulesFlushed),
        }
    }

    fn check_forwarding(&self) -> Option<Finding> {
        let file = self.answer.lines("sysctl").next().map(skep_pki::printable);
        let finding =
            file.map_or(Finding::ForwardingOff, |file| Finding::ForwardingDisabled { file });
        (self.answer.fact("forwarding") == Some("0")).then_some(finding)
    }

    /// Finds a chain of nftables that drops all forwarded packets, even those that Docker's rules accept.
    fn find_dropping_chain(&self) -> Option<Finding> {
        let mut tables = self.answer.file("nftables")?.split("table inet ").skip(1);
        tables.find_map(|table| {
            let chain = table.split("\tchain ").skip(1).find(|chain| {
                let lets_pass =
                    ["accept", "jump ", "goto "].iter().any(|word| chain.contains(word));
                chain.contains("hook forward") && chain.contains("policy drop") && !lets_pass
            })?;
            let [table, chain] =
                [table, chain].map(|text| text.split(' ').next().unwrap_or_default());
            Some(Finding::ForwardingDropped {
                chain: skep_pki::printable(&format!("inet {table} {chain}")),
            })
        })
    }
}

/// Returns whether a setting has all that skep has set, perhaps beside more.
fn includes(found: &Value, own: &Value) -> bool {
    match (found, own) {
        (Value::Array(found), Value::Array(own)) => own.iter().all(|one| found.contains(one)),
        (Value::Object(found), Value::Object(own)) => {
            own.iter().all(|(key, own)| found.get(key).is_some_and(|one| includes(one, own)))
        }
        _ => found == own,
    }
}
