//! Imports machines from docker-machine's store, which remains unchanged.
//!
//! [`store`] reads `config.json` (version 3) of docker-machine 0.16. VirtualBox machines are
//! adopted as they are, under their name in VirtualBox; hosts with SSH and engines' URLs are
//! recorded. Private keys are copied, so that the two stores are independent.
//!
//! The engines still trust docker-machine's certificate authority, whose key skep does not use. The
//! docker CLI needs docker-machine's certificates for a machine until `provision` issues some from
//! this store.

pub mod machine;
pub mod store;

use std::{
    io,
    path::{Path, PathBuf},
};

pub use skep_access::error::import::ImportError;
use skep_access::{
    ClusterError, Home, MachineRecord, connect::find::everything, drivers::require_passed,
};
use skep_context::Context;
use skep_machine::{
    DriverKind, DriverOptions, Request,
    none::EngineUrl,
    ssh::Host,
    virtualbox::{self, Iso},
};
use skep_model::{ClusterName, MachineName, Size};
use skep_store::Journal;

pub use self::machine::ImportedMachine;
use self::{
    machine::{ImportCandidate, Keys, add_to_record},
    store::{Driver, Entry, Login},
};
use crate::machines::{place_for, record_for};

/// A megabyte, as docker-machine counts, in bytes.
const MEGABYTE: u64 = 1 << 20;

/// The size limit of a `config.json`, in bytes.
const MAX_FILE: u64 = 1 << 20;

/// The machines to import, and where to.
#[derive(Debug, Clone)]
pub struct MachineStore<'a> {
    pub from: &'a Path,
    /// Only these machines; all if empty.
    pub only: &'a [String],
    /// Machines to rename: the name in docker-machine, and the new one.
    pub renamed: &'a [(String, MachineName)],
    /// The cluster to add them to; if `None`, one is chosen for each by its driver.
    pub cluster: Option<ClusterName>,
    /// The cluster that is tried first.
    pub default_cluster: ClusterName,
    /// Only report what would be done.
    pub dry_run: bool,
}

#[doc(hidden)]
#[deprecated(note = "use `MachineStore`")]
pub type Source<'a> = MachineStore<'a>;

/// Returns the names of the machines to import, sorted.
pub fn list_entries(source: &MachineStore<'_>) -> Result<Vec<String>, ImportError> {
    let from = source.from.to_owned();
    let found = match fs_err::read_dir(from.join("machines")) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(ImportError::NoStore { from });
        }
        Err(source) => return Err(ImportError::NoEntries { from, source }),
    };
    // docker-machine ignores names that begin with a dot, as file managers do.
    let mut found: Vec<String> = found
        .filter_map(Result::ok)
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| !name.starts_with('.'))
        .collect();
    found.sort_unstable();
    let renamed = source.renamed.iter().map(|(old, _)| old);
    if let Some(missing) = source.only.iter().chain(renamed).find(|name| !found.contains(name)) {
        return Err(ImportError::NoMachine { machine: missing.clone(), from, known: found });
    }
    found.retain(|name| source.only.is_empty() || source.only.contains(name));
    Ok(found)
}

/// Reads and checks an entry. Returns its name here, and the machine to import, unless it was imported before.
pub async fn plan_import(
    home: &Home,
    source: &MachineStore<'_>,
    entry: &str,
    context: Context<'_>,
) -> Result<(MachineName, Option<ImportedMachine>), ClusterError> {
    let taken = read_candidate(source, &source.from.join("machines").join(entry), entry)?;
    let name = taken.name.clone();
    let all = everything(home)?;
    let kind = taken.record.options.kind();
    let there = all.clusters.iter().find_map(|cluster| {
        let machine = cluster.record().machine(taken.name.as_str())?;
        Some((cluster.id(machine), machine))
    });
    if let Some((id, machine)) = &there {
        // Only the options: the address of a VirtualBox machine may have changed.
        if machine.options != taken.record.options {
            let cluster = id.cluster.clone();
            return Err(ImportError::Exists { cluster, entry: entry.into() }.into());
        }
        let made = Journal::made_in(&home.layout().cluster(&id.cluster).journal())?;
        if made.contains(&home.provider(kind).resource(id)) {
            return Ok((name, None));
        }
    }
    let interrupted = there.map(|(id, _)| id);
    let cluster = match &source.cluster {
        Some(name) => name.clone(),
        None => place_for(home, kind, &source.default_cluster)?,
    };
    check_importable(home, &cluster, &taken, context).await?;
    let machine = ImportedMachine { cluster, taken, interrupted };
    Ok((name, Some(machine)))
}

