//! The choice of a backup.

use jiff::Timestamp;
use skep_access::ClusterError;
use skep_node::backup::catalog::ListedBackup;

/// Which backup the user wants.
#[derive(Debug, Clone)]
pub enum Selector {
    Newest,
    /// The newest one that began at this time or before.
    At(Timestamp),
    /// The one whose ID begins with this text.
    Id(String),
}

impl Selector {
    /// Returns the matching backups, the newest first. There is at least one.
    ///
    /// # Errors
    /// [`ClusterError::Request`].
    pub fn list_matches<'b>(
        &self,
        all: &'b [ListedBackup],
    ) -> Result<Vec<&'b ListedBackup>, ClusterError> {
        let found = Vec::from_iter(all.iter().rev().filter(|backup| match self {
            Self::Newest => true,
            Self::At(time) => backup.time <= *time,
            Self::Id(start) => backup.id.starts_with(start),
        }));
        Err(ClusterError::request(match (self, found.len(), all.first()) {
            (_, _, None) => "the target has no backups".into(),
            (Self::At(time), 0, Some(oldest)) => {
                format!("the oldest backup is of {}, which is after {time:.0}", oldest.time)
            }
            (Self::Id(start), 0, _) => format!("backup {start} not found"),
            (Self::Id(start), 2.., _) => format!("several backups begin with `{start}`"),
            _ => return Ok(found),
        }))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_node::backup::catalog::list_backups;

    use super::*;

    /// The backup `b2` has had an error, and a snapshot of `c3` was removed.
    fn list_examples() -> Vec<ListedBackup> {
        let snapshots = [
            ("b2", "/index.jsonl", "format=1,time=200,swarm=s,part=data"),
            ("b1", "/index.jsonl", "format=1,time=100,swarm=s,complete,part=data,part=dump"),
            ("c3", "/index.jsonl", "format=1,time=300,swarm=s,complete,part=lost"),
            ("data", "/volumes/files.dump", "skep"),
            ("dump", "/shop_db.dump", "skep"),
            ("torn", "/volumes/other", "skep,live"),
        ];
        list_backups(&snapshots.map(|(id, path, tags)| {
            let tags = Vec::from_iter(tags.split(','));
            let summary = json!({"total_bytes_processed": 5});
            let snapshot = json!({"id": id, "paths": [path], "tags": tags, "summary": summary});
            serde_json::from_value(snapshot).unwrap()
        }))
    }

    #[test]
    fn a_backup_has_only_the_snapshots_that_its_index_names() {
        let all = list_examples();
        let facts =
            Vec::from_iter(all.iter().map(|one| (one.id.as_str(), one.is_complete, one.size)));
        assert_eq!(facts, [("b1", true, 10), ("b2", false, 5), ("c3", false, 0)]);
        assert_eq!(Vec::from_iter(&all[0].volumes), ["files.dump"]);
        assert_eq!(Vec::from_iter(&all[0].dumps), ["shop_db"]);
    }

    #[test]
    fn the_newest_match_comes_first_even_if_it_is_incomplete() {
        let all = list_examples();
        let select_at = |second| Selector::At(Timestamp::from_second(second).unwrap());
        for (selector, expected) in [
            (select_at(100), "b1"),
            (select_at(199), "b1"),
            (select_at(99), "the oldest backup is of"),
            (select_at(200), "b2"),
            (Selector::Newest, "c3"),
            (Selector::Id("c".into()), "c3"),
            (Selector::Id("b".into()), "several backups"),
            (Selector::Id("data".into()), "not found"),
        ] {
            let text = selector
                .list_matches(&all)
                .map_or_else(|error| error.to_string(), |all| all[0].id.clone());
            assert!(text.contains(expected), "{selector:?}: {text}");
        }
        assert!(Selector::Newest.list_matches(&[]).is_err());
    }
}
