//! Converts the libraries' [`Advice`] to commands. Only this module names commands for it.

mod flags;
mod selectors;

use std::error::Error;

use skep_cluster::ClusterError;
use skep_guest::adopt::AdoptError;
use skep_machine::MachineError;
use skep_model::{Advice, Advise, Hint, MachineName, Reason, Setting};
use skep_os::{OsError, import::ImportError};

pub use self::{
    flags::{Flags, ListFlags},
    selectors::{Selectors, name_option},
};
use crate::persona::Persona;

/// Advice as text, with commands.
pub fn format_advice(advice: &Advice, persona: Persona) -> String {
    Selectors::of_this_command().add_to(&advice_phrase(advice, persona, Flags::of_this_command()).1)
}

/// The error with its fix, in one sentence.
pub fn format_reason(reason: &Reason, persona: Persona) -> String {
    append_advice(&reason.text, reason.advice.as_deref(), persona)
}

/// Appends advice to a text.
pub fn append_advice(text: &str, advice: Option<&Advice>, persona: Persona) -> String {
    let text = match advice {
        Some(advice) => {
            let (between, words) = advice_phrase(advice, persona, Flags::of_this_command());
            format!("{text}{between}{words}")
        }
        None => text.to_owned(),
    };
    Selectors::of_this_command().add_to(&text)
}

/// An error's own text, without its causes, and its advice.
pub fn reason_of(error: &(dyn Error + 'static)) -> Reason {
    fn downcast_reason<E: Error + Advise + 'static>(
        error: &(dyn Error + 'static),
    ) -> Option<Reason> {
        error.downcast_ref::<E>().map(Reason::of)
    }
    downcast_reason::<ClusterError>(error)
        .or_else(|| downcast_reason::<MachineError>(error))
        .or_else(|| downcast_reason::<AdoptError>(error))
        .or_else(|| downcast_reason::<OsError>(error))
        .or_else(|| downcast_reason::<ImportError>(error))
        .unwrap_or_else(|| format!("{error:#}").into())
}

fn with_flags(text: &str, settings: &[Setting], flags: &Flags) -> String {
    settings.iter().fold(text.to_owned(), |text, one| text.replacen("{}", &set_by(*one, flags), 1))
}

/// How the user sets this option: with a flag of the running command, the cluster file, or another
/// command.
fn set_by(setting: Setting, flags: &Flags) -> String {
    let flag = flag_for(setting);
    if flags.take(flag) {
        return flag.to_owned();
    }
    let key = match setting {
        Setting::Cluster => "name",
        Setting::Driver => "driver",
        Setting::Disk => "disk",
        Setting::Mount => "mounts",
        Setting::Subnet => "subnet",
        Setting::Publish => "publish",
        Setting::SshKey => "key",
        Setting::SshHost | Setting::SshPort | Setting::SshUser => "host",
        _ => "",
    };
    match setting {
        _ if flags.take("--file") && !key.is_empty() => format!("`{key}` in skep.toml"),
        Setting::Port => format!("`skep registry create {flag}`"),
        Setting::ImportFrom => format!("`skep machine import {flag}`"),
        _ if flags.up_takes(flag) => format!("`skep up {flag}`"),
        _ => format!("`skep machine create {flag}`"),
    }
}

/// The flag that sets it.
fn flag_for(setting: Setting) -> &'static str {
    match setting {
        Setting::Cluster => "--name",
        Setting::Managers => "--managers",
        Setting::Port => "--port",
        Setting::Driver => "--driver",
        Setting::Disk => "--disk-size",
        Setting::Mount => "--mount",
        Setting::KeepFailed => "--keep-failed",
        Setting::Subnet => "--subnet",
        Setting::Publish => "--publish",
        Setting::InstallEngine => "--install-engine",
        Setting::SshHost => "--ssh-host",
        Setting::SshKey => "--ssh-key",
        Setting::SshPort => "--ssh-port",
        Setting::SshUser => "--ssh-user",
        Setting::VirtualboxBoot2docker => "--virtualbox-boot2docker-url",
        Setting::VirtualboxHostOnlyCidr => "--virtualbox-hostonly-cidr",
        Setting::VirtualboxHostOnlyNic => "--virtualbox-hostonly-nictype",
        Setting::VirtualboxNatNic => "--virtualbox-nat-nictype",
        Setting::VirtualboxNoVtxCheck => "--virtualbox-no-vtx-check",
        Setting::VirtualboxPromiscuous => "--virtualbox-hostonly-nicpromisc",
        Setting::VirtualboxShare => "--virtualbox-share-folder",
        Setting::VirtualboxUi => "--virtualbox-ui-type",
        Setting::ImportFrom => "--from",
    }
}

