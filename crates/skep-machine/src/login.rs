//! Logins to machines: their keys, the pinned host key, and the seed with both.
//!
//! Keys are created once, before the machine, and reused if the creation of the machine is
//! repeated. So even the first connection is trusted.

use std::{
    cell::Cell,
    path::{Path, PathBuf},
};

use secrecy::{ExposeSecret, SecretString};
use skep_guest::{Access, KeyPair, is_known_hosts, known_hosts_line};
use skep_model::MachineName;
use skep_os::Seed;
use skep_read::limit;
use skep_store::{Layout, kept, layout::MachineLayout, write_private};

use crate::{MachineError, MachineId, Reach, System, identity};

/// The user for logins to machines that skep creates.
pub const USER: &str = "docker";

/// The files for logins to a machine.
#[derive(Debug, Clone)]
pub struct Login {
    machine: MachineName,
    files: MachineLayout,
    control: PathBuf,
    engine: PathBuf,
}

impl Login {
    /// Returns the login of a machine in the store at `layout` with the ID `store`. `sockets` is a
    /// directory with a short path that only this user can access. Accesses no files.
    pub fn new(layout: &Layout, sockets: &Path, store: &str, id: &MachineId) -> Self {
        let socket = |kind| identity::socket_path(sockets, store, id, kind);
        let files = layout.cluster(&id.cluster).machine(&id.machine);
        let machine = id.machine.clone();
        Self { machine, files, control: socket("ssh"), engine: socket("sock") }
    }

    /// Returns the seed of a machine that applies all of it: the public key for logins, and a host
    /// key, which is pinned for `reach`. Creates missing keys.
    ///
    /// # Errors
    /// [`MachineError::Store`], [`MachineError::Guest`].
    pub fn seed(&self, reach: Reach) -> Result<Seed, MachineError> {
        let login = self.own_key()?;
        let host = key_pair(&self.files.host_key(), &format!("host key of {}", self.machine))?;
        self.pin(reach, &host)?;
        Ok(Seed::new(self.machine.clone(), login.public, host.private))
    }

    /// Returns the seed of a machine that only applies the public key for logins, such as boot2docker.
    ///
    /// # Errors
    /// As [`Login::seed`].
    pub fn seed_without_host_key(&self) -> Result<Seed, MachineError> {
        Ok(Seed::new(self.machine.clone(), self.own_key()?.public, SecretString::default()))
    }

    /// Returns the settings of the connection. Without `reach`, they suffice to close its SSH master.
    pub fn access(&self, reach: Option<Reach>) -> Access {
        let reach = reach.unwrap_or(Reach::direct(std::net::Ipv4Addr::UNSPECIFIED));
        Access {
            machine: self.machine.to_string(),
            host: reach.host,
            port: reach.ssh,
            user: USER.into(),
            key: self.files.ssh_key(),
            known_hosts: self.files.known_hosts(),
            control: self.control.clone(),
            engine: self.engine.clone(),
            jump: None,
        }
    }

