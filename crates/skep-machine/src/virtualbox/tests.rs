//! The driver with a scripted VBoxManage: its calls, their order, and the handling of the output.

mod calls;
mod network;

use std::{
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use ipnet::Ipv4Net;
use skep_context::Context;
use skep_model::{ClusterName, Events, MachineState, Size, Verdict};
use skep_os::{OsError, Seed};
use skep_store::{Journal, Layout};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::{Host, Iso, Options, Os, VirtualBoxDriver};
use crate::{
    DriverOptions, MachineId, MachinePlan, Request, Work,
    roles::{Discovery as _, Lifecycle as _, PowerControl as _},
};

/// A host with a VBoxManage, and a store.
struct Bench {
    home: TempDir,
    driver: VirtualBoxDriver,
    journal: Journal,
    events: Events,
    cancel: CancellationToken,
}

impl Bench {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let program = home.path().join("VBoxManage");
        // A link, because a program that was just written may still be busy.
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/src/virtualbox/fixtures/VBoxManage");
        symlink(script, &program).unwrap();
        fs_err::create_dir_all(home.path().join("etc/vbox")).unwrap();
        fs_err::create_dir(home.path().join("vms")).unwrap();
        fs_err::write(home.path().join("etc/vbox/networks.conf"), "* 192.168.0.0/16\n").unwrap();
        fs_err::write(home.path().join("b2d.iso"), "an image").unwrap();
        let driver = driver(home.path()).with_program(program);
        let journal = Journal::open(&home.path().join("journal")).unwrap();
        Self { home, driver, journal, events: Events::none(), cancel: CancellationToken::new() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs_err::write(self.path(name), text).unwrap();
    }

    fn work(&self) -> Work<'_> {
        Work { journal: &self.journal, context: self.context() }
    }

    fn context(&self) -> Context<'_> {
        Context::new(&self.events, &self.cancel)
    }

    /// Returns the calls of VBoxManage since the last time, without values that vary between runs.
    fn asked(&self) -> String {
        let asked = fs_err::read_to_string(self.path("asked")).unwrap_or_default();
        let _ = fs_err::remove_file(self.path("asked"));
        let asked = in_order(&asked.replace(&self.home.path().display().to_string(), "/HOME"));
        let Some((before, rest)) = asked.split_once(",tcp,127.0.0.1,") else { return asked };
        let (_, after) = rest.split_once(',').unwrap();
        format!("{before},tcp,127.0.0.1,PORT,{after}")
    }

    fn files(&self, machine: &str) -> PathBuf {
        Layout::new(self.path("store"))
            .cluster(&cluster())
            .machine(&machine.parse().unwrap())
            .directory()
            .join("virtualbox")
    }

    async fn prepare(&self) -> Ipv4Net {
        let wanted = Some("192.168.99.0/24".parse().unwrap());
        self.driver.prepare(&cluster(), wanted, self.work()).await.unwrap().unwrap()
    }

    async fn running(&self, machine: &str) -> MachinePlan {
        self.prepare().await;
        let plan = plan(machine, DriverOptions::Virtualbox(None));
        self.driver.create(&plan, self.work()).await.unwrap();
        self.driver.start(&plan.id, self.context()).await.unwrap();
        plan
    }

    async fn state(&self, machine: &str) -> MachineState {
        let states = self.driver.states(&cluster()).await.unwrap();
        states.get(machine).copied().unwrap_or(MachineState::Absent)
    }
}

/// Moves calls that write disks before the registration of the machine, which runs in parallel.
fn in_order(asked: &str) -> String {
    let makes_disks = |line: &str| {
        ["convertfromraw", "createmedium", "clonemedium"].iter().any(|verb| line.starts_with(verb))
    };
    let lines: Vec<&str> = asked.lines().collect();
    let registered = lines.iter().position(|line| line.starts_with("createvm")).unwrap_or(0);
    let listed = lines[..registered].iter().rposition(|line| line.starts_with("list vms"));
    let (mut disks, rest): (Vec<&str>, Vec<&str>) =
        lines.iter().partition(|line| makes_disks(line));
    disks.sort_unstable();
    let before =
        listed.map_or(0, |listed| lines[..listed].iter().filter(|line| !makes_disks(line)).count());
    let all = rest[..before].iter().chain(&disks).chain(&rest[before..]);
    all.map(|line| format!("{line}\n")).collect()
}

