//! Images of an engine: list, export, import, pull and push.
//!
//! Source: Docker Engine API 1.41 to 1.45, `Image`; `/images/get` and `/images/load`.

use std::time::Duration;

use hyper::Method;
pub use hyper::body::Bytes;
use serde::Deserialize;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

pub use crate::pieces::Pieces;
use crate::{Engine, EngineError, EngineStream, info::EngineInfo};

/// Default deadline of requests that read or delete the files of images. The engine responds when it has finished,
/// which takes minutes with many layers or a slow disk.
const IMAGES_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Where an engine keeps its images. It does not see those in the other store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ImageStore {
    /// The engine's own, with a storage driver such as `overlay2`.
    Classic,
    /// The default of new installations since Engine 29.
    Containerd,
}

/// An image in an engine's list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageSummary {
    /// `sha256:` and 64 hexadecimal digits: the digest of its configuration, or of its manifest where the
    /// engine keeps images in containerd's store. The same image in two engines: see [`Content`].
    pub id: String,
    /// `nginx:1.26`; empty or `<none>:<none>` for an image without a name.
    #[serde(deserialize_with = "or_empty")]
    pub repo_tags: Vec<String>,
    /// Bytes.
    pub size: u64,
}

/// An engine's details of an image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Image {
    /// As in [`ImageSummary::id`].
    pub id: String,
    #[serde(deserialize_with = "or_empty")]
    pub repo_tags: Vec<String>,
    /// Go's name: `amd64`, `arm64`.
    pub architecture: String,
    pub os: String,
    /// Bytes.
    pub size: u64,
    #[serde(rename = "RootFS")]
    pub root_fs: RootFs,
}

/// An engine's answer about an image.
#[derive(Deserialize)]
struct ImageResponse {
    #[serde(flatten)]
    image: Image,
    #[serde(rename = "Config", default)]
    config: Value,
}

impl ImageResponse {
    fn with_content(self) -> (Image, Content) {
        let Self { image, config } = self;
        let content = Content::new(&image.architecture, image.root_fs.layers.clone(), &config);
        (image, content)
    }
}

/// Identifies an image's content across engines with different image stores, where its IDs differ.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Content {
    architecture: String,
    layers: Vec<String>,
    config: Vec<(&'static str, Value)>,
}

impl Content {
    /// Calculates it from an image's architecture, the digests of its layers' content, and its
    /// `Config`, as returned by an engine or stored in the image.
    pub fn new(architecture: &str, layers: Vec<String>, config: &Value) -> Self {
        // Only fields of the OCI and Docker image specifications, because engines add others.
        const KEYS: [&str; 12] = [
            "Cmd",
            "Entrypoint",
            "Env",
            "ExposedPorts",
            "Healthcheck",
            "Labels",
            "OnBuild",
            "Shell",
            "StopSignal",
            "User",
            "Volumes",
            "WorkingDir",
        ];
        // Some versions omit empty values, others do not.
        let is_empty = |value: &Value| match value {
            Value::Null => true,
            Value::String(text) => text.is_empty(),
            Value::Array(list) => list.is_empty(),
            Value::Object(map) => map.is_empty(),
            _ => false,
        };
        let pairs = KEYS.into_iter().map(|key| (key, config[key].clone()));
        let config = pairs.filter(|(_, value)| !is_empty(value)).collect();
        Self { architecture: architecture.to_owned(), layers, config }
    }

    /// A text that is equal for equal contents.
    pub fn to_canonical_json(&self) -> String {
        let mut all = serde_json::json!([self.architecture, self.layers, self.config]);
        all.sort_all_objects();
        all.to_string()
    }
}

/// The layers of an image's file system.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RootFs {
    /// The digests of the uncompressed layers, from the bottom: `sha256:…`.
    #[serde(deserialize_with = "or_empty")]
    pub layers: Vec<String>,
}

/// Engines send `null` for an empty list.
fn or_empty<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

