//! Runs a command beside three Debian hosts, for `cargo xtask bench`. `HOSTS` has their addresses, `HOST_KEY` the key of
//! their user, and `NETWORK` their network. `BALANCER` is an image with HAProxy.

use std::{io::Write as _, time::Duration};

use skep_tests::{
    Lab, Run,
    hosts::{BALANCER, Host},
};

fn main() -> std::io::Result<()> {
    let lab = Lab::with_machines("bench");
    // The hosts get the label of a store, which any command creates.
    lab.skep("ls").succeeds();
    BALANCER.import();
    let first = Host::start(&lab);
    let second = first.beside(&lab);
    let third = second.beside(&lab);
    let hosts = [&first, &second, &third].map(|host| host.address.as_str()).join(" ");
    let command = Run::program("env").args(std::env::args().skip(1)).directory(lab.files());
    let command =
        lab.directories().into_iter().fold(command, |run, (name, value)| run.env(name, value));
    let ran = command
        .env("HOSTS", hosts)
        .env("HOST_KEY", &first.key)
        .env("NETWORK", &first.network)
        .env("BALANCER", BALANCER.name)
        .within(Duration::from_secs(20 * 60))
        .succeeds();
    std::io::stdout().write_all(ran.stdout.as_bytes())
}
