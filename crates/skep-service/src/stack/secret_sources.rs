//! Encrypted files and commands as the sources of secrets. The caller decrypts the files and runs the commands.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    path::{Path, PathBuf},
};

use skep_read::limit;

use super::{
    fault::{DecryptionError, Place},
    secret_values::SecretValues,
};

/// The key of a secret whose content is the output of a command.
pub(super) const COMMAND_KEY: &str = "x-skep-command";

/// The fix for an encrypted file that the caller does not decrypt.
pub(super) const ENABLE_DECRYPTION: &str =
    "set `secret-recipients` in the cluster file, or use --decrypt with --compose-file";

/// The output of commands, by their words.
pub type CommandOutputs = BTreeMap<Vec<String>, Vec<u8>>;

/// Why a file must stay out of images. A file with both uses counts as the later kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretKind {
    /// A file that often has secrets, and that teams also keep in git.
    EnvFile,
    Secret,
}

/// Files by their paths.
pub type SecretFiles = BTreeSet<(PathBuf, SecretKind)>;

type Decrypt = dyn Fn(&Path) -> io::Result<Vec<u8>>;

/// The sources for one reading of one stack. The default decrypts nothing, and refuses commands.
#[derive(Default)]
pub struct SecretSources {
    decrypt: Option<Box<Decrypt>>,
    outputs: Option<CommandOutputs>,
    pending: RefCell<BTreeSet<Vec<String>>>,
    pub(super) values: SecretValues,
    /// The unencrypted files that were read.
    pub(super) files: RefCell<SecretFiles>,
    /// The lines of env files that refer to a variable that is not set.
    pub(super) incomplete_lines: RefCell<BTreeSet<Place>>,
}

impl fmt::Debug for SecretSources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretSources").finish_non_exhaustive()
    }
}

impl SecretSources {
    /// Reads secrets and env files whose names end in `.age` with `decrypt`. Its errors can contain a [`DecryptionError`].
    pub fn decrypt_with(&mut self, decrypt: impl Fn(&Path) -> io::Result<Vec<u8>> + 'static) {
        self.decrypt = Some(Box::new(decrypt));
    }

    /// Allows commands, and sets the output of those that have run.
    pub fn allow_commands(&mut self, outputs: CommandOutputs) {
        self.outputs = Some(outputs);
    }

    /// Returns the commands whose output was missing. Their secrets have a placeholder, so the caller must run these
    /// commands and read the stack again.
    pub fn take_pending_commands(&self) -> BTreeSet<Vec<String>> {
        self.pending.take()
    }

    /// Returns `None` if commands are not allowed.
    pub(super) fn find_output(&self, command: Vec<String>) -> Option<Vec<u8>> {
        Some(self.outputs.as_ref()?.get(&command).cloned().unwrap_or_else(|| {
            self.pending.borrow_mut().insert(command);
            b"pending".to_vec()
        }))
    }

    pub(super) fn decrypts(&self, path: &Path) -> bool {
        self.decrypt.is_some() && has_encrypted_name(path)
    }

    /// Reads a file, and decrypts it if it is encrypted. The caller limits the size of decrypted content.
    pub(super) fn read_file(
        &self,
        path: &Path,
        kind: SecretKind,
        limit: u64,
    ) -> io::Result<Vec<u8>> {
        if let Some(decrypt) = self.decrypt.as_ref().filter(|_| has_encrypted_name(path)) {
            return decrypt(path);
        }
        let bytes = skep_read::bytes(path, limit)?;
        if !is_ciphertext(&bytes) {
            self.files.borrow_mut().insert((path.to_owned(), kind));
        }
        Ok(bytes)
    }

    pub(super) fn read_env_file(&self, path: &Path) -> io::Result<String> {
        let bytes = self.read_file(path, SecretKind::EnvFile, limit::ENV_FILE)?;
        if !is_ciphertext(&bytes) {
            return skep_read::utf8(bytes);
        }
        let fix = if has_encrypted_name(path) { ENABLE_DECRYPTION } else { "add .age to its name" };
        Err(DecryptionError::new("it is encrypted", fix).into())
    }
}

/// Returns whether a file's name ends in `.age`.
pub fn has_encrypted_name(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "age")
}

/// Recognizes the binary and the text form. Source: <https://age-encryption.org/v1>.
pub(super) fn is_ciphertext(bytes: &[u8]) -> bool {
    bytes.starts_with(b"age-encryption.org/")
        || bytes.starts_with(b"-----BEGIN AGE ENCRYPTED FILE-----")
}
