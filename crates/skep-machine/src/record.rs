//! Records of drivers: JSON files that begin with their schema version.

use std::path::Path;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use skep_store::StoreError;

/// A driver's record of a machine, or of resources that machines share.
pub(crate) trait Record: Serialize + DeserializeOwned {
    /// The newest supported schema version.
    const SCHEMA: u64 = 1;
}

#[derive(Serialize)]
struct Versioned<T> {
    schema: u64,
    #[serde(flatten)]
    record: T,
}

pub(crate) fn read<T: Record>(path: &Path) -> Result<Option<T>, StoreError> {
    skep_store::read_record(path, T::SCHEMA)
}

pub(crate) fn write<T: Record>(path: &Path, record: &T) -> Result<(), StoreError> {
    skep_store::write_record(path, &Versioned { schema: T::SCHEMA, record })
}

/// The last requested power state. It is written before the effect, so that a machine that should
/// run but does not is known to have stopped on its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum DesiredPower {
    /// Its creation has not finished.
    Made,
    /// It was never started.
    New,
    On,
    Off,
}

/// Panics unless the record of an earlier release is read, and written identically.
#[cfg(test)]
pub(crate) fn same_as_ever<T: Record>(text: &str) {
    let home = tempfile::tempdir().unwrap();
    let [before, after] = ["before", "after"].map(|name| home.path().join(name));
    fs_err::write(&before, text).unwrap();
    write(&after, &read::<T>(&before).unwrap().unwrap()).unwrap();
    let read = |path| serde_json::from_slice::<serde_json::Value>(&fs_err::read(path).unwrap());
    assert_eq!(read(&after).unwrap().to_string(), read(&before).unwrap().to_string());
}
