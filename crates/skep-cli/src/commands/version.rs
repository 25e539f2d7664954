//! `skep version`: versions of skep and the engine.

use std::env::consts::{ARCH, OS};

use serde_json::{Value, json};
use skep_cluster::connect::find::everything;
use skep_engine::{ApiVersion, version::MAXIMUM};
use skep_template::Type;

use super::{hand_on, print_text};
use crate::{
    args::format::InspectFormat,
    context::Context,
    failure::{Exit, Failure},
    screens::{go_types, version},
};

pub(super) async fn run(context: &Context, format: &InspectFormat) -> Result<(), Failure> {
    // As docker does: without an answer, print the client's part, then fail.
    let (server, answered) = match server_versions(context).await {
        Ok(server) => (server, Ok(())),
        Err(failure) => (None, Err(failure)),
    };
    let (api, server) = server.unwrap_or((MAXIMUM, Value::Null));
    let versions = json!({
        "Client": {
            "Version": env!("CARGO_PKG_VERSION"),
            "ApiVersion": api.to_string(),
            "DefaultAPIVersion": MAXIMUM.to_string(),
            "Os": OS,
            // Go's name for the platform.
            "Arch": match ARCH {
                "x86_64" => "amd64",
                "aarch64" => "arm64",
                other => other,
            },
            "Context": "default",
        },
        "Server": server,
    });
    let printed = match format {
        InspectFormat::Line => {
            print_text(&(skep_template::escape_json(&versions.to_string()) + "\n"))
        }
        InspectFormat::Each(template) => {
            let text = template.render(&versions, Type::Struct(&go_types::VERSIONS));
            let text = text.map_err(|error| Failure::failed(error.to_string()));
            text.and_then(|text| hand_on(&(text + "\n")))
        }
        InspectFormat::Indented | InspectFormat::Pretty => {
            print_text(&version::format_versions(&versions))
        }
    };
    // A template may fail because of the missing answer, which is the cause then.
    answered.and(printed)
}

/// The API version in use and the versions of a manager's engine; `None` without a cluster.
async fn server_versions(context: &Context) -> Result<Option<(ApiVersion, Value)>, Failure> {
    if !has_engine(context)? {
        return Ok(None);
    }
    let engine = context.manager().await?;
    let version = engine.get_json("/version", &[], &context.cancel).await;
    let version = version.map_err(|error| Failure::of(Exit::Failed, &error))?;
    Ok(Some((engine.api_version(), version)))
}

/// Whether a manager can be queried. Without a cluster, only skep's version is shown.
fn has_engine(context: &Context) -> Result<bool, Failure> {
    let global = &context.global;
    if global.engine.is_some() || global.name.is_some() {
        return Ok(true);
    }
    let everything = everything(&context.home()?)?;
    Ok(!everything.clusters.is_empty() || !everything.damaged.is_empty())
}
