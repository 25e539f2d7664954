//! Checks of an existing bridge that connects the machines, through `qemu-bridge-helper`: a small
//! program that can create a tap although the user cannot, on the bridges that root has listed.

use std::path::{Path, PathBuf};

use skep_model::Check;

/// Where distributions install the helper.
const HELPERS: [&str; 4] = [
    "usr/lib/qemu/qemu-bridge-helper",
    "usr/libexec/qemu-bridge-helper",
    "usr/libexec/qemu/qemu-bridge-helper",
    "usr/local/libexec/qemu-bridge-helper",
];
/// The list of bridges that the helper permits.
const LIST: &str = "etc/qemu/bridge.conf";

/// Checks what a bridge needs on the host whose root directory is `root`.
pub(super) fn checks(root: &Path, bridge: &str, is_root: bool) -> Vec<Check> {
    vec![
        check_interface(root, bridge),
        check_helper(root, is_root),
        check_acl(root, bridge),
        check_tun_device(root),
    ]
}

fn check_interface(root: &Path, bridge: &str) -> Check {
    let what = format!("bridge {bridge}");
    let interface = root.join("sys/class/net").join(bridge);
    if interface.join("bridge").is_dir() {
        Check::pass(what, "there")
    } else if interface.exists() {
        let fix = "choose a bridge: `ip link show type bridge` lists them";
        Check::fail(what, "it is an interface, but not a bridge", fix)
    } else {
        let fix =
            format!("`sudo ip link add {bridge} type bridge && sudo ip link set {bridge} up`");
        Check::fail(what, "it does not exist", fix)
    }
}

fn check_helper(root: &Path, is_root: bool) -> Check {
    use std::os::unix::fs::MetadataExt;
    const WHAT: &str = "qemu-bridge-helper";
    let found: Option<(PathBuf, u32)> = HELPERS.iter().find_map(|path| {
        let meta = fs_err::metadata(root.join(path)).ok()?;
        Some((Path::new("/").join(path), meta.mode()))
    });
    match found {
        None => Check::fail(WHAT, "not installed", "`apt-get install qemu-system-common`"),
        Some((path, mode)) if mode & 0o4000 == 0 && !is_root => {
            // A capability is enough as well, but the mode does not show it.
            let fix = format!("`sudo chmod u+s {}`, if QEMU is refused", path.display());
            Check::warn(WHAT, format!("{} is not set-user-id", path.display()), fix)
        }
        Some((path, _)) => Check::pass(WHAT, path.display().to_string()),
    }
}

fn check_acl(root: &Path, bridge: &str) -> Check {
    let what = format!("/{LIST}");
    let add = format!("`sudo mkdir -p /etc/qemu && echo 'allow {bridge}' | sudo tee -a /{LIST}`");
    match skep_read::text(root.join(LIST), skep_read::limit::SYSTEM) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            Check::fail(what, "there is none", add)
        }
        // The list can be readable for some users only.
        Err(error) => Check::warn(what, format!("cannot be read ({error})"), add),
        Ok(text) => match is_permitted(&text, bridge) {
            Some(true) => Check::pass(what, format!("allows {bridge}")),
            Some(false) => {
                let fix = format!("remove the line `deny {bridge}` or `deny all` from it");
                Check::fail(what, format!("denies {bridge}"), fix)
            }
            None => Check::fail(what, format!("does not mention {bridge}"), add),
        },
    }
}

fn check_tun_device(root: &Path) -> Check {
    const WHAT: &str = "/dev/net/tun";
    if root.join("dev/net/tun").exists() {
        Check::pass(WHAT, "there")
    } else {
        Check::fail(WHAT, "not there", "`sudo modprobe tun`")
    }
}

/// Whether the helper's list permits a bridge. As in the helper, a denial overrides a permission,
/// in any order. `None` if the list does not mention the bridge; files that it includes are not
/// read.
fn is_permitted(list: &str, bridge: &str) -> Option<bool> {
    let rules = list.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        Some((words.next()?, words.next()?))
    });
    let mut allowed = None;
    for (rule, subject) in rules {
        let applies = subject == bridge || subject == "all";
        match rule {
            "deny" if applies => return Some(false),
            "allow" if applies => allowed = Some(true),
            _ => {}
        }
    }
    allowed
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_list_is_read_as_the_helper_reads_it() {
        assert_eq!(is_permitted("allow br0\n", "br0"), Some(true));
        assert_eq!(is_permitted("  allow all # everybody\n", "br0"), Some(true));
        assert_eq!(is_permitted("allow br0\ndeny all\n", "br0"), Some(false));
        assert_eq!(is_permitted("allow br1\n# allow br0\ninclude /x\n", "br0"), None);
    }

    #[test]
    fn each_missing_thing_is_named_with_its_fix() {
        let root = tempfile::tempdir().unwrap();
        let told = |root: &Path| {
            let checks = checks(root, "br0", false).into_iter();
            let line = |check: Check| {
                format!(
                    "{:?} {}: {}; {}",
                    check.verdict,
                    check.what,
                    check.found,
                    check.fix.words().unwrap()
                )
            };
            checks.map(line).collect::<Vec<_>>().join("\n")
        };
        let nothing = told(root.path());
        for (path, text) in [
            ("sys/class/net/br0/bridge/id", ""),
            ("usr/lib/qemu/qemu-bridge-helper", ""),
            ("etc/qemu/bridge.conf", "allow br0\n"),
            ("dev/net/tun", ""),
        ] {
            let path = root.path().join(path);
            fs_err::create_dir_all(path.parent().unwrap()).unwrap();
            fs_err::write(path, text).unwrap();
        }
        insta::assert_snapshot!(format!("{nothing}\n\n{}", told(root.path())));
    }

    proptest! {
        #[test]
        fn any_list_is_survived(text in "\\PC{0,200}") {
            is_permitted(&text, "br0");
        }
    }
}
