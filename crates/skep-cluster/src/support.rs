//! An archive for a bug report: the output of commands and the records of a cluster, without secrets.
//!
//! Collecting never fails: what cannot be collected is itself a finding.

mod secrets;

use std::{
    fmt,
    fs::OpenOptions,
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    time::Instant,
};

use flate2::{Compression, write::GzEncoder};
use futures_util::{StreamExt as _, stream};
use skep_access::{Cluster, Home};
use skep_process::{ProcessError, Program};
use skep_read::limit;
use tokio_util::sync::CancellationToken;

use self::secrets::Secrets;

/// Commands that run at the same time.
const PARALLEL_COMMANDS: usize = 8;

/// Kept bytes of each output. The end of a log is what matters.
const MAX_OUTPUT: usize = 4 << 20;

/// Shell commands that show the state of a machine, each after the name of its file.
pub const MACHINE_COMMANDS: [(&str, &str); 4] = [
    (
        "engine.txt",
        "sudo tail -n 5000 /var/log/docker/current || sudo journalctl -u docker -n 5000",
    ),
    ("events.txt", "sudo docker events --since 24h --until 0s"),
    // The usual columns include the command, whose arguments can be secret.
    (
        "info.txt",
        r"sudo docker info; sudo docker ps -a --format 'table {{.ID}}\t{{.Image}}\t{{.RunningFor}}\t{{.Status}}\t{{.Ports}}\t{{.Names}}'",
    ),
    ("host.txt", "uptime; free -m; df -h; sudo dmesg | tail -n 200"),
];

/// A file of the archive, and the arguments of the command whose output it has.
#[derive(Debug, Clone)]
pub struct Report {
    file: String,
    args: Vec<String>,
}

impl Report {
    /// Returns a report. `file` is its path in the archive: `host/version.txt`.
    pub fn new<'a>(file: String, args: impl IntoIterator<Item = &'a str>) -> Self {
        Self { file, args: args.into_iter().map(str::to_owned).collect() }
    }
}

/// The files of an archive. Keys, tokens and passwords are removed from each when it is added.
pub struct SupportArchive {
    secrets: Secrets,
    files: Vec<(String, Vec<u8>)>,
}

/// Omits the patterns, which contain the store's keys.
impl fmt::Debug for SupportArchive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SupportArchive").finish_non_exhaustive()
    }
}

impl SupportArchive {
    /// Returns an empty archive that knows the private keys of a store.
    pub fn new(home: &Home) -> Self {
        Self { secrets: Secrets::of_store(&home.settings().root), files: Vec::new() }
    }

    /// Adds a file.
    pub fn add_file(&mut self, file: String, text: &[u8]) {
        self.files.push((file, self.secrets.redact(text)));
    }

    /// Runs `program` for each report, several at a time, and adds the output. The files call the program `name`.
    pub async fn add_reports(
        &mut self,
        program: &Program,
        name: &str,
        reports: &[Report],
        cancel: &CancellationToken,
    ) {
        let runs: Vec<_> =
            reports.iter().map(|report| run_report(program, name, report, cancel)).collect();
        for (file, text) in stream::iter(runs).buffered(PARALLEL_COMMANDS).collect::<Vec<_>>().await
        {
            self.add_file(file, &text);
        }
    }

    /// Adds the records and the journal of a cluster, below `records/`.
    pub fn add_records(&mut self, cluster: &Cluster) {
        let layout = cluster.home().layout().cluster(&cluster.record().name);
        for (file, text) in read_records(layout.directory()) {
            self.add_file(file, &text);
        }
    }

    /// Writes a `.tar.gz` that only its owner can read. Its files are in `directory`, and have the time `modified`, in
    /// seconds since 1970.
    ///
    /// # Errors
    /// If the file exists or cannot be written.
    pub fn write(&self, path: &Path, directory: &str, modified: u64) -> io::Result<()> {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        for (file, text) in &self.files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o644);
            header.set_mtime(modified);
            archive.append_data(&mut header, format!("{directory}/{file}"), text.as_slice())?;
        }
        archive.into_inner()?.finish()?.flush()
    }
}

/// Runs a command. Its file begins with the command line and ends with the result.
async fn run_report(
    program: &Program,
    name: &str,
    report: &Report,
    cancel: &CancellationToken,
) -> (String, Vec<u8>) {
    let began = Instant::now();
    let ran = program.clone().args(&report.args).run_any(cancel).await;
    let mut text = format!("$ {name} {}\n", report.args.join(" ")).into_bytes();
    let result = match ran {
        Ok((status, output)) => {
            text.extend_from_slice(keep_end(&output.stdout));
            text.extend_from_slice(keep_end(&output.stderr));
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

fn keep_end(output: &[u8]) -> &[u8] {
    &output[output.len().saturating_sub(MAX_OUTPUT)..]
}

/// The records of a cluster as they are on disk.
fn read_records(directory: &Path) -> Vec<(String, Vec<u8>)> {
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
