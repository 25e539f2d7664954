//! `skep swarm status`

use skep_cluster::ClusterError;
use skep_swarm::Swarm;
use skep_terminal::reports::quorum::{ListFailure, explain_quorum, print_manager_view};

use crate::{
    args::{Format, Listing},
    context::Context,
    failure::Failure,
};

pub(super) async fn print_status(context: &Context, listing: Listing) -> Result<(), Failure> {
    let is_json = listing.format == Format::Json;
    if context.global.engine.is_some() {
        let swarm = Swarm::new(&context.manager().await?);
        return match print_manager_view(context.session(), &swarm, listing.quiet, is_json).await {
            Ok(quorum) if quorum.is_there() => Ok(()),
            Ok(quorum) => Err(Failure::failed(quorum.to_string())),
            Err(ListFailure::NoQuorum(quorum)) => Err(Failure::failed(quorum.to_string())),
            Err(ListFailure::Other(failure)) => Err(failure),
        };
    }
    let cluster = context.cluster()?;
    let shown = match cluster.manager(&context.cancel).await {
        Ok((engine, _)) => {
            print_manager_view(context.session(), &Swarm::new(&engine), listing.quiet, is_json)
                .await
        }
        Err(error @ ClusterError::NoManager { .. }) => Err(ListFailure::Other(error.into())),
        Err(error) => return Err(error.into()),
    };
    explain_quorum(context.session(), &cluster, shown).await
}
