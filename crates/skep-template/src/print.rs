//! Prints values in Go's format.

use std::fmt::Write as _;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Number, Value};

use crate::{
    Type,
    datum::{Datum, sorted_entries},
    time::{duration_text, time_text},
};

/// The output of an action for a value.
pub(crate) fn format_top_level(datum: &Datum<'_>) -> String {
    match (datum.of, &*datum.value) {
        (Type::Json | Type::Strict | Type::Header, Value::Null) => "<no value>".to_owned(),
        _ => format_nested(datum),
    }
}

/// Prints a nested value, or one for `%v`.
pub(crate) fn format_nested(datum: &Datum<'_>) -> String {
    let mut text = String::new();
    write_datum(&mut text, datum);
    text
}

fn write_datum(text: &mut String, datum: &Datum<'_>) {
    match (datum.of, &*datum.value) {
        (Type::Struct(of), _) if of.field(STRING).is_some() => {
            return datum.field(STRING).iter().for_each(|string| write_datum(text, string));
        }
        (Type::Struct(of), _) => {
            let fields = of.fields.iter().filter_map(|field| datum.field(field.name).ok());
            return write_all(text, ("{", "}"), fields);
        }
        (Type::Pointer(to), value) if !value.is_null() => {
            return write_datum(text, &Datum { value: datum.value.clone(), of: *to });
        }
        (Type::Map(_), Value::Null) => return text.push_str("map[]"),
        // In a struct, null is a nil slice.
        (Type::List(_) | Type::Bytes | Type::Record(_) | Type::Row(_), Value::Null) => {
            return text.push_str("[]");
        }
        (Type::Time, Value::String(of)) => return text.push_str(&time_text(of)),
        (Type::Duration, Value::Number(of)) => {
            return text.push_str(&duration_text(of.as_i64().unwrap_or_default()));
        }
        (Type::Bytes, Value::String(of)) => {
            let bytes: Vec<_> = decode_bytes(of).iter().map(u8::to_string).collect();
            return text.push_str(&format!("[{}]", bytes.join(" ")));
        }
        _ => {}
    }
    match &*datum.value {
        Value::Null => text.push_str("<nil>"),
        Value::String(string) => text.push_str(string),
        // Writing to a string cannot fail.
        Value::Bool(truth) => drop(write!(text, "{truth}")),
        Value::Number(number) => text.push_str(&format_number(number)),
        Value::Array(_) => write_all(text, ("[", "]"), entry_values(datum)),
        Value::Object(map) if matches!(datum.of, Type::Record(_) | Type::Row(_)) => {
            let of = datum.element();
            write_all(text, ("{", "}"), map.values().map(|value| Datum::new(value, of)));
        }
        Value::Object(_) => {
            text.push_str("map[");
            for (place, (name, value)) in datum.entries().into_iter().flatten().enumerate() {
                text.push_str(if place == 0 { "" } else { " " });
                write_datum(text, &name);
                text.push(':');
                write_datum(text, &value);
            }
            text.push(']');
        }
    }
}

/// Decodes base64, which JSON uses for bytes.
pub fn decode_bytes(text: &str) -> Vec<u8> {
    STANDARD.decode(text).unwrap_or_default()
}

fn entry_values<'a>(datum: &Datum<'a>) -> impl Iterator<Item = Datum<'a>> {
    datum.entries().into_iter().flatten().map(|(_, value)| value)
}

fn write_all<'a>(
    text: &mut String,
    (open, close): (&str, &str),
    all: impl Iterator<Item = Datum<'a>>,
) {
    text.push_str(open);
    for (place, datum) in all.enumerate() {
        text.push_str(if place == 0 { "" } else { " " });
        write_datum(text, &datum);
    }
    text.push_str(close);
}

/// Prints a number; integers without a decimal point.
pub(crate) fn format_number(number: &Number) -> String {
    let text = number.to_string();
    text.strip_suffix(".0").map(str::to_owned).unwrap_or(text)
}

/// The value as JSON in Go's format: maps are sorted by key, structs keep the order of their
/// fields.
pub(crate) fn in_order(datum: &Datum<'_>) -> Value {
    match datum.of {
        Type::Json | Type::Strict => by_name(&datum.value),
        Type::Row(_) => match by_name(&datum.value) {
            Value::Object(mut map) => {
                map.shift_remove(LABEL);
                map.into()
            }
            other => other,
        },
        _ => datum.value.clone().into_owned(),
    }
}

/// Output of a struct with this method.
const STRING: &str = "String";

/// The field that is read with an argument.
pub(crate) const LABEL: &str = "Label";

fn by_name(value: &Value) -> Value {
    match value {
        Value::Object(map) => sorted_entries(map)
            .into_iter()
            .map(|(name, value)| (name.clone(), by_name(value)))
            .collect(),
        Value::Array(list) => list.iter().map(by_name).collect(),
        other => other.clone(),
    }
}

/// Earlier name of [`decode_bytes`].
#[doc(hidden)]
#[deprecated(note = "use `decode_bytes`")]
pub use self::decode_bytes as bytes;
