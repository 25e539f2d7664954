//! The images of several machines, of which some may not have answered.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_cluster::{
    ClusterError,
    connect::answers::{self, Answer},
    images::{ImageOutcome, LoadedImage},
};
use skep_engine::image::ImageSummary;
use skep_model::{MachineName, natural};

use crate::{
    failure::{Exit, Failure, machine_line},
    screens::list::List,
};

/// Returns the results, and an error if machines failed.
pub fn split_results<T>(
    answers: Vec<Answer<T>>,
    what: &str,
) -> (Vec<(MachineName, T)>, Result<(), Failure>) {
    let (fine, failed) = answers::sort(answers);
    (fine, failed.map_err(|error| describe_error(error, what)))
}

/// Says `what` has failed on which machines.
pub fn describe_error(error: ClusterError, what: &str) -> Failure {
    match &error {
        ClusterError::Partly { failures, of } if !error.is_cancelled() => {
            let exit = if failures.len() < *of { Exit::Partly } else { Exit::Failed };
            let names: Vec<_> = failures.iter().map(|failure| failure.machine.as_str()).collect();
            let mut failure = Failure::new(exit, format!("{what} on {}", names.join(", ")))
                .with_fix("check it with `skep status`, then run the command again");
            failure.causes = failures.iter().map(machine_line).collect();
            failure
        }
        _ => error.into(),
    }
}

/// One line per image: the machines that it was copied to, and those that already had it.
pub fn load_lines(answers: &[(MachineName, Vec<LoadedImage>)]) -> Vec<String> {
    let mut images: Vec<&LoadedImage> = Vec::new();
    for put in answers.iter().flat_map(|(_, puts)| puts) {
        if !images.iter().any(|other| (&other.image, &other.id) == (&put.image, &put.id)) {
            images.push(put);
        }
    }
    let line = |image: &&LoadedImage| {
        let with = |outcome: ImageOutcome| {
            let here = |put: &&LoadedImage| {
                put.outcome == outcome && put.image == image.image && put.id == image.id
            };
            let machines = answers.iter().filter(|(_, puts)| puts.iter().any(|put| here(&put)));
            let names: Vec<_> = machines.map(|(name, _)| name.as_str()).collect();
            (!names.is_empty()).then(|| format!("{} on {}", outcome.as_str(), names.join(", ")))
        };
        let outcomes = [ImageOutcome::Loaded, ImageOutcome::Named, ImageOutcome::Present];
        let outcomes: Vec<_> = outcomes.into_iter().filter_map(with).collect();
        format!("{}: {}", image.image, outcomes.join("; "))
    };
    images.iter().map(line).collect()
}

/// An image with one of its names, and the machines that have it.
#[derive(Debug)]
pub struct Row {
    name: String,
    /// The ID and the size on the first of the machines. Both depend on its image store.
    id: String,
    size: u64,
    machines: Vec<MachineName>,
    /// The ID on each machine.
    ids: BTreeMap<String, String>,
}

/// The list.
pub const IMAGES: List = List {
    name: "images",
    of: "*formatter.imageContext",
    fields: &[
        ("ID", "ID"),
        ("Image", "IMAGE"),
        ("Repository", "REPOSITORY"),
        ("Tag", "TAG"),
        ("Size", "SIZE"),
        ("Machines", "MACHINES"),
    ],
    table: "{{.Image}}\t{{.ID}}\t{{.Size}}\t{{.Machines}}",
    raw: &[],
};

/// One row for each name and content, from the images of each machine with their keys.
pub fn build_rows(lists: Vec<(MachineName, Vec<(ImageSummary, String)>)>) -> Vec<Row> {
    let mut rows: BTreeMap<(String, String), Row> = BTreeMap::new();
    for (machine, images) in lists {
        for (image, key) in images {
            let mut names = image.repo_tags;
            if names.is_empty() {
                names.push("<none>:<none>".into());
            }
            for name in names {
                let row = rows.entry((name.clone(), key.clone())).or_insert_with(|| Row {
                    name,
                    id: image.id.clone(),
                    size: image.size,
                    machines: Vec::new(),
                    ids: BTreeMap::new(),
                });
                if row.ids.insert(machine.to_string(), image.id.clone()).is_none() {
                    row.machines.push(machine.clone());
                }
            }
        }
    }
    let mut rows: Vec<Row> = rows.into_values().collect();
    rows.sort_by(|one, other| natural(&one.name, &other.name));
    rows
}

