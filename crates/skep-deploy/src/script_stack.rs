//! skep's own stacks whose services run shell scripts: the scheduler and the backups.

use std::{collections::BTreeMap, path::Path};

use serde_json::{Value, json};
use skep_access::ClusterError;
use skep_service::stack::{ComposeFile, Project};

/// Makes the `service` of a Compose file run the first of `scripts` on managers, with their engine's socket. Each script
/// is a name and a text.
pub(crate) fn add_scripts(compose: &mut Value, service: &str, scripts: &[(&str, &str)]) {
    for (name, text) in scripts {
        compose["configs"][name] = json!({"content": text});
    }
    let service = &mut compose["services"][service];
    let mount = |(name, _): &(&str, _)| json!({"source": name, "target": format!("/skep/{name}")});
    service["configs"] = scripts.iter().map(mount).collect();
    service["entrypoint"] = json!(["sh", format!("/skep/{}", scripts[0].0)]);
    service["user"] = "0".into();
    // The temporary files can contain variables of services, and the unlock key.
    service["volumes"] =
        json!(["/var/run/docker.sock:/var/run/docker.sock", {"type": "tmpfs", "target": "/tmp"}]);
    service["deploy"]["placement"] = json!({"constraints": ["node.role==manager"]});
}

/// Loads a Compose file whose values are all literal. Errors name the `table` of the cluster file.
pub(crate) fn load_stack(
    stack: &str,
    table: &str,
    compose: &Value,
    secrets: &BTreeMap<String, String>,
) -> Result<Project, ClusterError> {
    let files = [ComposeFile { name: table.into(), text: compose.to_string().replace('$', "$$") }];
    let mut project = Project::load(stack, &files, Path::new("/"), secrets)?;
    // The scripts must also work while the overlay networks do not.
    project.networks.clear();
    for service in &mut project.services {
        service.spec["TaskTemplate"]["Networks"] = json!([]);
    }
    Ok(project)
}
