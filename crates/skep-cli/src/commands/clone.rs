//! `skep clone`: copies of clusters.

use skep_cluster::{change, snapshots::clones::Identity};

use super::{dry_run, plural_suffix};
use crate::{advice::name_option, args, context::Context, failure::Failure};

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
    let operation = context.operation().within(args.timeout);
    let clone =
        change::clone_cluster(&home, &of, args.from.as_deref(), &names, identity, operation);
    let Some(made) = dry_run::execute(context, args.dry, clone).await? else { return Ok(()) };
    let machines: usize =
        made.awake.iter().chain(&made.at_rest).map(|cluster| cluster.record().machines.len()).sum();
    let (names, first) = (names.iter().map(ToString::to_string).collect::<Vec<_>>(), &names[0]);
    let (what, are) =
        if names.len() == 1 { ("Cluster", "is a copy") } else { ("Clusters", "are copies") };
    let option = name_option(first);
    context.say(&format!(
        "{what} {} {are} of {of}: {machines} machine{}.\nShow its status:    skep \
         status{option}\nDelete it:          skep down{option}",
        names.join(", "),
        plural_suffix(machines),
    ));
    if let Some(next) = made.at_rest.first() {
        let names = made.at_rest.iter().map(|cluster| cluster.record().name.as_str());
        context.say(&format!(
            "Suspended, because this host's processors are busy: {}.\nSuspend one:        skep \
             suspend{option}\nResume another:     skep resume{}",
            names.collect::<Vec<_>>().join(", "),
            name_option(&next.record().name)
        ));
    }
    Ok(())
}
