//! The list of off-site backups.

use serde_json::{Value, json};
use skep_cluster::backups::ListedBackup;

use crate::screens::{bytes_size, list::List};

/// The list of backups.
pub const LIST: List = List {
    name: "backups",
    of: "*formatter.backupContext",
    fields: &[
        ("ID", "ID"),
        ("Time", "TIME"),
        ("Status", "STATUS"),
        ("Size", "SIZE"),
        ("Volumes", "VOLUMES"),
        ("Dumps", "DUMPS"),
    ],
    table: "{{.ID}}\t{{.Time}}\t{{.Status}}\t{{.Size}}\t{{.Volumes}}\t{{.Dumps}}",
    raw: &[],
};

/// The fields of a line.
pub fn row_fields(backup: &ListedBackup) -> Value {
    json!({
        "ID": format!("{:.8}", backup.id),
        "Time": backup.time,
        "Status": if backup.is_complete { "complete" } else { "incomplete" },
        "Size": bytes_size(backup.size),
        "Volumes": Vec::from_iter(backup.volumes.clone()).join(", "),
        "Dumps": Vec::from_iter(backup.dumps.clone()).join(", "),
    })
}

/// The same line as JSON.
pub fn row_json(backup: &ListedBackup) -> Value {
    json!({
        "id": backup.id,
        "time": backup.time,
        "swarm": backup.swarm,
        "complete": backup.is_complete,
        "size": backup.size,
        "volumes": backup.volumes,
        "dumps": backup.dumps,
    })
}
