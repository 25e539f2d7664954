//! A manager's TLS key. Its PEM headers have the keys of the Raft log, and autolock encrypts both.
//!
//! Source: `ca/keyreadwriter.go` and `manager/deks.go` of swarmkit.

use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine as _};
use crypto_secretbox::{
    AeadCore as _, KeyInit as _, XSalsa20Poly1305,
    aead::{Aead as _, OsRng},
};
use pem::{EncodeConfig, LineEnding, Pem};
use pkcs8::EncryptedPrivateKeyInfoRef;
use prost::Message;
use secrecy::{ExposeSecret as _, SecretString};
use skep_access::error::RecoveryError;

/// The headers with keys of the log. A manager writes with the first that exists.
const LOG_KEYS: [&str; 2] = ["raft-dek-pending", "raft-dek"];

/// The algorithm of data that is not encrypted.
const PLAIN: i32 = 0;

/// The algorithm of all swarms but those in FIPS mode.
const SECRETBOX: i32 = 1;

/// swarmkit's `MaybeEncryptedRecord`.
#[derive(Message)]
struct Sealed {
    #[prost(int32, tag = 1)]
    algorithm: i32,
    #[prost(bytes, tag = 2)]
    data: Vec<u8>,
    #[prost(bytes, tag = 3)]
    nonce: Vec<u8>,
}

pub(super) struct NodeKey(Pem);

impl NodeKey {
    pub(super) fn parse(file: &[u8]) -> Result<Self, RecoveryError> {
        pem::parse(file).map(Self).map_err(|_| invalid_key())
    }

    pub(super) fn is_locked(&self) -> bool {
        self.0.tag().starts_with("ENCRYPTED") || self.0.headers().get("DEK-Info").is_some()
    }

    /// Returns the file without encryption.
    pub(super) fn unlock(&self, unlock_key: &SecretString) -> Result<String, RecoveryError> {
        let encrypted =
            EncryptedPrivateKeyInfoRef::try_from(self.0.contents()).map_err(|_| invalid_key())?;
        let decrypt = || {
            let key = BASE64_STANDARD_NO_PAD
                .decode(unlock_key.expose_secret().trim().strip_prefix("SWMKEY-1-")?)
                .ok()?;
            let cipher = XSalsa20Poly1305::new_from_slice(&key).ok()?;
            let mut plain = Pem::new("PRIVATE KEY", encrypted.decrypt(&key).ok()?.as_bytes());
            // Older than the swarm's, which therefore replaces it.
            plain.headers_mut().add("kek-version", "0").ok()?;
            for (name, sealed) in self.list_log_keys() {
                let nonce = <[u8; 24]>::try_from(sealed.nonce).ok()?;
                let data = cipher.decrypt(&nonce.into(), &*sealed.data).ok()?;
                plain
                    .headers_mut()
                    .add(
                        name,
                        &BASE64_STANDARD
                            .encode(Sealed { data, ..Sealed::default() }.encode_to_vec()),
                    )
                    .ok()?;
            }
            Some(pem::encode_config(&plain, EncodeConfig::new().set_line_ending(LineEnding::LF)))
        };
        decrypt().ok_or(RecoveryError::WrongUnlockKey)
    }

    /// Encrypts the data of a log entry. The key must be unlocked.
    pub(super) fn encrypt_entry(&self, data: &[u8]) -> Result<Vec<u8>, RecoveryError> {
        let (_, key) = self.list_log_keys().next().ok_or_else(invalid_key)?;
        let cipher = XSalsa20Poly1305::new_from_slice(&key.data).map_err(|_| invalid_key())?;
        let nonce = XSalsa20Poly1305::generate_nonce(OsRng);
        let data = cipher.encrypt(&nonce, data).map_err(|_| invalid_key())?;
        Ok(Sealed { algorithm: SECRETBOX, data, nonce: nonce.to_vec() }.encode_to_vec())
    }

    /// Decrypts the data of a log entry or a snapshot. The key must be unlocked.
    pub(super) fn decrypt(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let sealed = Sealed::decode(sealed).ok()?;
        if sealed.algorithm == PLAIN {
            return Some(sealed.data);
        }
        let nonce = <[u8; 24]>::try_from(sealed.nonce).ok()?;
        self.list_log_keys().find_map(|(_, key)| {
            let cipher = XSalsa20Poly1305::new_from_slice(&key.data).ok()?;
            cipher.decrypt(&nonce.into(), &*sealed.data).ok()
        })
    }

    fn list_log_keys(&self) -> impl Iterator<Item = (&'static str, Sealed)> {
        LOG_KEYS.into_iter().filter_map(|name| {
            Some((
                name,
                Sealed::decode(&*BASE64_STANDARD.decode(self.0.headers().get(name)?).ok()?).ok()?,
            ))
        })
    }
}

fn invalid_key() -> RecoveryError {
    RecoveryError::damaged("the node's key has an unknown format")
}
