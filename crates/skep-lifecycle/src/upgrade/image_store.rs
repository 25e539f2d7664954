//! Refuses an engine that would not see the images of a machine.

use skep_access::{Cluster, ClusterError, MachineRecord};
use skep_engine::{Engine, image::ImageStore};
use skep_guest::Command;
use skep_machine::System;
use skep_model::EngineVersion;
use tokio_util::sync::CancellationToken;

/// The first engine that can use containerd's image store.
const FIRST_WITH_STORE: &str = "24";

/// The first engine that uses it without a setting.
const FIRST_BY_DEFAULT: &str = "29";

const FIND_SETTING: &str =
    r#"! grep -qs '"containerd-snapshotter" *: *true' /etc/docker/daemon.json || echo set"#;

fn is_before(version: EngineVersion, major: &str) -> bool {
    major.parse().is_ok_and(|major| version.major() < major)
}

/// Checks that the older engine `to` would use the store that `engine` uses. Newer engines keep it.
pub(super) async fn check_image_store(
    cluster: &Cluster,
    machine: &MachineRecord,
    engine: &Engine,
    to: EngineVersion,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    if engine.info_with_store(cancel).await?.1 != ImageStore::Containerd {
        return Ok(());
    }
    // skep's own guests select the store that has their images.
    let is_selected = machine.system() != System::Found || {
        let find = Command::script("reading the engine's settings", FIND_SETTING).as_root();
        !cluster.guest(machine, cancel).await?.run(&find, cancel).await?.stdout.is_empty()
    };
    let name = &machine.name;
    find_remedy(to, is_selected).map_or(Ok(()), |fix| {
        let text = format!(
            "Docker {to} would not see the images of {name}, which are in containerd's image store"
        );
        Err(ClusterError::refusal(text, fix))
    })
}

/// Returns what the user must do first, if the engine `to` would not use containerd's store.
fn find_remedy(to: EngineVersion, is_selected: bool) -> Option<&'static str> {
    if is_before(to, FIRST_WITH_STORE) {
        Some("choose Docker 24 or newer, or replace the machine")
    } else if is_before(to, FIRST_BY_DEFAULT) && !is_selected {
        Some(r#"add "features": {"containerd-snapshotter": true} to its /etc/docker/daemon.json"#)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_engine_needs_the_store_and_the_setting() {
        let remedy = |to: &str, is_selected| find_remedy(to.parse().unwrap(), is_selected);
        assert!(remedy("23.0.6", true).unwrap().contains("24 or newer"));
        assert!(remedy("28.5.2", false).unwrap().contains("daemon.json"));
        assert_eq!([remedy("24.0.0", true), remedy("29.0.0", false)], [None, None]);
    }
}
