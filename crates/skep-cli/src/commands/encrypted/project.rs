//! Chooses the recipients of an encrypted file.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use skep_cluster::file::{ClusterFile, resolve_path, secrets::Recipients};
use skep_service::stack::has_encrypted_name;

use crate::{args::file::FileSelection, context::Context, failure::Failure};

/// The selected cluster file, and the encrypted files of all clusters in its directory.
pub(super) struct Project {
    pub(super) file: ClusterFile,
    /// The list of the selected file.
    pub(super) recipients: Recipients,
    /// The encrypted files, by the path of their list.
    groups: BTreeMap<PathBuf, BTreeSet<PathBuf>>,
    /// Whether the user has named the cluster or its file.
    is_named: bool,
}

impl Project {
    pub(super) fn open(context: &Context, which: &FileSelection) -> Result<Self, Failure> {
        let file = context.selection.require_file(which.file.as_deref())?.file;
        let path = file.path().display();
        // A misspelled name selects `skep.toml`, whose recipients are those of development.
        if let (None, Some(name), Some(own)) =
            (&which.file, &context.global.name, &file.content().name)
            && name != own
        {
            return Err(Failure::usage(format!("{path} describes cluster {own}, not {name}"))
                .with_fix("correct the name, or select the cluster file with --file"));
        }
        let Some(list) = file.secret_recipients() else {
            let stem = file.path().file_stem().unwrap_or_default().display();
            return Err(Failure::usage(format!("{path} has no `secret-recipients`")).with_fix(format!(
                "add `secret-recipients = \"{stem}.recipients\"` at its top, or select another cluster with --name"
            )));
        };
        Ok(Self {
            recipients: Recipients::read(&resolve_path(&list))?,
            groups: file.group_encrypted_files(context.selection.user().variables)?,
            is_named: which.file.is_some() || context.global.name.is_some(),
            file,
        })
    }

    /// Returns the lists of the clusters that use a file, so that a forgotten `--name` cannot give a secret of production to
    /// the recipients of development. The selected cluster only decides for a file that no cluster uses.
    pub(super) fn choose_recipients(&self, path: &Path) -> Result<Vec<Recipients>, Failure> {
        let shown = show_path(path);
        let resolved = resolve_path(path);
        let own = self.recipients.path();
        let using = self.groups.iter().filter(|(_, files)| files.contains(&resolved));
        let mut paths = Vec::from_iter(using.map(|(list, _)| list.as_path()));
        if paths.is_empty() {
            if !has_encrypted_name(path) {
                return Err(Failure::usage(format!("the name {shown} does not end in .age"))
                    .with_fix(format!(
                        "to encrypt a plain file, run `skep secret encrypt {shown}.age <{shown}`"
                    )));
            }
            if !self.is_named && self.groups.keys().any(|list| list != own && list.exists()) {
                return Err(Failure::usage(format!(
                    "no stack uses {shown}, so its recipients are unknown"
                ))
                .with_fix("select its cluster with --name, or its cluster file with --file"));
            }
            paths.push(own);
        }
        let read = |path: &&Path| {
            if *path == own { Ok(self.recipients.clone()) } else { Recipients::read(path) }
        };
        let mut lists = paths.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        lists.retain(|list| !list.list().is_empty());
        if lists.is_empty() {
            let option = match paths.contains(&own) {
                true => format!("--file {}", self.file.path().display()),
                false => "--name CLUSTER".to_owned(),
            };
            return Err(Failure::usage(format!("{shown} has no recipients yet")).with_fix(format!(
                "add your public key: `skep secret recipients {option} --add ~/.ssh/id_ed25519.pub`"
            )));
        }
        // Keys that age cannot combine must be reported before the user edits the file.
        Recipients::encrypt(&lists, &[])?;
        Ok(lists)
    }
}

/// Returns a path for messages, without the current directory.
pub(super) fn show_path(path: &Path) -> String {
    path.strip_prefix(resolve_path(Path::new("."))).unwrap_or(path).display().to_string()
}
