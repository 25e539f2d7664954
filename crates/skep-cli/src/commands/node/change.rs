//! Commands that change nodes, with the output of `docker node`.

use skep_cluster::change::{Change, SelectedNodes};
use skep_swarm::{NodeId, NodeUpdate, Swarm};

use crate::{
    args::{DryRun, Nodes},
    commands::{dry_run, print_lines},
    context::Context,
    failure::Failure,
};

/// The line for a node: from its name as given, its ID, and the result of its change.
type Line<T> = fn(&str, &NodeId, T) -> String;

pub(super) async fn select_nodes(
    context: &Context,
    args: &Nodes,
) -> Result<SelectedNodes, Failure> {
    let names = &args.nodes;
    let operation = context.operation();
    Ok(match context.global.engine {
        None => SelectedNodes::of_cluster(&context.cluster()?, names, operation).await?,
        Some(_) => {
            SelectedNodes::of_swarm(Swarm::new(&context.manager().await?), names, operation).await?
        }
    })
}

pub(super) async fn update_nodes(
    context: &Context,
    args: &Nodes,
    update: &NodeUpdate,
    line: Line<bool>,
) -> Result<(), Failure> {
    let selected = select_nodes(context, args).await?;
    let changes = selected.update(update, args.force, context.operation())?;
    for (_, node) in selected.nodes() {
        let is_there =
            |key: &&String| node.labels.contains_key(*key) || update.label_add.contains_key(*key);
        if let Some(key) = update.label_rm.iter().find(|key| !is_there(key)) {
            return Err(Failure::failed(format!("key {key} doesn't exist in node's labels")));
        }
    }
    execute_changes(context, &selected, changes, args.dry, line).await
}

pub(super) async fn remove_nodes(context: &Context, args: &Nodes) -> Result<(), Failure> {
    let selected = select_nodes(context, args).await?;
    let changes = selected.remove(args.force, context.operation())?;
    execute_changes(context, &selected, changes, args.dry, |name, _, ()| name.to_owned()).await
}

/// Previews the changes, or executes them. As docker does, prints each node's line right after its change.
async fn execute_changes<T>(
    context: &Context,
    selected: &SelectedNodes,
    changes: Vec<Change<'_, T>>,
    dry: DryRun,
    line: Line<T>,
) -> Result<(), Failure> {
    if dry.dry_run {
        let plans = dry_run::plan_each(context, &changes, |_, error| error.into()).await?;
        return dry_run::show_all(context, plans);
    }
    for (place, ((name, node), change)) in selected.nodes().iter().zip(changes).enumerate() {
        let result = change
            .submit(context.selection.consent())
            .await
            .map_err(|error| Failure::partly(error, place))?;
        print_lines([line(name, &node.id, result)])?;
    }
    Ok(())
}
