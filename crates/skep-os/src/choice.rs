//! Which guest system a host's machines get, and whether it has to be built.

use std::{path::Path, sync::Arc};

use skep_model::{Check, Events, Reason, Verdict};
use tokio_util::sync::CancellationToken;

use crate::{
    Builder, Entry, Import, OsError, Release, Source, SourceError,
    archive::Kind,
    builder::{EarlierDigests, Fallback},
    cache,
    import::{Digest, ImportError, Origin},
    paths::BuildPaths,
    prebuilt::Prebuilt,
    preflight,
    source::{self, DEBIAN_SUITE, Distribution},
};

/// What users know the checks as.
const WHAT: &str = "guest system";

impl Builder {
    /// The builder for a host whose packages come from `source`. It prefers the newest guest system in `cache`, if this
    /// program has defined it, wherever that was built; then `prebuilt`, and builds one if both are missing. The guest
    /// system of an earlier release is used if it was imported, or if this host cannot get another.
    ///
    /// # Errors
    /// [`OsError::Source`]: no guest system runs on this host's processors.
    pub fn of_host(
        cache: &Path,
        source: Result<Source, SourceError>,
        prebuilt: Option<Arc<Prebuilt>>,
    ) -> Result<Self, OsError> {
        let architecture = source::host_architecture()?;
        let debian = Release { distribution: Distribution::Debian, suite: DEBIAN_SUITE.to_owned() };
        let own = source.as_ref().ok().map(|source| source.release.clone());
        // One that cannot be read is reported when it is used.
        let entries = cache::list(cache).unwrap_or_default();
        let newest = newest_release(cache, &entries, &architecture);
        let release = newest.or_else(|| prebuilt.is_some().then(|| debian.clone())).or(own);
        let release = release.unwrap_or_else(|| debian.clone());
        // Releases come with this one only.
        let prebuilt = prebuilt.filter(|_| release == debian);
        let foreign = |release, otherwise| {
            let source = Source { release, architecture, mirrors: Vec::new() };
            let mut builder = Self::new(cache, source);
            builder.otherwise = otherwise;
            builder
        };
        let mut builder = match source {
            Ok(source) if source.release == release => Self::new(cache, source),
            Ok(source) => foreign(release, Fallback::Other(Self::new(cache, source).into())),
            Err(error) => foreign(release, Fallback::Unsupported(error.into())),
        };
        builder.prebuilt = prebuilt;
        builder.earlier = EarlierDigests {
            rootfs: builder.find_earlier(Kind::Container, &builder.digest, &entries),
            vm: builder.find_earlier(Kind::Vm, &builder.current_vm_digest(), &entries),
        };
        Ok(builder)
    }

    /// The digest of the guest system of an earlier release that replaces the missing one, `current`.
    fn find_earlier(&self, kind: Kind, current: &str, entries: &[Entry]) -> Option<String> {
        let of_kind = entries.iter().filter_map(|entry| match (kind, entry) {
            (Kind::Container, Entry::Whole(image)) => Some((image.built, &image.digest)),
            (Kind::Vm, Entry::Vm(image)) => Some((image.built, &image.digest)),
            _ => None,
        });
        let found: Vec<_> = of_kind.collect();
        if found.iter().any(|(_, digest)| *digest == current) {
            return None;
        }
        let is_imported =
            |digest: &str| BuildPaths::new(&self.cache, digest).import_mark().exists();
        let cannot_build = || match self.otherwise {
            Fallback::Unsupported(_) => true,
            _ => preflight::check_installed(&self.mmdebstrap, &self.path).verdict == Verdict::Fail,
        };
        let has_no_other = || self.archive(kind).is_none() && cannot_build();
        let usable = found.into_iter().filter(|(_, digest)| is_imported(digest) || has_no_other());
        usable.max().map(|(_, digest)| digest.clone())
    }

    /// Brings the release's root file system into the cache. Returns whether there was one.
    pub(crate) async fn take_rootfs(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<bool, OsError> {
        self.import_prebuilt(Kind::Container, events, cancel).await
    }

    /// The same for virtual machines.
    pub(crate) async fn take_vm(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<bool, OsError> {
        self.import_prebuilt(Kind::Vm, events, cancel).await
    }

    pub(crate) async fn import_prebuilt(
        &self,
        kind: Kind,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<bool, OsError> {
        let Some((digest, origin, prebuilt)) = self.archive(kind) else { return Ok(false) };
        let import = Import::new(&self.cache, origin)
            .with_digest(Some(digest))
            .with_network(prebuilt.network.clone())
            .with_netrc(prebuilt.netrc.clone());
        match Box::pin(import.take(events, cancel)).await {
            Ok(_) => Ok(true),
            Err(ImportError::Cancelled) => Err(OsError::Cancelled),
            Err(error) if matches!(self.otherwise, Fallback::Unsupported(_)) => {
                Err(OsError::Prebuilt(Box::new(error)))
            }
            Err(error) => {
                events.warn("", Reason::of(&error));
                events.warn("", "the prebuilt guest system is unavailable, so one is built");
                Ok(false)
            }
        }
    }

    /// The release's archive for this host, unless it is known to be missing.
    fn archive(&self, kind: Kind) -> Option<(Digest, Origin, &Prebuilt)> {
        let prebuilt = self.prebuilt.as_deref()?;
        let (digest, origin) = prebuilt.find(&kind.file_name(std::env::consts::ARCH))?;
        let origin = origin.parse().ok()?;
        let exists = !matches!(&origin, Origin::File(path) if !path.is_file());
        exists.then_some((digest.parse().ok()?, origin, prebuilt))
    }

    /// The check of a host that takes the release's root file system.
    pub(crate) fn check_rootfs(&self) -> Option<Check> {
        self.check_archive(Kind::Container)
    }

    /// The same for virtual machines.
    pub(crate) fn check_vm(&self) -> Option<Check> {
        self.check_archive(Kind::Vm)
    }

    pub(crate) fn check_archive(&self, kind: Kind) -> Option<Check> {
        let (_, origin, _) = self.archive(kind)?;
        Some(Check::pass(WHAT, format!("prebuilt, from {origin}")))
    }
}

/// The release of the newest guest system in the cache that this program has defined.
fn newest_release(cache: &Path, entries: &[Entry], architecture: &str) -> Option<Release> {
    let defined = entries.iter().filter_map(|entry| {
        let (release, built) = match entry {
            Entry::Whole(image) => (&image.release, image.built),
            Entry::Vm(image) => (&image.release, image.built),
            Entry::Iso(image) => (&image.release, image.built),
            _ => return None,
        };
        let release = Release::parse(release)?;
        let (architecture, mirrors) = (architecture.to_owned(), Vec::new());
        let source = Source { release: release.clone(), architecture, mirrors };
        let builder = Builder::new(cache, source);
        let digest = entry.digest();
        let defined = [builder.digest().to_owned(), builder.vm_digest(), builder.iso_digest()];
        defined.iter().any(|one| one == digest).then_some((built, release))
    });
    defined.max_by_key(|(built, _)| *built).map(|(_, release)| release)
}
