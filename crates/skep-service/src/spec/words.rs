//! Splits a command line into words.

use std::{iter::Peekable, str::Chars, str::FromStr};

use crate::spec::value_error::ValueError;

/// Splits words as docker does: `sh -c 'echo a b'` has three. A backslash escapes any character, also in double
/// quotes and at the end of a line; a `#` at the start of a word begins a comment. Source: `github.com/google/shlex`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Words(pub Vec<String>);

impl FromStr for Words {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let mut rest = text.chars().peekable();
        let mut words = Vec::new();
        let is_blank = |c: &char| matches!(c, ' ' | '\t' | '\r' | '\n');
        loop {
            while rest.next_if(is_blank).is_some() {}
            match rest.peek() {
                None => return Ok(Self(words)),
                Some('#') => while rest.next().is_some_and(|c| c != '\n') {},
                Some(_) => {
                    let word = next_word(&mut rest, is_blank);
                    words.push(word.map_err(|fix| ValueError::new("command", text, fix))?);
                }
            }
        }
    }
}

/// The next word, or the missing terminator.
fn next_word(
    rest: &mut Peekable<Chars<'_>>,
    is_blank: impl Fn(&char) -> bool,
) -> Result<String, &'static str> {
    const OPEN: &str = "a quote is not closed";
    let mut word = String::new();
    let mut quote = None;
    loop {
        match (rest.next_if(|c| quote.is_some() || !is_blank(c)), quote) {
            (None, None) => return Ok(word),
            (None, Some(_)) => return Err(OPEN),
            (Some(end), Some(begin)) if end == begin => quote = None,
            (Some('\\'), None | Some('"')) => match rest.next() {
                Some(any) => word.push(any),
                None if quote.is_some() => return Err(OPEN),
                None => return Err("a character must follow the last backslash"),
            },
            (Some(begin @ ('"' | '\'')), None) => quote = Some(begin),
            (Some(plain), _) => word.push(plain),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn words_are_dockers() {
        for (text, expected) in [
            ("", vec![]),
            ("sh -c 'echo a  b'", vec!["sh", "-c", "echo a  b"]),
            (r#"sh -c "a \d \q""#, vec!["sh", "-c", "a d q"]),
            ("a \\\n  b \\\n", vec!["a", "\n", "b", "\n"]),
            ("a\r\n b\r c", vec!["a", "b", "c"]),
            (r#"a'b'"c"\ d '' "#, vec!["abc d", ""]),
            (r"'a\b'", vec![r"a\b"]),
            ("a#b # c d\n#e\nf", vec!["a#b", "f"]),
        ] {
            assert_eq!(text.parse::<Words>().unwrap().0, expected, "{text}");
        }
        for text in ["'", "a \"b", "\"a\\", "a\\"] {
            assert!(text.parse::<Words>().is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_is_quoted_comes_back(words in prop::collection::vec("[^']{0,9}", 0..5)) {
            let text: String = words.iter().map(|word| format!("'{word}' ")).collect();
            prop_assert_eq!(text.parse::<Words>().unwrap().0, words);
        }
    }
}
