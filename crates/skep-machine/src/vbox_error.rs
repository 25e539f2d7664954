//! Errors from VBoxManage, with their causes and fixes.

use std::time::Duration;

use skep_model::{Advice, Advise};
use skep_process::ProcessError;

/// An error from a call of VBoxManage, with the fix, as the end of a sentence.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VBoxError {
    /// VBoxManage is neither on the PATH nor in the directories of known installers.
    #[error("VBoxManage not found: {}", HOW_TO_INSTALL)]
    Missing,
    #[error(
        "`{command}` did not finish within {} s and was killed: this host is overloaded, or \
         VirtualBox hangs; try again with a longer timeout",
        .deadline.as_secs_f32()
    )]
    Silent { command: String, deadline: Duration },
    #[error("VirtualBox says: {}{}", .0.text, .0.fix().map(|fix| format!(": {fix}")).unwrap_or_default())]
    Refused(Refusal),
    #[error("interrupted")]
    Cancelled,
    #[error(transparent)]
    Process(ProcessError),
}

/// An error message of VirtualBox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub(crate) cause: Cause,
    /// The message, without error codes and source locations.
    pub text: String,
}

/// Causes of errors, as far as they need different fixes or reactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    NoSuchMachine,
    /// VirtualBox's service is starting or stopping.
    NotReady,
    /// Another call uses the machine at this moment.
    Busy,
    /// Another process locks the machine: it runs, its settings are open, or it has just stopped.
    Locked,
    /// A settings file of this name exists.
    NameTaken,
    FileExists,
    /// The address is not allowed for host-only interfaces.
    NotAllowed,
    NoInterface,
    DhcpExists,
    NoModule,
    ModuleDenied,
    ModuleVersion,
    Hypervisor,
    /// Windows' hypervisor uses the processor's virtualization.
    HyperV,
    /// The processor has no virtualization, or the firmware disables it.
    NoVirtualization,
    /// A file of the machine is missing.
    NoMedium,
    /// Another process has one of its disks open.
    MediumLocked,
    DiskFull,
    /// The host has not enough memory.
    NoMemory,
    Other,
}

/// Causes by the failed method and its error code. Both are the same in all languages, but the
/// message is translated, and then matches none of [`CAUSES`].
const CALLS: [(&str, &str, Cause); 7] = [
    ("FindMachine(", "VBOX_E_OBJECT_NOT_FOUND", Cause::NoSuchMachine),
    ("LockMachine(", "VBOX_E_INVALID_OBJECT_STATE", Cause::Locked),
    ("LaunchVMProcess(", "VBOX_E_INVALID_OBJECT_STATE", Cause::Locked),
    ("Unregister(", "VBOX_E_INVALID_OBJECT_STATE", Cause::Locked),
    ("CreateMachine(", "VBOX_E_FILE_ERROR", Cause::NameTaken),
    ("EnableStaticIPConfig(", "E_ACCESSDENIED", Cause::NotAllowed),
    ("component MachineWrap", "E_ACCESSDENIED", Cause::Busy),
];

/// Causes by parts of the message; the first match counts.
const CAUSES: [(&str, Cause); 44] = [
    ("Could not find a registered machine", Cause::NoSuchMachine),
    ("The object is not ready", Cause::Busy),
    ("E_ACCESSDENIED (0x80070005) - The object functionality is limited", Cause::Busy),
    ("The session is not locked", Cause::Busy),
    ("Failed to create the VirtualBox object", Cause::NotReady),
    ("NS_ERROR_ABORT", Cause::NotReady),
    ("NS_ERROR_CALL_FAILED", Cause::NotReady),
    ("is already locked", Cause::Locked),
    ("while it is locked", Cause::Locked),
    ("Machine settings file", Cause::NameTaken),
    ("VERR_ALREADY_EXISTS", Cause::FileExists),
    ("WHvCapabilityCodeHypervisorPresent", Cause::HyperV),
    ("VERR_NEM_NOT_AVAILABLE", Cause::HyperV),
    ("VERR_NEM_VM_CREATE_FAILED", Cause::HyperV),
    ("courtesy of Hyper-V", Cause::HyperV),
    ("HYPER_V", Cause::HyperV),
    ("VERR_VMX_IN_VMX_ROOT_MODE", Cause::Hypervisor),
    ("VERR_SVM_IN_USE", Cause::Hypervisor),
    ("being used by another hypervisor", Cause::Hypervisor),
    ("VERR_VMX_NO_VMX", Cause::NoVirtualization),
    ("VERR_VMX_MSR", Cause::NoVirtualization),
    ("VERR_SVM_NO_SVM", Cause::NoVirtualization),
    ("VERR_SVM_DISABLED", Cause::NoVirtualization),
    ("VT-x is not available", Cause::NoVirtualization),
    ("AMD-V is not available", Cause::NoVirtualization),
    ("VERR_SUP_DRIVERLESS", Cause::NoModule),
    ("VERR_VM_DRIVER_NOT_INSTALLED", Cause::NoModule),
    ("VERR_VM_DRIVER_LOAD_ERROR", Cause::NoModule),
    ("rc=-1908", Cause::NoModule),
    ("/dev/vboxnetctl: No such file", Cause::NoModule),
    ("VERR_VM_DRIVER_NOT_ACCESSIBLE", Cause::ModuleDenied),
    ("VERR_VM_DRIVER_VERSION_MISMATCH", Cause::ModuleVersion),
    ("terminated unexpectedly during startup", Cause::NoModule),
    ("Nonexistent host networking interface", Cause::NoInterface),
    ("VERR_INTNET_FLT_IF_NOT_FOUND", Cause::NoInterface),
    ("The host network interface named", Cause::NoInterface),
    ("DHCP server already exists", Cause::DhcpExists),
    ("VERR_DISK_FULL", Cause::DiskFull),
    ("VERR_NO_MEMORY", Cause::NoMemory),
    ("VERR_NO_LOW_MEMORY", Cause::NoMemory),
    ("Could not find file for the medium", Cause::NoMedium),
    ("VERR_FILE_NOT_FOUND", Cause::NoMedium),
    ("VERR_PDM_MEDIA_LOCKED", Cause::MediumLocked),
    ("E_ACCESSDENIED (0x80070005) - Access denied", Cause::NotAllowed),
];

