//! `machine create`: converts docker-machine's flags to a machine's options.

use std::path::PathBuf;

use skep_cluster::{
    ClusterError, EngineOptions, Home, change,
    machines::{NewMachine, Stage, check_name},
};
use skep_environment::downloads::{read_netrc, read_network};
use skep_environment::selection::default_cluster;
use skep_environment::{path as variable_path, variable};
use skep_guest::adopt::{own_key, resolve};
use skep_machine::{
    DriverKind, DriverOptions,
    none::EngineUrl,
    ssh::Host,
    virtualbox::{Iso, Options as VirtualBoxOptions, Share},
};
use skep_model::{MachineName, Size, Verdict};
use skep_os::{Import, import::Origin};
use skep_pki::Purpose;
use skep_terminal::{
    advice,
    failure::{Exit, Failure, one_line_as},
    persona::Persona,
    session::Session,
};

use super::flags;
use crate::args::{ClassicSwarm, Create, EngineFlags, Generic, VirtualBox, parse_driver};

pub(super) async fn create_machine(session: Session<'_>, args: Create) -> Result<(), Failure> {
    refuse_classic_swarm(&args.swarm)?;
    let name = machine_name(&args)?;
    let driver = select_driver(session, &args)?;
    let home = session.home_for(args.engine.engine_version).await?;
    check_name(&home, &name).map_err(creation_failure)?;
    let ca_certificates =
        session.console.read_certificates(&home, &args.ca_certificates, Purpose::System).await?;
    let others = flags::of_others(driver, &args)?;
    for ignored in others.ignored {
        session.events.warn(&name, ignored);
    }
    let timeout = args.timeout;
    let (options, size) = match driver {
        Some(DriverKind::None) => (Some(none_options(&args)?), Size::default()),
        Some(DriverKind::Ssh) => (Some(ssh_options(&args.generic).await?), Size::default()),
        Some(DriverKind::Virtualbox) => {
            let (mut options, own) = virtualbox_options(session, &home, &args.virtualbox).await?;
            // A stock VirtualBox does not allow docker-machine's default.
            if !args.given.has("virtualbox_hostonly_cidr") {
                options.host_only = VirtualBoxOptions::ANY_NETWORK;
            }
            let options = DriverOptions::Virtualbox(Some(Box::new(options)));
            (Some(options), machine_size(&args).or(own))
        }
        other => (other.map(Into::into), machine_size(&args).or(others.size)),
    };
    let key = match driver {
        Some(DriverKind::Ssh) => private_key_path(&args.generic),
        _ => None,
    };
    let machine = NewMachine {
        name: name.clone(),
        cluster: session.selection.options().name.clone(),
        default_cluster: default_cluster(),
        driver: options,
        size,
        engine: engine_options(args.engine, args.tls_san),
        publish: if flags::makes_machines(driver) { args.publish } else { Vec::new() },
        ca_certificates,
        key,
        install_engine: args.generic.install_engine,
        force: args.generic.force,
    };
    let on_stage = |stage| match stage {
        Stage::Looking => session.message("Running pre-create checks..."),
        Stage::Making => session.message("Creating machine..."),
        Stage::Waiting => {
            session.message("Waiting for machine to be running, this may take a few minutes...");
        }
        Stage::Ready => session.message("Docker is up and running!"),
    };
    let operation = session.operation().within(timeout);
    let change = change::create_machine(&home, &machine, on_stage, operation);
    if args.dry.dry_run {
        return session.show_plan(&change.plan().await.map_err(creation_failure)?);
    }
    change.execute().await.map_err(creation_failure)?;
    session.message(format_args!(
        "To see how to connect your Docker Client to the Docker Engine running on this virtual \
         machine, run: docker-machine env {name}"
    ));
    if session.persona == Persona::DockerMachine {
        return Ok(());
    }
    session.console.say(&format!(
        "Connect docker:  eval \"$(skep env {name})\"\nRemove it:       skep machine rm {name}"
    ));
    session.print_lines([name])
}

