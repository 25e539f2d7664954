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
        |service| (format!("~ load the dump of {service}"), "a pinned service starts afterwards");
    manifest.dumps.iter().map(|dump| &dump.service).map(describe)
}

pub(super) fn describe_run(takes_over: bool) -> impl Iterator<Item = Line> {
    let run =
        ("+ take an off-site backup".into(), "the containers that write to volumes pause briefly");
    let taking =
        ("~ take over the backups at the target".into(), "those of another swarm begin to expire");
    takes_over.then_some(taking).into_iter().chain([run])
}
