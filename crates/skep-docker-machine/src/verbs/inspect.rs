//! `machine inspect`: docker-machine's JSON of a machine, and Go templates over it.

use serde_json::Value;
use skep_template::{Template, Type};
use skep_terminal::cluster::machine_inspect;
use skep_terminal::{
    failure::{Exit, Failure},
    persona::Persona,
    session::Session,
    visible,
};

use super::{
    lookup::{ClusterMachine, driver_name},
    selection::named_one,
};

pub(super) async fn inspect_machines(
    session: Session<'_>,
    machines: &[String],
    format: Option<&str>,
) -> Result<(), Failure> {
    // Parse the template before any query.
    let template = match format {
        None | Some("") => None,
        Some(format) => Some(Template::parse(format).map_err(|error| {
            let exit = usage_exit(session.persona);
            Failure::new(exit, format!("template parsing error: {error}"))
        })?),
    };
    let found = ClusterMachine::of(session, &named_one(session, machines)?)?;
    let driver = driver_name(session.persona, found.cluster.record().driver);
    let config = machine_inspect::to_json(&found.cluster, &found.machine, &driver);
    let text = match template {
        None => visible::json(&pretty_json(&config)?),
        Some(template) => template
            .render(&config, Type::Json)
            .map_err(|error| Failure::failed(error.to_string()))?,
    };
    session.console.hand_on(&format!("{text}\n"))
}

/// docker-machine exits with 1 for an invalid template, not with a code for wrong usage.
pub(super) fn usage_exit(persona: Persona) -> Exit {
    match persona {
        Persona::Skep => Exit::Usage,
        Persona::DockerMachine => Exit::Failed,
    }
}

fn pretty_json(config: &Value) -> Result<String, Failure> {
    skep_template::pretty_json(config).map_err(|error| Failure::failed(error.to_string()))
}
