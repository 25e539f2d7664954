//! Images on the machines' engines without a registry: from the host's engine or an archive, read once, and sent in
//! parallel to all machines that lack them.
//!
//! Only a few pieces are in memory at a time: the slowest local machine sets the pace, and existing hosts read a compressed
//! temporary file. A machine that fails, or accepts no data for too long, is skipped, and the others continue.

pub mod archive;
mod delivery;
mod distribute;
mod download;
mod format;
mod found;
mod input;
mod layers;
mod listing;
mod meter;
mod names;
mod oci_index;
mod program;
mod prune;
mod pullable;
pub mod push;
mod reading;
mod recipient;
mod refusals;
mod services;
mod source;
mod spool;
mod tar_filter;
mod transfer;
mod upload;

use std::collections::HashMap;

use futures_util::future::join_all;
use secrecy::SecretString;
pub use skep_access::error::image::ImageError;
use skep_access::{
    ClusterError,
    connect::answers::{Answer, Scope},
    error::with_causes,
    store::locks,
};
use skep_engine::{
    Engine, EngineError,
    image::{ImageStore, ImageSummary},
};
use skep_model::MachineName;
use tokio_util::sync::CancellationToken;

pub(crate) use self::{
    found::FoundImage,
    names::{can_run, is_same as is_same_architecture},
    prune::list_needed_images,
    pullable::{find_puller, is_in_registry, spread_private_images},
    transfer::connect_to_host,
};
pub use self::{
    listing::{list, list_with_keys},
    program::of_program,
    prune::prune,
    pullable::check_pullable,
    refusals::{check_name, check_prune, check_removal},
    services::{
        ImageCopy, check_pulls_for_drain, copy_for_services, copy_image, plan_copies_for_drain,
        plan_copies_for_services,
    },
    source::{HostImage, ImageSource, open},
    transfer::{ImageTransfer, prefer_later_builds},
};
use self::{
    names::is_same,
    source::{DesiredImage, find_host_image},
};
pub use crate::digests::short_digest;

/// The result for an image on a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImageOutcome {
    Loaded,
    /// The image existed, and got a missing name.
    Named,
    Present,
}

impl ImageOutcome {
    /// Returns the result as a word.
    pub fn as_str(self) -> &'static str {
        match self {
            ImageOutcome::Loaded => "loaded",
            ImageOutcome::Named => "named",
            ImageOutcome::Present => "present",
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `ImageOutcome`")]
pub type Outcome = ImageOutcome;

#[doc(hidden)]
#[deprecated(note = "use `ImageSource`")]
pub type Source = ImageSource;

/// An image on a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadedImage {
    /// Its first name, or its ID if it has none.
    pub image: String,
    pub id: String,
    pub outcome: ImageOutcome,
}

struct Node {
    engine: Engine,
    images: Vec<ImageSummary>,
    architecture: String,
    store: ImageStore,
    /// The IDs of the source images that it has, with their IDs here.
    ids: HashMap<String, String>,
}

impl Node {
    async fn inspect(
        engine: Engine,
        sources: &[ImageSource],
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let (images, (info, store)) =
            tokio::try_join!(engine.images(cancel), engine.info_with_store(cancel))?;
        let architecture = info.architecture;
        let ids = HashMap::new();
        let mut node = Node { engine, images, architecture, store, ids };
        node.recognize(sources, cancel).await?;
        Ok(node)
    }

    /// Finds the images of `sources` that the engine has. IDs are only equal in stores of the same kind. In other
    /// stores, an image is recognized by its name and its content.
    async fn recognize(
        &mut self,
        sources: &[ImageSource],
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        for wanted in sources.iter().flat_map(ImageSource::wanted) {
            // In containerd's store, an image without a name may be what an interrupted load has left.
            let is_usable = |image: &&ImageSummary| {
                self.store == ImageStore::Classic
                    || wanted.names.is_empty()
                    || image.repo_tags.iter().any(|name| name != "<none>:<none>")
            };
            let id = match self.images.iter().filter(is_usable).find(|image| image.id == wanted.id)
            {
                Some(image) => Some(image.id.clone()),
                None => self.same_content(&wanted, cancel).await?,
            };
            self.ids.extend(id.map(|id| (wanted.id.to_owned(), id)));
        }
        Ok(())
    }

    async fn same_content(
        &self,
        wanted: &DesiredImage<'_>,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, EngineError> {
        let is_named = |image: &&ImageSummary| {
            image.repo_tags.iter().any(|name| wanted.names.contains(&name.as_str()))
        };
        for image in self.images.iter().filter(is_named) {
            let found = self.engine.image_with_content(&image.id, cancel).await?;
            if found.is_some_and(|(_, content)| content == *wanted.content) {
                return Ok(Some(image.id.clone()));
            }
        }
        Ok(None)
    }

