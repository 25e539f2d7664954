//! A parsed template.

use serde_json::Value;

use crate::{ExecutionError, ParseError, Type, eval, parse};

/// A parsed template.
#[derive(Debug, Clone)]
pub struct Template {
    source: String,
    nodes: Vec<parse::Node>,
}

impl Template {
    /// Parses a template.
    ///
    /// # Errors
    /// [`ParseError`], with Go's message.
    pub fn parse(source: &str) -> Result<Self, ParseError> {
        let nodes = parse::parse_template(source)?;
        Ok(Self { source: source.to_owned(), nodes })
    }

    /// The same template, with `\t` and `\n` in its text (not in actions) converted to tabs and
    /// line breaks.
    #[must_use]
    pub fn with_escapes(mut self) -> Self {
        parse::each_text(&mut self.nodes, &|text| {
            *text = text.replace(r"\t", "\t").replace(r"\n", "\n");
        });
        self
    }

    /// Renders the template for a value of the type `of`.
    ///
    /// # Errors
    /// [`ExecutionError`], with Go's message.
    pub fn render(&self, value: &Value, of: Type) -> Result<String, ExecutionError> {
        eval::render(&self.source, &self.nodes, value, of)
    }
}
