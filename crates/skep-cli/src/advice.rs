//! Tells the wording of advice which flags the running command takes, and which options have selected its cluster.

use std::collections::BTreeSet;

use clap::CommandFactory as _;
use skep_terminal::advice::{Flags, Selectors};
pub(crate) use skep_terminal::advice::{append_advice, format_advice, format_reason, name_option};

use crate::args::{Cli, Command, Global, machine::DockerMachine};

/// Stores the running command.
pub(crate) fn note_command(command_line: &str, global: &Global, command: &Command) {
    Flags::note(command_line, list_flags);
    let quote = |text: &str| shlex::try_quote(text).ok().map(String::from);
    let file = match command {
        Command::Up(up) => up.which.file.as_ref(),
        Command::Plan(plan) => plan.which.file.as_ref(),
        _ => None,
    };
    let home = global
        .home
        .as_ref()
        .filter(|home| Some(*home) != skep_environment::path("SKEP_HOME").as_ref());
    let selectors = Selectors {
        home: home.and_then(|home| quote(&home.to_string_lossy())),
        engine: global.engine.as_deref().filter(|_| global.engine_is_typed).and_then(quote),
        file: file.and_then(|file| quote(&file.to_string_lossy())),
        cluster: String::new(),
    };
    selectors.note();
}

