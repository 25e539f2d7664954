//! Simple values: durations, sizes, processors, key-value pairs, booleans.

use std::{fmt, str::FromStr};

use crate::spec::{fields, number, value_error::ValueError};

/// A duration in nanoseconds, in the format of Go's `time.ParseDuration`: `1m30s`, `1.5h`, `0`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span(i64);

impl Span {
    /// So many nanoseconds.
    pub const fn nanoseconds(count: i64) -> Self {
        Self(count)
    }

    /// In nanoseconds.
    pub fn as_nanoseconds(self) -> i64 {
        self.0
    }
}

impl FromStr for Span {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let wrong = || ValueError::new("duration", text, "use a form like 500ms, 90s, 1m30s or 2h");
        let (sign, rest) = match text.strip_prefix('-') {
            Some(rest) => (-1, rest),
            None => (1, text.strip_prefix('+').unwrap_or(text)),
        };
        if rest == "0" {
            return Ok(Self(0));
        }
        let mut total: i64 = 0;
        let mut rest = rest;
        if rest.is_empty() {
            return Err(wrong());
        }
        while !rest.is_empty() {
            let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(wrong)?;
            let (number, tail) = rest.split_at(end);
            let end = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
            let (unit, tail) = tail.split_at(end);
            let unit: i128 = match unit {
                "ns" => 1,
                "us" | "µs" | "μs" => 1_000,
                "ms" => 1_000_000,
                "s" => 1_000_000_000,
                "m" => 60_000_000_000,
                "h" => 3_600_000_000_000,
                _ => return Err(wrong()),
            };
            let part = scale_decimal(number, unit).ok_or_else(wrong)?;
            total = i64::try_from(part)
                .ok()
                .and_then(|part| total.checked_add(part))
                .ok_or_else(wrong)?;
            rest = tail;
        }
        Ok(Self(sign * total))
    }
}

/// A decimal number times an integer, truncated; `None` if it is not a number.
fn scale_decimal(number: &str, unit: i128) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    // More digits do not change the resulting integer.
    let fraction = fraction.get(..18).unwrap_or(fraction);
    if !digits(whole) || !digits(fraction) || whole.len() > 18 {
        return None;
    }
    let read = |text: &str| if text.is_empty() { Some(0) } else { text.parse::<i128>().ok() };
    let places = 10_i128.pow(u32::try_from(fraction.len()).ok()?);
    Some(read(whole)?.checked_mul(unit)? + read(fraction)?.checked_mul(unit)? / places)
}

/// A duration that is not negative.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PositiveSpan(pub Span);

impl FromStr for PositiveSpan {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let span: Span = text.parse()?;
        if span.as_nanoseconds() < 0 {
            return Err(ValueError::new("duration", text, "it cannot be negative"));
        }
        Ok(Self(span))
    }
}

/// A size in bytes: a number, optionally with `k`, `m`, `g`, `t` or `p` (powers of 1024) and `b` or
/// `ib`, as in docker's `units.RAMInBytes`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Memory(i64);

impl Memory {
    /// In bytes.
    pub fn bytes(self) -> i64 {
        self.0
    }
}

impl FromStr for Memory {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let fix = "use a number with b, k, m or g: 512m, 1.5g";
        let wrong = || ValueError::new("size", text, fix);
        let end = text.rfind(|c: char| c.is_ascii_digit() || c == '.' || c == ' ');
        let (number, unit) = text.split_at(end.ok_or_else(wrong)? + 1);
        let number = number.strip_suffix(' ').unwrap_or(number);
        let power = match unit.to_ascii_lowercase().as_str() {
            "" | "b" => 0,
            "k" | "kb" | "kib" => 1,
            "m" | "mb" | "mib" => 2,
            "g" | "gb" | "gib" => 3,
            "t" | "tb" | "tib" => 4,
            "p" | "pb" | "pib" => 5,
            _ => return Err(wrong()),
        };
        let bytes = number::parse_float(number).ok_or_else(wrong)? * 1024_f64.powi(power);
        if !(0.0..MAX_BYTES).contains(&bytes) {
            return Err(wrong());
        }
        #[expect(
            clippy::cast_possible_truncation,
            reason = "it is in range, and cut as docker does"
        )]
        Ok(Self(bytes as i64))
    }
}

