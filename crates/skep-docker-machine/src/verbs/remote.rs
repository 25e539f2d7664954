//! `machine ssh|scp|mount`: runs ssh, scp, rsync or sshfs with the machine's connection options.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
    path::Path,
};

use skep_environment::variable;
use skep_guest::{
    Access, Guest,
    transfer::{Copying, End, plain, rsync, scp as scp_to, scp_through_masters, sshfs},
};
use skep_machine::System;
use skep_model::MachineState;
use skep_terminal::{failure::Failure, session::Session};

use super::{info::is_url, lookup::ClusterMachine, selection::named_one};
use crate::args::{Scp, Ssh};

/// Replaces this process with `ssh`, which then owns the terminal, standard input and the exit
/// status.
pub async fn ssh(session: Session<'_>, args: &Ssh) -> Result<(), Failure> {
    let command = args.command.as_slice();
    let names: Vec<String> = args.machine.iter().cloned().collect();
    let found = ClusterMachine::of(session, &named_one(session, &names)?)?;
    let access = machine_access(session, &found).await;
    // An existing SSH master proves that it runs; otherwise the driver is queried, which is much
    // faster than a connection timeout.
    let logged_in = access.as_ref().is_ok_and(|access| access.control.exists());
    // A failed login to an existing host says more than its state.
    let has_cause = access.is_err()
        && found.cluster.access(&found.machine).is_ok_and(|own| own.route().is_some());
    if !logged_in && !has_cause && !is_url(&found) {
        let state = found.state().await?;
        if state != MachineState::Running {
            let name = &found.machine.name;
            let failure = Failure::failed(format!(
                "cannot log in to {name}: it is {}",
                state.to_string().to_lowercase()
            ));
            return Err(failure
                .with_fix(format!("start it with `{} start {name}`", session.persona.verbs()))
                .with_theirs(format!(
                    "Error: Cannot run SSH command: Host \"{name}\" is not running"
                )));
        }
    }
    let terminal = command.is_empty() && session.console.is_interactive();
    session
        .console
        .become_program(&access?.interactive(terminal, command)?, "apt install openssh-client")
}

/// The connection options for a machine. Fetches a host's key first if it is unknown.
pub async fn machine_access(
    session: Session<'_>,
    found: &ClusterMachine,
) -> Result<Access, Failure> {
    if is_url(found) {
        let name = &found.machine.name;
        return Err(Failure::failed(format!(
            "cannot log in to {name}: it is only the URL of an engine"
        )));
    }
    let access = found.cluster.access(&found.machine)?;
    // The login also finds out which of the user's keys the host accepts.
    let needs_login = access.route().is_some() && !access.control.exists();
    if (needs_login || !access.known_hosts.exists()) && found.machine.system() != System::Skep {
        found.cluster.guest(&found.machine, session.cancel).await?;
    }
    Ok(access)
}

/// Checks that a program exists before any other check, as docker-machine does.
fn require_program(program: &str, purpose: &str, install: &str) -> Result<(), Failure> {
    let path = variable("PATH").unwrap_or_default();
    if std::env::split_paths(&path).any(|directory| directory.join(program).is_file()) {
        return Ok(());
    }
    let text = format!("You must have a copy of the {program} binary locally to use the {purpose}");
    Err(Failure::failed(text).with_fix(format!("install it: `{install}`")))
}

/// Copies between this host and machines.
pub(super) async fn scp(session: Session<'_>, args: &Scp) -> Result<(), Failure> {
    if args.delta {
        require_program("rsync", "--delta option", "apt install rsync")?;
    }
    let (source, destination) =
        (CopyEndpoint::parse(&args.source), CopyEndpoint::parse(&args.destination));
    let way_from = source.way(session).await?;
    let way_to = destination.way(session).await?;
    let from = source.end(&args.source, way_from.as_ref());
    let to = destination.end(&args.destination, way_to.as_ref());
    let how = Copying { recursive: args.recursive, quiet: args.quiet };
    if !args.delta {
        return session.console.become_program(
            &Box::pin(prepare_scp(session, [from, to], how)).await?,
            "apt install openssh-client",
        );
    }
    match rsync(from, to, how)? {
        Some(argv) => session.console.become_program(&argv, "apt install rsync"),
        None => Err(Failure::usage("--delta cannot copy between two machines")
            .with_fix("omit --delta, or copy to this host first")),
    }
}

