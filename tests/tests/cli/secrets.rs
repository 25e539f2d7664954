//! Encrypted files, their recipients, and secrets from commands.

use std::fs;

use skep_tests::{Lab, Run};

const COMPOSE: &str =
    "services: {web: {image: a, secrets: [token]}}\nsecrets: {token: {file: token.age}}\n";
const STACK: &str = "[stack.shop]\ncompose = ['compose.yaml']\n";

/// A project with a secret that ann can read, and bob cannot.
struct Team(Lab);

impl Team {
    fn new() -> Self {
        let team = Self(Lab::without_machines());
        team.create_key("ann", "");
        team.create_key("bob", "");
        team.0.file("compose.yaml", COMPOSE);
        team.ann("file init").succeeds();
        team.ann("secret encrypt token.age").stdin("a").exits(2).says("no recipients yet");
        team.ann("secret recipients --add ann.pub").succeeds();
        team.encrypt("token.age", "hunter2");
        team
    }

    fn create_key(&self, user: &str, passphrase: &str) {
        let args = ["-q", "-t", "ed25519", "-a", "1", "-N", passphrase, "-C", user, "-f", user];
        Run::program("ssh-keygen").args(args).directory(self.0.files()).succeeds();
    }

    fn run_as(&self, user: &str, words: &str) -> Run {
        let run = self.0.bare(words.split(' ')).directory(self.0.files());
        run.env("SKEP_AGE_KEY_FILE", user).env("SKEP_AGE_KEY", "").env("HOME", self.0.files())
    }

    fn ann(&self, words: &str) -> Run {
        self.run_as("ann", words)
    }

    fn encrypt(&self, file: &str, content: impl Into<Vec<u8>>) {
        self.ann("secret encrypt").args([file]).stdin(content).succeeds();
    }

    fn decrypt(&self, user: &str, file: &str) -> Option<String> {
        let ran = self.run_as(user, "secret decrypt").args([file]).ends();
        (ran.code == Some(0)).then_some(ran.stdout)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.files().join(file)).unwrap()
    }
}

#[test]
fn a_change_of_recipients_reaches_every_kind_of_file_or_none() {
    let team = Team::new();
    let keys = "secret-recipients = 'skep.recipients'";
    team.0.file("skep.toml", format!("{keys}\n{STACK}env-file = ['stack.age']"));
    team.0.file(
        "more.yaml",
        "services: {job: {image: 'a:${A:?}', profiles: [rare], env_file: job.age}}",
    );
    team.0.file("compose.yaml", format!("include: [more.yaml]\n{COMPOSE}"));
    let files = ["job.age", "stack.age", "token.age", "unused.age"];
    for file in files {
        team.encrypt(file, "A=1");
    }
    let count_readable = || files.iter().filter_map(|file| team.decrypt("bob", file)).count();
    team.run_as("bob", "file validate").exits(2).says("bob is not a recipient").says("fix: ask");
    team.0.file("wrong.age", "plain");
    team.ann("secret recipients --add bob.pub wrong.age").exits(2).says("not encrypted with age");
    assert_eq!((count_readable(), team.read("skep.recipients")), (0, team.read("ann.pub")));

    team.ann("secret recipients --add bob.pub unused.age").succeeds();
    assert_eq!(count_readable(), 4);
    team.run_as("bob", "file validate").succeeds();
    team.ann("secret recipients --remove bob").succeeds().says("change the secrets");
    assert_eq!(count_readable(), 1);
    team.ann("secret recipients --remove ann.pub").exits(2).says("would have no key");
    team.ann("secret recipients --remove ann --add bob.pub")
        .succeeds()
        .says("not a recipient anymore");
    team.0.file("more.yaml", "services: [");
    team.ann("secret recipients --reencrypt").exits(2).says("more.yaml");
    team.0.file("more.yaml", "services: {job: {image: a, env_file: '${UNSET_NAME}.age'}}");
    team.run_as("bob", "secret recipients --reencrypt").exits(2).says("UNSET_NAME");
}