impl Refusal {
    pub(crate) fn read(stderr: &str) -> Self {
        let text = CAUSES.iter().find(|(text, _)| stderr.contains(text)).map(|found| found.1);
        let is_it =
            |(call, code, _): &&(&str, &str, _)| stderr.contains(call) && stderr.contains(code);
        let call = || CALLS.iter().find(is_it).map(|found| found.2);
        let cause = text.or_else(call).unwrap_or(Cause::Other);
        let mut said: Vec<&str> = Vec::new();
        for line in stderr.lines() {
            let Some((_, text)) = line.split_once(": error: ") else { continue };
            let text = text.trim();
            let places = ["Error code ", ", interface I", ".cpp"];
            let is_place = places.iter().any(|word| text.contains(word));
            if !text.is_empty() && !is_place && !said.contains(&text) {
                said.push(text);
            }
        }
        if said.is_empty() {
            // The last line of the output, as a term to search for.
            said.extend(stderr.lines().map(str::trim).rfind(|line| !line.is_empty()));
        }
        Self { cause, text: said.join("; ") }
    }

    fn fix(&self) -> Option<&'static str> {
        Some(match self.cause {
            Cause::NoSuchMachine => {
                "it was removed from VirtualBox: remove the machine from skep too"
            }
            Cause::NotReady => {
                "VirtualBox's service does not respond: try again; if no virtual machine runs, stop the \
                 process VBoxSVC first"
            }
            Cause::Busy => "another call is using the machine: try again",
            Cause::Locked => {
                "VirtualBox is busy with it, or its settings are open in a window: close that, then \
                 try again"
            }
            Cause::NotAllowed => "VirtualBox does not allow that address for host-only interfaces",
            Cause::NoInterface => "`VBoxManage list hostonlyifs` lists them",
            Cause::NoModule => {
                "VirtualBox's kernel module is missing or not loaded: `sudo /sbin/vboxconfig` builds \
                 it, or `apt-get install virtualbox-dkms` with the kernel's headers on Debian; on \
                 macOS allow Oracle's extension in the settings of the system"
            }
            Cause::ModuleDenied => {
                "this user may not use /dev/vboxdrv: add it to the group vboxusers and log in again"
            }
            Cause::ModuleVersion => {
                "the kernel module is of another version of VirtualBox: `sudo /sbin/vboxconfig` \
                 builds the right one; restart the host if that does not help"
            }
            Cause::Hypervisor => {
                "stop the virtual machines of other programs (QEMU with KVM, VMware), or unload \
                 KVM: `sudo modprobe -r kvm_intel kvm_amd kvm`"
            }
            Cause::HyperV => {
                "Hyper-V uses the processor's virtualization: run `bcdedit /set \
                 hypervisorlaunchtype off` as administrator and restart Windows, or enable the \
                 Windows Hypervisor Platform"
            }
            Cause::NoVirtualization => {
                "enable VT-x or AMD-V in the firmware settings; in a virtual machine, enable \
                 nested virtualization on its host"
            }
            Cause::NoMedium => "one of its files is missing: remove and recreate the machine",
            Cause::MediumLocked => "another virtual machine has one of its disks: stop that one",
            Cause::DiskFull => "free some space, then try again",
            Cause::NoMemory => "close other programs, or use less memory for the machine",
            Cause::NameTaken | Cause::FileExists | Cause::DhcpExists | Cause::Other => return None,
        })
    }
}

