//! Reads the files with passwords, keys and URLs that the tables `[backup]` and `[alerts]` name.

use std::{
    fmt::Display,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use skep_access::ClusterError;
use skep_service::stack::has_encrypted_name;

use super::{ClusterFile, refuse, unreadable};
use crate::user::UserEnvironment;

impl ClusterFile {
    /// Returns the paths as they are written.
    pub(super) fn list_logins(&self) -> impl Iterator<Item = &PathBuf> {
        let backup = self
            .document
            .backup
            .iter()
            .flat_map(|table| table.key_file.iter().chain([&table.password_file]));
        let alerts = self
            .document
            .alerts
            .iter()
            .flat_map(|table| table.url_file.iter().chain(&table.heartbeat_file));
        backup.chain(alerts)
    }

    pub(super) fn list_encrypted_logins(&self) -> impl Iterator<Item = PathBuf> {
        self.list_logins()
            .filter(|path| has_encrypted_name(path))
            .map(|path| self.directory().join(path))
    }

    pub(super) fn read_login_bytes(
        &self,
        table: &str,
        path: &Path,
        limit: u64,
        user: UserEnvironment<'_>,
    ) -> Result<Vec<u8>, ClusterError> {
        let path = self.locate_file(path, user);
        let bytes = match (has_encrypted_name(&path), self.find_keyring(user)) {
            (true, Some(keyring)) => keyring.decrypt_file(&path),
            (true, None) => {
                return Err(self
                    .refuse_table(table, format!("{} needs `secret-recipients`", path.display())));
            }
            (false, _) => skep_read::bytes(&path, limit),
        };
        bytes.map_err(|error| match error.kind() {
            ErrorKind::NotFound => refuse(format!(
                "cannot read {}, which [{table}] names: the file does not exist; copy it from a colleague, or share it \
                 encrypted as the manual describes (secrets.md)",
                path.display()
            )),
            _ => unreadable(&path)(error),
        })
    }

    /// Returns the text without the white space around it, as restic reads a password file. Its lines end in LF, so that
    /// colleagues on all systems have the same password.
    pub(super) fn read_login_file(
        &self,
        table: &str,
        path: &Path,
        limit: u64,
        user: UserEnvironment<'_>,
    ) -> Result<String, ClusterError> {
        let bytes = self.read_login_bytes(table, path, limit, user)?;
        let path = self.locate_file(path, user);
        let text = skep_read::utf8(bytes).map_err(unreadable(&path))?;
        if text.trim().is_empty() || text.contains('\0') {
            return Err(self.refuse_table(table, format!("{} has no text", path.display())));
        }
        Ok(text.trim().replace("\r\n", "\n"))
    }

    pub(super) fn refuse_table(&self, table: &str, problem: impl Display) -> ClusterError {
        refuse(format!("{}: [{table}]: {problem}", self.path.display()))
    }
}
