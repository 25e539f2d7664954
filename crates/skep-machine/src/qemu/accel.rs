//! Whether hardware acceleration works on this host.
//!
//! `/dev/kvm` proves little: this user may not have access, or KVM may be broken, as in some virtual machines, where a
//! guest's firmware can start although its kernel cannot. So skep boots the kernel that machines use (`trial`). This
//! needs a guest system, and takes a while if it fails. Before there is a guest system, or before one is needed, the
//! first line of a firmware has to be enough. The store keeps the result until something that it depends on changes.

use std::{
    collections::BTreeMap,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use rustix::fs::Access;
use serde::{Deserialize, Serialize};
use skep_model::Check;
use skep_os::VmImage;
use skep_process::ProcessError;
use skep_store::StoreError;
use tokio_util::sync::CancellationToken;

use super::{
    Accel,
    trial::{self, Limits, Outcome},
};
use crate::host::HostRoot;

/// The newest schema of `accel.json` that this program knows.
const SCHEMA: u64 = 2;
const KVM: &str = "/dev/kvm";

/// The hardware accelerator of this operating system.
pub(super) const NATIVE: Accel = if cfg!(target_os = "macos") { Accel::Hvf } else { Accel::Kvm };

/// Whether [`NATIVE`] works here.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum NativeSupport {
    /// The kernel that machines use has booted.
    Works,
    /// A guest's firmware has started. The kernel was not tried yet.
    Untried,
    /// A firmware has not started in time. Never stored, and no obstacle for a user who requests the accelerator.
    Late { why: String },
    /// It does not work; `fix` is a possible solution.
    Fails { why: String, fix: String },
}

/// A host, its QEMU, and the record of its trials.
#[derive(Debug)]
pub(super) struct AccelHost<'a> {
    pub(super) root: &'a HostRoot,
    /// `accel.json`.
    pub(super) record: PathBuf,
    pub(super) binary: &'a Path,
    pub(super) version: &'a str,
}

/// `accel.json`.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    schema: u64,
    /// What all results depend on.
    key: String,
    /// Results by guest system, because machines keep the one with which they were created.
    guests: BTreeMap<String, NativeSupport>,
}

impl AccelHost<'_> {
    /// Returns the result of an earlier trial of a guest's kernel.
    pub(super) fn cached_trial(&self, guest: &VmImage) -> Option<NativeSupport> {
        let mut guests = self.read()?.guests;
        let works = guests
            .get(&image_key(guest))
            .filter(|native| **native == NativeSupport::Works)
            .cloned();
        works.or_else(|| guests.remove(&failure_name(guest)))
    }

    /// Tries the kernel for a user who has requested the accelerator.
    pub(super) async fn try_kernel(
        &self,
        guest: &VmImage,
        cancel: &CancellationToken,
    ) -> Result<NativeSupport, ProcessError> {
        self.try_kernel_for(Some(NATIVE), guest, cancel).await
    }

    pub(super) async fn try_kernel_for(
        &self,
        asked: Option<Accel>,
        guest: &VmImage,
        cancel: &CancellationToken,
    ) -> Result<NativeSupport, ProcessError> {
        let limits = Limits::new(asked == Some(NATIVE));
        let why = |said| format!("the guest's kernel does not start with {NATIVE} ({said})");
        Ok(match trial::boot_kernel(self.binary, NATIVE, guest, limits, cancel).await? {
            Outcome::Good => NativeSupport::Works,
            Outcome::Bad(said) => native_failure(why(said)),
            Outcome::Late(said) => NativeSupport::Fails { why: why(said), fix: late_fix() },
        })
    }

    pub(super) async fn try_firmware(
        &self,
        cancel: &CancellationToken,
    ) -> Result<NativeSupport, ProcessError> {
        let why = |said| format!("a guest does not start with {NATIVE} ({said})");
        Ok(match trial::boot_firmware(self.binary, NATIVE, cancel).await? {
            Outcome::Good => NativeSupport::Untried,
            Outcome::Bad(said) => native_failure(why(said)),
            Outcome::Late(said) => NativeSupport::Late { why: why(said) },
        })
    }

    /// Records the result of a trial of a guest's kernel.
    pub(super) fn remember(
        &self,
        guest: &VmImage,
        native: &NativeSupport,
    ) -> Result<(), StoreError> {
        let key = self.key();
        let mut record =
            self.read().unwrap_or(Record { schema: SCHEMA, key, guests: BTreeMap::new() });
        let name =
            if *native == NativeSupport::Works { image_key(guest) } else { failure_name(guest) };
        record.guests.insert(name, native.clone());
        skep_store::write_json(&self.record, &record)
    }

    /// Returns the record; `None` if it is unreadable or outdated.
    fn read(&self) -> Option<Record> {
        let record = skep_store::read_json::<Record>(&self.record, SCHEMA).ok().flatten()?;
        (record.key == self.key()).then_some(record)
    }

    /// Returns what all results depend on: QEMU, the device and this user's access to it, and the host's current boot.
    fn key(&self) -> String {
        let boot = self.root.text("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let kvm = self.root.path(KVM);
        // Not its time, which udev changes whenever a virtual machine starts or ends.
        let device = fs_err::metadata(&kvm).map_or(0, |meta| meta.rdev());
        let parts = [
            format!("{} {} {}", self.binary.display(), self.version, file_stamp(self.binary)),
            format!("{device} {}", is_open(&kvm)),
            boot.trim().to_owned(),
        ];
        parts.join("; ")
    }
}

