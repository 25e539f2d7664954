//! The registry of a cluster, on one of its machines. `localhost:PORT` is the same registry for this host and for all
//! engines of the cluster. For an image without a registry in its name, engines query it before Docker Hub.

pub use skep_access::store::record::Registry;
pub use skep_deploy::images::push::push;
#[expect(deprecated, reason = "programs for earlier versions use it")]
pub use skep_lifecycle::machines::registry::{RegistryRequest, Wanted, choose, list};

pub use crate::change::direct::{create_registry as create, remove_registry as remove};