/// Returns the command line of `scp`. An existing host can have a route of its own, and can lack SFTP.
async fn prepare_scp(
    session: Session<'_>,
    ends: [End<'_>; 2],
    how: Copying,
) -> Result<Vec<OsString>, Failure> {
    let is_host = |end: &End<'_>| {
        let End::There { access, .. } = end else { return false };
        access.jump.is_some() || access.route().is_some() || access.user != skep_machine::USER
    };
    let has_other_user = |end: &End<'_>| matches!(end, End::There { access, user: Some(user), .. } if *user != access.user);
    if !ends.iter().any(is_host) || ends.iter().any(has_other_user) {
        return Ok(scp_to(ends[0], ends[1], how)?);
    }
    let mut uses_sftp = true;
    for end in ends {
        if let End::There { access, .. } = end {
            uses_sftp &= Guest::connect(access, session.cancel).await?.has_sftp().await;
        }
    }
    Ok(scp_through_masters(ends, how, uses_sftp)?)
}

/// The source or destination of a copy: `[[USER@]MACHINE:]PATH`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopyEndpoint<'a> {
    Here,
    There { user: Option<&'a str>, machine: &'a str, path: &'a str },
}

impl<'a> CopyEndpoint<'a> {
    fn parse(text: &'a OsStr) -> Self {
        let there = text.to_str().and_then(|text| text.split_once(':'));
        match there {
            Some((host, path)) if !host.is_empty() && !host.contains('/') => {
                let (user, machine) = match host.split_once('@') {
                    Some((user, machine)) => (Some(user), machine),
                    None => (None, host),
                };
                // docker-machine uses this name for the local host, but takes the whole text as the
                // path.
                if machine == "localhost" {
                    return CopyEndpoint::Here;
                }
                CopyEndpoint::There { user, machine, path }
            }
            _ => CopyEndpoint::Here,
        }
    }

    async fn way(self, session: Session<'_>) -> Result<Option<Access>, Failure> {
        match self {
            CopyEndpoint::Here => Ok(None),
            CopyEndpoint::There { machine, .. } => {
                machine_access(session, &ClusterMachine::of(session, machine)?).await.map(Some)
            }
        }
    }

    fn end(self, text: &'a OsStr, way: Option<&'a Access>) -> End<'a> {
        match (self, way) {
            (CopyEndpoint::There { user, path, .. }, Some(access)) => {
                End::There { access, user, path }
            }
            _ => End::Here(local_path(text)),
        }
    }
}

/// A local path, without docker-machine's prefix `localhost:`.
fn local_path(text: &OsStr) -> &OsStr {
    text.as_bytes().strip_prefix(b"localhost:").map_or(text, OsStr::from_bytes)
}

/// Mounts a directory of a machine, or unmounts it.
pub(super) async fn mount(
    session: Session<'_>,
    source: &str,
    mountpoint: Option<&Path>,
    unmount: bool,
) -> Result<(), Failure> {
    let place = CopyEndpoint::parse(OsStr::new(source));
    if unmount {
        require_program("fusermount", "unmount option", "apt install fuse3")?;
        let where_to = match (mountpoint, place) {
            (Some(mountpoint), _) => mountpoint,
            (None, CopyEndpoint::There { path, .. }) => Path::new(path),
            (None, CopyEndpoint::Here) => Path::new(source),
        };
        let argv = ["fusermount".into(), "-u".into(), plain(where_to.as_os_str())];
        return session.console.become_program(&argv, "apt install fuse3");
    }
    require_program("sshfs", "mount feature", "apt install sshfs")?;
    let CopyEndpoint::There { user, machine, path } = place else {
        return Err(Failure::usage(format!("`{source}` does not name a machine"))
            .with_fix("write MACHINE:PATH"));
    };
    let access = machine_access(session, &ClusterMachine::of(session, machine)?).await?;
    let mountpoint = mountpoint.unwrap_or(Path::new(path));
    session
        .console
        .become_program(&sshfs(&access, user, path, mountpoint.as_os_str())?, "apt install sshfs")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_stands_before_the_colon() {
        let parse = |text| CopyEndpoint::parse(OsStr::new(text));
        let there = |user, machine, path| CopyEndpoint::There { user, machine, path };
        assert_eq!(parse("web1:/etc/hosts"), there(None, "web1", "/etc/hosts"));
        assert_eq!(parse("root@web1:"), there(Some("root"), "web1", ""));
        for here in ["/etc/hosts", "./a:b", "/a:b", "localhost:/a", ":x", "x"] {
            assert_eq!(parse(here), CopyEndpoint::Here, "{here}");
        }
        assert_eq!(local_path(OsStr::new("localhost:/a")), "/a");
    }
}
