//! `skep ui`: a live view of the swarm in the terminal, with keys for common operations.

use std::{
    io::{self, IsTerminal as _},
    sync::Arc,
};

use skep_cluster::state::usage::Monitor;
use skep_terminal::ui::{Session, SessionEnd, Target};
use skep_view::{Live, Picture, Seen};

use super::{dashboard::current_timestamp, live, service::exec::way_into, top::SAMPLE_INTERVAL};
use crate::{
    advice::format_reason,
    args::service::ExecArgs,
    context::{Context, use_colors},
    failure::{Failure, one_line},
};

pub(super) async fn run(context: &Context) -> Result<(), Failure> {
    if !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        return Err(Failure::usage("`skep ui` needs a terminal")
            .with_fix("use `skep status`, `skep service ls` or `skep node ps` in scripts"));
    }
    // Report errors before the alternate screen hides them.
    context.manager().await?;
    let title = live::view_title(context)?;
    let shown = Live::default();
    let mut changes = shown.subscribe();
    let kept = shown.keep(
        async || live::find_manager(context).await,
        || current_timestamp(context),
        &context.cancel,
    );
    let kept = Box::pin(kept);
    let watched = async {
        // Wait for the first data, or the reason why there is none, such as a lost quorum.
        let is_known =
            |seen: &Arc<Seen>| seen.picture != Picture::default() || !seen.trouble.is_empty();
        let first = changes.wait_for(is_known);
        if context.cancel.run_until_cancelled(first).await.is_none() {
            return Ok(());
        }
        let session = Session::new(&shown, title, use_colors(context.global.color, true), one_line)
            .with_cluster(context.own_cluster()?);
        let mut terminal = ratatui::try_init()?;
        let ended = run_session(context, session, &mut terminal).await;
        ratatui::try_restore()?;
        ended
    };
    let mut monitor = Monitor::default();
    let measured = live::keep_usage(context, &mut monitor, shown.usage(), SAMPLE_INTERVAL);
    run_with_updates(Box::pin(watched), async { _ = tokio::join!(kept, measured) }).await
}

/// Runs the view while `updates` refreshes its data. A signal ends both at once, but only the view
/// restores the terminal, so its end is awaited.
async fn run_with_updates<T>(
    view: impl Future<Output = T>,
    updates: impl Future<Output = ()>,
) -> T {
    let updates = async {
        updates.await;
        std::future::pending().await
    };
    tokio::select! {
        ended = view => ended,
        never = updates => never,
    }
}

/// Runs the session until the user quits, and lends the terminal to its shells.
async fn run_session(
    context: &Context,
    mut session: Session,
    terminal: &mut ratatui::DefaultTerminal,
) -> Result<(), Failure> {
    while let SessionEnd::Shell(target) = session.run(terminal, &context.cancel).await? {
        ratatui::try_restore()?;
        session.set_message(run_shell(context, &target).await);
        *terminal = ratatui::try_init()?;
    }
    Ok(())
}

/// Runs a shell in a task, in place of the view. Returns an error message, or an empty text.
async fn run_shell(context: &Context, target: &Target) -> String {
    let argv =
        match way_into(context, &ExecArgs { task: target.id.to_string(), ..ExecArgs::default() })
            .await
        {
            Ok(argv) => argv,
            Err(failure) => return format_reason(&failure.message, context.persona),
        };
    #[expect(
        clippy::disallowed_methods,
        reason = "an interactive program has the terminal, and no deadline"
    )]
    let mut program = std::process::Command::new(&argv[0]);
    program.args(&argv[1..]);
    match tokio::task::spawn_blocking(move || program.status()).await {
        Ok(Ok(status)) if status.success() => String::new(),
        Ok(Ok(status)) => format!("shell in {} exited: {status}", target.name),
        Ok(Err(error)) => one_line(&error),
        Err(error) => one_line(&error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_signal_does_not_end_the_view_before_it_restores_the_terminal() {
        let view = async {
            tokio::task::yield_now().await;
            "restored"
        };
        assert_eq!(run_with_updates(view, async {}).await, "restored");
    }
}
