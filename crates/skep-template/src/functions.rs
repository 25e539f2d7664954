//! All functions except `and` and `or`, which do not evaluate all of their arguments.

mod words;

use std::{borrow::Cow, cmp::Ordering};

use serde::Serialize as _;
use serde_json::{Value, ser::PrettyFormatter};

use crate::{
    Type,
    datum::{Datum, zero_value},
    print::{decode_bytes, format_nested, in_order},
    printf::printf,
};

const ALL: [&str; 27] = [
    "and",
    "eq",
    "ge",
    "gt",
    "html",
    "index",
    "join",
    "js",
    "json",
    "le",
    "len",
    "lower",
    "lt",
    "ne",
    "not",
    "or",
    "pad",
    "prettyjson",
    "print",
    "printf",
    "println",
    "slice",
    "split",
    "title",
    "truncate",
    "upper",
    "urlquery",
];

/// Errors of functions, with Go's messages.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("wrong number of args for {name}: want {wanted} got {got}")]
    Count { name: String, wanted: &'static str, got: usize },
    #[error("error calling {name}: {reason}")]
    Failed {
        name: String,
        #[source]
        reason: ArgumentError,
    },
    #[error("expected string; found {0}")]
    NoText(String),
    #[error("wrong type for value; expected {wanted}; got {got}")]
    Wrong { wanted: &'static str, got: &'static str },
    #[error("{0:?} is not a defined function")]
    Unknown(String),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

/// Invalid arguments.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArgumentError {
    #[error("{0}")]
    Words(&'static str),
    /// The failed operation, and the value's type.
    #[error("{0} type {1}")]
    Type(&'static str, &'static str),
    #[error("value has type {0}; should be string")]
    Key(&'static str),
    #[error("index out of range: {0}")]
    Range(String),
    #[error("invalid slice index: {start} > {end}")]
    Bounds { start: usize, end: usize },
}

/// Whether a function exists.
pub(crate) fn is_one(name: &str) -> bool {
    ALL.contains(&name)
}

/// A function's result or error.
pub(crate) fn call<'a>(name: &str, arguments: &[Datum<'a>]) -> Result<Datum<'a>, CallError> {
    let wrong = |wanted| CallError::Count { name: name.into(), wanted, got: arguments.len() };
    let failed = |reason| CallError::Failed { name: name.into(), reason };
    if let Some(text) = words::call(name, arguments) {
        return text;
    }
    let targets: Vec<Datum<'a>> = arguments.iter().map(Datum::target).collect();
    match (name, targets.as_slice()) {
        // A non-nil pointer is true, whatever it points to.
        ("not", [_]) => Ok(Datum::made(!arguments[0].is_true())),
        ("eq", [first, others @ ..]) if !others.is_empty() => {
            let mut equal = false;
            for other in others {
                equal |= is_equal(&first.value, &other.value).map_err(failed)?;
            }
            Ok(Datum::made(equal))
        }
        ("eq", _) => Err(failed(ArgumentError::Words("missing argument for comparison"))),
        ("ne" | "lt" | "le" | "gt" | "ge", [a, b]) => {
            compare_values(name, &a.value, &b.value).map(Datum::made).map_err(failed)
        }
        ("len", [of]) => length_of(of).map(Datum::made).map_err(failed),
        ("index", [of, places @ ..]) => {
            places.iter().try_fold(of.clone(), |of, place| index_into(&of, place)).map_err(failed)
        }
        ("slice", [of, bounds @ ..]) if bounds.len() <= 2 => slice_of(of, bounds).map_err(failed),
        ("json", [of]) => Ok(Datum::made(to_json(of))),
        ("prettyjson", [of]) => Ok(Datum::made(pretty_json(&in_order(of))?)),
        ("print", all) => Ok(Datum::made(print_values(all))),
        ("println", all) => {
            let words: Vec<_> = all.iter().map(format_nested).collect();
            Ok(Datum::made(format!("{}\n", words.join(" "))))
        }
        ("printf", [format, rest @ ..]) => match &*format.value {
            Value::String(format) => Ok(Datum::made(printf(format, rest))),
            _ => Err(CallError::NoText(format_nested(format))),
        },
        ("ne" | "lt" | "le" | "gt" | "ge", _) => Err(wrong("2")),
        ("not" | "len" | "json" | "prettyjson", _) => Err(wrong("1")),
        ("index" | "printf", _) => Err(wrong("at least 1")),
        ("slice", _) => Err(wrong("1 to 3")),
        _ => Err(CallError::Unknown(name.into())),
    }
}

/// The characters that Go's encoder escapes, so that JSON can be embedded in HTML.
const ESCAPED: [char; 5] = ['<', '>', '&', '\u{2028}', '\u{2029}'];

/// Escapes the characters in JSON that Go's encoder escapes.
pub fn escape_json(json: &str) -> String {
    // These characters only occur within strings.
    let escape = |text: String, letter: &char| {
        text.replace(*letter, &format!("\\u{:04x}", u32::from(*letter)))
    };
    ESCAPED.iter().fold(json.to_owned(), escape)
}

/// docker does not escape a template's output, except in lists.
fn to_json(of: &Datum<'_>) -> String {
    let text = in_order(of).to_string();
    if matches!(of.of, Type::Row(_)) { escape_json(&text) } else { text }
}

