//! Saves the output of a service's dump command.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use skep_api::Container;

use super::{DUMP_LABEL, RESTORE_LABEL, host::Process, restic::Restic};

pub(super) struct Dump<'a> {
    pub(super) service: &'a str,
    pub(super) container: &'a Container,
    command: &'a str,
}

/// Returns one running task for each service that has both commands, and is not `skipped`.
pub(super) fn select_dumps<'a>(
    containers: &'a [Container],
    skipped: &BTreeSet<String>,
) -> Vec<Dump<'a>> {
    let mut seen = BTreeSet::new();
    let dumps = containers.iter().filter(|one| one.state == "running").filter_map(|container| {
        let read_label = |key| container.labels.get(key).filter(|text| !text.is_empty());
        let command = read_label(RESTORE_LABEL).and(read_label(DUMP_LABEL))?;
        Some(Dump { service: container.service()?, container, command })
    });
    dumps.filter(|dump| !skipped.contains(dump.service) && seen.insert(dump.service)).collect()
}

impl Dump<'_> {
    /// Returns the snapshot.
    pub(super) async fn save(&self, restic: Restic<'_>) -> Result<String> {
        // The command may contain a password, which would be in the engine's events as an argument.
        let command = ["sh", "-c", r#"eval "$SKEP_COMMAND""#].map(String::from).into();
        let variables = vec![format!("SKEP_COMMAND={}", self.command)];
        let Process { output, exit, input: _input } =
            restic.host.streams.start_command(&self.container.id, command, variables).await?;
        let (saved, source) =
            restic.save_input(&format!("{}.dump", self.service), "skep", output).await?;
        // Without a source, restic has failed first, and the command has lost its reader.
        let Some(source) = source else { return saved.read_snapshot_id() };
        match (exit.await?, source.summarize_errors()) {
            (0, _) => saved.read_snapshot_id(),
            (code, text) if text.is_empty() => bail!("its command has ended with exit code {code}"),
            (code, text) => bail!("its command has ended with exit code {code}: {text}"),
        }
    }
}
