//! Errors of templates, with Go's messages.

/// A syntax error in a template.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("template: :{line}: {reason}")]
pub struct ParseError {
    /// The line in the template, from 1.
    pub line: usize,
    pub reason: String,
}

/// An error while executing a template.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("template: :{line}:{column}: executing \"\" at <{at}>: {reason}")]
pub struct ExecutionError {
    /// The line in the template, from 1.
    pub line: usize,
    /// The byte in this line, from 0.
    pub column: usize,
    /// The part of the template that was being evaluated.
    pub at: String,
    pub reason: String,
    /// The field that does not exist, if that is the reason.
    pub missing: Option<String>,
}

/// The line of a byte offset, from 1.
pub(crate) fn line_number(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|&byte| byte == b'\n').count()
}

/// Maximum length of an action in errors, in characters.
const CONTEXT: usize = 20;

impl ExecutionError {
    /// An error at a range of bytes in a template.
    pub(crate) fn new(source: &str, (start, end): (usize, usize), reason: String) -> Self {
        let before = source.get(..start).unwrap_or_default();
        let column = before.rfind('\n').map_or(start, |newline| start - newline - 1);
        let text = source.get(start..end).unwrap_or_default();
        let mut at: String = text.chars().take(CONTEXT).collect();
        if text.chars().count() > CONTEXT {
            at.push_str("...");
        }
        Self { line: line_number(source, start), column, at, reason, missing: None }
    }
}