/// The error of a failed creation, with docker-machine's message.
fn creation_failure(error: ClusterError) -> Failure {
    let theirs = match &error {
        _ if error.is_cancelled() => None,
        ClusterError::MachineExists { machine, .. } => {
            Some(format!("Docker machine \"{machine}\" already exists"))
        }
        ClusterError::Preflight { checks, .. } => {
            let failed = checks.iter().filter(|check| check.verdict == Verdict::Fail);
            let line = |check: &skep_model::Check| {
                let text =
                    format!("Error with pre-create check: \"{}: {}\"", check.what, check.found);
                let fix = advice::format_advice(&check.fix, Persona::DockerMachine);
                if fix.is_empty() { text } else { format!("{text}\n{fix}") }
            };
            Some(failed.map(line).collect::<Vec<_>>().join("\n"))
        }
        other => {
            Some(format!("Error creating machine: {}", one_line_as(other, Persona::DockerMachine)))
        }
    };
    let failure = Failure::from(error);
    match theirs {
        Some(theirs) => failure.with_theirs(theirs),
        None => failure,
    }
}

fn machine_name(args: &Create) -> Result<MachineName, Failure> {
    let Some(name) = &args.name else {
        return Err(Failure::usage("missing machine name")
            .with_fix("`skep machine create NAME`")
            .with_theirs("Error: No machine name specified"));
    };
    name.parse().map_err(|error: skep_model::NameError| {
        Failure::usage(error.to_string()).with_theirs(format!("Error creating machine: {error}"))
    })
}

fn refuse_classic_swarm(swarm: &ClassicSwarm) -> Result<(), Failure> {
    let named = swarm.swarm
        || swarm.swarm_master
        || swarm.swarm_experimental
        || !swarm.swarm_opt.is_empty()
        || !swarm.swarm_join_opt.is_empty()
        || [
            &swarm.swarm_discovery,
            &swarm.swarm_addr,
            &swarm.swarm_host,
            &swarm.swarm_image,
            &swarm.swarm_strategy,
        ]
        .iter()
        .any(|option| option.is_some());
    if !named {
        return Ok(());
    }
    Err(Failure::usage(
        "the --swarm options belong to standalone Docker Swarm, which engines no longer support",
    )
    .with_fix(
        "create the machine without them, then use `skep swarm init MACHINE` and `skep swarm join \
         MACHINE…`; `skep up` creates a whole swarm at once",
    ))
}

/// The driver of the command line, else of the environment, else the default.
fn select_driver(session: Session<'_>, args: &Create) -> Result<Option<DriverKind>, Failure> {
    let named = args.driver.clone().or_else(|| variable("MACHINE_DRIVER"));
    let default = match session.persona {
        Persona::Skep => "auto",
        Persona::DockerMachine => "virtualbox",
    };
    parse_driver(named.as_deref().unwrap_or(default))
}

fn machine_size(args: &Create) -> Size {
    Size {
        memory: args.memory.map(|bytes| bytes.0),
        cpus: args.cpus,
        disk: args.disk_size.map(|bytes| bytes.0),
    }
}

fn engine_options(flags: EngineFlags, tls_sans: Vec<String>) -> EngineOptions {
    EngineOptions {
        env: flags.engine_env,
        insecure_registries: flags.engine_insecure_registry,
        labels: flags.engine_label,
        opts: flags.engine_opt,
        // Empty variables count as unset.
        registry_mirrors: flags
            .engine_registry_mirror
            .into_iter()
            .filter(|mirror| !mirror.is_empty())
            .collect(),
        storage_driver: flags.engine_storage_driver.filter(|driver| !driver.is_empty()),
        tls_sans,
        ..EngineOptions::default()
    }
}

fn none_options(args: &Create) -> Result<DriverOptions, Failure> {
    let url = args.url.clone().or_else(|| variable("MACHINE_URL"));
    let url = url.filter(|url| !url.is_empty()).ok_or_else(|| {
        Failure::usage("driver none needs the URL of an engine: use --url")
            .with_fix("`--url tcp://HOST:PORT`")
            .with_theirs(
                "Error setting machine configuration from flags provided: --url option is \
                 required when no driver is selected",
            )
    })?;
    let url = EngineUrl(url);
    url.authority().map_err(|error| {
        Failure::usage(error.to_string()).with_fix("use the form tcp://HOST:PORT")
    })?;
    Ok(DriverOptions::None(Some(url)))
}

