//! Parses numbers in Go's format, because docker's flags accept what `strconv` and `math/big`
//! accept: `010` is 8, `0x10` is 16, `1_000` is a thousand.

use crate::spec::value_error::ValueError;

/// An unsigned integer, as parsed by `strconv.ParseUint` with base 0.
pub(crate) fn parse_unsigned(text: &str) -> Option<i128> {
    let (radix, digits) = match text.as_bytes() {
        [b'0', b'x' | b'X', _, ..] => (16, &text[2..]),
        [b'0', b'o' | b'O', _, ..] => (8, &text[2..]),
        [b'0', b'b' | b'B', _, ..] => (2, &text[2..]),
        [b'0', _, ..] => (8, &text[1..]),
        _ => (10, text),
    };
    let digits = without_underscores(digits, radix != 10)?;
    let is_number = digits.chars().all(|digit| digit.is_digit(radix));
    i128::from_str_radix(&digits, radix).ok().filter(|_| is_number)
}

/// Underscores are permitted between two digits, and after the base prefix.
fn without_underscores(digits: &str, behind_base: bool) -> Option<String> {
    let framed = format!("{}{digits}", if behind_base { "0" } else { "" });
    let alone = |(at, _): (usize, &str)| {
        let is_digit = |c: char| c.is_ascii_hexdigit();
        !framed[..at].ends_with(is_digit) || !framed[at + 1..].starts_with(is_digit)
    };
    (!framed.match_indices('_').any(alone)).then(|| digits.replace('_', ""))
}

/// Parses a flag's unsigned integer.
///
/// # Errors
/// [`ValueError`] for other values.
pub fn count(text: &str) -> Result<u64, ValueError> {
    let number = parse_unsigned(text).and_then(|number| number.try_into().ok());
    number.ok_or_else(|| ValueError::new("number", text, "write 0, 1, 2, …"))
}

/// Parses a signed integer.
///
/// # Errors
/// [`ValueError`] for other values.
pub fn signed(text: &str) -> Result<i64, ValueError> {
    let (sign, digits) = split_sign(text);
    let number = parse_unsigned(digits).and_then(|number| (sign * number).try_into().ok());
    number.ok_or_else(|| ValueError::new("number", text, "write 0, 1, 2, …"))
}

fn split_sign(text: &str) -> (i128, &str) {
    match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    }
}

/// A floating-point number, as parsed by `strconv.ParseFloat`.
pub(crate) fn parse_float(text: &str) -> Option<f64> {
    let (sign, rest) = split_sign(text);
    match rest.strip_prefix("0x").or_else(|| rest.strip_prefix("0X")) {
        Some(digits) => {
            parse_hex_float(digits).map(|number| if sign < 0 { -number } else { number })
        }
        None => without_underscores(text, false)?.parse().ok(),
    }
}

/// `1.8p-2`: the exponent is a power of 2, and required.
fn parse_hex_float(text: &str) -> Option<f64> {
    let (number, exponent) = text.split_once(['p', 'P'])?;
    let (before, behind) = number.split_once('.').unwrap_or((number, ""));
    let digits = parse_unsigned(&format!("0x{before}{behind}"))?;
    let places = i32::try_from(behind.len()).ok()?;
    Some(digits as f64 * 2_f64.powi(exponent.parse::<i32>().ok()?.checked_sub(4 * places)?))
}

/// A fraction as parsed by `big.Rat`, with numerator and denominator: `1/4`, `0.25`, `25e-2`.
pub(crate) fn parse_rational(text: &str) -> Option<(i128, i128)> {
    let (sign, text) = split_sign(text);
    if let Some((above, below)) = text.split_once('/') {
        return Some((
            sign * parse_unsigned(above)?,
            parse_unsigned(below).filter(|below| *below != 0)?,
        ));
    }
    if text.starts_with("0x") {
        return Some((sign * parse_unsigned(text)?, 1));
    }
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (before, behind) = number.split_once('.').unwrap_or((number, ""));
    let digits = without_underscores(&format!("{before}{behind}"), false)?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(i32::try_from(behind.len()).ok()?)?;
    let number = digits.parse::<i128>().ok().filter(|_| !digits.starts_with(['+', '-']))?;
    let power = 10_i128.checked_pow(exponent.unsigned_abs())?;
    match exponent {
        0.. => Some((sign * number.checked_mul(power)?, 1)),
        _ => Some((sign * number, power)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_base_is_written_before_the_digits() {
        let read = |text: &str| count(text).ok();
        for (text, number) in [
            ("0", 0),
            ("10", 10),
            ("010", 8),
            ("0x1F", 31),
            ("0o17", 15),
            ("0b11", 3),
            ("1_000", 1000),
            ("0x_10", 16),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(read(text), Some(number), "{text}");
        }
        for text in
            ["", "08", "0x", "1_", "_1", "1__0", "+1", "-1", "1.5", "1e3", "18446744073709551616"]
        {
            assert_eq!(read(text), None, "{text}");
        }
        assert_eq!((signed("-0x10").ok(), signed("+1").ok()), (Some(-16), Some(1)));
        assert!(signed("--1").is_err() && signed("-").is_err());
    }

    #[test]
    fn fractions_have_three_forms() {
        assert_eq!(parse_rational("1/4"), Some((1, 4)));
        assert_eq!(parse_rational("-0.25"), Some((-25, 100)));
        assert_eq!(parse_rational("25e-2"), Some((25, 100)));
        assert_eq!(parse_rational("+1.5e3"), Some((1500, 1)));
        assert_eq!(parse_rational("1_0"), Some((10, 1)));
        for text in ["", ".", "e1", "1/0", "1/-2", "x", "1e", "1e999", "--1"] {
            assert_eq!(parse_rational(text), None, "{text}");
        }
        assert_eq!(
            (parse_float("0x1p-2"), parse_float("-0x1.8p1"), parse_float("0x1")),
            (Some(0.25), Some(-3.0), None)
        );
        assert_eq!(
            (parse_float("1e-1"), parse_float("1_0.5"), parse_float("_1")),
            (Some(0.1), Some(10.5), None)
        );
    }

    proptest! {
        #[test]
        fn no_text_is_too_strange(text in "[-+0-9a-fxoEb_./é]{0,12}") {
            let _ = (count(&text), signed(&text), parse_float(&text), parse_rational(&text));
        }

        #[test]
        fn plain_numbers_are_themselves(number in 1_u64..) {
            prop_assert_eq!(count(&number.to_string()), Ok(number));
            prop_assert_eq!(count(&format!("0{number:o}")), Ok(number));
        }
    }
}
