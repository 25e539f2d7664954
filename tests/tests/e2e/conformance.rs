//! The docker CLI of the guest system and skep must print the same for the same engine.
//!
//! Both query a swarm with services of every kind through a recording proxy. The responses are
//! then replayed to compare the outputs.

use std::{
    fs::Permissions,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    time::{Duration, Instant, SystemTime},
};

use jiff::Timestamp;
use skep_tests::{
    Lab, Run,
    conformance::{
        DIFFERENT, DockerCli, Recording, Screen, commands, difference, none_differ, skep,
    },
    docker_help::verbs_and_flags,
    host, lab,
    replay::{Answers, Replay},
    run,
};

const IMAGE: &str = include_str!("conformance/image.sh");
const SERVICES: &str = include_str!("conformance/services.sh");
const VERBS: &str = include_str!("../conformance/fixtures/docker-verbs.txt");
const REFUSED: &str = include_str!("../conformance/fixtures/refused.txt");
const CONVERGENCE: Duration = Duration::from_secs(240);

pub(crate) fn the_docker_cli_and_skep_print_the_same() {
    let lab = Lab::with_machines("conform");
    lab.up("--managers 1 --workers 2").succeeds();
    for machine in ["manager1", "worker1", "worker2"] {
        in_guest(&lab, machine, IMAGE);
    }
    in_guest(&lab, "manager1", SERVICES);
    let stage = Stage::new(&lab);

    stage.compare_verbs(&lab);
    let answers = stage.recorded(&lab, &commands().chain(DIFFERENT).collect::<Vec<_>>());
    stage.keep(&answers);
    let differences = commands().filter_map(|words| {
        let (docker, skep) = stage.both(&answers, words);
        difference(&docker, &skep)
    });
    none_differ(&differences.collect::<Vec<_>>());

    // docker repeats the first node's tasks in the second one's list.
    let (docker, skep) = stage.both(&answers, "node ps manager1 worker1");
    assert!(docker.stdout.lines().count() > skep.stdout.lines().count(), "{docker:?}\n{skep:?}");
    let mut ids: Vec<_> = skep.stdout.lines().filter_map(|line| line.split(' ').next()).collect();
    let all = ids.len();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), all, "a task is listed twice:\n{}", skep.stdout);

    the_engine_refuses_what_is_on_the_list(&lab);
    an_engine_is_reached_by_ssh(&lab, &stage);
    a_dead_node(&lab, &stage);
    lab.finish();
}

/// `tests/conformance` uses a list of services that the engine rejects.
fn the_engine_refuses_what_is_on_the_list(lab: &Lab) {
    let run = |line: &str| format!("docker {line} >/dev/null 2>&1 </dev/null && echo \"{line}\"\n");
    let script: String = REFUSED.lines().map(run).collect();
    let ssh = lab.skep("machine ssh manager1 sh").stdin(script + "true\n");
    assert_eq!(ssh.succeeds().stdout, "", "the engine takes these");
}

/// `--engine ssh://` goes through the user's own ssh.
fn an_engine_is_reached_by_ssh(lab: &Lab, stage: &Stage) {
    let machine = lab.store().join(format!("clusters/{}/machines/manager1", lab.cluster()));
    let address = lab.skep("machine ip manager1").succeeds();
    let config = lab.file(
        "ssh_config",
        format!(
            "Host *\nIdentityFile {0}/id_ed25519\nUserKnownHostsFile {0}/known_hosts\n",
            machine.display()
        ),
    );
    let script = format!("#!/bin/sh\nexec /usr/bin/ssh -F {} \"$@\"\n", config.display());
    let ssh = lab.file("ssh", script);
    fs_err::set_permissions(ssh, Permissions::from_mode(0o755)).expect("it is ours");
    let path = format!("{}:{}", lab.files().display(), run::search_path());
    let url = format!("ssh://docker@{}", address.text());
    let listed = stage.skep("node ls -q", &url).env("PATH", path).succeeds();
    assert_eq!(listed.stdout, lab.skep("node ls -q").succeeds().stdout);
}

/// docker counts the tasks of a node that is down; skep does not.
fn a_dead_node(lab: &Lab, stage: &Stage) {
    lab.skep("machine kill worker1").succeeds();
    let end = Instant::now() + CONVERGENCE;
    let moved = "test \"$(docker node inspect --format '{{.Status.State}}' worker1)\" = down && \
        docker service ps --filter desired-state=running --format '{{.Node}}{{.CurrentState}}' web9 | \
        grep -c ^manager1Running | grep -qx 2";
    while lab.skep("machine ssh manager1").args([moved]).ends().code != Some(0) {
        assert!(Instant::now() < end, "the dead node's tasks were not moved");
    }
    let answers = stage.recorded(lab, &["service ls --filter name=web9"]);
    let (docker, skep) = stage.both(&answers, "service ls --filter name=web9");
    assert!(docker.stdout.contains(" 3/2 "), "{}", docker.stdout);
    assert!(skep.stdout.contains(" 2/2 "), "{}", skep.stdout);
    assert_eq!(docker.stdout.replace(" 3/2 ", " 2/2 "), skep.stdout);
}