impl Engine {
    /// As [`Engine::info`], with the engine's image store.
    ///
    /// # Errors
    /// As [`Engine::get_json`].
    pub async fn info_with_store(
        &self,
        cancel: &CancellationToken,
    ) -> Result<(EngineInfo, ImageStore), EngineError> {
        #[derive(Deserialize)]
        struct InfoResponse {
            #[serde(flatten)]
            info: EngineInfo,
            #[serde(rename = "DriverStatus", default)]
            status: Option<Vec<Vec<String>>>,
        }
        let InfoResponse { info, status } = self.get_json("/info", &[], cancel).await?;
        let is_containerd =
            status.iter().flatten().flatten().any(|value| value == "io.containerd.snapshotter.v1");
        Ok((info, if is_containerd { ImageStore::Containerd } else { ImageStore::Classic }))
    }

    /// All images, without intermediate layers.
    ///
    /// # Errors
    /// As [`Engine::get_json`].
    pub async fn images(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Vec<ImageSummary>, EngineError> {
        self.get_json("/images/json", &[], cancel).await
    }

    /// The image with this tag or ID; `None` if it does not exist.
    ///
    /// # Errors
    /// As [`Engine::get_json`].
    pub async fn image(
        &self,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<Option<Image>, EngineError> {
        Ok(self.image_with_content(name, cancel).await?.map(|(image, _)| image))
    }

    /// The same, with what identifies the image in every engine.
    ///
    /// # Errors
    /// As [`Engine::get_json`].
    pub async fn image_with_content(
        &self,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<Option<(Image, Content)>, EngineError> {
        match self.get_json::<ImageResponse>(&format!("/images/{name}/json"), &[], cancel).await {
            Ok(image) => Ok(Some(image.with_content())),
            Err(error) if error.api().is_some_and(|(status, _)| status == 404) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Exports an image with its name, in the format of `docker save`.
    ///
    /// # Errors
    /// As [`Engine::get_stream`].
    pub async fn save_image(
        &self,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<EngineStream, EngineError> {
        // The engine writes the whole archive to its disk first.
        let engine = self.with_default_deadline(IMAGES_TIMEOUT);
        engine.get_stream("/images/get", &[("names", name)], cancel).await
    }

    /// Loads the images of an archive with their names, which may move from other images. There is
    /// no deadline: the caller sets one.
    ///
    /// # Errors
    /// As [`Engine::post_json`]; [`EngineError::Api`] also for errors that the engine reports
    /// within its response.
    pub async fn load_images(
        &self,
        archive: Pieces,
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        const PATH: &str = "/images/load";
        let query = [("quiet", "1")];
        let answer = self
            .send_stream(Method::POST, PATH, &query, "application/x-tar", archive, cancel)
            .await?;
        check_response(&format!("POST {PATH}"), find_error(&answer).or(find_unpack_error(&answer)))
    }

    /// Builds an image with the engine's classic builder, from a tar archive of its context. `options` are the query of
    /// the API's `POST /build`. There is no deadline.
    ///
    /// # Errors
    /// As [`Engine::load_images`].
    pub async fn build_image(
        &self,
        context: Pieces,
        options: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        let answer = self
            .send_stream(Method::POST, "/build", options, "application/x-tar", context, cancel)
            .await?;
        check_response("POST /build", find_error(&answer)).map_err(|mut error| {
            // The error only names the step that failed.
            if let EngineError::Api { message, .. } = &mut error {
                let events = serde_json::Deserializer::from_slice(&answer)
                    .into_iter::<Value>()
                    .map_while(Result::ok);
                let output: String =
                    events.filter_map(|one| one["stream"].as_str().map(str::to_owned)).collect();
                let lines: Vec<_> = output.lines().collect();
                *message =
                    format!("{message}\n{}", lines[lines.len().saturating_sub(20)..].join("\n"));
            }
            error
        })
    }

    /// Unpacks a tar archive in an existing directory of a container. There is no deadline.
    ///
    /// # Errors
    /// As [`Engine::post_json`].
    pub async fn copy_to_container(
        &self,
        container: &str,
        directory: &str,
        archive: Pieces,
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        let (path, query) = (
            format!("/containers/{container}/archive"),
            [("path", directory), ("noOverwriteDirNonDir", "1")],
        );
        self.send_stream(Method::PUT, &path, &query, "application/x-tar", archive, cancel)
            .await
            .map(drop)
    }

    /// Pushes an image to the registry in its name, with the credentials of
    /// [`Engine::with_registry_auth`]. There is no deadline: the caller sets one.
    ///
    /// # Errors
    /// As [`Engine::load_images`].
    pub async fn push_image(
        &self,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        let (repository, tag) = split_tag(name);
        // The engine requires the header, even without credentials.
        let engine = match self.has_registry_auth() {
            true => self.clone(),
            false => self.with_registry_auth(&"e30=".into()),
        };
        engine.transfer(&format!("/images/{repository}/push"), &[("tag", tag)], cancel).await
    }

    /// Pulls an image from the registry in its name, or from Docker Hub or its mirrors. Otherwise
    /// as [`Engine::push_image`].
    ///
    /// # Errors
    /// As [`Engine::load_images`].
    pub async fn pull_image(
        &self,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        // In this request, the digest is part of the name.
        let (repository, tag) = if name.contains('@') { (name, "") } else { split_tag(name) };
        let query = [("fromImage", repository), ("tag", tag)];
        self.transfer("/images/create", &query, cancel).await
    }

    async fn transfer(
        &self,
        path: &str,
        query: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        let nothing = Box::pin(futures_util::stream::empty());
        let answer = self
            .send_stream(Method::POST, path, query, "application/json", nothing, cancel)
            .await?;
        check_response(&format!("POST {path}"), find_error(&answer))
    }

    /// Removes a name from an image, and the image with its last name, unless a container uses it.
    /// Returns whether the name existed.
    ///
    /// # Errors
    /// As [`Engine::delete`]: a container uses the image, and `force` is not set.
    pub async fn remove_image(
        &self,
        name: &str,
        force: bool,
        cancel: &CancellationToken,
    ) -> Result<bool, EngineError> {
        let query: &[_] = if force { &[("force", "1")] } else { &[] };
        let engine = self.with_default_deadline(IMAGES_TIMEOUT);
        match engine.delete(&format!("/images/{name}"), query, cancel).await {
            Err(error) if error.api().is_some_and(|(status, _)| status == 404) => Ok(false),
            removed => removed.map(|()| true),
        }
    }

    /// Removes unused images: those without a name, or `all`. Returns the reclaimed bytes.
    ///
    /// # Errors
    /// As [`Engine::post_json`].
    pub async fn prune_images(
        &self,
        all: bool,
        cancel: &CancellationToken,
    ) -> Result<u64, EngineError> {
        let filters = format!(r#"{{"dangling":["{}"]}}"#, !all);
        let query = [("filters", filters.as_str())];
        let engine = self.with_default_deadline(IMAGES_TIMEOUT);
        let answer = engine.post_json("/images/prune", &query, &(), cancel).await?;
        Ok(answer["SpaceReclaimed"].as_u64().unwrap_or(0))
    }

    /// The disk usage of all images in bytes. Shared layers count once.
    ///
    /// # Errors
    /// As [`Engine::get_json`].
    pub async fn size_of_images(&self, cancel: &CancellationToken) -> Result<u64, EngineError> {
        let engine = self.with_default_deadline(IMAGES_TIMEOUT);
        let usage: Value = engine.get_json("/system/df", &[("type", "image")], cancel).await?;
        // The first field is used before API 1.52, the second from then on.
        let sizes = [&usage["LayersSize"], &usage["ImageUsage"]["TotalSize"]];
        Ok(sizes.into_iter().find_map(Value::as_u64).unwrap_or(0))
    }

    /// Adds the name `repository:tag` to an image, and removes it from any other.
    ///
    /// # Errors
    /// As [`Engine::post_json`].
    pub async fn tag_image(
        &self,
        id: &str,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        let (repository, tag) = split_tag(name);
        let query = [("repo", repository), ("tag", tag)];
        self.post_json(&format!("/images/{id}/tag"), &query, &(), cancel).await.map(drop)
    }
}

/// A name's repository and tag.
fn split_tag(name: &str) -> (&str, &str) {
    match name.rsplit_once(':') {
        // Distinguishes a registry's port from a tag.
        Some((repository, tag)) if !tag.contains('/') => (repository, tag),
        _ => (name, "latest"),
    }
}

/// Converts the error within a response of several lines.
fn check_response(request: &str, error: Option<String>) -> Result<(), EngineError> {
    match error {
        None => Ok(()),
        Some(message) => {
            Err(EngineError::Api { request: request.to_owned(), status: 500, message })
        }
    }
}

/// The error in a response of `{"stream": …}` and `{"errorDetail": {"message": …}}` lines, if there
/// is one. The older field `error` is deprecated since API 1.48.
fn find_error(answer: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct ResponseLine {
        error_detail: Option<ErrorDetail>,
        error: Option<String>,
    }
    #[derive(Deserialize)]
    struct ErrorDetail {
        message: Option<String>,
    }
    let lines = serde_json::Deserializer::from_slice(answer).into_iter::<ResponseLine>();
    let error = |line: ResponseLine| {
        let message = line.error_detail.map(|detail| detail.message.unwrap_or_default());
        message.filter(|message| !message.is_empty()).or(line.error)
    };
    lines.map_while(Result::ok).find_map(error)
}

/// containerd's store reports a failure to unpack a loaded image as ordinary output (moby, `LoadImage`).
fn find_unpack_error(answer: &[u8]) -> Option<String> {
    let lines = serde_json::Deserializer::from_slice(answer).into_iter::<Value>();
    lines.map_while(Result::ok).find_map(|line| {
        let (_, reason) =
            line["stream"].as_str()?.strip_prefix("Error unpacking ")?.split_once(": ")?;
        Some(format!("cannot unpack the image: {}", reason.trim_end()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_in_the_middle_of_an_answer_is_found() {
        let fine = b"{\"stream\":\"Loaded image: nginx:1.26\\n\"}\r\n";
        assert_eq!(find_error(fine), None);
        let bad = b"{\"status\":\"Loading layer\"}\n{\"errorDetail\":{\"message\":\"no space\"},\"error\":\"no space\"}\n";
        assert_eq!(find_error(bad).as_deref(), Some("no space"));
        let new = b"{\"errorDetail\":{\"message\":\"no space\"}}\n";
        assert_eq!(find_error(new).as_deref(), Some("no space"));
        assert_eq!(find_error(b"{\"error\":\"no space\"}\n").as_deref(), Some("no space"));
        assert_eq!(find_error(b""), None);
    }

    #[test]
    fn an_image_is_the_same_in_another_store() {
        let content =
            |text: &str| serde_json::from_str::<ImageResponse>(text).unwrap().with_content().1;
        let old = content(
            r#"{"Id": "sha256:a", "Architecture": "amd64", "RootFS": {"Layers": ["sha256:l"]},
            "Config": {"Hostname": "", "Image": "sha256:x", "Cmd": ["sh"], "Env": null, "User": ""}}"#,
        );
        let new = content(
            r#"{"Id": "sha256:b", "Architecture": "amd64", "RootFS": {"Layers": ["sha256:l"]},
            "Config": {"Cmd": ["sh"]}}"#,
        );
        assert_eq!(old, new);
        for (one, other) in [("amd64", "arm64"), ("sha256:l", "sha256:m"), ("\"sh\"", "\"ls\"")] {
            let text = r#"{"Architecture": "amd64", "RootFS": {"Layers": ["sha256:l"]}, "Config": {"Cmd": ["sh"]}}"#;
            assert_ne!(content(&text.replace(one, other)), new);
        }
    }

    #[test]
    fn an_image_without_a_name_is_read() {
        let image: ImageSummary =
            serde_json::from_str(r#"{"Id":"sha256:a","RepoTags":null,"Size":3}"#).unwrap();
        assert!(image.repo_tags.is_empty());
    }
}
