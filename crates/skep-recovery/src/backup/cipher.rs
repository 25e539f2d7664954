//! Encryption with age.

use std::io::{BufRead, Read, Write};

use age::{
    DecryptError, Decryptor, Encryptor, Identity, IdentityFile, Recipient, scrypt,
    stream::StreamWriter,
};
use secrecy::ExposeSecret as _;
use skep_access::{ClusterError, error::RecoveryError};

use super::BackupKey;

/// That of the program `age`; it needs 256 MB. The library's default depends on the host, and a slower one may refuse it.
const WORK_FACTOR: u8 = 18;
const MAX_WORK_FACTOR: u8 = 22;

pub(super) fn encrypt<W: Write>(
    output: W,
    key: &BackupKey,
) -> Result<std::io::Result<StreamWriter<W>>, ClusterError> {
    let recipients: Vec<Box<dyn Recipient>> = match key {
        BackupKey::Passphrase(passphrase) => {
            let mut recipient = scrypt::Recipient::new(passphrase.clone());
            recipient.set_work_factor(WORK_FACTOR);
            vec![Box::new(recipient)]
        }
        BackupKey::Recipients(all) => {
            all.iter().map(|text| parse_recipient(text.trim())).collect::<Result<_, _>>()?
        }
        BackupKey::None | BackupKey::Identities(_) => Vec::new(),
    };
    let encryptor = Encryptor::with_recipients(recipients.iter().map(AsRef::as_ref));
    Ok(encryptor
        .map_err(|error| ClusterError::request(format!("cannot encrypt: {error}")))?
        .wrap_output(output))
}

#[expect(deprecated, reason = "most users have classic keys")]
fn parse_recipient(text: &str) -> Result<Box<dyn Recipient>, ClusterError> {
    match (text.parse::<age::x25519::Recipient>(), text.parse::<age::pq::Recipient>()) {
        (Ok(classic), _) => Ok(Box::new(classic)),
        (_, Ok(hybrid)) => Ok(Box::new(hybrid)),
        // The text may be a private key.
        _ => Err(ClusterError::request("invalid recipient: expected a public key of age, age1…")),
    }
}

/// The inner error is that of a damaged file.
pub(super) fn decrypt<R: BufRead>(
    input: R,
    key: &BackupKey,
) -> Result<Result<impl Read + use<R>, DecryptError>, ClusterError> {
    let decryptor = match Decryptor::new_buffered(input) {
        Ok(decryptor) => decryptor,
        Err(error) => return Ok(Err(error)),
    };
    let identities: Vec<Box<dyn Identity + Send + Sync>> = match (key, decryptor.is_scrypt()) {
        (BackupKey::Passphrase(passphrase), true) => {
            let mut identity = scrypt::Identity::new(passphrase.clone());
            identity.set_max_work_factor(MAX_WORK_FACTOR);
            vec![Box::new(identity)]
        }
        (BackupKey::Identities(text), false) => {
            let file = IdentityFile::from_buffer(text.expose_secret().as_bytes()).ok();
            file.and_then(|file| file.into_identities().ok()).ok_or_else(|| {
                ClusterError::request(
                    "invalid identity file: expected private keys of age, AGE-SECRET-KEY-…",
                )
            })?
        }
        (_, true) => return Err(RecoveryError::NeedsPassphrase.into()),
        (_, false) => return Err(RecoveryError::NeedsIdentity.into()),
    };
    match decryptor.decrypt(identities.iter().map(|one| &**one as &dyn Identity)) {
        Err(DecryptError::DecryptionFailed | DecryptError::NoMatchingKeys) => {
            Err(RecoveryError::WrongBackupKey.into())
        }
        decrypted => Ok(decrypted),
    }
}