/// The fields of a line; `of` machines were queried.
pub fn row_fields(row: &Row, of: usize) -> Value {
    let names: Vec<_> = row.machines.iter().map(MachineName::as_str).collect();
    let (repository, tag) = row.name.rsplit_once(':').unwrap_or((&row.name, ""));
    json!({
        "ID": short_id(&row.id),
        "Image": row.name,
        "Repository": repository,
        "Tag": tag,
        "Size": format_size(row.size),
        "Machines": if names.len() == of { "all".to_owned() } else { names.join(", ") },
    })
}

/// A line as JSON.
pub fn row_json(row: &Row) -> Value {
    json!({"image": row.name, "id": row.id, "size": row.size, "machines": row.machines, "ids": row.ids})
}

/// The first 12 digits of an ID, as in docker's lists.
fn short_id(id: &str) -> &str {
    let digits = id.strip_prefix("sha256:").unwrap_or(id);
    digits.get(..12).unwrap_or(digits)
}

/// A size with three digits and decimal units, as in docker's lists.
pub fn format_size(bytes: u64) -> String {
    let mut size = bytes as f64;
    for unit in ["B", "kB", "MB", "GB"] {
        if size < 999.5 {
            let digits = if size < 9.995 { 2 } else { usize::from(size < 99.95) };
            let text = format!("{size:.digits$}");
            let text = if text.contains('.') {
                text.trim_end_matches('0').trim_end_matches('.')
            } else {
                &text
            };
            return format!("{text}{unit}");
        }
        size /= 1000.0;
    }
    format!("{size:.1}TB")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(name: &str) -> MachineName {
        name.parse().unwrap()
    }

    #[test]
    fn sizes_are_dockers() {
        let shown = [0, 999, 2_020_000, 18_800_000, 187_654_321, 1_500_000_000].map(format_size);
        assert_eq!(shown, ["0B", "999B", "2.02MB", "18.8MB", "188MB", "1.5GB"]);
    }

    #[test]
    fn who_has_what_is_one_line_an_image() {
        let summary = |name: &str, id: &str| ImageSummary {
            id: format!("sha256:{id}0123456789abcdef"),
            repo_tags: if name.is_empty() { vec![] } else { vec![name.into()] },
            size: 22_400_000,
        };
        let image = |name, id: &str| (summary(name, id), id.to_owned());
        let in_other_store = (summary("nginx:1.26", "ee"), "aa".to_owned());
        let lists = vec![
            (machine("manager1"), vec![image("nginx:1.26", "aa"), image("nginx:1.9", "bb")]),
            (machine("worker1"), vec![in_other_store, image("", "cc")]),
            (machine("worker2"), vec![image("nginx:1.26", "dd"), image("nginx:1.9", "bb")]),
        ];
        let lines: Vec<_> = build_rows(lists).iter().map(|row| row_fields(row, 3)).collect();
        insta::assert_snapshot!(IMAGES.table(&lines));
    }

    #[test]
    fn what_became_of_an_image_is_one_line() {
        let put =
            |image: &str, outcome| LoadedImage { image: image.into(), id: "i".into(), outcome };
        let answers = [
            (
                machine("manager1"),
                vec![
                    put("nginx:1.26", ImageOutcome::Present),
                    put("ping:latest", ImageOutcome::Loaded),
                ],
            ),
            (
                machine("worker1"),
                vec![
                    put("nginx:1.26", ImageOutcome::Loaded),
                    put("ping:latest", ImageOutcome::Loaded),
                ],
            ),
        ];
        assert_eq!(
            load_lines(&answers),
            [
                "nginx:1.26: loaded on worker1; present on manager1",
                "ping:latest: loaded on manager1, worker1"
            ]
        );
    }

    #[test]
    fn some_machines_that_failed_are_named_with_their_reasons() {
        let fine = Answer { machine: machine("manager1"), result: Ok(()) };
        let reason = "its engine accepted no data for 60 s".into();
        let bad =
            Answer { machine: machine("worker1"), result: Err(ClusterError::Request { reason }) };
        let (done, failed) = split_results(vec![fine, bad], "images are missing");
        assert_eq!(done.len(), 1);
        let failure = failed.unwrap_err();
        assert_eq!(failure.exit, Exit::Partly);
        assert_eq!(failure.message, "images are missing on worker1".into());
        assert_eq!(failure.causes, ["worker1: its engine accepted no data for 60 s".into()]);
    }
}
