//! Starts `xtask`, whose first compilation takes a minute or two. This program has no dependencies, so it can say at once
//! what will happen.

#![expect(clippy::print_stdout, reason = "it prints to the user's terminal")]
#![expect(clippy::disallowed_methods, reason = "skep-process would have to be compiled first")]

use std::{env, io, os::unix::process::CommandExt as _, process::Command};

const DEMO: &str = "\
The demo installs missing Debian packages, compiles skep, and creates a swarm of four machines. It then
installs a root certificate, scales a service, drains a node, and updates a web server under load.
The first run takes 6 to 20 minutes on two cores. The cluster keeps running afterwards.
";

fn main() -> io::Result<()> {
    let args = Vec::from_iter(env::args_os().skip(1));
    if args.first().is_some_and(|task| task == "demo") {
        println!("{DEMO}");
    }
    if !env::current_exe()?.with_file_name("xtask").exists() {
        println!("Compiling the development tasks, which takes a minute or two");
    }
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Build scripts that read the variables of this package would run again in the next build.
    for name in env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    Err(cargo.args(["run", "--quiet", "--package", "xtask", "--"]).args(args).exec())
}