    /// Stores an imported private key, and its public key if known.
    ///
    /// # Errors
    /// [`MachineError::Store`].
    pub fn store_key(
        &self,
        private: &SecretString,
        public: Option<&str>,
    ) -> Result<(), MachineError> {
        let path = self.files.ssh_key();
        if let Some(public) = public {
            write_private(&path.with_extension("pub"), public.as_bytes())?;
        }
        Ok(kept::write(&path, private.expose_secret().as_bytes())?)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `store_key`")]
    pub fn bring(&self, private: &SecretString, public: Option<&str>) -> Result<(), MachineError> {
        self.store_key(private, public)
    }

    /// Returns whether the files exist.
    pub fn exists(&self) -> bool {
        self.files.known_hosts().exists()
    }

    /// As [`repair`](Self::repair).
    ///
    /// # Errors
    /// As [`repair`](Self::repair).
    #[deprecated(note = "use `repair`")]
    pub fn mend(&self, reach: Reach, system: System) -> Result<(), MachineError> {
        self.repair(reach, system)
    }

    /// Restores damaged and missing files: keys from their copies, and the pinned host key from its
    /// copy or from the host key, if the store has it.
    ///
    /// # Errors
    /// [`MachineError::KeyLost`] if the private key for logins cannot be restored.
    pub fn repair(&self, reach: Reach, system: System) -> Result<(), MachineError> {
        // Before the creation of a machine there is nothing to restore.
        if !self.files.directory().exists() {
            return Ok(());
        }
        if system == System::Skep {
            let path = self.files.ssh_key();
            // The host key is written after this key.
            if restore_key_pair(&path)?.is_none() && self.files.host_key().exists() {
                return Err(MachineError::KeyLost { machine: self.machine.clone(), path });
            }
        } else {
            // Imported keys may have another format.
            kept::restore(&self.files.ssh_key(), KeyPair::is_private)?;
        }
        let is_pin = |bytes: &[u8]| std::str::from_utf8(bytes).is_ok_and(is_known_hosts);
        if !kept::restore(&self.files.known_hosts(), is_pin)?
            && let Some(host) = restore_key_pair(&self.files.host_key())?
        {
            self.pin(reach, &host)?;
        }
        Ok(())
    }

    /// Returns the public key for logins, as one line. Creates a missing key.
    ///
    /// # Errors
    /// [`MachineError::Store`], [`MachineError::Guest`].
    pub fn public_key(&self) -> Result<String, MachineError> {
        Ok(self.own_key()?.public)
    }

    /// Returns the public key for logins, if the key exists and was created for this machine, not imported.
    pub fn own_public_key(&self) -> Option<String> {
        let public = restore_key_pair(&self.files.ssh_key()).ok()??.public;
        public.ends_with(&format!(" {}", self.key_name())).then_some(public)
    }

    fn own_key(&self) -> Result<KeyPair, MachineError> {
        key_pair(&self.files.ssh_key(), &self.key_name())
    }

    /// Returns the comment of keys that are created for this machine.
    fn key_name(&self) -> String {
        format!("skep {}", self.machine)
    }

    fn pin(&self, reach: Reach, host: &KeyPair) -> Result<(), MachineError> {
        let line = known_hosts_line(reach.host, reach.ssh, &host.public);
        Ok(kept::write(&self.files.known_hosts(), line.as_bytes())?)
    }
}

/// Returns the key pair at `path` and `path.pub`. Creates it if there is no private key, and
/// restores a lost public key from the private one.
fn key_pair(path: &Path, comment: &str) -> Result<KeyPair, MachineError> {
    if let Some(pair) = restore_key_pair(path)? {
        return Ok(pair);
    }
    let pair = KeyPair::generate(comment)?;
    // The private key first: after an interruption, the public key is restored from it.
    kept::write(path, pair.private.expose_secret().as_bytes())?;
    write_private(&path.with_extension("pub"), format!("{}\n", pair.public).as_bytes())?;
    Ok(pair)
}

/// Returns the key pair at `path` if the private key or its copy exists, and restores both files.
fn restore_key_pair(path: &Path) -> Result<Option<KeyPair>, MachineError> {
    // The last key that is checked is the valid one. It is kept, because each parse derives the public key.
    let parsed = Cell::new(None);
    let is_key = |bytes: &[u8]| {
        let pair = KeyPair::of_private(bytes);
        let is_key = pair.is_some() || KeyPair::is_private(bytes);
        parsed.set(pair);
        is_key
    };
    if !kept::restore(path, is_key)? {
        return Ok(None);
    }
    let Some(pair) = parsed.take() else {
        let Ok(text) = skep_read::text(path, limit::KEY) else { return Ok(None) };
        // An imported key in a format from which the public key cannot be derived here. It is never
        // replaced, because the machine accepts only this key.
        let public = skep_read::text(path.with_extension("pub"), limit::KEY).unwrap_or_default();
        let public = public.trim_end().to_owned();
        return Ok(Some(KeyPair { private: SecretString::from(text), public }));
    };
    let (path, line) = (path.with_extension("pub"), format!("{}\n", pair.public));
    if skep_read::text(&path, limit::KEY).ok().as_deref() != Some(&line) {
        write_private(&path, line.as_bytes())?;
    }
    Ok(Some(pair))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_of_a_login_is_restored() {
        let home = tempfile::tempdir().unwrap();
        let id = MachineId { cluster: "c".parse().unwrap(), machine: "m".parse().unwrap() };
        let entry = Login::new(&Layout::new(home.path()), home.path(), "store", &id);
        let files = entry.files.clone();
        let reach = Reach::direct([127, 0, 0, 1].into());
        let login = key_pair(&files.ssh_key(), "skep m").unwrap();
        let host = key_pair(&files.host_key(), "host key of m").unwrap();
        let repair = || entry.repair(reach, System::Skep);
        repair().unwrap();
        let pin = known_hosts_line(reach.host, reach.ssh, &host.public);
        let all = [
            files.ssh_key(),
            files.ssh_key().with_extension("pub"),
            files.host_key(),
            files.known_hosts(),
        ];
        let good: Vec<_> = all.iter().map(|path| fs_err::read(path).unwrap()).collect();
        assert_eq!(good[3], pin.as_bytes());
        assert_eq!(good[1], format!("{}\n", login.public).as_bytes());
        for (path, good) in all.iter().zip(&good) {
            for damage in [Some(&b""[..]), Some(b"\x00\xff\x80"), None] {
                match damage {
                    Some(bytes) => fs_err::write(path, bytes).unwrap(),
                    None => fs_err::remove_file(path).unwrap(),
                }
                repair().unwrap();
                if *path != files.host_key() {
                    assert_eq!(fs_err::read(path).unwrap(), *good, "{}", path.display());
                }
            }
        }
        // If its copy is lost too, the pinned key is restored from the host key. A lost login key is an error.
        fs_err::remove_file(files.known_hosts()).unwrap();
        skep_store::file::remove(&files.known_hosts()).unwrap();
        repair().unwrap();
        assert_eq!(fs_err::read(files.known_hosts()).unwrap(), pin.as_bytes());
        skep_store::file::remove(&files.ssh_key()).unwrap();
        let error = repair().unwrap_err().to_string();
        assert!(error.contains("id_ed25519") && !error.contains("down"), "{error}");
    }

    #[test]
    fn a_seed_has_the_keys_that_are_there() {
        let home = tempfile::tempdir().unwrap();
        let id = MachineId { cluster: "c".parse().unwrap(), machine: "m".parse().unwrap() };
        let login = Login::new(&Layout::new(home.path()), home.path(), "store", &id);
        let reach = Reach::direct([127, 0, 0, 1].into());
        let (first, again) = (login.seed(reach).unwrap(), login.seed(reach).unwrap());
        assert_eq!(first.authorized_keys, again.authorized_keys);
        assert_eq!(first.host_key.expose_secret(), again.host_key.expose_secret());
        assert_eq!(login.own_public_key().as_ref(), first.authorized_keys.first());
        let alone = login.seed_without_host_key().unwrap();
        assert_eq!(alone.authorized_keys, first.authorized_keys);
        assert!(alone.host_key.expose_secret().is_empty());
        let access = login.access(Some(reach));
        assert!(access.known_hosts.exists() && access.key.exists());
    }
}
