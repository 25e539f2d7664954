//! The committed list of public keys, and encryption for them. The format is that of `age --recipients-file`.

use std::{
    collections::BTreeSet,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use age::{
    Encryptor, Recipient,
    armor::{ArmoredWriter, Format},
};
use skep_access::ClusterError;
use skep_read::limit;

use super::keyring::is_private_key;

const EXPECTED: &str =
    "expected a public key: age1…, ssh-ed25519 …, or ssh-rsa … with at least 2048 bits";

/// A file of public keys, with its comments.
#[derive(Debug, Clone)]
pub struct Recipients {
    path: PathBuf,
    lines: Vec<String>,
}

impl Recipients {
    /// Reads a file. A missing file has no keys.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if it is unreadable, or has an invalid line.
    pub fn read(path: &Path) -> Result<Self, ClusterError> {
        let text = match skep_read::text(path, limit::RECORD) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => {
                return Err(ClusterError::request(format!(
                    "cannot read {}: {error}",
                    path.display()
                )));
            }
            Ok(text) => text,
        };
        let lines = Vec::from_iter(text.lines().map(|line| line.trim().to_owned()));
        let is_invalid =
            |line: &String| is_entry(line) && parse_recipient(&split_entry(line).0).is_none();
        match lines.iter().position(is_invalid) {
            Some(index) => {
                Err(ClusterError::request(format!("{}:{}: {EXPECTED}", path.display(), index + 1)))
            }
            None => Ok(Self { path: path.to_owned(), lines }),
        }
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the text of the file.
    pub fn to_text(&self) -> String {
        self.lines.iter().flat_map(|line| [line, "\n"]).collect()
    }

    /// Returns each key with its name, which can be empty.
    pub fn list(&self) -> Vec<(String, String)> {
        (0..self.lines.len()).filter_map(|index| self.entry_at(index)).collect()
    }

    /// A key's name follows it, or else is the comment in the line above.
    fn entry_at(&self, index: usize) -> Option<(String, String)> {
        let (key, name) = split_entry(self.lines.get(index).filter(|line| is_entry(line))?);
        let comment = self.lines[..index].last().and_then(|line| line.strip_prefix('#'));
        Some((key, if name.is_empty() { comment.unwrap_or_default().trim().into() } else { name }))
    }

    /// Adds a public key with an optional name after it, or the keys in the file that `source` names.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if it is neither.
    pub fn add(&mut self, source: &str) -> Result<(), ClusterError> {
        for (key, name) in read_entries(source)? {
            if self.list().iter().any(|(known, _)| *known == key) {
                continue;
            }
            // age accepts no text after its own keys.
            match (name.is_empty(), key.starts_with("ssh-")) {
                (true, _) => self.lines.push(key),
                (false, true) => self.lines.push(format!("{key} {name}")),
                (false, false) => self.lines.extend([format!("# {name}"), key]),
            }
        }
        Ok(())
    }

    /// Removes the keys with the name `source`, or those that [`Recipients::add`] would add.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if no key matches.
    pub fn remove(&mut self, source: &str) -> Result<(), ClusterError> {
        let named = self.list().into_iter().filter(|(_, name)| !name.is_empty() && name == source);
        let entries = named.chain(read_entries(source).unwrap_or_default());
        let keys = BTreeSet::from_iter(entries.map(|(key, _)| key));
        let before = self.lines.len();
        while let Some(index) =
            self.lines.iter().position(|line| keys.contains(&split_entry(line).0))
        {
            let has_comment = self.lines[..index].last().is_some_and(|line| line.starts_with('#'));
            if split_entry(&self.lines.remove(index)).1.is_empty() && has_comment {
                self.lines.remove(index - 1);
            }
        }
        if self.lines.len() < before {
            return Ok(());
        }
        let shown = if is_private_key(source) { "…" } else { source };
        Err(ClusterError::request(format!(
            "recipient `{shown}` not found in {}",
            self.path.display()
        )))
    }

    /// Encrypts for the keys of all `lists`. The result is age's text form, which survives git's conversion of line endings.
    ///
    /// # Errors
    /// [`ClusterError::Request`] without keys, or if age cannot combine their kinds.
    pub fn encrypt(lists: &[Self], plaintext: &[u8]) -> Result<Vec<u8>, ClusterError> {
        let keys = BTreeSet::from_iter(lists.iter().flat_map(Self::list).map(|(key, _)| key));
        let recipients = Vec::from_iter(keys.iter().filter_map(|key| parse_recipient(key)));
        let encrypt = || {
            let encryptor = Encryptor::with_recipients(recipients.iter().map(AsRef::as_ref));
            let armor = ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor)?;
            let mut writer = encryptor.map_err(io::Error::other)?.wrap_output(armor)?;
            writer.write_all(plaintext)?;
            writer.finish()?.finish()
        };
        encrypt().map_err(|error| ClusterError::request(format!("cannot encrypt: {error}")))
    }
}

fn is_entry(line: &str) -> bool {
    !line.is_empty() && !line.starts_with('#')
}

/// Splits a line into its key and the text after it.
fn split_entry(line: &str) -> (String, String) {
    let mut words = line.split_whitespace();
    let key = Vec::from_iter(words.by_ref().take(if line.starts_with("ssh-") { 2 } else { 1 }));
    (key.join(" "), Vec::from_iter(words).join(" "))
}

/// Errors do not quote `source`, which can be a private key.
fn read_entries(source: &str) -> Result<Vec<(String, String)>, ClusterError> {
    let entries = match Path::new(source).exists() {
        true => Recipients::read(Path::new(source))?.list(),
        false => {
            source.lines().map(str::trim).filter(|line| is_entry(line)).map(split_entry).collect()
        }
    };
    if entries.is_empty() || entries.iter().any(|(key, _)| parse_recipient(key).is_none()) {
        return Err(ClusterError::request(format!(
            "invalid recipient, or file not found; {EXPECTED}"
        )));
    }
    Ok(entries)
}

#[expect(deprecated, reason = "most users have classic keys")]
fn parse_recipient(key: &str) -> Option<Box<dyn Recipient>> {
    fn parse<R: Recipient + std::str::FromStr + 'static>(key: &str) -> Option<Box<dyn Recipient>> {
        Some(Box::new(key.parse::<R>().ok()?))
    }
    parse::<age::x25519::Recipient>(key)
        .or_else(|| parse::<age::pq::Recipient>(key))
        .or_else(|| parse::<age::ssh::Recipient>(key))
}
