//! An archive of images, which is checked before any of it is sent.
//!
//! There are two layouts: that of `docker save` (`manifest.json`; Docker Image Specification v1.2),
//! and the OCI Image Layout v1.1 (`index.json`, `blobs/`). The classic store only loads the first, so a
//! `manifest.json` is appended to the second while it is sent.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, de::DeserializeOwned};
pub use skep_access::error::archive::{ArchiveError, ArchiveProblem};
use skep_access::error::archive::{LONGEST_HEADER, LONGEST_IN_ALL, MOST_ENTRIES, MOST_IMAGES};
use skep_engine::image::Content;

use super::{
    format::{Blob, Manifest, NAME_KEYS, write_tar},
    layers::{Layer, blob_path},
};
use crate::digests::content_digest;

/// The maximum size of a JSON file in an archive, in bytes.
const LONGEST: u64 = 8 << 20;

/// An archive of images.
#[derive(Debug, Clone)]
pub struct Archive {
    /// Its path, or `standard input`.
    pub(super) path: PathBuf,
    pub(super) file: Arc<File>,
    /// The number of bytes of the file that are sent.
    pub(super) length: u64,
    pub(super) tail: Vec<u8>,
    pub(super) images: Vec<ArchivedImage>,
    /// The part of each image that is the same in every engine.
    pub(super) contents: Vec<Content>,
    /// The compressed layers of an archive without `index.json`, by their IDs.
    pub(super) compressed: HashMap<String, Blob>,
}

/// An image in an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchivedImage {
    /// `sha256:` and the digest of its configuration: its ID without containerd's image store.
    pub id: String,
    /// Its names: `nginx:1.26`.
    pub names: Vec<String>,
    /// In Go's notation: `amd64`, `arm64`.
    pub architecture: String,
    /// From the bottom up.
    pub layers: Vec<Layer>,
}

#[derive(Deserialize)]
struct Configuration {
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    os: String,
    #[serde(default)]
    rootfs: RootFs,
    #[serde(default)]
    config: serde_json::Value,
}

#[derive(Default, Deserialize)]
struct RootFs {
    #[serde(default)]
    diff_ids: Vec<String>,
}

#[derive(Deserialize)]
struct Index {
    #[serde(default)]
    manifests: Vec<Descriptor>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    digest: String,
    #[serde(default)]
    media_type: String,
    #[serde(default)]
    platform: Option<Platform>,
    #[serde(default)]
    annotations: HashMap<String, String>,
}

/// A platform, which is part of a descriptor.
#[derive(Clone, Deserialize)]
struct Platform {
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    os: String,
}

#[derive(Deserialize)]
struct OciManifest {
    config: Descriptor,
    #[serde(default)]
    layers: Vec<Descriptor>,
}

impl Archive {
    /// Checks the archive in a file named `path`. Blocks while it reads the headers of all entries.
    ///
    /// # Errors
    /// [`ArchiveError`] if it is not a complete archive of images for Linux.
    pub(super) fn read(path: &Path, file: File) -> Result<Self, ArchiveError> {
        let wrong = |what| ArchiveError { path: path.to_owned(), what };
        let mut look = TarIndex::new(path, file)?;
        if look.entries.contains_key("manifest.json") {
            let manifests: Vec<Manifest> = look.json("manifest.json")?;
            let images = look.images(&manifests)?;
            let compressed = look.digest_compressed(&images);
            let compressed =
                compressed.map_err(|error| wrong(ArchiveProblem::Unreadable(error)))?;
            let length = look.length;
            return Ok(Archive { compressed, ..look.archive(length, Vec::new(), images) });
        }
        if !look.entries.contains_key("index.json") {
            return Err(wrong(ArchiveProblem::NoManifest));
        }
        let manifests = look.oci()?;
        let images = look.images(&manifests)?;
        let tail =
            archive_tail(&manifests).map_err(|error| wrong(ArchiveProblem::Unsendable(error)))?;
        let end = look.end;
        Ok(look.archive(end, tail, images))
    }

    /// Returns its images.
    pub fn images(&self) -> &[ArchivedImage] {
        &self.images
    }

    /// Returns the number of bytes that are sent.
    pub(super) fn sent(&self) -> u64 {
        self.length + self.tail.len() as u64
    }
}

/// A tar archive with the known positions of its entries.
struct TarIndex {
    path: PathBuf,
    file: File,
    /// The position and the size of each entry's content.
    entries: HashMap<String, (u64, u64)>,
    /// The end of the last entry.
    end: u64,
    length: u64,
    /// The number of bytes that may still be read.
    left: u64,
}

