//! Containers on an engine that skep reaches only over SSH, from a host with little more than a Mac has.

use std::net::TcpListener;

use skep_tests::{Lab, Run, host, images::archive, run};

/// Creates `bin` with BusyBox and an `ssh` that knows the host `engine`: this one, through an sshd without a port.
const PREPARE: &str = r#"
    mkdir -p bin /run/sshd
    busybox --install -s bin
    for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done
    sshd="/usr/sbin/sshd -i -f /dev/null -h $PWD/host -o AuthorizedKeysFile=$PWD/user.pub -o StrictModes=no"
    printf 'Host engine\nProxyCommand %s\nIdentityFile %s/user\nUserKnownHostsFile %s/known\n' "$sshd" "$PWD" "$PWD" >config
    echo "engine $(cat host.pub)" >known
    printf '#!/bin/sh\nexec /usr/bin/ssh -F %s/config "$@"\n' "$PWD" >bin/ssh
    chmod +x bin/ssh"#;

/// Runs its arguments without `/proc` and `/sys`, and with only the programs in the directory `$0`.
const HIDE: &str = r#"mount -t tmpfs none /proc; mount -t tmpfs none /sys; PATH=$0; exec "$@""#;

fn skep(lab: &Lab, words: &str) -> Run {
    let hidden = Run::program("unshare").args(["--mount", "sh", "-ec", HIDE]);
    let run = hidden.args([lab.files().join("bin"), run::skep()]).args(words.split_whitespace());
    let run = lab.select_in(run);
    run.env("SKEP_CLUSTER", lab.cluster()).env("DOCKER_HOST", "ssh://engine")
}

fn assert_nginx_answers(port: u16) {
    let url = format!("http://127.0.0.1:{port}/");
    let head = Run::program("curl").args(["-sSI", &url]).succeeds();
    assert!(head.stdout.contains("Server: nginx"), "{}", head.stdout);
}

pub(crate) fn a_cluster_needs_only_ssh_and_busybox() {
    let lab = Lab::with_machines("remote");
    Run::program("sh").args(["-ec", PREPARE]).directory(lab.files()).succeeds();
    lab.skep("os build").succeeds();
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();

    skep(&lab, "doctor --driver container").succeeds();
    let up = skep(&lab, &format!("up --driver container --workers 1 --publish {port}:8080"));
    up.env("HTTP_PROXY", "http://proxy.invalid:3128").succeeds();
    let proxy = skep(&lab, "ssh worker1 docker info --format {{.HTTPProxy}}").succeeds();
    assert_eq!(proxy.text(), "http://proxy.invalid:3128");
    skep(&lab, "image load").args([archive("nginx-1.22")]).succeeds();
    let create = "service create --name web --mode global --env LINGER=0 \
        --publish mode=host,target=80,published=8080 localhost/nginx:1.22";
    skep(&lab, create).succeeds();
    assert_nginx_answers(port);
    skep(&lab, "service probe web --requests 4").succeeds();

    // The docker CLI reaches a machine's engine, and skep still finds its own in that shell.
    let url = skep(&lab, "machine url worker1").succeeds().text().to_owned();
    assert!(url.starts_with("tcp://127.0.0.1:"), "{url}");
    let select = |run: Run| {
        let run = run.env("DOCKER_HOST", &url).env("DOCKER_TLS_VERIFY", "1");
        run.env("DOCKER_CERT_PATH", lab.store().join("certs"))
    };
    let name = select(Run::program("docker").args(["info", "--format", "{{.Name}}"])).succeeds();
    assert_eq!(name.text(), "worker1");
    assert_eq!(select(skep(&lab, "machine status worker1")).succeeds().text(), "Running");

    // The next command replaces a relay that has ended.
    host::docker(["rm", "--force", &format!("skep-{}_relay", lab.cluster())]).succeeds();
    skep(&lab, "node ls").succeeds();
    assert_nginx_answers(port);

    skep(&lab, "stop").succeeds();
    TcpListener::bind(("127.0.0.1", port)).expect("a stopped cluster frees its ports");
    skep(&lab, "start").succeeds();
    skep(&lab, "down").succeeds();
    lab.is_clean();
}
