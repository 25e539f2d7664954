//! `skep env` and `skep shell-init`.

use skep_cluster::connect::environment::{describe_unknown_key, make_context, refused_by_cli};
use skep_environment::variable;
use skep_terminal::{failure::Failure, session::Session};

use super::{info::no_swarm_master, lookup::ClusterMachine, selection::named_one};
use crate::args::EnvArgs;
use crate::shell::{self, Endpoint, Shell};

/// Prints the variables that connect docker to a machine, or creates a docker context for it.
pub async fn print_env(session: Session<'_>, args: &EnvArgs) -> Result<(), Failure> {
    if args.unset && !args.machine.is_empty() {
        return Err(Failure::failed("--unset needs no machine")
            .with_theirs("Error: Expected no machine name when the -u flag is present"));
    }
    let found = match args.unset {
        true => None,
        false => Some(ClusterMachine::of(session, &named_one(session, &args.machine)?)?),
    };
    if let Some((ClusterMachine { cluster, machine }, home)) =
        found.as_ref().zip(session.selection.user().home_directory)
        && let Some(warning) =
            Box::pin(describe_unknown_key(cluster, machine, home, session.cancel)).await
    {
        session.events.warn(&machine.name, warning);
    }
    if let (true, Some(ClusterMachine { cluster, machine })) = (args.context, &found) {
        let made = make_context(cluster, machine, session.cancel).await?;
        session.console.say(&format!("Use it:  docker --context {made} node ls"));
        return session.console.print(&format!("{made}\n"));
    }
    if let (true, Some(found)) = (args.swarm, &found) {
        return Err(no_swarm_master(found, "Error checking TLS connection"));
    }
    let shell = which_shell(args.shell.as_deref())?;
    let lower = variable("no_proxy");
    let upper = variable("NO_PROXY");
    let no_proxy = |address: &str| {
        args.no_proxy.then(|| shell::no_proxy(lower.as_deref(), upper.as_deref(), address))
    };
    let settings = match &found {
        None => Endpoint::unset(no_proxy("")),
        Some(found) => {
            let access = found.access()?;
            let refused = refused_by_cli(&found.machine, &access, session.cancel).await;
            if let Some(why) = refused {
                let text = format!(
                    "this host's docker CLI refuses its engine: {why}; upgrade that engine"
                );
                session.events.warn(&found.machine.name, text);
            }
            let endpoint = Endpoint {
                host: access.host,
                cert_path: path_to_string(access.certificates)?,
                machine: found.machine.name.to_string(),
            };
            endpoint.settings(no_proxy(&access.address))
        }
    };
    let text = shell::env(shell, &settings, &session.selection.options().command_line)
        .map_err(|error| Failure::usage(error.to_string()))?;
    session.console.hand_on(&text)
}

/// Prints the lines for a shell's startup file.
pub fn shell_init(session: Session<'_>, shell: Option<&str>) -> Result<(), Failure> {
    let shell = which_shell(shell)?;
    session.console.hand_on(&shell::shell_init(shell, "skep"))
}

/// A path as text; other paths cannot be passed to a shell.
fn path_to_string(path: std::path::PathBuf) -> Result<String, Failure> {
    path.into_os_string().into_string().map_err(|path| {
        let path = path.display().to_string();
        Failure::usage(format!("the store's path {path} is not valid UTF-8: move it with --home"))
    })
}

fn which_shell(named: Option<&str>) -> Result<Shell, Failure> {
    let found = match named {
        Some(name) => name.parse(),
        None => {
            let parent = skep_process::platform::read_parent_name();
            Shell::detect(parent.as_deref(), variable("SHELL").as_deref())
        }
    };
    found.map_err(|error| Failure::usage(error.to_string()))
}
