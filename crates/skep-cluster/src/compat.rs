//! Earlier names of public items. Nothing else uses them.

#![expect(deprecated, reason = "they use each other")]

use skep_deploy::rollout::StackChange;

use crate::{operation::Step, planner::Plan};

/// Formerly at the root of the crate.
pub(crate) mod modules {
    pub use skep_access::engine_options;

    pub use super::{desired, find, up};
    pub use crate::{
        images::registry,
        machines::{dissolve, power, standby as rest},
    };
    pub use skep_access::{
        certificates::{lifetimes, trust},
        connect::{answers, environment, forward, published, reach},
        drivers as choice,
        state::{problems as ailment, status, survey},
        store::{home, record},
    };
    pub use skep_lifecycle::{
        machines::{adopt, down, unfinished},
        snapshots::{clones, guest_systems},
    };
}

/// Formerly with the recovery of records.
pub mod find {
    pub use skep_access::{connect::find::*, rebuild::rebuild};
}

/// Formerly in `file`.
pub(crate) mod file {
    /// Initial settings of a swarm.
    #[deprecated(note = "use `InitialSettings`")]
    pub type Founding = skep_spec::file::InitialSettings;
}

/// Formerly the request for a cluster.
pub mod desired {
    use std::collections::BTreeSet;

    use ipnet::Ipv4Net;
    use serde_json::{Map, Value};
    use skep_machine::{DriverKind, DriverOptions, qemu};
    use skep_model::{MachineName, Mount, Port, Role, Size};
    use skep_pki::CaCertificate;

    use super::file::Founding;
    use skep_access::ClusterRecord;
    pub use skep_access::error::conflict::Conflict;
    use skep_spec::{
        Certificates, ClusterSpec, Nodes,
        file::{Engine, Node, Settings},
    };

    /// A request for a cluster.
    #[derive(Debug, Clone, Default)]
    #[deprecated(note = "use `ClusterSpec`")]
    pub struct Desired {
        pub driver: Option<DriverKind>,
        pub qemu: qemu::Options,
        pub managers: Option<usize>,
        pub workers: Option<usize>,
        pub subnet: Option<Ipv4Net>,
        pub ca_certificates: Vec<CaCertificate>,
        pub size: Size,
        pub publish: Vec<Port>,
        pub mounts: Vec<Mount>,
        pub founding: Founding,
        pub named: Vec<Named>,
        pub replace_swarm: bool,
        pub remove_failed: bool,
    }

    /// A machine that is requested by name.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[deprecated(note = "use `file::Node`")]
    pub struct Named {
        pub name: MachineName,
        pub role: Role,
        pub size: Size,
        pub mounts: Vec<Mount>,
        pub engine: Map<String, Value>,
    }

    impl Desired {
        /// As [`ClusterSpec::apply_to`].
        ///
        /// # Errors
        /// As [`ClusterSpec::apply_to`].
        pub fn apply_to(
            &self,
            record: &mut ClusterRecord,
            made: &BTreeSet<MachineName>,
        ) -> Result<(), Conflict> {
            ClusterSpec::from(self).apply_to(record, made)
        }

        /// As [`ClusterSpec::driver_options`].
        pub fn driver_options(&self, kind: DriverKind) -> DriverOptions {
            ClusterSpec::from(self).driver_options(kind)
        }
    }

    impl From<&Named> for Node {
        fn from(named: &Named) -> Self {
            Self {
                size: named.size,
                mounts: Some(named.mounts.clone()),
                engine: Some(Engine(named.engine.clone())),
                ..Self::new(named.name.clone(), named.role)
            }
        }
    }

    impl From<&Desired> for ClusterSpec {
        fn from(desired: &Desired) -> Self {
            let Founding { pools, subnet_size, data_path_port } = desired.founding.clone();
            let nodes = match &desired.named[..] {
                [] => Nodes::Count { managers: desired.managers, workers: desired.workers },
                named => Nodes::Including(named.iter().map(Node::from).collect()),
            };
            let mut spec = Self::default();
            spec.driver = desired.driver;
            spec.qemu = desired.qemu.clone();
            spec.subnet = desired.subnet;
            spec.nodes = nodes;
            spec.size = desired.size;
            spec.mounts = desired.mounts.clone();
            spec.publish = desired.publish.clone();
            spec.certificates = Certificates::Including(desired.ca_certificates.clone());
            spec.swarm = Settings {
                address_pool: pools,
                subnet_size,
                data_path_port,
                ..Settings::default()
            };
            spec.replace_swarm = desired.replace_swarm;
            spec.remove_failed = desired.remove_failed;
            spec
        }
    }
}

/// Formerly the module of `up`.
pub mod up {
    #[doc(hidden)]
    #[deprecated]
    pub use crate::execute::Doubt;
    pub use crate::execute::{Report, SwarmConflict, up};
}

