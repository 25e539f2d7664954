//! Reports of a run on real machines: the tutorial's chapters, and JUnit XML.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::run::Work;

/// The result of a run through the document, as written by the test.
#[derive(Debug, Deserialize)]
struct Walk {
    driver: String,
    words: String,
    chapters: Vec<Chapter>,
    skipped: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Chapter {
    chapter: String,
    passed: bool,
    seconds: f64,
}

/// Removes the reports of earlier runs.
pub(super) fn remove_reports(work: &Work) {
    // The directory may not exist.
    let _ = fs::remove_dir_all(work.target().join("e2e"));
}

/// Prints the walkthrough's chapters by driver and program, and saves nextest's JUnit XML.
pub(super) fn print_report(work: &Work) -> Result<()> {
    let directory = work.target().join("e2e");
    fs::create_dir_all(&directory).context("cannot make the reports' directory")?;
    print!("{}", format_table(&read_walks(&directory)?));
    let junit = work.target().join("nextest/machines/junit.xml");
    // The directory does not exist if no test began.
    let _ = fs::copy(junit, directory.join("junit.xml"));
    println!(
        "\nreports and logs: {}",
        directory.strip_prefix(&work.root).unwrap_or(&directory).display()
    );
    Ok(())
}

fn read_walks(directory: &Path) -> Result<Vec<Walk>> {
    let mut walks = Vec::new();
    for entry in fs::read_dir(directory).context("cannot list the reports")? {
        let path = entry.context("cannot list the reports")?.path();
        if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("walkthrough-")) {
            let text = fs::read_to_string(&path).context("cannot read a report")?;
            let walk = serde_json::from_str(&text);
            walks.push(walk.with_context(|| format!("invalid report {}", path.display()))?);
        }
    }
    walks
        .sort_by(|one: &Walk, other| (&one.driver, &one.words).cmp(&(&other.driver, &other.words)));
    Ok(walks)
}

/// A row for each chapter, with a column for each run.
fn format_table(walks: &[Walk]) -> String {
    let mut chapters: Vec<&str> = Vec::new();
    let mut cells = BTreeMap::new();
    for (column, walk) in walks.iter().enumerate() {
        for one in &walk.chapters {
            if !chapters.contains(&one.chapter.as_str()) {
                chapters.push(&one.chapter);
            }
            let verdict = if one.passed { "passed" } else { "FAILED" };
            let cell = format!("{verdict} {:>6.1} s", one.seconds);
            cells.insert((one.chapter.as_str(), column), cell);
        }
    }
    if walks.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{:<28}", "docs/tutorial.md");
    walks
        .iter()
        .for_each(|walk| text += &format!("{:<20}", format!("{}, {}", walk.driver, walk.words)));
    for chapter in chapters {
        text += &format!("\n{chapter:<28}");
        for column in 0..walks.len() {
            let cell = cells.get(&(chapter, column)).map_or("not run", String::as_str);
            text += &format!("{cell:<20}");
        }
    }
    for (walk, reason) in walks.iter().filter_map(|walk| Some((walk, walk.skipped.as_ref()?))) {
        text += &format!("\nskipped on {}, {}: {reason}", walk.driver, walk.words);
    }
    text.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_through_the_document_is_a_column() {
        let walk = |driver: &str, passed, skipped: Option<&str>| Walk {
            driver: driver.into(),
            words: "skep".into(),
            chapters: vec![Chapter { chapter: "Machines".into(), passed, seconds: 2.25 }],
            skipped: skipped.map(str::to_owned),
        };
        let mut other = walk("qemu", false, None);
        other.chapters.push(Chapter { chapter: "A service".into(), passed: true, seconds: 10.0 });
        let text = format_table(&[walk("container", true, Some("no mesh")), other]);
        let expected = [
            "",
            "docs/tutorial.md            container, skep     qemu, skep",
            "Machines                    passed    2.2 s     FAILED    2.2 s",
            "A service                   not run             passed   10.0 s",
            "skipped on container, skep: no mesh",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
        assert_eq!(format_table(&[]), "");
    }
}
