//! Reads a stack with the keys and the permissions of its user.

use std::path::Path;

use skep_access::ClusterError;
use skep_context::Context;
use skep_model::Reason;
use skep_process::{ProcessError, Program};
use skep_service::stack::{
    CommandOutputs, Project, SecretSources, StackInput, Variables, Workflow,
};

use super::keyring::{KEY_VARIABLE, Keyring};

/// The number of lines of a failed command that its error has.
const SHOWN_LINES: usize = 10;

/// The sources of secrets that a stack may use.
#[derive(Debug, Clone)]
pub struct SecretAccess {
    keyring: Option<Keyring>,
    allows_commands: bool,
}

impl SecretAccess {
    /// Without a keyring, encrypted files are read as they are.
    pub fn new(keyring: Option<Keyring>, allows_commands: bool) -> Self {
        Self { keyring, allows_commands }
    }

    /// Reads a stack, and emits its warnings. The commands of its secrets only run if the files are valid.
    ///
    /// # Errors
    /// [`ClusterError::Stack`] for a file that is invalid or cannot be decrypted; [`ClusterError::Request`] if a command fails.
    pub async fn load_stack(
        &self,
        name: &str,
        input: &StackInput,
        context: Context<'_>,
    ) -> Result<(Project, Workflow), ClusterError> {
        let mut outputs = CommandOutputs::new();
        loop {
            let pending = {
                let sources = self.to_sources(outputs.clone());
                let mut warnings = Vec::new();
                let loaded = input.load(name, &sources, &mut warnings);
                let pending = sources.take_pending_commands();
                if loaded.is_err() || pending.is_empty() {
                    warnings.into_iter().for_each(|warning| context.events.warn("", warning));
                    return Ok(loaded?);
                }
                pending
            };
            for command in pending {
                let output = Box::pin(run_command(&command, &input.directory, context)).await?;
                outputs.insert(command, output);
            }
        }
    }

    /// Returns the files of a stack as one, without decrypted values, and emits their warnings. Runs no command.
    ///
    /// # Errors
    /// [`ClusterError::Stack`].
    pub fn merge_stack(
        &self,
        name: Option<&str>,
        input: &StackInput,
        treatment: Variables,
        context: Context<'_>,
    ) -> Result<String, ClusterError> {
        let mut warnings = Vec::new();
        let merged =
            input.merge(name, treatment, &self.to_sources(CommandOutputs::new()), &mut warnings);
        warnings.into_iter().for_each(|warning| context.events.warn("", warning));
        Ok(merged?)
    }

    fn to_sources(&self, outputs: CommandOutputs) -> SecretSources {
        let mut sources = SecretSources::default();
        if let Some(keyring) = self.keyring.clone() {
            sources.decrypt_with(move |path| keyring.decrypt_file(path));
        }
        if self.allows_commands {
            sources.allow_commands(outputs);
        }
        sources
    }
}

async fn run_command(
    words: &[String],
    directory: &Path,
    context: Context<'_>,
) -> Result<Vec<u8>, ClusterError> {
    let Some((name, arguments)) = words.split_first() else { return Ok(Vec::new()) };
    // Systems differ in the directory at which they start a relative program.
    let path = if name.contains('/') { directory.join(name) } else { name.into() };
    let program = Program::new(path).args(arguments).directory(directory).env_remove(KEY_VARIABLE);
    // The error of `Program::run` can quote standard output, which is the secret.
    let problem = match program.run_any(context.cancel).await {
        Ok((status, output)) if status.success() => return Ok(output.stdout),
        Ok((status, output)) => {
            let stderr = String::from_utf8_lossy(&output.stderr);
            let lines = stderr.lines().take(SHOWN_LINES).flat_map(|line| ["\n  ", line]);
            format!("`{}` ended with {status}{}", program.command_line(), String::from_iter(lines))
        }
        Err(ProcessError::Cancelled { .. }) => return Err(ClusterError::Cancelled),
        Err(ProcessError::Io { program, source }) => format!("cannot run `{program}`: {source}"),
        Err(error) => error.to_string(),
    };
    let fix = "check that the command works without asking on the terminal; sign in to a password manager first";
    let reason = Reason::new(format!("the command of a secret failed: {problem}"), fix.into());
    Err(ClusterError::Request { reason })
}
