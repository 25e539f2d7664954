//! The image that each service of a plan gets.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{ExistingObjects, ResolveImage, new_obstacle, text_at};
use crate::{
    ServiceError,
    change::PREVIOUS_IMAGE_LABEL,
    spec::image,
    stack::{
        Stacks,
        fault::{Obstacle, StackError},
        project::Project,
        service::StackService,
    },
};

/// An image that the caller provides to the nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum LocalImage {
    /// The service runs `name`, regardless of registries. A rollback needs `previous`, if the service's current image is a
    /// name that moves.
    Built { name: String, previous: Option<String> },
    /// The same, unless a registry has the service's image.
    Loaded { name: String, previous: Option<String> },
    /// It is in a registry that is also asked with [`ResolveImage::Changed`].
    Pushed,
}

impl Stacks {
    /// The services' specs with their desired images.
    pub(super) async fn resolve_images(
        &self,
        project: &Project,
        found: &ExistingObjects,
        resolve: ResolveImage,
        obstacles: &mut Vec<Obstacle>,
        cancel: &CancellationToken,
    ) -> Result<(Vec<Value>, Vec<String>), StackError> {
        let known: BTreeMap<&str, &Value> =
            found.services.iter().map(|one| (text_at(one, "/Spec/Name"), one)).collect();
        // The service in the swarm, if it runs the image of the file. Its label does not tell,
        // because `service update --image` does not change it.
        let same = |wanted: &StackService| {
            let known = known.get(wanted.name.as_str()).copied()?;
            let image = text_at(known, "/Spec/TaskTemplate/ContainerSpec/Image");
            image::is_named(image, &wanted.image).then_some(known)
        };
        let is_looked_up =
            |wanted: &&StackService| match (resolve, self.local_images.get(&wanted.name)) {
                (ResolveImage::Never, _) | (_, Some(LocalImage::Built { .. })) => false,
                (ResolveImage::Always, _) | (_, Some(LocalImage::Pushed)) => true,
                (_, Some(LocalImage::Loaded { name, .. }))
                    if !image::is_named(name, &wanted.image) =>
                {
                    false
                }
                (ResolveImage::Changed, _) => same(wanted).is_none(),
            };
        // Each image once, however many services have it.
        let images: BTreeSet<String> = project
            .services
            .iter()
            .filter(is_looked_up)
            .map(|wanted| image::with_tag(&wanted.image))
            .collect();
        let looked_up = join_all(images.into_iter().map(async |image| {
            let mut spec = json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
            let warning =
                Box::pin(self.services_for(&spec, cancel)).await.pin(&mut spec, cancel).await;
            (image, warning.map(|warning| (spec, warning)))
        }));
        let mut by_image = BTreeMap::new();
        for (image, found) in looked_up.await {
            match found {
                Err(error) if !matches!(error, ServiceError::NoImage { .. }) => {
                    return Err(error.into());
                }
                found => by_image.insert(image, found),
            };
        }

        let (mut specs, mut warnings) = (Vec::new(), BTreeSet::new());
        for wanted in &project.services {
            let image = image::with_tag(&wanted.image);
            let (mut spec, same) = (wanted.spec.clone(), same(wanted));
            spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.as_str().into();
            let answer = by_image.get(&image).filter(|_| is_looked_up(&wanted));
            let local = match self.local_images.get(&wanted.name) {
                _ if matches!(answer, Some(Ok((_, None)))) => None,
                Some(
                    LocalImage::Built { name, previous } | LocalImage::Loaded { name, previous },
                ) => Some((name, previous.as_deref())),
                Some(LocalImage::Pushed) | None => None,
            };
            if let Some((name, previous)) = local {
                spec["TaskTemplate"]["ContainerSpec"]["Image"] = name.as_str().into();
                if let Some(previous) = previous {
                    spec["Labels"][PREVIOUS_IMAGE_LABEL] = previous.into();
                }
                specs.push(spec);
                continue;
            }
            match answer {
                None => same.into_iter().for_each(|known| copy_image(&mut spec, &known["Spec"])),
                Some(Ok((found, warning))) => {
                    warnings.extend(warning.clone());
                    // The known digest stays if the registry is unreachable.
                    match (warning, same) {
                        (Some(_), Some(known)) => copy_image(&mut spec, &known["Spec"]),
                        _ => copy_image(&mut spec, found),
                    }
                }
                Some(Err(error)) => obstacles.push(new_obstacle(
                    format!("{}: {error}", wanted.name),
                    "correct `image`; a private one needs a current `docker login`, and `registry-auth = true` in its \
                     stack of the cluster file, or --with-registry-auth",
                )),
            }
            specs.push(spec);
        }
        Ok((specs, warnings.into_iter().collect()))
    }
}

/// Takes the image, with its digest and platforms, from another `ServiceSpec`.
fn copy_image(spec: &mut Value, from: &Value) {
    let task = &from["TaskTemplate"];
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = task["ContainerSpec"]["Image"].clone();
    let platforms = &task["Placement"]["Platforms"];
    if !platforms.is_null() {
        spec["TaskTemplate"]["Placement"]["Platforms"] = platforms.clone();
    }
}
