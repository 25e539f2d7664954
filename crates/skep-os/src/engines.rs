//! Guest systems with another engine than their distribution's. Only the engine's packages differ.

mod packages;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use skep_model::{EngineVersion, Events, Reason};
use tokio_util::sync::CancellationToken;

use self::packages::{EnginePackage, list_packages};
use crate::{
    Builder, Entry, OsError,
    archive::Kind,
    builder::{Fallback, end_step},
    cache,
    debootstrap::Run,
    source::{DEBIAN_ENGINE, DEBIAN_SUITE},
};

/// The newest schema of `engines.json`.
const SCHEMA: u64 = 1;

/// An engine that machines can get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct EngineOffer {
    pub version: EngineVersion,
    /// The package and its suite, such as `docker.io (sid)`; empty if no source has it.
    pub source: String,
    /// Whether the cache has a guest system with it.
    pub built: bool,
    /// Whether machines get it if none is chosen.
    pub default: bool,
}

/// `engines.json` in the cache: what the sources had when they were last read.
#[derive(Serialize, Deserialize)]
struct Listed {
    schema: u64,
    versions: Vec<EngineVersion>,
}

impl Builder {
    /// Returns the builder for a complete version, as [`Builder::choose_engine`] returns it.
    #[must_use]
    pub fn with_engine(self, version: EngineVersion) -> Self {
        let chosen = self.redefine(version);
        match &self.otherwise {
            _ if chosen.find_built_engine().is_some() => chosen,
            _ if self.default_engine() == Some(version) => self,
            Fallback::Other(own) => own.clone().with_engine(version),
            Fallback::Build | Fallback::Unsupported(_) => chosen,
        }
    }

    /// Returns the engine that machines get if none is chosen. That of Ubuntu is only known after a build.
    pub fn default_engine(&self) -> Option<EngineVersion> {
        let debians =
            || DEBIAN_ENGINE.parse().ok().filter(|_| self.source.release.suite == DEBIAN_SUITE);
        self.find_built_engine().or_else(debians)
    }

