//! Runs several queries in one session, and with one `sudo`.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::{Command, Guest, GuestError, Output, command::quote};

/// A query that hangs must not delay the others for long, which then run alone.
const BATCH_TIMEOUT: Duration = Duration::from_secs(20);

impl Guest {
    /// Runs commands as root, one after another. They must read no input, change nothing, and print text. Returns the
    /// standard output of each, or `None` if it has failed: the caller then runs that command alone to get its error.
    ///
    /// # Errors
    /// As [`Guest::run`].
    #[doc(hidden)]
    pub async fn run_batch(
        &self,
        commands: &[Command],
        cancel: &CancellationToken,
    ) -> Result<Vec<Option<Output>>, GuestError> {
        #[cfg(feature = "fake")]
        if crate::fake::installed_machines().is_some() {
            // A simulation knows single commands. Together, they take one round trip.
            let mut runs = Vec::new();
            for command in commands {
                let command = command.clone();
                let guest = self.clone();
                let cancel = cancel.clone();
                runs.push(tokio::spawn(async move { guest.run(&command, &cancel).await.ok() }));
            }
            let mut outputs = Vec::new();
            for run in runs {
                outputs.push(run.await.ok().flatten());
            }
            return Ok(outputs);
        }
        let names = Vec::from_iter(commands.iter().map(Command::what));
        let batch = Command::script(names.join(", "), write_script(commands));
        let output = self.run(&batch.deadline(BATCH_TIMEOUT).as_root(), cancel).await?;
        Ok(split_outputs(&output.stdout, commands.len()))
    }
}

/// Returns a script that prints the output and the status of each command, each followed by a zero byte.
fn write_script(commands: &[Command]) -> String {
    let lines = commands.iter().map(|command| {
        let words = Vec::from_iter(command.words().iter().map(|word| quote(word))).join(" ");
        format!("status=0; {words} </dev/null || status=$?; printf '\\0%s\\0' $status\n")
    });
    lines.collect()
}

/// If a command has printed a zero byte itself, no output can be trusted.
fn split_outputs(stdout: &[u8], count: usize) -> Vec<Option<Output>> {
    let parts = Vec::from_iter(stdout.split(|byte| *byte == 0));
    if parts.len() != 2 * count + 1 {
        return vec![None; count];
    }
    let outputs = parts.chunks_exact(2).map(|pair| {
        (pair[1] == b"0").then(|| Output { code: 0, stdout: pair[0].to_vec(), stderr: Vec::new() })
    });
    outputs.collect()
}

#[cfg(test)]
mod tests {
    use skep_process::Program;

    use super::*;

    async fn run_locally(commands: &[Command]) -> Vec<Option<String>> {
        let sh = Program::new("sh").args(["-euc", &write_script(commands)]);
        let stdout = sh.run(&CancellationToken::new()).await.unwrap().stdout;
        split_outputs(&stdout, commands.len())
            .iter()
            .map(|one| Some(one.as_ref()?.text()))
            .collect()
    }

    #[tokio::test]
    async fn each_command_has_its_own_output_and_failure() {
        let print = |text| Command::script("printing", r#"printf "$1""#).arg(text);
        let fail = Command::script("failing", "echo part; false; echo rest");
        let outputs = run_locally(&[print("it's $HOME\n0"), fail, print("")]).await;
        assert_eq!(outputs, [Some("it's $HOME\n0".into()), None, Some(String::new())]);
        assert_eq!(run_locally(&[print(r"a\0b"), print("c")]).await, [None, None]);
    }
}
