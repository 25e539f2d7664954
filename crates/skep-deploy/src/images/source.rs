//! The sources of images: the host's engine, or a file.

use std::path::{Path, PathBuf};

use skep_access::{ClusterError, Home, connect::hosts::Uplink, error::image::ImageError};
use skep_context::Context;
use skep_engine::{
    Engine,
    image::{Content, Image},
};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use super::{
    archive::Archive,
    download::Download,
    format::Blob,
    input::{self, Input, STDIN},
    layers::{Layer, as_saved},
    names::familiar_name,
};

/// The extensions of archives.
const ENDS: [&str; 6] = [".tar", ".tar.gz", ".tgz", ".tar.xz", ".txz", ".tar.zst"];

/// A source of images.
#[derive(Debug, Clone)]
pub enum ImageSource {
    Host(Box<HostImage>),
    File(Archive),
}

/// An image of the host's engine.
#[derive(Debug, Clone)]
pub struct HostImage {
    pub(super) engine: Engine,
    /// The requested name with its tag, or the ID if that was requested.
    pub(super) name: String,
    image: Image,
    content: Content,
    /// The export, once it has been fetched from an existing host.
    download: OnceCell<Option<Download>>,
}

impl HostImage {
    /// Returns the compressed export if the engine is on an existing host. It is fetched once.
    pub(super) async fn download(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Option<&Download>, ImageError> {
        let Some(uplink) = self.engine.find_resource::<Uplink>() else { return Ok(None) };
        let fetch = || Download::fetch(uplink, &self.name, cancel);
        Ok(self.download.get_or_try_init(fetch).await?.as_ref())
    }
}

/// An image of a source, as a machine should have it.
pub(super) struct DesiredImage<'a> {
    pub(super) id: &'a str,
    pub(super) names: Vec<&'a str>,
    pub(super) architecture: &'a str,
    pub(super) content: &'a Content,
}

impl DesiredImage<'_> {
    pub(super) fn label(&self) -> String {
        self.names.first().map_or_else(|| self.id.to_owned(), |name| (*name).to_owned())
    }
}

impl ImageSource {
    pub(super) fn wanted(&self) -> Vec<DesiredImage<'_>> {
        match self {
            ImageSource::Host(host) => {
                let HostImage { name, image, content, .. } = host.as_ref();
                let named = image.repo_tags.iter().any(|tag| tag == name);
                let names = if named { vec![name.as_str()] } else { Vec::new() };
                vec![DesiredImage {
                    id: &image.id,
                    names,
                    architecture: &image.architecture,
                    content,
                }]
            }
            ImageSource::File(archive) => {
                let images = archive.images().iter().zip(&archive.contents);
                let wanted = images.map(|(image, content)| DesiredImage {
                    id: &image.id,
                    names: image.names.iter().map(String::as_str).collect(),
                    architecture: &image.architecture,
                    content,
                });
                wanted.collect()
            }
        }
    }

    /// Returns the names of its images.
    pub fn names(&self) -> Vec<String> {
        self.wanted().iter().map(DesiredImage::label).collect()
    }

    pub(super) fn label(&self) -> String {
        self.wanted().iter().map(DesiredImage::label).collect::<Vec<_>>().join(", ")
    }

    /// Returns the IDs of each image's layers, from the bottom up.
    pub(super) fn images(&self) -> Vec<Vec<&str>> {
        match self {
            ImageSource::Host(host) => {
                vec![host.image.root_fs.layers.iter().map(String::as_str).collect()]
            }
            ImageSource::File(archive) => {
                let ids = archive.images().iter().map(|image| &image.layers);
                ids.map(|layers| layers.iter().map(|layer| layer.id.as_str()).collect()).collect()
            }
        }
    }

    /// Returns the layers with their possible paths in the sent archive.
    pub(super) fn layers(&self) -> Vec<Layer> {
        match self {
            ImageSource::Host(host) => as_saved(&host.image.root_fs.layers),
            ImageSource::File(archive) => {
                archive.images().iter().flat_map(|image| image.layers.clone()).collect()
            }
        }
    }

    /// Returns the file of the layer with this ID, if it is compressed and no index describes it.
    pub(super) fn find_compressed(&self, id: &str) -> Option<&Blob> {
        match self {
            ImageSource::Host(_) => None,
            ImageSource::File(archive) => archive.compressed.get(id),
        }
    }

    /// Returns the progress of a transfer while the source has not delivered its first bytes.
    pub(super) fn describe_export(&self) -> &'static str {
        match self {
            ImageSource::Host(host) if host.engine.find_resource::<Uplink>().is_some() => {
                "downloading from the host that has it"
            }
            ImageSource::Host(_) => "exporting",
            ImageSource::File(_) => "reading",
        }
    }

    /// Returns the number of bytes to send; an estimate for an image of the host's engine.
    pub(super) fn size(&self) -> u64 {
        match self {
            ImageSource::Host(host) => host.image.size,
            ImageSource::File(archive) => archive.sent(),
        }
    }
}

