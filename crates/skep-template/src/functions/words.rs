//! Text functions: docker's additions and Go's escapes.
//!
//! Source: `templates/templates.go` of docker/cli.

use std::fmt::Write as _;

use serde_json::Value;

use super::CallError;
use crate::{Type, datum::Datum, print::format_nested};

/// Maximum padding on each side.
const WIDEST: u64 = 1_000_000;

/// Calls one of these functions; `None` for others.
pub(crate) fn call<'a>(
    name: &str,
    arguments: &[Datum<'a>],
) -> Option<Result<Datum<'a>, CallError>> {
    let wanted = match name {
        "json" | "lower" | "upper" | "title" => 1,
        "split" | "join" | "truncate" => 2,
        "pad" => 3,
        "html" | "js" | "urlquery" => {
            let text: String = arguments.iter().map(format_nested).collect();
            return Some(Ok(Datum::made(escape_text(name, &text))));
        }
        _ => return None,
    };
    match arguments {
        // Functions do not change a column's title.
        [title, ..] if matches!(title.of, Type::Header) && name != "pad" => Some(Ok(title.clone())),
        _ if name == "json" => None,
        all if all.len() == wanted => Some(call_text_function(name, all)),
        all => {
            let wanted = ["0", "1", "2", "3"][wanted];
            Some(Err(CallError::Count { name: name.into(), wanted, got: all.len() }))
        }
    }
}

fn call_text_function<'a>(name: &str, arguments: &[Datum<'_>]) -> Result<Datum<'a>, CallError> {
    let wrong = |wanted, at: usize| CallError::Wrong { wanted, got: arguments[at].type_name() };
    let text = |at: usize| arguments[at].value.as_str().ok_or_else(|| wrong("string", at));
    let number = |at: usize| arguments[at].value.as_u64().ok_or_else(|| wrong("int", at));
    let blanks = |at| Ok::<_, CallError>(" ".repeat(number(at)?.min(WIDEST) as usize));
    if name == "join" {
        let list = match &*arguments[0].value {
            Value::Array(list) => list.iter().filter_map(Value::as_str).collect::<Vec<_>>(),
            Value::Null => Vec::new(),
            _ => return Err(wrong("[]string", 0)),
        };
        return Ok(Datum::made(list.join(text(1)?)));
    }
    let of = text(0)?;
    Ok(Datum::made(match name {
        "lower" => of.to_lowercase(),
        "upper" => of.to_uppercase(),
        "title" => title_case(of),
        "split" => return Ok(Datum::made(split_text(of, text(1)?))),
        "truncate" => {
            let length = usize::try_from(number(1)?).unwrap_or(usize::MAX).min(of.len());
            String::from_utf8_lossy(&of.as_bytes()[..length]).into_owned()
        }
        _ if of.is_empty() => String::new(),
        _ => format!("{}{of}{}", blanks(1)?, blanks(2)?),
    }))
}

/// Go's `strings.Split`: an empty separator splits between all characters.
fn split_text(text: &str, between: &str) -> Vec<String> {
    match between {
        "" => text.chars().map(String::from).collect(),
        between => text.split(between).map(str::to_owned).collect(),
    }
}

/// Go's `strings.Title`: the first letter of each word.
fn title_case(text: &str) -> String {
    let mut inside = false;
    let mut titled = String::with_capacity(text.len());
    for letter in text.chars() {
        match inside {
            true => titled.push(letter),
            false => titled.extend(letter.to_uppercase()),
        }
        inside = letter.is_alphanumeric() || letter == '_' || (!letter.is_ascii() && inside);
    }
    titled
}

/// Go's escapes for HTML, JavaScript and URLs.
fn escape_text(name: &str, text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        // Writing to a string cannot fail.
        let _ = match (name, letter) {
            ("html", '"') => write!(escaped, "&#34;"),
            ("html", '\'') => write!(escaped, "&#39;"),
            ("html", '&') => write!(escaped, "&amp;"),
            ("html", '<') => write!(escaped, "&lt;"),
            ("html", '>') => write!(escaped, "&gt;"),
            ("js", '\'' | '"' | '\\') => write!(escaped, "\\{letter}"),
            ("js", '<' | '>' | '&' | '=') => write!(escaped, "\\u{:04X}", u32::from(letter)),
            ("js", letter) if letter.is_control() => {
                write!(escaped, "\\u{:04X}", u32::from(letter))
            }
            ("urlquery", ' ') => write!(escaped, "+"),
            ("urlquery", letter) if !letter.is_ascii_alphanumeric() && !"-_.~".contains(letter) => {
                let mut bytes = [0; 4];
                let mut bytes = letter.encode_utf8(&mut bytes).bytes();
                bytes.try_for_each(|byte| write!(escaped, "%{byte:02X}"))
            }
            _ => write!(escaped, "{letter}"),
        };
    }
    escaped
}
