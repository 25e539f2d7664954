//! The program on one node.

use std::io;

use flate2::Compression;
use skep_access::ClusterError;
use skep_context::Context;
use skep_guest::{Command, Guest, GuestError};
use skep_node::{EMPTY_IMAGE, NODE_DIRECTORY, REVISION, alerts};
use skep_service::readiness::{self, FIND_PROGRAM};
use tokio::io::{AsyncReadExt as _, duplex, empty};
use tokio_util::sync::CancellationToken;

use super::supply::{MAX_PROGRAM, Processor};

pub(super) const INSTALL: &str = include_str!("install.sh");

/// Follows [`INSTALL`]. Two blocks of zeros are an empty archive.
const CREATE_IMAGE: &str = r#"
docker image inspect "$5" >/dev/null 2>&1 || head -c 1024 /dev/zero | docker import - "$5" >/dev/null
"#;

const INSPECT: &str = r#"
echo "processor $(uname -m)"
echo "revision $("$1/skep-node" revision 2>/dev/null)"
if cmp -s "$1/skep-node" "$2/start"; then echo linked; fi
if docker image inspect "$3" >/dev/null 2>&1; then echo image; fi
"#;

const INSTALLING: &str = "installing the node program";

/// What a stack needs the program for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    HealthCheck,
    Scheduler,
    Backups,
    Alerts,
}

/// What a node has of the program.
#[derive(Debug, Default)]
pub(crate) struct Installation {
    /// `None` if skep cannot install the program there.
    pub(crate) processor: Option<Processor>,
    revision: Option<u32>,
    /// Whether the directory of the health check has all files, which may be the scripts of an earlier release.
    has_check: bool,
    /// Whether the health check is this node's program.
    is_linked: bool,
    has_image: bool,
}

impl Installation {
    pub(super) async fn inspect(
        guest: &Guest,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        Ok(Self::parse(&guest.run(&Self::build_query(), cancel).await?.text()))
    }

    /// Returns the command whose output [`parse`](Self::parse) reads.
    pub(crate) fn build_query() -> Command {
        let inspect =
            Command::script("looking for the node program", format!("{FIND_PROGRAM}{INSPECT}"));
        inspect.args([NODE_DIRECTORY, readiness::NODE_DIRECTORY, EMPTY_IMAGE]).as_root()
    }

    pub(super) fn parse(text: &str) -> Self {
        let read = |key| text.lines().find_map(|line| line.strip_prefix(key));
        Self {
            processor: read("processor ").and_then(Processor::parse),
            revision: read("revision ").and_then(|number| number.parse().ok()),
            has_check: read("health-program").is_some(),
            is_linked: read("linked").is_some(),
            has_image: read("image").is_some(),
        }
    }

    /// Returns whether the node has this revision of the program, or a higher one.
    pub(super) fn is_current(&self) -> bool {
        self.revision >= Some(REVISION)
    }

    /// Returns whether tasks can start with what the node has, even if that is from an earlier release.
    pub(crate) fn works_for(&self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::HealthCheck => self.has_check,
            Purpose::Scheduler => self.revision.is_some() && self.has_image,
            Purpose::Backups => self.revision.is_some(),
            Purpose::Alerts => self.revision >= Some(alerts::FIRST_REVISION) && self.has_image,
        }
    }

    pub(super) fn needs_install(&self, purpose: Purpose) -> bool {
        let is_complete =
            self.works_for(purpose) && (self.is_linked || purpose != Purpose::HealthCheck);
        self.processor.is_some() && !(self.is_current() && is_complete)
    }
}

pub(super) fn compress_program(program: &[u8]) -> io::Result<Vec<u8>> {
    crate::gzip::compress(&[program], Compression::fast())
}

/// Installs a compressed program. Without one, it completes the installation of the node's own.
pub(super) async fn install_program(
    guest: &Guest,
    packed: &[u8],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let [revision, size] = [REVISION.to_string(), packed.len().to_string()];
    let install = Command::script(INSTALLING, format!("{INSTALL}{CREATE_IMAGE}"))
        .args([NODE_DIRECTORY, readiness::NODE_DIRECTORY, &revision, &size, EMPTY_IMAGE])
        .deadline(context.timeout)
        .as_root();
    let step = context.events.step(guest.machine(), INSTALLING);
    let installed = guest.run(&install.stdin(packed), context.cancel).await;
    step.end_with(installed.map(drop).map_err(|error| match error {
        GuestError::Failed { stderr, .. } => ClusterError::NodeProgram {
            problem: format!(
                "cannot install the node program on {}: {}",
                guest.machine(),
                stderr.trim()
            ),
            fix: format!(
                "check that {NODE_DIRECTORY} has free space and is not mounted with noexec, and that SKEP_NODE_PROGRAM \
                 names no other program"
            ),
        },
        error => error.into(),
    }))
}

/// Returns the compressed program of a machine, if it is current and for this processor.
pub(super) async fn download_program(
    guest: &Guest,
    processor: Processor,
    cancel: &CancellationToken,
) -> Result<Option<Vec<u8>>, ClusterError> {
    let found = Installation::inspect(guest, cancel).await?;
    if !found.is_current() || found.processor != Some(processor) {
        return Ok(None);
    }
    let read =
        Command::script("reading the node program", r#"gzip <"$1/skep-node""#).arg(NODE_DIRECTORY);
    let (writer, reader) = duplex(skep_data::volumes::BUFFER);
    let mut packed = Vec::new();
    // Beyond the limit, the command fails because its reader is gone.
    let collect = async { reader.take(MAX_PROGRAM).read_to_end(&mut packed).await };
    tokio::join!(guest.run_piped(&read, empty(), writer, cancel), collect).0?;
    Ok(Some(packed))
}

#[cfg(test)]
mod tests {
    use super::{Purpose::*, *};

    #[test]
    fn only_a_higher_revision_replaces_the_program() {
        let all = "health-program\nlinked\nimage";
        for (processor, revision, parts, expected) in [
            ("x86_64", REVISION.to_string(), all, [false; 3]),
            ("aarch64", (REVISION + 1).to_string(), all, [false; 3]),
            ("x86_64", (REVISION - 1).to_string(), all, [true; 3]),
            ("x86_64", String::new(), "health-program", [true; 3]),
            ("x86_64", REVISION.to_string(), "health-program\nimage", [true, false, false]),
            ("x86_64", REVISION.to_string(), "health-program\nlinked", [false, true, false]),
            ("riscv64", String::new(), "", [false; 3]),
        ] {
            let found = Installation::parse(&format!(
                "processor {processor}\nrevision {revision}\n{parts}"
            ));
            let needs =
                [HealthCheck, Scheduler, Backups].map(|purpose| found.needs_install(purpose));
            assert_eq!(needs, expected, "{found:?}");
        }
    }
}
