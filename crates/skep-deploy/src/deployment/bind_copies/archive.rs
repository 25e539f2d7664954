//! The archive of a bound file or directory, with a digest that is the same in every checkout.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
};

use sha2::{Digest as _, Sha256};
use skep_access::ClusterError;

use crate::{
    images::short_digest,
    tree::{Patterns, join_path, walk_tree},
};

/// The name of the archive's root.
pub(super) const CONTENT: &str = "content";

/// The archive is kept in memory, and read at each plan.
const MAX_BYTES: u64 = 50 << 20;

/// Returns the archive and its digest. Of the permissions only the right to execute counts, as in git.
pub(super) fn pack_tree(root: &Path) -> Result<(Vec<u8>, String), ClusterError> {
    let real = root.canonicalize().map_err(ClusterError::of_file("read", root))?;
    let mut archive = tar::Builder::new(Vec::new());
    let mut digest = Sha256::new();
    for entry in walk_tree(&real, &Patterns::default()) {
        let (relative, entry) = entry.map_err(ClusterError::of_file("read", root))?;
        let path = entry.path();
        let found = fs::symlink_metadata(path).map_err(ClusterError::of_file("read", path))?;
        if archive.get_ref().len() as u64 + found.len() > MAX_BYTES {
            let text = format!(
                "{} exceeds the limit of {} MB for a copied bind",
                root.display(),
                MAX_BYTES >> 20
            );
            return Err(ClusterError::refusal(text, "copy the files into the image instead"));
        }
        let name = join_path(CONTENT.as_ref(), &relative);
        append_entry(&mut archive, &mut digest, path, &name, &found)
            .map_err(ClusterError::of_file("read", path))?;
    }
    let bytes = archive.into_inner().map_err(ClusterError::of_file("read", root))?;
    Ok((bytes, short_digest(digest.finalize())))
}

/// Omits sockets, pipes and devices, which cannot be copied.
fn append_entry(
    archive: &mut tar::Builder<Vec<u8>>,
    digest: &mut Sha256,
    path: &Path,
    name: &Path,
    found: &fs::Metadata,
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_metadata_in_mode(found, tar::HeaderMode::Deterministic);
    let mode = if found.permissions().mode() & 0o100 == 0 { 0o644 } else { 0o755 };
    header.set_mode(mode);
    // Web servers derive their cache headers from it.
    header.set_mtime(found.mtime().try_into().unwrap_or_default());
    let (kind, content) = if found.is_symlink() {
        let target = fs::read_link(path)?;
        archive.append_link(&mut header, name, &target)?;
        ("link", target.into_os_string().into_encoded_bytes())
    } else if found.is_dir() {
        archive.append_data(&mut header, name, io::empty())?;
        ("directory", Vec::new())
    } else if found.is_file() {
        let content = skep_read::bytes(path, MAX_BYTES)?;
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, &content[..])?;
        ("file", content)
    } else {
        return Ok(());
    };
    digest.update(name.as_os_str().as_encoded_bytes());
    digest.update(format!("\0{kind} {mode:o} {}\0", content.len()));
    digest.update(content);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_follows_the_content_and_not_the_checkout() {
        let digest = |change: &dyn Fn(&Path)| {
            let root = tempfile::tempdir().unwrap();
            fs::write(root.path().join("a b é"), "one").unwrap();
            change(root.path());
            pack_tree(root.path()).unwrap().1
        };
        let chmod = |root: &Path, mode| {
            fs::set_permissions(root.join("a b é"), fs::Permissions::from_mode(mode)).unwrap();
        };
        let first = digest(&|_| {});
        assert_eq!(digest(&|root| chmod(root, 0o600)), first);
        let others = [
            digest(&|root| chmod(root, 0o700)),
            digest(&|root| fs::write(root.join("a b é"), "two").unwrap()),
            digest(&|root| fs::write(root.join("empty"), "").unwrap()),
            digest(&|root| fs::create_dir(root.join("empty")).unwrap()),
            digest(&|root| std::os::unix::fs::symlink("/", root.join("empty")).unwrap()),
            first,
        ];
        assert_eq!(std::collections::BTreeSet::from_iter(&others).len(), others.len());
    }

    #[test]
    fn a_large_bind_is_refused_before_it_is_read() {
        let root = tempfile::tempdir().unwrap();
        fs::File::create(root.path().join("video")).unwrap().set_len(1 << 40).unwrap();
        let error = pack_tree(root.path()).unwrap_err().to_string();
        assert!(error.contains("exceeds the limit of 50 MB"), "{error}");
    }
}