#[test]
fn a_file_gets_the_recipients_of_the_cluster_that_uses_it() {
    let team = Team::new();
    team.0.file("prod.yaml", COMPOSE.replace("token.age", "prod.age"));
    team.0.file(
        "skep.prod.toml",
        "name = 'prod'\nsecret-recipients = 'bob.pub'\nstack.shop.compose = ['prod.yaml']",
    );
    team.encrypt("prod.age", "real");
    team.ann("secret encrypt new.age").stdin("real").exits(2).says("recipients are unknown");
    team.ann("--name pord secret encrypt new.age").stdin("real").exits(2).says("not pord");
    team.ann("--name prod secret encrypt new.age").stdin("real").succeeds();
    for file in ["prod.age", "new.age"] {
        assert_eq!(
            ["ann", "bob"].map(|user| team.decrypt(user, file)),
            [None, Some("real".into())]
        );
    }
    team.0.file("prod.yaml", "services: [");
    team.ann("secret encrypt prod.age").stdin("leaked").exits(2).says("prod.yaml");
    assert_eq!(team.decrypt("ann", "prod.age"), None);
}

#[test]
#[cfg(target_os = "linux")]
fn the_editor_works_in_memory_and_a_failure_keeps_the_secret() {
    let team = Team::new();
    let edit = |script: &str| {
        team.0.file("editor", script);
        team.ann("secret edit token.age").env("VISUAL", "sh editor")
    };
    let before = team.read("token.age");
    edit("").succeeds().says("unchanged");
    edit("echo new >$1; exit 1").exits(1).says("was not changed");
    edit(": >$1").exits(2).says("empty");
    team.ann("secret encrypt token.age").exits(2).says("empty");
    team.ann("secret encrypt compose.yaml").stdin("a").exits(2).says("does not end in .age");
    assert_eq!(team.read("token.age"), before);

    let ran =
        edit("sed -i~ s/2/3/ $1; stat -f -c %T $1; stat -c %a ${1%/*}; echo ${1%/*}").succeeds();
    assert_eq!(ran.lines()[..2], ["tmpfs", "700"]);
    assert!(!fs::exists(ran.lines()[2]).unwrap());
    assert_eq!(team.decrypt("ann", "token.age").unwrap(), "hunter3");
}

#[test]
fn keys_come_from_a_variable_the_home_directory_or_a_passphrase() {
    let team = Team::new();
    let decrypt = || team.run_as("", "secret decrypt token.age");
    let key = team.read("ann");
    decrypt().exits(2).says("no private key was found");
    decrypt().env("SKEP_AGE_KEY", key.replace('\n', "\r\n").trim()).succeeds();
    for misplaced in [
        decrypt().env("SKEP_AGE_KEY_FILE", &key),
        decrypt().env("SKEP_AGE_KEY", key.replace('\n', " ")),
        team.ann("secret recipients --add ann"),
    ] {
        assert!(!misplaced.exits(2).stderr.contains("PRIVATE"));
    }
    fs::create_dir(team.0.files().join(".ssh")).unwrap();
    team.0.file(".ssh/id_ed25519", key);
    decrypt().succeeds();

    team.create_key("eve", "sesame");
    team.ann("secret recipients --add eve.pub").succeeds();
    team.run_as("eve", "file validate").exits(2).says("eve needs its passphrase");
    let run = team.0.on_a_terminal("file validate", "wrong\nsesame\n");
    run.directory(team.0.files()).env("SKEP_AGE_KEY_FILE", "eve").succeeds();
}