impl VBoxError {
    /// Returns the error for output about an existing machine in an unknown format.
    pub(crate) fn unclear(machine: &str) -> Self {
        let text = format!("unexpected output about machine {machine}");
        Self::Refused(Refusal { cause: Cause::Other, text })
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        match self {
            VBoxError::Refused(refusal) => Some(refusal.cause),
            _ => None,
        }
    }
}

impl Advise for VBoxError {
    fn advice(&self) -> Option<Advice> {
        (self.cause() == Some(Cause::NotAllowed)).then_some(Advice::Diagnose(Some("virtualbox")))
    }
}

pub(crate) const HOW_TO_INSTALL: &str = "install VirtualBox 6.1 to 7.2 (www.virtualbox.org, or your distribution's package \
     `virtualbox`) so that VBoxManage is on the PATH";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the error output of a recording.
    fn stderr(recording: &str) -> &str {
        let start = recording.split_once("--- stderr ---\n").unwrap().1;
        start.split_once("--- end ---").unwrap().0
    }

    macro_rules! recorded {
        ($($name:literal),* $(,)?) => {
            [$(($name, include_str!(concat!("virtualbox/fixtures/", $name, ".txt")))),*]
        };
    }

    #[test]
    fn what_was_recorded_is_understood() {
        let recordings = recorded![
            "010-showvminfo-missing",
            "012-createvm-name-exists",
            "020-convertfromraw-exists",
            "023-storageattach-missing-medium",
            "045-bad-nictype",
            "048-bad-promisc",
            "051-bad-memory-zero",
            "053-unknown-option",
            "059-controlvm-poweroff-stopped",
            "081-hostonlyif-create",
            "085-dhcpserver-add-netname",
            "112-hostonlyif-ipconfig-disallowed",
            "140-startvm-headless-default-engine",
            "163-startvm-already-running",
            "164-unregistervm-running",
            "165-modifyvm-running",
            "190-startvm-driverless-no-extradata",
            "230-startvm-driverless-hostonly-missing-if",
        ];
        let read: Vec<String> = recordings
            .into_iter()
            .map(|(name, text)| {
                let Refusal { cause, text } = Refusal::read(stderr(text));
                format!("{name}: {cause:?}: {text}")
            })
            .collect();
        insta::assert_snapshot!(read.join("\n"));
    }

    #[test]
    fn a_refusal_in_another_language_has_the_same_cause() {
        for text in recorded![
            "010-showvminfo-missing",
            "012-createvm-name-exists",
            "112-hostonlyif-ipconfig-disallowed",
            "163-startvm-already-running",
            "164-unregistervm-running",
            "165-modifyvm-running",
        ]
        .map(|(_, text)| stderr(text))
        {
            let (first, more) = text.split_once('\n').unwrap();
            let code = first.split_once(" - ").map_or("", |(code, _)| code);
            let russian = format!("VBoxManage: error: {code} Не удалось\n{more}")
                .replace("Details: code", "Подробности: код")
                .replace("Context:", "Контекст:");
            let read = Refusal::read(&russian);
            assert_eq!(read.cause, Refusal::read(text).cause, "{russian}");
            assert!(read.text.ends_with("Не удалось"), "{}", read.text);
        }
    }

    #[test]
    fn causes_that_need_a_running_kernel_module_have_a_fix() {
        for (said, cause) in [
            (
                "VT-x is disabled in the BIOS for all CPU modes (VERR_VMX_MSR_ALL_VMX_DISABLED)",
                Cause::NoVirtualization,
            ),
            (
                "VT-x is being used by another hypervisor (VERR_VMX_IN_VMX_ROOT_MODE).",
                Cause::Hypervisor,
            ),
            (
                "Raw-mode is unavailable courtesy of Hyper-V. (VERR_SUPDRV_NO_RAW_MODE_HYPER_V_ROOT)",
                Cause::HyperV,
            ),
            ("The object is not ready", Cause::Busy),
            ("Kernel driver not accessible (VERR_VM_DRIVER_NOT_ACCESSIBLE)", Cause::ModuleDenied),
        ] {
            let refusal = Refusal::read(&format!("VBoxManage: error: {said}\n"));
            assert_eq!(refusal.cause, cause, "{said}");
            let reason = VBoxError::Refused(refusal).to_string();
            assert!(reason.starts_with(&format!("VirtualBox says: {said}: ")), "{reason}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_passed_on() {
        assert_eq!(Refusal::read("Segmentation fault\n\n").text, "Segmentation fault");
        assert_eq!(Refusal::read("").text, "");
    }

    proptest! {
        #[test]
        fn any_text_is_a_refusal(text in "(\\PC|\n){0,200}") {
            let _ = VBoxError::Refused(Refusal::read(&text)).to_string();
        }
    }
}
