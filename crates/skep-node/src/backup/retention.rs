//! Chooses the snapshots to remove. Indexes expire first, and another snapshot only goes once no index names it.

use std::{
    collections::{BTreeMap, BTreeSet},
    str::FromStr,
};

use jiff::Timestamp;

use super::catalog::{ListedBackup, Snapshot};

/// The name of each period in `keep`, and the format of a time that is the same throughout such a period.
const PERIODS: [(&str, Option<&str>); 6] = [
    ("last", None),
    ("hourly", Some("%F %H")),
    ("daily", Some("%F")),
    ("weekly", Some("%G %V")),
    ("monthly", Some("%Y %m")),
    ("yearly", Some("%Y")),
];

/// For how many periods the newest backup of each is kept. The rules are those of `restic forget`.
#[derive(Debug, Clone)]
pub struct Policy(Vec<(Option<&'static str>, usize)>);

impl FromStr for Policy {
    type Err = String;

    /// Reads restic's options, such as `--keep-last=5 --keep-daily=7`.
    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |option: &str| {
            let (name, count) = option.strip_prefix("--keep-")?.split_once('=')?;
            let (_, format) = PERIODS.iter().find(|(known, _)| *known == name)?;
            Some((*format, count.parse().ok().filter(|count| *count > 0)?))
        };
        let rules = text.split(' ').map(parse).collect::<Option<_>>();
        rules.map(Self).ok_or_else(|| format!("invalid retention `{text}`"))
    }
}

impl Policy {
    /// Returns the IDs that it keeps of `backups`, which are the oldest first.
    fn select_kept<'a>(&self, backups: &[&'a ListedBackup]) -> BTreeSet<&'a str> {
        let mut kept = BTreeSet::new();
        for (format, count) in &self.0 {
            let name_period =
                |time: Timestamp| format.map(|format| time.strftime(format).to_string());
            let mut newest = Vec::from_iter(backups.iter().rev());
            newest.dedup_by(|one, other| {
                format.is_some() && name_period(one.time) == name_period(other.time)
            });
            // While there are too few periods, the oldest backup is kept too.
            let all = newest.into_iter().chain(backups.first());
            kept.extend(all.take(*count).map(|backup| backup.id.as_str()));
        }
        kept
    }

    /// Returns the indexes that expire after the backup `own`, which stays even if the clock is wrong. An incomplete backup
    /// never takes the place of a complete one, and stays while it has the last copy of a volume.
    pub fn select_expired(&self, backups: &[ListedBackup], own: &str) -> Vec<String> {
        let all = Vec::from_iter(backups);
        let complete = Vec::from_iter(backups.iter().filter(|one| one.is_complete));
        let of_all = &self.select_kept(&all) | &select_last_copies(backups);
        let of_complete = self.select_kept(&complete);
        let is_kept = |backup: &ListedBackup| {
            let kept = if backup.is_complete { &of_complete } else { &of_all };
            backup.id == own || kept.contains(backup.id.as_str())
        };
        backups.iter().filter(|one| !is_kept(one)).map(|one| one.id.clone()).collect()
    }
}

/// Returns the IDs of the backups that have the newest copy of a volume or dump. What a later complete backup lacks is
/// not needed any more.
fn select_last_copies(backups: &[ListedBackup]) -> BTreeSet<&str> {
    let recent = backups.iter().rev().take_while(|one| !one.is_complete);
    let mut newest = BTreeMap::new();
    for backup in recent {
        for copy in &backup.copies {
            newest.entry(copy).or_insert(backup.id.as_str());
        }
    }
    newest.into_values().collect()
}