/// Formerly in `plan`.
pub(crate) mod plan {
    #[doc(hidden)]
    #[deprecated]
    pub use crate::execute::look_at_hosts;
    pub use crate::{
        execute::{apply, check_hosts},
        state::{Health, Machine, Script},
    };

    use std::{
        collections::{BTreeMap, BTreeSet},
        path::PathBuf,
    };

    use skep_context::Context;
    use skep_machine::{DriverKind, qemu};
    use skep_model::{ClusterName, MachineName, Port};
    use skep_pki::CaCertificate;
    use skep_service::stack::Project;

    use super::desired::Desired;
    use crate::planner::{Plan, preview};
    use skep_access::{ClusterError, Home};
    use skep_spec::{
        Certificates, ClusterSpec, Nodes,
        file::{Node, Settings},
    };

    /// The state of a cluster. No function has taken or returned it.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    #[deprecated(note = "use `state::ClusterState`")]
    pub struct State {
        pub is_given_up: bool,
        pub driver: Option<DriverKind>,
        pub machines: BTreeMap<MachineName, Machine>,
        pub publish: BTreeSet<Port>,
        pub certificates: Option<BTreeMap<String, String>>,
        pub settings: Settings,
        pub registry: Option<bool>,
    }

    /// A cluster as its file describes it.
    #[derive(Debug, Clone, Default)]
    #[deprecated(note = "use `ClusterSpec`")]
    pub struct Wanted {
        pub of_file: Option<ClusterName>,
        pub driver: Option<DriverKind>,
        pub subnet: Option<ipnet::Ipv4Net>,
        pub nodes: Vec<Node>,
        pub publish: Vec<Port>,
        pub certificates: Option<Vec<CaCertificate>>,
        pub settings: Settings,
        pub qemu: qemu::Options,
        pub registry: Option<bool>,
        pub images: Vec<String>,
        pub stacks: Vec<Project>,
        pub scripts: BTreeMap<PathBuf, Vec<u8>>,
        pub replace_swarm: bool,
        pub remove_failed: bool,
    }

    impl From<&Wanted> for ClusterSpec {
        fn from(wanted: &Wanted) -> Self {
            let certificates = wanted.certificates.clone();
            let mut spec = Self::default();
            spec.driver = wanted.driver;
            spec.qemu = wanted.qemu.clone();
            spec.subnet = wanted.subnet;
            spec.nodes = Nodes::Exactly(wanted.nodes.clone());
            spec.publish = wanted.publish.clone();
            spec.certificates =
                certificates.map_or_else(Certificates::default, Certificates::Exactly);
            spec.swarm = wanted.settings.clone();
            spec.registry = wanted.registry;
            spec.images = wanted.images.clone();
            spec.stacks = Some(wanted.stacks.clone());
            spec.scripts = wanted.scripts.clone();
            spec.of_file = wanted.of_file.clone();
            spec.replace_swarm = wanted.replace_swarm;
            spec.remove_failed = wanted.remove_failed;
            spec
        }
    }

    /// As [`preview`], for a cluster without a file.
    ///
    /// # Errors
    /// As [`preview`].
    #[deprecated(note = "use `preview`")]
    pub async fn plan_up(
        home: &Home,
        name: &ClusterName,
        desired: &Desired,
        registry: bool,
        context: Context<'_>,
    ) -> Result<Plan, ClusterError> {
        let mut spec = ClusterSpec::from(desired);
        spec.registry = registry.then_some(true);
        let preview = preview(home, name, &spec, context).await?;
        preview.warnings.into_iter().for_each(|warning| context.events.warn("", warning));
        Ok(preview.plan)
    }

    /// Whether a new cluster can be created; [`preview`] checks that as well.
    ///
    /// # Errors
    /// As [`preview`].
    #[deprecated(note = "use `preview`")]
    pub async fn can_make(
        home: &Home,
        name: &ClusterName,
        wanted: &Wanted,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        preview(home, name, wanted, context).await.map(drop)
    }
}

impl Plan {
    /// Returns all steps.
    #[deprecated(note = "all steps do: use `steps`")]
    pub fn changes(&self) -> impl Iterator<Item = &Step> {
        self.steps.iter()
    }

    /// Returns the names of the services that the plan updates, from the texts of the steps.
    #[deprecated(note = "use `Preview::updates`")]
    pub fn updated_services(&self) -> Vec<&str> {
        let changes = self.steps.iter().flat_map(|step| match step {
            Step::Stack { changes, .. } => &changes[..],
            _ => &[],
        });
        changes
            .filter_map(|change| change.strip_prefix("update service ")?.split(':').next())
            .collect()
    }

    /// As [`Preview::removes_services`](crate::plan::Preview::removes_services), from the texts of the steps.
    #[deprecated(note = "use `Preview::removes_services`")]
    pub fn removes_services(&self) -> bool {
        self.steps.iter().any(|step| match step {
            Step::Stack { changes, .. } => {
                changes.iter().any(|text| StackChange::parse(text).removes_service())
            }
            step => matches!(step, Step::RemoveStack { .. }),
        })
    }
}
