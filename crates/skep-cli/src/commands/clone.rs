//! `skep clone`: copies of clusters.

use skep_cluster::{
    change,
    snapshots::clones::{CloneOptions, Identity},
};
use skep_terminal::reports::lifecycle::describe_clones;

use super::dry_run;
use crate::{args, context::Context, failure::Failure};

pub(super) async fn run(context: &Context, args: args::Clone) -> Result<(), Failure> {
    let home = context.home()?;
    let of = context.selection.cluster_name(&home)?;
    let names = match args.count {
        None => vec![args.new],
        Some(count) => (1..=count)
            .map(|number| format!("{}{number}", args.new).parse())
            .collect::<Result<_, _>>()
            .map_err(|error: skep_model::NameError| Failure::usage(error.to_string()))?,
    };
    let identity = if args.same_identity { Identity::Same } else { Identity::New };
    let options = CloneOptions { identity, allows_outgoing: args.allow_outgoing };
    let operation = context.operation().within(args.timeout);
    let clone = change::clone_cluster(&home, &of, args.from.as_deref(), &names, options, operation);
    let Some(made) = dry_run::execute(context, args.dry, clone).await? else { return Ok(()) };
    context.say(&describe_clones(&of, &names, &made.awake, &made.at_rest));
    Ok(())
}
