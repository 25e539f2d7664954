//! Splits the values of `--mount` and `--secret` at commas, as docker does: they are a line of CSV.

const OPEN: &str = "a quote is not closed";

/// The fields of a text's first line. A field that begins with a double quote extends to the
/// closing quote and can contain commas, and quotes as `""`. Quotes are not permitted elsewhere.
pub(crate) fn split_fields(text: &str) -> Result<Vec<String>, &'static str> {
    let mut fields = Vec::new();
    let mut rest = text;
    loop {
        let (field, behind) = match rest.strip_prefix('"') {
            Some(quoted) => quoted_field(quoted)?,
            None => {
                let end = rest.find([',', '\n']).unwrap_or(rest.len());
                let (field, behind) = rest.split_at(end);
                if field.contains('"') {
                    return Err("a quote must enclose the whole field");
                }
                (field.to_owned(), behind)
            }
        };
        fields.push(field);
        match behind.strip_prefix(',') {
            Some(next) => rest = next,
            None if behind.is_empty() || behind.starts_with(['\n', '\r']) => return Ok(fields),
            None => return Err("a comma must follow a closing quote"),
        }
    }
}

fn quoted_field(text: &str) -> Result<(String, &str), &'static str> {
    let mut field = String::new();
    let mut rest = text;
    loop {
        let (before, behind) = rest.split_once('"').ok_or(OPEN)?;
        field.push_str(before);
        match behind.strip_prefix('"') {
            Some(next) => {
                field.push('"');
                rest = next;
            }
            None => return Ok((field, behind)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_quote_stands_around_a_field() {
        let read = |text: &str| split_fields(text).ok();
        let some = |fields: &[&str]| Some(fields.iter().map(|&field| field.to_owned()).collect());
        assert_eq!(read(r#"a,"b,""c""",d"#), some(&["a", "b,\"c\"", "d"]));
        assert_eq!(read("a,\nb"), some(&["a", ""]));
        for text in [r#"a"b"#, r#"a="b""#, r#""a"b"#, r#""a"#] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_is_quoted_arrives(wanted in prop::collection::vec("[a-z \\\\'\"#,\n]{0,8}", 1..4)) {
            let quote = |field: &String| format!("\"{}\"", field.replace('"', "\"\""));
            let line = wanted.iter().map(quote).collect::<Vec<_>>().join(",");
            prop_assert_eq!(split_fields(&line).unwrap(), wanted);
        }
    }
}
