//! Reads `known_hosts` files, as sshd(8) describes them under "SSH_KNOWN_HOSTS FILE FORMAT".

use std::{io, net::Ipv4Addr, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::hmac;
use ssh_key::PublicKey;

use crate::{Access, GuestError, known_hosts_line};

/// The types of host keys, best first.
const KINDS: [&str; 3] = ["ssh-ed25519", "ecdsa-sha2-", "ssh-rsa"];

const REVOKED: &str = "@revoked";

/// The content of `known_hosts` files.
#[derive(Debug, Clone, Default)]
pub struct KnownHosts(String);

struct Entry<'a> {
    /// This is empty for an ordinary key.
    marker: &'a str,
    patterns: &'a str,
    kind: &'a str,
    key: &'a str,
}

impl KnownHosts {
    /// Takes the text of a file.
    pub fn parse(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Reads a file, which can have a byte order mark or be UTF-16. A missing file is empty.
    ///
    /// # Errors
    /// [`GuestError::Local`].
    pub fn read(path: &Path) -> Result<Self, GuestError> {
        match skep_read::bytes(path, skep_read::limit::RECORD) {
            // A comment can have any encoding.
            Ok(bytes) => Ok(Self::parse(String::from_utf8_lossy(&skep_read::plain(bytes)))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(GuestError::local("read", path)(error)),
        }
    }

    /// Returns the name under which `ssh` lists a host and its port.
    pub fn name_host(host: &str, port: u16) -> String {
        if port == 22 { host.into() } else { format!("[{host}]:{port}") }
    }

    /// Returns the keys that are not revoked, best first: `ssh-ed25519 AAAA…`.
    pub fn list_keys(&self) -> Vec<String> {
        self.select_keys(|_| true)
    }

    /// Returns the lines that pin the keys of the first of `names` that has any, for the address of `access`.
    pub fn pin_keys(&self, names: &[String], access: &Access) -> String {
        let mut each = names.iter().map(|name| self.select_keys(|entry| entry.matches(name)));
        let keys = each.find(|keys| !keys.is_empty()).unwrap_or_default();
        keys.iter().map(|key| known_hosts_line(access.host, access.port, key)).collect()
    }

    /// Returns the lines of a pin, with a marker on those whose keys this file revokes for any host.
    pub fn mark_revoked(&self, pin: &str) -> String {
        let mark = |line| match Entry::parse(line) {
            Some(entry) if entry.marker.is_empty() && self.revokes(entry.key) => {
                format!("{REVOKED} {line}\n")
            }
            _ => format!("{line}\n"),
        };
        pin.lines().map(mark).collect()
    }

    /// Returns whether a revoked key is listed for one of `names`. A revocation with a wildcard does not say whose key it is.
    pub fn has_revoked_key(&self, names: &[String]) -> bool {
        self.entries()
            .filter(|entry| entry.marker.is_empty() || !entry.patterns.contains(['*', '?']))
            .any(|entry| self.revokes(entry.key) && names.iter().any(|name| entry.matches(name)))
    }

    /// Returns whether a certificate authority is listed for one of `names`.
    pub fn has_authority(&self, names: &[String]) -> bool {
        self.entries().any(|entry| {
            entry.marker == "@cert-authority" && names.iter().any(|name| entry.matches(name))
        })
    }

    /// Returns the address that a line lists beside a name: `192.0.2.1,web1 ssh-ed25519 AAAA…`.
    pub fn find_address(&self, name: &str) -> Option<Ipv4Addr> {
        let entries = self.entries().filter(|entry| entry.marker.is_empty() && entry.matches(name));
        let mut names = entries.flat_map(|entry| entry.patterns.split([',', '[', ']']));
        names.find_map(|name| name.parse().ok())
    }

    /// Returns whether the first field of an entry, or one pattern of it, stands for a host.
    #[doc(hidden)]
    pub fn matches(patterns: &str, name: &str) -> bool {
        Entry { marker: "", patterns, kind: "", key: "" }.matches(name)
    }

    fn select_keys(&self, is_wanted: impl Fn(&Entry<'_>) -> bool) -> Vec<String> {
        let entries = self.entries().filter(|entry| {
            entry.marker.is_empty() && is_wanted(entry) && !self.revokes(entry.key)
        });
        let mut keys = Vec::from_iter(entries.filter_map(|entry| {
            let place = KINDS.iter().position(|kind| entry.kind.starts_with(kind))?;
            let key = format!("{} {}", entry.kind, entry.key);
            PublicKey::from_openssh(&key).is_ok().then_some((place, key))
        }));
        keys.sort();
        keys.dedup();
        keys.into_iter().map(|(_, key)| key).collect()
    }

    fn revokes(&self, key: &str) -> bool {
        self.0.contains(REVOKED)
            && self.entries().any(|entry| entry.marker == REVOKED && entry.key == key)
    }

    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.0.lines().filter_map(Entry::parse)
    }
}

impl FromIterator<Self> for KnownHosts {
    fn from_iter<I: IntoIterator<Item = Self>>(files: I) -> Self {
        Self(files.into_iter().map(|file| file.0 + "\n").collect())
    }
}

impl<'a> Entry<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut words = line.trim_start_matches('\u{feff}').split_whitespace().peekable();
        let marker = words.next_if(|word| word.starts_with('@')).unwrap_or_default();
        let patterns = words.next_if(|word| !word.starts_with('#'))?;
        Some(Self { marker, patterns, kind: words.next()?, key: words.next()? })
    }