    fn has(&self, wanted: &DesiredImage<'_>) -> bool {
        self.ids.contains_key(wanted.id)
    }

    /// Returns the images of `sources` that are missing here, or lack a name.
    fn list_lacking(&self, sources: &[ImageSource]) -> Vec<String> {
        let wanted = sources.iter().flat_map(ImageSource::wanted);
        wanted
            .filter(|one| !self.has(one) || !self.unnamed(one).is_empty())
            .map(|one| one.label())
            .collect()
    }

    /// Returns the names that the image lacks here.
    fn unnamed<'w>(&self, wanted: &DesiredImage<'w>) -> Vec<&'w str> {
        let id = self.ids.get(wanted.id);
        let own = self.images.iter().filter(|image| Some(&image.id) == id);
        let names: Vec<_> = own.flat_map(|image| &image.repo_tags).collect();
        wanted.names.iter().copied().filter(|name| !names.iter().any(|own| own == name)).collect()
    }
}

/// Returns the images of `sources` that each responding machine lacks, by name.
///
/// # Errors
/// [`ClusterError::NoMachine`].
pub async fn lacking(
    scope: Scope<'_>,
    sources: &[ImageSource],
) -> Result<Vec<(MachineName, Vec<String>)>, ClusterError> {
    let lacks = |(name, node): (MachineName, Result<Node, ClusterError>)| {
        Some((name, node.ok()?.list_lacking(sources)))
    };
    Ok(inspect_engines(scope, sources).await?.into_iter().filter_map(lacks).collect())
}

/// Returns the images that [`load`] would send or name on each machine, or its refusal.
pub async fn check_load(
    scope: Scope<'_>,
    sources: &[ImageSource],
) -> Result<Vec<Answer<Vec<String>>>, ClusterError> {
    let sources = &Box::pin(prefer_later_builds(scope, sources)).await?.0;
    let mut answers = Vec::new();
    for (machine, node) in inspect_engines(scope, sources).await? {
        if let Ok(node) = &node {
            check_architecture(sources, &machine, node)?;
        }
        answers.push(Answer { machine, result: node.map(|node| node.list_lacking(sources)) });
    }
    Ok(answers)
}

/// Pulls an image on the selected machines. `credentials` are a value of `X-Registry-Auth`.
pub async fn pull(
    scope: Scope<'_>,
    image: &str,
    credentials: &SecretString,
) -> Result<Vec<Answer<()>>, ClusterError> {
    let cancel = scope.context.cancel;
    let pull = |engine: Engine| async move {
        engine.with_registry_auth(credentials).pull_image(image, cancel).await
    };
    scope.on_engines(&format!("pulling {image}"), pull).await
}

/// Removes an image, and answers whether each machine had it.
pub async fn remove(
    scope: Scope<'_>,
    image: &str,
    force: bool,
) -> Result<Vec<Answer<bool>>, ClusterError> {
    let remove = |engine: Engine| async move {
        engine.remove_image(image, force, scope.context.cancel).await
    };
    scope.on_engines(&format!("removing {image}"), remove).await
}

/// Loads the images of `sources` onto the selected machines that lack them. Meanwhile, no other command can stop
/// or remove these machines. A machine's later build of the same name is loaded instead of this host's image.
///
/// # Errors
/// [`ClusterError::NoMachine`]; [`ClusterError::Image`] if an image is for another processor architecture, before
/// anything is sent. The errors of single machines are in their answers, for example if another command is stopping it.
pub async fn load(
    scope: Scope<'_>,
    sources: &[ImageSource],
) -> Result<Vec<Answer<Vec<LoadedImage>>>, ClusterError> {
    let (sources, warnings) = Box::pin(prefer_later_builds(scope, sources)).await?;
    for text in warnings {
        scope.context.events.warn("", text);
    }
    send_images(scope, &sources, true).await
}

