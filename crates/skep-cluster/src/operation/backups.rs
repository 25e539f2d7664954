//! The lines that backups and their restorations have in a plan.

use std::collections::BTreeSet;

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

/// Says for each dump whether its service gets that, or the files. The `pending` services have neither yet.
pub(super) fn describe_dumps(manifest: &Manifest, pending: &BTreeSet<String>) -> Vec<Line> {
    let lines = manifest.dumps.iter().filter_map(|dump| {
        let service = &dump.service;
        match (dump.is_addition, pending.contains(service)) {
            (false, true) => {
                Some((format!("~ load the dump of {service}"), "the service starts afterwards"))
            }
            (false, false) => None,
            (true, _) => {
                Some((format!("~ start {service} on its files"), "--dump would load its dump"))
            }
        }
    });
    lines.collect()
}

pub(super) fn describe_run(takes_over: bool) -> impl Iterator<Item = Line> {
    let run =
        ("+ take an off-site backup".into(), "the containers that write to volumes pause briefly");
    let taking =
        ("~ take over the backups at the target".into(), "those of another swarm begin to expire");
    takes_over.then_some(taking).into_iter().chain([run])
}
