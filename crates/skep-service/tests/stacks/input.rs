//! Files that are too large once expanded, or wrong in ways that are hard to see.

use super::{load, load_with};

#[test]
fn every_use_of_a_variable_counts_against_one_limit() {
    let value = "x".repeat(100_000);
    let many = |one: &str| one.repeat(1000);
    let inheriting: String =
        (0..1000).map(|at| format!("  s{at}: {{image: a, environment: [BIG]}}\n")).collect();
    for text in [
        format!("services: {{a: {{image: a, user: '{}'}}}}", many("$BIG")),
        format!("services: {{a: {{image: a, user: '{}'}}}}", many("${NONE:-${BIG:-b}}")),
        format!("services:\n{inheriting}"),
    ] {
        let error = load_with(&[&text], &[], &[("BIG", &value)]).unwrap_err().to_string();
        assert!(error.contains("exceed the limit of 64 MiB"), "{error:.300}");
    }
}

#[test]
fn a_shared_env_file_counts_for_each_service() {
    let file = format!("{}A=1\n", "\n".repeat(90_000));
    let services: String =
        (0..2000).map(|at| format!("  s{at}: {{image: a, env_file: e}}\n")).collect();
    let error = load_with(&[&format!("services:\n{services}")], &[("e", &file)], &[]).unwrap_err();
    assert!(error.to_string().contains("exceed the limit of 1000000 lines"), "{error}");
}

#[test]
fn env_files_may_have_any_line_ending() {
    for ending in ["\n", "\r\n", "\r", "\r\r\n"] {
        let file = format!("A=1{ending}B=2{ending}");
        let project = load_with(&["services: {a: {image: a, env_file: e}}"], &[("e", &file)], &[]);
        let container = &project.unwrap().services[0].spec["TaskTemplate"]["ContainerSpec"];
        assert_eq!(container["Env"], serde_json::json!(["A=1", "B=2"]), "{ending:?}");
    }
}

#[test]
fn errors_name_a_commented_key_and_an_odd_space() {
    let hosts = "services:\n  a:\n    image: a\n    extra_hosts:\n      - a:10.9.0.1\n";
    let commented = "it seems to belong to `cap_add`, which is commented out in line 6";
    for (rest, hint) in [
        ("    # cap_add:\n      - CAP_SYS_TIME\n", Some(commented)),
        ("#    cap_add:\n      - CAP_SYS_TIME\n", Some(commented)),
        ("      # others:\n      - CAP_SYS_TIME\n", None),
        ("    user:\u{a0}root\n", Some("line 6 has a no-break space (U+00A0) in column 10")),
    ] {
        let error = load(&[&format!("{hosts}{rest}")]).unwrap_err().to_string();
        assert!(hint.map_or(!error.contains("seems"), |hint| error.contains(hint)), "{error}");
    }
}