/// Reads one entry with its key, and checks both.
fn read_candidate(
    source: &MachineStore<'_>,
    directory: &Path,
    entry: &str,
) -> Result<ImportCandidate, ImportError> {
    let config = directory.join("config.json");
    // A link to itself cannot be read, but is not missing either.
    match fs_err::metadata(directory) {
        Ok(found) if found.is_dir() => {}
        Ok(_) => return Err(ImportError::NoDirectory),
        Err(error) => return Err(ImportError::Closed(error)),
    }
    let text = skep_read::text(&config, MAX_FILE).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => ImportError::NoConfig,
        _ => ImportError::Unreadable(error),
    })?;
    let Entry { name, driver, engine } = store::read(&text)?;
    if name != entry {
        return Err(ImportError::OtherMachine { name });
    }
    let old = name;
    let renamed = source.renamed.iter().find(|(of, _)| *of == old).map(|(_, name)| name.clone());
    let name = match renamed {
        Some(name) => name,
        None => old.parse().map_err(|source| ImportError::Name { entry: old.clone(), source })?,
    };
    let mut record =
        MachineRecord { engine, ..MachineRecord::new(name.clone(), None, 0, DriverKind::None) };
    let login = match driver {
        Driver::Other(driver) => {
            return Err(ImportError::Driver { driver });
        }
        Driver::None { url } => {
            let url = EngineUrl(url);
            url.authority()?;
            record.options = DriverOptions::None(Some(url));
            None
        }
        Driver::Generic(login) => {
            let address = login.address.ok_or(ImportError::NoAddress)?;
            skep_guest::check_user(&login.user)?;
            record.address = Some(address);
            record.options = DriverOptions::Ssh(Some(Host {
                address,
                ssh_port: login.port,
                engine_port: login.engine_port,
                user: login.user.clone(),
                jump: None,
            }));
            Some(login)
        }
        Driver::Virtualbox(found) => {
            skep_guest::check_user(&found.login.user)?;
            record.address = Some(found.login.address.ok_or(ImportError::Off)?);
            let cidr = found.host_only;
            let host_only = cidr.parse().map_err(|_| ImportError::Network { text: cidr })?;
            record.size = Size {
                memory: found.memory.checked_mul(MEGABYTE).filter(|&bytes| bytes > 0),
                cpus: Some(found.cpus).filter(|&cpus| cpus > 0),
                disk: found.disk.checked_mul(MEGABYTE).filter(|&bytes| bytes > 0),
            };
            record.options = DriverOptions::Virtualbox(Some(Box::new(virtualbox::Options {
                iso: Iso::Boot2docker(directory.join("boot2docker.iso")),
                host_only,
                host_only_nic: found.host_only_nic,
                nat_nic: found.nat_nic,
                ui: found.ui,
                vm: Some(old),
                ..virtualbox::Options::default()
            })));
            Some(found.login)
        }
    };
    let keys = login.map(|login| read_keys(source, directory, &login)).transpose()?;
    Ok(ImportCandidate { name, record, keys })
}

/// Reads a machine's key: next to its configuration, because the store may have been moved, or else
/// at the configured path. Keys outside the store are refused: a link or a configuration in another
/// user's store could otherwise make skep copy any file.
fn read_keys(
    source: &MachineStore<'_>,
    directory: &Path,
    login: &Login,
) -> Result<Keys, ImportError> {
    let written = Path::new(&login.key);
    let beside = written.file_name().map(|name| directory.join(name));
    let mut places: Vec<PathBuf> = beside.into_iter().collect();
    places.extend([directory.join("id_rsa"), source.from.join(written)]);
    let is_there = |path: &&PathBuf| path.symlink_metadata().is_ok_and(|found| !found.is_dir());
    let key = places.iter().find(is_there);
    let key = key.ok_or_else(|| ImportError::NoKey { written: login.key.clone() })?;
    let refused = |source| ImportError::Key { path: key.clone(), source };
    let text = read_within(source.from, key).map_err(refused)?;
    skep_guest::check_private_key(&text).map_err(io::Error::other).map_err(refused)?;
    let public = read_within(source.from, &key.with_extension("pub"));
    // The public key is optional. A file of another format is ignored.
    let public = public
        .ok()
        .filter(|text| ["ssh-", "ecdsa-", "sk-"].iter().any(|kind| text.starts_with(kind)));
    Ok(Keys { private: text.into(), public })
}

/// Reads a regular file of the store. Refuses links to files outside.
fn read_within(store: &Path, path: &Path) -> io::Result<String> {
    let real = fs_err::canonicalize(path)?;
    if !real.starts_with(fs_err::canonicalize(store)?) {
        let why = "is outside the store: copy the key next to the machine's config.json";
        return Err(io::Error::other(why));
    }
    skep_read::text(&real, skep_read::limit::KEY)
}

/// Checks whether the driver and the cluster can take the machine.
async fn check_importable(
    home: &Home,
    cluster: &ClusterName,
    taken: &ImportCandidate,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let mut record = record_for(home, cluster, taken.record.options.kind())?;
    add_to_record(&mut record, taken)?;
    if !taken.record.options.features().makes_machines {
        // A host is imported even if it does not respond now.
        return Ok(());
    }
    let request = Request {
        cluster: cluster.clone(),
        new_machines: 0,
        subnet: record.subnet,
        new_network: false,
        size: taken.record.size,
        publish: Vec::new(),
        mounts: Vec::new(),
        options: taken.record.options.clone(),
    };
    let kind = taken.record.options.kind();
    let checks = home.provider(kind).preflight(&request, context).await;
    require_passed(kind, checks, context.cancel).map(drop)
}
