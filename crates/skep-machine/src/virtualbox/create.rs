//! Creates and removes machines.

use std::path::{Path, PathBuf};

use skep_context::Context;
use skep_model::{ClusterName, Reason};
use skep_os::Seed;
use skep_store::Resource;
use tokio_util::sync::CancellationToken;

use super::{
    Iso, Options, Share, VirtualBoxDriver,
    arguments::{NAT, Settings, free_port, shared_folder},
    parse::{self, Power, Vm},
    power::MachinePaths,
    program::Call,
    record::{BOOT2DOCKER_DISK, BOOT2DOCKER_ISO, Cluster, Machine, SKEP_ISO},
    replace::link_or_copy,
};
use crate::{
    DriverOptions, MachineError, MachineId, MachinePlan, network_cards,
    record::DesiredPower,
    vbox_error::{Cause, VBoxError},
};

/// Default memory of a machine, in bytes, as in docker-machine.
pub(super) const MEMORY: u64 = 1 << 30;
const CPUS: u32 = 1;
/// Default disk size of a machine, in bytes.
pub(super) const DISK: u64 = 20_000 << 20;
/// Disk sizes are multiples of this, in bytes.
const MEGABYTE: usize = 1 << 20;
/// The controller of all drives.
const CONTROLLER: &str = "SATA";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RemovalReason {
    Recreate,
    /// An interrupted command has left it.
    Leftover,
    Requested,
}

pub(super) fn options_or_default(given: &DriverOptions) -> Options {
    match given {
        DriverOptions::Virtualbox(Some(options)) => (**options).clone(),
        _ => Options::default(),
    }
}

impl VirtualBoxDriver {
    /// Creates a machine, unless it exists and has been started before.
    pub(super) async fn create_machine(
        &self,
        plan: &MachinePlan,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let paths = &self.paths(&plan.id);
        let (options, cancel) = (options_or_default(&plan.options), context.cancel);
        if self.is_kept(paths, cancel).await? {
            return Ok(());
        }
        if let Some(vm) = &options.vm {
            return self.adopt(paths, plan, vm, &options, cancel).await;
        }
        if paths.files.directory().exists() {
            // It was never started, and may be incomplete or have another seed.
            self.remove_machine(paths, RemovalReason::Recreate, cancel).await?;
        }
        let refuse = |error| paths.refuse_vbox("create", error);
        let cluster = self.cluster(&plan.id.cluster)?;
        let version = self.vbox.find(cancel).await.map_err(refuse)?.version;
        let macs = network_cards::mac_addresses("08:00:27", &self.store, &plan.id);
        let iso = self.iso(paths, &options, context).await?;
        // VirtualBox can write disks in parallel to other calls.
        let (disk, config, mut machine) = tokio::try_join!(
            self.disk(paths, plan, &options, cancel),
            self.config(paths, plan, &options, &cluster, &macs, cancel),
            self.register(paths, plan, &options, cancel),
        )?;
        let uuid = machine.uuid.clone();
        let owner = format!("made by skep: store {}, cluster {}", self.store, plan.id.cluster);
        let port = free_port();
        let settings = Settings {
            version,
            uuid: &uuid,
            owner: &owner,
            memory: plan.size.memory.unwrap_or(MEMORY) >> 20,
            cpus: plan.size.cpus.unwrap_or(CPUS),
            options: &options,
            wire: &cluster.wire,
            macs: &macs,
            ssh_port: port,
            console: &paths.files.console(),
        };
        let drives = [Some(("dvddrive", iso)), Some(("hdd", disk)), config.map(|it| ("hdd", it))];
        let mut calls = vec![
            settings.modify(),
            // The default is 30 ports, and the guest waits for each empty one when it boots.
            Call::new(["storagectl", &uuid, "--name", CONTROLLER, "--add", "sata"]).words([
                "--hostiocache",
                "on",
                "--portcount",
                &drives.len().to_string(),
            ]),
        ];
        for (port, (kind, medium)) in drives.into_iter().flatten().enumerate() {
            let call = Call::new(["storageattach", &uuid, "--storagectl", CONTROLLER])
                .words(["--port", &port.to_string(), "--device", "0", "--type", kind, "--medium"])
                .path(&medium);
            calls.push(call);
        }
        calls.extend(self.shares(&uuid, &options));
        for call in calls {
            self.vbox.run(call, cancel).await.map_err(refuse)?;
        }
        machine.ssh_port = (port != 0).then_some(port);
        if matches!(options.iso, Iso::Boot2docker(_)) && !options.no_dhcp {
            let _lock = self.vbox.lock(cancel).await?;
            let lease = self.lease(&cluster, &uuid, plan.address, cancel);
            machine.lease = lease.await.map_err(refuse)?;
        }
        if options.iso == Iso::Skep && self.given_iso.is_none() {
            machine.system = Some((self.os)()?.iso_digest());
        }
        // Last, because until then its record marks it as incomplete.
        machine.wanted = DesiredPower::New;
        Ok(paths.files.write(&machine)?)
    }

