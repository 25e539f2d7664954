//! Imports the guest system into the host's engine, once per definition. The image is found by its
//! tag, which contains the definition's digest.

use std::time::Duration;

use bollard::query_parameters::CreateImageOptions;
use futures_util::{StreamExt, TryStreamExt};
use skep_context::cancellable;
use skep_engine::image::ImageSummary;
use skep_os::Builder;
use tokio_util::sync::CancellationToken;

use super::{ContainerDriver, Socket, api::api_error};
use crate::{HostEngine, MachineError, Work, storage};

/// Timeout for an import.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

pub(super) fn image_tag(os: &Builder) -> String {
    skep_os::container::image_reference(os.digest())
}

pub(super) async fn is_present(driver: &ContainerDriver, os: &Builder) -> bool {
    match driver.client().await {
        Ok(docker) => docker.inspect_image(&image_tag(os)).await.is_ok(),
        Err(_) => false,
    }
}

/// The image of a guest system in an engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestImage {
    /// The first twelve digits of its definition's digest.
    pub digest: String,
    /// Bytes.
    pub size: u64,
}

impl HostEngine {
    /// Returns the images of guest systems, of all stores.
    ///
    /// # Errors
    /// [`MachineError::Shared`]: the engine does not answer.
    pub async fn list_guest_images(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Vec<GuestImage>, MachineError> {
        let all = async { self.connect(cancel).await?.images(cancel).await };
        let all = all.await.map_err(|source| MachineError::Shared {
            action: "list the images of the Docker Engine".into(),
            source,
        })?;
        let guest = |image: &ImageSummary| {
            let mut names = image.repo_tags.iter();
            let digest = names.find_map(|name| skep_os::container::digest_of_reference(name))?;
            Some(GuestImage { digest: digest.to_owned(), size: image.size })
        };
        Ok(all.iter().filter_map(guest).collect())
    }

    /// Removes the image of the guest system with this digest. Returns whether it existed.
    ///
    /// # Errors
    /// [`MachineError::Shared`]: the engine does not answer, or machines use the image.
    pub async fn remove_guest_image(
        &self,
        digest: &str,
        cancel: &CancellationToken,
    ) -> Result<bool, MachineError> {
        let image = skep_os::container::image_reference(digest);
        let remove =
            async { self.connect(cancel).await?.remove_image(&image, false, cancel).await };
        let action = format!("remove the image {image} from the Docker Engine");
        remove.await.map_err(|source| MachineError::Shared { action, source })
    }
}

/// [`HostEngine::list_guest_images`] for the engine at `socket`.
///
/// # Errors
/// Those of that method.
pub async fn images(
    socket: &Socket,
    cancel: &CancellationToken,
) -> Result<Vec<GuestImage>, MachineError> {
    HostEngine::new(socket.clone()).list_guest_images(cancel).await
}

/// [`HostEngine::remove_guest_image`] for the engine at `socket`.
///
/// # Errors
/// Those of that method.
pub async fn remove_image(
    socket: &Socket,
    digest: &str,
    cancel: &CancellationToken,
) -> Result<bool, MachineError> {
    HostEngine::new(socket.clone()).remove_guest_image(digest, cancel).await
}

/// Ensures that the engine has the image. Builds the guest system if necessary. A driver checks
/// this once, because the preparation of a cluster and all its new machines need the same image.
pub(super) async fn ensure(driver: &ContainerDriver, work: Work<'_>) -> Result<(), MachineError> {
    driver.image.get_or_try_init(|| build_and_import(driver, work)).await.copied()
}

async fn build_and_import(driver: &ContainerDriver, work: Work<'_>) -> Result<(), MachineError> {
    let os = (driver.os)()?;
    if is_present(driver, &os).await {
        return Ok(());
    }
    let image = os.ensure(work.context.events, work.context.cancel).await?;
    // Parallel imports would leave an untagged image behind.
    let lock_path = os.cache().join(format!("{}.import.lock", image.digest));
    let _lock = cancellable(work.context.cancel, async {
        Ok::<_, MachineError>(storage::lock(&lock_path, "").await?)
    })
    .await?;
    // On some hosts, another definition was built than the preferred one.
    let os = (driver.os)()?;
    if is_present(driver, &os).await {
        return Ok(());
    }
    let step = work.context.events.step("", "loading the guest system into the Docker Engine");
    let imported = cancellable(work.context.cancel, import_rootfs(driver, &image)).await;
    step.end_with(imported)
}

async fn import_rootfs(
    driver: &ContainerDriver,
    image: &skep_os::Image,
) -> Result<(), MachineError> {
    let action = || format!("load {} into the Docker Engine", image.rootfs.display());
    let shared = |source| MachineError::Shared { action: action(), source };
    let file = skep_read::open(&image.rootfs).map(tokio::fs::File::from_std).map_err(|source| {
        skep_store::StoreError::Io { action: "read", path: image.rootfs.clone(), source }
    })?;
    let body = tokio_util::io::ReaderStream::with_capacity(file, 1 << 20);
    let reference = skep_os::container::image_reference(&image.digest);
    let (repo, tag) = reference.rsplit_once(':').unwrap_or((&reference, "latest"));
    let options = CreateImageOptions {
        from_src: Some("-".into()),
        repo: Some(repo.into()),
        tag: Some(tag.into()),
        changes: vec![skep_os::container::image_changes(&image.digest)],
        ..Default::default()
    };
    // The response begins after the upload, which takes as long as the engine and the way to it need.
    let docker = driver.client().await.map_err(shared)?.clone().with_timeout(IMPORT_TIMEOUT);
    let body = bollard::body_try_stream(body.map_err(std::io::Error::other));
    let mut progress = std::pin::pin!(docker.create_image(Some(options), Some(body), None));
    while let Some(step) = progress.next().await {
        step.map_err(|error| shared(api_error("import the image")(error)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_context::Context;
    use skep_engine::fake::FakeEngine;
    use skep_model::Events;
    use skep_os::Source;

    use super::*;

    #[tokio::test]
    async fn the_engine_is_asked_once_for_a_clusters_machines() {
        let home = tempfile::tempdir().unwrap();
        let cache = home.path().join("os");
        let os = move || Ok(Builder::new(&cache, Source::detect(std::path::Path::new("/"))?));
        let image = format!("GET /images/{}/json", image_tag(&os().unwrap()));
        let fake =
            FakeEngine::start([(image.as_str(), vec![(200, json!({"Id": "sha256:a"}))])]).await;
        let socket = fake.engine.socket().to_owned();
        let driver = ContainerDriver::new("/", Ok(socket), "store", Box::new(os));
        let journal = skep_store::Journal::open(&home.path().join("journal")).unwrap();
        let (events, cancel) = (Events::none(), CancellationToken::new());
        let work = Work { journal: &journal, context: Context::new(&events, &cancel) };
        // For the network, and for each of two machines.
        let (first, second) = tokio::join!(ensure(&driver, work), ensure(&driver, work));
        first.and(second).unwrap();
        ensure(&driver, work).await.unwrap();
        let asked = fake.requests().into_iter().filter(|request| *request == image);
        assert_eq!(asked.count(), 1);
    }
}