/// Formats JSON with an indent of four spaces, as in docker-machine's files.
///
/// # Errors
/// Errors of `serde_json`, which do not occur for values in memory.
pub fn pretty_json(value: &Value) -> Result<String, serde_json::Error> {
    let mut text = Vec::new();
    let formatter = PrettyFormatter::with_indent(b"    ");
    let mut serializer = serde_json::Serializer::with_formatter(&mut text, formatter);
    value.serialize(&mut serializer)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Go inserts a space between two values if neither is a string.
fn print_values(arguments: &[Datum<'_>]) -> String {
    let mut text = String::new();
    let mut after_text = true;
    for datum in arguments {
        if !after_text && !datum.value.is_string() {
            text.push(' ');
        }
        text.push_str(&format_nested(datum));
        after_text = datum.value.is_string();
    }
    text
}

fn is_equal(a: &Value, b: &Value) -> Result<bool, ArgumentError> {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => Ok(a == b || a.as_f64() == b.as_f64()),
        (Value::String(_), Value::String(_)) | (Value::Bool(_), Value::Bool(_)) => Ok(a == b),
        (Value::Null, _) | (_, Value::Null) => Ok(a == b),
        (Value::Array(_) | Value::Object(_), _) | (_, Value::Array(_) | Value::Object(_)) => {
            Err(ArgumentError::Words("non-comparable type"))
        }
        _ => Err(ArgumentError::Words("incompatible types for comparison")),
    }
}

fn compare_values(name: &str, a: &Value, b: &Value) -> Result<bool, ArgumentError> {
    if name == "ne" {
        return is_equal(a, b).map(|equal| !equal);
    }
    let order = match (a, b) {
        (Value::Number(a), Value::Number(b)) => a.as_f64().partial_cmp(&b.as_f64()),
        (Value::String(a), Value::String(b)) => Some(a.cmp(b)),
        _ => None,
    };
    let order = order.ok_or(ArgumentError::Words("invalid type for comparison"))?;
    Ok(match name {
        "lt" => order == Ordering::Less,
        "le" => order != Ordering::Greater,
        "gt" => order == Ordering::Greater,
        _ => order != Ordering::Less,
    })
}

fn length_of(of: &Datum<'_>) -> Result<usize, ArgumentError> {
    match (&*of.value, of.of) {
        (Value::String(text), Type::Bytes) => Ok(decode_bytes(text).len()),
        (Value::String(text), _) => Ok(text.len()),
        (Value::Array(list), _) => Ok(list.len()),
        (Value::Object(map), _) => Ok(map.len()),
        (Value::Null, Type::Map(_) | Type::List(_) | Type::Bytes) => Ok(0),
        (Value::Null, _) => Err(ArgumentError::Words("len of nil pointer")),
        _ => Err(ArgumentError::Type("len of", of.type_name())),
    }
}

fn index_into<'a>(of: &Datum<'a>, place: &Datum<'_>) -> Result<Datum<'a>, ArgumentError> {
    let number = |length: usize| {
        let number = place.value.as_i64();
        let number = number.ok_or_else(|| {
            ArgumentError::Type("cannot index slice/array with", place.type_name())
        })?;
        usize::try_from(number)
            .ok()
            .filter(|&number| number < length)
            .ok_or_else(|| ArgumentError::Range(number.to_string()))
    };
    let element = of.element();
    match (&*of.value, of.of) {
        (Value::Array(list), _) => {
            let at = number(list.len())?;
            Ok(of.part(element, |value| value.get(at)).unwrap_or_else(|| zero_value(element)))
        }
        (Value::String(text), _) => Ok(Datum::made(text.as_bytes()[number(text.len())?])),
        (Value::Object(_), _) | (Value::Null, Type::Map(_)) => match &*place.value {
            Value::String(name) => {
                Ok(of.part(element, |value| value.get(name)).unwrap_or_else(|| zero_value(element)))
            }
            _ => Err(ArgumentError::Key(place.type_name())),
        },
        (Value::Null, Type::List(_)) => Err(ArgumentError::Range(format_nested(place))),
        (Value::Null, _) => Err(ArgumentError::Words("index of untyped nil")),
        _ => Err(ArgumentError::Type("can't index item of", of.type_name())),
    }
}

fn slice_of<'a>(of: &Datum<'a>, bounds: &[Datum<'_>]) -> Result<Datum<'a>, ArgumentError> {
    let length = match &*of.value {
        Value::String(_) | Value::Array(_) => length_of(of)?,
        _ => return Err(ArgumentError::Type("can't slice item of", of.type_name())),
    };
    let bound = |place: usize, otherwise: usize| match bounds.get(place) {
        None => Ok(otherwise),
        Some(bound) => bound
            .value
            .as_i64()
            .and_then(|bound| usize::try_from(bound).ok())
            .filter(|&bound| bound <= length)
            .ok_or_else(|| ArgumentError::Range(format_nested(bound))),
    };
    let (start, end) = (bound(0, 0)?, bound(1, length)?);
    if start > end {
        return Err(ArgumentError::Bounds { start, end });
    }
    let value = match &*of.value {
        Value::String(text) => {
            Value::String(String::from_utf8_lossy(&text.as_bytes()[start..end]).into_owned())
        }
        Value::Array(list) => Value::Array(list[start..end].to_vec()),
        _ => Value::Null,
    };
    Ok(Datum { value: Cow::Owned(value), of: of.of })
}

/// Earlier name of [`escape_json`].
#[doc(hidden)]
#[deprecated(note = "use `escape_json`")]
pub use self::escape_json as escaped;

/// Earlier name of [`pretty_json`].
#[doc(hidden)]
#[deprecated(note = "use `pretty_json`")]
pub use self::pretty_json as pretty;
