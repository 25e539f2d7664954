//! Stand-ins for `restic/restic`, in which backups run, and for `docker:cli`, in which earlier releases run their scripts.

use anyhow::Result;

use super::{
    Contents, Image,
    layer::{Layer, add_link},
};

pub(super) const DOCKER: Image = Image {
    tag: "localhost/docker:cli",
    suite: "trixie",
    packages: "docker-cli,busybox-static",
    proof: "DOCKER_HOST",
    command: "sh",
    contents: Contents::Tools,
};

pub(super) const RESTIC: Image = Image {
    tag: "localhost/restic:0.18",
    packages: "restic,openssh-client,busybox-static",
    proof: "stdin-from-command",
    ..DOCKER
};

/// The programs of busybox that these images have in addition.
const APPLETS: [&str; 9] =
    ["base64", "crond", "cut", "sha256sum", "sync", "tar", "timeout", "tr", "xargs"];

/// The libraries of `ssh` that nginx does not need.
const LIBRARIES: [&str; 7] =
    ["libcom_err", "libgssapi", "libk5", "libkeyutils", "libkrb5", "libresolv", "libselinux"];

/// Returns whether a file of the packages belongs to one of the tools.
pub(super) fn is_wanted(path: &str) -> bool {
    match Vec::from_iter(path.split('/')).as_slice() {
        ["usr", "bin", "docker" | "restic" | "ssh"] => true,
        ["usr", "lib", _, library] => LIBRARIES.iter().any(|name| library.starts_with(name)),
        _ => false,
    }
}

pub(super) fn add_applets(layer: &mut Layer) -> Result<()> {
    APPLETS.iter().try_for_each(|applet| add_link(layer, &format!("usr/bin/{applet}"), "busybox"))
}
