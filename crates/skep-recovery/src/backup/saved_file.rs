//! Reads the dumps and the volumes of a backup file.

use std::path::PathBuf;

use skep_access::{ClusterError, error::RecoveryError};
use skep_data::volumes::{BUFFER, VolumeFiles};
use tokio::io::{DuplexStream, duplex, sink};
use tokio_util::sync::CancellationToken;

use super::{
    BackupKey,
    file::{MANIFEST, Reader, STATE},
    manifest::{Manifest, name_dump_directory, name_volume_directory},
};

/// A file whose checksum was correct.
#[derive(Debug, Clone)]
pub(crate) struct SavedFile {
    pub(super) path: PathBuf,
    pub(super) key: BackupKey,
    /// As the file has it.
    pub(super) manifest: Manifest,
}

impl SavedFile {
    /// Returns the directories of pieces, in the order of the file.
    fn list_directories(&self) -> Vec<String> {
        let dumps = self.manifest.dumps.iter().map(|dump| name_dump_directory(&dump.service));
        let copied = self.manifest.volumes.iter().filter(|volume| !volume.dumped);
        dumps.chain(copied.map(|one| name_volume_directory(&one.node, &one.name))).collect()
    }

    /// Opens the file again.
    pub(super) async fn open(&self) -> Result<Pieces, ClusterError> {
        let mut reader = Reader::open(&self.path, &self.key);
        if Manifest::parse(&reader.read_entry(MANIFEST).await?, &self.path)? != self.manifest {
            let reason = "it was replaced meanwhile".into();
            return Err(RecoveryError::DamagedBackup { path: self.path.clone(), reason }.into());
        }
        reader.read_entry(STATE).await?;
        Ok(Pieces { reader, remaining: self.list_directories().into_iter() })
    }

    /// Returns whether it has the data of a service as files, besides the dump.
    pub(super) fn has_files_of(&self, service: &str) -> bool {
        self.manifest.dumps.iter().any(|dump| dump.service == service && dump.is_addition)
    }

    pub(super) async fn write_dump(
        &self,
        service: &str,
        output: DuplexStream,
    ) -> Result<(), ClusterError> {
        self.open().await?.copy(&name_dump_directory(service), output).await
    }

    /// Unpacks one volume of a node. Returns `false` if the file lacks its files.
    pub(super) async fn stage_volume(
        &self,
        node: &str,
        name: &str,
        files: &VolumeFiles,
        cancel: &CancellationToken,
    ) -> Result<bool, ClusterError> {
        if !self.list_directories().contains(&name_volume_directory(node, name)) {
            return Ok(false);
        }
        self.open().await?.stage_volume(node, name, files, cancel).await.map(|()| true)
    }
}

/// The dumps and volumes of a file that have not been read yet.
pub(super) struct Pieces {
    reader: Reader,
    remaining: std::vec::IntoIter<String>,
}

impl Pieces {
    /// Skips to a directory, and writes its pieces.
    async fn copy(&mut self, directory: &str, output: DuplexStream) -> Result<(), ClusterError> {
        while let Some(other) = self.remaining.next().filter(|other| other != directory) {
            self.reader.copy_pieces(&other, sink()).await?;
        }
        self.reader.copy_pieces(directory, output).await
    }

    pub(super) async fn stage_volume(
        &mut self,
        node: &str,
        name: &str,
        files: &VolumeFiles,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let (output, input) = duplex(BUFFER);
        let directory = name_volume_directory(node, name);
        let stage = async { Ok(files.stage(input, "", cancel).await?) };
        tokio::try_join!(self.copy(&directory, output), stage).map(drop)
    }

    /// Reads the rest, and compares the checksum.
    pub(super) async fn finish(self) -> Result<(), ClusterError> {
        self.reader.finish().await
    }
}
