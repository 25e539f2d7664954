//! Finds the data that the next crash or the loss of a host would cost, and the data that is gone.

use skep_data::volumes::Inventory;
use skep_deploy::backups::DumpRule;
use skep_guest::command::quote;
use skep_model::{Advice, Reading, ReadingKind};
use skep_service::{
    pins::{HERE, format_pin, list_local_volumes},
    storage::{SAVED_LABEL, SEPARATOR, read_paths},
    writers::{describe_source, describe_sources, is_one_off, is_stopped},
};

fn report_problem(machine: &str, text: String, fix: Advice) -> Reading {
    let mut reading = Reading::new(ReadingKind::UnkeptData, machine, Some(1), text, true);
    reading.advice = Some(fix);
    reading
}

/// Returns one reading for each problem. A restore empties and replaces data, and is reported itself.
pub(super) fn judge_unkept(
    inventory: &Inventory,
    has_backups: bool,
    is_restoring: bool,
) -> Vec<Reading> {
    let mut readings = Vec::new();
    for adoption in inventory.plan_adoptions(|_| true).adoptions {
        let name = &adoption.service.spec.name;
        readings.push(report_problem(
            adoption.node.called(),
            format!(
                "{name} has data in an anonymous volume at {}, which a crash would lose",
                adoption.format_targets()
            ),
            Advice::KeepVolumes(name.clone()),
        ));
    }
    for (service, copies) in inventory.list_diverged() {
        let name = &service.spec.name;
        let nodes = Vec::from_iter(copies.iter().map(|copy| copy.node.as_str()));
        let label = format_pin(&copies[0].name);
        readings.push(report_problem(
            "",
            format!(
                "the replicas of {name} use separate copies of {} on {}",
                copies[0],
                nodes.join(", ")
            ),
            Advice::ChooseCopy {
                label: format!("{label}={HERE}"),
                node: nodes[0].into(),
                service: name.clone(),
            },
        ));
    }
    let added = Vec::from_iter(
        inventory.services.iter().flat_map(|one| read_paths(&one.spec, SAVED_LABEL)),
    );
    for service in inventory.services.iter().filter(|one| !is_one_off(&one.spec)) {
        let name = &service.spec.name;
        let directories = inventory.list_directories(service);
        let unsaved =
            Vec::from_iter(directories.iter().filter(|one| !added.contains(&one.as_str())));
        if has_backups && !unsaved.is_empty() {
            let all = Vec::from_iter(directories.iter().map(String::as_str)).join(SEPARATOR);
            readings.push(report_problem(
                "",
                format!("the backups lack {} of {name}", describe_sources(unsaved)),
                Advice::SaveDirectories {
                    label: quote(&format!("{SAVED_LABEL}={all}")).to_string(),
                    service: name.clone(),
                },
            ));
        }
        let has_volumes = !list_local_volumes(&service.spec).is_empty();
        if has_backups
            && has_volumes
            && DumpRule::read(&service.spec).is_some_and(|rule| !rule.may_pause())
        {
            let text = format!("the backups have the dump of {name}, but not its files");
            readings.push(report_problem("", text, Advice::SaveFiles(name.clone())));
        }
        let deleted = inventory.list_deleted(service).into_iter();
        for (source, node) in deleted.filter(|_| !is_restoring && !is_stopped(&service.spec)) {
            if directories.contains(&source) {
                let fix = match added.contains(&source.as_str()) && has_backups {
                    true => Advice::RestoreDirectory(quote(&source).to_string()),
                    false => "mount its disk, or copy its files back".into(),
                };
                readings.push(report_problem(
                    node.called(),
                    format!("{} of {name} was deleted", describe_source(&source)),
                    fix,
                ));
            }
        }
    }
    readings
}