fn driver(home: &Path) -> VirtualBoxDriver {
    let host = Host {
        root: home.to_owned(),
        os: Os::Linux,
        runtime: home.join("run"),
        holder: "process 1, a test".into(),
    };
    let os = || Err(OsError::Cancelled);
    VirtualBoxDriver::new(Layout::new(home.join("store")), "store1", Box::new(os), host)
        .with_iso(home.join("b2d.iso"))
}

fn cluster() -> ClusterName {
    "skep".parse().unwrap()
}

fn plan(machine: &str, options: DriverOptions) -> MachinePlan {
    let name = || machine.parse().unwrap();
    let id = MachineId { cluster: cluster(), machine: name() };
    let seed = Seed::new(name(), "ssh-ed25519 AAAA me", "a host key".into());
    MachinePlan::new(id, [192, 168, 99, 100].into(), seed, options)
}

fn request(options: Options) -> Request {
    Request {
        cluster: cluster(),
        new_machines: 1,
        subnet: None,
        new_network: true,
        size: Size::default(),
        publish: Vec::new(),
        mounts: Vec::new(),
        options: DriverOptions::Virtualbox(Some(Box::new(options))),
    }
}

#[tokio::test]
async fn a_machine_is_made_started_stopped_and_removed() {
    let bench = Bench::new();
    let plan = bench.running("web1").await;
    insta::assert_snapshot!("made_and_started", bench.asked());
    // Repeated operations change nothing.
    bench.driver.create(&plan, bench.work()).await.unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    assert_eq!(bench.state("web1").await, MachineState::Running);
    bench.asked();
    bench.driver.stop(&plan.id, bench.context()).await.unwrap();
    assert_eq!(bench.state("web1").await, MachineState::Stopped);
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    bench.driver.remove(&plan.id, bench.work()).await.unwrap();
    assert!(!bench.files("web1").exists());
    let [network] = &bench.journal.outstanding().unwrap()[..] else { panic!("more is left") };
    bench.driver.remove_resource(&cluster(), network, bench.work()).await.unwrap();
    assert_eq!(bench.driver.resources(&cluster()).await.unwrap(), []);
    assert_eq!(bench.journal.outstanding().unwrap(), []);
    insta::assert_snapshot!("stopped_and_removed", bench.asked());
}

#[tokio::test]
async fn the_seed_is_on_the_configuration_disk_and_in_no_argument() {
    let bench = Bench::new();
    bench.running("web1").await;
    assert!(!bench.asked().contains("a host key"));
    let disk = fs_err::read(bench.files("web1").join("config.vdi")).unwrap();
    assert_eq!(disk.len() % (1 << 20), 0);
    let text = String::from_utf8_lossy(&disk);
    assert!(text.contains("a host key") && text.contains(" 192.168.99.100/24 -"), "its network");
    assert!(text.contains(" 10.0.2.15/24 10.0.2.2 10.0.2.3"), "the way out");
}

