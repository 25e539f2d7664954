//! The lines that backups and their restorations have in a plan.

use skep_model::MachineName;
use skep_recovery::backup::{BackupRequest, Manifest};

/// A step with its consequence.
type Line = (String, &'static str);

pub(super) fn describe_backup(manager: &MachineName, request: &BackupRequest) -> Line {
    let volumes = if request.volumes { " and all named volumes" } else { "" };
    let consequence = match request.volumes && request.max_pause.is_some() {
        true => "the containers that write to them pause briefly",
        false => "no engine pauses",
    };
    (format!("+ write the state of {manager}{volumes} to {}", request.path.display()), consequence)
}

pub(super) fn describe_volumes(manifest: &Manifest) -> impl Iterator<Item = Line> {
    manifest.volumes.iter().map(|one| {
        let verb = if one.dumped { "empty" } else { "restore" };
        (
            format!("~ {verb} volume {}:{}", one.node, one.name),
            "present data stays under another name",
        )
    })
}

pub(super) fn describe_dumps(manifest: &Manifest) -> impl Iterator<Item = Line> {
    let describe =
        |service| (format!("~ load the dump of {service}"), "while the other services start");
    manifest.dumps.iter().map(|dump| &dump.service).map(describe)
}