impl NativeSupport {
    /// Returns the accelerator for machines: the requested one, or the fastest that works.
    pub(super) fn choose(&self, asked: Option<Accel>) -> Accel {
        asked.unwrap_or(match self {
            Self::Works => NATIVE,
            Self::Untried | Self::Late { .. } | Self::Fails { .. } => Accel::Tcg,
        })
    }

    /// Whether it can work again at any time, so that later commands must try it again.
    pub(super) fn is_temporary(&self) -> bool {
        matches!(self, Self::Fails { why, .. } if temporary_fix(why).is_some())
    }

    /// Whether machines will certainly be emulated.
    pub(super) fn is_missing(&self, asked: Option<Accel>) -> bool {
        match asked {
            Some(accel) => accel == Accel::Tcg,
            None => matches!(self, Self::Late { .. } | Self::Fails { .. }),
        }
    }

    pub(super) fn check(&self, asked: Option<Accel>) -> Check {
        const WHAT: &str = "acceleration";
        match (self, asked) {
            (_, Some(Accel::Tcg)) => Check::pass(WHAT, "tcg (emulation), as asked for"),
            (_, Some(other)) if other != NATIVE => {
                let fix = format!("choose --accel {NATIVE}, auto or tcg");
                Check::fail(WHAT, format!("{other} is unavailable on this system"), fix)
            }
            (Self::Works, _) => {
                Check::pass(WHAT, format!("{NATIVE}, tested with the guest's kernel"))
            }
            (Self::Untried, _) => Check::pass(
                WHAT,
                format!(
                    "{NATIVE}, tested with a firmware; the kernel is tested before the first \
                     machine is created"
                ),
            ),
            (Self::Late { .. }, Some(_)) => Check::pass(
                WHAT,
                format!("{NATIVE}, as asked for; it is tested before the first machine is created"),
            ),
            (Self::Late { why }, None) => {
                Self::Fails { why: why.clone(), fix: late_fix() }.check(None)
            }
            (Self::Fails { why, fix }, Some(_)) => {
                Check::fail(WHAT, why, format!("{fix}; or choose --accel tcg"))
            }
            (Self::Fails { why, fix }, None) => {
                Check::warn(WHAT, format!("tcg (emulation, slow), because {why}"), fix.clone())
            }
        }
    }
}

/// Returns a key for a guest system. It changes if the same digest is built again with a later kernel.
fn image_key(guest: &VmImage) -> String {
    let [kernel, initramfs] = [&guest.kernel, &guest.initramfs].map(|path| file_stamp(path));
    format!("{} {} {kernel} {initramfs}", guest.digest, guest.kernel_release)
}

/// Returns the key for a failure, which says nothing about a trial with longer limits.
fn failure_name(guest: &VmImage) -> String {
    let within = Limits::extended().map(|limit| format!(" within {} s", limit.as_secs()));
    image_key(guest) + within.as_deref().unwrap_or_default()
}

fn file_stamp(path: &Path) -> String {
    fs_err::metadata(path).map_or_else(
        |_| String::from("absent"),
        |meta| format!("{}:{}:{:o}:{}", meta.uid(), meta.gid(), meta.mode(), meta.mtime()),
    )
}

fn is_open(kvm: &Path) -> bool {
    rustix::fs::access(kvm, Access::READ_OK | Access::WRITE_OK).is_ok()
}

/// Returns the reason if this user has no access to the accelerator, which needs no trial.
pub(super) fn check_access(host: &HostRoot) -> Option<NativeSupport> {
    let kvm = host.path(KVM);
    if NATIVE != Accel::Kvm || is_open(&kvm) {
        return None;
    }
    let (why, fix) = if kvm.exists() {
        let fix = "`sudo usermod -aG kvm $USER`, then log in again";
        (format!("this user may not open {KVM}"), fix)
    } else {
        let fix = "run `modprobe kvm_intel` or `modprobe kvm_amd`; in a virtual machine, enable \
                   nested virtualization on its host";
        (format!("{KVM} does not exist"), fix)
    };
    Some(NativeSupport::Fails { why, fix: fix.into() })
}

/// Failures that can pass at any time, by the system's message, each with its fix.
const TEMPORARY: [(&str, &str); 2] = [
    ("Device or resource busy", "stop other hypervisors on this host, such as VirtualBox"),
    ("Cannot allocate memory", "free some memory on this host"),
];

