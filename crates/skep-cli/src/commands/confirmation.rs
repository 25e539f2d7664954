//! Asks the user to confirm a change.

use std::io::{self, IsTerminal as _, Write as _};

use super::print_text;
use crate::{context::Context, failure::Failure, input, persona::Persona, visible};

/// Asks and reads one line: an answer starting with y confirms, as in docker-machine. `None` at the
/// end of the input.
pub(super) async fn ask_yes_no(context: &Context, question: &str) -> Result<Option<bool>, Failure> {
    match context.persona {
        Persona::DockerMachine => print_text(question)?,
        Persona::Skep => {
            let mut stderr = io::stderr().lock();
            // Ignore errors: without a visible question, the user does not answer.
            let question = visible::text(question);
            let _ = stderr.write_all(question.as_bytes()).and_then(|()| stderr.flush());
        }
    }
    let line = input::read_answer(&context.cancel).await?;
    if line.is_none() && context.persona == Persona::Skep {
        // The next message must not continue the question's line.
        let _ = writeln!(io::stderr());
    }
    Ok(line.map(|line| line.trim_start().to_lowercase().starts_with('y')))
}

/// Whether a removal is confirmed: asks on a terminal only.
pub(super) async fn may_go(context: &Context, question: &str) -> Result<bool, Failure> {
    Ok(!io::stdin().is_terminal() || ask_yes_no(context, question).await?.unwrap_or_default())
}

/// The error if the input ends before an answer.
pub(super) fn no_answer_error(done: &str, option: &str) -> Failure {
    Failure::failed(format!("confirmation required, nothing was {done}"))
        .with_fix(format!("use {option} in scripts"))
}

/// Fails unless the user confirms the plan that was just shown, or has given `--yes`.
pub(super) async fn confirm_plan(context: &Context, yes: bool) -> Result<(), Failure> {
    if !yes
        && !ask_yes_no(context, "Continue? [y/N] ")
            .await?
            .ok_or_else(|| no_answer_error("changed", "--yes"))?
    {
        return Err(Failure::failed("not confirmed, nothing was changed"));
    }
    Ok(())
}
