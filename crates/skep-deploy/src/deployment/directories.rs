//! Adds the directories and devices of services to the off-site backups.
//!
//! A directory may hold terabytes. So the plan shows its size, and one that a service has mounted before is only added
//! after a confirmation. A label of the service lists those that were added.

use std::collections::BTreeSet;

use skep_access::{ClusterError, connect::nodes::NodeEngine};
use skep_guest::Command;
use skep_service::{
    api::Service,
    kept::{read_spec, write_paths},
    pins::uses_volume,
    placement::format_bytes,
    stack::Project,
    storage::{SAVED_LABEL, SEPARATOR, list_data, read_paths},
    writers::describe_source,
};
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, Preparations};
use crate::backups::BACKUP_JOB;

/// Prints a size in KiB, or nothing if counting takes too long.
const MEASURE: &str = r#"timeout 20 du -sxkH "$1" 2>/dev/null | cut -f 1"#;

impl Deployment {
    /// Writes the labels, and adds a note or a confirmation to `needs` for each new directory. Returns warnings of the others.
    pub(super) async fn add_directories(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        let has_backups = self.options.has_backups || current.find_service(BACKUP_JOB).is_some();
        let added = current.services.iter().flat_map(|one| read_paths(&one.spec, SAVED_LABEL));
        let mut added = BTreeSet::from_iter(added.map(String::from));
        let mut warnings = BTreeSet::new();
        for wanted in &mut project.services {
            let service = Service { spec: read_spec(&wanted.spec), ..Service::default() };
            added.extend(read_paths(&service.spec, SAVED_LABEL).into_iter().map(String::from));
            let mut sources =
                BTreeSet::from_iter(list_data(&service.spec).map(|one| one.source.to_owned()));
            if has_backups && !sources.is_empty() {
                sources = current.take_inventory(cancel).await?.list_directories(&service);
                for source in &sources - &added {
                    let data = describe_source(&source);
                    let was_mounted =
                        current.services.iter().any(|one| uses_volume(&one.spec, &source));
                    if source.contains(SEPARATOR) {
                        let text =
                            format!("the backups cannot save {data}, because its path has a colon");
                        return Err(ClusterError::refusal(
                            text,
                            "rename it, or list its mount under `exclude` in `x-skep-backup`",
                        ));
                    }
                    if was_mounted && !self.options.may_extend_backups {
                        warnings.insert(format!(
                            "the backups lack {data} until you confirm it for a cluster file"
                        ));
                        continue;
                    }
                    let size = Box::pin(measure_directory(&source, current, cancel)).await?;
                    let text = format!(
                        "the backups get {data} ({size}), unless `x-skep-backup` excludes it"
                    );
                    match was_mounted {
                        true => drop(needs.confirmations.insert(source.clone(), text)),
                        false => needs.notes.push(text),
                    }
                    added.insert(source);
                }
            }
            write_paths(
                &mut wanted.spec,
                SAVED_LABEL,
                sources.intersection(&added).map(String::as_str),
            );
        }
        Ok(Vec::from_iter(warnings))
    }
}

/// Returns the size of the largest copy: `1.5 GiB`.
async fn measure_directory(
    source: &str,
    current: &Current<'_>,
    cancel: &CancellationToken,
) -> Result<String, ClusterError> {
    let access = current.access;
    let inventory = current.take_inventory(cancel).await?;
    let Some(path) = inventory.find_path(source) else { return Ok("size unknown".into()) };
    if !inventory.has_data(source) {
        return Ok("empty".into());
    }
    let command = &Command::script("measuring a directory", MEASURE).arg(path).as_root();
    let measure =
        async |node: &NodeEngine| Ok(access.run_query(node, command, cancel).await?.text());
    let answers = access.ask_nodes(cancel, measure).await?.answered;
    let size = answers.iter().filter_map(|(_, text)| text.trim().parse::<i64>().ok()).max();
    Ok(size.map_or("too many files to measure".into(), |kib| format_bytes(kib << 10)))
}
