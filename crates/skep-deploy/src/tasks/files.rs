//! Copies files to and from a container, with the rules of `docker cp`. The image needs no program for that.

use std::{
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::stream;
use serde_json::json;
use skep_access::ClusterError;
use skep_context::scaled;
use skep_engine::EngineError;
use tokio::time::timeout;
use tokio_util::{
    io::{StreamReader, SyncIoBridge},
    sync::CancellationToken,
};

use super::{TaskContainer, exec::Exited};
use crate::tree::{Owner, Patterns, append_owned_entry, join_path, stream_archive, walk_tree};

const REMOVE_TIMEOUT: Duration = Duration::from_secs(60);

/// The size of an archive that is kept in memory.
const MAX_READ: usize = 64 << 20;

/// Limits the length of a command line.
const MAX_ARGUMENTS: usize = 500;

/// Returns the commands that remove absolute paths, each with its first path.
fn list_removals(paths: &[PathBuf]) -> Vec<(&Path, Vec<String>)> {
    let texts = Vec::from_iter(paths.iter().filter_map(|path| path.to_str()));
    let plain = texts.chunks(MAX_ARGUMENTS).map(|texts| {
        let words = ["rm", "-rf"].iter().chain(texts);
        (Path::new(texts[0]), words.map(ToString::to_string).collect())
    });
    // The API takes only UTF-8, so a shell decodes other names. The `x` keeps final line breaks.
    let escaped = paths.iter().filter(|path| path.to_str().is_none()).map(|path| {
        let bytes = path.as_os_str().as_encoded_bytes().iter();
        let octal = String::from_iter(bytes.map(|byte| format!("\\{byte:03o}")));
        let script = format!(r#"path=$(printf '{octal}x') && rm -rf "${{path%x}}""#);
        (path.as_path(), vec!["sh".into(), "-c".into(), script])
    });
    plain.chain(escaped).collect()
}

/// Returns the name that a source gets in an existing directory. For `DIRECTORY/.` it is empty: only the content is copied.
fn name_in_directory(source: &Path) -> &Path {
    Path::new(
        source
            .file_name()
            .filter(|_| !source.as_os_str().as_encoded_bytes().ends_with(b"/."))
            .unwrap_or_default(),
    )
}

/// Adds a file that only root can read to an archive that is unpacked at `/`.
pub(crate) fn append_private(
    archive: &mut tar::Builder<impl io::Write>,
    path: &str,
    content: &[u8],
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(content.len() as u64);
    archive.append_data(&mut header, path.trim_start_matches('/'), content)
}

impl TaskContainer {
    /// Copies a file or directory into `target` if that is a directory, else to that name.
    ///
    /// # Errors
    /// [`ClusterError::Local`], [`ClusterError::Engine`].
    pub async fn upload(
        &self,
        source: &Path,
        target: &str,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let real = source.canonicalize().map_err(ClusterError::of_file("read", source))?;
        let none = Patterns::default();
        let absolute = Path::new("/").join(target);
        let root = Owner::default();
        // Only a directory accepts an archive.
        let (directory, name) = match self.write_files(&absolute, Vec::new(), root, cancel).await {
            Ok(()) => (&*absolute, name_in_directory(source)),
            Err(error) if error.api().is_none() || target.ends_with('/') && !real.is_dir() => {
                return Err(error.into());
            }
            Err(_) => (
                absolute.parent().unwrap_or(&absolute),
                Path::new(absolute.file_name().unwrap_or_default()),
            ),
        };
        let files = walk_tree(&real, &none).map(|one| {
            one.map(|(relative, entry)| (entry.into_path(), join_path(name, &relative)))
        });
        let files =
            files.collect::<Result<_, _>>().map_err(ClusterError::of_file("read", source))?;
        Ok(self.write_files(directory, files, root, cancel).await?)
    }

    /// Copies single entries of this host, each to its name below `directory`.
    pub(crate) async fn write_files(
        &self,
        directory: &Path,
        files: Vec<(PathBuf, PathBuf)>,
        owner: Owner,
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        let archive = stream_archive(move |archive| {
            files.iter().try_for_each(|(path, name)| {
                match append_owned_entry(archive, path, name, owner) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                    appended => appended
                        .map_err(|error| io::Error::other(format!("{}: {error}", path.display()))),
                }
            })
        });
        self.node
            .engine
            .copy_to_container(&self.id, &directory.to_string_lossy(), archive, cancel)
            .await
    }

    /// Writes files that only root can read, each to its absolute path.
    pub(crate) async fn write_private(
        &self,
        files: Vec<(String, Vec<u8>)>,
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        let archive = stream_archive(move |archive| {
            files.iter().try_for_each(|(path, content)| append_private(archive, path, content))
        });
        self.node.engine.copy_to_container(&self.id, "/", archive, cancel).await
    }

    /// Returns the content of a small file; nothing if it does not exist.
    pub(crate) async fn read_file(
        &self,
        source: &str,
        cancel: &CancellationToken,
    ) -> Result<Vec<u8>, ClusterError> {
        let path = format!("/containers/{}/archive", self.id);
        let mut stream = match self.node.engine.get_stream(&path, &[("path", source)], cancel).await
        {
            Err(error) if matches!(error.api(), Some((404, _))) => return Ok(Vec::new()),
            stream => stream?,
        };
        let unreadable = ClusterError::of_file("read", Path::new(source));
        let mut bytes = Vec::new();
        while let Some(piece) = stream.next().await? {
            bytes.extend(piece);
            if bytes.len() > MAX_READ {
                return Err(unreadable(io::ErrorKind::FileTooLarge.into()));
            }
        }
        read_first_entry(&bytes).map_err(unreadable)
    }

    /// Removes absolute paths with the container's `rm`.
    pub(crate) async fn remove_files(
        &self,
        paths: &[PathBuf],
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        for (first, command) in list_removals(paths) {
            let removal = self.run_command(json!({"Cmd": command, "User": "0"}), cancel);
            let reason = match timeout(scaled(REMOVE_TIMEOUT), removal).await {
                Err(_) => "it has not ended".into(),
                Ok(exited) => match exited? {
                    Exited { code: 0, .. } => continue,
                    Exited { output, .. } => output,
                },
            };
            let text = format!("`rm` cannot remove {} in the container: {reason}", first.display());
            return Err(ClusterError::request(text));
        }
        Ok(())
    }

    /// Copies a file or directory of the container into `target` if that is a directory, else to that name.
    ///
    /// # Errors
    /// [`ClusterError::Local`], [`ClusterError::Engine`].
    pub async fn download(
        &self,
        source: &str,
        target: &Path,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let target = if target.is_dir() {
            join_path(target, name_in_directory(source.as_ref()))
        } else {
            target.to_owned()
        };
        let path = format!("/containers/{}/archive", self.id);
        let archive = self.node.engine.get_stream(&path, &[("path", source)], cancel).await?;
        let pieces = stream::try_unfold(archive, |mut archive| async {
            Ok::<_, io::Error>(
                archive.next().await.map_err(io::Error::other)?.map(|piece| (piece, archive)),
            )
        });
        let reader = SyncIoBridge::new(StreamReader::new(Box::pin(pieces)));
        let failed = ClusterError::of_file("write", &target);
        let name = name_in_directory(source.as_ref()).to_owned();
        let unpacked = tokio::task::spawn_blocking(move || unpack_as(reader, &name, &target)).await;
        unpacked.unwrap_or_else(|panic| Err(panic.into())).map_err(|error| {
            if cancel.is_cancelled() { ClusterError::Cancelled } else { failed(error) }
        })
    }
}

fn read_first_entry(archive: &[u8]) -> io::Result<Vec<u8>> {
    match tar::Archive::new(archive).entries()?.next() {
        Some(entry) => skep_read::to_end(entry?, MAX_READ as u64),
        None => Ok(Vec::new()),
    }
}

/// Unpacks the entry `name` as `target`. It is unpacked in an empty directory first, from which no path or link leads out.
fn unpack_as(archive: impl Read, name: &Path, target: &Path) -> io::Result<()> {
    let absolute = std::path::absolute(target)?;
    let staging =
        tempfile::tempdir_in(absolute.parent().filter(|_| !target.is_dir()).unwrap_or(&absolute))?;
    let root = staging.path().join("root");
    tar::Archive::new(archive).unpack(&root)?;
    merge_tree(&join_path(&root, name), &target.canonicalize().unwrap_or(absolute))
}

fn merge_tree(source: &Path, target: &Path) -> io::Result<()> {
    if ![source, target]
        .iter()
        .all(|path| path.symlink_metadata().is_ok_and(|found| found.is_dir()))
    {
        return fs::rename(source, target);
    }
    fs::read_dir(source)?.try_for_each(|entry| {
        entry.and_then(|entry| merge_tree(&entry.path(), &target.join(entry.file_name())))
    })
}
