//! `skep stack history` and `skep stack rollback`

use skep_cluster::{revisions::list_revisions, rollout::RolloutEvent};
use skep_terminal::reports::{
    revisions::{format_history, to_json},
    rollouts::{Rollouts, describe_restored_step},
};

use crate::{
    args::{DryRun, Format, Listing, service::Wait},
    commands::{dry_run::plan_with_consent, print_json, print_lines, print_text, service::watch},
    context::Context,
    failure::Failure,
};

pub(super) async fn print_history(
    context: &Context,
    stack: &str,
    listing: Listing,
) -> Result<(), Failure> {
    let access = context.reach_nodes().await?;
    let revisions = list_revisions(&access, stack, context.now(), &context.cancel).await?;
    match listing.format {
        _ if listing.quiet => print_lines(revisions.iter().map(|one| one.number.to_string())),
        Format::Table => print_text(&format_history(stack, &revisions, context.now())),
        Format::Json => print_json("revisions", Vec::from_iter(revisions.iter().map(to_json))),
    }
}

pub(super) async fn roll_back(
    context: &Context,
    stack: &str,
    to: Option<u32>,
    dry: DryRun,
    wait: &Wait,
) -> Result<(), Failure> {
    let services = context.services().await?;
    let rollouts = Rollouts::default();
    let show = |event: RolloutEvent<'_>| {
        rollouts.note(event);
        if let RolloutEvent::Object(step) = event {
            // The rollback continues even if the output is closed.
            let _ = print_lines(describe_restored_step(step));
        }
    };
    let operation = context.operation().within(wait.timeout);
    let rollback = services.restore_stack(stack, to, wait.into(), &show, operation);
    let count = if dry.dry_run {
        let steps = plan_with_consent(context, &rollback).await?.steps;
        let of_services = || Vec::from_iter(steps.into_iter().map(|(step, _)| step));
        let lines = rollouts.preview_restoration().unwrap_or_else(of_services);
        print_lines(&lines)?;
        lines.len()
    } else {
        let line = |name: &str| format!("Rolling back service {name}");
        watch::submit_rollback(context, services.client(), rollback, &rollouts, line).await?
    };
    if let Some(text) = rollouts.describe_restoration(dry.dry_run, wait.detach) {
        context.say(&text);
    } else if count == 0 {
        let text = format!(
            "the last deployment of {stack} has updated no service, or they have changed since"
        );
        return Err(Failure::preflight(text).with_fix(
            "`skep stack history` lists the revisions for --to; `skep service rollback SERVICE` undoes the last change \
             of one service",
        ));
    }
    Ok(())
}
