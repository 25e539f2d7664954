//! `skep service create`

use std::{net::IpAddr, path::PathBuf};

use clap::{Args, ValueEnum};
use skep_service::{
    spec::{
        Attachment, FileReference, GenericResource, Host, KeyValue, Label, Mount, NewMode, Options,
        Ports, Preference, Resources, ServiceCreate, Ulimit,
        container::{name_server, search_domain},
    },
    storage::UNPINNED_LABEL,
};

use super::{
    super::OtherName,
    Wait,
    flags::{RegistryFlags, ServiceFlags},
};

/// `skep service create`
#[derive(Debug, Args)]
#[command(override_usage = "skep service create [OPTIONS] IMAGE [COMMAND] [ARG...]")]
pub struct CreateArgs {
    /// Image, and a command instead of the image's own
    // One list, because nothing behind the image is a flag of skep's, as with docker.
    #[arg(required = true, trailing_var_arg = true, num_args = 1.., value_name = "IMAGE [COMMAND]")]
    pub image: Vec<String>,
    /// Service name [default: generated]; for the cluster, use --cluster
    // A list, so that a second one can be refused: elsewhere `--name` is the cluster.
    #[arg(long)]
    pub name: Vec<String>,
    /// Keep the service on the node of its data
    #[arg(long, value_name = "BOOL", default_value_t = true, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = clap::ArgAction::Set)]
    pub pin_volumes: bool,
    /// Service mode
    #[arg(long, value_enum, default_value_t)]
    pub mode: ModeArg,
    /// Publish a port (repeatable)
    ///
    /// PUBLISHED:TARGET[/udp], also with ranges, or published=,target=,protocol=,mode=.
    #[arg(long, short, value_name = "PORT")]
    pub publish: Vec<Ports>,
    /// Set an environment variable (repeatable)
    ///
    /// NAME alone takes the value from skep's own environment.
    #[arg(long, short, value_name = "NAME[=VALUE]")]
    pub env: Vec<String>,
    /// Read environment variables from a file (repeatable)
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Mount a volume, node directory or tmpfs (repeatable)
    ///
    /// type=,source=,target=,readonly, …
    #[arg(long, value_name = "MOUNT")]
    pub mount: Vec<Mount>,
    /// Add a secret (repeatable)
    ///
    /// NAME, or source=,target=,uid=,gid=,mode=.
    #[arg(long, value_name = "SECRET")]
    pub secret: Vec<FileReference>,
    /// Add a config (repeatable)
    ///
    /// NAME, or source=,target=,uid=,gid=,mode=.
    #[arg(long, value_name = "CONFIG")]
    pub config: Vec<FileReference>,
    /// Attach to a network (repeatable)
    ///
    /// NAME, or name=,alias=,driver-opt=.
    #[arg(long, value_name = "NETWORK")]
    pub network: Vec<Attachment>,
    /// Placement constraint: node.role==worker (repeatable)
    #[arg(long, value_name = "CONSTRAINT")]
    pub constraint: Vec<String>,
    /// Spread tasks: spread=node.labels.NAME (repeatable)
    #[arg(long, value_name = "PREFERENCE")]
    pub placement_pref: Vec<Preference>,
    /// Reserve a generic resource (repeatable)
    #[arg(long, value_name = "KIND=COUNT")]
    pub generic_resource: Vec<GenericResource>,
    /// Add a service label (repeatable)
    #[arg(long, short, value_name = "KEY[=VALUE]")]
    pub label: Vec<Label>,
    /// Add a container label (repeatable)
    #[arg(long, value_name = "KEY[=VALUE]")]
    pub container_label: Vec<Label>,
    /// Add a supplementary group (repeatable)
    #[arg(long, value_name = "GROUP")]
    pub group: Vec<String>,
    /// Add a DNS server (repeatable)
    #[arg(long, value_name = "ADDRESS", value_parser = name_server)]
    pub dns: Vec<IpAddr>,
    /// Add a DNS resolver option (repeatable)
    #[arg(long, value_name = "OPTION")]
    pub dns_option: Vec<String>,
    /// Add a DNS search domain (repeatable)
    #[arg(long, value_name = "DOMAIN", value_parser = search_domain)]
    pub dns_search: Vec<String>,
    /// Add a host name with its address (repeatable)
    #[arg(long, value_name = "NAME:ADDRESS")]
    pub host: Vec<Host>,
    /// Set a kernel parameter (repeatable)
    #[arg(long, value_name = "NAME=VALUE")]
    pub sysctl: Vec<KeyValue>,
    /// Set a resource limit of the processes (repeatable)
    #[arg(long, value_name = "NAME=SOFT[:HARD]")]
    pub ulimit: Vec<Ulimit>,
    #[command(flatten)]
    pub flags: ServiceFlags,
    #[command(flatten)]
    pub other_name: OtherName,
    #[command(flatten)]
    pub wait: Wait,
}