#[test]
fn files_from_windows_are_read() {
    let team = Team::new();
    let convert = |text: &str| {
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))
    };
    for file in ["ann", "bob.pub", "skep.recipients", "token.age"] {
        team.0.file(file, convert(&team.read(file)));
    }
    team.ann("secret recipients --add bob.pub").succeeds();
    assert_eq!(team.decrypt("bob", "token.age").unwrap(), "hunter2");
    team.encrypt("env.age", convert("PORT=80\n"));
    team.0.file("compose.yaml", "services: {a: {image: a, ports: ['${PORT:?}']}}");
    team.ann("stack config -c compose.yaml --env-file env.age --decrypt").succeeds();
}

#[test]
fn nothing_is_decrypted_or_run_without_its_setting() {
    let team = Team::new();
    team.0.file("skep.toml", STACK);
    team.run_as("bob", "file validate").succeeds().says("deployed in its encrypted form");
    team.ann("stack config -c compose.yaml --env-file token.age").exits(2).says("--decrypt");

    team.0.file("compose.yaml", COMPOSE.replace("file:", "x-skep-command: sh fetch, file:"));
    team.0.file("fetch", "echo once >>calls; echo hunter2");
    team.ann("file validate").exits(2).says("secret-commands = true");
    team.ann("stack deploy -c compose.yaml shop").exits(2).says("--secret-commands");
    team.0.file("skep.toml", format!("secret-commands = true\n{STACK}"));
    team.ann("stack config").succeeds();
    team.ann("file validate").succeeds();
    assert_eq!(team.read("calls"), "once\n");
    team.0.file("fetch", "echo hunter2; exit 3");
    let ran = team.ann("file validate").env("SKEP_LOG", "trace").exits(2).says("`sh fetch` ended");
    assert!(!ran.stderr.contains("hunter"), "{}", ran.stderr);
}

#[test]
fn no_output_has_a_decrypted_variable() {
    let team = Team::new();
    team.encrypt("env.age", "A=hunter1 hunter2\n");
    team.encrypt("invalid.age", "hunter1 hunter2\n");
    team.0.file("derived", "B=x${A}\n");
    team.0.file(
        "base.yaml",
        "services: {web: {image: a, user: a, command: a, environment: {A: a, C: c}}}",
    );
    for rules in ["stack", "compose"] {
        let stack = format!(
            "compose = ['base.yaml', 'compose.yaml'], env-file = ['env.age', 'derived'], rules = '{rules}'"
        );
        team.0.file(
            "skep.toml",
            format!("secret-recipients = 'ann.pub'\nstack.shop = {{ {stack} }}"),
        );
        for (keys, code) in [
            ("env_file: [env.age, derived]", 0),
            ("label_file: env.age", 0),
            ("environment: [A, C=$B]", 0),
            ("command: run $A", 0),
            ("user: ${NO:-$A}", 0),
            ("healthcheck: {test: $A}", 0),
            ("ports: [$A]", 2),
            ("stop_grace_period: $B", 2),
            ("env_file: $A", 2),
            ("env_file: invalid.age", 2),
        ] {
            team.0.file("compose.yaml", format!("services:\n  web:\n    {keys}\n"));
            let validated = team.ann("file validate").env("SKEP_LOG", "trace").exits(code);
            let merged = team.ann("stack config").ends();
            assert!(code != 0 || merged.stdout.contains("image: a\n"), "{merged:?}");
            let output = format!("{validated:?} {merged:?}");
            assert!(!output.contains("hunter"), "{rules}, {keys}: {output}");
        }
    }
}

#[test]
fn a_later_file_replaces_a_command() {
    let team = Team::new();
    team.0.file("compose.yaml", COMPOSE.replace("file: token.age", "x-skep-command: [false]"));
    team.0.file("prod.yaml", "secrets: {token: {x-skep-command: [echo, a]}}");
    let stack = "stack.shop = { compose = ['compose.yaml', 'prod.yaml'], rules = 'compose' }";
    team.0.file("skep.toml", format!("secret-commands = true\n{stack}"));
    team.ann("file validate").succeeds();
}
