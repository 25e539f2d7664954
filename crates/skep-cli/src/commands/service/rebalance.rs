//! `skep service rebalance`: spreads a service's tasks evenly, for example after a node has
//! returned.

use skep_service::{
    Services,
    api::{Mode, Service},
    rebalance::Spread,
};

use super::watch::until_converged;
use crate::{
    args::service::ServicesArgs, commands::print_text, context::Context, failure::Failure,
    table::Table,
};

pub(super) async fn rebalance_services(
    context: &Context,
    args: &ServicesArgs,
) -> Result<(), Failure> {
    let guarded = context.services().await?;
    let services = guarded.client().clone();
    let found = find_replicated(context, &services, &args.services).await?;
    let mut table = Table::new(["SERVICE", "NODE", "BEFORE", "AFTER"]);
    let mut moved = false;
    let mut replaced = 0;
    for service in found {
        let name = &service.spec.name;
        let before = services.spread(&service, &context.cancel).await;
        let before = before.map_err(|error| Failure::partly(error, replaced))?;
        if !before.uneven {
            context.say(&format!("Service {name} is balanced: {}.", format_spread(&before)));
            continue;
        }
        if !args.wait.quiet {
            let spread = format_spread(&before);
            let text = format!(
                "service {name} is unbalanced ({spread}): replacing its tasks with a rolling update"
            );
            context.events.warn("", text);
        }
        let restart = guarded.restart(&[&service], context.operation());
        let begun = restart.submit(context.selection.consent()).await;
        begun.map_err(|error| Failure::partly(error, replaced))?;
        replaced += 1;
        until_converged(context, &services, &service.id, &args.wait).await?;
        if args.wait.detach {
            continue;
        }
        let after = services.spread(&service, &context.cancel).await?;
        moved = true;
        note_result(context, &mut table, name, &before, &after);
    }
    if moved { print_text(&table.to_string()) } else { Ok(()) }
}

/// Resolves all names before anything changes.
async fn find_replicated(
    context: &Context,
    services: &Services,
    names: &[String],
) -> Result<Vec<Service>, Failure> {
    let mut found = Vec::new();
    for name in names {
        let service = services.service(name, &context.cancel).await?;
        if !matches!(service.spec.mode, Mode::Replicated { .. }) {
            return Err(Failure::usage(format!(
                "cannot rebalance service {}: its mode is {}, not replicated",
                service.spec.name,
                service.spec.mode.as_str()
            )));
        }
        found.push(service);
    }
    Ok(found)
}

fn note_result(
    context: &Context,
    table: &mut Table<4>,
    name: &str,
    before: &Spread,
    after: &Spread,
) {
    for (node, before_it) in &before.nodes {
        let now = after.nodes.iter().find(|(other, _)| other == node);
        let now = now.map_or(0, |(_, count)| *count);
        table.row([name.to_owned(), node.clone(), before_it.to_string(), now.to_string()]);
    }
    if after.uneven {
        context.events.warn(
            "",
            format!(
                "service {name} is still unbalanced ({}) after the scheduler placed its tasks",
                format_spread(after)
            ),
        );
    }
}

/// `manager1 2, worker1 3`
fn format_spread(spread: &Spread) -> String {
    let parts: Vec<String> =
        spread.nodes.iter().map(|(node, count)| format!("{node} {count}")).collect();
    parts.join(", ")
}