/// A mode on the command line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum ModeArg {
    /// A number of replicas
    #[default]
    Replicated,
    /// One task per node
    Global,
    /// A number of tasks that run to completion
    ReplicatedJob,
    /// One task per node that runs to completion
    GlobalJob,
}

impl From<ModeArg> for NewMode {
    fn from(mode: ModeArg) -> Self {
        match mode {
            ModeArg::Replicated => NewMode::Replicated,
            ModeArg::Global => NewMode::Global,
            ModeArg::ReplicatedJob => NewMode::ReplicatedJob,
            ModeArg::GlobalJob => NewMode::GlobalJob,
        }
    }
}

impl CreateArgs {
    /// The requested service. `env` holds its variables, read from flags, files and the environment.
    pub fn service(self, env: Vec<String>) -> (ServiceCreate, RegistryFlags, Wait) {
        let (shared, registry) = self.flags.options();
        let unpinned = KeyValue { key: UNPINNED_LABEL.into(), value: "true".into() };
        let unpinned = (!self.pin_volumes).then_some(Label(unpinned));
        let options = Options {
            labels: self.label.into_iter().chain(unpinned).collect(),
            container_labels: self.container_label,
            env,
            groups: self.group,
            mounts: self.mount,
            dns: self.dns.iter().map(ToString::to_string).collect(),
            dns_options: self.dns_option,
            dns_search: self.dns_search,
            hosts: self.host,
            sysctls: self.sysctl,
            ulimits: self.ulimit,
            secrets: self.secret,
            configs: self.config,
            networks: self.network,
            resources: Resources { generic: self.generic_resource, ..shared.resources },
            constraints: self.constraint,
            placement_preferences: self.placement_pref,
            publish: self.publish,
            ..shared
        };
        let mut words = self.image.into_iter();
        let service = ServiceCreate {
            name: self.name.into_iter().next(),
            image: words.next().unwrap_or_default(),
            args: words.collect(),
            mode: self.mode.into(),
            options,
        };
        (service, registry, self.wait)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::{Cli, Command, service::Service};

    fn create(words: &str) -> Result<(ServiceCreate, RegistryFlags, Wait), String> {
        let words = ["skep", "service", "create"].into_iter().chain(words.split(' '));
        let cli = Cli::try_parse_from(words).map_err(|error| error.to_string())?;
        let Command::Service(Service::Create(args)) = cli.command else {
            return Err("another command".into());
        };
        let env = args.env.clone();
        Ok(args.service(env))
    }

    #[test]
    fn what_stands_behind_the_image_is_the_containers() {
        let (service, _, wait) = create("-dtp 80:80 --init=false nginx -p 1 --name x").unwrap();
        assert_eq!(
            (service.image.as_str(), service.args.join(" ")),
            ("nginx", "-p 1 --name x".into())
        );
        assert_eq!(service.options.ports().count(), 1);
        assert_eq!((service.options.init, service.options.tty), (Some(false), Some(true)));
        assert!(wait.detach && service.name.is_none());
    }

    #[test]
    fn the_name_is_the_services() {
        let (service, ..) = create("--name web --cluster other -l a=b -e A=1 nginx").unwrap();
        assert_eq!(service.name.as_deref(), Some("web"));
        assert_eq!((service.options.labels.len(), service.options.env.len()), (1, 1));
        assert!(create("-n web nginx").is_err(), "-n is neither the service nor the cluster");
    }

    #[test]
    fn invalid_flags_are_named_with_their_value() {
        for (words, what) in [
            ("-p 1-2:3-5 nginx", "--publish"),
            ("--limit-memory much nginx", "--limit-memory"),
            ("--restart-condition never nginx", "--restart-condition"),
            ("--ulimit files=1 nginx", "--ulimit"),
            ("--dns nowhere nginx", "--dns"),
            ("--no-such nginx", "--no-such"),
            ("--tty", "IMAGE"),
        ] {
            let error = create(words).unwrap_err();
            assert!(error.contains(what), "{words}: {error}");
        }
    }
}
