//! The user's private keys, and decryption with them.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use age::{DecryptError, Decryptor, Identity, IdentityFile, armor::ArmoredReader, ssh};
use secrecy::{ExposeSecret as _, SecretString};
use skep_read::limit;
use skep_service::stack::DecryptionError;

use crate::user::UserEnvironment;

/// The variable with the text of a private key.
pub const KEY_VARIABLE: &str = "SKEP_AGE_KEY";

/// The variable with the path of a private key.
const FILE_VARIABLE: &str = "SKEP_AGE_KEY_FILE";

/// The keys in the home directory, which count if neither variable is set.
const DEFAULT_FILES: [&str; 3] = [".config/skep/age.key", ".ssh/id_ed25519", ".ssh/id_rsa"];

/// The maximum size of an encrypted file's content, in bytes.
pub const MAX_PLAINTEXT: u64 = limit::ENV_FILE;

/// This leaves room for the recipients, for base64, and for UTF-16.
const MAX_CIPHERTEXT: u64 = 4 * MAX_PLAINTEXT;

/// The library parses the whole header again for each of its lines, so its time and memory grow with the square.
const MAX_RECIPIENTS: usize = 500;

type Identities = Vec<Box<dyn Identity + Send + Sync>>;

/// The user's private keys. They are read when the first file needs them, and clones share them.
#[derive(Clone)]
pub struct Keyring {
    text: Option<SecretString>,
    files: Vec<PathBuf>,
    keys: Arc<OnceLock<Vec<NamedKey>>>,
}

struct NamedKey {
    /// The path or the variable.
    name: String,
    key: Result<Key, String>,
}

enum Key {
    Plain(Identities),
    Protected { encrypted: Box<ssh::EncryptedKey>, unlocked: OnceLock<Identities> },
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("files", &self.files).finish_non_exhaustive()
    }
}

impl Keyring {
    /// Returns the keys that the user's variables name, or else those in the home directory.
    pub fn of_user(user: UserEnvironment<'_>) -> Self {
        let variable = |name: &str| user.variables.get(name).filter(|value| !value.is_empty());
        let text = variable(KEY_VARIABLE).map(|text| SecretString::from(text.as_str()));
        let mut files = Vec::from_iter(variable(FILE_VARIABLE).map(PathBuf::from));
        let home = user.home_directory.or_else(|| variable("HOME").map(Path::new));
        if let Some(home) = home.filter(|_| text.is_none() && files.is_empty()) {
            files.extend(
                DEFAULT_FILES.iter().map(|name| home.join(name)).filter(|path| path.exists()),
            );
        }
        Self { text, files, keys: Arc::default() }
    }

    pub(crate) fn list_files(&self) -> &[PathBuf] {
        &self.files
    }

    /// Returns the names of the SSH keys that still need their passphrase.
    pub fn list_locked(&self) -> Vec<&str> {
        self.keys().iter().filter(|key| key.is_locked()).map(|key| key.name.as_str()).collect()
    }

    /// Unlocks a key, and returns whether the passphrase is correct.
    pub fn unlock(&self, name: &str, passphrase: SecretString) -> bool {
        let key = self.keys().iter().find(|key| key.name == name).map(|key| &key.key);
        let Some(Ok(Key::Protected { encrypted, unlocked })) = key else { return false };
        let Ok(key) = encrypted.decrypt(passphrase) else { return false };
        unlocked.get_or_init(|| vec![Box::new(ssh::Identity::from(key))]);
        true
    }