fn list_flags(command_line: &str) -> BTreeSet<String> {
    let mut words = command_line.split(' ');
    let mut root = match words.next() {
        Some("docker-machine") => DockerMachine::command(),
        _ => Cli::command(),
    };
    root.build();
    let command =
        words.fold(&root, |command, word| command.find_subcommand(word).unwrap_or(command));
    let names = command.get_arguments().filter_map(clap::Arg::get_long_and_visible_aliases);
    names.flatten().map(|name| format!("--{name}")).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use skep_model::{Advice, ClusterName, MachineName, Role, Setting};
    use skep_terminal::{advice::advice_phrase, persona::Persona};

    use super::*;

    #[test]
    fn advice_has_the_words_of_its_persona() {
        let (lab, box1): (ClusterName, MachineName) =
            ("lab".parse().unwrap(), "box1".parse().unwrap());
        let every = [
            "start it".into(),
            Advice::All(vec!["start it".into(), Advice::Promote]),
            Advice::First(vec![
                Advice::Unlock(lab.clone()),
                Advice::Start(vec![box1.clone(), "box2".parse().unwrap()]),
                Advice::LookAt(lab.clone()),
            ]),
            Advice::MakeCluster(lab.clone()),
            Advice::GoOnMaking(lab.clone()),
            Advice::GoOnRemoving(lab.clone()),
            Advice::OtherDriver("qemu".into()),
            Advice::OtherSubnet,
            Advice::OtherSize,
            Advice::RemoveCluster(lab.clone()),
            Advice::JoinAgain(lab.clone()),
            Advice::StopCluster(lab.clone()),
            Advice::NameCluster,
            Advice::Publish { cluster: lab.clone(), port: "80".parse().unwrap() },
            Advice::ListMachines,
            Advice::OtherMachine(lab.clone(), box1.clone()),
            Advice::RemoveMachine(box1.clone()),
            Advice::MakeAgain(box1.clone()),
            Advice::Replace,
            Advice::BuildImage,
            Advice::RestoreImage,
            Advice::WriteAgain,
            Advice::RestartMachine(box1.clone()),
            Advice::ThenUp("make room".into(), lab),
            Advice::UpWith("choose --accel tcg".into()),
            Advice::KeepMachines(Role::Worker, 3),
            Advice::TakeHosts("ssh".into()),
            Advice::JoinSingles,
            Advice::NameHost,
            Advice::NameEngine,
            Advice::TakeOver(None),
            Advice::TakeOver(Some(box1.clone())),
            Advice::TakeOverSsh,
            Advice::CopyFiles,
            Advice::set(
                "give {}".to_owned() + &" or {}".repeat(22),
                [
                    Setting::Cluster,
                    Setting::Managers,
                    Setting::Driver,
                    Setting::Disk,
                    Setting::Mount,
                    Setting::KeepFailed,
                    Setting::Subnet,
                    Setting::Publish,
                    Setting::InstallEngine,
                    Setting::SshHost,
                    Setting::SshKey,
                    Setting::SshPort,
                    Setting::SshUser,
                    Setting::VirtualboxBoot2docker,
                    Setting::VirtualboxHostOnlyCidr,
                    Setting::VirtualboxHostOnlyNic,
                    Setting::VirtualboxNatNic,
                    Setting::VirtualboxNoVtxCheck,
                    Setting::VirtualboxPromiscuous,
                    Setting::VirtualboxShare,
                    Setting::VirtualboxUi,
                    Setting::ImportFrom,
                    Setting::Port,
                ],
            ),
            Advice::set_instead("omit {}", [Setting::Cluster]),
            Advice::WithoutBoot2docker,
            Advice::Diagnose(None),
            Advice::Diagnose(Some("virtualbox")),
            Advice::RestoreAuthority,
            Advice::RenewCertificates,
            Advice::RemoveImage("0123".into()),
            Advice::ListImages,
            Advice::NoteUnlockKey,
            Advice::Activate,
            Advice::RemoveNode { node: box1.clone(), force: false },
            Advice::RemoveNode { node: box1, force: true },
            Advice::ShowTasks,
            Advice::KeepVolumes("db".into()),
            Advice::ChooseCopy {
                label: "skep.volume.data=here".into(),
                node: "worker1".into(),
                service: "db".into(),
            },
            Advice::SaveDirectories {
                label: "skep.backup.directories=/srv".into(),
                service: "db".into(),
            },
            Advice::RestoreDirectory("/srv".into()),
            Advice::RemoveService("web".into()),
            Advice::RemoveStack("web".into()),
            Advice::MakeObject { kind: "secret".into(), name: "key".into() },
            Advice::MakeRegistry,
            Advice::RemoveRegistry,
            Advice::LoadImage,
            Advice::UseVirtualMachines,
            skep_model::Hint::ImportGuestSystem.into(),
            skep_model::Hint::InstallOrImport.into(),
            skep_model::Hint::PinHostKeys.into(),
            skep_model::Hint::PinNewHostKey.into(),
        ];
        for command in ["up", "plan"] {
            let flags = Flags::of(&format!("skep {command}"), list_flags);
            let about_up =
                |one: &&Advice| matches!(one, Advice::UpWith(_) | Advice::KeepMachines(..));
            for advice in every.iter().filter(|one| command == "up" || !about_up(one)) {
                let text = advice_phrase(advice, Persona::Skep, &flags).1;
                // Between the marks are other commands, with their own flags.
                let own = text.split('`').step_by(2).flat_map(str::split_whitespace);
                let mut named = own.filter(|word| word.starts_with("--"));
                let wrong = named.find(|word| !flags.take(word.trim_end_matches([',', ';', ':'])));
                assert_eq!(wrong, None, "`skep {command}`: {text}");
            }
        }
        let as_a = |persona| every.iter().map(move |one| append_advice("it", Some(one), persona));
        insta::assert_snapshot!(as_a(Persona::Skep).collect::<Vec<_>>().join("\n"));
        let differs = as_a(Persona::DockerMachine).filter(|text| text.contains("docker-machine"));
        insta::assert_snapshot!(differs.collect::<Vec<_>>().join("\n"));
        for text in as_a(Persona::DockerMachine) {
            assert!(!text.contains("skep machine"), "{text}");
        }
    }

    #[test]
    fn commands_name_the_cluster_that_is_worked_on() {
        let lab = Selectors { cluster: " --name lab".into(), ..Selectors::default() };
        assert_eq!(
            lab.add_to(
                "`up` fails: `skep machine rm worker1` removes it, `skep up` resumes; see `skep ls`"
            ),
            "`up` fails: `skep machine rm --name lab worker1` removes it, `skep up --name lab` resumes; \
             see `skep ls`"
        );
        assert_eq!(lab.add_to("`skep service rm web`"), "`skep service rm --name lab web`");
        for own in ["`skep up --name other`", "`skep machine rm other/worker1`", "skep up"] {
            assert_eq!(lab.add_to(own), own);
        }
        assert_eq!(Selectors::default().add_to("`skep up`"), "`skep up`");
    }

    #[test]
    fn every_selector_reaches_the_commands_that_take_it() {
        let of_file = Selectors {
            home: Some("'/a store'".into()),
            file: Some("prod.toml".into()),
            cluster: " --name lab".into(),
            engine: None,
        };
        let of_engine = Selectors { engine: Some("ssh://me@host".into()), ..Selectors::default() };
        for (selectors, advice, expected) in [
            (&of_file, "up", "up --name lab --file prod.toml --home '/a store'"),
            (&of_file, "up --name lab", "up --file prod.toml --home '/a store' --name lab"),
            (&of_file, "up --workers 2", "up --name lab --home '/a store' --workers 2"),
            (&of_file, "plan", "plan --name lab --file prod.toml --home '/a store'"),
            (&of_file, "os ls", "os ls --home '/a store'"),
            (&of_file, "service ps web", "service ps --name lab --home '/a store' web"),
            (&of_file, "swarm restore a/b", "swarm restore --name lab --home '/a store' a/b"),
            (
                &of_file,
                "service create --name a b",
                "service create --cluster lab --home '/a store' --name a b",
            ),
            (&of_engine, "stack rm shop", "stack rm --engine ssh://me@host shop"),
            (&of_engine, "node rm --engine other a", "node rm --engine other a"),
            (&of_engine, "image ls", "image ls"),
        ] {
            let command = selectors.add_to_command(advice);
            assert_eq!(command, format!("skep {expected}"));
            Cli::try_parse_from(shlex::split(&command).unwrap()).unwrap();
        }
    }

    #[test]
    fn every_command_takes_the_option_with_which_hints_name_its_cluster() {
        let lab = Selectors { cluster: " --name lab".into(), ..Selectors::default() };
        let all = crate::args::tree::all_commands(Cli::command());
        for (path, command) in all.iter().filter(|(_, command)| !command.has_subcommands()) {
            let flag = if path == "skep service create" { "cluster" } else { "name" };
            let own = command.get_arguments().find(|arg| arg.get_id() == "cluster").unwrap();
            assert_eq!(own.get_long(), Some(flag), "{path}");
            let hint = lab.add_to_command(path.strip_prefix("skep ").unwrap());
            assert!(hint == *path || hint == format!("{path} --{flag} lab"), "{hint}");
        }
    }
}