/// Compares the arguments with recorded ones of docker-machine, for a VirtualBox of its time.
#[tokio::test]
async fn boot2docker_is_told_what_docker_machine_told_it() {
    let bench = Bench::new();
    bench.write("version", "6.1.50r161033\n");
    bench.prepare().await;
    let options = Options {
        iso: Iso::Boot2docker(bench.path("b2d.iso")),
        host_only_nic: "Am79C973".into(),
        ..Options::default()
    };
    let plan = plan("vb1", DriverOptions::Virtualbox(Some(Box::new(options))));
    fs_err::create_dir(bench.path("home")).unwrap();
    bench.asked();
    bench.driver.create(&plan, bench.work()).await.unwrap();
    let asked = bench.asked();
    let recorded = include_str!("fixtures/docker-machine-create.log");
    let words = |text: &str| -> Vec<String> {
        let lines = text.lines().filter(|line| line.contains("modifyvm"));
        let words =
            lines.flat_map(|line| line.split(' ').skip_while(|word| !word.starts_with("--")));
        words.map(str::to_owned).collect()
    };
    let ours = words(&asked);
    // The port differs, and there is no earlier rule to delete.
    let theirs = words(recorded)
        .into_iter()
        .filter(|word| !word.contains("127.0.0.1") && !["delete", "ssh"].contains(&word.as_str()));
    for word in theirs {
        assert!(ours.contains(&word), "{word} is not in {ours:?}");
    }
    insta::assert_snapshot!("boot2docker_made", asked);
    let disk = fs_err::read(bench.files("vb1").join("disk.vmdk")).unwrap();
    assert!(disk.starts_with(b"boot2docker, please format-me"));
    assert!(String::from_utf8_lossy(&disk).contains("ssh-ed25519 AAAA me\n"));
}

#[tokio::test]
async fn a_name_that_virtualbox_has_is_refused_and_that_machine_kept() {
    let bench = Bench::new();
    bench.prepare().await;
    bench.write("vms/1", "name=web1 settings=/elsewhere/web1.vbox state='powered off' adapter=\n");
    let plan = plan("web1", DriverOptions::Virtualbox(None));
    let error = bench.driver.create(&plan, bench.work()).await.unwrap_err().to_string();
    insta::assert_snapshot!(error, @"cannot create machine web1: VirtualBox already has a machine \
                                     web1 that skep did not create (/elsewhere/web1.vbox): choose \
                                     another name, or remove it with `VBoxManage unregistervm 1 \
                                     --delete`");
    assert_eq!(bench.state("web1").await, MachineState::Absent);
    bench.driver.remove(&plan.id, bench.work()).await.unwrap();
    assert!(bench.path("vms/1").exists());
}

#[tokio::test]
async fn another_cluster_may_have_a_machine_of_the_same_name() {
    let bench = Bench::new();
    bench.prepare().await;
    let other = bench.path("store/clusters/other/machines/web1/virtualbox/web1/web1.vbox");
    let vm = format!("name=web1 settings={} state='powered off' adapter=\n", other.display());
    bench.write("vms/1", &vm);
    bench
        .driver
        .create(&plan("web1", DriverOptions::Virtualbox(None)), bench.work())
        .await
        .unwrap();
    assert!(bench.asked().contains("--name skep-web1 --register"));
}

/// Changes the state of the only machine, as VirtualBox's window can.
fn change(bench: &Bench, state: &str) {
    let file = "vms/00000000-0000-0000-0000-000000000000";
    let vm = fs_err::read_to_string(bench.path(file)).unwrap();
    bench.write(file, &vm.replace("running", state));
}

#[tokio::test]
async fn a_crashed_machine_can_be_stopped_and_a_saved_one_killed() {
    let bench = Bench::new();
    let plan = bench.running("web1").await;
    change(&bench, "gurumeditation");
    assert_eq!(bench.state("web1").await, MachineState::Failed);
    bench.driver.stop(&plan.id, bench.context()).await.unwrap();
    assert_eq!(bench.state("web1").await, MachineState::Stopped);
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    change(&bench, "saved");
    bench.driver.stop(&plan.id, bench.context()).await.unwrap();
    assert_eq!(bench.state("web1").await, MachineState::Saved);
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    assert_eq!(bench.state("web1").await, MachineState::Stopped);
}

#[tokio::test]
async fn a_paused_machine_resumes() {
    let bench = Bench::new();
    let plan = bench.running("web1").await;
    change(&bench, "paused");
    assert_eq!(bench.state("web1").await, MachineState::Stopped);
    bench.asked();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    assert!(bench.asked().ends_with("resume\n"));
    assert_eq!(bench.state("web1").await, MachineState::Running);
}

