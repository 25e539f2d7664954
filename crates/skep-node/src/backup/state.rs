//! Packs the files of a running manager.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write},
    path::{Path, PathBuf},
};

use anyhow::{Result, bail};
use flate2::{Compression, CrcWriter, write::GzEncoder};

const MAX_COPIES: usize = 50;

/// Writes `certificates` and `raft` of a directory as a compressed archive. The files are first copied to the path `copy`,
/// because each segment of the Raft log has 64 MB, and the manager would change them during the compression.
///
/// # Errors
/// If the files cannot be read, or keep changing.
pub fn pack_state(directory: &Path, copy: &Path, output: impl Write) -> Result<()> {
    let mut obstacle = "the state has changed".to_owned();
    for _ in 0..MAX_COPIES {
        match copy_files(directory, File::create(copy)?) {
            Ok(true) => {
                let mut packed = GzEncoder::new(output, Compression::fast());
                io::copy(&mut skep_read::open(copy)?, &mut packed)?;
                return Ok(packed.finish()?.flush()?);
            }
            Ok(false) => {}
            // The manager removes old segments and snapshots.
            Err(error) if error.kind() == io::ErrorKind::NotFound => obstacle = error.to_string(),
            Err(error) => return Err(error.into()),
        }
    }
    bail!("{obstacle} during each of {MAX_COPIES} copies")
}

/// Returns whether the copy is whole, which it is if it still equals the original afterwards.
fn copy_files(root: &Path, copy: impl Write) -> io::Result<bool> {
    Ok(write_archive(root, copy)? == write_archive(root, io::sink())?)
}

/// Returns the checksum of the archive.
fn write_archive(root: &Path, output: impl Write) -> io::Result<u32> {
    let mut paths = Vec::new();
    for directory in ["certificates", "raft"] {
        list_files(root, Path::new(directory), &mut paths)?;
    }
    paths.sort();
    let mut archive = tar::Builder::new(CrcWriter::new(output));
    for path in paths {
        let file = skep_read::open(root.join(&path))?;
        let size = file.metadata()?.len();
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o600);
        header.set_size(size);
        archive.append_data(&mut header, path, file.take(size))?;
    }
    Ok(archive.into_inner()?.crc().sum())
}

fn list_files(root: &Path, directory: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(root.join(directory))? {
        let entry = entry?;
        let path = directory.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            list_files(root, &path, found)?;
        } else if path.extension().is_none_or(|extension| extension != "tmp") {
            found.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_state(root: &Path) {
        for path in
            ["certificates/swarm-node.key", "raft/wal/0.wal", "raft/wal/0.tmp", "worker/tasks.db"]
        {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
    }

    #[test]
    fn only_the_keys_and_the_log_are_packed() {
        let root = tempfile::tempdir().unwrap();
        let copy = root.path().join("copy");
        assert!(pack_state(root.path(), &copy, io::sink()).is_err());
        write_state(root.path());
        let mut packed = Vec::new();
        pack_state(root.path(), &copy, &mut packed).unwrap();
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&packed[..]));
        let paths = archive
            .entries()
            .unwrap()
            .map(|one| one.unwrap().path().unwrap().display().to_string());
        assert_eq!(Vec::from_iter(paths), ["certificates/swarm-node.key", "raft/wal/0.wal"]);
    }

    /// Changes a file once the copy has passed it.
    struct Manager(PathBuf);

    impl Write for Manager {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if bytes.starts_with(b"raft/") {
                fs::write(&self.0, "y")?;
            }
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_copy_is_not_whole_if_a_file_has_changed_meanwhile() {
        let root = tempfile::tempdir().unwrap();
        write_state(root.path());
        let key = root.path().join("certificates/swarm-node.key");
        assert!(!copy_files(root.path(), Manager(key)).unwrap());
        assert!(copy_files(root.path(), io::sink()).unwrap());
    }
}