impl TarIndex {
    fn new(path: &Path, mut file: File) -> Result<Self, ArchiveError> {
        let wrong = |what| ArchiveError { path: path.to_owned(), what };
        let unread = |error| wrong(ArchiveProblem::Unreadable(error));
        let length = file.metadata().map_err(unread)?.len();
        if length == 0 {
            return Err(wrong(ArchiveProblem::Empty));
        }
        file.seek(SeekFrom::Start(0)).map_err(unread)?;
        let no_tar = |_| wrong(ArchiveProblem::NoTar);
        check_headers(&mut file, wrong)?;
        file.seek(SeekFrom::Start(0)).map_err(unread)?;
        let mut entries = HashMap::new();
        let mut end = 0;
        let mut tar = tar::Archive::new(&mut file);
        for entry in tar.entries_with_seek().map_err(no_tar)? {
            let entry = entry.map_err(no_tar)?;
            let position = entry.raw_file_position();
            let size = entry.size();
            end = size
                .checked_next_multiple_of(512)
                .and_then(|size| position.checked_add(size))
                .unwrap_or(u64::MAX);
            if end > length {
                return Err(wrong(ArchiveProblem::Truncated { length, end }));
            }
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            entries.insert(name.trim_start_matches("./").to_owned(), (position, size));
        }
        Ok(Self { path: path.into(), file, entries, end, length, left: LONGEST_IN_ALL })
    }

    /// Returns an archive of which `length` bytes are sent, followed by `tail`.
    fn archive(self, length: u64, tail: Vec<u8>, images: Vec<(ArchivedImage, Content)>) -> Archive {
        let (images, contents) = images.into_iter().unzip();
        let file = Arc::new(self.file);
        Archive {
            path: self.path,
            file,
            length,
            tail,
            images,
            contents,
            compressed: HashMap::new(),
        }
    }

    /// Returns the compressed layers by their IDs, unless an index has their digests.
    fn digest_compressed(
        &self,
        images: &[(ArchivedImage, Content)],
    ) -> io::Result<HashMap<String, Blob>> {
        let mut blobs = HashMap::new();
        if self.entries.contains_key("index.json") {
            return Ok(blobs);
        }
        for layer in images.iter().flat_map(|(image, _)| &image.layers) {
            if let Some(&(position, size)) = self.entries.get(&layer.path)
                && !blobs.contains_key(&layer.id)
                && let Some(blob) = Blob::of_compressed(&self.file, position, size)?
            {
                blobs.insert(layer.id.clone(), blob);
            }
        }
        Ok(blobs)
    }

    fn wrong(&self, what: ArchiveProblem) -> ArchiveError {
        ArchiveError { path: self.path.clone(), what }
    }

    fn bytes(&mut self, name: &str) -> Result<Vec<u8>, ArchiveError> {
        let Some(&(position, size)) = self.entries.get(name) else {
            return Err(self.wrong(ArchiveProblem::Missing { part: name.into() }));
        };
        if size > LONGEST {
            return Err(self.wrong(ArchiveProblem::LongPart { part: name.into(), size }));
        }
        let left = self.left.checked_sub(size);
        self.left = left.ok_or_else(|| self.wrong(ArchiveProblem::LongInAll))?;
        let read = self.file.seek(SeekFrom::Start(position));
        let read = read.and_then(|_| skep_read::to_end((&mut self.file).take(size), LONGEST));
        read.map_err(|error| self.wrong(ArchiveProblem::UnreadablePart(error.kind())))
    }

    fn json<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, ArchiveError> {
        let bytes = self.bytes(name)?;
        self.parse(name, &bytes)
    }

    fn parse<T: DeserializeOwned>(&self, name: &str, bytes: &[u8]) -> Result<T, ArchiveError> {
        let read = serde_json::from_slice(bytes);
        read.map_err(|_| self.wrong(ArchiveProblem::NoJson { part: name.into() }))
    }

    /// Returns the images of manifests, after checking that all their parts exist.
    fn images(
        &mut self,
        manifests: &[Manifest],
    ) -> Result<Vec<(ArchivedImage, Content)>, ArchiveError> {
        if manifests.len() > MOST_IMAGES {
            return Err(self.wrong(ArchiveProblem::ManyImages));
        }
        let mut images = Vec::new();
        for manifest in manifests {
            if let Some(layer) =
                manifest.layers.iter().find(|layer| !self.entries.contains_key(*layer))
            {
                return Err(
                    self.wrong(ArchiveProblem::Missing { part: format!("the layer {layer}") })
                );
            }
            let bytes = self.bytes(&manifest.config)?;
            let configuration: Configuration = self.parse(&manifest.config, &bytes)?;
            if !configuration.os.is_empty() && configuration.os != "linux" {
                return Err(self.wrong(ArchiveProblem::System { os: configuration.os }));
            }
            let Configuration { architecture, rootfs, config, .. } = configuration;
            let content = Content::new(&architecture, rootfs.diff_ids.clone(), &config);
            let layers = rootfs.diff_ids.into_iter().zip(&manifest.layers);
            let names = manifest.repo_tags.iter().flatten();
            let image = ArchivedImage {
                id: content_digest(&bytes),
                // podman writes `docker.io/library/nginx:1.26`.
                names: names.map(|name| super::names::familiar_name(name)).collect(),
                architecture,
                layers: layers.map(|(id, path)| Layer { id, path: path.clone() }).collect(),
            };
            images.push((image, content));
        }
        if images.is_empty() {
            return Err(self.wrong(ArchiveProblem::NoImage));
        }
        Ok(images)
    }