fn temporary_fix(why: &str) -> Option<&'static str> {
    TEMPORARY.iter().find(|(message, _)| why.contains(message)).map(|(_, fix)| *fix)
}

const REPAIR: &str =
    "update the kernel and QEMU; in a virtual machine, enable nested virtualization on its host";

fn late_fix() -> String {
    format!("if this host is slow, use a longer timeout; otherwise {REPAIR}")
}

fn native_failure(why: String) -> NativeSupport {
    let fix = temporary_fix(&why).unwrap_or(REPAIR);
    NativeSupport::Fails { why, fix: fix.into() }
}

#[cfg(test)]
mod tests {
    use skep_model::Verdict;

    use super::{super::fake::guest_system, *};

    fn fails() -> NativeSupport {
        NativeSupport::Fails { why: "it is broken".into(), fix: "repair it".into() }
    }

    #[test]
    fn what_is_asked_for_is_taken_and_auto_takes_what_works() {
        assert_eq!(NativeSupport::Works.choose(None), NATIVE);
        assert_eq!(fails().choose(None), Accel::Tcg);
        assert_eq!(fails().choose(Some(NATIVE)), NATIVE);
        assert_eq!(fails().check(None).verdict, Verdict::Warn);
        let check = fails().check(Some(NATIVE));
        assert_eq!((check.verdict, &*check.found), (Verdict::Fail, "it is broken"));
        assert_eq!(fails().check(Some(Accel::Tcg)).verdict, Verdict::Pass);
        assert_eq!(NativeSupport::Works.check(None).verdict, Verdict::Pass);
    }

    #[test]
    fn output_of_the_firmware_does_not_prove_that_the_kernel_runs() {
        assert_eq!(NativeSupport::Untried.choose(None), Accel::Tcg);
        let check = NativeSupport::Untried.check(None);
        assert_eq!(check.verdict, Verdict::Pass);
        assert!(check.found.contains("the kernel is tested"), "{}", check.found);
    }

    #[test]
    fn a_late_firmware_does_not_refuse_a_requested_accelerator() {
        let late = NativeSupport::Late { why: "no output".into() };
        assert_eq!(late.check(Some(NATIVE)).verdict, Verdict::Pass);
        assert_eq!(late.check(None).verdict, Verdict::Warn);
    }

    #[test]
    fn the_device_is_looked_for_below_the_hosts_root() {
        let root = tempfile::tempdir().unwrap();
        let host = HostRoot::new(root.path());
        let why = || match check_access(&host) {
            Some(NativeSupport::Fails { why, .. }) => why,
            other => format!("{other:?}"),
        };
        if NATIVE == Accel::Kvm {
            assert_eq!(why(), "/dev/kvm does not exist");
            fs_err::create_dir(host.path("/dev")).unwrap();
            fs_err::write(host.path("/dev/kvm"), "").unwrap();
            assert_eq!(why(), "None");
        }
    }

    #[test]
    fn an_accelerator_of_another_system_is_refused() {
        let foreign = if NATIVE == Accel::Kvm { Accel::Hvf } else { Accel::Kvm };
        assert_eq!(NativeSupport::Works.check(Some(foreign)).verdict, Verdict::Fail);
    }

    #[test]
    fn an_answer_is_kept_until_what_it_depends_on_changes() {
        let home = tempfile::tempdir().unwrap();
        let (binary, record) = (home.path().join("qemu"), home.path().join("accel.json"));
        let root = &HostRoot::new(home.path());
        let host = AccelHost { root, record: record.clone(), binary: &binary, version: "10.0.2" };
        let [one, other] = ["1", "2"].map(|digest| guest_system(home.path(), digest));
        assert_eq!(host.cached_trial(&one), None);
        fs_err::create_dir(root.path("/dev")).unwrap();
        let device = fs_err::File::create(root.path(KVM)).unwrap();
        host.remember(&one, &NativeSupport::Works).unwrap();
        host.remember(&other, &fails()).unwrap();
        device.file().set_modified(std::time::UNIX_EPOCH).unwrap();
        // Each guest system has its own result.
        assert_eq!(host.cached_trial(&one), Some(NativeSupport::Works));
        assert_eq!(host.cached_trial(&other), Some(fails()));

        let newer = AccelHost { root, record: record.clone(), binary: &binary, version: "10.0.3" };
        assert_eq!(newer.cached_trial(&one), None);
        let later = VmImage { kernel_release: "6.12.108".into(), ..one.clone() };
        assert_eq!(host.cached_trial(&later), None);
        fs_err::write(&one.kernel, "built anew").unwrap();
        assert_eq!(host.cached_trial(&one), None);

        // Earlier releases only tried a firmware.
        let earlier = serde_json::json!({ "schema": 1, "key": host.key(), "native": "works" });
        fs_err::write(&record, earlier.to_string()).unwrap();
        assert_eq!(host.cached_trial(&one), None);
        host.remember(&one, &NativeSupport::Works).unwrap();
        assert_eq!(host.cached_trial(&one), Some(NativeSupport::Works));
    }
}
