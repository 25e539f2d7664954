//! A repository of restic with one backup, in which worker1 has the volume `shop_data`.

use serde_json::json;

/// The content of that volume. No task writes this entry.
pub(crate) const SAVED_LOG: [u64; 1] = [0];

/// Returns the output of a command that reads the repository; `None` for other commands.
pub(crate) fn read_repository(what: &str) -> Option<String> {
    let output = match what {
        "listing the backups" => json!([
            {"id": "data", "paths": ["/volumes/shop_data"], "tags": []},
            {"id": "index", "paths": [], "tags": ["format=1", "time=1", "swarm=a", "part=data"]},
        ]),
        "reading /index.jsonl of the backup" => json!({"volume": {
            "node": "worker1", "name": "shop_data", "time": 1, "snapshot": "data", "labels": {},
        }}),
        _ => return None,
    };
    Some(output.to_string())
}