    fn matches(&self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        if let Some((salt, hash)) =
            self.patterns.strip_prefix("|1|").and_then(|rest| rest.split_once('|'))
        {
            let salt = STANDARD.decode(salt).unwrap_or_default();
            let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &salt);
            return STANDARD.encode(hmac::sign(&key, name.as_bytes())) == hash;
        }
        let mut excluded = self.patterns.split(',').filter_map(|pattern| pattern.strip_prefix('!'));
        let fits = |pattern| matches_pattern(pattern, &name);
        self.patterns.split(',').any(fits) && !excluded.any(fits)
    }
}

/// Compares a name with a pattern that can contain `*` and `?`.
fn matches_pattern(pattern: &str, name: &str) -> bool {
    // These are the lengths of the prefixes of the name that the pattern matches so far.
    let mut ends = vec![0];
    for wanted in pattern.bytes() {
        let Some(&shortest) = ends.first() else { return false };
        let fits = |byte: &u8| wanted == b'?' || byte.eq_ignore_ascii_case(&wanted);
        ends = match wanted {
            b'*' => (shortest..=name.len()).collect(),
            _ => ends
                .iter()
                .filter(|end| name.as_bytes().get(**end).is_some_and(fits))
                .map(|end| end + 1)
                .collect(),
        };
    }
    ends.contains(&name.len())
}

#[cfg(test)]
mod tests {
    use skep_process::Program;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::{KeyPair, access::tests::access};

    fn has_key(file: &KnownHosts, name: &str) -> bool {
        !file.pin_keys(&[name.into()], &access("/k")).is_empty()
    }

    #[tokio::test]
    async fn names_match_as_they_do_for_openssh() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("known_hosts");
        let key = KeyPair::generate("").unwrap().public;
        let patterns = ["Web1,10.0.0.1", "[db]:2222", "*.example,!old.example", "app?", "#off"];
        std::fs::write(&path, patterns.map(|names| format!("{names} {key}\n")).concat()).unwrap();
        let keygen = async |words: &[&str]| {
            let program = Program::new("ssh-keygen").args(words).arg("-f").arg(&path);
            program.run(&CancellationToken::new()).await.is_ok()
        };
        for _ in ["plain", "hashed"] {
            let file = KnownHosts::read(&path).unwrap();
            for name in
                "web1 web 10.0.0.1 db [db]:2222 a.example old.example app1 app12 off".split(' ')
            {
                assert_eq!(has_key(&file, name), keygen(&["-F", name]).await, "{name}");
            }
            assert!(keygen(&["-H"]).await);
        }
    }

    #[test]
    fn a_file_from_windows_is_read() {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let text = format!("\u{feff}web1,10.0.0.1 {}\r\n", KeyPair::generate("").unwrap().public);
        for bytes in [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.into_bytes()] {
            std::fs::write(&path, bytes).unwrap();
            let file = KnownHosts::read(&path).unwrap();
            assert!(has_key(&file, "web1"));
            assert_eq!(file.find_address("web1"), Some([10, 0, 0, 1].into()));
        }
    }

    #[test]
    fn neither_a_revoked_key_nor_an_authority_is_pinned() {
        let key = KeyPair::generate("").unwrap().public;
        let file = KnownHosts::parse(format!("web1 {key}\n@revoked * {key}"));
        assert!(!has_key(&file, "web1") && file.has_revoked_key(&["web1".into()]));
        assert!(!file.has_revoked_key(&["web2".into()]));
        let file = KnownHosts::parse(format!("@cert-authority web* {key}"));
        assert!(!has_key(&file, "web1") && file.has_authority(&["web1".into()]));
    }
}
