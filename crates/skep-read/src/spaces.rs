//! Characters that look like a space or like nothing, as text copied from a web page has them.

const LOOKALIKES: [(char, &str); 6] = [
    ('\u{a0}', "a no-break space"),
    ('\u{202f}', "a narrow no-break space"),
    ('\u{2007}', "a figure space"),
    ('\u{2003}', "an em space"),
    ('\u{3000}', "an ideographic space"),
    ('\u{200b}', "a zero-width space"),
];

/// Describes the first character of a line that is easily taken for a space, for the error about that line.
///
/// ```
/// let found = skep_read::describe_odd_space("name\u{a0}= 1");
/// assert_eq!(found.as_deref(), Some("a no-break space (U+00A0) in column 5"));
/// ```
pub fn describe_odd_space(line: &str) -> Option<String> {
    line.chars().zip(1..).find_map(|(found, column)| {
        let (_, name) = LOOKALIKES.iter().find(|(odd, _)| *odd == found)?;
        Some(format!("{name} (U+{:04X}) in column {column}", u32::from(found)))
    })
}
