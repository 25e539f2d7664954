//! Changes the text of a cluster file.

use std::fmt;

use serde::{
    Serialize,
    de::{DeserializeOwned, IntoDeserializer as _},
};
use toml_edit::{DocumentMut, Item, Table, Value, ser::ValueSerializer};

use super::FileError;

/// Reads and changes any key of a cluster file, and keeps the other keys and the comments. `to_string`
/// returns the new text, which [`File::parse`](super::File::parse) can check.
///
/// A path has the keys from the top of the file. In a list of tables, such as `[[node]]`, it selects one by its `name`.
///
/// ```
/// use skep_spec::file::{Editor, STARTER};
///
/// let mut editor = Editor::parse(STARTER)?;
/// assert_eq!(editor.get(&["node", "worker", "count"]), Some(3));
/// editor.set(&["node", "worker", "count"], 5)?;
/// editor.set(&["protect"], true)?;
/// assert!(editor.to_string().contains("count = 5\n# labels"));
/// # Ok::<_, skep_spec::file::FileError>(())
/// ```
#[derive(Debug, Clone)]
pub struct Editor {
    toml: DocumentMut,
    has_crlf: bool,
}

impl Editor {
    /// Parses the text of a file, whose keys may be invalid.
    ///
    /// # Errors
    /// [`FileError`] for invalid TOML.
    pub fn parse(text: &str) -> Result<Self, FileError> {
        let toml = text.parse().map_err(|error: toml_edit::TomlError| {
            FileError::at(text, error.span().unwrap_or_default().start, error.message().into())
        })?;
        Ok(Self { toml, has_crlf: text.contains("\r\n") })
    }

    /// Returns a value or a table; `None` if the file lacks it, or it is not a `T`.
    pub fn get<T: DeserializeOwned>(&self, path: &[&str]) -> Option<T> {
        T::deserialize(self.find(path)?.clone().into_value().ok()?.into_deserializer()).ok()
    }

    /// Sets a value, and adds the tables of its path that are missing.
    ///
    /// # Errors
    /// [`FileError`] for a value that TOML does not support, or a path that does not lead into a table.
    pub fn set(&mut self, path: &[&str], value: impl Serialize) -> Result<(), FileError> {
        let mut value = value.serialize(ValueSerializer::new()).map_err(FileError::of_value)?;
        let slot = path.split_last().and_then(|(key, tables)| self.enter(tables)?.get_mut(key));
        let slot = slot.ok_or_else(|| {
            FileError::Whole(format!("`{}` is not a key of a table", path.join(".")))
        })?;
        if let Some(old) = slot.as_value() {
            *value.decor_mut() = old.decor().clone();
        }
        *slot = value.into();
        Ok(())
    }

    /// Removes a value or a table, if the file has it.
    pub fn remove(&mut self, path: &[&str]) {
        let Some((key, tables)) = path.split_last().filter(|_| self.find(path).is_some()) else {
            return;
        };
        let Some(parent) = self.enter(tables) else { return };
        match (find_named(parent, key), parent) {
            (Some(place), Item::ArrayOfTables(list)) => drop(list.remove(place)),
            (Some(place), Item::Value(Value::Array(list))) => drop(list.remove(place)),
            (_, table) => drop(table.as_table_like_mut().map(|table| table.remove(key))),
        }
    }

    fn find(&self, path: &[&str]) -> Option<&Item> {
        path.iter().try_fold(self.toml.as_item(), |item, key| match find_named(item, key) {
            Some(place) => item.get(place),
            None => item.get(key),
        })
    }

    /// As [`Editor::find`], but adds the tables that are missing.
    fn enter(&mut self, path: &[&str]) -> Option<&mut Item> {
        path.iter().try_fold(self.toml.as_item_mut(), |item, key| {
            if find_named(item, key).is_none()
                && let Item::ArrayOfTables(list) = item
            {
                list.push(Table::from_iter([("name", *key)]));
            }
            match find_named(item, key) {
                Some(place) => item.get_mut(place),
                None => item.get_mut(key),
            }
        })
    }
}

impl fmt::Display for Editor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.toml.to_string();
        f.write_str(&if self.has_crlf {
            text.replace("\r\n", "\n").replace('\n', "\r\n")
        } else {
            text
        })
    }
}

/// Returns the place of the table with this `name`, if `item` is a list of tables.
fn find_named(item: &Item, name: &str) -> Option<usize> {
    let mut tables = (0..).map_while(|place: usize| item.get(place));
    tables.position(|table| table.get("name").and_then(Item::as_str) == Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Läden\nprotect = true # wichtig\nmachine.engine-version = 20.10\n\n[network]\nmtu = 1400\n\n\
                        [[node]]\nname = 'a'\n\n[[node]]\nname = 'b'\ncpus = 1\n";

    #[test]
    fn an_edit_keeps_everything_else() {
        for ending in ["\n", "\r\n"] {
            let mut editor = Editor::parse(&TEXT.replace('\n', ending)).unwrap();
            editor.set(&["protect"], false).unwrap();
            editor.set(&["node", "b", "cpus"], 2).unwrap();
            editor.remove(&["node", "a"]);
            editor.remove(&["proxy", "email"]);
            let expected = TEXT
                .replace("true", "false")
                .replace("cpus = 1", "cpus = 2")
                .replace("[[node]]\nname = 'a'\n\n", "");
            assert_eq!(editor.to_string(), expected.replace('\n', ending));
        }
    }

    #[test]
    fn missing_tables_are_added() {
        let mut editor = Editor::parse(TEXT).unwrap();
        let paths =
            [&["node", "c", "host"][..], &["stack", "my.shop", "rules"], &["machine", "script"]];
        paths.iter().for_each(|path| editor.set(path, "a \"b\"").unwrap());
        assert!(editor.set(&["protect", "all"], 1).is_err() && editor.set(&[], 1).is_err());
        let read = Editor::parse(&editor.to_string()).unwrap();
        assert_eq!(paths.map(|path| read.get::<String>(path).unwrap()), ["a \"b\""; 3]);
        assert_eq!(read.get(&["network"]), Some(serde_json::json!({"mtu": 1400})));
    }
}
