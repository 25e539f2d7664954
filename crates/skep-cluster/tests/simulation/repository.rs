//! A repository of restic. Until a test takes a backup, it has one in which worker1 has the volume `shop_data`.
//!
//! The ID of a volume's snapshot is the volume's log, as JSON. `X_data` also has a dump of `X_db`, which is that log too.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{
    guest::NOW,
    volumes::{Log, Volumes},
};

/// The content of that first volume. No task writes this entry.
const SAVED_LOG: &str = "[0]";

#[derive(Default)]
pub(crate) struct Repository(Vec<SavedSwarm>);

struct SavedSwarm {
    swarm: String,
    /// The lines of its index.
    records: Vec<Value>,
    /// The archive of a manager's files.
    state: Vec<u8>,
    is_complete: bool,
}

impl Repository {
    /// Adds a backup. `nodes` has the name and the specification of each node. Returns the saved volumes.
    pub(crate) fn save(
        &mut self,
        swarm: String,
        state: Vec<u8>,
        nodes: &BTreeMap<String, (String, Value)>,
        disks: Vec<(&str, &mut Volumes)>,
    ) -> BTreeMap<String, Log> {
        let is_complete = disks.len() == nodes.len();
        let mut records =
            vec![json!({"state": {"engine": "", "snapshot": self.0.len().to_string()}})];
        records.extend(nodes.iter().map(
            |(id, (name, spec))| json!({"node": {"id": id, "name": name, "role": spec["Role"]}}),
        ));
        let mut saved = BTreeMap::new();
        for (node, volumes) in disks {
            for name in volumes.names().clone() {
                let log = volumes.open(&name).clone();
                let snapshot = json!(log).to_string();
                records.push(json!({"volume": {
                    "node": node, "name": name, "time": 1, "snapshot": snapshot, "labels": {},
                }}));
                if let Some(service) = name.strip_suffix("_data").map(|start| format!("{start}_db"))
                {
                    records.push(json!({"dump": {
                        "node": node, "service": service, "snapshot": format!("dump {snapshot}"),
                        "volumes": [name], "is_addition": true, "commands": {"dump": "dump", "restore": "load"},
                    }}));
                }
                saved.insert(name, log);
            }
        }
        self.0.push(SavedSwarm { swarm, records, state, is_complete });
        saved
    }

    /// Returns the output of a command that reads the repository; `None` for other commands.
    pub(crate) fn read(&self, what: &str, words: &[String]) -> Option<Vec<u8>> {
        let first = [SavedSwarm {
            swarm: "a".into(),
            records: vec![json!({"volume": {
                "node": "worker1", "name": "shop_data", "time": 1, "snapshot": SAVED_LOG, "labels": {},
            }})],
            state: Vec::new(),
            is_complete: false,
        }];
        let all = if self.0.is_empty() { &first[..] } else { &self.0 };
        let named = || &all[words[words.len() - 2].parse::<usize>().unwrap()];
        let text: String = match what {
            "listing the backups" => {
                Value::from_iter(all.iter().enumerate().flat_map(list_snapshots)).to_string()
            }
            "reading /index.jsonl of the backup" => {
                named().records.iter().map(Value::to_string).collect()
            }
            "reading /swarm.tar.gz of the backup" => return Some(named().state.clone()),
            _ if what.starts_with("reading the dump of ") => {
                words[words.len() - 2].replace("dump ", "")
            }
            _ => return None,
        };
        Some(text.into_bytes())
    }
}

fn list_snapshots((number, backup): (usize, &SavedSwarm)) -> [Value; 2] {
    let volumes = backup.records.iter().filter_map(|record| record["volume"]["name"].as_str());
    let paths = Vec::from_iter(volumes.map(|name| format!("/volumes/{name}")));
    let part = format!("data{number}");
    let mut tags = vec![
        "format=1".into(),
        format!("time={}", NOW - 100 + number as u64),
        format!("swarm={}", backup.swarm),
        format!("part={part}"),
    ];
    tags.extend(backup.is_complete.then(|| "complete".into()));
    [
        json!({"id": part, "paths": paths, "tags": []}),
        json!({"id": number.to_string(), "paths": [], "tags": tags}),
    ]
}
