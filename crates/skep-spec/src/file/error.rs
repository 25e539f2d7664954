//! Errors in a cluster file, with their positions.

/// Why a file is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    #[error("line {line}, column {column}: {text}")]
    At {
        /// From 1.
        line: usize,
        /// From 1, in characters.
        column: usize,
        text: String,
    },
    /// An error without a single position.
    #[error("{0}")]
    Whole(String),
}

/// The similarity from which a known key is suggested.
const ALIKE: f64 = 0.75;

impl FileError {
    pub(super) fn of(text: &str, error: &toml::de::Error) -> Self {
        let message = unknown_key(error.message()).unwrap_or_else(|| error.message().to_owned());
        let Some(span) = error.span() else { return Self::Whole(message) };
        Self::at(text, span.start, message)
    }

    pub(super) fn of_value(error: impl ToString) -> Self {
        Self::Whole(error.to_string())
    }

    pub(super) fn at(text: &str, byte: usize, message: String) -> Self {
        let before = text.get(..byte).unwrap_or(text);
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        let text = match text.lines().nth(line - 1).and_then(skep_read::describe_odd_space) {
            Some(space) => format!("{message}; the line has {space}"),
            None => message,
        };
        Self::At { line, column, text }
    }
}

/// Shortens serde's ``unknown field `a`, expected one of `b`, `c` `` to the most similar key.
fn unknown_key(message: &str) -> Option<String> {
    let rest = message.strip_prefix("unknown field `")?;
    let (key, others) = rest.split_once('`')?;
    let known = others.split('`').skip(1).step_by(2);
    let alike = known.map(|other| (strsim::jaro_winkler(key, other), other));
    let nearest = alike.max_by(|(one, _), (other, _)| one.total_cmp(other));
    Some(match nearest {
        Some((score, name)) if score > ALIKE => {
            format!("unknown key `{key}`; did you mean `{name}`?")
        }
        _ => format!("unknown key `{key}`{}", others.replacen(", expected", "; expected", 1)),
    })
}
