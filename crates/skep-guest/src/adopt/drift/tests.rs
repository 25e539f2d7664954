//! The fixtures are recorded answers of two unchanged hosts. Each case edits one of them.

use proptest::prelude::*;

use super::*;

/// A worker without a TLS port.
const ENGINE_26: &str = include_str!("fixtures/engine-26.txt");
/// A manager with a TLS port.
const ENGINE_28: &str = include_str!("fixtures/engine-28.txt");

const UNIT: &str = "@ init systemd\n@ file unit\n|# /lib/systemd/system/docker.service\n|ExecStart=/usr/bin/dockerd -H fd://\n";

/// Returns the findings after the first `old` of each edit has become its `new`, one per line with its remedy.
fn judge(recorded: &str, edits: &[(&str, &str)]) -> String {
    let before = HostSetup::parse(recorded).facts;
    let mut text = recorded.to_owned();
    for (old, new) in edits {
        assert!(text.contains(old), "{old}");
        text = text.replacen(old, new, 1);
    }
    let setup = HostSetup::parse(&text);
    let expected = Expectation {
        cluster: "prod",
        machine: &before.hostname,
        node: &before.swarm.unwrap().node,
        options: &Map::new(),
        has_responded: setup.facts.is_running,
    };
    let describe = |finding: &Finding| match finding.remedy("web") {
        Remedy::Skep(repair) => format!("{finding} => {repair:?}"),
        Remedy::Admin(fix) => format!("{finding} => {fix}"),
    };
    Vec::from_iter(setup.list_findings(expected).iter().map(describe)).join("\n")
}

/// The first of two facts or files counts, so a prefix replaces the recorded one.
fn judge_with(prefix: &str) -> String {
    judge(ENGINE_28, &[("@ file os-release", &format!("{prefix}\n@ file os-release"))])
}

#[test]
fn harmless_changes_have_no_finding() {
    assert_eq!([judge(ENGINE_26, &[]), judge(ENGINE_28, &[])], ["", ""]);
    assert_eq!(judge(ENGINE_26, &[("@ file daemon.json", "@ file deleted")]), "");
    assert_eq!(
        judge(ENGINE_28, &[("\"hosts\": [", "\"debug\": true, \"hosts\": [\"unix:///a\",")]),
        ""
    );
    for prefix in [
        "@ data /mnt/disk/docker",
        "@ file sysctl\n|/etc/sysctl.conf",
        "@ file validation\n|unknown flag: --validate",
        "@ boot enabled",
        &format!("{UNIT}@ file drop-in\n|ExecStart=\n|ExecStart=/usr/bin/dockerd --debug"),
    ] {
        assert_eq!(judge_with(prefix), "", "{prefix}");
    }
}

#[test]
fn what_is_unknown_is_not_missing() {
    assert_eq!(judge(ENGINE_28, &[("@ file rules", "@ file other"), ("@ forwarding 1", "")]), "");
    let starting = [("@ running", ""), ("@ file rules", "@ file rules\n@ file other")];
    assert_eq!(judge(ENGINE_28, &starting), "");
}

#[test]
fn the_host_of_another_machine_is_left_alone() {
    let renamed = ("@ hostname web1", "@ hostname other");
    assert_eq!(judge(ENGINE_28, &[renamed, ("\"prod\"", "\"staging\"")]), "");
    assert_eq!(
        judge(ENGINE_28, &[renamed, ("@ file owner", "@ file a"), ("@ file node", "@ file b")]),
        ""
    );
    // An imported machine has none of skep's files.
    let imported = [
        ("@ hostname web2", "@ hostname other"),
        ("@ file owner", "@ file a"),
        ("@ file before", "@ file b"),
    ];
    assert_eq!(judge(ENGINE_26, &imported), "");
}

