//! What `skep env` prints, read by the real shells: each variable arrives byte for byte.
//!
//! PowerShell, cmd and Nushell are only checked by snapshots (`src/shell/tests.rs`), because Debian
//! does not package them.

use std::{collections::BTreeMap, path::Path};

use skep_docker_machine::shell::{Endpoint, Setting, Shell, env, no_proxy, shell_init};
use skep_process::Program;
use tokio_util::sync::CancellationToken;

const PATHS: [&str; 16] = [
    "/home/me/.local/share/skep/certs",
    "/a b/c",
    "/a  b   c/ ",
    " /a",
    "/it's",
    "/say \"so\"",
    "/$HOME/${HOME}/$(id)/`id`",
    r"/a\b\\c\",
    r"/\!a\\!b!c!",
    "/!!/!$/^a^b",
    "/*/?/[a-z]/{a,b}/~",
    "~/a",
    "/a;b&c|d<e>f(g)#h%i=j,k@l:m+n",
    "/'\"'\"/\"'\"'",
    "/ünï/日本/🐝/“quoted”",
    "-n",
];

/// A real shell with its ways to evaluate a program's output. `{skep}` is the command; `{env}` then
/// prints the environment.
struct Reader {
    shell: Shell,
    program: &'static str,
    flags: &'static [&'static str],
    ways: &'static [&'static str],
    dminit: &'static str,
}

const POSIX: &[&str] =
    &["eval \"$({skep})\"; {env}", "eval $({skep}); {env}", "{skep} > ./script; . ./script; {env}"];
const POSIX_DMINIT: &str = "eval \"$({init})\"; dminit 'web 1' && {env}";

const READERS: [Reader; 7] = [
    Reader {
        shell: Shell::Bash,
        program: "bash",
        flags: &["--norc", "-c"],
        ways: POSIX,
        dminit: POSIX_DMINIT,
    },
    Reader { shell: Shell::Sh, program: "sh", flags: &["-c"], ways: POSIX, dminit: POSIX_DMINIT },
    Reader {
        shell: Shell::Zsh,
        program: "zsh",
        flags: &["-f", "-c"],
        ways: POSIX,
        dminit: POSIX_DMINIT,
    },
    Reader {
        shell: Shell::Fish,
        program: "fish",
        flags: &["--no-config", "-c"],
        ways: &["eval ({skep}); {env}", "{skep} | source; {env}"],
        dminit: "{init} | source; dminit 'web 1'; and {env}",
    },
    Reader {
        shell: Shell::Tcsh,
        program: "tcsh",
        flags: &["-f", "-c"],
        ways: &["eval \"`{skep}`\"; {env}", "{skep} > ./script; source ./script; {env}"],
        dminit: "{init} > ./init\nsource ./init\ndminit 'web 1'\n{env}",
    },
    Reader {
        shell: Shell::Tcsh,
        program: "csh",
        flags: &["-f", "-c"],
        ways: &["eval \"`{skep}`\"; {env}"],
        dminit: "{init} > ./init\nsource ./init\ndminit 'web 1'\n{env}",
    },
    Reader {
        shell: Shell::Emacs,
        program: "emacs",
        flags: &["--batch", "--quick", "--eval"],
        ways: &[
            "(progn (with-temp-buffer (shell-command \"{skep}\" (current-buffer)) (eval-buffer)) \
                 (call-process \"sh\" nil nil nil \"-c\" \"{env}\"))",
        ],
        dminit: "(progn (with-temp-buffer (shell-command \"{init}\" (current-buffer)) (eval-buffer)) \
                 (dminit \"web 1\") (call-process \"sh\" nil nil nil \"-c\" \"{env}\"))",
    },
];

/// What `{env}` stands for.
const ENV: &str = "env -0 > ./environment";

