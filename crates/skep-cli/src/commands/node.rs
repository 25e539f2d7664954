//! `skep node …`: the same commands as `docker node`, run from the host.

mod change;
mod drain;
mod replace;

use skep_service::Services;
use skep_swarm::{NodeId, NodeUpdate, Selector, Swarm, SwarmError};

use self::change::{remove_nodes, update_nodes};
use super::{
    inspect::Inspected,
    print_list,
    service::view::{name_mode, print_tasks},
};
use crate::{
    args::{Node, NodeLsArgs, Nodes, format::Inspection, service::NodePsArgs},
    context::Context,
    failure::Failure,
    filters,
    screens::{go_types, node_ls, node_pretty},
};

pub(super) async fn run(context: &Context, command: Node) -> Result<(), Failure> {
    match command {
        Node::Ls(args) => list_nodes(context, &args).await,
        Node::Inspect { nodes, how } => inspect_nodes(context, &nodes, &how).await,
        Node::Ps(args) => list_tasks(context, &args).await,
        Node::Update { node, availability, role, label_add, label_rm, force, dry } => {
            let update = NodeUpdate {
                availability,
                role,
                label_add: label_add.iter().map(|label| split_label(label)).collect(),
                label_rm: label_rm.into_iter().collect(),
            };
            let nodes = Nodes { nodes: vec![node], force, dry };
            update_nodes(context, &nodes, &update, |name, _, _| name.to_owned()).await
        }
        Node::Drain(args) => drain::drain_nodes(context, &args).await,
        Node::Activate(nodes) => {
            update_nodes(context, &nodes, &NodeUpdate::activate(), activated_line).await
        }
        Node::Promote(nodes) => {
            update_nodes(context, &nodes, &NodeUpdate::promote(), promoted_line).await
        }
        Node::Demote(nodes) => {
            update_nodes(context, &nodes, &NodeUpdate::demote(), demoted_line).await
        }
        Node::Replace(args) => Box::pin(replace::run(context, &args)).await,
        Node::Rm(nodes) => remove_nodes(context, &nodes).await,
    }
}

fn activated_line(name: &str, _: &NodeId, changed: bool) -> String {
    if changed {
        format!("Node {name} is active.")
    } else {
        format!("Node {name} was active already.")
    }
}

/// The output of `docker node promote`.
fn promoted_line(name: &str, id: &NodeId, changed: bool) -> String {
    match changed {
        true => format!("Node {name} promoted to a manager in the swarm."),
        false => format!("Node {id} is already a manager."),
    }
}

/// The output of `docker node demote`.
fn demoted_line(name: &str, id: &NodeId, changed: bool) -> String {
    match changed {
        true => format!("Manager {name} demoted in the swarm."),
        false => format!("Node {id} is already a worker."),
    }
}

/// `key=value`; `key` alone has an empty value, as with docker.
fn split_label(label: &str) -> (String, String) {
    let (key, value) = label.split_once('=').unwrap_or((label, ""));
    (key.to_owned(), value.to_owned())
}

async fn list_nodes(context: &Context, args: &NodeLsArgs) -> Result<(), Failure> {
    let filters = filters::parse(&args.filter, &filters::NODES)?;
    let rows = Swarm::new(&context.manager().await?).rows_of(&filters, &context.cancel).await?;
    print_list(&node_ls::LIST, &args.listing, &rows, node_ls::row_fields, node_ls::row_json)
}

async fn inspect_nodes(
    context: &Context,
    nodes: &[String],
    how: &Inspection,
) -> Result<(), Failure> {
    let swarm = Swarm::new(&context.manager().await?);
    let mut inspected = Inspected::default();
    for node in nodes {
        match find_node(context, &swarm, node).await {
            Ok(node) => inspected.found.push(swarm.inspect(&node.id, &context.cancel).await?),
            Err(error) => inspected.missing.push(not_there(error)?),
        }
    }
    inspected.print(&how.format(), &go_types::NODE, |all| {
        all.iter().map(node_pretty::format_node).collect()
    })
}

async fn list_tasks(context: &Context, args: &NodePsArgs) -> Result<(), Failure> {
    let mut filters = filters::parse(&args.tasks.filter, &filters::NODE_TASKS)?;
    let engine = context.manager().await?;
    let swarm = Swarm::new(&engine);
    let own = ["self".to_owned()];
    let nodes = if args.nodes.is_empty() { &own[..] } else { &args.nodes };
    let (mut found, mut unknown) = (Vec::new(), Vec::new());
    for node in nodes {
        match find_node(context, &swarm, node).await {
            Ok(node) => found.push(node.id),
            Err(error) => unknown.push(not_there(error)?),
        }
    }
    if !found.is_empty() {
        filters.extend(found.iter().map(|node| ("node", node.as_str())));
        let services = Services::new(&engine);
        let rows = services.task_rows(&filters, name_mode(&args.tasks), &context.cancel).await?;
        print_tasks(context, &rows, &args.tasks, args.tasks.no_trunc)?;
    }
    all_there(unknown)
}

/// The message for a missing or ambiguous node. Other errors are returned.
fn not_there(error: SwarmError) -> Result<String, Failure> {
    match error {
        SwarmError::UnknownNode { .. } | SwarmError::AmbiguousNode { .. } => Ok(error.to_string()),
        error => Err(error.into()),
    }
}

fn all_there(unknown: Vec<String>) -> Result<(), Failure> {
    if unknown.is_empty() { Ok(()) } else { Err(Failure::failed(unknown.join("\n"))) }
}

/// Finds a node as docker does, or else by the name of its machine.
async fn find_node(
    context: &Context,
    swarm: &Swarm,
    word: &str,
) -> Result<skep_swarm::Node, SwarmError> {
    let Ok(selector) = word.parse::<Selector>();
    let found = swarm.node(&selector, &context.cancel).await;
    if let Err(SwarmError::UnknownNode { .. }) = found
        && let Ok(Some(cluster)) = context.own_cluster()
    {
        let selector = cluster.to_selector(word, &swarm.nodes(&context.cancel).await?);
        return swarm.node(&selector, &context.cancel).await;
    }
    found
}
