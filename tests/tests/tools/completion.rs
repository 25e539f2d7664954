//! Runs completions in real shells in a terminal, with skep's start-up lines and the tab key.

use fs_err::os::unix::fs::symlink;
use skep_tests::{
    Lab, Run,
    run::{search_path, skep},
    stores::store_with_a_cluster,
};

/// Arguments that skip the user's start-up files, and the start-up lines.
const SHELLS: [(&str, &str, &str); 3] = [
    ("bash", "bash --norc --noprofile -i", "eval \"$(skep shell-init bash)\""),
    ("zsh", "zsh -f -i", "eval \"$(skep shell-init zsh)\""),
    ("fish", "fish --no-config -i", "skep shell-init fish | source"),
];

/// Types lines into a shell in a terminal, and returns the screen. `skep` and `docker-machine` are
/// on its PATH.
fn typed(lab: &Lab, command: &str, lines: &[&str]) -> String {
    let programs = lab.files().join("bin");
    if !programs.exists() {
        fs_err::create_dir(&programs).unwrap();
        for name in ["skep", "docker-machine"] {
            symlink(skep(), programs.join(name)).unwrap();
        }
    }
    let path = format!("{}:{}", programs.display(), search_path());
    // `script` provides the terminal.
    let run = Run::program("script").args(["-qefc", command, "/dev/null"]);
    let run = lab.select_in(run);
    let run = run.env("PATH", path).env("TERM", "dumb").stdin(lines.join("\n") + "\nexit\n");
    run.ends().stdout
}

#[test]
fn names_are_completed_in_every_shell() {
    let lab = store_with_a_cluster();
    for (shell, command, start) in SHELLS {
        for (line, address) in [
            ("skep machine ip w\t", "192.168.99.101"),
            ("docker-machine ip m\t", "192.168.99.100"),
            ("skep machine ip --cluster=l\t w\t", "192.168.99.101"),
            ("skep -n l\t mach\t ip m\t", "192.168.99.100"),
        ] {
            let screen = typed(&lab, command, &[start, line]);
            let printed = screen.lines().any(|line| line.trim() == address);
            assert!(printed, "{shell}: `{line}` did not print {address}:\n{screen}");
        }
    }
}

#[test]
fn dminit_completes_machines() {
    let lab = Lab::without_machines();
    lab.bare(["machine", "create", "-d", "none", "--url", "tcp://127.0.0.1:1", "web1"]).succeeds();
    for (shell, command, start) in SHELLS {
        let screen =
            typed(&lab, command, &[start, "dminit w\t", "echo \"<$DOCKER_MACHINE_NAME>\""]);
        assert!(screen.contains("<web1>"), "{shell}:\n{screen}");
    }
}
