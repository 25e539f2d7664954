//! Creates a template once, as [`crate::builder`] does for a guest system.

use std::{error::Error, path::Path};

use skep_model::{Events, Verdict};
use tokio_util::sync::CancellationToken;

use super::{DATA, File, MEMORY, Record, SCHEMA, STATE, Template, TemplateKey};
use crate::{Builder, OsError, builder::end_step, paths::BuildPaths, preflight, vm::create_sparse};

/// Required space besides the memory, in bytes, with a margin.
const ROOM: u64 = 200 << 20;

impl Builder {
    /// The template for a key: from the cache, or created by `make`, which writes [`Template::files_in`] a directory
    /// (for a swarm, in one below it per machine) and stops on cancellation. Removes incomplete templates.
    ///
    /// # Errors
    /// [`OsError::Template`] with the error of `make`, or without enough space; [`OsError::Cancelled`].
    pub async fn ensure_template<E: Error + Send + Sync + 'static>(
        &self,
        key: &TemplateKey,
        events: &Events,
        cancel: &CancellationToken,
        make: impl AsyncFnOnce(&Path) -> Result<(), E>,
    ) -> Result<Template, OsError> {
        let paths = BuildPaths::new(self.cache(), &key.digest);
        if let Some(template) = paths.template()? {
            return Ok(template);
        }
        let room = preflight::check_free_space(self.cache(), key.memory + ROOM);
        if room.verdict == Verdict::Fail {
            return Err(OsError::Preflight(room));
        }
        let kind = if key.is_swarm { "swarm template" } else { "template" };
        let span = events.step("", format!("creating a {kind}"));
        let build = async {
            let directory = paths.directory();
            skep_store::file::create_private_dir(&directory)?;
            if !key.is_swarm {
                // Create the file first, because QEMU would make it world-readable.
                create_sparse(&directory.join(MEMORY), key.memory)?;
            }
            make(&directory).await.map_err(|error| match cancel.is_cancelled() {
                true => OsError::Cancelled,
                false => OsError::Template(error.into()),
            })?;
            let names = match key.is_swarm {
                true => files_below(&directory)?,
                false => [MEMORY, STATE, DATA].map(String::from).into(),
            };
            // Sync the files to disk before writing the record.
            for file in names.iter().map(|name| directory.join(name)) {
                let synced = skep_read::open(&file).and_then(|file| file.sync_all());
                synced.map_err(OsError::io("write", file))?;
            }
            let files = names.iter().map(|name| File::of(&directory, name));
            let record = Record {
                schema: SCHEMA,
                image: key.image.clone(),
                name: key.name.clone(),
                files: files.collect::<Result<_, _>>()?,
                swarm: key.is_swarm,
            };
            skep_store::write_json(&paths.template_record(), &record)?;
            paths
                .template()?
                .ok_or_else(|| OsError::Template("it disappeared right after its creation".into()))
        };
        let made = self.build_once(&paths, &span, cancel, || paths.template(), build).await;
        end_step(span, made)
    }
}

/// The relative paths of all files below a directory.
fn files_below(directory: &Path) -> Result<Vec<String>, OsError> {
    let mut files = Vec::new();
    for name in skep_store::file::names(directory)? {
        let path = directory.join(&name);
        match path.is_dir() {
            true => files.extend(files_below(&path)?.iter().map(|file| format!("{name}/{file}"))),
            false => files.push(name),
        }
    }
    Ok(files)
}
