//! `skep support`: an archive for a bug report.
//!
//! It has the output of skep's own commands, so its reader sees what the user would see, and the records of the
//! cluster. Nothing in it fails the command: what cannot be collected is itself a finding.

mod secrets;

use std::{
    fs::OpenOptions,
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant, UNIX_EPOCH},
};

use flate2::{Compression, write::GzEncoder};
use futures_util::{StreamExt as _, stream};
use skep_cluster::Cluster;
use skep_context::scaled;
use skep_process::{ProcessError, Program};
use skep_read::limit;
use tokio_util::sync::CancellationToken;

use self::secrets::Secrets;
use super::{file::is_about, print, this_program};
use crate::{
    args::SupportArgs,
    context::Context,
    failure::{Exit, Failure},
};

/// Time for each command, so that one silent machine does not hold up the archive.
const DEADLINE: Duration = Duration::from_secs(30);

/// Commands that run at the same time.
const PARALLEL: usize = 8;

/// Kept bytes of each output. The end of a log is what matters.
const LONGEST: usize = 4 << 20;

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

/// Commands on each machine, with the name of their file.
const MACHINE: [(&str, &str); 4] = [
    (
        "engine.txt",
        "sudo tail -n 5000 /var/log/docker/current || sudo journalctl -u docker -n 5000",
    ),
    ("events.txt", "sudo docker events --since 24h --until 0s"),
    ("info.txt", "sudo docker info; sudo docker ps -a"),
    ("host.txt", "uptime; free -m; df -h; sudo dmesg | tail -n 200"),
];

/// One file of the archive: the command that it is the output of.
struct Report {
    file: String,
    words: Vec<String>,
}

impl Report {
    fn new(directory: &str, words: &[&str]) -> Self {
        let name: Vec<_> = words.iter().map(|word| word.trim_start_matches('-')).collect();
        let words = words.iter().map(|word| (*word).to_owned()).collect();
        Self { file: format!("{directory}{}.txt", name.join("-")), words }
    }
}

pub(super) async fn support(context: &Context, args: &SupportArgs) -> Result<(), Failure> {
    let home = context.home()?;
    // Without a cluster, or with a damaged one, the host's reports are all the more important.
    let cluster = context.cluster().ok();
    let secrets = Secrets::of(&home.settings().root);
    let skep =
        this_program(&home, cluster.as_ref())?.env("NO_COLOR", "1").deadline(scaled(DEADLINE));

    let step = context.events.step("", "collecting reports");
    let mut reports: Vec<_> = HOST.iter().map(|words| Report::new("host/", words)).collect();
    if let Some(cluster) = &cluster {
        reports.extend(of_cluster(cluster));
        reports.extend(of_services(&skep, &context.cancel).await);
    }
    let ran = stream::iter(&reports)
        .map(|report| run(&skep, report, &context.cancel))
        .buffered(PARALLEL)
        .collect::<Vec<_>>()
        .await;
    let records = cluster.iter().flat_map(|cluster| {
        let directory = home.layout().cluster(&cluster.record().name);
        records(directory.directory())
    });
    let mut files: Vec<_> = ran.into_iter().chain(records).collect();
    files.iter_mut().for_each(|(_, text)| *text = secrets.without(text));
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
    write(&path, &name, &files, seconds).map_err(cannot)?;
    print(&format!("{}\n", path.display()))?;
    context.say(
        "Keys, tokens and passwords are removed. The archive still has names, addresses and logs: read it before \
         you attach it to a bug report.",
    );
    Ok(())
}

/// The reports on a cluster and its machines.
fn of_cluster(cluster: &Cluster) -> Vec<Report> {
    let mut reports: Vec<_> = CLUSTER.iter().map(|words| Report::new("cluster/", words)).collect();
    let plan: &[&str] = if is_about(cluster) { &["plan"] } else { &["up", "--dry-run"] };
    reports.push(Report::new("cluster/", plan));
    for machine in &cluster.record().machines {
        let name = machine.name.as_str();
        let file = |file: &str| format!("machines/{name}/{file}");
        let words = ["logs", "--", name].map(str::to_owned).into();
        reports.push(Report { file: file("console.txt"), words });
        reports.extend(MACHINE.iter().map(|(report, command)| {
            let words = ["ssh", "--", name, command].map(str::to_owned).into();
            Report { file: file(report), words }
        }));
    }
    reports
}

/// The report on the tasks of all services, if there are any.
async fn of_services(skep: &Program, cancel: &CancellationToken) -> Option<Report> {
    let listed = skep.clone().args(["service", "ls", "--quiet"]).run(cancel).await.ok()?.text();
    if listed.is_empty() {
        return None;
    }
    let words = ["service", "ps", "--no-trunc"].into_iter().chain(listed.lines());
    let words = words.map(str::to_owned).collect();
    Some(Report { file: "cluster/service-ps.txt".into(), words })
}

/// Runs a command. Its file begins with the command line and ends with the result.
async fn run(skep: &Program, report: &Report, cancel: &CancellationToken) -> (String, Vec<u8>) {
    let began = Instant::now();
    let ran = skep.clone().args(&report.words).run_any(cancel).await;
    let mut text = format!("$ skep {}\n", report.words.join(" ")).into_bytes();
    let result = match ran {
        Ok((status, output)) => {
            text.extend_from_slice(end(&output.stdout));
            text.extend_from_slice(end(&output.stderr));
            status.to_string()
        }
        Err(ProcessError::Deadline { stderr, .. }) => {
            text.extend_from_slice(stderr.as_bytes());
            "no answer".to_owned()
        }
        Err(error) => error.to_string(),
    };
    text.extend(format!("\n[{result} after {:.1} s]\n", began.elapsed().as_secs_f32()).bytes());
    (report.file.clone(), text)
}

fn end(output: &[u8]) -> &[u8] {
    &output[output.len().saturating_sub(LONGEST)..]
}

/// The records of a cluster as they are on disk.
fn records(directory: &Path) -> Vec<(String, Vec<u8>)> {
    let mut found = Vec::new();
    let mut left = vec![directory.to_owned()];
    while let Some(path) = left.pop() {
        let Ok(entries) = path.read_dir() else { continue };
        for path in entries.flatten().map(|entry| entry.path()) {
            let is_record = path.extension().is_some_and(|extension| extension == "json")
                || path.file_name().is_some_and(|name| name == "journal");
            if path.is_dir() && !path.is_symlink() {
                left.push(path);
            } else if is_record && let Ok(text) = skep_read::bytes(&path, limit::RECORD) {
                let name = path.strip_prefix(directory).unwrap_or(&path);
                found.push((format!("records/{}", name.display()), text));
            }
        }
    }
    found.sort();
    found
}

/// Writes the archive for its owner only. An existing file stays.
fn write(path: &Path, name: &str, files: &[(String, Vec<u8>)], seconds: u64) -> io::Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (file, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(seconds);
        archive.append_data(&mut header, format!("{name}/{file}"), text.as_slice())?;
    }
    archive.into_inner()?.finish()?.flush()
}
