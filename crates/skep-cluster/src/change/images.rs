//! Changes of the images on machines. Each results in an answer for every selected machine.

use std::future::ready;

use secrecy::SecretString;
use skep_access::connect::answers::{Answer, Scope};
use skep_deploy::images::{ImageSource, LoadedImage};

use super::planned::Change;
use crate::{executor::Executor, operation::Operation};

fn change_machines<T: 'static>(
    scope: Scope<'_>,
    force: bool,
    operation: Operation,
) -> Change<'_, T> {
    let executor = Executor::of_cluster(scope.cluster, scope.context).with_force(force);
    Change::new(executor, move || ready(scope.meant().map(|_| vec![operation.clone().into()])))
}

/// Loads images onto the machines that lack them: see [`load`](crate::images::load).
pub fn load_images<'a>(
    scope: Scope<'a>,
    sources: &[ImageSource],
) -> Change<'a, Vec<Answer<Vec<LoadedImage>>>> {
    change_machines(
        scope,
        false,
        Operation::LoadImages { machines: scope.machines.to_vec(), sources: sources.to_vec() },
    )
}

/// Pulls an image. `credentials` are encoded as for the header `X-Registry-Auth`.
pub fn pull_image<'a>(
    scope: Scope<'a>,
    image: &str,
    credentials: SecretString,
) -> Change<'a, Vec<Answer<()>>> {
    let machines = scope.machines.to_vec();
    let image = image.to_owned();
    change_machines(scope, false, Operation::PullImage { machines, image, credentials })
}

/// Removes an image; with `force` also one with other names or stopped containers. Answers whether a machine had it.
pub fn remove_image<'a>(
    scope: Scope<'a>,
    image: &str,
    force: bool,
) -> Change<'a, Vec<Answer<bool>>> {
    change_machines(
        scope,
        force,
        Operation::RemoveImage { machines: scope.machines.to_vec(), image: image.to_owned() },
    )
}

/// Removes unused images: see [`prune`](crate::images::prune()).
pub fn prune_images(scope: Scope<'_>, all: bool) -> Change<'_, Vec<Answer<u64>>> {
    change_machines(scope, false, Operation::PruneImages { machines: scope.machines.to_vec(), all })
}
