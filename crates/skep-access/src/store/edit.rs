//! Changes of a cluster's record, which other commands may change as well.

use skep_context::Context;
use skep_model::ClusterName;

use crate::{ClusterError, ClusterRecord, Home, store::locks};

/// Changes the current record of a cluster, if it still exists.
pub async fn update_record(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
    change: impl FnOnce(&mut ClusterRecord),
) -> Result<(), ClusterError> {
    let _lock = locks::lock_cluster(home, name, context).await?;
    let Some(before) = ClusterRecord::load(home, name)? else { return Ok(()) };
    let mut record = before.clone();
    change(&mut record);
    if record != before {
        record.save(home)?;
    }
    Ok(())
}
