//! Output of a cluster's plan, as text and JSON.

use serde_json::json;
use skep_cluster::plan::{Cost, Operation, Plan, Preview, Step, UnhealthyService};
use skep_service::drain::DrainPlan;
use skep_swarm::quorum::needed;

/// A plan as text. `by` names its source: ` with skep.toml`.
pub fn render_plan(
    plan: &Plan,
    additional: &[Operation],
    unhealthy: &[UnhealthyService],
    by: &str,
) -> String {
    let name = &plan.cluster;
    // Additional operations run before the stacks, which need them.
    let place = plan.steps.iter().position(|step| matches!(step, Step::Stack { .. }));
    let (before, after) = plan.steps.split_at(place.unwrap_or(plan.steps.len()));
    let lines =
        before.iter().map(Step::to_line).chain(additional.iter().flat_map(Operation::steps));
    let lines: Vec<_> = lines.chain(after.iter().flat_map(split_step)).collect();
    if lines.is_empty() && unhealthy.is_empty() {
        return format!("Cluster {name} is up to date{by}.\n");
    }
    let mut text = format!("Cluster {name}:\n{}", render_steps(&lines));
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

/// The line of a step. A stack with several changes that do not fit gets one for each.
fn split_step(step: &Step) -> Vec<(String, &'static str)> {
    let (line, consequence) = step.to_line();
    let Step::Stack { stack, changes } = step else { return vec![(line, consequence)] };
    let breaks = [": ~ ", ": + ", ": - ", "; ~ ", "; + ", "; - "];
    let text = breaks
        .iter()
        .fold(changes.join("\n"), |text, one| text.replace(one, &format!("\n  {}", &one[2..])));
    if line.len() <= 120 || text.lines().count() <= 2 {
        return vec![(line, consequence)];
    }
    [(format!("~ stack {stack}:"), consequence)]
        .into_iter()
        .chain(text.lines().map(|line| (format!("    {line}"), "")))
        .collect()
}

/// Steps with their consequences, one per line.
pub fn render_steps(lines: &[(String, &str)]) -> String {
    let width =
        lines.iter().map(|(line, _)| line.chars().count()).filter(|width| *width < 60).max();
    let width = width.unwrap_or_default();
    let line = |(line, consequence): &(String, &str)| match consequence.is_empty() {
        true => format!("  {line}\n"),
        false => format!("  {line:<width$}   {consequence}\n"),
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

/// A plan as JSON. Services to wait for are steps there.
pub fn to_json(Preview { plan, additional, unhealthy, .. }: &Preview) -> serde_json::Value {
    let step = |step: &Step| {
        let mut value = json!(step);
        value["cost"] = json!(step.cost());
        value["text"] = step.to_string().into();
        value["consequence"] = step.consequence().into();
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
            Operation::PinVolumes(pin) => {
                json!({ "step": "pin-volumes", "volumes": pin.volumes, "machine": pin.node.as_ref().map(|node| node.called()) })
            }
            _ => json!({ "step": "other" }),
        };
        let (line, consequence) = operation.steps().pop().unwrap_or_default();
        value["cost"] = json!(if matches!(operation, Operation::Remount { .. }) {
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
    json!({
        "cluster": plan.cluster,
        "steps": steps.collect::<Vec<_>>(),
        "managers": {"now": now, "then": then},
        "stops_services": plan.stops_services,
    })
}

#[cfg(test)]
mod tests {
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
}
