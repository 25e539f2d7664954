//! Versions of VirtualBox, and the names of their options.
//!
//! `VBoxManage modifyvm` has new names for most of its options since 7.0, and for some again since
//! 7.1. The old names work up to 7.2, but may disappear. So the code uses the names of 6.1, and
//! translates them for the installed version.

use std::fmt;

/// The oldest supported version, which is the first with fixed DHCP leases.
pub(super) const OLDEST: Version = Version { major: 6, minor: 1, patch: 0 };
/// The newest version whose output is known.
pub(super) const NEWEST: Version = Version { major: 7, minor: 2, patch: u32::MAX };
/// The first version that restricts host-only addresses on Linux and macOS.
pub(super) const RESTRICTED: Version = Version { major: 6, minor: 1, patch: 28 };
/// The first version with `hostonlynet` instead of interfaces on macOS.
pub(super) const NETS: Version = Version { major: 7, minor: 0, patch: 0 };

const DASHED: Version = Version { major: 7, minor: 0, patch: 0 };
const RENAMED: Version = Version { major: 7, minor: 1, patch: 0 };

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub(super) major: u32,
    pub(super) minor: u32,
    pub(super) patch: u32,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

impl Version {
    /// Parses the output of `VBoxManage --version`: `7.2.22_Debianr175245`, `6.1.50r161033`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let mut numbers = text[..end].split('.').map(str::parse);
        let major = numbers.next()?.ok()?;
        let minor = numbers.next()?.ok()?;
        let patch = numbers.next().and_then(Result::ok).unwrap_or(0);
        Some(Self { major, minor, patch })
    }

    /// Returns this version's name of an option of `modifyvm`, from its name in 6.1.
    pub(super) fn spell(self, option: &str) -> &str {
        let Some((_, dashed, renamed)) = SPELLINGS.iter().find(|(old, ..)| *old == option) else {
            return option;
        };
        if self >= RENAMED {
            renamed
        } else if self >= DASHED {
            dashed
        } else {
            option
        }
    }
}

/// Names in 6.1, 7.0, and 7.1.
const SPELLINGS: [(&str, &str, &str); 24] = [
    ("--bioslogofadein", "--bios-logo-fade-in", "--firmware-logo-fade-in"),
    ("--bioslogofadeout", "--bios-logo-fade-out", "--firmware-logo-fade-out"),
    ("--bioslogodisplaytime", "--bios-logo-display-time", "--firmware-logo-display-time"),
    ("--biosbootmenu", "--bios-boot-menu", "--firmware-boot-menu"),
    ("--ostype", "--os-type", "--os-type"),
    ("--rtcuseutc", "--rtc-use-utc", "--rtc-use-utc"),
    ("--cpuhotplug", "--cpu-hotplug", "--cpu-hotplug"),
    ("--pae", "--pae", "--x86-pae"),
    ("--hpet", "--hpet", "--x86-hpet"),
    ("--x2apic", "--x2apic", "--x86-x2apic"),
    ("--nestedpaging", "--nested-paging", "--nested-paging"),
    ("--largepages", "--large-pages", "--large-pages"),
    ("--vtxvpid", "--vtx-vpid", "--x86-vtx-vpid"),
    ("--accelerate3d", "--accelerate-3d", "--accelerate-3d"),
    ("--natdnshostresolver1", "--nat-dns-host-resolver1", "--nat-dns-host-resolver1"),
    ("--natdnsproxy1", "--nat-dns-proxy1", "--nat-dns-proxy1"),
    ("--natpf1", "--nat-pf1", "--nat-pf1"),
    ("--nictype1", "--nic-type1", "--nic-type1"),
    ("--nictype2", "--nic-type2", "--nic-type2"),
    ("--nicpromisc2", "--nic-promisc2", "--nic-promisc2"),
    ("--cableconnected1", "--cable-connected1", "--cable-connected1"),
    ("--cableconnected2", "--cable-connected2", "--cable-connected2"),
    ("--hostonlyadapter2", "--host-only-adapter2", "--host-only-adapter2"),
    ("--uartmode1", "--uart-mode1", "--uart-mode1"),
];

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn version(text: &str) -> Version {
        Version::parse(text).unwrap()
    }

    #[test]
    fn versions_are_read_as_packagers_print_them() {
        for (text, read) in [
            ("7.2.22_Debianr175245", "7.2.22"),
            ("6.1.50r161033", "6.1.50"),
            ("7.0.20_Ubuntur163906", "7.0.20"),
            ("7.1", "7.1.0"),
        ] {
            assert_eq!(version(text).to_string(), read);
        }
        assert_eq!(Version::parse("VirtualBox"), None);
        assert!(version("6.0.24") < OLDEST && version("6.1.0r1") >= OLDEST);
        assert!(version("7.2.99") <= NEWEST && version("7.3.0") > NEWEST);
    }

    #[test]
    fn an_option_has_the_name_of_its_version() {
        let names = |option| ["6.1.50", "7.0.20", "7.2.22"].map(|v| version(v).spell(option));
        assert_eq!(names("--vtxvpid"), ["--vtxvpid", "--vtx-vpid", "--x86-vtx-vpid"]);
        assert_eq!(names("--nictype2"), ["--nictype2", "--nic-type2", "--nic-type2"]);
        assert_eq!(names("--memory"), ["--memory"; 3]);
    }

    /// Uses the recorded responses of VirtualBox 7.2.22 to each name.
    #[test]
    fn every_name_is_one_that_was_tried() {
        let tried = include_str!("fixtures/modifyvm-spellings.txt");
        let accepted = |option: &str| {
            // The options of all cards have the same names as those of the first.
            let first = option.replace("type2", "type1").replace("promisc2", "promisc1");
            let first = first.replace("connected2", "connected1");
            tried.lines().any(|line| {
                line.split_whitespace().next() == Some(first.as_str()) && line.contains("rc=0")
            })
        };
        for (old, dashed, renamed) in SPELLINGS {
            // Recordings 036 and 064 cover port forwarding.
            if old == "--natpf1" {
                continue;
            }
            for option in [old, dashed, renamed] {
                assert!(accepted(option), "{option} is refused by 7.2");
            }
        }
    }

    proptest! {
        #[test]
        fn any_text_is_a_version_or_none(text in "\\PC{0,20}") {
            let _ = Version::parse(&text);
        }
    }
}
