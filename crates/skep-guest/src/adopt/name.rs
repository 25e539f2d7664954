//! Sets the host name to the machine's name, because a swarm uses it as the node's name.

use tokio_util::sync::CancellationToken;

use super::{AdoptError, HostFacts};
use crate::{Command, Guest};

/// Sets the running system's host name. Minimal systems, such as Arch's, have no program for it;
/// containers may have a read-only `/proc/sys`.
const SET_HOSTNAME: &str = r#"
set_hostname() {
    if [ -z "$root" ] && command -v hostname >/dev/null 2>&1; then hostname "$1"
    else echo "$1" >"$root/proc/sys/kernel/hostname"
    fi
}
"#;

/// Defines `cloud`, a file that keeps cloud-init from resetting the host name at a later boot.
const CLOUD_FILE: &str = "cloud=$1/etc/cloud/cloud.cfg.d/99-skep.cfg";

/// Renames the host to `$2`, below the root directory `$1` (empty except in tests), and stores the
/// previous name in the directory `$3`. `$4` is the file that is read at boot. With `$5`, it notes that the
/// engine must restart.
///
/// The files may be mounted into a container one by one, so they are written in place. The host
/// name is set last, so that an interrupted run is repeated.
const RENAME: &str = r#"
root=$1 name=$2 state=$3 file=$4
if [ -d "${cloud%/*}" ]; then printf '# Written by skep.\npreserve_hostname: true\n' >"$cloud"; fi
[ "$(uname -n)" != "$name" ] || exit 0
mkdir -p -- "$root$state" "$root${file%/*}"
if [ ! -s "$root$state/hostname.before" ]; then
    uname -n >"$root$state/hostname.new"
    mv -f -- "$root$state/hostname.new" "$root$state/hostname.before"
fi
[ -z "${5:-}" ] || : >"$root$state/restart-due"
echo "$name" >"$root$file"
if [ -f "$root/etc/hosts" ] && ! grep -qwF -- "$name" "$root/etc/hosts"; then
    echo "127.0.1.1 $name # skep" >>"$root/etc/hosts"
fi
set_hostname "$name"
"#;

/// Restores the host name that [`RENAME`] has stored in `$2`; `$3` is the file that is read at
/// boot.
const UNNAME: &str = r#"
root=$1 state=$2 file=$3
rm -f -- "$cloud"
if [ -s "$root$state/hostname.before" ]; then
    read -r old <"$root$state/hostname.before"
    set_hostname "$old"
    echo "$old" >"$root$file"
fi
if grep -qs ' # skep$' "$root/etc/hosts"; then
    new=$root/etc/hosts.skep-new
    grep -v ' # skep$' "$root/etc/hosts" >"$new" || :
    chmod 644 "$new"
    # One that is mounted stays where it is.
    if ! mv -f -- "$new" "$root/etc/hosts" 2>/dev/null; then
        cat -- "$new" >"$root/etc/hosts"
        rm -f -- "$new"
    fi
fi
rm -f -- "$root$state/hostname.before"
"#;

/// Sets the host name to the machine's name, and keeps cloud-init from resetting it. Returns whether the name has changed,
/// for which the caller restarts the engine.
///
/// # Errors
/// As [`Guest::run`].
pub async fn rename(
    guest: &Guest,
    found: &HostFacts,
    cancel: &CancellationToken,
) -> Result<bool, AdoptError> {
    guest.run(&describe_renaming(guest, found).arg("restart"), cancel).await?;
    Ok(found.hostname != guest.machine())
}

/// As [`rename`], for a node. Its engine reports the name within 20 s, without a restart.
///
/// # Errors
/// As [`Guest::run`].
#[doc(hidden)]
pub async fn rename_node(
    guest: &Guest,
    found: &HostFacts,
    cancel: &CancellationToken,
) -> Result<(), AdoptError> {
    Ok(guest.run(&describe_renaming(guest, found), cancel).await.map(drop)?)
}

fn describe_renaming(guest: &Guest, found: &HostFacts) -> Command {
    let rename =
        Command::exclusive("naming the host", format!("{CLOUD_FILE}{SET_HOSTNAME}{RENAME}"));
    rename.args(["", guest.machine(), found.paths().state, hostname_path(found)])
}

/// Restores the host's previous name, if it was changed.
pub(super) async fn give_back(
    guest: &Guest,
    found: &HostFacts,
    cancel: &CancellationToken,
) -> Result<(), AdoptError> {
    let unname = Command::exclusive(
        "restoring the host's name",
        format!("{CLOUD_FILE}{SET_HOSTNAME}{UNNAME}"),
    )
    .args(["", found.paths().state, hostname_path(found)]);
    guest.run(&unname, cancel).await?;
    Ok(())
}

fn hostname_path(found: &HostFacts) -> &'static str {
    if found.system.has_profile() { "/var/lib/boot2docker/etc/hostname" } else { "/etc/hostname" }
}

#[cfg(test)]
mod tests {
    use skep_process::Program;

    use super::*;

    #[tokio::test]
    async fn a_name_is_given_and_given_back() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path();
        std::fs::create_dir_all(root.join("etc/cloud/cloud.cfg.d")).unwrap();
        let cloud = "etc/cloud/cloud.cfg.d/99-skep.cfg";
        std::fs::create_dir_all(root.join("proc/sys/kernel")).unwrap();
        let hosts = "127.0.0.1 localhost\n";
        std::fs::write(root.join("etc/hosts"), hosts).unwrap();
        let text = |path: &str| std::fs::read_to_string(root.join(path)).unwrap();
        let run = async |script: &str, args: &[&str]| {
            let script = format!("{CLOUD_FILE}{SET_HOSTNAME}{script}");
            let sh = Program::new("sh").args(["-euc", &script, "sh"]).arg(root).args(args);
            sh.run(&CancellationToken::new()).await.unwrap();
        };
        for _ in 0..2 {
            run(RENAME, &["worker1", "/etc/skep", "/etc/hostname"]).await;
            assert_eq!(text("etc/hostname"), "worker1\n");
            assert_eq!(text("etc/hosts"), format!("{hosts}127.0.1.1 worker1 # skep\n"));
            assert_eq!(text("proc/sys/kernel/hostname"), "worker1\n");
            assert!(text(cloud).contains("\npreserve_hostname: true\n"));
        }
        let old = text("etc/skep/hostname.before");
        for _ in 0..2 {
            run(UNNAME, &["/etc/skep", "/etc/hostname"]).await;
            assert_eq!((text("etc/hostname"), text("etc/hosts")), (old.clone(), hosts.to_owned()));
            assert_eq!(text("proc/sys/kernel/hostname"), old);
            assert!(!root.join(cloud).exists());
        }
    }
}
