//! `skep ls`, `skep use`: the clusters of a store, and the default one.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use skep_cluster::{Cluster, connect::find::everything, file::NAME, state::status::states};
use skep_environment::selection::cluster_here;
use skep_model::ClusterName;
use skep_terminal::cluster::cluster_ls::{StateCounts, render_table_by, to_json_by};

use super::{print_json, print_lines, print_text};
use crate::{
    args::{Format, Listing},
    context::Context,
    failure::{Failure, one_line},
};

pub(super) async fn ls(context: &Context, listing: Listing) -> Result<(), Failure> {
    let home = context.home()?;
    let outer = context.selection.outer_home()?;
    let mut all = everything(&outer)?;
    for inner in outer.list_stores()?.iter().skip(1) {
        let more = everything(inner)?;
        all.clusters.extend(more.clusters);
        all.damaged.extend(more.damaged);
    }
    if listing.quiet {
        return print_lines(all.clusters.iter().map(|cluster| &cluster.record().name));
    }
    let meant = context.selection.cluster_name(&home).ok();
    let is_default = |cluster: &Cluster| {
        cluster.home().id() == home.id() && meant.as_ref() == Some(&cluster.record().name)
    };
    let asked = all.clusters.iter().map(async |cluster| (cluster, count_states(cluster).await));
    let found = join_all(asked).await;
    match listing.format {
        Format::Table => print_text(&render_table_by(&found, is_default))?,
        Format::Json => print_json("clusters", to_json_by(&found, is_default))?,
    }
    if context.global.named_by_environment
        && let Some(name) = &context.global.name
    {
        context.say(&format!("SKEP_CLUSTER={name} overrides `skep use`."));
    }
    match all.damaged.into_iter().next() {
        Some((_, error)) => Err(error.into()),
        None => Ok(()),
    }
}

async fn count_states(cluster: &Cluster) -> StateCounts {
    let states = states(cluster).await.map_err(|error| one_line(&error))?;
    let mut counts = BTreeMap::new();
    for (_, state) in states {
        *counts.entry(state.to_string()).or_default() += 1;
    }
    Ok(counts)
}

pub(super) fn set_default(context: &Context, name: &ClusterName) -> Result<(), Failure> {
    let home = context.selection.outer_home()?;
    let stores = home.list_stores()?;
    Cluster::open(stores.iter().find(|store| store.has_cluster(name)).unwrap_or(&home), name)?;
    home.choose(name)?;
    context.say(&format!("Default cluster: {name}"));
    // A setting that takes precedence over `skep use`.
    match (&context.global.name, cluster_here().ok().flatten()) {
        (Some(session), _) if context.global.named_by_environment && session != name => {
            context.say(&format!("In this session SKEP_CLUSTER={session} overrides it."));
        }
        (None, Some(here)) if here != *name => {
            context.say(&format!("In this directory {NAME} selects cluster {here}."));
        }
        _ => {}
    }
    Ok(())
}