/// Opens the sources that texts name: a file if it exists or has the extension of an archive, an
/// archive on standard input for `-`, and otherwise an image of the host's engine. Sends nothing.
///
/// # Errors
/// [`ClusterError::Image`] with the source that cannot be used, and the reason;
/// [`ClusterError::Engine`].
pub async fn open(
    home: &Home,
    texts: &[String],
    context: Context<'_>,
) -> Result<Vec<ImageSource>, ClusterError> {
    let cancel = context.cancel;
    let mut host = None;
    let mut sources = Vec::new();
    for text in texts {
        let is_file = ENDS.iter().any(|end| text.ends_with(end))
            || text == STDIN
            || Path::new(text).is_file();
        if is_file {
            sources.push(ImageSource::File(open_file(home, text.into(), context).await?));
            continue;
        }
        let engine = match &host {
            Some(engine) => engine,
            None => host.insert(host_engine(home, cancel).await?),
        };
        sources.push(ImageSource::Host(Box::new(find_host_image(engine, text, cancel).await?)));
    }
    Ok(sources)
}

async fn open_file(
    home: &Home,
    path: PathBuf,
    context: Context<'_>,
) -> Result<Archive, ClusterError> {
    let input = Input::open(&path).map_err(ImageError::from)?;
    let shown =
        input.flows().then(|| context.events.step(input::display_name(&path).display(), "reading"));
    let directory = home.layout().root().to_owned();
    let reading = tokio::task::spawn_blocking(move || input.read(&path, &directory));
    let read = tokio::select! {
        biased;
        // A pipe may never end.
        () = context.cancel.cancelled() => Err(ImageError::Cancelled),
        read = reading => match read {
            Ok(read) => read.map_err(ImageError::from),
            Err(error) => Err(error.into()),
        },
    };
    let read = read.map_err(ClusterError::from);
    match shown {
        Some(step) => step.end_with(read),
        None => read,
    }
}

pub(crate) async fn host_engine(
    home: &Home,
    cancel: &CancellationToken,
) -> Result<Engine, ClusterError> {
    Ok(Box::pin(home.engine().connect(cancel)).await?)
}

/// Returns the engine's image that `text` names.
pub(crate) async fn find_host_image(
    engine: &Engine,
    text: &str,
    cancel: &CancellationToken,
) -> Result<HostImage, ClusterError> {
    // The text becomes part of a request's path.
    let legal = |c: char| c.is_ascii_alphanumeric() || "._-/:@".contains(c);
    if text.is_empty() || !text.chars().all(legal) || text.contains("..") {
        return Err(ImageError::NoName { text: text.into() }.into());
    }
    let found = engine.image_with_content(text, cancel).await?;
    let (image, content) = found.ok_or_else(|| ImageError::NotFound { image: text.into() })?;
    if !image.os.is_empty() && image.os != "linux" {
        return Err(ImageError::System { image: text.into(), os: image.os }.into());
    }
    // Without a tag, an engine would return all images of that name.
    let tagged = text.rsplit('/').next().is_some_and(|last| last.contains(':'));
    let named = familiar_name(&if tagged { text.to_owned() } else { format!("{text}:latest") });
    let name = if image.repo_tags.contains(&named) { named } else { image.id.clone() };
    Ok(HostImage { engine: engine.clone(), name, image, content, download: OnceCell::new() })
}
