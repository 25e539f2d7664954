//! Paths of devices, named pipes and huge files must be rejected immediately. Control characters
//! must never reach the terminal.

use skep_tests::{Lab, Run, stores::store_with_a_cluster};

/// Special files that never end, with their descriptions.
fn no_files(lab: &Lab) -> Vec<(String, &'static str)> {
    use rustix::fs::{CWD, FileType, Mode, mknodat};
    let pipe = lab.files().join("pipe");
    mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
    vec![
        (pipe.display().to_string(), "a named pipe"),
        ("/dev/zero".into(), "a device"),
        (lab.files().display().to_string(), "a directory"),
    ]
}

#[test]
fn special_files_are_rejected_by_every_command() {
    let lab = Lab::without_machines();
    for (path, what) in no_files(&lab) {
        let refused = |run: Run| {
            run.exits(2)
                .prints_nothing()
                .says(&path)
                .says(what)
                .says("only a regular file is read");
        };
        refused(lab.skep("secret create s").args([&path]));
        refused(lab.skep("config create c").args([&path]));
        refused(lab.skep("service create --env-file").args([path.as_str(), "nginx"]));
        refused(lab.skep("stack deploy web -c").args([&path]));
        refused(lab.skep("cert install").args([&path]));
        for text in [
            format!("services: {{a: {{image: a, env_file: {path}}}}}\n"),
            format!("services: {{a: {{image: a}}}}\nsecrets: {{s: {{file: {path}}}}}\n"),
            format!("services: {{a: {{image: a}}}}\nconfigs: {{c: {{file: {path}}}}}\n"),
        ] {
            refused(lab.skep("stack deploy -c - web").stdin(text));
        }
        let run = lab.skep("machine create -d generic --generic-ip-address 192.0.2.1 h");
        let run = run.args(["--generic-ssh-key", path.as_str()]);
        run.exits(3).says(&path).says("only a regular file is read");
        let run = lab.skep("os import").args([&path]);
        run.exits(1).says(&path).says("only a regular file is read");
    }
}

#[test]
fn files_over_the_limit_are_rejected_with_both_sizes() {
    let lab = Lab::without_machines();
    let file = |name: &str, bytes: usize| lab.file(name, vec![b'x'; bytes]);
    let secret = file("secret", 512_000);
    let most = "has 512000 bytes; the limit is 511999 bytes";
    lab.skep("secret create s").args([&secret]).exits(2).says(most);
    let text = "services: {a: {image: a}}\nsecrets: {s: {file: SECRET}}\n";
    let text = text.replace("SECRET", &secret.display().to_string());
    lab.skep("stack deploy -c - web").stdin(text).exits(2).says(most).says("stdin:2");
    let variables = lab.file("variables", "A=b\n".repeat(300_000));
    let run = lab.skep("service create --env-file").args([&variables]).args(["nginx"]);
    run.exits(2).says("has 1200000 bytes; the limit is 1048576 bytes (1 MiB)");
    let line = lab.file("line", format!("A=1\nB={}\n", "x".repeat(70_000)));
    let run = lab.skep("service create --env-file").args([&line]).args(["nginx"]);
    run.exits(2).says("line 2 has 70002 bytes");
    let other = lab.file("other", b"A=1\nB=\xff\n");
    let run = lab.skep("service create --env-file").args([&other]).args(["nginx"]);
    run.exits(2).says("line 2 is not UTF-8");
    let key = file("key", 70_000);
    let run = lab.skep("machine create -d generic --generic-ip-address 192.0.2.1 h");
    let run = run.args(["--generic-ssh-key", &key.display().to_string()]);
    run.exits(3).says("has 70000 bytes; the limit is 65536 bytes (64 KiB)");
    lab.is_untouched();
}

#[test]
fn ports_and_empty_objects_are_refused_before_anything_is_made() {
    let lab = Lab::without_machines();
    let ports = "      - 1-65535:1-65535\n".repeat(100);
    let text = format!("services:\n  a:\n    image: a\n    ports:\n{ports}");
    let run = lab.skep("stack deploy -c - web").stdin(text);
    run.exits(2).says("the limit of 65535 published ports").says("stdin:6");
    let empty = lab.file("empty", "");
    let text =
        format!("services: {{a: {{image: a}}}}\nsecrets: {{s: {{file: {}}}}}\n", empty.display());
    lab.skep("stack deploy -c - web").stdin(text).exits(2).says("is empty").says("stdin:2");
    let text = "services: {a: {image: a}}\nconfigs: {c: {content: ''}}\n";
    lab.skep("stack deploy -c - web").stdin(text).exits(2).says("is empty");
    lab.is_untouched();
}

#[test]
fn a_file_of_variables_may_be_optional() {
    let lab = Lab::without_machines();
    let file = |required: &str| {
        format!("services: {{a: {{image: a, env_file: [{{path: gone.env{required}}}]}}}}\n")
    };
    let deploy = |text: String| lab.skep("stack deploy -c - web").stdin(text);
    deploy(file("")).exits(2).says("gone.env");
    // The next error is the missing cluster.
    deploy(file(", required: false")).exits(1).says("not found");
    deploy(file(", format: odd")).exits(2).says("odd");
}

#[test]
fn control_characters_are_escaped() {
    let lab = Lab::without_machines();
    const EVIL: &str = "x\u{1b}]0;owned\u{7}\u{9b}2J\u{202e}y";
    let key = "\"x\\u001b]0;owned\\u0007\\u009b2J\\u202ey\"";
    let cluster = store_with_a_cluster();
    let runs = [
        lab.skep("stack deploy -c - web")
            .stdin(format!("services: {{a: {{image: a, {key}: 1}}}}\n")),
        lab.skep("stack deploy -c - web")
            .stdin(format!("{key}: 1\nservices: {{a: {{image: a}}}}\n")),
        cluster.bare(["machine", "ip", EVIL]),
        lab.skep("machine").args([EVIL]),
        lab.skep("service create --replicas").args([EVIL, "nginx"]),
        lab.skep("secret create s").args([EVIL]),
        cluster.bare(["--progress", "json", "machine", "ip", EVIL]),
    ];
    for run in runs {
        let run = run.ends().prints_nothing();
        let acts = |letter: char| letter != '\n' && (letter.is_control() || letter == '\u{202e}');
        assert!(!run.stderr.contains(acts), "{run}");
        assert!(run.stderr.contains("owned"), "it is shown: {run}");
    }
}
