//! The identity that a new cluster file gives its project.

use std::path::Path;

use skep_access::{Cluster, ClusterError, Home};
use skep_deploy::{images::short_digest, ownership::find_project_of_file};

use crate::{
    ClusterFile,
    discover::name_after,
    file::{Editor, FileError},
    origin::locate,
};

/// Adds `project` and `secret-recipients` to the text of a new file at `path`.
/// `entropy` must differ from call to call.
///
/// # Errors
/// [`ClusterError::Local`]; [`ClusterError::Request`] for invalid TOML.
pub fn add_project_keys(
    text: &str,
    path: &Path,
    home: Option<&Home>,
    entropy: &str,
) -> Result<String, ClusterError> {
    let path = locate(path)?;
    let directory = path.parent().unwrap_or(&path);
    let known = find_beside(directory).or_else(|| find_deployed(home?, &path));
    let new = || {
        format!(
            "{}-{}",
            name_after(directory),
            &short_digest(format!("{}{entropy}", path.display()))[..8]
        )
    };
    let recipients = format!("{}.recipients", path.file_stem().unwrap_or_default().display());
    let invalid = |error: FileError| ClusterError::request(error.to_string());
    let mut editor = Editor::parse(text).map_err(invalid)?;
    editor.set(&["project"], known.unwrap_or_else(new)).map_err(invalid)?;
    editor.set(&["secret-recipients"], recipients).map_err(invalid)?;
    Ok(editor.to_string())
}

/// The files of one directory are environments of one project.
fn find_beside(directory: &Path) -> Option<String> {
    let names = Vec::from_iter(directory.read_dir().ok()?.flatten().map(|entry| entry.file_name()));
    let mut names = Vec::from_iter(names.iter().filter_map(|name| name.to_str()));
    names.sort_unstable();
    names.retain(|name| name.starts_with("skep.") && name.ends_with(".toml"));
    names
        .iter()
        .find_map(|name| Some(ClusterFile::read(directory.join(name)).ok()?.project()?.to_owned()))
}

/// A file that is written again keeps the stacks that the earlier one has deployed.
fn find_deployed(home: &Home, path: &Path) -> Option<String> {
    home.list_stores().ok()?.iter().find_map(|store| {
        let names = store.clusters().ok()?;
        names.iter().find_map(|name| find_project_of_file(&Cluster::open(store, name).ok()?, path))
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{describe_hosts, file::STARTER};

    #[test]
    fn the_files_of_a_directory_share_an_identity_that_no_other_has() {
        let root = tempfile::tempdir().unwrap();
        let create = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, add_project_keys(text, &path, None, "").unwrap()).unwrap();
            ClusterFile::read(path).unwrap().project().unwrap().to_owned()
        };
        let hosts =
            describe_hosts(root.path(), &"prod".parse().unwrap(), &["web1".parse().unwrap()]);
        let first = create("a/shop/skep.toml", STARTER);
        assert!(first.starts_with("shop-"), "{first}");
        assert_eq!(create("a/shop/skep.prod.toml", &hosts), first);
        assert_ne!(create("b/shop/skep.prod.toml", &hosts), first);
    }
}
