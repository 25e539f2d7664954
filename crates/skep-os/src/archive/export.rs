//! Writes an archive.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use fs_err as fs;
use skep_model::{Events, event::Span};
use skep_process::Program;
use tokio_util::sync::CancellationToken;

use super::{File, Kind, MANIFEST, Manifest, SCHEMA};
use crate::{
    Builder, OsError,
    builder::end_step,
    definition::REVISION,
    pack::run_tool,
    preflight::{self, Tool, ZSTD},
    seed, vm,
};

/// Reads files of a squashfs.
const UNSQUASHFS: Tool = Tool { name: "unsquashfs", package: "squashfs-tools" };

/// dpkg's list of packages, in a root file system.
const STATUS: &str = "var/lib/dpkg/status";

/// The longest list of packages, in bytes; one of 200 packages has 200 kB.
const LONGEST_STATUS: u64 = 64 << 20;

/// Compresses standard input, the file `$1` and `$2` zeroes, `$3` bytes in all, to the file `$4`. The other arguments
/// are the compressor, which fails if the input has another size. This detects errors of reading the file.
const COMPRESS: &str = "large=$1 zeroes=$2 size=$3 to=$4; shift 4
{ cat && cat \"$large\" && head -c \"$zeroes\" /dev/zero; } | \"$@\" --stream-size=\"$size\" -o \"$to\"";

/// The compressor's options. Higher levels take several times as long to save a few MB. The result does not depend on
/// the number of threads.
const OPTIONS: [&str; 5] = ["-q", "-f", "-9", "-T0", "--long=26"];

/// The timeout for compressing.
const COMPRESS_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// An exported archive.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exported {
    /// The sha256 of the archive, in hex.
    pub sha256: String,
    /// Its size, in bytes.
    pub size: u64,
}

/// The content of an archive.
struct Content {
    /// Complete except for the list of files.
    manifest: Manifest,
    /// The directory of the files.
    directory: PathBuf,
}