fn in_guest(lab: &Lab, machine: &str, script: &str) {
    let ssh = lab.skep(&format!("machine ssh {machine} sh -eu"));
    ssh.stdin(script).succeeds();
}

/// The environment of both programs.
struct Stage {
    docker: DockerCli,
    directory: PathBuf,
}

impl Stage {
    fn new(lab: &Lab) -> Self {
        let directory = lab.files().to_owned();
        fs_err::create_dir_all(directory.join("empty")).expect("a directory can be made");
        // The system exists, so this only prints its digest.
        let built = lab.bare(["os", "build"]).succeeds();
        let rootfs = lab::guest_systems().join(built.text()).join("rootfs.tar");
        Self { docker: DockerCli::of_guest(&rootfs, &directory.join("guest")), directory }
    }

    fn socket(&self) -> PathBuf {
        self.directory.join("e.sock")
    }

    fn docker(&self, words: &str, url: &str) -> Run {
        self.docker.run(words, url, &self.directory.join("empty"))
    }

    fn skep(&self, words: &str, url: &str) -> Run {
        skep(words, url, &self.directory.join("empty"), None)
    }

    /// Records the engine's responses to both programs.
    fn recorded(&self, lab: &Lab, commands: &[&str]) -> Answers {
        let proxy = Replay::record(&self.socket(), &engine(lab));
        for words in commands {
            self.docker(words, &proxy.url()).ends();
            self.skep(words, &proxy.url()).ends();
        }
        proxy.answers()
    }

    /// The output of docker and skep for the same responses.
    fn both(&self, answers: &Answers, words: &str) -> (Screen, Screen) {
        let replay = Replay::serve(&self.socket(), answers.at(now()));
        let docker = self.docker(words, &replay.url()).ends();
        let skep = self.skep(words, &replay.url()).ends();
        (Screen::of(words, docker), Screen::of(words, skep))
    }

    /// Checks the list of verbs and flags for `tests/conformance`, or writes it with a recording.
    fn compare_verbs(&self, lab: &Lab) {
        let url = format!("unix://{}", engine(lab).display());
        let help = |words: &str| self.docker(&format!("{words} --help"), &url).ends().stdout;
        let verbs: String = verbs_and_flags(help).into_iter().map(|words| words + "\n").collect();
        match recording() {
            Some(file) => fs_err::write(file.with_file_name("docker-verbs.txt"), verbs)
                .expect("the verbs can be written"),
            None => assert_eq!(verbs, VERBS, "docker has other verbs and flags: record again"),
        }
    }

    /// Writes a recording for `tests/conformance` to the file in `SKEP_RECORD`.
    fn keep(&self, answers: &Answers) {
        let Some(file) = recording() else { return };
        let now = now();
        let mut answers = answers.at(now);
        // Only keep the machine's role in the swarm; everything else is specific to this host.
        if let Some(info) = answers.0.get_mut("GET /info") {
            info.body = serde_json::json!({"Swarm": info.body["Swarm"]});
        }
        let replay = Replay::serve(&self.socket(), answers.clone());
        let screen = |words: &str| Screen::of(words, self.docker(words, &replay.url()).ends());
        let screens: Vec<_> = commands().map(screen).collect();
        let by_docker = replay.asked().len();
        for words in commands() {
            self.skep(words, &replay.url()).ends();
        }
        // Only skep's requests matter: the docker CLI has already run.
        let asked = replay.asked().split_off(by_docker);
        let answers = answers.0.into_iter().filter(|(request, _)| asked.contains(request));
        let answers = Answers(answers.collect());
        Recording { now, answers, screens }.write(&file);
    }
}

/// The file for a new recording.
fn recording() -> Option<PathBuf> {
    #[expect(
        clippy::disallowed_methods,
        reason = "a test program is configured by its environment"
    )]
    std::env::var_os("SKEP_RECORD").map(PathBuf::from)
}

/// Forwards a socket to the first manager's engine.
fn engine(lab: &Lab) -> PathBuf {
    lab.skep("node ls").succeeds();
    let sockets = host::sockets_below(lab.runtime()).into_iter().map(PathBuf::from);
    let mut managers = sockets.filter(|socket| {
        let url = format!("unix://{}", socket.display());
        host::docker(["-H", &url, "info", "--format", "{{.Swarm.ControlAvailable}}"]).ends().text()
            == "true"
    });
    managers.next().expect("skep keeps a manager's socket")
}

#[expect(
    clippy::disallowed_methods,
    reason = "the docker CLI reads the clock, so answers follow it"
)]
fn now() -> Timestamp {
    SystemTime::now().try_into().expect("it is a time")
}