    /// Returns whether the machine exists and has been started before.
    async fn is_kept(
        &self,
        paths: &MachinePaths,
        cancel: &CancellationToken,
    ) -> Result<bool, MachineError> {
        let Some(record) = paths.files.read::<Machine>()? else { return Ok(false) };
        if matches!(record.wanted, DesiredPower::Made | DesiredPower::New) {
            return Ok(false);
        }
        let found = self.vm(&record.uuid, cancel).await;
        if found.map_err(|error| paths.refuse_vbox("create", error))?.is_some() {
            return Ok(true);
        }
        // Only its registration is missing, so the data on its disk must be kept.
        let disks = [paths.files.data(), paths.files.other(BOOT2DOCKER_DISK)];
        let Some(disk) = disks.into_iter().find(|disk| disk.exists()) else { return Ok(false) };
        let (directory, name) = (paths.files.directory().display(), &record.name);
        let text =
            format!("VirtualBox no longer knows it, but its disk exists ({})", disk.display());
        let fix = format!(
            "register it again with `VBoxManage registervm {directory}/{name}/{name}.vbox`"
        );
        Err(paths.id.refuse_for("create", Reason::new(text, fix.into())))
    }

    /// Places the boot image in the machine's directory, because the machine needs it as long as it
    /// exists. Returns its path.
    async fn iso(
        &self,
        paths: &MachinePaths,
        options: &Options,
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<PathBuf, MachineError> {
        let (from, to) = match (&options.iso, &self.given_iso) {
            (Iso::Boot2docker(path), _) => (path.clone(), paths.files.other(BOOT2DOCKER_ISO)),
            (Iso::Skep, Some(path)) => (path.clone(), paths.files.other(SKEP_ISO)),
            (Iso::Skep, None) => {
                let image = (self.os)()?.ensure_iso(events, cancel).await?;
                (image.iso, paths.files.other(SKEP_ISO))
            }
        };
        skep_store::file::create_private_dir(paths.files.directory())?;
        let refuse = |error| paths.id.refuse("create", format!("cannot get its ISO: {error}"));
        link_or_copy(&from, &to).map(|()| to).map_err(refuse)
    }

    async fn disk(
        &self,
        paths: &MachinePaths,
        plan: &MachinePlan,
        options: &Options,
        cancel: &CancellationToken,
    ) -> Result<PathBuf, MachineError> {
        let refuse = |error| paths.refuse_vbox("create", error);
        let bytes = plan.size.disk.unwrap_or(DISK);
        let (path, call) = match (&options.import_vm, &options.iso) {
            (Some(vm), _) => {
                let path = paths.files.other(BOOT2DOCKER_DISK);
                let from = self.disk_of(paths, vm, cancel).await?;
                let call = Call::new(["clonemedium", "disk", &from]).path(&path);
                (path, call.words(["--format", "VMDK"]))
            }
            (None, Iso::Skep) => {
                // An empty disk, which the guest formats at its first boot.
                let path = paths.files.data();
                let megabytes = (bytes >> 20).to_string();
                let call = Call::new(["createmedium", "disk", "--filename"]).path(&path);
                (path, call.words(["--size", &megabytes, "--format", "VDI"]))
            }
            (None, Iso::Boot2docker(_)) => {
                let path = paths.files.other(BOOT2DOCKER_DISK);
                let call = Call::new(["convertfromraw", "stdin"]).path(&path);
                let call = call.words([&bytes.to_string(), "--format", "VMDK"]);
                let tar =
                    format_me(&plan.seed).map_err(|error| paths.id.refuse("create", error))?;
                (path, call.stdin(tar))
            }
        };
        self.vbox.run(call.long(), cancel).await.map_err(refuse)?;
        Ok(path)
    }

    /// Returns the disk of another machine, from the port that docker-machine and boot2docker use.
    async fn disk_of(
        &self,
        paths: &MachinePaths,
        vm: &str,
        cancel: &CancellationToken,
    ) -> Result<String, MachineError> {
        let refuse = |reason| Err(paths.id.refuse("create", reason));
        match self.vm(vm, cancel).await {
            Ok(Some(Vm { power: Power::Running | Power::Paused | Power::Changing, .. })) => {
                refuse(format!("the disk of {vm} is in use: `VBoxManage controlvm {vm} poweroff`"))
            }
            Ok(Some(Vm { disk: Some(disk), .. })) => Ok(disk),
            Ok(Some(_)) => refuse(format!("{vm} has no disk on port 1 of its SATA controller")),
            Ok(None) => refuse(format!("{vm} not found: `VBoxManage list vms` lists all")),
            Err(error) => Err(paths.refuse_vbox("create", error)),
        }
    }

    /// Creates the configuration disk, with seed and network settings. boot2docker has none.
    async fn config(
        &self,
        paths: &MachinePaths,
        plan: &MachinePlan,
        options: &Options,
        cluster: &Cluster,
        macs: &[String; 2],
        cancel: &CancellationToken,
    ) -> Result<Option<PathBuf>, MachineError> {
        if options.iso != Iso::Skep {
            return Ok(None);
        }
        let mut bytes = network_cards::configuration_disk(plan, &NAT, macs, cluster.subnet)?;
        bytes.resize(bytes.len().next_multiple_of(MEGABYTE), 0);
        let path = paths.files.config();
        // By standard input, so that the disk is the only file with the keys.
        let call = Call::new(["convertfromraw", "stdin"])
            .path(&path)
            .words([&bytes.len().to_string(), "--format", "VDI"])
            .stdin(bytes)
            .long();
        self.vbox.run(call, cancel).await.map_err(|error| paths.refuse_vbox("create", error))?;
        only_its_owner_reads(&path).map_err(|error| paths.id.refuse("create", error))?;
        Ok(Some(path))
    }

    /// Registers a machine under a unique name. VirtualBox itself accepts duplicate names.
    async fn register(
        &self,
        paths: &MachinePaths,
        plan: &MachinePlan,
        options: &Options,
        cancel: &CancellationToken,
    ) -> Result<Machine, MachineError> {
        let refuse = |error| paths.refuse_vbox("create", error);
        let _lock = self.vbox.lock(cancel).await?;
        let all = self.vms_named(&candidate_names(&paths.id), cancel).await.map_err(refuse)?;
        let (strays, all): (Vec<Vm>, Vec<Vm>) =
            all.into_iter().partition(|vm| is_in(&vm.settings, paths.files.directory()));
        let name = self.free_name(paths, &all)?;
        for stray in &strays {
            // Only its files were removed.
            self.discard(paths, stray, None, "create", cancel).await?;
        }
        let call = Call::new(["createvm", "--basefolder"]).path(paths.files.directory()).words([
            "--name",
            &name,
            "--register",
        ]);
        let uuid = match self.vbox.run(call, cancel).await {
            Ok(text) => parse::created_uuid(&text).map(str::to_owned),
            // An earlier attempt created it despite an error: nothing else creates machines there.
            Err(error) if error.cause() == Some(Cause::NameTaken) => {
                let mut all = self.vms(cancel).await.map_err(refuse)?.into_iter();
                let its = all.find(|vm| is_in(&vm.settings, paths.files.directory()));
                Some(its.ok_or_else(|| refuse(error))?.uuid)
            }
            Err(error) => return Err(refuse(error)),
        };
        let uuid = uuid.ok_or_else(|| {
            paths.id.refuse("create", "VirtualBox did not report the new machine")
        })?;
        let machine = Machine::new(uuid, name, plan.address, options.ui.clone());
        // Immediately, so that a removal knows its UUID from now on.
        paths.files.write(&machine)?;
        Ok(machine)
    }

    /// Returns the machine's name for VirtualBox. If another cluster of this store has a machine of
    /// that name, the cluster's name is added.
    fn free_name(&self, paths: &MachinePaths, all: &[Vm]) -> Result<String, MachineError> {
        let clusters = self.storage.layout.clusters();
        let with = |name: &str| all.iter().find(|vm| vm.name == name).cloned();
        let [name, longer] = candidate_names(&paths.id);
        let is_ours = |vm: &Vm| is_in(&vm.settings, &clusters);
        let taken = match with(&name) {
            None => return Ok(name),
            Some(vm) if is_ours(&vm) => match with(&longer) {
                None => return Ok(longer),
                Some(vm) => vm,
            },
            Some(vm) => vm,
        };
        Err(paths.id.refuse(
            "create",
            format!(
                "VirtualBox already has a machine {} that skep did not create ({}): choose another \
                 name, or remove it with `VBoxManage unregistervm {} --delete`",
                taken.name, taken.settings, taken.uuid
            ),
        ))
    }

    /// Returns the calls that share a directory of this host. skep's guest system cannot mount any,
    /// so the default directory is omitted for it.
    fn shares(&self, uuid: &str, options: &Options) -> Vec<Call> {
        if (&options.iso, &options.share) == (&Iso::Skep, &Share::Homes) {
            return Vec::new();
        }
        const PREFIX: &str = "/VirtualBox/GuestAdd/SharedFolders";
        let property = |name: &str| {
            Call::new(["guestproperty", "set", uuid, &format!("{PREFIX}/{name}"), "/"])
        };
        let mut calls = vec![property("MountPrefix"), property("MountDir")];
        if let Some((name, path)) = shared_folder(&options.share, &self.host) {
            let links = format!("VBoxInternal2/SharedFoldersEnableSymlinksCreate/{name}");
            calls.push(
                Call::new(["sharedfolder", "add", uuid, "--name", &name, "--hostpath"])
                    .path(&path)
                    .words(["--automount"]),
            );
            calls.push(Call::new(["setextradata", uuid, &links, "1"]));
        }
        calls
    }

    /// Adopts a machine of docker-machine without changing it.
    async fn adopt(
        &self,
        paths: &MachinePaths,
        plan: &MachinePlan,
        vm: &str,
        options: &Options,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let found =
            self.vm(vm, cancel).await.map_err(|error| paths.refuse_vbox("import", error))?;
        let found = found.ok_or_else(|| {
            let reason = format!("VirtualBox has no machine {vm}: was it removed there?");
            paths.id.refuse("import", reason)
        })?;
        let wanted =
            if found.power == Power::Running { DesiredPower::On } else { DesiredPower::Off };
        let ui = options.ui.clone();
        let mut machine = Machine::new(found.uuid, found.name, plan.address, ui);
        machine.wanted = wanted;
        machine.is_adopted = true;
        Ok(paths.files.write(&machine)?)
    }

    /// Stops a machine and removes everything that belongs to it, in VirtualBox and in the store.
    ///
    /// An adopted machine is only removed from VirtualBox if the user requested it. As a leftover
    /// of an interrupted command, it only loses its record.
    pub(super) async fn remove_machine(
        &self,
        paths: &MachinePaths,
        action: RemovalReason,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let (action, is_meant) = match action {
            RemovalReason::Recreate => ("create", false),
            RemovalReason::Leftover => ("remove", false),
            RemovalReason::Requested => ("remove", true),
        };
        let refuse = |error| paths.refuse_vbox(action, error);
        // An unreadable record must not prevent the removal of its machine.
        let record = paths.files.read::<Machine>().ok().flatten();
        // A query of a machine that is being removed in parallel can fail, so others are only searched without a record.
        let found = match &record {
            Some(record) => self.vm(&record.uuid, cancel).await.map(Vec::from_iter),
            None => self.vms(cancel).await,
        };
        let (all, is_missing) = match found {
            Ok(all) => (all, false),
            // Without VirtualBox, its machines do not exist either.
            Err(VBoxError::Missing) => (Vec::new(), true),
            Err(error) => return Err(refuse(error)),
        };
        let directory = paths.files.directory();
        let is_its = |vm: &&Vm| {
            let is_recorded =
                |record: &Machine| record.uuid == vm.uuid && (is_meant || !record.is_adopted);
            is_in(&vm.settings, directory) || record.as_ref().is_some_and(is_recorded)
        };
        for vm in all.iter().filter(is_its) {
            let lease = record.as_ref().and_then(|record| record.lease.as_deref());
            self.discard(paths, vm, lease, action, cancel).await?;
        }
        // The disk of a machine that VirtualBox still has must not be removed.
        if let Some(record) = record.filter(|record| is_meant || !record.is_adopted)
            && !is_missing
            && self.vm(&record.uuid, cancel).await.map_err(refuse)?.is_some()
        {
            let text = format!("VirtualBox still has it, as {}", record.uuid);
            return Err(paths.id.refuse(action, text));
        }
        // For some seconds, VirtualBox still lists images, and disks that were never attached.
        let MachinePaths { files, .. } = paths;
        let images = [SKEP_ISO, BOOT2DOCKER_ISO].map(|name| ("dvd", files.other(name)));
        let disks = [files.data(), files.other(BOOT2DOCKER_DISK)].map(|path| ("disk", path));
        for (kind, path) in images.into_iter().chain(disks) {
            if path.exists() {
                let call = Call::new(["closemedium", kind]).path(&path);
                let _ = self.vbox.run(call, cancel).await;
            }
        }
        // The record first: without it the machine no longer exists, even if the rest remains.
        skep_store::file::remove(&paths.files.record())?;
        Ok(skep_store::file::remove_dir(directory)?)
    }

    /// Stops a machine and removes it from VirtualBox, with its disks.
    async fn discard(
        &self,
        paths: &MachinePaths,
        vm: &Vm,
        lease: Option<&str>,
        action: &'static str,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        self.power_off_vm(paths, &vm.uuid, action, cancel).await?;
        if let Some(network) = lease {
            let call = Call::new(["dhcpserver", "modify", "--network", network]).words([
                "--vm",
                &vm.uuid,
                "--nic",
                "2",
                "--remove-config",
            ]);
            // If this fails, it is removed with the machine or the network.
            let _ = self.vbox.run(call, cancel).await;
        }
        let call = Call::new(["unregistervm", &vm.uuid, "--delete"]).long();
        match self.vbox.run(call, cancel).await {
            Err(error) if error.cause() != Some(Cause::NoSuchMachine) => {
                Err(paths.refuse_vbox(action, error))
            }
            _ => Ok(()),
        }
    }

    /// Returns all existing resources of a cluster, machines first.
    pub(super) async fn existing_resources(
        &self,
        cluster: &ClusterName,
        cancel: &CancellationToken,
    ) -> Result<Vec<Resource>, MachineError> {
        let mut machines = self.storage.created_machines(cluster)?;
        let directory = self.storage.layout.cluster(cluster).machines();
        match self.vms(cancel).await {
            Ok(all) => {
                // VirtualBox may still have machines whose files are missing.
                let names =
                    all.iter().filter_map(|vm| first_component_below(&vm.settings, &directory));
                let names = names.filter_map(|name| name.parse().ok());
                machines
                    .extend(names.map(|machine| MachineId { cluster: cluster.clone(), machine }));
            }
            Err(VBoxError::Missing) => {}
            Err(error) => {
                let action = format!("list the machines of cluster {cluster}");
                return Err(Self::refuse(&action, error));
            }
        }
        machines.sort_unstable();
        machines.dedup();
        Ok(self.storage.resources(cluster, &machines))
    }
}

/// Returns the names that a machine can have in VirtualBox, the preferred one first.
fn candidate_names(id: &MachineId) -> [String; 2] {
    [id.machine.to_string(), format!("{}-{}", id.cluster, id.machine)]
}

/// Returns whether a settings file is in a directory.
fn is_in(settings: &str, directory: &Path) -> bool {
    first_component_below(settings, directory).is_some()
}

/// Returns the first component of a settings file's path below a directory, with or without symbolic
/// links resolved.
fn first_component_below(settings: &str, directory: &Path) -> Option<String> {
    let path = Path::new(settings);
    let real = fs_err::canonicalize(directory).ok();
    let rest =
        path.strip_prefix(directory).ok().or_else(|| path.strip_prefix(real.as_deref()?).ok())?;
    rest.components().next()?.as_os_str().to_str().map(str::to_owned)
}

fn only_its_owner_reads(path: &Path) -> std::io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    fs_err::set_permissions(path, std::fs::Permissions::from_mode(0o600))
}

/// Creates the archive that boot2docker expects at the beginning of a disk: the request to format
/// it, and the public keys for logins.
fn format_me(seed: &Seed) -> std::io::Result<Vec<u8>> {
    const MAGIC: &str = "boot2docker, please format-me";
    let mut keys = String::new();
    for key in &seed.authorized_keys {
        keys.push_str(key.trim());
        keys.push('\n');
    }
    let mut tar = tar::Builder::new(Vec::new());
    let mut add = |name: &str, kind, mode, content: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, name, content)
    };
    add(MAGIC, tar::EntryType::Regular, 0o644, MAGIC.as_bytes())?;
    add(".ssh", tar::EntryType::Directory, 0o700, &[])?;
    add(".ssh/authorized_keys", tar::EntryType::Regular, 0o644, keys.as_bytes())?;
    add(".ssh/authorized_keys2", tar::EntryType::Regular, 0o644, keys.as_bytes())?;
    tar.into_inner()
}
