//! A typed value, the input of a template.

use std::borrow::Cow;

use serde_json::{Map, Value, json};

use crate::Type;

/// A typed value. Borrows from the template and its input.
#[derive(Debug, Clone)]
pub(crate) struct Datum<'a> {
    pub(crate) value: Cow<'a, Value>,
    pub(crate) of: Type,
}

/// Why a field has no value, with Go's message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoField {
    #[error("can't evaluate field {name} in type {of}")]
    Unknown { name: String, of: &'static str },
    #[error("nil pointer evaluating *{of}.{name}")]
    Nil { name: String, of: &'static str },
    #[error("map has no entry for key {0:?}")]
    Entry(String),
}

impl<'a> Datum<'a> {
    pub(crate) fn new(value: &'a Value, of: Type) -> Self {
        Self { value: Cow::Borrowed(value), of }
    }

    /// A function's result.
    pub(crate) fn made(value: impl Into<Value>) -> Self {
        Self { value: Cow::Owned(value.into()), of: Type::Json }
    }

    /// Dereferences a pointer. Returns other values unchanged.
    pub(crate) fn target(&self) -> Self {
        match self.of {
            Type::Pointer(to) if !self.value.is_null() => {
                Self { value: self.value.clone(), of: *to }.target()
            }
            _ => self.clone(),
        }
    }

    /// A part of the value, borrowed if possible.
    pub(crate) fn part(
        &self,
        of: Type,
        find: impl for<'v> FnOnce(&'v Value) -> Option<&'v Value>,
    ) -> Option<Self> {
        let value = match &self.value {
            Cow::Borrowed(value) => Cow::Borrowed(find(value)?),
            Cow::Owned(value) => Cow::Owned(find(value)?.clone()),
        };
        Some(Self { value, of })
    }

    pub(crate) fn field(&self, name: &str) -> Result<Self, NoField> {
        let unknown = || NoField::Unknown { name: name.into(), of: self.type_name() };
        let entry = |of: Type| self.part(of, |value| value.get(name));
        match (self.of, &*self.value) {
            (Type::Pointer(to), Value::Null) => {
                Err(NoField::Nil { name: name.into(), of: type_name(*to, &Value::Null) })
            }
            (Type::Pointer(_), _) => self.target().field(name),
            (Type::Struct(of), _) => {
                let field = of.field(name).ok_or_else(unknown)?;
                let part = match field.json {
                    "" => Some(Self { value: self.value.clone(), of: field.of }),
                    json => self.part(field.of, |value| value.get(json)),
                };
                let part = part.filter(|part| !part.value.is_null());
                Ok(part.unwrap_or_else(|| zero_value(field.of)))
            }
            (Type::Map(_) | Type::Json | Type::Header, Value::Object(_) | Value::Null) => {
                Ok(entry(self.element()).unwrap_or_else(|| Self::made(Value::Null)))
            }
            (Type::Strict, Value::Object(_)) => {
                entry(Type::Strict).ok_or_else(|| NoField::Entry(name.into()))
            }
            (Type::Record(_) | Type::Row(_), Value::Object(_)) => {
                entry(self.element()).ok_or_else(unknown)
            }
            _ => Err(unknown()),
        }
    }

    /// Element type of a list, map or struct without known fields.
    pub(crate) fn element(&self) -> Type {
        match self.of {
            Type::Map(of) | Type::List(of) => *of,
            Type::Record(_) => Type::Record(""),
            Type::Row(_) => Type::Json,
            other => other,
        }
    }

    /// The items for `range`: indexes or keys, with their values. `None` for other types.
    pub(crate) fn entries(&self) -> Option<Vec<(Self, Self)>> {
        let whole = self.target();
        let of = whole.element();
        let part = |place: Value, value: Option<Self>| Some((Self::made(place), value?));
        match (&*whole.value, whole.of) {
            (Value::Array(list), _) => (0..list.len())
                .map(|at| part(at.into(), whole.part(of, |value| value.get(at))))
                .collect(),
            (Value::Object(_), Type::Record(_) | Type::Row(_) | Type::Struct(_)) => None,
            (Value::Object(map), _) => sorted_entries(map)
                .into_iter()
                .map(|(name, _)| {
                    part(name.as_str().into(), whole.part(of, |value| value.get(name)))
                })
                .collect(),
            (Value::Null, _) => Some(Vec::new()),
            _ => None,
        }
    }

    /// Whether the value is true in conditions.
    pub(crate) fn is_true(&self) -> bool {
        match (self.of, &*self.value) {
            (_, Value::Null) => false,
            (Type::Pointer(_) | Type::Struct(_) | Type::Time, _)
            | (Type::Record(_) | Type::Row(_), Value::Object(_)) => true,
            (_, Value::Bool(truth)) => *truth,
            (_, Value::Number(number)) => number.as_f64() != Some(0.0),
            (_, Value::String(text)) => !text.is_empty(),
            (_, Value::Array(list)) => !list.is_empty(),
            (_, Value::Object(map)) => !map.is_empty(),
        }
    }

    /// The type's name in Go.
    pub(crate) fn type_name(&self) -> &'static str {
        type_name(self.of, &self.value)
    }
}

/// A map's entries, sorted by key.
pub(crate) fn sorted_entries(map: &Map<String, Value>) -> Vec<(&String, &Value)> {
    let mut entries: Vec<_> = map.iter().collect();
    entries.sort_by_key(|(name, _)| *name);
    entries
}

/// The value of a missing field.
pub(crate) fn zero_value<'a>(of: Type) -> Datum<'a> {
    let value = match of {
        Type::Text => json!(""),
        Type::Number | Type::Duration => json!(0),
        Type::Truth => json!(false),
        Type::Time => json!("0001-01-01T00:00:00Z"),
        Type::Struct(_) => json!({}),
        _ => Value::Null,
    };
    Datum { value: Cow::Owned(value), of }
}

fn type_name(of: Type, value: &Value) -> &'static str {
    match (of, value) {
        (Type::Struct(of), _) => of.name,
        (Type::Record(name) | Type::Row(name), Value::Object(_)) if !name.is_empty() => name,
        (Type::Pointer(to), _) => type_name(*to, value),
        (_, Value::Null) => "nil",
        (_, Value::Bool(_)) => "bool",
        (_, Value::Number(number)) if number.is_f64() => "float64",
        (_, Value::Number(_)) => "int",
        (_, Value::String(_)) => "string",
        (_, Value::Array(_)) => "[]interface {}",
        (_, Value::Object(_)) => "map[string]interface {}",
    }
}
