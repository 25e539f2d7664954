//! Output of a cluster's plan, as text and JSON.

use serde_json::json;
use skep_cluster::{
    machines::drift::HostRepair,
    network::{firewall::FirewallUpdate, ports::ServicePorts},
    plan::{Cost, Operation, Plan, Preview, Step, UnhealthyService},
    rollout::StackChange,
};
use skep_model::MachineName;
use skep_service::{drain::DrainPlan, stack::TaskEffect};
use skep_swarm::quorum::needed;

use crate::screens::change_words::{MAX_WIDTH, describe_changes, wrap_line};

/// The columns before a step, and between it and its consequence.
const INDENT: usize = 2;
const GAP: usize = 3;

/// A preview as text, with the changes of services in words. `by` names its source: ` with skep.toml`.
pub fn render_preview(preview: &Preview, by: &str) -> String {
    let Preview { plan, additional, unhealthy, risks, .. } = preview;
    let split = |step: &Step| match step {
        Step::Stack { stack, .. } if preview.changes.contains_key(stack) => {
            split_stack(stack, preview.describe(step), &preview.changes[stack])
        }
        step => vec![preview.describe(step)],
    };
    let risks = risks.iter().flat_map(|risk| wrap_line(&format!("! {risk}"), MAX_WIDTH - INDENT));
    let by = &format!("{by}{}", describe_exception(&preview.skipped_hosts));
    render_lines(plan, additional, unhealthy, &split, by)
        + &String::from_iter(risks.map(|line| format!("  {line}\n")))
}

/// Returns the words that follow "up to date" if hosts are left out.
pub(crate) fn describe_exception(hosts: &[MachineName]) -> String {
    let names = Vec::from_iter(hosts.iter().map(MachineName::as_str)).join(", ");
    match hosts {
        [] => String::new(),
        [_] => format!(", except for {names}, which is down"),
        _ => format!(", except for {names}, which are down"),
    }
}

/// As [`render_preview`], but with the names and values of changed fields.
pub fn render_plan(
    plan: &Plan,
    additional: &[Operation],
    unhealthy: &[UnhealthyService],
    by: &str,
) -> String {
    let split = |step: &Step| match step {
        Step::Stack { stack, changes } => split_stack(
            stack,
            step.to_line(),
            &Vec::from_iter(changes.iter().map(|text| StackChange::parse(text))),
        ),
        step => vec![step.to_line()],
    };
    render_lines(plan, additional, unhealthy, &split, by)
}