#[tokio::test]
async fn why_it_does_not_start_is_told_with_what_to_do() {
    let bench = Bench::new();
    let plan = bench.running("web1").await;
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    bench.write(
        "refuse",
        "startvm 00000000-0000-0000-0000-000000000000\nVT-x is disabled in the BIOS for all CPU \
         modes (VERR_VMX_MSR_ALL_VMX_DISABLED)\n",
    );
    let error = bench.driver.start(&plan.id, bench.context()).await.unwrap_err().to_string();
    insta::assert_snapshot!(error, @"cannot start machine web1: VirtualBox says: VT-x is disabled in the BIOS for all CPU modes (VERR_VMX_MSR_ALL_VMX_DISABLED): enable VT-x or AMD-V in the firmware settings; in a virtual machine, enable nested virtualization on its host");
}

#[tokio::test]
async fn a_machine_of_docker_machines_is_taken_over_as_it_is() {
    let bench = Bench::new();
    bench.write("vms/1", "name=old settings=/elsewhere/old.vbox state=running adapter=vboxnet0\n");
    let options = Options { vm: Some("1".into()), ..Options::default() };
    let plan = plan("old", DriverOptions::Virtualbox(Some(Box::new(options))));
    bench.driver.create(&plan, bench.work()).await.unwrap();
    assert_eq!(bench.state("old").await, MachineState::Running);
    bench.driver.stop(&plan.id, bench.context()).await.unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let asked = bench.asked();
    assert!(!asked.contains("modifyvm") && !asked.contains("setextradata"), "{asked}");
    // As a leftover, it only loses its record. On request, it is removed.
    let resources = bench.driver.resources(&cluster()).await.unwrap();
    bench.driver.remove_resource(&cluster(), &resources[0], bench.work()).await.unwrap();
    assert_eq!(bench.state("old").await, MachineState::Absent);
    assert!(bench.path("vms/1").exists());
    bench.driver.create(&plan, bench.work()).await.unwrap();
    bench.driver.remove(&plan.id, bench.work()).await.unwrap();
    assert!(!bench.path("vms/1").exists());
    let missing = Options { vm: Some("2".into()), ..Options::default() };
    let plan = self::plan("new", DriverOptions::Virtualbox(Some(Box::new(missing))));
    let error = bench.driver.create(&plan, bench.work()).await.unwrap_err().to_string();
    assert!(error.starts_with("cannot import machine new: VirtualBox has no machine 2"), "{error}");
}

#[tokio::test]
async fn an_imported_machines_disk_is_copied() {
    let bench = Bench::new();
    bench.prepare().await;
    bench.write("disk.vdi", "what it has written");
    bench.write("vms/1", "name=b2d settings=/elsewhere/b2d.vbox state='powered off' adapter=\n");
    let options = Options {
        iso: Iso::Boot2docker(bench.path("b2d.iso")),
        import_vm: Some("1".into()),
        ..Options::default()
    };
    let plan = plan("web1", DriverOptions::Virtualbox(Some(Box::new(options))));
    bench.driver.create(&plan, bench.work()).await.unwrap();
    let copy = fs_err::read(bench.files("web1").join("disk.vmdk")).unwrap();
    assert_eq!(copy, b"what it has written");
}

#[tokio::test]
async fn an_incomplete_machine_is_not_listed_and_is_created_again() {
    let bench = Bench::new();
    bench.prepare().await;
    bench.write("refuse", "storagectl 00000000-0000-0000-0000-000000000000\nno\n");
    let plan = plan("web1", DriverOptions::Virtualbox(None));
    let error = bench.driver.create(&plan, bench.work()).await.unwrap_err();
    assert_eq!(error.to_string(), "cannot create machine web1: VirtualBox says: no");
    assert_eq!(bench.state("web1").await, MachineState::Absent);
    let resources = bench.driver.resources(&cluster()).await.unwrap();
    assert_eq!(resources[0].to_string(), "machine skep/web1");
    fs_err::remove_file(bench.path("refuse")).unwrap();
    bench.driver.create(&plan, bench.work()).await.unwrap();
    assert_eq!(bench.state("web1").await, MachineState::Stopped);
    assert_eq!(fs_err::read_dir(bench.path("vms")).unwrap().count(), 1);
}