/// Swap of a task, in addition to its memory: a size, or `-1` for unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Swap {
    Unlimited,
    Bytes(i64),
}

impl Swap {
    /// The value for the API.
    pub(crate) fn bytes(self) -> i64 {
        match self {
            Swap::Unlimited => -1,
            Swap::Bytes(bytes) => bytes,
        }
    }
}

impl FromStr for Swap {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text {
            "-1" => Ok(Self::Unlimited),
            size => size.parse::<Memory>().map(|size| Self::Bytes(size.bytes())),
        }
    }
}

/// The lowest number of bytes that is too large.
const MAX_BYTES: f64 = 9_223_372_036_854_775_808.0;

/// Processors in billionths: `0.5` or `2`. `1/3` is rejected, because it is not a whole number of
/// billionths.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cpus(i64);

impl Cpus {
    /// In billionths of a processor.
    pub(crate) fn nano(self) -> i64 {
        self.0
    }
}

impl FromStr for Cpus {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        const NANO: i128 = 1_000_000_000;
        let wrong = |fix| ValueError::new("number of processors", text, fix);
        let (above, below) = number::parse_rational(text)
            .filter(|(above, _)| *above >= 0)
            .and_then(|(above, below)| Some((above.checked_mul(NANO)?, below)))
            .ok_or_else(|| wrong("write 0.5, 1 or 2.25"))?;
        if above % below != 0 {
            return Err(wrong("too many decimal places"));
        }
        Ok(Self(i64::try_from(above / below).map_err(|_| wrong("too many"))?))
    }
}

/// A ratio from 0 to 1, with the engine's precision.
#[derive(Debug, Clone, Copy, Default, PartialEq, PartialOrd)]
pub struct Ratio(f32);

impl Ratio {
    /// The number with the shortest notation: 0.1, not 0.10000000149.
    pub fn as_f64(self) -> f64 {
        // Convert it through text, because both precisions have the same shortest notation.
        self.0.to_string().parse().unwrap_or_default()
    }
}

impl FromStr for Ratio {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let wrong = || ValueError::new("ratio", text, "use a number from 0 to 1");
        any_ratio(text).ok().filter(|ratio| (0.0..=1.0).contains(&ratio.0)).ok_or_else(wrong)
    }
}

/// A ratio without limits, which engines accept for rollbacks.
///
/// # Errors
/// [`ValueError`] if it is not a number.
pub fn any_ratio(text: &str) -> Result<Ratio, ValueError> {
    let ratio = number::parse_float(text).filter(|ratio| ratio.is_finite());
    let ratio = ratio.map(|ratio| Ratio(ratio as f32));
    ratio.ok_or_else(|| ValueError::new("ratio", text, "use a number from 0 to 1"))
}

/// `KEY=VALUE`; `KEY` alone has an empty value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyValue {
    pub key: String,
    pub value: String,
}

impl From<&str> for KeyValue {
    fn from(text: &str) -> Self {
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        Self { key: key.into(), value: value.into() }
    }
}

/// A label: `KEY=VALUE`, with a non-empty key without spaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Label(pub KeyValue);

impl FromStr for Label {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let pair = KeyValue::from(text);
        if pair.key.trim().is_empty() {
            return Err(ValueError::new("label", text, "empty name"));
        }
        if pair.key.trim_start_matches([' ', '\t']).contains([' ', '\t']) {
            return Err(ValueError::new("label", text, "the name contains a space"));
        }
        Ok(Self(pair))
    }
}

/// Parses docker's booleans: `true`, `1`, `t`, `false`, `0`, `f`.
///
/// # Errors
/// [`ValueError`] for other values.
pub fn parse_bool(text: &str) -> Result<bool, ValueError> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(ValueError::new("truth value", text, "use true or false")),
    }
}

/// The fields of `a=1,b=2`; fields that contain a comma are in double quotes. `what` names the text
/// in errors.
///
/// # Errors
/// [`ValueError`] if a quote is not closed, or there is nothing.
pub fn fields(what: &'static str, text: &str) -> Result<Vec<String>, ValueError> {
    let wrong = |fix| ValueError::new(what, text, fix);
    if text.is_empty() {
        return Err(wrong("it is empty"));
    }
    fields::split_fields(text).map_err(wrong)
}