/// The flag or command that takes over a host from another owner.
fn taking_over(machine: &str, flags: &Flags) -> String {
    match flags.take("--force") {
        true => "--force".to_owned(),
        false => format!("`{machine} create --driver ssh --ssh-host ADDRESS --force NAME`"),
    }
}

/// What replaces a machine that was removed: `skep up` alone keeps the smaller number.
const ANOTHER: &str = "`skep up --workers COUNT` or `skep up --managers COUNT` creates another one";

/// The separator between an error and its advice, and the advice's text.
pub fn advice_phrase(advice: &Advice, persona: Persona, flags: &Flags) -> (&'static str, String) {
    let machine = persona.verbs();
    let all = |list: &[Advice], between: &str| {
        let words = list.iter().map(|one| advice_phrase(one, persona, flags).1);
        words.collect::<Vec<_>>().join(between)
    };
    let forced = |text: &str| if flags.take("--force") { text.to_owned() } else { String::new() };
    match advice {
        Advice::Words(words) => ("; ", match advice.hint() {
            Some(Hint::PinNewHostKey) => "if its admin has renewed its keys, delete its lines from your files of known hosts, run `skep file pin`, and compare the fingerprint; if it was reinstalled, run `skep node replace HOST`".to_owned(),
            Some(Hint::ImportGuestSystem | Hint::InstallOrImport) => format!("{words} with `skep os import FILE`"),
            Some(Hint::PinHostKeys) => "`skep file pin` adds the missing keys; revoked keys do not count".into(),
            _ => words.to_string(),
        }),
        Advice::All(list) => ("; ", all(list, "; ")),
        Advice::First(list) => {
            let forced = forced(", or use --force to proceed anyway");
            ("; ", format!("{} first{forced}", all(list, ", ")))
        }
        Advice::Set(text, settings) => ("; ", with_flags(text, settings, flags)),
        Advice::SetInstead(text, settings) => (": ", with_flags(text, settings, flags)),
        Advice::MakeCluster(name) => (": ", format!("create one with `skep up --name {name}`")),
        Advice::GoOnMaking(name) => (": ", format!("`skep up --name {name}` resumes its creation")),
        Advice::GoOnRemoving(name) => (
            ": ",
            format!(
                "`skep down --name {name}` resumes the removal, `skep up --name {name}` restores \
                 the cluster"
            ),
        ),
        Advice::OtherDriver(driver) => {
            ("; ", format!("create another cluster with `skep up --name OTHER --driver {driver}`"))
        }
        Advice::OtherSubnet => (
            ": ",
            format!(
                "omit {}, or create another cluster with `skep up --name OTHER`",
                set_by(Setting::Subnet, flags)
            ),
        ),
        Advice::OtherSize => (
            ": ",
            format!(
                "omit {}, or create another cluster with `skep up --name OTHER`",
                match flags.take("--memory") {
                    true => "--memory, --cpus and --disk-size",
                    false => "`memory`, `cpus` and `disk`",
                }
            ),
        ),
        Advice::RemoveCluster(name) => (
            "; ",
            format!(
                "`skep down --name {name}` removes a whole cluster{}",
                forced("; --force removes the machines anyway")
            ),
        ),
        Advice::JoinAgain(name) => ("; ", format!("`skep up --name {name}` rejoins it")),
        Advice::StopCluster(name) => (": ", format!("`skep stop --name {name}` stops them")),
        Advice::NameCluster => (": ", "name the cluster with --name".to_owned()),
        Advice::LookAt(name) => ("; ", format!("check it with `skep status --name {name}`")),
        Advice::Publish { cluster, port } => {
            let port = port.to_string();
            let port = port.trim_end_matches("/tcp");
            (
                ": ",
                format!(
                    "`skep up --name {cluster} --publish {port}` opens the port on every machine"
                ),
            )
        }
        Advice::PullImage(image) => (": ", format!("run `docker login` if the image is private, and then `skep image pull {image}`")),
        Advice::ListMachines => (": ", format!("`{machine} ls` lists the machines")),
        Advice::OtherMachine(cluster, name) => {
            let own = match persona {
                Persona::Skep => format!("{cluster}/{name}"),
                Persona::DockerMachine => name.to_string(),
            };
            (": ", format!("choose another name, or remove it with `{machine} rm {own}`"))
        }
        Advice::RemoveMachine(name) => (": ", format!("`{machine} rm {name}`")),
        Advice::MakeAgain(name) => (
            ": ",
            format!("`skep up` recreates it, `{machine} rm {name}` deletes it with any data that is left"),
        ),
        Advice::Replace => (
            "; ",
            format!("the machine's data is lost: remove it with `{machine} rm NAME`; {ANOTHER}"),
        ),
        Advice::BuildImage => (": ", "rebuild it with `skep os build --vm`".to_owned()),
        Advice::RestoreImage => (
            ": ",
            format!(
                "restore it from a backup. Without a backup, remove the machine with `{machine} rm \
                 NAME`, which deletes its data; {ANOTHER}"
            ),
        ),
        Advice::WriteAgain => (": ", "`skep up` recreates it".to_owned()),
        Advice::ThenUp(first, name) => (": ", format!("{first}, then run `skep up --name {name}`")),
        Advice::UpWith(options) => (": ", format!("{options} with `skep up`")),
        Advice::RestartMachine(name) => (
            "; ",
            format!("if it hangs, restart it with `{machine} restart {name}`; this stops its tasks"),
        ),
        Advice::Start(names) => {
            let it = if names.len() == 1 { "it" } else { "them" };
            let names: Vec<_> = names.iter().map(MachineName::as_str).collect();
            ("; ", format!("start {it} with `{machine} start {}`", names.join(" ")))
        }
        Advice::KeepMachines(role, there) => (
            " and ",
            format!(
                "`up` does not remove machines: use --{role}s {there} or more, or remove one with \
                 `{machine} rm MACHINE`"
            ),
        ),
        Advice::TakeHosts(driver) => (
            ": ",
            format!(
                "add the existing hosts one by one with `{machine} create --driver {driver}`, then \
                 use `skep swarm init` and `skep swarm join`"
            ),
        ),
        Advice::JoinSingles => (
            ": ",
            "`skep swarm init MACHINE` and `skep swarm join MACHINE` join them into a swarm; `skep \
             up --managers N --workers N` uses those called manager1, worker1 and so on and adds \
             the missing ones; `skep up --name OTHER` creates another cluster"
                .to_owned(),
        ),
        Advice::NameHost => {
            ("; ", format!("add a host with `{machine} create -d ssh --ssh-host ADDRESS NAME`"))
        }
        Advice::NameEngine => (
            "; ",
            format!(
                "add an engine with `{machine} create --driver none --url tcp://HOST:PORT NAME`"
            ),
        ),
        Advice::TakeOver(None) => ("; ", format!("take it over with {}", taking_over(machine, flags))),
        Advice::TakeOver(Some(name)) => (
            ": ",
            format!("release it with `{machine} rm {name}`, or take it over with {}", taking_over(machine, flags)),
        ),
        Advice::TakeOverSsh => (
            "; ",
            format!(
                "for a host with SSH, use `{machine} create --driver ssh`"
            ),
        ),
        Advice::CopyFiles => (
            "; ",
            format!(
                "use boot2docker ({}), or copy the files with `{machine} scp`",
                set_by(Setting::VirtualboxBoot2docker, flags)
            ),
        ),
        Advice::WithoutBoot2docker => (
            " ",
            format!("omit {} to use skep's own system", set_by(Setting::VirtualboxBoot2docker, flags)),
        ),
        Advice::Diagnose(None) => (": ", "run `skep doctor`".to_owned()),
        Advice::Diagnose(Some(driver)) => (
            ": ",
            format!(
                "`skep doctor --driver {driver}` prints the line to add to /etc/vbox/networks.conf"
            ),
        ),
        Advice::RestoreAuthority => (
            ": ",
            format!(
                "restore them from a backup of the store, or replace them with `{machine} \
                 regenerate-certs MACHINE` for every machine. The machines and their swarm keep \
                 running, and `{machine} ssh` works"
            ),
        ),
        Advice::RenewCertificates => (
            " ",
            format!("(existing machines then need `{machine} regenerate-certs`)"),
        ),
        Advice::RemoveImage(digest) => (
            "; ",
            format!(
                "remove its guest system with `skep os rm {digest}`; skep rebuilds it when needed"
            ),
        ),
        Advice::ListImages => (": ", "`skep os ls` lists them".to_owned()),
        Advice::Unlock(name) => ("; ", format!("unlock it with `skep swarm unlock --name {name}`")),
        Advice::NoteUnlockKey => (
            "; ",
            "unlock it with `skep swarm unlock`; `skep swarm unlock-key` prints the key"
                .to_owned(),
        ),
        Advice::Promote => (
            "; ",
            format!(
                "promote another node first (`skep node promote NODE`){}",
                forced(", or use --force")
            ),
        ),
        Advice::Activate => ("; ", "use `skep node activate`".to_owned()),
        Advice::RemoveNode { node, force: false } => {
            (": ", format!("remove it with `skep node rm {node}`"))
        }
        Advice::RemoveNode { node, force: true } => {
            (": ", format!("remove it with `skep node rm --force {node}`"))
        }
        Advice::ShowTasks => ("; ", "`skep service ps` shows the reason".to_owned()),
        Advice::KeepVolumes(service) => ("; ", format!("keep it with `skep service restart {service}`, or call it scratch (volumes.md#mark-a-path-as-scratch)")),
        Advice::ChooseCopy { label, node, service } => ("; ", format!("choose a node's copy with `skep node update --label-add {label} {node}`, and run `skep service restart {service}`")),
        Advice::SaveDirectories { label, service } => ("; ", format!("add it with `skep service update --label-add {label} {service}`, or exclude it (volumes.md#mark-a-path-as-scratch)")),
        Advice::SaveFiles(service) => ("; ", format!("accept a short pause for them with `skep service update --label-add skep.backup.replaces= {service}`, or write `replaces` (backups.md#back-up-a-database)")),
        Advice::RestoreDirectory(path) => ("; ", format!("mount its disk, or run `skep backup restore --volume {path}`")),
        Advice::RemoveService(name) => {
            ("; ", format!("remove it first: `skep service rm {name}`"))
        }
        Advice::RemoveStack(name) => (
            "; ",
            format!("give it another `name`, or remove the stack first: `skep stack rm {name}`"),
        ),
        Advice::MakeObject { kind, name } => {
            ("; ", format!("create it with `skep {kind} create {name} FILE`"))
        }
        Advice::MakeRegistry => (": ", "create one with `skep registry create`".to_owned()),
        Advice::RemoveRegistry => (": ", "`skep registry rm` removes it".to_owned()),
        Advice::LoadImage => (
            "; ",
            "build the image, push it or copy it to the machines with `skep image load`, and name \
             it in `image`".to_owned(),
        ),
        Advice::UseVirtualMachines => (
            "; ",
            "use virtual machines (`skep up --driver qemu`) or publish ports with mode=host and use the endpoint mode dnsrr"
                .to_owned(),
        ),
    }
}

pub(crate) fn join_names(machines: &[MachineName], separator: &str) -> String {
    Vec::from_iter(machines.iter().map(MachineName::as_str)).join(separator)
}

/// Returns the advice for existing hosts that are unreachable.
pub fn advise_replacing(hosts: &[MachineName]) -> String {
    format!(
        "bring {} back; if a host is lost or has moved, point its name at the new server in ~/.ssh/config or the \
         cluster file, and run `skep node replace {}`",
        join_names(hosts, ", "),
        join_names(hosts, " ")
    )
}

/// Returns the advice for hosts whose `names` point to other servers.
pub fn advise_taking_over(names: &str) -> String {
    format!(
        "to change to the new server, run `skep node replace {names}`; otherwise restore the address"
    )
}