#[tokio::test]
async fn machines_are_known_without_the_clusters_record() {
    let bench = Bench::new();
    let plan = bench.running("web1").await;
    let known = bench.driver.inventory(&cluster()).await.unwrap().unwrap();
    assert_eq!(known.subnet, "192.168.99.0/24".parse().unwrap());
    let web1 = &known.machines["web1"];
    assert_eq!(
        (web1.address, web1.size.memory, web1.size.cpus),
        (plan.address, Some(2 << 30), Some(2))
    );
    // The options of a machine with boot2docker are in no other file.
    fs_err::write(bench.files("web1").join("boot2docker.iso"), "").unwrap();
    let refused = bench.driver.inventory(&cluster()).await.unwrap_err().to_string();
    assert!(refused.contains("web1") && refused.contains("boot2docker"), "{refused}");
}

#[tokio::test]
async fn one_whose_files_are_gone_is_still_found_and_removed() {
    let bench = Bench::new();
    let plan = bench.running("web1").await;
    fs_err::remove_dir_all(bench.files("web1")).unwrap();
    assert_eq!(bench.state("web1").await, MachineState::Absent);
    let resources = bench.driver.resources(&cluster()).await.unwrap();
    assert_eq!(resources[0].to_string(), "machine skep/web1");
    bench.driver.remove(&plan.id, bench.work()).await.unwrap();
    assert_eq!(fs_err::read_dir(bench.path("vms")).unwrap().count(), 0);
}

#[tokio::test]
async fn a_virtualbox_that_will_not_do_is_refused_beforehand() {
    let bench = Bench::new();
    let mut volume = vec![0; 40_000];
    volume[32_769..32_774].copy_from_slice(b"CD001");
    fs_err::write(bench.path("b2d.iso"), &volume).unwrap();
    let first = async |version: &str| {
        let fresh = driver(bench.home.path()).with_program(bench.path("VBoxManage"));
        bench.write("version", version);
        let checks = fresh.preflight(&request(Options::default()), bench.context()).await;
        let failed = checks.into_iter().find(|check| check.verdict == Verdict::Fail);
        failed.map_or(String::new(), |check| format!("{}: {}", check.what, check.found))
    };
    assert_eq!(first("7.0.20r163906\n").await, "");
    let old = first("6.0.24r139119\n").await;
    assert!(old.starts_with("VirtualBox: ") && old.ends_with("VBoxManage 6.0.24"), "{old}");
    let warning = super::parse::stdout(include_str!("fixtures/001-version.txt"));
    let module = first(warning).await;
    assert!(module.starts_with("VirtualBox's kernel module: The character device"), "{module}");
    let other = first("bash: no such thing\n").await;
    assert_eq!(other, "VirtualBox: VBoxManage does not respond");
}

#[tokio::test]
async fn without_virtualbox_its_machines_are_gone_and_can_be_removed() {
    let mut bench = Bench::new();
    let plan = bench.running("web1").await;
    bench.driver = driver(bench.home.path()).with_program(bench.path("no-such-program"));
    let checks = bench.driver.preflight(&request(Options::default()), bench.context()).await;
    assert_eq!(checks.len(), 1);
    assert_eq!(checks[0].found, "VBoxManage not found");
    assert!(bench.driver.states(&cluster()).await.is_err());
    bench.driver.remove(&plan.id, bench.work()).await.unwrap();
    assert_eq!(bench.driver.resources(&cluster()).await.unwrap().len(), 1, "its network");
}

#[tokio::test]
async fn a_disk_outlives_the_registration_of_its_machine() {
    let bench = Bench::new();
    let mut plan = plan("web1", DriverOptions::Virtualbox(None));
    bench.prepare().await;
    bench.driver.create(&plan, bench.work()).await.unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    for vm in fs_err::read_dir(bench.path("vms")).unwrap() {
        fs_err::remove_file(vm.unwrap().path()).unwrap();
    }
    plan.size.memory = Some(2 << 30);
    let error = bench.driver.create(&plan, bench.work()).await.unwrap_err().to_string();
    assert!(error.contains("its disk exists"), "{error}");
    assert!(bench.files("web1").join("data.vdi").exists());
}