    /// Returns the content of an encrypted file.
    ///
    /// # Errors
    /// Those of reading the file, or one that contains a [`DecryptionError`]. Its text does not name the file.
    pub fn decrypt_file(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut bytes = skep_read::bytes(path, MAX_CIPHERTEXT)?;
        if !bytes.starts_with(b"age-encryption.org/") {
            // git and editors can change the encoding and the line endings of the text form.
            let text = skep_read::utf8(bytes).unwrap_or_default();
            if !text.contains("-----BEGIN AGE ENCRYPTED FILE-----") {
                let fix = "encrypt it, or remove .age from its name";
                return Err(DecryptionError::new("it is not encrypted with age", fix).into());
            }
            bytes = trim_lines(&text).into_bytes();
        }
        let damaged = || {
            DecryptionError::new(
                "it is damaged, or has a merge conflict",
                "restore it from version control",
            )
        };
        let bytes = skep_read::to_end(ArmoredReader::new(&bytes[..]), MAX_CIPHERTEXT)
            .map_err(|_| damaged())?;
        let header =
            bytes.split(|byte| *byte == b'\n').take_while(|line| !line.starts_with(b"--- "));
        // An RSA key of 4,096 bits takes 12 lines.
        if header.clone().filter(|line| line.starts_with(b"-> ")).count() > MAX_RECIPIENTS
            || header.count() > 12 * MAX_RECIPIENTS
        {
            let problem = format!("it has more than {MAX_RECIPIENTS} recipients");
            return Err(DecryptionError::new(problem, "encrypt it for fewer keys").into());
        }
        let decryptor = Decryptor::new_buffered(&bytes[..]).map_err(|_| damaged())?;
        if decryptor.is_scrypt() {
            let fix = "encrypt it for public keys instead";
            return Err(DecryptionError::new("it is encrypted with a passphrase", fix).into());
        }
        let identities = self.keys().iter().filter_map(NamedKey::identities).flatten();
        match decryptor.decrypt(identities.map(|one| &**one as &dyn Identity)) {
            Ok(reader) => skep_read::to_end(reader, MAX_PLAINTEXT).map_err(|error| {
                if skep_read::refusal(&error).is_some() { error } else { damaged().into() }
            }),
            Err(DecryptError::NoMatchingKeys) => Err(self.explain_mismatch().into()),
            Err(_) => Err(damaged().into()),
        }
    }

    fn keys(&self) -> &[NamedKey] {
        self.keys.get_or_init(|| {
            let of_text = self.text.iter().map(|text| NamedKey {
                name: KEY_VARIABLE.into(),
                key: parse_key(text.expose_secret()),
            });
            of_text.chain(self.files.iter().map(|path| read_key(path))).collect()
        })
    }

    fn explain_mismatch(&self) -> DecryptionError {
        let name_key = format!(
            "set {FILE_VARIABLE} to the path of a recipient's private key, or {KEY_VARIABLE} to its text"
        );
        if self.keys().is_empty() {
            return DecryptionError::new("it is encrypted, and no private key was found", name_key);
        }
        let reasons = self.keys().iter().map(|one| match &one.key {
            Err(problem) => format!("{}: {problem}", one.name),
            Ok(_) if one.is_locked() => format!("{} needs its passphrase", one.name),
            Ok(_) => format!("{} is not a recipient", one.name),
        });
        let fix = if self.keys().iter().any(NamedKey::is_locked) {
            format!("enter the passphrase on a terminal, or {name_key}")
        } else if self.keys().iter().any(|one| one.key.is_ok()) {
            format!("ask a recipient to add your public key, or {name_key}")
        } else {
            name_key
        };
        DecryptionError::new(
            format!("no key decrypts it ({})", Vec::from_iter(reasons).join("; ")),
            fix,
        )
    }
}

impl NamedKey {
    fn identities(&self) -> Option<&Identities> {
        match self.key.as_ref().ok()? {
            Key::Plain(identities) => Some(identities),
            Key::Protected { unlocked, .. } => unlocked.get(),
        }
    }

    fn is_locked(&self) -> bool {
        self.key.is_ok() && self.identities().is_none()
    }
}

fn read_key(path: &Path) -> NamedKey {
    let name = path.display().to_string();
    if is_private_key(&name) {
        return NamedKey {
            name: FILE_VARIABLE.into(),
            key: Err("expected a path, not a key".into()),
        };
    }
    let text = skep_read::text(path, limit::KEY).map_err(|error| error.to_string());
    NamedKey { name, key: text.and_then(|text| parse_key(&text)) }
}

/// The error does not quote the text.
fn parse_key(text: &str) -> Result<Key, String> {
    let text = trim_lines(text);
    match ssh::Identity::from_buffer(text.as_bytes(), None) {
        Ok(ssh::Identity::Encrypted(key)) => {
            Ok(Key::Protected { encrypted: Box::new(key), unlocked: OnceLock::new() })
        }
        Ok(ssh::Identity::Unsupported(_)) => {
            Err("only Ed25519 and RSA keys in OpenSSH's format can decrypt".into())
        }
        Ok(identity) => Ok(Key::Plain(vec![Box::new(identity)])),
        Err(_) => IdentityFile::from_buffer(text.as_bytes())
            .ok()
            .and_then(|file| file.into_identities().ok())
            .map(Key::Plain)
            .ok_or_else(|| "expected a private key of age or SSH".into()),
    }
}

/// Returns whether a text contains a private key, so that no message may quote it.
pub(super) fn is_private_key(text: &str) -> bool {
    text.contains("AGE-SECRET-KEY-") || text.contains("PRIVATE KEY-----")
}

/// Removes the blank lines and spaces that pasting adds, and ends each line with a newline.
fn trim_lines(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.flat_map(|line| [line, "\n"]).collect()
}
