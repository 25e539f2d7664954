//! `skep support`: an archive for a bug report.
//!
//! It has the output of skep's own commands, so its reader sees what the user would see, and the records of the
//! cluster. Nothing in it fails the command: what cannot be collected is itself a finding.

use std::{
    io,
    path::PathBuf,
    time::{Duration, UNIX_EPOCH},
};

use skep_cluster::{
    Cluster,
    support::{MACHINE_COMMANDS, Report, SupportArchive},
};
use skep_context::scaled;
use skep_process::Program;
use tokio_util::sync::CancellationToken;

use super::{print_text, this_program};
use crate::{
    args::SupportArgs,
    context::Context,
    failure::{Exit, Failure},
};

/// Time for each command, so that one silent machine does not hold up the archive.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// Reports on this host.
const HOST: [&[&str]; 4] = [&["version"], &["doctor"], &["ls"], &["os", "ls"]];

/// Reports on the cluster.
const CLUSTER: [&[&str]; 8] = [
    &["status"],
    &["status", "--format", "json"],
    &["node", "ls"],
    &["service", "ls"],
    &["network", "ls"],
    &["image", "ls"],
    &["cert", "ls"],
    &["snapshot", "ls"],
];

/// The report of a command, in a file that is named after it.
fn name_report(directory: &str, words: &[&str]) -> Report {
    let name: Vec<_> = words.iter().map(|word| word.trim_start_matches('-')).collect();
    Report::new(format!("{directory}{}.txt", name.join("-")), words.iter().copied())
}

pub(super) async fn create_archive(context: &Context, args: &SupportArgs) -> Result<(), Failure> {
    let home = context.home()?;
    // Without a cluster, or with a damaged one, the host's reports are all the more important.
    let cluster = context.cluster().ok();
    let mut archive = SupportArchive::new(&home);
    let skep = this_program(&home, cluster.as_ref())?
        .env("NO_COLOR", "1")
        .deadline(scaled(REPORT_TIMEOUT));

    let step = context.events.step("", "collecting reports");
    let mut reports: Vec<_> = HOST.iter().map(|words| name_report("host/", words)).collect();
    if let Some(cluster) = &cluster {
        reports.extend(list_cluster_reports(cluster, context.selection.has_file_of(cluster)));
        reports.extend(find_tasks_report(&skep, &context.cancel).await);
    }
    archive.add_reports(&skep, "skep", &reports, &context.cancel).await;
    if let Some(cluster) = &cluster {
        archive.add_records(cluster);
    }
    step.done();
    if context.cancel.is_cancelled() {
        return Err(Failure::new(Exit::Interrupted, "interrupted"));
    }

    let seconds = context.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let name = format!("skep-support-{seconds}");
    let path = args.file.clone().unwrap_or_else(|| PathBuf::from(format!("{name}.tar.gz")));
    let cannot = |error: io::Error| {
        Failure::failed(format!("cannot write {}: {error}", path.display()))
            .with_fix("choose another file: `skep support FILE`")
    };
    archive.write(&path, &name, seconds).map_err(cannot)?;
    print_text(&format!("{}\n", path.display()))?;
    context.say(
        "Keys, tokens and passwords are removed. The archive still has names, addresses and logs: read it before \
         you attach it to a bug report.",
    );
    Ok(())
}

/// The reports on a cluster and its machines.
fn list_cluster_reports(cluster: &Cluster, has_file: bool) -> Vec<Report> {
    let mut reports: Vec<_> = CLUSTER.iter().map(|words| name_report("cluster/", words)).collect();
    let plan: &[&str] = if has_file { &["plan"] } else { &["up", "--dry-run"] };
    reports.push(name_report("cluster/", plan));
    for machine in &cluster.record().machines {
        let name = machine.name.as_str();
        let file = |file: &str| format!("machines/{name}/{file}");
        reports.push(Report::new(file("console.txt"), ["logs", "--", name]));
        reports.extend(
            MACHINE_COMMANDS
                .iter()
                .map(|(report, command)| Report::new(file(report), ["ssh", "--", name, command])),
        );
    }
    reports
}

/// The report on the tasks of all services, if there are any.
async fn find_tasks_report(skep: &Program, cancel: &CancellationToken) -> Option<Report> {
    // The report of `service ls` has the error.
    let listed = skep.clone().args(["service", "ls", "--quiet"]).run(cancel).await.ok()?.text();
    if listed.is_empty() {
        return None;
    }
    let words = ["service", "ps", "--no-trunc"].into_iter().chain(listed.lines());
    Some(Report::new("cluster/service-ps.txt".into(), words))
}
