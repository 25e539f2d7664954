//! Copies files to and from a container, with the rules of `docker cp`. The image needs no program for that.

use std::{
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
};

use futures_util::stream;
use serde_json::{Value, json};
use skep_access::ClusterError;
use skep_engine::EngineError;
use tokio_util::{
    io::{StreamReader, SyncIoBridge},
    sync::CancellationToken,
};

use super::TaskContainer;
use crate::tree::{Patterns, append_entry, join_path, stream_archive, walk_tree};

/// Returns the name that a source gets in an existing directory. For `DIRECTORY/.` it is empty: only the content is copied.
fn name_in_directory(source: &Path) -> &Path {
    Path::new(
        source
            .file_name()
            .filter(|_| !source.as_os_str().as_encoded_bytes().ends_with(b"/."))
            .unwrap_or_default(),
    )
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
        // Only a directory accepts an archive.
        let (directory, name) = match self.write_files(&absolute, Vec::new(), cancel).await {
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
        Ok(self.write_files(directory, files, cancel).await?)
    }

    /// Copies single entries of this host, each to its name below `directory`.
    pub(crate) async fn write_files(
        &self,
        directory: &Path,
        files: Vec<(PathBuf, PathBuf)>,
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        let archive = stream_archive(move |archive| {
            files.iter().try_for_each(|(path, name)| match append_entry(archive, path, name) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                appended => appended
                    .map_err(|error| io::Error::other(format!("{}: {error}", path.display()))),
            })
        });
        self.node
            .engine
            .copy_to_container(&self.id, &directory.to_string_lossy(), archive, cancel)
            .await
    }

    /// Removes absolute paths with the container's `rm`.
    pub(crate) async fn remove_files(
        &self,
        paths: &[PathBuf],
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let engine = &self.node.engine;
        for paths in paths.chunks(500) {
            let command: Vec<_> = ["rm".into(), "-rf".into()]
                .into_iter()
                .chain(paths.iter().map(|path| path.to_string_lossy()))
                .collect();
            // The response ends with the command only if a stream is attached.
            let request = json!({"Cmd": command, "User": "0", "AttachStdout": true});
            let exec = engine
                .post_json(&format!("/containers/{}/exec", self.id), &[], &request, cancel)
                .await?;
            let exec = format!("/exec/{}", exec["Id"].as_str().unwrap_or_default());
            let started = engine.post_json(&format!("{exec}/start"), &[], &json!({}), cancel).await;
            if engine.get_json::<Value>(&format!("{exec}/json"), &[], cancel).await?["ExitCode"]
                != 0
                || started.is_err()
            {
                return Err(ClusterError::request(format!(
                    "`rm` cannot remove {} in the container",
                    paths[0].display()
                )));
            }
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