/// Runs a script of the reader's language in `directory` and gives the environment it wrote down.
async fn read_environment(
    reader: &Reader,
    script: &str,
    directory: &Path,
) -> BTreeMap<String, String> {
    let mut program = Program::new(reader.program).args(reader.flags).arg(script);
    // Existing variables must not count as set, and must be gone after unsetting.
    for name in ["DOCKER_HOST", "DOCKER_CERT_PATH", "DOCKER_TLS_VERIFY", "NO_PROXY"] {
        program = program.env(name, "before");
    }
    let ran = program.directory(directory).run(&CancellationToken::new()).await;
    ran.unwrap_or_else(|error| panic!("{}: {error}\n{script}", reader.program));
    let file = directory.join("environment");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::remove_file(file).unwrap();
    text.split('\0')
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Writes `text` to a file of `directory` and gives the command that prints it.
fn printed(directory: &Path, name: &str, text: &str) -> String {
    std::fs::write(directory.join(name), text).unwrap();
    format!("cat {name}")
}

fn settings(path: &str) -> Vec<Setting> {
    let endpoint = Endpoint::new("web1", "tcp://[fd00::2]:2376", path);
    endpoint.settings(Some(no_proxy(None, Some("*.example, 10.0.0.0/8"), "fd00::2")))
}

#[tokio::test]
async fn every_value_arrives_byte_for_byte() {
    for reader in &READERS {
        for path in PATHS {
            let directory = tempfile::tempdir().unwrap();
            let settings = settings(path);
            let text = env(reader.shell, &settings, "skep env web1").unwrap();
            let skep = printed(directory.path(), "printed", &text);
            for way in reader.ways {
                let script = way.replace("{skep}", &skep).replace("{env}", ENV);
                let found = read_environment(reader, &script, directory.path()).await;
                for setting in &settings {
                    assert_eq!(
                        found.get(&setting.name),
                        setting.value.as_ref(),
                        "{}: {script}\n{text}",
                        reader.program
                    );
                }
            }
        }
    }
}

#[tokio::test]
async fn every_variable_is_gone_after_unset() {
    for reader in &READERS {
        let directory = tempfile::tempdir().unwrap();
        let settings = Endpoint::unset(Some(no_proxy(None, None, "")));
        let text = env(reader.shell, &settings, "skep env --unset").unwrap();
        let skep = printed(directory.path(), "printed", &text);
        for way in reader.ways {
            let script = way.replace("{skep}", &skep).replace("{env}", ENV);
            let found = read_environment(reader, &script, directory.path()).await;
            assert!(found.contains_key("PATH"), "{}: {script}", reader.program);
            for setting in &settings {
                assert!(!found.contains_key(&setting.name), "{}", reader.program);
            }
        }
    }
}

/// `dminit` passes its argument as one word and applies the output, and completions work; also with
/// special characters in skep's own path.
#[tokio::test]
async fn dminit_does_what_env_does() {
    for reader in &READERS {
        for place in ["bin", "it's $HOME  `id` \"q\" \\!x"] {
            let directory = tempfile::tempdir().unwrap();
            let place = directory.path().join(place);
            std::fs::create_dir(&place).unwrap();
            let text = env(reader.shell, &settings(PATHS[6]), "skep env web1").unwrap();
            std::fs::write(directory.path().join("printed"), text).unwrap();
            let skep = place.join("skep");
            let fake = format!(
                "#!/bin/sh\n\
                 [ \"$(printf '%s|' \"$@\")\" = 'env|--shell|{}|web 1|' ] && cat printed\n\
                 [ \"$1\" = completions ] && : > \"completions-$2\"\n\
                 exit 0\n",
                reader.shell
            );
            skep_process::script::write_script(&skep, fake).unwrap();
            let init = shell_init(reader.shell, skep.to_str().unwrap());
            let init_command = printed(directory.path(), "init-text", &init);
            let script = reader.dminit.replace("{init}", &init_command).replace("{env}", ENV);
            let found = read_environment(reader, &script, directory.path()).await;
            let path = found.get("DOCKER_CERT_PATH").map(String::as_str);
            assert_eq!(path, Some(PATHS[6]), "{}: {script}\n{init}", reader.program);
            if matches!(reader.shell, Shell::Bash | Shell::Zsh | Shell::Fish) {
                let asked = directory.path().join(format!("completions-{}", reader.shell));
                assert!(asked.exists(), "{}", reader.program);
            }
        }
    }
}
