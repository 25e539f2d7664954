//! The signal of a guest whose engine publishes further ports: the guest connects to an address at which QEMU starts a
//! program on this host. The guest chooses neither the program nor its arguments. `guest/sv/ports/run` of skep-os is
//! the guest's side.
//!
//! QEMU starts a script that contains the command, because QEMU splits commands at spaces, and because the script can
//! be updated if the program has moved since the machine started.

use std::{
    ffi::{OsStr, OsString},
    net::{Ipv4Addr, SocketAddrV4},
    os::unix::ffi::OsStrExt as _,
    path::Path,
};

use skep_store::StoreError;

use super::QemuDriver;
use crate::MachineId;

/// The address to which guests connect: an unused one on QEMU's own network.
pub(super) const ADDRESS: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(198, 51, 100, 4), 1);
/// The script that starts the program, in a machine's directory.
pub(super) const SCRIPT: &str = "ports.sh";
/// The longest path of a script, in bytes. QEMU truncates the whole rule to 1023.
const PATH: usize = 900;

impl QemuDriver {
    /// Sets the program that is started when a running machine publishes further ports, with its first arguments. The
    /// store's root and the names of the cluster and the machine follow them. Without a program, or where QEMU cannot
    /// start one, ports are only open once [`publish`](crate::roles::Networking::publish) has opened them.
    #[must_use]
    pub fn on_ports(self, program: Vec<OsString>) -> Self {
        Self { on_ports: program, ..self }
    }

    /// Writes the script that starts the program for a machine to `path`, unless it is up to date.
    pub(super) fn note_program(&self, id: &MachineId, path: &Path) -> Result<(), StoreError> {
        if self.on_ports.is_empty() {
            return Ok(());
        }
        let root = self.storage.layout.root().as_os_str();
        let names = [id.cluster.as_str(), id.machine.as_str()].map(OsStr::new);
        let words = self.on_ports.iter().map(OsString::as_os_str).chain([root]).chain(names);
        let text = script(words);
        match skep_read::bytes(path, skep_read::limit::RECORD) {
            Ok(known) if known == text => Ok(()),
            _ => skep_store::write_private(path, &text),
        }
    }
}

/// Returns a script that runs one program at a time: a guest waits until the program exits, which closes the connection
/// that is its standard input, before it signals again. Child processes that outlive the program do not hold the lock.
fn script<'a>(words: impl Iterator<Item = &'a OsStr>) -> Vec<u8> {
    let mut text = b"exec flock -n -o \"$0\"".to_vec();
    for word in words {
        text.extend(b" '");
        text.extend(
            word.as_bytes().split(|&byte| byte == b'\'').collect::<Vec<_>>().join(&br"'\''"[..]),
        );
        text.push(b'\'');
    }
    text.extend(b" >/dev/null 2>&1\n");
    text
}

/// Returns the part of QEMU's network option that starts a script. Returns `None` if the path is too long, or has
/// characters that versions of QEMU read differently.
pub(super) fn guestfwd_rule(script: &Path) -> Option<String> {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+@:=~".contains(c);
    let path = script.to_str().filter(|path| path.len() <= PATH && path.chars().all(is_plain))?;
    Some(format!(",guestfwd=tcp:{}:{}-cmd:/bin/sh {path}", ADDRESS.ip(), ADDRESS.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_program_gets_its_arguments_as_they_are() {
        let home = tempfile::tempdir().unwrap();
        let [path, said] = ["ports.sh", "said"].map(|name| home.path().join(name));
        let program = [
            "sh",
            "-c",
            r#"printf '%s\n' "$@" >"$0""#,
            said.to_str().unwrap(),
            "it's",
            "a b",
            "$HOME",
        ];
        fs_err::write(&path, script(program.iter().map(OsStr::new))).unwrap();
        let cancel = tokio_util::sync::CancellationToken::new();
        skep_process::Program::new("sh").arg(&path).run(&cancel).await.unwrap();
        assert_eq!(fs_err::read_to_string(&said).unwrap(), "it's\na b\n$HOME\n");
    }

    #[test]
    fn qemu_starts_scripts_whose_path_all_versions_read_alike() {
        let rule = |path: &str| guestfwd_rule(Path::new(path));
        assert_eq!(
            rule("/home/a/.local/share/skep/m1/ports.sh").unwrap(),
            ",guestfwd=tcp:198.51.100.4:1-cmd:/bin/sh /home/a/.local/share/skep/m1/ports.sh"
        );
        for other in [
            "/home/a b/ports.sh",
            "/a,b/ports.sh",
            "/a'b",
            "/a\\b",
            &format!("/{}", "a".repeat(900)),
        ] {
            assert_eq!(rule(other), None, "{other}");
        }
    }
}