/// As [`load`]. Only with `keeps_machines`, other commands cannot stop them: the caller itself may hold their locks.
async fn send_images(
    scope: Scope<'_>,
    sources: &[ImageSource],
    keeps_machines: bool,
) -> Result<Vec<Answer<Vec<LoadedImage>>>, ClusterError> {
    let mut machines = Vec::new();
    let mut locks = Vec::new();
    let home = scope.cluster.home();
    let cluster = &scope.cluster.record().name;
    for (name, node) in inspect_engines(scope, sources).await? {
        // After the response, because the lock of a deleted machine would leave its file behind.
        let node = node.and_then(|node| {
            locks.extend(
                keeps_machines.then(|| locks::keep_machine(home, cluster, &name)).transpose()?,
            );
            Ok(node)
        });
        if let Ok(node) = &node {
            check_architecture(sources, &name, node)?;
        }
        machines.push((name, node, Vec::new()));
    }
    // Smaller images may still fit.
    let mut too_large: HashMap<MachineName, Vec<&ImageSource>> = HashMap::new();
    for (place, source) in sources.iter().enumerate() {
        let lacking = machines.iter().filter_map(|(name, node, _)| {
            let node = node.as_ref().ok()?;
            let lacks = source.wanted().iter().any(|wanted| !node.has(wanted));
            lacks.then_some((name, node))
        });
        let lacking: Vec<_> = lacking.collect();
        let mut brought = delivery::deliver(source, &lacking, scope.context).await.into_iter();
        let lacking: Vec<_> = lacking.into_iter().map(|(name, _)| name.clone()).collect();
        for (name, node, puts) in &mut machines {
            let Ok(there) = node else { continue };
            let loaded = lacking.contains(name);
            let done = match loaded {
                true => brought.next().unwrap_or(Err(ClusterError::Cancelled)),
                false => Ok(()),
            };
            let named = match done {
                Ok(()) => tag_and_report(scope, name, there, source, loaded).await,
                Err(error) => Err(error),
            };
            // The next images may share layers with this one. Without the list, those are sent again.
            if loaded
                && named.is_ok()
                && place + 1 < sources.len()
                && let Ok(images) = there.engine.images(scope.context.cancel).await
            {
                there.images = images;
            }
            match named {
                Ok(done) => puts.extend(done),
                Err(error) if with_causes(&error).contains("no space left on device") => {
                    too_large.entry(name.clone()).or_default().push(source);
                }
                Err(error) => *node = Err(error),
            }
        }
    }
    let mut answers = Vec::new();
    for (machine, node, puts) in machines {
        let result = match (node, too_large.get(&machine)) {
            (Ok(_), Some(sources)) => {
                Err(explain_full_disk(scope, &machine, sources, &puts).await.into())
            }
            (node, _) => node.map(|_| puts),
        };
        answers.push(Answer { machine, result });
    }
    Ok(answers)
}

async fn explain_full_disk(
    Scope { cluster, context, .. }: Scope<'_>,
    machine: &MachineName,
    sources: &[&ImageSource],
    puts: &[LoadedImage],
) -> ImageError {
    // The error is complete without the free space.
    let vitals = async {
        let guest = cluster.guest(cluster.machine(machine.as_str()).ok()?, context.cancel).await;
        guest.ok()?.vitals(context.cancel).await.ok()
    };
    ImageError::NoSpace {
        images: sources.iter().map(|source| (source.label(), source.size())).collect(),
        free: vitals.await.map(|vitals| vitals.free),
        loaded: puts.iter().map(|put| put.image.clone()).collect(),
    }
}

/// Adds missing names to existing images, and returns the result for each image.
async fn tag_and_report(
    scope: Scope<'_>,
    machine: &MachineName,
    node: &Node,
    source: &ImageSource,
    loaded: bool,
) -> Result<Vec<LoadedImage>, ClusterError> {
    let mut puts = Vec::new();
    for wanted in source.wanted() {
        let unnamed = node.unnamed(&wanted);
        let outcome = match (loaded, unnamed.is_empty()) {
            (true, _) => ImageOutcome::Loaded,
            (false, true) => ImageOutcome::Present,
            (false, false) => ImageOutcome::Named,
        };
        if outcome == ImageOutcome::Named {
            let step = scope.context.events.step(machine, format!("naming {}", wanted.label()));
            for name in unnamed {
                let id = node.ids.get(wanted.id).map_or(wanted.id, String::as_str);
                node.engine.tag_image(id, name, scope.context.cancel).await?;
            }
            step.done();
        }
        puts.push(LoadedImage { image: wanted.label(), id: wanted.id.to_owned(), outcome });
    }
    Ok(puts)
}

fn check_architecture(
    sources: &[ImageSource],
    machine: &MachineName,
    node: &Node,
) -> Result<(), ImageError> {
    for wanted in sources.iter().flat_map(ImageSource::wanted) {
        if !is_same(wanted.architecture, &node.architecture) {
            return Err(ImageError::Architecture {
                image: wanted.label(),
                architecture: wanted.architecture.to_owned(),
                machine: machine.clone(),
                own: node.architecture.clone(),
            });
        }
    }
    Ok(())
}

/// Returns the selected machines with their engines, and which images of `sources` each has.
async fn inspect_engines(
    scope: Scope<'_>,
    sources: &[ImageSource],
) -> Result<Vec<(MachineName, Result<Node, ClusterError>)>, ClusterError> {
    let each = scope.meant()?.into_iter().map(|machine| async move {
        let node = async {
            let engine = scope.cluster.engine(machine, scope.context.cancel).await?;
            Node::inspect(engine, sources, scope.context.cancel).await
        };
        (machine.name.clone(), node.await)
    });
    Ok(join_all(each).await)
}

/// Earlier name of [`LoadedImage`].
#[doc(hidden)]
#[deprecated(note = "use `LoadedImage`")]
pub type Put = LoadedImage;

#[cfg(test)]
mod tests;