    /// Returns the images of an OCI layout: for several architectures, that of this processor.
    fn oci(&mut self) -> Result<Vec<Manifest>, ArchiveError> {
        let index: Index = self.json("index.json")?;
        if index.manifests.len() > MOST_IMAGES {
            return Err(self.wrong(ArchiveProblem::ManyImages));
        }
        let mut manifests = Vec::new();
        for mut entry in index.manifests {
            let names = annotated_names(&entry.annotations);
            if entry.media_type.contains("index") || entry.media_type.contains("manifest.list") {
                let nested: Index = self.json(&blob_path(&entry.digest))?;
                entry = choose_platform(nested.manifests)
                    .ok_or_else(|| self.wrong(ArchiveProblem::NoneForLinux))?;
            }
            let manifest: OciManifest = self.json(&blob_path(&entry.digest))?;
            manifests.push(Manifest {
                config: blob_path(&manifest.config.digest),
                repo_tags: Some(names),
                layers: manifest.layers.iter().map(|layer| blob_path(&layer.digest)).collect(),
            });
        }
        Ok(manifests)
    }
}

/// Checks the size of additional headers before the entries are read, because their whole
/// content is then kept in memory.
fn check_headers(
    file: &mut File,
    wrong: impl Fn(ArchiveProblem) -> ArchiveError,
) -> Result<(), ArchiveError> {
    let no_tar = |_| wrong(ArchiveProblem::NoTar);
    let mut tar = tar::Archive::new(file);
    for (count, entry) in tar.entries_with_seek().map_err(no_tar)?.raw(true).enumerate() {
        if count >= MOST_ENTRIES {
            return Err(wrong(ArchiveProblem::ManyFiles));
        }
        let entry = entry.map_err(no_tar)?;
        let kind = entry.header().entry_type();
        let size = entry.size();
        let is_header = kind.is_gnu_longname()
            || kind.is_gnu_longlink()
            || kind.is_pax_local_extensions()
            || kind.is_pax_global_extensions();
        if is_header && size > LONGEST_HEADER {
            return Err(wrong(ArchiveProblem::LongHeader { size }));
        }
    }
    Ok(())
}

/// Selects the platform of this host from an image's platforms, or else the first one for Linux.
fn choose_platform(manifests: Vec<Descriptor>) -> Option<Descriptor> {
    let platform = |one: &Descriptor| one.platform.as_ref().is_none_or(|of| of.os == "linux");
    let mut linux: Vec<_> = manifests.into_iter().filter(platform).collect();
    let own = linux.iter().position(|one| {
        let of = one.platform.as_ref();
        of.is_some_and(|of| super::names::is_same(&of.architecture, std::env::consts::ARCH))
    });
    match own {
        Some(place) => Some(linux.swap_remove(place)),
        None => linux.into_iter().next(),
    }
}

/// Returns an image's name from an index: the complete name that containerd writes, or else the
/// OCI's own annotation, unless that is only a tag.
fn annotated_names(annotations: &HashMap<String, String>) -> Vec<String> {
    let name =
        NAME_KEYS.iter().find_map(|key| annotations.get(*key)).filter(|name| name.contains(':'));
    name.map(|name| super::names::familiar_name(name)).into_iter().collect()
}

/// Returns a `manifest.json` with the end of a tar archive.
fn archive_tail(manifests: &[Manifest]) -> io::Result<Vec<u8>> {
    let manifest = |one: &Manifest| serde_json::json!({"Config": one.config, "RepoTags": one.repo_tags, "Layers": one.layers});
    let text = serde_json::Value::from_iter(manifests.iter().map(manifest)).to_string();
    write_tar(&[("manifest.json".into(), text)])
}

/// Earlier name of [`ArchiveProblem`].
#[doc(hidden)]
#[deprecated(note = "use `ArchiveProblem`")]
pub use self::ArchiveProblem as What;

#[cfg(test)]
mod tests;
