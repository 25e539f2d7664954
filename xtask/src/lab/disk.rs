//! Builds the disk of a lab's host from Debian's unstable suite, which has the newest engine and VirtualBox.

use std::{fs, path::Path};

use anyhow::{Context as _, Result};
use skep_process::Program;

use super::LAB_TIMEOUT;
use crate::{images::packages, run::Work};

/// Packages of every host.
const PACKAGES: &str = "systemd,systemd-sysv,udev,dbus,kmod,tiny-initramfs,linux-image-amd64,openssh-server,\
    openssh-client,sudo,iproute2,iputils-ping,procps,curl,ca-certificates,openssl,e2fsprogs,mount";

/// Configures the installed system, inside it.
const CONFIGURE: &str = include_str!("configure.sh");

/// Turns `root.tar` into a disk, a kernel and an initramfs. fakeroot keeps the owners of the files.
const PACK: &str = "rm -rf root disk.raw; mkdir root; tar -xf root.tar -C root
    cp root/boot/vmlinuz-* kernel; mv root/initramfs .
    /sbin/mke2fs -q -t ext4 -d root disk.raw 30G; rm -rf root root.tar";

/// The definition of a host.
#[derive(Debug)]
pub(super) struct Recipe {
    pub(super) name: &'static str,
    pub(super) packages: &'static str,
}

/// Builds `disk.raw`, `kernel`, `initramfs` and the login's `key` in `folder`, unless they have this recipe.
pub(super) async fn ensure_disk(work: &Work, recipe: &Recipe, folder: &Path) -> Result<()> {
    let (stamp, definition) =
        (folder.join("recipe"), [PACKAGES, recipe.packages, CONFIGURE, PACK].join("\n"));
    if fs::read_to_string(&stamp).is_ok_and(|built| built == definition) {
        return Ok(());
    }
    let _ = fs::remove_dir_all(folder);
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let keygen = Program::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f", "key"]);
    keygen.directory(folder).run(&work.cancel).await?;
    let options = [
        "--mode=unshare",
        "--variant=apt",
        "--dpkgopt=force-unsafe-io",
        "--dpkgopt=path-exclude=/usr/share/doc/*",
        "--dpkgopt=path-exclude=/usr/share/man/*",
        "--dpkgopt=path-exclude=/usr/share/locale/*",
        &format!("--include={PACKAGES},{}", recipe.packages),
        r#"--customize-hook=chroot "$1" sh -ec "$CONFIGURE""#,
    ];
    let root = folder.join("root.tar");
    let build = packages::bootstrap(work, &options, "sid", "main contrib", &root).await?;
    let key = fs::read_to_string(folder.join("key.pub"))?;
    work.shown(build.env("CONFIGURE", CONFIGURE).env("KEY", key), LAB_TIMEOUT, |_| {}).await?;
    let pack = Program::new("fakeroot").args(["sh", "-ec", PACK]).directory(folder);
    pack.deadline(LAB_TIMEOUT).run(&work.cancel).await?;
    fs::write(&stamp, definition).with_context(|| format!("cannot write {}", stamp.display()))
}
