//! Go's `printf`.

use serde_json::Value;

use crate::{
    Type,
    datum::Datum,
    print::{decode_bytes, format_nested, format_number},
};

/// Maximum width of a verb. Go's limit is a million.
const WIDEST: usize = 1_000_000;

#[derive(Debug, Default)]
struct Verb {
    left: bool,
    zero: bool,
    plus: bool,
    sharp: bool,
    blank: bool,
    width: usize,
    precision: Option<usize>,
}

/// The output of `printf`. As in Go, errors such as a wrong type are reported in the output.
pub(crate) fn printf(format: &str, arguments: &[Datum<'_>]) -> String {
    let mut text = String::new();
    let mut arguments = arguments.iter();
    let mut characters = format.chars().peekable();
    while let Some(character) = characters.next() {
        if character != '%' {
            text.push(character);
            continue;
        }
        let mut verb = Verb::default();
        while let Some(flag) = characters.next_if(|c| "-0+# ".contains(*c)) {
            match flag {
                '-' => verb.left = true,
                '0' => verb.zero = true,
                '+' => verb.plus = true,
                '#' => verb.sharp = true,
                _ => verb.blank = true,
            }
        }
        verb.width = read_number(&mut characters).unwrap_or_default();
        if characters.next_if_eq(&'.').is_some() {
            verb.precision = Some(read_number(&mut characters).unwrap_or_default());
        }
        match characters.next() {
            None => text.push_str("%!(NOVERB)"),
            Some('%') => text.push('%'),
            Some(letter) => match arguments.next() {
                None => text.push_str(&format!("%!{letter}(MISSING)")),
                Some(value) => text.push_str(&verb.print(letter, value)),
            },
        }
    }
    let left: Vec<String> =
        arguments.map(|value| format!("{}={}", value.type_name(), format_nested(value))).collect();
    if !left.is_empty() {
        text.push_str(&format!("%!(EXTRA {})", left.join(", ")));
    }
    text
}

fn read_number(characters: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<usize> {
    let mut number: Option<usize> = None;
    while let Some(digit) = characters.next_if(char::is_ascii_digit) {
        let digit = digit.to_digit(10).unwrap_or_default() as usize;
        number = Some(number.unwrap_or_default().saturating_mul(10).saturating_add(digit));
    }
    number.map(|number| number.min(WIDEST))
}

impl Verb {
    fn print(&self, letter: char, datum: &Datum<'_>) -> String {
        let datum = &datum.target();
        let text = match (letter, &*datum.value) {
            ('v' | 's', Value::Number(_)) if matches!(datum.of, Type::Duration) => {
                Some(format_nested(datum))
            }
            ('v', Value::Number(number)) => Some(self.sign(format_number(number))),
            ('v', Value::String(text)) if self.sharp => Some(quote_string(text)),
            ('s', Value::String(text)) if matches!(datum.of, Type::Bytes) => {
                Some(self.cut(&String::from_utf8_lossy(&decode_bytes(text))))
            }
            ('v', _) | ('s', Value::String(_) | Value::Array(_) | Value::Object(_)) => {
                Some(self.cut(&format_nested(datum)))
            }
            ('q', Value::String(text)) => Some(quote_string(text)),
            ('q', Value::Array(_)) => {
                let each = datum.entries().into_iter().flatten();
                let each = each.map(|(_, value)| self.print('q', &value));
                Some(format!("[{}]", each.collect::<Vec<_>>().join(" ")))
            }
            ('t', Value::Bool(truth)) => Some(truth.to_string()),
            ('d', Value::Number(number)) if !number.is_f64() => {
                Some(self.sign(format_number(number)))
            }
            // Numbers in maps come from JSON, where Go treats them as floats.
            ('d', Value::Number(number)) => number
                .as_f64()
                .filter(|number| number.fract() == 0.0)
                .map(|number| self.sign(format!("{number:.0}"))),
            ('x' | 'X', Value::Number(number)) if number.is_i64() => {
                let number = number.as_i64().unwrap_or_default();
                let digits = format!("{:x}", number.unsigned_abs());
                let digits = if letter == 'X' { digits.to_uppercase() } else { digits };
                let digits = if self.sharp { format!("0{letter}{digits}") } else { digits };
                Some(self.sign(if number < 0 { format!("-{digits}") } else { digits }))
            }
            ('f' | 'F', Value::Number(number)) => {
                let precision = self.precision.unwrap_or(6).min(1000);
                number.as_f64().map(|number| self.sign(format!("{number:.precision$}")))
            }
            ('g', Value::Number(number)) => Some(self.sign(format_number(number))),
            ('c', Value::Number(number)) => number
                .as_u64()
                .and_then(|code| char::from_u32(code.try_into().ok()?))
                .map(String::from),
            _ => None,
        };
        let is_number = datum.value.is_number();
        match text {
            Some(text) => self.pad(&text, is_number),
            None if datum.value.is_null() => format!("%!{letter}(<nil>)"),
            None => format!("%!{letter}({}={})", datum.type_name(), format_nested(datum)),
        }
    }

    fn sign(&self, text: String) -> String {
        match text.starts_with('-') {
            false if self.plus => format!("+{text}"),
            false if self.blank => format!(" {text}"),
            _ => text,
        }
    }

    fn cut(&self, text: &str) -> String {
        text.chars().take(self.precision.unwrap_or(usize::MAX)).collect()
    }

    fn pad(&self, text: &str, is_number: bool) -> String {
        let missing = self.width.saturating_sub(text.chars().count());
        if self.left {
            format!("{text}{}", " ".repeat(missing))
        } else if self.zero && is_number {
            let (sign, digits) = match text.strip_prefix(['-', '+', ' ']) {
                Some(digits) => (&text[..1], digits),
                None => ("", text),
            };
            format!("{sign}{}{digits}", "0".repeat(missing))
        } else {
            format!("{}{text}", " ".repeat(missing))
        }
    }
}

/// Quotes a string in Go's format.
fn quote_string(text: &str) -> String {
    let mut word = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => word.extend(['\\', character]),
            '\n' => word.push_str("\\n"),
            '\t' => word.push_str("\\t"),
            '\r' => word.push_str("\\r"),
            other if (other as u32) < 0x20 || other == '\u{7f}' => {
                word.push_str(&format!("\\x{:02x}", other as u32));
            }
            other => word.push(other),
        }
    }
    word.push('"');
    word
}