/// Whether a text has the format `key=value,…`. As docker, selects between the long and short form
/// of ports and networks.
pub(crate) fn is_long_form(text: &str) -> bool {
    let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.match_indices('=')
        .any(|(at, _)| text[..at].ends_with(word) && text[at + 1..].starts_with(word))
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}b", self.0)
    }
}

/// Earlier name of [`parse_bool`].
#[doc(hidden)]
#[deprecated(note = "use `parse_bool`")]
pub use self::parse_bool as truth;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn nanoseconds(text: &str) -> Option<i64> {
        text.parse().ok().map(Span::as_nanoseconds)
    }

    #[test]
    fn durations_are_gos() {
        for (text, expected) in [
            ("0", 0),
            ("1ns", 1),
            ("1.5us", 1_500),
            ("2µs", 2_000),
            ("300ms", 300_000_000),
            ("1m30s", 90_000_000_000),
            ("1.5h", 5_400_000_000_000),
            ("-3s", -3_000_000_000),
            ("+3s", 3_000_000_000),
            (".5s", 500_000_000),
            ("1h0m0.000000001s", 3_600_000_000_001),
        ] {
            assert_eq!(nanoseconds(text), Some(expected), "{text}");
        }
        for text in ["", "3", "s", "1x", "1 s", "1d", ".s", "--1s", "99999999999h", "1.2.3s"] {
            assert_eq!(nanoseconds(text), None, "{text}");
        }
        assert_eq!(
            "-1s".parse::<PositiveSpan>().unwrap_err().to_string(),
            "invalid duration `-1s`: it cannot be negative"
        );
    }

    #[test]
    fn sizes_are_powers_of_1024() {
        let bytes = |text: &str| text.parse::<Memory>().ok().map(Memory::bytes);
        for (text, expected) in [
            ("0", 0),
            ("32", 32),
            ("32b", 32),
            ("32k", 32 << 10),
            ("32KiB", 32 << 10),
            ("32 mb", 32 << 20),
            ("1.5g", 3 << 29),
            ("1T", 1 << 40),
        ] {
            assert_eq!(bytes(text), Some(expected), "{text}");
        }
        for text in ["", "m", "-1", "1x", "1mm", "1bb", "32  b", "1.2.3", "9999999999p"] {
            assert_eq!(bytes(text), None, "{text}");
        }
    }

    #[test]
    fn processors_are_exact() {
        let nano = |text: &str| text.parse::<Cpus>().ok().map(Cpus::nano);
        assert_eq!(nano("0.5"), Some(500_000_000));
        assert_eq!(nano("1/4"), Some(250_000_000));
        assert_eq!(nano("2"), Some(2_000_000_000));
        for text in ["", "x", "1/3", "1/0", "0.0000000001", "-1"] {
            assert_eq!(nano(text), None, "{text}");
        }
    }

    #[test]
    fn a_ratio_is_written_as_it_was_read() {
        assert_eq!("0.1".parse::<Ratio>().unwrap().as_f64().to_string(), "0.1");
        assert!("1.1".parse::<Ratio>().is_err() && "NaN".parse::<Ratio>().is_err());
    }

    #[test]
    fn labels_have_names() {
        assert_eq!("a=b=c".parse::<Label>().unwrap().0.value, "b=c");
        assert_eq!("a".parse::<Label>().unwrap().0.value, "");
        assert!("=a".parse::<Label>().is_err() && "a b=c".parse::<Label>().is_err());
    }

    #[test]
    fn a_field_may_hold_a_comma() {
        let fields = fields("mount", r#"type=volume,"volume-opt=o=addr=1,rw""#).unwrap();
        assert_eq!(fields, ["type=volume", "volume-opt=o=addr=1,rw"]);
        assert!(is_long_form("a=b") && !is_long_form("8080:80") && !is_long_form("=b"));
    }

    proptest! {
        #[test]
        fn no_text_is_too_strange(text in "\\PC{0,20}") {
            let _ = (text.parse::<Span>(), text.parse::<Memory>(), text.parse::<Cpus>());
        }

        #[test]
        fn whole_seconds_are_read(count in 0i64..1_000_000_000) {
            prop_assert_eq!(nanoseconds(&format!("{count}s")), Some(count * 1_000_000_000));
        }
    }
}