    /// Lists the engines of the cache and of this host's package sources, newest first. Sources that cannot be read are
    /// a warning.
    ///
    /// # Errors
    /// [`OsError::Cancelled`], [`OsError::Io`].
    pub async fn list_engines(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Vec<EngineOffer>, OsError> {
        let span = events.step("", "reading the package lists");
        let packages = match end_step(span, Box::pin(self.read_sources(events, cancel)).await) {
            Err(OsError::Cancelled) => return Err(OsError::Cancelled),
            read => {
                read.inspect_err(|error| events.warn("", Reason::of(error))).unwrap_or_default()
            }
        };
        let (built, default) = (self.list_built_engines()?, self.default_engine());
        let versions =
            packages.iter().map(|package| package.version).chain(built.clone()).chain(default);
        let describe = |version| EngineOffer {
            version,
            source: packages
                .iter()
                .find(|one| one.version == version)
                .map(EnginePackage::describe)
                .unwrap_or_default(),
            built: built.contains(&version),
            default: default == Some(version),
        };
        Ok(std::collections::BTreeSet::from_iter(versions)
            .into_iter()
            .rev()
            .map(describe)
            .collect())
    }

    /// Returns a complete version that begins with `wanted`: the newest built one, or else the newest of the sources.
    ///
    /// # Errors
    /// As [`Builder::choose_newest_engine`].
    pub async fn choose_engine(
        &self,
        wanted: EngineVersion,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<EngineVersion, OsError> {
        let listed = skep_store::read_json::<Listed>(&self.locate_list(), SCHEMA).ok().flatten();
        let known = [
            self.list_built_engines()?,
            Vec::from_iter(self.default_engine()),
            listed.map_or(Vec::new(), |listed| listed.versions),
        ];
        match known
            .into_iter()
            .find_map(|versions| versions.into_iter().filter(|one| wanted.includes(*one)).max())
        {
            Some(version) => Ok(version),
            None => self.choose_newest_engine(wanted, events, cancel).await,
        }
    }

    /// Reads the sources, and returns the newest version that begins with `wanted`.
    ///
    /// # Errors
    /// [`OsError::NoEngine`]; as [`Builder::list_engines`].
    pub async fn choose_newest_engine(
        &self,
        wanted: EngineVersion,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<EngineVersion, OsError> {
        let offers = self.list_engines(events, cancel).await?;
        let versions = offers.iter().map(|offer| offer.version);
        versions.clone().find(|version| wanted.includes(*version)).ok_or_else(|| {
            let mut majors = Vec::from_iter(versions);
            majors.dedup_by_key(|version| version.major());
            let others = Vec::from_iter(majors.iter().map(ToString::to_string)).join(", ");
            let others = if others.is_empty() { "none" } else { &others };
            OsError::NoEngine { version: wanted, reason: format!("this host has {others}") }
        })
    }

    /// Returns the digests of the guest systems that new machines get, with the default engine or a built one.
    ///
    /// # Errors
    /// As [`cache::list`].
    pub fn list_current_digests(&self) -> Result<Vec<String>, OsError> {
        let builders = self
            .list_built_engines()?
            .into_iter()
            .map(|version| self.redefine(version))
            .chain([self.clone()]);
        Ok(builders
            .flat_map(|os| [Kind::Container, Kind::Vm, Kind::Iso].map(|kind| os.digest_of(kind)))
            .collect())
    }

    /// Returns the builder whose definition names an engine. No release has its result.
    pub(crate) fn redefine(&self, version: EngineVersion) -> Self {
        let mut builder = Self { prebuilt: None, earlier: Default::default(), ..self.clone() };
        builder.definition.engine = Some(version);
        builder.digest = builder.definition.digest();
        if let Fallback::Other(own) = &mut builder.otherwise {
            **own = own.redefine(version);
        }
        builder
    }

    /// Makes a build install the engine that the definition names, if any.
    pub(crate) async fn select_engine_packages(
        &self,
        run: &mut Run<'_>,
        cancel: &CancellationToken,
    ) -> Result<(), OsError> {
        let Some(version) = self.definition.engine else { return Ok(()) };
        let packages = self.read_sources(&Events::none(), cancel).await?;
        let missing = || OsError::NoEngine {
            version,
            reason: "no package source of this host has it".into(),
        };
        packages
            .iter()
            .find(|one| one.version == version)
            .ok_or_else(missing)?
            .add_to(run, &self.source);
        Ok(())
    }

    async fn read_sources(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Vec<EnginePackage>, OsError> {
        let source = match &self.otherwise {
            Fallback::Build => &self.source,
            Fallback::Other(own) => &own.source,
            Fallback::Unsupported(error) => {
                events.warn("", format!("other engines must be imported: {error}"));
                return Ok(Vec::new());
            }
        };
        let packages = list_packages(
            &source.list_engine_mirrors(&self.host)?,
            &source.architecture,
            events,
            cancel,
        )
        .await?;
        let versions = packages.iter().map(|package| package.version).collect();
        skep_store::write_json(&self.locate_list(), &Listed { schema: SCHEMA, versions })?;
        Ok(packages)
    }

    fn locate_list(&self) -> PathBuf {
        self.cache.join("engines.json")
    }

    /// Returns the engine of a cached guest system, if that has this definition.
    fn read_engine(&self, entry: &Entry) -> Option<EngineVersion> {
        let (kind, version) = describe_entry(entry)?;
        (self.digest_of(kind) == entry.digest()).then_some(version)
    }

    fn find_built_engine(&self) -> Option<EngineVersion> {
        cache::list(&self.cache).ok()?.iter().find_map(|entry| self.read_engine(entry))
    }

    fn list_built_engines(&self) -> Result<Vec<EngineVersion>, OsError> {
        let read = |entry: &Entry| self.clone().with_engine(entry.engine()?).read_engine(entry);
        Ok(cache::list(&self.cache)?.iter().filter_map(read).collect())
    }
}

impl Entry {
    /// The engine of a guest system, if known.
    pub fn engine(&self) -> Option<EngineVersion> {
        describe_entry(self).map(|(_, version)| version)
    }
}

fn describe_entry(entry: &Entry) -> Option<(Kind, EngineVersion)> {
    let (kind, engine) = match entry {
        Entry::Whole(image) => (Kind::Container, &image.engine),
        Entry::Vm(image) => (Kind::Vm, &image.engine),
        Entry::Iso(image) => (Kind::Iso, &image.engine),
        Entry::Template(_) | Entry::Unfinished { .. } => return None,
    };
    Some((kind, EngineVersion::of_release(engine.as_ref()?)?))
}
