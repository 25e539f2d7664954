//! Takes back what [`VolumeFiles::stage`] and [`VolumeFiles::commit`] have done.

use std::collections::BTreeSet;

use serde_json::json;
use skep_access::ClusterError;
use skep_context::Context;
use tokio_util::sync::CancellationToken;

use super::VolumeFiles;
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
        context @ Context { events, cancel, .. }: Context<'_>,
    ) -> Result<(), ClusterError> {
        if self.outside.is_some() {
            return self.undo_outside(existing, context).await;
        }
        let name = &self.place.name;
        let number_names = |suffix: &'static str| {
            (1..).map(move |number: u32| match number {
                1 => format!("{name}.{suffix}"),
                _ => format!("{name}.{suffix}{number}"),
            })
        };
        let old = number_names("old").find(|old| !existing.contains(old)).unwrap_or_default();
        if !self.has_files_at(self.data_path(&old), cancel).await? {
            // An interrupted command may have left it empty.
            return Ok(delete_volume(&self.engine, &old, cancel).await?);
        }
        self.check_unused(cancel).await?;
        let taken = list_of_engine(&self.engine, false, cancel).await?;
        let spare = number_names("restored").find(|one| !taken.contains_key(one));
        let spare = spare.unwrap_or_default();
        // From here on, an interruption would leave the volume empty.
        let lasting = &CancellationToken::new();
        self.engine.post_json("/volumes/create", &[], &json!({"Name": spare}), lasting).await?;
        let paths = [name, &old, &spare].map(|volume| self.data_path(volume));
        self.guest.run(&self.script("taking back", TAKE_BACK).args(paths), lasting).await?;
        events.warn(
            &self.place.node,
            format!("the backup's data of {name} stays in volume {spare} until you remove it"),
        );
        Ok(delete_volume(&self.engine, &old, lasting).await?)
    }
}
