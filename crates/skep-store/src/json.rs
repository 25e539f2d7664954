//! JSON files with a `schema`.

use std::{io, path::Path};

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    Damage, StoreError,
    file::{copy_of, write_private},
    kept,
};

/// Reads a record that was written by [`write_record`], as [`read_json`] does. Rejects a record
/// with unknown fields, which comes from a newer skep, because the next change would drop them.
///
/// # Errors
/// As [`read_json`]; [`StoreError::Newer`].
pub fn read_record<T: DeserializeOwned>(path: &Path, known: u64) -> Result<Option<T>, StoreError> {
    read_with(path, known, |path, value| {
        let mut unknown = None;
        let read = serde_ignored::deserialize(value, |field| {
            let field = field.to_string();
            // `schema` is always permitted, even if `T` does not have it.
            if field != SCHEMA {
                unknown.get_or_insert(field);
            }
        });
        match (read, unknown) {
            (Ok(_), Some(unknown)) => Err(StoreError::Newer { path: path.to_owned(), unknown }),
            (read, _) => read.map_err(damaged_error(path)),
        }
    })
}

/// Reads the JSON file at `path`, or `None` if it does not exist. If it is damaged or missing, its
/// copy is read instead, and replaces a damaged file.
///
/// `known` is the newest supported `schema`. A file with a newer one is rejected before its content
/// is parsed.
///
/// # Errors
/// [`StoreError::Damaged`] for invalid content, [`StoreError::NewerSchema`], [`StoreError::Io`].
pub fn read_json<T: DeserializeOwned>(path: &Path, known: u64) -> Result<Option<T>, StoreError> {
    read_with(path, known, |path, value| serde_json::from_value(value).map_err(damaged_error(path)))
}

/// The field with a file's version.
const SCHEMA: &str = "schema";

fn read_with<T>(
    path: &Path,
    known: u64,
    parse: impl Fn(&Path, Value) -> Result<T, StoreError>,
) -> Result<Option<T>, StoreError> {
    match read_one(path, known, &parse) {
        found @ (Ok(Some(_)) | Err(StoreError::NewerSchema { .. } | StoreError::Newer { .. })) => {
            found
        }
        other => match read_one(&copy_of(path), known, &parse) {
            Ok(Some(value)) => {
                // Do not recreate a missing file, because its directory may be about to be removed.
                // The next change writes it.
                if other.is_err() {
                    let bytes = skep_read::bytes(copy_of(path), skep_read::limit::RECORD);
                    kept::restore_from_copy(path, &bytes.map_err(StoreError::io("read", path))?)?;
                }
                Ok(Some(value))
            }
            _ => other,
        },
    }
}

fn damaged_error<E: Into<Damage>>(path: &Path) -> impl Fn(E) -> StoreError {
    move |error| StoreError::Damaged { path: path.to_owned(), reason: error.into() }
}

fn read_one<T>(
    path: &Path,
    known: u64,
    parse: impl Fn(&Path, Value) -> Result<T, StoreError>,
) -> Result<Option<T>, StoreError> {
    let bytes = match skep_read::bytes(path, skep_read::limit::RECORD) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StoreError::io("read", path)(error)),
    };
    if bytes.is_empty() {
        return Err(damaged_error(path)(Damage::Empty));
    }
    let value: Value = serde_json::from_slice(&bytes).map_err(damaged_error(path))?;
    let schema = value.get(SCHEMA).and_then(Value::as_u64);
    let found = schema.ok_or_else(|| damaged_error(path)(Damage::NoSchema))?;
    if found > known {
        return Err(StoreError::NewerSchema { path: path.to_owned(), found, known });
    }
    parse(path, value).map(Some)
}

/// Writes `value`, which must contain `schema`, as JSON to `path`; see [`write_private`].
///
/// # Errors
/// [`StoreError::Io`].
pub fn write_json<T: Serialize>(path: &Path, value: &T) -> Result<(), StoreError> {
    write_private(path, &to_json(path, value)?)
}

