//! Takes back what [`VolumeFiles::stage`] and [`VolumeFiles::commit`] have done.

use std::collections::BTreeSet;

use serde_json::json;
use skep_access::ClusterError;
use skep_context::Context;
use tokio_util::sync::CancellationToken;

use super::{VolumeFiles, find_free_name};
use crate::volumes::{delete_volume, list_of_engine};

/// Moves the files of `$1` to `$3`, and those of `$2` to `$1`. Another run completes it.
const TAKE_BACK: &str = r#"
[ ! -d "$1" ] || mv -T "$1" "$3"
mv -T "$2" "$1"
mkdir "$2"
sync -f "$1"
"#;

impl VolumeFiles {
    /// Removes the staged files.
    pub async fn discard_staged(&self, cancel: &CancellationToken) -> Result<(), ClusterError> {
        let remove = self.script("discarding", r#"rm -rf "$1""#).arg(self.staging_path());
        Ok(self.guest.run(&remove, cancel).await.map(drop)?)
    }

    /// Gives the volume the files that the first commit has set aside since its engine had the volumes `existing`. Its
    /// present files stay in another volume. Needs no disk space.
    pub async fn undo_commit(
        &self,
        existing: &BTreeSet<String>,
        context @ Context { cancel, .. }: Context<'_>,
    ) -> Result<(), ClusterError> {
        if self.outside.is_some() {
            return self.undo_outside(existing, context).await;
        }
        let name = &self.place.name;
        let old = find_free_name(&format!("{name}.old"), existing);
        if !self.has_files_at(self.data_path(&old), cancel).await? {
            // An interrupted command may have left it empty.
            return Ok(delete_volume(&self.engine, &old, cancel).await?);
        }
        self.check_unused(cancel).await?;
        let has_files = self.has_files(cancel).await?;
        let taken = list_of_engine(&self.engine, false, cancel).await?.into_keys().collect();
        let spare = find_free_name(&format!("{name}.restored"), &taken);
        // From here on, an interruption would leave the volume empty.
        let lasting = &CancellationToken::new();
        self.engine.post_json("/volumes/create", &[], &json!({"Name": spare}), lasting).await?;
        let paths = [name, &old, &spare].map(|volume| self.data_path(volume));
        self.guest.run(&self.script("taking back", TAKE_BACK).args(paths), lasting).await?;
        match has_files {
            true => self.warn_of_restored(&spare, context),
            false => delete_volume(&self.engine, &spare, lasting).await?,
        }
        Ok(delete_volume(&self.engine, &old, lasting).await?)
    }

    /// Takes back the commits to a volume that had no files before. It is deleted, unless it `stays` for its services.
    /// A directory keeps its files.
    pub async fn undo_first_commit(
        &self,
        stays: bool,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        if self.outside.is_some() {
            return Ok(());
        }
        self.check_unused(context.cancel).await?;
        if let Some(spare) = self.move_files_aside("restored", context.cancel).await? {
            self.warn_of_restored(&spare, context);
        }
        if stays { Ok(()) } else { self.delete_emptied(context.cancel).await }
    }

    /// Returns the argument of a later [`undo_commit`](Self::undo_commit).
    pub async fn list_existing(
        &self,
        cancel: &CancellationToken,
    ) -> Result<BTreeSet<String>, ClusterError> {
        let mut existing = self.list_earlier_paths(cancel).await?;
        let volumes = list_of_engine(&self.engine, false, cancel).await?.into_keys();
        existing
            .extend(volumes.filter(|name| name.starts_with(&format!("{}.old", self.place.name))));
        Ok(existing)
    }

    fn warn_of_restored(&self, spare: &str, context: Context<'_>) {
        let name = &self.place.name;
        let text = format!(
            "what the restore had written to {name} stays in volume {spare} until you remove it"
        );
        context.events.warn(&self.place.node, text);
    }
}
