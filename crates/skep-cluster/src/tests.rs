//! A store with the fake driver, for the tests of several modules.

mod certificates;
mod guards;
mod machines;

use std::{sync::Arc, time::Duration};

use skep_access::{Cluster, ClusterError, Home, Settings};
use skep_context::Context;
use skep_machine::{DriverKind, fake::FakeDriver};
use skep_model::{ClusterName, Events};
use skep_spec::{ClusterSpec, Nodes};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::execute::{Report, up};

pub(crate) struct Bench {
    _directory: TempDir,
    pub(crate) driver: Arc<FakeDriver>,
    pub(crate) home: Home,
    pub(crate) name: ClusterName,
    pub(crate) events: Events,
    pub(crate) cancel: CancellationToken,
}

impl Bench {
    /// An empty store.
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let driver = Arc::new(FakeDriver::new());
        let home = Home::open(Settings::of_test(directory.path())).unwrap();
        Self {
            _directory: directory,
            home: home.with_provider(driver.clone()),
            driver,
            name: "demo".parse().unwrap(),
            events: Events::none(),
            cancel: CancellationToken::new(),
        }
    }

    /// The same store for a command that is not cancelled.
    pub(crate) fn again(self) -> Self {
        Self { cancel: CancellationToken::new(), ..self }
    }

    pub(crate) fn context(&self) -> Context<'_> {
        Context::new(&self.events, &self.cancel)
    }

    pub(crate) fn cluster(&self) -> Cluster {
        Cluster::open(&self.home, &self.name).unwrap()
    }

    /// Machines of the fake driver have no SSH server, so `up` gets as far as waiting for one.
    pub(crate) async fn up(&self, spec: &ClusterSpec) -> Result<Report, ClusterError> {
        up(&self.home, &self.name, spec, self.context().within(Duration::ZERO)).await
    }
}

/// A manager and a worker in containers.
pub(crate) fn pair() -> ClusterSpec {
    let mut spec = ClusterSpec::default();
    spec.driver = Some(DriverKind::Container);
    spec.nodes = Nodes::Count { managers: None, workers: Some(1) };
    spec
}
