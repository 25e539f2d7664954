//! What depends on the host's operating system, with one file for Linux and one for macOS.
//!
//! Linux has its facts in `/proc`. Where that is hidden, the method of macOS is used if it is portable. A `root` is the
//! host's root directory: `/`, except in tests.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;

use std::{fs::File, io, net::Ipv4Addr, path::Path};

use if_addrs::IfAddr;
use rustix::process::{Pid, getppid};
use tokio_util::sync::CancellationToken;

#[cfg(target_os = "linux")]
use self::linux as system;
#[cfg(target_os = "macos")]
use self::macos as system;
use crate::Program;

/// Whether the host runs Linux, which guest systems, their programs and QEMU's networks need.
pub const IS_LINUX: bool = cfg!(target_os = "linux");

/// The name of the host's operating system, for messages.
pub const NAME: &str = system::NAME;

/// An IPv4 network that the host has a route to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Route {
    pub network: Ipv4Addr,
    pub netmask: Ipv4Addr,
    pub interface: String,
}

/// Returns the host's total memory in bytes; `None` if the system does not show it.
pub fn read_total_memory(root: &Path) -> Option<u64> {
    system::read_total_memory(root)
}

/// Returns a directory for temporary files that are kept in memory; `None` if the system has none.
#[doc(hidden)]
pub fn find_memory_directory() -> Option<&'static Path> {
    system::find_memory_directory()
}

/// Returns the memory that new programs can use, in bytes; `None` if the system does not show it.
pub fn read_available_memory(root: &Path) -> Option<u64> {
    system::read_available_memory(root)
}

/// Returns the host's routes. Without Linux's routing table, these are the networks of the host's interfaces, which
/// omit routes through a gateway.
pub fn list_routes(root: &Path) -> Vec<Route> {
    match system::read_routes(root) {
        Some(routes) => routes,
        None if root == Path::new("/") => list_interface_networks(),
        None => Vec::new(),
    }
}

fn list_interface_networks() -> Vec<Route> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    interfaces.into_iter().filter_map(|one| derive_route(one.name, &one.addr)).collect()
}

fn derive_route(interface: String, address: &IfAddr) -> Option<Route> {
    let IfAddr::V4(address) = address else { return None };
    let (network, netmask) = (address.ip & address.netmask, address.netmask);
    (!address.is_loopback()).then_some(Route { network, netmask, interface })
}

/// Returns the name of the parent process's program; `None` if the system does not show it.
pub fn read_parent_name() -> Option<String> {
    system::read_process_name(getppid()?)
}

/// Whether this process ignores SIGHUP, as under `nohup`. Call it before installing a handler for that signal.
pub async fn is_hangup_ignored() -> bool {
    match system::is_hangup_ignored() {
        Some(is_ignored) => is_ignored,
        None => probe_hangup().run(&CancellationToken::new()).await.is_ok(),
    }
}

/// A program that succeeds if it inherits an ignored SIGHUP. Asking the kernel (`sigaction`) needs unsafe code.
fn probe_hangup() -> Program {
    Program::new("/bin/sh").args(["-c", "kill -HUP $$"])
}

/// Creates `to` as a copy-on-write clone of `from`.
///
/// # Errors
/// If `to` exists, or the file system cannot clone. An empty file can remain.
pub fn clone_file(from: &File, to: &Path) -> io::Result<()> {
    system::clone_file(from, to)
}

/// A process that need not be a child of this one. On Linux, it is never confused with a later process that gets the
/// same ID.
#[derive(Debug)]
pub struct ProcessHandle(system::ProcessHandle);

impl ProcessHandle {
    /// Opens a process; `None` if it does not exist.
    ///
    /// # Errors
    /// If the system refuses access.
    pub fn open(id: i32) -> io::Result<Option<Self>> {
        let Some(pid) = Pid::from_raw(id.max(0)) else { return Ok(None) };
        ignore_missing(system::ProcessHandle::open(pid).map(Self))
    }

    /// Sends SIGKILL, unless the process has exited.
    ///
    /// # Errors
    /// If the system refuses the signal.
    pub fn kill(&self) -> io::Result<()> {
        ignore_missing(self.0.kill()).map(drop)
    }

    /// Whether the process has exited.
    ///
    /// # Errors
    /// If the system cannot tell.
    pub fn has_exited(&self) -> io::Result<bool> {
        Ok(ignore_missing(self.0.has_exited())?.unwrap_or(true))
    }
}

fn ignore_missing<T>(result: rustix::io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(rustix::io::Errno::SRCH) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use if_addrs::Ifv4Addr;

    use super::*;

    #[test]
    fn this_host_shows_its_memory_and_processes() {
        let root = Path::new("/");
        assert!(read_total_memory(root).unwrap() >= read_available_memory(root).unwrap());
        let name = system::read_process_name(rustix::process::getpid()).unwrap();
        assert!(name.starts_with("skep_process"), "{name}");
    }

    #[test]
    fn an_interface_has_a_route_to_its_network_unless_it_is_loopback() {
        let netmask = Ipv4Addr::new(255, 255, 255, 0);
        let route = |ip: [u8; 4]| {
            let address = Ifv4Addr { ip: ip.into(), netmask, prefixlen: 24, broadcast: None };
            derive_route("en0".into(), &IfAddr::V4(address))
        };
        let network = Ipv4Addr::new(192, 168, 99, 0);
        let expected = Route { network, netmask, interface: "en0".into() };
        assert_eq!(route([192, 168, 99, 7]), Some(expected));
        assert_eq!(route([127, 0, 0, 1]), None);
    }

    #[tokio::test]
    async fn the_probe_finds_an_ignored_hangup() {
        let cancel = CancellationToken::new();
        let script = format!("trap '' HUP; exec {}", probe_hangup().command_line());
        Program::new("sh").args(["-c", &script]).run(&cancel).await.unwrap();
        assert_eq!(probe_hangup().run(&cancel).await.is_ok(), is_hangup_ignored().await);
    }

    #[tokio::test]
    async fn a_process_is_killed_through_its_handle() {
        let cancel = CancellationToken::new();
        let mut opened = None;
        let program = Program::new("sh").args(["-c", "echo $$; exec tail -f /dev/null"]);
        let ended = program.run_with(&cancel, |id| {
            let handle = ProcessHandle::open(id.parse().unwrap()).unwrap().unwrap();
            assert!(!handle.has_exited().unwrap());
            handle.kill().unwrap();
            opened = Some(handle);
        });
        assert!(matches!(ended.await, Err(crate::ProcessError::Failed { .. })));
        let handle = opened.unwrap();
        assert!(handle.has_exited().unwrap());
        handle.kill().unwrap();
    }
}
