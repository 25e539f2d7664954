//! Asks the user to confirm a change.

use std::io::{self, IsTerminal as _, Write as _};

use skep_cluster::change::{Consent, Question};
use skep_terminal::session::no_answer_error;
use tokio::sync::{mpsc::unbounded_channel, oneshot};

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

/// Refuses a command that needs a confirmation, unless it can ask on a terminal. `subject` says what needs it.
pub(super) fn require_terminal(subject: &str) -> Result<(), Failure> {
    if io::stdin().is_terminal() {
        return Ok(());
    }
    let text = format!("confirmation required, nothing was changed: {subject}");
    Err(Failure::preflight(text).with_fix("use --yes in scripts"))
}

/// Shows the risks of a question, and fails unless the user confirms them on a terminal.
pub(super) async fn confirm_risks(context: &Context, question: &Question) -> Result<bool, Failure> {
    require_terminal(&question.risks.join("; "))?;
    question.risks.iter().for_each(|risk| context.say(&format!("! {risk}")));
    confirm_plan(context, false).await.map(|()| true)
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

/// Runs `work` with a consent whose questions go to `ask`. Mere warnings need no answer. The error of `ask` declines the
/// question, and replaces the result.
pub(super) async fn with_questions<T>(
    consent: Consent,
    ask: impl AsyncFn(Question) -> Result<bool, Failure>,
    work: impl AsyncFnOnce(Consent) -> T,
) -> Result<T, Failure> {
    let (sender, mut questions) = unbounded_channel();
    let mut work = Box::pin(work(consent.asking(move |question: Question| {
        let (answer, answered) = oneshot::channel();
        let is_asked = question.is_required.then(|| sender.send((question, answer)).is_ok());
        // A question without an answer is declined.
        async move { is_asked.is_none() || answered.await.unwrap_or_default() }
    })));
    let mut asked = Ok(false);
    loop {
        tokio::select! {
            ended = &mut work => return asked.map(|_| ended),
            Some((question, answer)) = questions.recv() => {
                asked = ask(question).await;
                // The work is waiting for it.
                let _ = answer.send(matches!(asked, Ok(true)));
            }
        }
    }
}