type Line = (String, &'static str);

fn render_lines(
    plan: &Plan,
    additional: &[Operation],
    unhealthy: &[UnhealthyService],
    split: &dyn Fn(&Step) -> Vec<Line>,
    by: &str,
) -> String {
    let name = &plan.cluster;
    // Additional operations run before the stacks, which need them.
    let place = plan.steps.iter().position(|step| matches!(step, Step::Stack { .. }));
    let (before, after) = plan.steps.split_at(place.unwrap_or(plan.steps.len()));
    let lines = before.iter().flat_map(split).chain(additional.iter().flat_map(Operation::steps));
    let lines: Vec<_> = lines.chain(after.iter().flat_map(split)).collect();
    if lines.is_empty() && unhealthy.is_empty() {
        return format!("Cluster {name} is up to date{by}.\n");
    }
    let mut text = format!("Cluster {name}:\n{}", render_steps(&fit_steps(lines)));
    for one in unhealthy {
        text.push_str(&format!("  ! {}\n", describe_wait(one)));
    }
    for one in unhealthy.iter().filter(|one| !one.cause.is_empty()) {
        let cause = one.cause.replace('\n', "\n  ");
        text.push_str(&format!("Service {}: {cause}\n", one.service));
    }
    if plan.stops_services {
        text.push_str("No active node remains: all services stop.\n");
    }
    let (now, then) = plan.managers;
    let spare = |managers: usize| managers - needed(managers).min(managers);
    if now == 0 {
        text.push_str(&format!(
            "The swarm tolerates the loss of {} of {then} managers.\n",
            spare(then)
        ));
    } else if now != then {
        text.push_str(&format!(
            "Managers: {then} instead of {now}; the swarm tolerates the loss of {} instead of {}.\n",
            spare(then),
            spare(now)
        ));
    }
    text
}

/// Returns a line for each change of a stack, unless they fit into `whole` and none is an update.
fn split_stack(stack: &str, whole: Line, changes: &[StackChange]) -> Vec<Line> {
    let describe = |change: &StackChange| {
        let fields = change.list_fields().filter(|fields| !fields.is_empty());
        match change.object.as_ref().zip(fields) {
            Some((object, fields)) => {
                let words = describe_changes(fields).join(", ");
                (format!("update {} {}: {words}", object.kind, object.name), change.effect.as_str())
            }
            None if change.effect == TaskEffect::Keeps => (change.text.clone(), ""),
            None => (change.text.clone(), change.effect.as_str()),
        }
    };
    if fits(&whole.0, whole.1) && changes.iter().all(|change| change.list_fields().is_none()) {
        return vec![whole];
    }
    let own = changes.iter().map(describe).map(|(line, effect)| (format!("    {line}"), effect));
    [(format!("~ stack {stack}:"), "")].into_iter().chain(own).collect()
}

/// Returns whether [`render_steps`] needs at most [`MAX_WIDTH`] columns for a step alone.
fn fits(line: &str, consequence: &str) -> bool {
    let gap = if consequence.is_empty() { 0 } else { GAP };
    INDENT + line.chars().count() + gap + consequence.chars().count() <= MAX_WIDTH
}

/// Continues long steps on further lines.
fn fit_steps(steps: Vec<(String, &'static str)>) -> Vec<(String, &'static str)> {
    let fit = |(line, consequence): (String, &'static str)| {
        if fits(&line, consequence) {
            return vec![(line, consequence)];
        }
        let mut lines = wrap_line(&line, MAX_WIDTH - INDENT);
        let depth = line.len() - line.trim_start().len() + 4;
        lines.extend((!consequence.is_empty()).then(|| format!("{:depth$}({consequence})", "")));
        lines.into_iter().map(|line| (line, "")).collect()
    };
    steps.into_iter().flat_map(fit).collect()
}

/// Steps with their consequences, one per line.
pub fn render_steps(lines: &[(String, &str)]) -> String {
    let width =
        lines.iter().map(|(line, _)| line.chars().count()).filter(|width| *width < 60).max();
    let width = width.unwrap_or_default();
    let line = |(line, consequence): &(String, &str)| match consequence.is_empty() {
        true => format!("  {line}\n"),
        false => {
            // Alignment must not make a line too long.
            let room = MAX_WIDTH.saturating_sub(INDENT + GAP + consequence.chars().count());
            format!("  {line:<0$}   {consequence}\n", width.min(room))
        }
    };
    lines.iter().map(line).collect()
}

/// Describes the services that lose all running tasks briefly, or some permanently, when nodes are drained.
pub fn describe_interruptions(plan: &DrainPlan) -> Vec<String> {
    let interrupted = plan.interrupted.iter().map(|(service, tasks)| match tasks {
        1 => format!("service {service} is interrupted: its only task runs here"),
        all => format!("service {service} is interrupted: all {all} of its tasks run here"),
    });
    let unplaceable = plan.unplaceable.iter().map(|one| {
        let sites: String = one.sites.iter().map(|site| format!("\n{site}")).collect();
        format!("service {}: no other node can take {} of its tasks{sites}", one.service, one.tasks)
    });
    interrupted.chain(unplaceable).collect()
}

fn describe_wait(UnhealthyService { service, trouble, .. }: &UnhealthyService) -> String {
    format!("wait for service {service}: {trouble}")
}

fn firewall_to_json(FirewallUpdate { plan, .. }: &FirewallUpdate) -> serde_json::Value {
    let machines = plan.as_ref().map(|plan| &plan.hosts);
    let Some(exposure) = plan.as_ref().and_then(|plan| plan.exposure.as_ref()) else {
        return json!({ "step": "remove-firewall", "machines": machines });
    };
    let list = |ports: &ServicePorts| Vec::from_iter(ports.keys().map(ToString::to_string));
    json!({ "step": "update-firewall", "machines": machines, "public": list(&exposure.public), "closed": list(&exposure.closed) })
}

/// A plan as JSON. Services to wait for are steps there.
pub fn to_json(preview: &Preview) -> serde_json::Value {
    let Preview { plan, additional, unhealthy, risks, .. } = preview;
    let step = |step: &Step| {
        let mut value = json!(step);
        value["cost"] = json!(preview.cost_of(step));
        value["text"] = step.to_string().into();
        value["consequence"] = preview.describe(step).1.into();
        value
    };
    let wait = |one: &UnhealthyService| {
        let mut value = json!(one);
        value["step"] = "await-service".into();
        value["cost"] = json!(Cost::Nothing);
        value["text"] = describe_wait(one).into();
        value["consequence"] = "".into();
        value
    };
    let operation = |operation: &Operation| {
        let mut value = match operation {
            Operation::SetClock { machine } => json!({ "step": "set-clock", "machine": machine }),
            Operation::AwaitLogin { machine } => {
                json!({ "step": "await-login", "machine": machine })
            }
            Operation::ReconnectNode { machine } => {
                json!({ "step": "reconnect-node", "machine": machine })
            }
            Operation::CopyImage { image, to, .. } => {
                json!({ "step": "copy-image", "image": image, "machines": to })
            }
            Operation::Remount { machine, .. } => json!({ "step": "mount", "machine": machine }),
            Operation::BuildImages(builds) => {
                json!({ "step": "build", "services": builds.services() })
            }
            Operation::SendImage(transfer) => {
                json!({ "step": "copy-image", "image": transfer.image(), "machines": transfer.nodes() })
            }
            Operation::AdoptVolumes(adoption) => {
                json!({ "step": "adopt-volumes", "volumes": adoption.list_names(), "machine": adoption.node.called() })
            }
            Operation::PinVolumes(pin) => {
                json!({ "step": "pin-volumes", "volumes": pin.volumes, "machine": pin.node.as_ref().map(|node| node.called()) })
            }
            Operation::ConfigureNetwork { .. } => json!({ "step": "configure-network" }),
            Operation::ConfigureOverlay { .. } => json!({ "step": "configure-overlay" }),
            Operation::SetEnginePort { machine, is_open, .. } => {
                json!({ "step": "set-engine-port", "machine": machine, "open": is_open })
            }
            Operation::RepairHost(repair) => {
                json!({ "step": "repair-host", "machine": repair.machine })
            }
            Operation::UpdateFirewall(update) => firewall_to_json(update),
            _ => json!({ "step": "other" }),
        };
        // Indented lines are the details of a step.
        let step = operation.steps().into_iter().rfind(|(line, _)| !line.starts_with(' '));
        let (line, consequence) = step.unwrap_or_default();
        value["cost"] = json!(if matches!(
            operation,
            Operation::Remount { .. }
                | Operation::AdoptVolumes(_)
                | Operation::ReconnectNode { .. }
                | Operation::SetEnginePort { .. }
                | Operation::RepairHost(HostRepair { interrupts: true, .. })
        ) {
            Cost::Tasks
        } else {
            Cost::Nothing
        });
        value["text"] = line.split_once(' ').map_or("", |(_sign, text)| text).into();
        value["consequence"] = consequence.into();
        value
    };
    let steps = plan.steps.iter().map(step).chain(additional.iter().map(operation));
    let steps = steps.chain(unhealthy.iter().map(wait));
    let (now, then) = plan.managers;
    let mut document = json!({
        "cluster": plan.cluster,
        "steps": steps.collect::<Vec<_>>(),
        "managers": {"now": now, "then": then},
        "stops_services": plan.stops_services,
    });
    if !risks.is_empty() {
        document["risks"] = json!(risks);
    }
    document
}

#[cfg(test)]
mod tests {
    use skep_service::stack::{self, Action};

    use super::*;

    #[test]
    fn a_plan_without_steps_is_up_to_date_with_its_file() {
        let plan = Plan {
            cluster: "lab".parse().unwrap(),
            steps: Vec::new(),
            managers: (1, 1),
            stops_services: false,
        };
        let text = render_plan(&plan, &[], &[], " with skep.toml");
        assert_eq!(text, "Cluster lab is up to date with skep.toml.\n");
    }

    #[test]
    fn updates_are_words_within_100_columns_each_with_its_own_effect() {
        let update = |name: &str, field: &str, old, new| {
            let change = stack::Change { field: field.into(), old: Some(old), new: Some(new) };
            stack::Step::new(skep_service::Kind::Service, name, Action::Update(vec![change]))
        };
        let variables = Vec::from_iter((1..=6).map(|number| format!("SETTING_{number}=1")));
        let updates = [
            update("shop_web", "TaskTemplate.ContainerSpec.Image", json!("a@1"), json!("a@2")),
            update("shop_db", "Mode.Replicated.Replicas", json!(1), json!(2)),
            update("shop_api", "TaskTemplate.ContainerSpec.Env", json!([]), json!(variables)),
        ];
        let object = |name, action| stack::Step::new(skep_service::Kind::Service, name, action);
        let shop = [
            [object("shop_new", Action::Create)].as_slice(),
            &updates,
            &[object("shop_old", Action::Prune)],
        ]
        .concat();
        let blog = [object("blog_web", Action::Create)];
        let describe = |objects: &[stack::Step]| {
            Vec::from_iter(objects.iter().filter_map(StackChange::of_object))
        };
        let stack = |stack: &str, objects: &[stack::Step]| Step::Stack {
            stack: stack.into(),
            changes: describe(objects).into_iter().map(|change| change.text).collect(),
        };
        let plan = Plan {
            cluster: "lab".parse().unwrap(),
            steps: vec![stack("shop", &shop), stack("blog", &blog)],
            managers: (1, 1),
            stops_services: false,
        };
        let split = |step: &Step| match step {
            Step::Stack { stack, .. } if stack == "shop" => {
                split_stack(stack, step.to_line(), &describe(&shop))
            }
            step => split_stack("blog", step.to_line(), &describe(&blog)),
        };
        let text = render_lines(&plan, &[], &[], &split, "");
        assert!(text.lines().all(|line| line.chars().count() <= 100), "{text}");
        insta::assert_snapshot!(text);
        assert_eq!(stack("shop", &updates[1..2]).cost(), Cost::Nothing);
    }
}
