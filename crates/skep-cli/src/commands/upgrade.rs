//! `skep upgrade`

use serde_json::json;
use skep_cluster::{Cluster, change, file::ClusterFile, spec::EngineVersions};
use skep_terminal::cluster::{
    plan::render_steps,
    upgrade::{render_checks, render_upgrade},
};

use super::{confirmation::confirm_plan, print_json, print_json_with, print_text};
use crate::{
    advice::name_option,
    args::{Format, upgrade::UpgradeArgs},
    context::Context,
    failure::{Exit, Failure},
};

pub(super) async fn run(context: &Context, args: &UpgradeArgs) -> Result<(), Failure> {
    let (cluster, file) = context.selection.cluster_with_file(args.which.file.as_deref())?;
    let (name, wanted) = (&cluster.record().name, choose_versions(&cluster, file.as_ref(), args)?);
    if args.rehearse && !cluster.record().driver.features().suspends {
        return Err(Failure::preflight("a rehearsal needs the qemu driver").with_fix(
            "restore a backup with `skep swarm restore --name NEW FILE`, and upgrade that cluster",
        ));
    }
    let upgrade = change::upgrade(&cluster, &wanted, context.operation().within(args.timeout));
    let mut plan = upgrade.plan().await?;
    if args.rehearse && !plan.steps.is_empty() {
        plan.steps.insert(
            0,
            (
                "+ create a clone for these steps".into(),
                match args.allow_outgoing {
                    true => "its services reach the outside, too",
                    false => "it reaches nothing outside",
                },
            ),
        );
        plan.steps.push(("- remove the clone".into(), ""));
    }
    match args.format {
        Format::Table => context.session().show_plan(&plan)?,
        Format::Json if plan.steps.is_empty() => print_json("nodes", json!([]))?,
        Format::Json => context.say(render_steps(&plan.steps).trim_end()),
    }
    if args.dry.dry_run || plan.steps.is_empty() {
        return Ok(());
    }
    confirm_plan(context, args.yes).await?;
    if args.rehearse {
        return rehearse(context, &cluster, &wanted, args).await;
    }
    let nodes = upgrade
        .execute()
        .await
        .map_err(|error| Failure::from(error).or_fix("run the command again to continue"))?;
    match args.format {
        Format::Table => print_text(&render_upgrade(&nodes))?,
        Format::Json => print_json("nodes", nodes)?,
    }
    context.say(&format!("Cluster {name} is upgraded. `skep service rebalance{} SERVICE` spreads tasks that have moved.", name_option(name)));
    Ok(())
}

async fn rehearse(
    context: &Context,
    cluster: &Cluster,
    wanted: &EngineVersions,
    args: &UpgradeArgs,
) -> Result<(), Failure> {
    let unchanged = format!("cluster {} is unchanged", cluster.record().name);
    let rehearsed = change::rehearse_upgrade(
        cluster,
        wanted,
        args.allow_outgoing,
        context.operation().within(args.timeout),
    )
    .await;
    let rehearsal = rehearsed.map_err(|error| match Failure::from(error) {
        failure if matches!(failure.exit, Exit::Interrupted | Exit::Preflight) => failure,
        failure => {
            Failure::new(Exit::NotConverged, format!("the rehearsal has failed; {unchanged}"))
                .listing(Vec::from_iter([failure.message].into_iter().chain(failure.causes)))
        }
    })?;
    match args.format {
        Format::Table => print_text(&format!(
            "{}\n{}",
            render_upgrade(&rehearsal.nodes),
            render_checks(&rehearsal.services)
        ))?,
        Format::Json => print_json_with(json!(rehearsal))?,
    }
    context.say(&format!("The rehearsal has succeeded; {unchanged}."));
    Ok(())
}

/// Returns the versions of `--to`, or else of the file. Refuses those that the next `up` would.
fn choose_versions(
    cluster: &Cluster,
    file: Option<&ClusterFile>,
    args: &UpgradeArgs,
) -> Result<EngineVersions, Failure> {
    let typed: EngineVersions = args.to.iter().cloned().collect();
    let Some(file) = file else { return Ok(typed) };
    // The file may also have machines that do not exist yet.
    let names = cluster.record().machines.iter().map(|machine| &machine.name);
    let mut written = names.filter_map(|name| Some((name, file.engine_versions().of(name)?)));
    if typed.is_empty() {
        return Ok(written.map(|(name, version)| (Some(name.clone()), version)).collect());
    }
    match written
        .find(|(name, version)| typed.of(name).is_some_and(|typed| !version.includes(typed)))
    {
        Some((name, version)) if !args.rehearse => Err(Failure::usage(format!(
            "--to conflicts with {}, which has {version} for {name}",
            file.path().display()
        ))
        .with_fix("change engine-version in the file")),
        _ => Ok(typed),
    }
}