#[test]
fn skep_repairs_what_is_its_own() {
    let all = [
        judge_with("@ hostname rented1"),
        judge_with("@ forwarding 0"),
        judge_with("@ file interfaces\n|vx-001001-abcde"),
        judge_with("@ file rules"),
        // After a flush, a new network has brought the jumps back.
        judge_with("@ file rules\n|-A PREROUTING -j DOCKER\n|-A FORWARD -j DOCKER-USER"),
        judge_with("@ file daemon.json\n|{\"debug\": true}"),
        judge(ENGINE_28, &[("tcp://0.0.0.0:2376", "unix:///a")]),
        judge(ENGINE_28, &[("@ file owner", "@ file other")]),
        judge(
            ENGINE_28,
            &[
                ("@ file ca\n", "@ file log\n|failed to start daemon: no ca.pem\n"),
                ("@ running", ""),
            ],
        ),
        judge_with(UNIT),
        // Docker's own package has replaced Debian's.
        judge_with(&format!("{UNIT}@ file drop-in\n|ExecStart=\n|ExecStart=/usr/sbin/dockerd")),
        judge(ENGINE_26, &[("@ engine", "@ other"), ("@ running", "")]),
        judge(ENGINE_26, &[("\"written\": {", "\"written\": {\"bip\": \"x\","), ("@ running", "")]),
    ];
    insta::assert_snapshot!(all.join("\n"));
}

#[test]
fn the_admins_settings_are_named_with_their_files() {
    let emptied = |fact: &str| {
        judge(ENGINE_26, &[("@ data /var/lib/docker", fact), ("@ file node", "@ file former-node")])
    };
    let all = [
        judge_with(
            "@ file validation\n|unable to configure the Docker daemon with file /etc/docker/daemon.json: the following \
             directives don't match any configuration option: graph",
        ),
        judge_with("@ file daemon.json\n|{\"debug\": true,}"),
        judge(ENGINE_26, &[("\"features\"", "\"live-restore\": true, \"features\"")]),
        judge(
            ENGINE_26,
            &[("@ running", "@ file log\n|failed to start daemon: driver not supported: zfs")],
        ),
        emptied("@ data /var/lib/docker/100000.100000"),
        emptied("@ data /mnt/my disk/docker\n@ unmounted /mnt/my disk"),
        judge(
            ENGINE_28,
            &[("\"tlsverify\": true,", ""), ("/etc/skep/tls/server-key.pem", "/etc/own.pem")],
        ),
        judge_with("@ file default\n|DOCKER_OPTS=--iptables=false\n@ file rules"),
        judge_with("@ forwarding 0\n@ file sysctl\n|/etc/sysctl.d/60-cis.conf"),
        judge_with("@ file modules\n|/etc/modprobe.d/cis.conf:install overlay /bin/false"),
        judge_with("@ boot disabled"),
    ];
    insta::assert_snapshot!(all.join("\n"));
}

#[test]
fn only_a_chain_without_exceptions_drops_all_traffic() {
    let judge_chain = |rule: &str| {
        judge_with(&format!(
            "@ file nftables\n|table inet filter {{\n|\tchain input {{\n|\t\ttype filter hook input priority filter; policy drop;\n\
             |\t}}\n|\n|\tchain forward {{\n|\t\ttype filter hook forward priority filter; policy drop;\n|{rule}\n|\t}}\n|\n\
             |\tchain output {{\n|\t\ttype filter hook output priority filter; policy accept;\n|\t}}\n|}}"
        ))
    };
    assert!(judge_chain("").ends_with("sudo nft chain inet filter forward '{ policy accept; }'"));
    assert_eq!(judge_chain("\t\tiifname \"docker_gwbridge\" accept"), "");
}

#[test]
fn a_warning_of_sudo_is_not_a_refusal() {
    let find = |stderr: &str| {
        let failed = GuestError::Failed {
            machine: "web1".into(),
            what: String::new(),
            code: 1,
            stderr: stderr.into(),
        };
        Finding::of_error(&failed, "ann").map(|finding| finding.to_string())
    };
    let warning = "sudo: unable to resolve host rented1\n";
    assert_eq!(find(warning), None);
    assert_eq!(
        find(&format!("{warning}sudo: a password is required")).unwrap(),
        "ann cannot run commands as root (sudo: a password is required)"
    );
    assert_eq!(
        find("WARNING: Your password has expired.\nPassword change required but no TTY available.")
            .unwrap(),
        "the password of ann has expired"
    );
}

proptest! {
    #[test]
    fn any_answer_is_judged(text in "(@ file (nftables|modules|rules|log|daemon.json|before)\n\\||table inet |\tchain |hook forward policy drop|[:{}a \n|]){0,30}") {
        judge_with(&text);
    }
}
