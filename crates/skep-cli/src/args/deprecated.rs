//! Command lines of earlier releases that mean something else now.

use std::ffi::OsString;

use skep_model::ClusterName;

use super::{Cli, Command, service::Service};

/// `skep service probe -n 4` sent four requests once; `-n` is the cluster everywhere now. Where there is no cluster of
/// that name it still does, and what to write instead is returned.
pub(crate) fn migrate_probe_requests(
    cli: &mut Cli,
    args: &[OsString],
    exists: impl Fn(&Cli, &ClusterName) -> bool,
) -> Option<String> {
    let name = cli.global.name.clone()?;
    let requests = name.as_str().parse().ok().filter(|requests| *requests > 0)?;
    let is_long = |arg: &OsString| {
        arg.to_str().is_some_and(|arg| arg.starts_with("--name") || arg.starts_with("--cluster"))
    };
    if args.iter().any(is_long) || exists(cli, &name) {
        return None;
    }
    let Command::Service(Service::Probe(probe)) = &mut cli.command else { return None };
    probe.requests = requests;
    cli.global.name = None;
    Some(format!("`-n {requests}` is deprecated here: use --requests {requests}"))
}