async fn ssh_options(generic: &Generic) -> Result<DriverOptions, Failure> {
    let address = generic.generic_ip_address.as_deref().filter(|address| !address.is_empty());
    let address = address.ok_or_else(|| {
        Failure::usage("driver ssh needs a host: use --ssh-host").with_theirs(
            "Error setting machine configuration from flags provided: generic driver requires \
                 the --generic-ip-address option",
        )
    })?;
    let resolved = resolve(address).await.map_err(|why| {
        Failure::preflight(format!("cannot resolve the host {address}: {why}"))
            .with_fix("check the name, or use an IPv4 address")
    })?;
    Ok(DriverOptions::Ssh(Some(Host {
        address: resolved,
        ssh_port: generic.generic_ssh_port,
        engine_port: generic.generic_engine_port,
        user: generic.generic_ssh_user.clone(),
        jump: None,
    })))
}

/// The private key for a host: the given one, else the first in `~/.ssh`. `None` if only an SSH
/// agent may have one.
fn private_key_path(generic: &Generic) -> Option<PathBuf> {
    let named = generic.generic_ssh_key.clone().filter(|key| !key.as_os_str().is_empty());
    named.or_else(|| own_key(&variable_path("HOME")?.join(".ssh")))
}

/// VirtualBox's options, and the machine's size from its flags.
async fn virtualbox_options(
    session: Session<'_>,
    home: &Home,
    flags: &VirtualBox,
) -> Result<(VirtualBoxOptions, Size), Failure> {
    let cidr = &flags.virtualbox_hostonly_cidr;
    let host_only = cidr.parse().map_err(|_| {
        Failure::usage(format!("invalid value `{cidr}` for --virtualbox-hostonly-cidr"))
            .with_fix("use the host's address with the prefix length, for example 192.168.99.1/24")
    })?;
    let size = Size {
        memory: flags::vbox_megabytes(flags.virtualbox_memory),
        cpus: Some(flags::vbox_cpus(flags.virtualbox_cpu_count)?),
        disk: flags::vbox_megabytes(flags.virtualbox_disk_size),
    };
    let given = |value: &Option<String>| value.clone().filter(|value| !value.is_empty());
    let share = match given(&flags.virtualbox_share_folder) {
        _ if flags.virtualbox_no_share => Share::Nothing,
        None => Share::Homes,
        Some(text) => match text.rsplit_once(':') {
            Some((path, name)) if !path.is_empty() && !name.is_empty() => {
                Share::Directory { path: path.into(), name: name.into() }
            }
            _ => {
                return Err(Failure::usage(format!(
                    "invalid value `{text}` for \
                                                   --virtualbox-share-folder"
                ))
                .with_fix("use the form DIRECTORY:NAME"));
            }
        },
    };
    let iso = match given(&flags.virtualbox_boot2docker_url) {
        None => Iso::Skep,
        Some(url) => Iso::Boot2docker(import_boot2docker(session, home, &url).await?),
    };
    let options = VirtualBoxOptions {
        iso,
        host_only,
        host_only_nic: flags.virtualbox_hostonly_nictype.clone(),
        host_only_promiscuous: flags.virtualbox_hostonly_nicpromisc.clone(),
        no_dhcp: flags.virtualbox_hostonly_no_dhcp,
        nat_nic: flags.virtualbox_nat_nictype.clone(),
        host_dns_resolver: flags.virtualbox_host_dns_resolver,
        dns_proxy: !flags.virtualbox_no_dns_proxy,
        share,
        ui: flags.virtualbox_ui_type.clone(),
        no_vtx_check: flags.virtualbox_no_vtx_check,
        import_vm: given(&flags.virtualbox_import_boot2docker_vm),
        ..VirtualBoxOptions::default()
    };
    Ok((options, size))
}

/// Imports a boot2docker.iso from a path or URL into the cache.
async fn import_boot2docker(
    session: Session<'_>,
    home: &Home,
    url: &str,
) -> Result<PathBuf, Failure> {
    // docker-machine expects `file://` URLs for files.
    let text = url.strip_prefix("file://").unwrap_or(url);
    let origin: Origin = text
        .parse()
        .map_err(|error| Failure::usage(format!("--virtualbox-boot2docker-url {url}: {error}")))?;
    let import = Import::new(home.layout().os(), origin)
        .with_network(read_network())
        .with_netrc(read_netrc());
    match import.run(session.events, session.cancel).await {
        Ok(imported) => Ok(imported.iso),
        Err(skep_os::import::ImportError::Cancelled) => {
            Err(Failure::new(Exit::Interrupted, "interrupted"))
        }
        Err(error) => Err(Failure::of(Exit::Preflight, &error)),
    }
}
