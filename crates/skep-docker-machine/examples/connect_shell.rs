//! Prints the commands that connect docker to an engine, for the shell that the first argument names.

use std::io::Write as _;

use skep_docker_machine::shell::{Endpoint, Shell, env};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let shell: Shell = std::env::args().nth(1).as_deref().unwrap_or("sh").parse()?;
    let web1 = Endpoint::new("web1", "tcp://192.168.99.100:2376", "/srv/my certs");
    let script = env(shell, &web1.settings(None), &format!("connect_shell {shell}"))?;
    Ok(std::io::stdout().write_all(script.as_bytes())?)
}
