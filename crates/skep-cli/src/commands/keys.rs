//! Asks for the passphrases of the keys that decrypt secrets. That happens before a command takes any lock.

use std::{
    io::{self, IsTerminal as _},
    path::PathBuf,
};

use secrecy::ExposeSecret as _;
use skep_cluster::file::{ClusterFile, secrets::Keyring};

use crate::{context::Context, failure::Failure, input::read_hidden};

/// The number of times that a passphrase is requested, as in `ssh`.
const ATTEMPTS: usize = 3;

/// Returns the user's keys. On a terminal, it first unlocks those that the listed files need.
pub(super) async fn unlock_keys<F: IntoIterator<Item = PathBuf>>(
    context: &Context,
    list_files: impl FnOnce() -> F,
) -> Result<Keyring, Failure> {
    let keyring = context.keyring.get_or_init(|| Keyring::of_user(context.selection.user()));
    if !io::stdin().is_terminal() {
        return Ok(keyring.clone());
    }
    let files = Vec::from_iter(list_files().into_iter().filter(|path| path.is_file()));
    let needs_key = || files.iter().any(|path| keyring.decrypt_file(path).is_err());
    let locked = if needs_key() { keyring.list_locked() } else { Vec::new() };
    for name in locked.into_iter().take_while(|_| needs_key()) {
        for _ in 0..ATTEMPTS {
            let passphrase =
                read_hidden(&format!("Passphrase for {name}: "), &context.cancel).await?;
            if passphrase.expose_secret().is_empty() || keyring.unlock(name, passphrase) {
                break;
            }
        }
    }
    Ok(keyring.clone())
}

/// Returns a cluster file with the keys for its encrypted files.
pub(super) async fn unlock_file(
    context: &Context,
    file: ClusterFile,
) -> Result<ClusterFile, Failure> {
    if file.secret_recipients().is_none() {
        return Ok(file);
    }
    // The command reports invalid files when it reads the stacks.
    let list = || file.list_encrypted_files(context.selection.user().variables).unwrap_or_default();
    let keyring = Box::pin(unlock_keys(context, list)).await?;
    Ok(file.with_keyring(keyring))
}