/// Returns the snapshots that no index names: live copies, the parts of expired backups, and what killed runs have left.
pub fn select_unused(snapshots: &[Snapshot]) -> Vec<String> {
    let named = BTreeSet::from_iter(snapshots.iter().flat_map(|one| one.list_values("part")));
    let is_unused = |one: &&Snapshot| !one.has_tag("index") && !named.contains(one.id.as_str());
    snapshots.iter().filter(is_unused).map(|one| one.id.clone()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::{super::catalog::list_backups, *};

    fn describe_index(id: &str, time: i64, more: &str) -> Snapshot {
        Snapshot::with_tags(id, &format!("index,format=1,swarm=s,time={time}{more}"))
    }

    /// The expected backups are those that `restic forget` 0.18 keeps.
    #[test]
    fn each_period_keeps_its_newest_backup() {
        let days =
            ["2026-11-30", "2026-12-27", "2026-12-28", "2026-12-31", "2027-01-03", "2027-01-04"];
        let backups = list_backups(&days.map(|day| {
            let time: Timestamp = format!("{day}T03:00Z").parse().unwrap();
            describe_index(&day[5..], time.as_second(), ",complete")
        }));
        for (policy, expected) in [
            ("--keep-last=2", "01-03 01-04"),
            ("--keep-weekly=3", "12-27 01-03 01-04"),
            ("--keep-daily=1 --keep-monthly=2", "12-31 01-04"),
            ("--keep-yearly=3", "11-30 12-31 01-04"),
        ] {
            let expired = policy.parse::<Policy>().unwrap().select_expired(&backups, "01-04");
            let kept = backups
                .iter()
                .map(|one| &*one.id)
                .filter(|id| !expired.iter().any(|one| one == id));
            assert_eq!(Vec::from_iter(kept).join(" "), expected, "{policy}");
        }
        for invalid in ["", "--keep-last=0", "--keep-often=1", "--keep-last"] {
            assert!(invalid.parse::<Policy>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn incomplete_backups_expire_except_for_the_last_copy_of_a_volume() {
        let mut snapshots = vec![
            Snapshot::of_volume("a", "web1", "data"),
            Snapshot::of_volume("b", "web2", "data"),
            describe_index("1", 1, ",part=a,part=b,complete"),
            describe_index("2", 2, ",part=a,part=b"),
            describe_index("3", 3, ",part=a,part=b"),
            describe_index("4", 4, ",part=a"),
            describe_index("5", 5, ",part=a"),
        ];
        let policy: Policy = "--keep-last=1".parse().unwrap();
        assert_eq!(policy.select_expired(&list_backups(&snapshots), "5"), ["2", "4"]);
        snapshots.push(describe_index("6", 6, ",part=a,complete"));
        assert_eq!(policy.select_expired(&list_backups(&snapshots), "6").len(), 5);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(9), ..ProptestConfig::default() })]

        #[test]
        fn no_kept_backup_loses_a_part_or_its_place(
            runs in prop::collection::vec((0..2000_i64, any::<bool>(), 0..12_u8), 1..20),
            policy in "--keep-last=[1-3]( --keep-(hourly|daily|weekly|monthly|yearly)=[1-4]){0,2}",
        ) {
            let policy: Policy = policy.parse().unwrap();
            let mut snapshots = Vec::from_iter((0..12).map(|part| Snapshot::with_tags(&format!("p{part}"), "skep")));
            snapshots.extend(runs.iter().enumerate().map(|(id, (hour, is_complete, part))| {
                let status = if *is_complete { ",complete" } else { "" };
                describe_index(&id.to_string(), hour * 3600, &format!("{status},part=p{part}"))
            }));
            let mut backups = list_backups(&snapshots);
            let expired = policy.select_expired(&backups, "0");
            prop_assert!(!expired.contains(&"0".into()));

            // Incomplete backups have no influence on complete ones, and the newest of those stays.
            backups.retain(|one| one.is_complete);
            let alone = policy.select_expired(&backups, "0");
            prop_assert!(backups.iter().all(|one| expired.contains(&one.id) == alone.contains(&one.id)));
            prop_assert!(backups.last().is_none_or(|newest| !expired.contains(&newest.id)));

            snapshots.retain(|one| !expired.contains(&one.id));
            let named = runs.iter().enumerate().filter(|(id, _)| !expired.contains(&id.to_string()));
            let named = BTreeSet::from_iter(named.map(|(_, (.., part))| format!("p{part}")));
            let unused = select_unused(&snapshots);
            prop_assert!(unused.iter().all(|id| id.starts_with('p') && !named.contains(id)));
            prop_assert_eq!(unused.len() + named.len(), 12);
        }
    }
}
