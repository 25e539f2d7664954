//! The driver `container`, with this host's engine.

use std::{path::Path, sync::Arc};

use libtest_mimic::Trial;
use skep_machine::{MachineId, Provider, container::ContainerDriver};
use skep_model::ClusterName;
use skep_os::{Builder, Source};
use skep_store::Resource;
use skep_tests::{evidence, host, lab};

use crate::{
    Needs,
    bench::{Bench, SharedNames, World},
    trials,
};

const SOCKET: &str = "/var/run/docker.sock";

pub(crate) fn terms() -> impl Iterator<Item = Trial> {
    let abilities =
        &[Needs::World, Needs::SharedNames, Needs::Guests, Needs::Unplugging, Needs::Engines];
    trials("container", abilities, |name| {
        let host = Host { own: format!("{name}-own"), other: format!("{name}-other") };
        Bench::new(name, driver(&host.own)).with_world(host.clone()).with_names(host)
    })
}

/// A driver for the store with this ID.
fn driver(store: &str) -> Arc<dyn Provider> {
    let guests = || Ok(Builder::new(lab::guest_systems(), Source::detect(Path::new("/"))?));
    Arc::new(ContainerDriver::new("/", Ok(SOCKET.into()), store, Box::new(guests)))
}

/// This host's docker CLI, and the IDs of two test stores.
#[derive(Debug, Clone)]
struct Host {
    own: String,
    other: String,
}

/// The ID of a machine's container.
fn container(id: &MachineId) -> String {
    let label = format!("label=skep.machine={}", id.machine);
    let cluster = format!("label=skep.cluster={}", id.cluster);
    let found = host::docker(["ps", "-aq", "--filter", &label, "--filter", &cluster]);
    let container = found.succeeds().text().to_owned();
    assert!(!container.is_empty(), "{id} has no container");
    container
}

impl World for Host {
    fn lose(&self, id: &MachineId) {
        host::docker(["rm", "--force", &container(id)]).succeeds();
    }

    fn cut_power(&self, id: &MachineId) {
        host::docker(["kill", &container(id)]).succeeds();
    }

    fn unplug(&self, id: &MachineId) {
        let network = format!("skep-{}", id.cluster);
        host::docker(["network", "disconnect", "--force", &network, &container(id)]).succeeds();
    }

    fn remove_network(&self, cluster: &ClusterName) {
        host::docker(["network", "rm", &format!("skep-{cluster}")]).succeeds();
    }

    fn logs(&self) -> Option<evidence::Source> {
        Some(evidence::Source::Containers(format!("skep={}", self.own)))
    }

    fn clear(&self) {
        for store in [&self.own, &self.other] {
            host::remove_labelled(&format!("skep={store}"));
        }
    }
}

impl SharedNames for Host {
    fn plant(&self, resource: &Resource) {
        let name = &*resource.name;
        match &*resource.kind {
            "container" => {
                // Any image works, because the container is never started.
                let images = host::docker(["images", "--quiet"]).succeeds();
                host::docker(["create", "--name", name, images.lines()[0], "true"]).succeeds()
            }
            "network" => host::docker(["network", "create", name]).succeeds(),
            kind => host::docker([kind, "create", name]).succeeds(),
        };
    }

    fn has(&self, resource: &Resource) -> bool {
        host::has(&resource.kind, &resource.name)
    }

    fn uproot(&self, resource: &Resource) {
        host::remove(&resource.kind, &resource.name);
    }

    fn stranger(&self) -> Arc<dyn Provider> {
        driver(&self.other)
    }
}
