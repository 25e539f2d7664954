//! The archive and the checksums of a release. macOS has neither GNU tar nor `sha256sum`.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    time::Duration,
};

use anyhow::{Context as _, Result};
use sha2::{Digest as _, Sha256};
use skep_process::Program;
use tar::{Builder, EntryType, Header};

use crate::run::Work;

const COMPRESS_TIMEOUT: Duration = Duration::from_secs(300);

/// Packs the staged directory as `skep-VERSION-TARGET.tar.gz`.
pub(super) async fn pack(work: &Work, staged: &Path, target: &str, date: u64) -> Result<()> {
    let name = format!("skep-{}-{target}", env!("CARGO_PKG_VERSION"));
    let file = work.target().join("dist").join(format!("{name}.tar"));
    let write_tar = || {
        let mut tar = Builder::new(File::create(&file)?);
        append_tree(&mut tar, staged, Path::new(&name), date)?;
        tar.finish()
    };
    write_tar().with_context(|| format!("cannot write {}", file.display()))?;
    work.shown(Program::new("gzip").arg("-n").arg(&file), COMPRESS_TIMEOUT, |_| {}).await
}

/// Appends files sorted, with a fixed owner and date, so that builds are reproducible.
fn append_tree(
    tar: &mut Builder<impl io::Write>,
    path: &Path,
    name: &Path,
    date: u64,
) -> io::Result<()> {
    let metadata = fs::metadata(path)?;
    let mut header = Header::new_gnu();
    header.set_mode(if metadata.permissions().mode() & 0o100 == 0 { 0o644 } else { 0o755 });
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(date);
    if metadata.is_file() {
        header.set_size(metadata.len());
        return tar.append_data(&mut header, name, File::open(path)?);
    }
    header.set_entry_type(EntryType::Directory);
    header.set_size(0);
    tar.append_data(&mut header, name, io::empty())?;
    let entries = fs::read_dir(path)?.map(|entry| Ok(entry?.file_name()));
    let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
    entries.sort();
    entries
        .iter()
        .try_for_each(|entry| append_tree(tar, &path.join(entry), &name.join(entry), date))
}

/// Returns a file's line of `SHA256SUMS`.
pub(super) fn compute_checksum(directory: &Path, name: &str) -> Result<String> {
    let path = directory.join(name);
    let context = || format!("cannot read {}", path.display());
    let mut file = File::open(&path).with_context(context)?;
    let (mut hash, mut buffer) = (Sha256::new(), vec![0; 1 << 20]);
    while let read @ 1.. = file.read(&mut buffer).with_context(context)? {
        hash.update(&buffer[..read]);
    }
    let digest: String = hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(format!("{digest}  {name}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tar_and_sha256sum_accept_what_is_written() {
        let home = tempfile::tempdir().unwrap();
        let staged = home.path().join("staged");
        fs::create_dir_all(staged.join("bin")).unwrap();
        fs::write(staged.join("notes"), "bees").unwrap();
        fs::write(staged.join("bin/skep"), "program").unwrap();
        fs::set_permissions(staged.join("bin/skep"), fs::Permissions::from_mode(0o700)).unwrap();
        let mut tar = Builder::new(Vec::new());
        append_tree(&mut tar, &staged, Path::new("top"), 86_400).unwrap();
        fs::write(home.path().join("a.tar"), tar.into_inner().unwrap()).unwrap();

        let script = "sha256sum --check --quiet && TZ=UTC tar -tvf a.tar | tr -s ' '";
        let sum = compute_checksum(home.path(), "a.tar").unwrap();
        let check = Program::new("sh").args(["-c", script]).stdin(sum).directory(home.path());
        let (_, listed) = Work::new().unwrap().ask(check).await.unwrap();
        let expected = "drwxr-xr-x 0/0 0 1970-01-02 00:00 top\n\
                        drwxr-xr-x 0/0 0 1970-01-02 00:00 top/bin\n\
                        -rwxr-xr-x 0/0 7 1970-01-02 00:00 top/bin/skep\n\
                        -rw-r--r-- 0/0 4 1970-01-02 00:00 top/notes";
        assert_eq!(listed.text(), expected);
    }
}
