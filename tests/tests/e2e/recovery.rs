//! Swarms in each condition that `skep swarm recover` repairs, and their backups.

use skep_tests::{Lab, images, session::Session};

const BASIC: &str = include_str!("../../fixtures/sessions/recovery.md");
const FAULTS: &str = include_str!("../../fixtures/sessions/recovery-faults.md");

/// `serves` waits for a task that has the secret and the data, on the node with the label.
const PRELUDE: &str = r#"
show() { skep "$@" service exec app sh -c 'cat /run/secrets/token /data/file | tr -d "\n"' | grep -x secretdata; }
serves() { await show "$@" && skep "$@" status -q >/dev/null && echo served; }
advice() { await "skep status 2>&1 | grep 'skep swarm recover'"; }
while_stopped() { skep ssh $1 "sudo sv -w 60 stop docker && sudo sh -ec 'cd /var/lib/docker/swarm; $2' && sudo sv start docker"; }
"#;

pub(crate) fn the_same_swarm_returns() {
    follow(&[BASIC]);
}

pub(crate) fn faults_cost_no_swarm() {
    follow(&[BASIC, FAULTS]);
}

fn follow(sessions: &[&str]) {
    let lab = Lab::with_machines("rec");
    lab.up("--driver container --managers 3 --workers 1").succeeds();
    let prelude = format!("IMAGE='{}'\n{PRELUDE}", images::archive("ping-latest").display());
    let session = Session::new(&lab, "backups", &prelude);
    sessions.iter().for_each(|text| session.follow(text));
    lab.finish();
}
