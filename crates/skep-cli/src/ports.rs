//! The command that a virtual machine starts on this host when its engine publishes further ports, also at the
//! request of other programs.
//!
//! The machine chooses neither the command nor its arguments, and the command only does what others do when they look
//! at a cluster: it asks the engine which ports are published, and opens them.

use std::{ffi::OsString, time::Duration};

use skep_cluster::Cluster;
use skep_model::{ClusterName, Events};
use tokio_util::sync::CancellationToken;

use crate::{
    args::Global,
    context::{Context, PORTS_VERB},
    failure::Failure,
    persona::Persona,
};

/// Limit for everything, which includes waiting for another command, such as one that creates machines.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(600);

/// Opens the ports. No user sees an error; the next command that shows a cluster's services tries again,
/// and reports it.
pub(crate) fn open(words: &[OsString]) -> Result<(), Failure> {
    let [root, cluster, machine] = words else { return Err(Failure::usage("missing arguments")) };
    let name = cluster.to_string_lossy().parse::<ClusterName>();
    let name = name.map_err(|error| Failure::usage(error.to_string()))?;
    let machine = machine.to_string_lossy();
    let global = Global { name: Some(name.clone()), home: Some(root.into()), ..Global::default() };
    let (events, cancel) = (Events::none(), CancellationToken::new());
    let context =
        Context::new(Persona::Skep, global, events, cancel, format!("skep {PORTS_VERB}"), None);
    // A store that is gone is not created again.
    let Some(home) = context.selection.existing_home() else { return Ok(()) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let opened = runtime.block_on(async {
        let cluster = Cluster::open(&home, &name)?;
        let opened = cluster.publish_from(&machine, context.operation().within(TOTAL_TIMEOUT));
        match tokio::time::timeout(TOTAL_TIMEOUT, opened).await {
            Ok(opened) => Ok(opened?),
            Err(_) => Err(Failure::failed("the machine did not respond")),
        }
    });
    runtime.shutdown_background();
    opened
}