impl Builder {
    /// Writes the guest system to the file `to` as one archive, and builds it first if it is missing.
    ///
    /// # Errors
    /// As [`Builder::ensure`], [`Builder::ensure_vm`] and [`Builder::ensure_iso`]; [`OsError::Program`], [`OsError::Io`].
    pub async fn export(
        &self,
        kind: Kind,
        to: &Path,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Exported, OsError> {
        let tools = [ZSTD, UNSQUASHFS].map(Tool::installed);
        let needed = if kind == Kind::Vm { &tools[..] } else { &tools[..1] };
        if let Some(check) = preflight::first_failure(needed.to_vec()) {
            return Err(OsError::Preflight(check));
        }
        let content = match kind {
            Kind::Container => self.content(events, cancel).await?,
            Kind::Vm => self.vm_content(events, cancel).await?,
            Kind::Iso => Box::pin(self.iso_content(events, cancel)).await?,
        };
        let span = events.step("", format!("exporting the guest system to {}", to.display()));
        let written = Box::pin(write_archive(content, to, &span, cancel)).await;
        end_step(span, written)
    }

    async fn content(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Content, OsError> {
        let image = self.ensure(events, cancel).await?;
        let manifest = Manifest {
            schema: SCHEMA,
            kind: Kind::Container,
            revision: manifest_revision(self.earlier.rootfs.as_ref()),
            digest: image.digest,
            release: image.release,
            architecture: image.architecture,
            engine: image.engine,
            kernel: None,
            files: Vec::new(),
            packages: parse_packages(
                &read_dpkg_status(&image.rootfs).map_err(OsError::io("read", &image.rootfs))?,
            ),
        };
        Ok(Content { manifest, directory: parent_dir(&image.rootfs) })
    }

    async fn vm_content(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Content, OsError> {
        let image = self.ensure_vm(events, cancel).await?;
        let program = Program::new(UNSQUASHFS.path()).arg("-cat").arg(&image.base).arg(STATUS);
        let status = run_tool(UNSQUASHFS, program, cancel).await?.text();
        let manifest = Manifest {
            schema: SCHEMA,
            kind: Kind::Vm,
            revision: manifest_revision(self.earlier.vm.as_ref()),
            digest: image.digest,
            release: image.release,
            architecture: image.architecture,
            engine: image.engine,
            kernel: Some(image.kernel_release),
            files: Vec::new(),
            packages: parse_packages(&status),
        };
        Ok(Content { manifest, directory: parent_dir(&image.base) })
    }

    async fn iso_content(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Content, OsError> {
        let image = self.ensure_iso(events, cancel).await?;
        // The packages are those of the root file system, which is much easier to read than the ISO.
        let manifest = Manifest {
            kind: Kind::Iso,
            digest: image.digest,
            release: image.release,
            engine: image.engine,
            kernel: Some(image.kernel_release),
            ..self.content(events, cancel).await?.manifest
        };
        Ok(Content { manifest, directory: parent_dir(&image.iso) })
    }
}

/// Writes the archive to a temporary file next to `to` first, so that `to` is never incomplete.
async fn write_archive(
    content: Content,
    to: &Path,
    span: &Span,
    cancel: &CancellationToken,
) -> Result<Exported, OsError> {
    let Content { mut manifest, directory } = content;
    let names = manifest.kind.files();
    span.progress("reading its files");
    let paths: Vec<_> = names.iter().map(|name| directory.join(name)).collect();
    for (name, path) in names.iter().zip(&paths) {
        let size = fs::metadata(path).map_err(OsError::io("read", path))?.len();
        let sha256 = hash_file(path.clone()).await?;
        manifest.files.push(File { name: (*name).to_owned(), size, sha256 });
    }
    let (start, zeroes) = archive_head(&manifest, &paths)?;
    let large = &paths[paths.len() - 1];
    let last = manifest.files.last().map_or(0, |file| file.size);
    let size = start.len() as u64 + last + zeroes;

    span.progress("compressing");
    let beside = match to.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let partial = tempfile::Builder::new().prefix(".skep-export-").tempfile_in(beside);
    let partial = partial.map_err(OsError::io("write", to))?.into_temp_path();
    let program = Program::new("sh")
        .args(["-c", COMPRESS, "sh"])
        .arg(large)
        .args([zeroes, size].map(|number| number.to_string()))
        .arg(&partial)
        .arg(ZSTD.path())
        .args(OPTIONS)
        .stdin(start)
        .deadline(COMPRESS_TIMEOUT);
    run_tool(ZSTD, program, cancel).await?;
    let size = fs::metadata(&partial).map_err(OsError::io("read", to))?.len();
    let sha256 = hash_file(partial.to_path_buf()).await?;
    partial.persist(to).map_err(|error| OsError::io("write", to)(error.error))?;
    Ok(Exported { sha256, size })
}

/// Returns the archive up to the content of its last file, and the number of zeroes that follow it: a tar pads files to
/// blocks of 512 bytes, and ends with two empty blocks.
fn archive_head(manifest: &Manifest, paths: &[PathBuf]) -> Result<(Vec<u8>, u64), OsError> {
    const BLOCK: u64 = 512;
    const END: u64 = 2 * BLOCK;
    let mut tar = tar::Builder::new(Vec::new());
    let regular = tar::EntryType::Regular;
    let text = serde_json::to_vec_pretty(manifest).expect("a manifest has only texts and numbers");
    seed::append_entry(&mut tar, MANIFEST, regular, 0o644, &text, 0);
    let Some(((last, small), paths)) = manifest.files.split_last().zip(Some(paths)) else {
        return Ok((seed::finish_archive(tar), 0));
    };
    for (file, path) in small.iter().zip(paths) {
        let content = skep_read::bytes(path, file.size).map_err(OsError::io("read", path))?;
        seed::append_entry(&mut tar, &file.name, regular, 0o644, &content, 0);
    }
    let mut bytes = seed::finish_archive(tar);
    bytes.truncate(bytes.len() - END as usize);
    let mut header = tar::Header::new_gnu();
    header.set_path(&last.name).map_err(OsError::io("write", &last.name))?;
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(last.size);
    header.set_cksum();
    bytes.extend(header.as_bytes());
    Ok((bytes, last.size.next_multiple_of(BLOCK) - last.size + END))
}

/// Returns the SHA-256 of a file. Reads it on a separate thread, because that takes a second.
async fn hash_file(path: PathBuf) -> Result<String, OsError> {
    let work = tokio::task::spawn_blocking(move || vm::hash_file(&path));
    // The task ends early only with the runtime.
    work.await.unwrap_or(Err(OsError::Cancelled))
}

/// Returns the revision for a manifest. That of an `earlier` guest system is not recorded, and any lower one has the
/// same effect.
fn manifest_revision(earlier: Option<&String>) -> u32 {
    if earlier.is_some() { 0 } else { REVISION }
}

fn parent_dir(path: &Path) -> PathBuf {
    path.parent().map_or_else(PathBuf::new, Path::to_owned)
}

/// Returns dpkg's list of packages in a root file system.
fn read_dpkg_status(rootfs: &Path) -> io::Result<String> {
    let mut archive = tar::Archive::new(skep_read::open(rootfs)?);
    for entry in archive.entries_with_seek()? {
        let entry = entry?;
        if entry.path()?.strip_prefix(".").unwrap_or(&entry.path()?) == Path::new(STATUS) {
            return skep_read::utf8(skep_read::to_end(entry, LONGEST_STATUS)?);
        }
    }
    Ok(String::new())
}

/// Returns the installed packages with their versions, from deb-control(5) paragraphs.
fn parse_packages(status: &str) -> BTreeMap<String, String> {
    let package = |paragraph: &str| {
        let field = |name: &str| {
            let mut lines = paragraph.lines().filter_map(|line| line.strip_prefix(name));
            lines.next().map(|value| value.trim().to_owned())
        };
        let installed = field("Status:")?.ends_with(" installed");
        installed.then_some((field("Package:")?, field("Version:")?))
    };
    status.split("\n\n").filter_map(package).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_installed_packages_are_listed() {
        let status = "Package: bees\nStatus: install ok installed\nVersion: 1:2.0-1\n\n\
            Package: wasps\nStatus: deinstall ok config-files\nVersion: 3\n";
        assert_eq!(parse_packages(status), BTreeMap::from([("bees".into(), "1:2.0-1".into())]));
    }
}
