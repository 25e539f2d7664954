//! Converts machine options of the command line to the libraries' types.

use std::path::Path;

use skep_cluster::{
    ClusterSpec,
    spec::{Nodes, resolve_mounts},
};
use skep_docker_machine::args::parse_driver;
use skep_machine::{DriverKind, qemu};
use skep_model::Size;

use crate::{args::MachineOptions, context::Context, failure::Failure};

/// The options of the driver `qemu`.
fn qemu_options(options: &MachineOptions) -> Result<qemu::Options, Failure> {
    let accel = qemu::Accel::parse_or_auto(&options.accel).map_err(usage_error)?;
    let segment = options.network.as_deref().map(str::parse).transpose().map_err(usage_error)?;
    let (binary, cold) = (options.qemu_binary.clone(), options.cold);
    Ok(qemu::Options { binary, accel, segment, cold })
}

/// All options except the certificates.
pub(super) fn to_spec(options: &MachineOptions) -> Result<ClusterSpec, Failure> {
    let mut spec = ClusterSpec::default();
    spec.driver = parse_driver(&options.driver)?;
    spec.qemu = qemu_options(options)?;
    spec.nodes = Nodes::Count { managers: options.managers, workers: options.workers };
    spec.subnet = options.subnet;
    spec.size = machine_size(options);
    spec.publish.clone_from(&options.publish);
    spec.mounts.clone_from(&options.mount);
    resolve_mounts(Path::new("."), &mut spec.mounts)?;
    Ok(spec)
}

pub(super) fn machine_size(options: &MachineOptions) -> Size {
    Size {
        memory: options.memory.map(|bytes| bytes.0),
        cpus: options.cpus,
        disk: options.disk_size.map(|bytes| bytes.0),
    }
}

/// Warns if flags of the driver `qemu` are used with another driver.
pub(super) fn warn_of_ignored(context: &Context, driver: DriverKind, options: &MachineOptions) {
    if driver == DriverKind::Qemu {
        return;
    }
    for (id, flag) in [
        ("qemu_binary", "--qemu-binary"),
        ("accel", "--accel"),
        ("network", "--network"),
        ("cold", "--cold"),
    ] {
        if options.given.has(id) {
            let text = format!("{flag} is ignored: it needs driver qemu, not {driver}");
            context.events.warn("", text);
        }
    }
}

fn usage_error(error: impl std::fmt::Display) -> Failure {
    Failure::usage(error.to_string())
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;
    use crate::args::help::documented;

    #[test]
    fn documented_values_are_accepted() {
        let command = MachineOptions::augment_args(Command::new("up"));
        for option in ["driver", "accel", "network"] {
            let arg = command.get_arguments().find(|arg| arg.get_id() == option).unwrap();
            let values = documented(arg);
            assert!(values.len() > 1, "--{option}: {values:?}");
            for value in values {
                let line = ["up".into(), format!("--{option}={value}")];
                let matches = command.clone().try_get_matches_from(line).unwrap();
                let options = MachineOptions::from_arg_matches(&matches).unwrap();
                assert!(to_spec(&options).is_ok(), "--{option}={value}");
            }
        }
    }
}
