//! The encrypted files of a cluster file, and the lists of recipients that belong to them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use skep_access::ClusterError;

use super::{ClusterFile, parent_directory};
use crate::{
    secrets::{Keyring, SecretAccess},
    user::UserEnvironment,
};

impl ClusterFile {
    /// Decrypts with these keys, which the caller can unlock, instead of reading the user's keys again.
    #[doc(hidden)]
    #[must_use]
    pub fn with_keyring(mut self, keyring: Keyring) -> Self {
        self.keyring = Some(keyring);
        self
    }

    /// Returns the path of `secret-recipients`. Without that key, no file is decrypted.
    pub fn secret_recipients(&self) -> Option<PathBuf> {
        Some(self.directory().join(self.document.secret_recipients.as_ref()?))
    }

    /// Returns the [resolved](resolve_path) paths of the encrypted files that the stacks and the backups name. Needs no key.
    ///
    /// # Errors
    /// If a Compose file is unreadable or invalid.
    #[doc(hidden)]
    pub fn list_encrypted_files(
        &self,
        variables: &BTreeMap<String, String>,
    ) -> Result<BTreeSet<PathBuf>, ClusterError> {
        let mut files =
            BTreeSet::from_iter(self.list_encrypted_logins().map(|path| resolve_path(&path)));
        for (name, stack) in &self.document.stack {
            let named = self.read_input(stack, variables)?.list_encrypted_files(Some(name))?;
            files.extend(named.iter().map(|path| resolve_path(path)));
        }
        Ok(files)
    }

    /// Returns each list of recipients that this file or a cluster file beside it names, with its encrypted files. All paths
    /// are resolved.
    ///
    /// # Errors
    /// If one of the clusters cannot be read, because its files would get the wrong recipients.
    #[doc(hidden)]
    pub fn group_encrypted_files(
        &self,
        variables: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<PathBuf, BTreeSet<PathBuf>>, ClusterError> {
        let entries = self.directory().read_dir().into_iter().flatten().flatten();
        let is_cluster_file = |name: &str| name.starts_with("skep.") && name.ends_with(".toml");
        let beside = entries
            .filter(|entry| entry.file_name().to_str().is_some_and(is_cluster_file))
            .map(|entry| Self::read(entry.path()));
        let mut groups = BTreeMap::<_, BTreeSet<_>>::new();
        for file in beside.chain([Ok(self.clone())]) {
            let file = file?;
            if let Some(list) = file.secret_recipients() {
                let files = file.list_encrypted_files(variables)?;
                groups.entry(resolve_path(&list)).or_default().extend(files);
            }
        }
        Ok(groups)
    }

    /// Returns the user's keys, if the file allows decryption.
    pub(super) fn find_keyring(&self, user: UserEnvironment<'_>) -> Option<Keyring> {
        let keyring = || self.keyring.clone().unwrap_or_else(|| Keyring::of_user(user));
        self.document.secret_recipients.is_some().then(keyring)
    }

    pub(super) fn secret_access(&self, user: UserEnvironment<'_>) -> SecretAccess {
        SecretAccess::new(self.find_keyring(user), self.document.secret_commands == Some(true))
    }
}

/// Returns the absolute path without links of a file that need not exist.
pub fn resolve_path(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| match path.file_name() {
        Some(name) => resolve_path(parent_directory(path)).join(name),
        None => path.to_owned(),
    })
}
