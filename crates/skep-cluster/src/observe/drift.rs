//! Decides what a plan does about changes that others have made to its hosts: it repairs them, warns, or stops.

use skep_lifecycle::machines::drift::{Finding, HostDrift, HostRepair, Remedy, Repair};
use skep_model::Check;
use skep_service::stack::Project;

/// The consequences of the hosts' changes for a plan.
#[derive(Debug, Default)]
pub(crate) struct DriftPlan {
    pub(crate) repairs: Vec<HostRepair>,
    /// A failed check stops the plan.
    pub(crate) checks: Vec<Check>,
}

impl DriftPlan {
    /// `stacks` are those of the file. With `needs_root`, each plan has to run commands as root on all hosts.
    pub(super) fn new(hosts: &[HostDrift], stacks: &[Project], needs_root: bool) -> Self {
        let mut plan = Self::default();
        for HostDrift { machine, findings, is_running } in hosts {
            let name = machine.as_str();
            let starts_engine = |finding: &Finding| {
                matches!(finding.remedy(name), Remedy::Skep(Repair::Setup | Repair::Restart))
            };
            let needs_start = !is_running || findings.iter().any(starts_engine);
            for finding in findings {
                let stops = match finding {
                    Finding::SudoRefused { .. } => needs_root,
                    _ if finding.prevents_start() => needs_start,
                    _ => finding.prevents_login() || finding.hides_data(),
                };
                match (finding.remedy(name), finding) {
                    (_, Finding::Renamed { name: new }) if requires_name(stacks, new) => {
                        let found = format!("{finding}, which a constraint requires");
                        let fix = format!(
                            "require `node.hostname == {name}` instead, and apply the file again"
                        );
                        plan.checks.push(Check::warn(name, found, fix));
                    }
                    (Remedy::Skep(repair), _) => plan.repairs.push(HostRepair {
                        machine: machine.clone(),
                        repair,
                        cause: finding.clone(),
                        interrupts: *is_running && starts_engine(finding),
                    }),
                    (Remedy::Admin(fix), _) if stops => {
                        plan.checks.push(Check::fail(name, finding.to_string(), fix));
                    }
                    (Remedy::Admin(fix), _) => {
                        plan.checks.push(Check::warn(name, finding.to_string(), fix));
                    }
                }
            }
        }
        plan
    }

    /// Returns what the repairs cost running services.
    pub(super) fn list_risks(&self) -> Vec<String> {
        let restarts = self.repairs.iter().filter(|one| one.interrupts);
        let mut machines = Vec::from_iter(restarts.map(|one| one.machine.as_str()));
        machines.dedup();
        let describe =
            |name| format!("the repair of {name} interrupts its tasks if its engine restarts");
        machines.into_iter().map(describe).collect()
    }
}

/// Returns whether a service would lose its node if a host lost this name.
fn requires_name(stacks: &[Project], name: &str) -> bool {
    let services = stacks.iter().flat_map(|stack| &stack.services);
    let lists =
        services.filter_map(|one| one.spec["TaskTemplate"]["Placement"]["Constraints"].as_array());
    let mut constraints = lists.flatten().filter_map(|one| one.as_str()?.split_once("=="));
    constraints.any(|(key, value)| {
        key.trim() == "node.hostname" && value.trim().eq_ignore_ascii_case(name)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use skep_service::stack::ComposeFile;

    use super::*;

    fn decide(findings: &[Finding], is_running: bool, needs_root: bool) -> String {
        let text =
            "services: {a: {image: a, deploy: {placement: {constraints: [node.hostname == Old]}}}}";
        let files = [ComposeFile { name: "c.yaml".into(), text: text.into() }];
        let stack = Project::load("s", &files, "/".as_ref(), &BTreeMap::new()).unwrap();
        let host =
            HostDrift { machine: "web1".parse().unwrap(), findings: findings.into(), is_running };
        let plan = DriftPlan::new(&[host], &[stack], needs_root);
        let checks = plan.checks.iter().map(|one| format!("{:?}", one.verdict));
        let repairs = plan.repairs.iter().map(|one| format!("{:?}", one.repair));
        let risks = plan.list_risks().into_iter().map(|_| "risk".into());
        Vec::from_iter(checks.chain(repairs).chain(risks)).join(" ")
    }

    #[test]
    fn a_plan_only_stops_for_what_it_cannot_work_with() {
        let invalid = || Finding::InvalidSettings { message: String::new() };
        let sudo = || Finding::SudoRefused { user: "ann".into(), message: String::new() };
        let renamed = |name: &str| Finding::Renamed { name: name.into() };
        assert_eq!(decide(&[invalid()], true, true), "Warn");
        assert_eq!(decide(&[invalid()], false, true), "Fail");
        assert_eq!(decide(&[invalid(), Finding::RulesFlushed], true, true), "Fail Restart risk");
        assert_eq!(decide(&[invalid(), renamed("rented1")], true, true), "Warn Name");
        assert_eq!(decide(&[renamed("old")], true, true), "Warn");
        assert_eq!(decide(&[sudo()], true, true), "Fail");
        assert_eq!(decide(&[sudo()], true, false), "Warn");
        assert_eq!(
            decide(&[Finding::FilesLost, Finding::RulesFlushed], true, true),
            "Setup Restart risk"
        );
        assert_eq!(decide(&[Finding::FilesLost], false, true), "Setup");
    }
}