/// As [`write_json`], with a copy, for irreplaceable records; see [`mod@kept`].
///
/// # Errors
/// [`StoreError::Io`].
pub fn write_record<T: Serialize>(path: &Path, value: &T) -> Result<(), StoreError> {
    kept::write(path, &to_json(path, value)?)
}

fn to_json<T: Serialize>(path: &Path, value: &T) -> Result<Vec<u8>, StoreError> {
    let text = serde_json::to_vec_pretty(value);
    text.map_err(|error| StoreError::io("write", path)(io::Error::other(error)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use fs_err as fs;
    use serde::Deserialize;

    use super::*;
    use crate::file::remove;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Record {
        schema: u64,
        name: String,
    }

    fn record() -> Record {
        Record { schema: 2, name: "skep".into() }
    }

    #[test]
    fn what_is_written_is_read_and_private() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("a/b/record.json");
        write_json(&path, &record()).unwrap();
        assert_eq!(read_json::<Record>(&path, 2).unwrap(), Some(record()));
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o600);
        assert_eq!(mode(path.parent().unwrap()), 0o700);
    }

    #[test]
    fn a_file_cut_at_any_byte_is_said_to_be_damaged() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("record.json");
        let whole = serde_json::to_vec(&record()).unwrap();
        for length in 0..whole.len() {
            fs::write(&path, &whole[..length]).unwrap();
            let error = read_json::<Record>(&path, 2).unwrap_err();
            assert!(matches!(error, StoreError::Damaged { .. }), "{length}: {error}");
        }
    }

    #[test]
    fn a_newer_schema_is_refused_whatever_else_is_in_it() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("record.json");
        fs::write(&path, r#"{"schema": 3, "title": "other"}"#).unwrap();
        let error = read_json::<Record>(&path, 2).unwrap_err();
        assert!(matches!(error, StoreError::NewerSchema { found: 3, known: 2, .. }), "{error}");
    }

    #[test]
    fn a_record_with_an_unknown_field_is_refused_and_left_as_it_is() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("record.json");
        write_record(&path, &record()).unwrap();
        assert_eq!(read_record::<Record>(&path, 2).unwrap(), Some(record()));
        let newer = r#"{"schema": 2, "name": "skep", "colors": ["red"]}"#;
        fs::write(&path, newer).unwrap();
        let error = read_record::<Record>(&path, 2).unwrap_err();
        assert!(error.to_string().contains("created by a newer skep"), "{error}");
        assert!(error.to_string().contains("`colors`"), "{error}");
        // Its older copy does not take its place.
        assert_eq!(fs::read_to_string(&path).unwrap(), newer);
        // Other files are only read, or replaced as a whole.
        assert_eq!(read_json::<Record>(&path, 2).unwrap(), Some(record()));
    }

    #[test]
    fn a_record_outlives_its_file() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("record.json");
        write_record(&path, &record()).unwrap();
        for damage in [&b""[..], b"\xff\xfe\x00", b"{}", b"null", b"{\"schema\": 2}"] {
            fs::write(&path, damage).unwrap();
            assert_eq!(read_json::<Record>(&path, 2).unwrap(), Some(record()));
            assert_eq!(fs::read(&path).unwrap(), fs::read(copy_of(&path)).unwrap());
        }
        fs::remove_file(&path).unwrap();
        assert_eq!(read_json::<Record>(&path, 2).unwrap(), Some(record()));
        fs::write(&path, r#"{"schema": 3}"#).unwrap();
        assert!(read_json::<Record>(&path, 2).is_err(), "an older copy is not what was written");
        remove(&path).unwrap();
        assert_eq!(read_json::<Record>(&path, 2).unwrap(), None);
    }

    #[test]
    fn a_missing_file_is_none() {
        let home = tempfile::tempdir().unwrap();
        assert_eq!(read_json::<Record>(&home.path().join("none"), 2).unwrap(), None);
    }
}
