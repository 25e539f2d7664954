//! The driver's choice of an accelerator, with a script as QEMU.

use std::{
    path::Path,
    sync::{
        Arc, Mutex as Told,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::FutureExt as _;
use serde_json::json;
use skep_model::Event;
use skep_os::{Builder, Source};

use super::*;

const COMES_UP: &str = "echo '[    2.1] skep: there is no base disk: it needs one'; exec sleep 60";
const DIES: &str = "echo 'KVM internal error. Suberror: 1' >&2; exec sleep 60";

/// A host whose QEMU records how it was started.
struct Scene {
    home: tempfile::TempDir,
    warnings: Arc<Told<Vec<String>>>,
}

impl Scene {
    fn new(kernel: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let scene = Self { home, warnings: Arc::default() };
        let text = format!(
            "#!/bin/sh\n\
             case $1 in\n\
             -version) echo 'QEMU emulator version 10.0.2'; exit ;;\n\
             -netdev) exit ;;\n\
             esac\n\
             echo \"$*\" >>{0}/trials\n\
             . {0}/plays\n",
            scene.home.path().display()
        );
        skep_process::script::write_script(scene.binary(), text).unwrap();
        scene.plays(kernel);
        scene
    }

    fn binary(&self) -> PathBuf {
        self.home.path().join("qemu")
    }

    /// Sets what the next guests do.
    fn plays(&self, kernel: &str) {
        fs_err::write(self.home.path().join("plays"), kernel).unwrap();
    }

    /// Returns how many guests were started.
    fn trials(&self) -> usize {
        fs_err::read_to_string(self.home.path().join("trials")).unwrap_or_default().lines().count()
    }

    fn guest(&self, digest: &str) -> VmImage {
        fake::guest_system(self.home.path(), digest)
    }

    /// Returns the driver of a new command with the option `accel`.
    fn driver(&self, accel: Option<Accel>) -> QemuDriver {
        let home = self.home.path().to_owned();
        let os = Box::new(move || Ok(Builder::new(&home, Source::detect(Path::new("/"))?)));
        let options = Options { binary: Some(self.binary()), accel, ..Options::default() };
        let layout = Layout::new(self.home.path().join("store"));
        QemuDriver::new("/", &layout, self.home.path(), "store", os, options)
    }

    fn events(&self) -> Events {
        let warnings = self.warnings.clone();
        Events::new(move |event| {
            if let Event::Warning { text, .. } = event {
                warnings.lock().unwrap().push(text);
            }
        })
    }

    /// Returns what a new command with the option `accel` finds out about a guest.
    async fn finds(&self, accel: Option<Accel>, guest: &VmImage) -> NativeSupport {
        self.driver(accel).finds(guest, &self.events()).await
    }
}

impl QemuDriver {
    async fn finds(&self, guest: &VmImage, events: &Events) -> NativeSupport {
        let cancel = CancellationToken::new();
        self.native_support(self.requested_accel(None), None, guest, Some(events), &cancel)
            .await
            .unwrap()
    }
}

fn network() -> Cluster {
    Cluster {
        subnet: "192.0.2.0/24".parse().unwrap(),
        host: "127.9.9.0/24".parse().unwrap(),
        segment: record::Wire::Multicast { group: [239, 0, 0, 1].into(), port: 1 },
        binary: None,
        accel: None,
    }
}

#[tokio::test]
async fn a_kernel_is_tried_once_and_again_when_it_is_another() {
    let scene = Scene::new(COMES_UP);
    let guest = scene.guest("1");
    assert_eq!(scene.finds(None, &guest).await, NativeSupport::Works);
    assert_eq!(scene.trials(), 1);
    scene.plays(DIES);
    assert_eq!(scene.finds(None, &guest).await, NativeSupport::Works);
    assert_eq!(scene.trials(), 1, "it was known");
    let other = scene.guest("2");
    assert!(matches!(scene.finds(None, &other).await, NativeSupport::Fails { .. }));
    assert_eq!(scene.trials(), 2);
}

#[tokio::test]
async fn a_kernel_that_does_not_come_up_is_emulated_and_why_is_said_once() {
    let scene = Scene::new(DIES);
    let guest = scene.guest("1");
    for _ in 0..2 {
        let native = scene.finds(None, &guest).await;
        assert_eq!(native.choose(None), Accel::Tcg);
        assert_eq!(native.check(None).verdict, Verdict::Warn);
    }
    assert_eq!(scene.trials(), 1);
    let said = scene.warnings.lock().unwrap().clone();
    assert_eq!(said.len(), 1, "{said:?}");
    let why = format!("the guest's kernel does not start with {NATIVE} (KVM internal error.");
    assert!(said[0].starts_with("acceleration: tcg (emulation, slow), because"), "{said:?}");
    assert!(said[0].contains(&why), "{said:?}");
}

#[tokio::test]
async fn who_asks_for_the_accelerator_by_name_has_it_tried_again() {
    let scene = Scene::new(DIES);
    let guest = scene.guest("1");
    for trials in 1..=2 {
        let native = scene.finds(Some(NATIVE), &guest).await;
        assert_eq!(native.check(Some(NATIVE)).verdict, Verdict::Fail);
        assert_eq!(scene.trials(), trials);
    }
    scene.plays(COMES_UP);
    assert_eq!(scene.finds(Some(NATIVE), &guest).await, NativeSupport::Works);
    assert_eq!(scene.finds(None, &guest).await, NativeSupport::Works);
    assert_eq!(scene.trials(), 3, "what works is known from then on");
    assert!(scene.warnings.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_busy_accelerator_is_tried_once_per_command() {
    let scene = Scene::new("echo 'KVM_CREATE_VM failed: Device or resource busy' >&2; exit 1");
    let guest = scene.guest("1");
    let driver = scene.driver(None);
    for _ in 0..2 {
        let native = driver.finds(&guest, &scene.events()).await;
        assert!(native.check(None).fix.words().unwrap().contains("stop other hypervisors"));
    }
    assert_eq!((scene.trials(), scene.warnings.lock().unwrap().len()), (1, 1));
    scene.plays(COMES_UP);
    assert_eq!(scene.finds(None, &guest).await, NativeSupport::Works);
}

/// Only these machines have a control port, which templates need.
#[cfg(target_arch = "x86_64")]
#[tokio::test]
async fn a_failed_template_is_not_tried_again_for_the_next_machine() {
    let scene = Scene::new("exit 1");
    let (driver, events) = (scene.driver(Some(Accel::Tcg)), scene.events());
    let cancel = CancellationToken::new();
    for name in ["worker1", "worker2"] {
        let machine: MachineName = name.parse().unwrap();
        let id = MachineId { cluster: "lab".parse().unwrap(), machine: machine.clone() };
        let seed = skep_os::Seed::new(machine, "ssh-ed25519 AAAA me", "a host key".into());
        let options = DriverOptions::Qemu(Options::default());
        let mut plan = MachinePlan::new(id, [192, 0, 2, 100].into(), seed, options);
        plan.size = Size { memory: Some(64 << 20), cpus: None, disk: Some(64 << 20) };
        let context = Context::new(&events, &cancel);
        let template = driver.template(&plan, &network(), &scene.guest("1"), context).await;
        assert_eq!(template.unwrap(), None);
    }
    assert_eq!(scene.warnings.lock().unwrap().len(), 1);
    // On a host without mke2fs, the one attempt fails before it starts QEMU.
    assert!(scene.trials() <= 1);
}

const RECORD: &str = r#"{"schema":1,"power":"on","address":"192.168.99.100","outer_mac":"a","inner_mac":"b","image":"ab","size":{},"publish":[]}"#;

/// A machine with a process in place of its QEMU, which ends when its monitor receives `quit` or `system_powerdown`.
/// The guest has not written to its disk.
struct Running {
    driver: QemuDriver,
    paths: MachinePaths,
    monitor: fake::FakeMonitor,
    cancel: CancellationToken,
    _home: tempfile::TempDir,
}

impl Running {
    /// `status` is QEMU's state until the machine resumes.
    async fn new(status: &'static str, arguments: &[&str]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let layout = Layout::new(home.path().join("store"));
        let os = Box::new(|| Err(skep_os::OsError::Cancelled));
        let driver = QemuDriver::new("/", &layout, home.path(), "store", os, Options::default());
        let id = MachineId { cluster: "lab".parse().unwrap(), machine: "worker1".parse().unwrap() };
        let paths = driver.paths(&id);
        fs_err::create_dir_all(paths.files.directory()).unwrap();
        fs_err::write(paths.files.record(), RECORD).unwrap();
        drop(process::tests::hold(&paths.pid(), arguments).await);
        let (pid, has_resumed) = (paths.pid(), AtomicBool::new(status == "running"));
        let monitor = fake::FakeMonitor::serve(&paths.monitor, move |command, _| {
            match command {
                "cont" => has_resumed.store(true, Ordering::Relaxed),
                "quit" | "system_powerdown" => {
                    process::find(&pid).unwrap().unwrap().kill().unwrap();
                }
                "query-blockstats" => {
                    return Ok(json!([{ "node-name": "data", "stats": { "wr_operations": 0 } }]));
                }
                _ => {}
            }
            let status = if has_resumed.load(Ordering::Relaxed) { "running" } else { status };
            Ok(json!({ "status": status }))
        });
        Self { driver, paths, monitor, cancel: CancellationToken::new(), _home: home }
    }

    async fn start(&self) -> Result<(), MachineError> {
        self.driver.start(&self.paths.id, Context::new(&Events::none(), &self.cancel)).await
    }

    /// Stops the machine, and returns whether its guest was asked to shut down.
    async fn shuts_down(&self) -> bool {
        self.driver
            .stop(&self.paths.id, Context::new(&Events::none(), &self.cancel))
            .await
            .unwrap();
        assert!(!process::is_alive(&self.paths.pid()).unwrap());
        self.monitor.commands().iter().any(|command| command == "system_powerdown")
    }
}

#[tokio::test]
async fn only_a_machine_that_was_paused_by_a_full_disk_needs_space_to_resume() {
    // A machine of an earlier release, whose clock is set by SSH.
    let earlier = ["-serial", "chardev:console"];
    for (status, resumes) in [("postmigrate", true), ("paused", true), ("io-error", false)] {
        let machine = Running::new(status, &earlier).await;
        // No space is ever free in this file system.
        std::os::unix::fs::symlink("/proc/version", machine.paths.files.data()).unwrap();
        let started = machine.start().await;
        assert_eq!(started.is_ok(), resumes, "{status}: {started:?}");
        let commands = machine.monitor.commands();
        assert_eq!(commands.iter().any(|command| command == "cont"), resumes, "{commands:?}");
        machine
            .driver
            .kill(&machine.paths.id, Context::new(&Events::none(), &machine.cancel))
            .await
            .unwrap();
    }
}

/// An interrupted start leaves a QEMU that has not written its process ID yet.
#[tokio::test]
async fn a_qemu_that_is_still_starting_is_ended_too() {
    for verb in ["stop", "kill", "remove"] {
        let machine = Running::new("running", &[]).await;
        let Running { driver, paths, cancel, .. } = &machine;
        let hidden = paths.files.other("hidden");
        fs_err::rename(paths.pid(), &hidden).unwrap();
        let socket = paths.monitor.with_extension("hidden");
        fs_err::rename(&paths.monitor, &socket).unwrap();
        let qemu = process::find(&hidden).unwrap().unwrap();
        let claim = process::Claim::take(paths.files.directory()).await.unwrap().unwrap();

        let events = Events::none();
        let context = Context::new(&events, cancel);
        let mut ended = std::pin::pin!(async {
            match verb {
                "stop" => driver.stop(&paths.id, context).await,
                "kill" => driver.kill(&paths.id, context).await,
                _ => driver.remove_machine(paths, "remove").await,
            }
        });
        let waits = futures_util::poll!(&mut ended).is_pending();
        if !waits {
            qemu.kill().unwrap();
        }
        assert!(waits, "{verb} missed QEMU");
        fs_err::rename(&hidden, paths.pid()).unwrap();
        fs_err::rename(&socket, &paths.monitor).unwrap();
        ended.await.unwrap();
        assert!(qemu.has_exited().unwrap(), "{verb}");
        drop(claim);
    }
}

#[tokio::test]
async fn a_start_waits_for_a_monitor_that_is_not_open_yet() {
    let machine = Running::new("paused", &["-serial", "chardev:console"]).await;
    let monitor = &machine.paths.monitor;
    let hidden = monitor.with_extension("hidden");
    fs_err::rename(monitor, &hidden).unwrap();
    let opens = async { fs_err::rename(&hidden, monitor).unwrap() };
    let (started, ()) = futures_util::future::join(machine.start(), opens).await;
    process::find(&machine.paths.pid()).unwrap().unwrap().kill().unwrap();
    started.unwrap();
    let commands = machine.monitor.commands();
    assert!(commands.iter().any(|command| command == "cont"), "{commands:?}");
}

/// QEMU listens at its monitor's socket before its setup is complete, and responds only after that.
#[tokio::test]
async fn a_start_waits_for_a_monitor_that_is_silent_at_first() {
    let machine = Running::new("paused", &["-serial", "chardev:console"]).await;
    let monitor = &machine.paths.monitor;
    let hidden = monitor.with_extension("hidden");
    fs_err::rename(monitor, &hidden).unwrap();
    let silent = tokio::net::UnixListener::bind(monitor).unwrap();
    let responds_later = async {
        let connection = silent.accept().await.unwrap();
        fs_err::rename(&hidden, monitor).unwrap();
        tokio::time::pause();
        tokio::time::advance(skep_context::scaled(qmp::RESPONSE_TIMEOUT)).await;
        tokio::time::resume();
        connection
    };
    let (started, _) = futures_util::future::join(machine.start(), responds_later).await;
    process::find(&machine.paths.pid()).unwrap().unwrap().kill().unwrap();
    started.unwrap();
    let commands = machine.monitor.commands();
    assert!(commands.iter().any(|command| command == "cont"), "{commands:?}");
}

#[tokio::test]
async fn a_cancellation_ends_each_wait_for_qemu_at_once() {
    let verbs = ["start", "stop", "kill", "suspend"].map(|verb| (verb, "pid"));
    for (verb, missing) in verbs.into_iter().chain([("start", "monitor")]) {
        let machine = Running::new("running", &[]).await;
        let Running { driver, paths, cancel, .. } = &machine;
        let qemu = process::find(&paths.pid()).unwrap().unwrap();
        let file = if missing == "pid" { paths.pid() } else { paths.monitor.clone() };
        fs_err::remove_file(file).unwrap();
        let _claim = process::Claim::take(paths.files.directory()).await.unwrap();

        let events = Events::none();
        let context = Context::new(&events, cancel);
        let mut operation = std::pin::pin!(async {
            match verb {
                "start" => driver.start(&paths.id, context).await,
                "stop" => driver.stop(&paths.id, context).await,
                "kill" => driver.kill(&paths.id, context).await,
                _ => driver.suspend(std::slice::from_ref(&paths.id), context).await,
            }
        });
        let waits = futures_util::poll!(&mut operation).is_pending();
        cancel.cancel();
        let ended = waits.then(|| operation.now_or_never()).flatten();
        qemu.kill().unwrap();
        let is_cancelled = matches!(ended, Some(Err(MachineError::Cancelled)));
        assert!(is_cancelled, "{verb} without its {missing}: {ended:?}");
    }
}

#[tokio::test]
async fn a_guest_without_writes_only_loses_its_power_if_it_has_booted() {
    assert!(!Running::new("running", &[]).await.shuts_down().await);
    let from_memory = ["-incoming", "defer"];
    assert!(Running::new("running", &from_memory).await.shuts_down().await);
    assert!(Running::new("io-error", &from_memory).await.shuts_down().await, "there is space");
    assert!(!Running::new("guest-panicked", &from_memory).await.shuts_down().await);
}

#[tokio::test]
async fn machines_that_run_beside_a_cluster_count_and_those_that_rest_do_not() {
    let scene = Scene::new(DIES);
    let driver = scene.driver(None);
    let [first, second] = ["first", "second"].map(|name| name.parse::<ClusterName>().unwrap());
    let mut pids = Vec::new();
    for cluster in [&first, &second] {
        driver.storage.write_cluster(cluster, &network()).unwrap();
        for machine in ["manager1", "worker1"] {
            let machine = machine.parse().unwrap();
            let paths = driver.paths(&MachineId { cluster: cluster.clone(), machine });
            fs_err::create_dir_all(paths.files.directory()).unwrap();
            pids.push(paths.pid());
        }
    }
    assert_eq!(driver.running(Some(&second)).unwrap(), 2);
    let held = process::tests::hold(&pids[0], &[]).await;
    assert_eq!(driver.running(Some(&second)).unwrap(), 3);
    assert_eq!(driver.running(Some(&first)).unwrap(), 2, "its own count once");
    let most = EMULATED * processor_count();
    assert_eq!(preflight::check_emulation_load(&driver, most - 1), None);
    let warns = preflight::check_emulation_load(&driver, most).unwrap();
    assert!(warns.found.contains(&format!("machines, not {}:", most + 1)), "{}", warns.found);
    process::find(&pids[0]).unwrap().unwrap().kill().unwrap();
    held.await.unwrap().unwrap_err();
}

#[test]
fn a_machine_is_found_by_the_sockets_it_was_started_with() {
    let scene = Scene::new(DIES);
    let driver = scene.driver(None);
    let id = MachineId { cluster: "lab".parse().unwrap(), machine: "manager1".parse().unwrap() };
    let usual = driver.paths(&id);
    let other = scene.home.path().join("another session");
    let socket = other.join(usual.monitor.file_name().unwrap());
    for directory in [&other, usual.files.directory()] {
        fs_err::create_dir_all(directory).unwrap();
    }
    fs_err::write(usual.files.other(SOCKETS), other.to_str().unwrap()).unwrap();
    assert_eq!(driver.paths(&id).monitor, usual.monitor, "there is none by now");
    fs_err::write(&socket, "").unwrap();
    assert_eq!(driver.paths(&id).monitor, socket);
}

#[tokio::test]
async fn machines_that_are_there_need_no_new_guest_system() {
    let home = tempfile::tempdir().unwrap();
    let layout = Layout::new(home.path().join("store"));
    let os = Box::new(|| Err(skep_os::OsError::Cancelled));
    let driver = QemuDriver::new("/", &layout, home.path(), "store", os, Options::default());
    let journal = skep_store::Journal::open(&home.path().join("journal")).unwrap();
    let (events, cancel) = (Events::none(), CancellationToken::new());
    let work = Work { journal: &journal, context: Context::new(&events, &cancel) };
    let cluster: ClusterName = "demo".parse().unwrap();
    driver.prepare(&cluster, None, work).await.unwrap_err();

    let machine = layout.cluster(&cluster).machine(&"m1".parse().unwrap());
    fs_err::create_dir_all(machine.directory().join(NAME)).unwrap();
    fs_err::write(machine.directory().join(NAME).join("machine.json"), RECORD).unwrap();
    assert!(driver.prepare(&cluster, None, work).await.unwrap().is_some());
    assert_eq!(guest_systems(machine.directory()).unwrap(), ["ab"]);
}
