//! Lists in docker's formats: a table, single fields, or a template per line.
//!
//! Source: `cli/command/formatter` of docker/cli.

use serde_json::Value;
use skep_template::{ExecutionError, Template, Type};

use crate::{columns, format::ListFormat, visible};

/// Why a list cannot be rendered in a format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ListError {
    #[error("this list does not support the format raw")]
    RawUnsupported,
    /// The template uses a field that the list does not have.
    #[error("{message}")]
    UnknownField {
        /// The template's error in Go's format.
        message: String,
        /// The fields of the list.
        fields: Vec<&'static str>,
    },
    /// Any other error of a template, in Go's format.
    #[error("{0}")]
    Template(String),
}

impl ListError {
    /// The error of a template for a list with these `fields`, which have their titles.
    pub(crate) fn of_template(
        error: &ExecutionError,
        prefix: &str,
        fields: &[(&'static str, &str)],
    ) -> Self {
        let message = format!("{prefix}{error}");
        match error.missing {
            Some(_) => {
                let fields = fields.iter().map(|(field, _)| *field).collect();
                Self::UnknownField { message, fields }
            }
            None => Self::Template(message),
        }
    }
}

/// The columns and rows of a list.
#[derive(Debug)]
pub struct List {
    /// The key in JSON.
    pub name: &'static str,
    /// docker's type name for a line, used in errors.
    pub of: &'static str,
    /// The fields of a line with their table titles.
    pub fields: &'static [(&'static str, &'static str)],
    /// The default columns, as a template.
    pub table: &'static str,
    /// The labels of the format `raw` with their fields.
    pub raw: &'static [(&'static str, &'static str)],
}

impl List {
    /// The lines as a table with the default columns.
    pub fn table(&self, lines: &[Value]) -> String {
        let template = parse_template(self.table);
        // A built-in template only uses existing fields.
        template.and_then(|template| self.render_table(&template, lines)).unwrap_or_default()
    }

    /// The lines in a format; `None` for JSON, which each list prints itself.
    ///
    /// # Errors
    /// [`ListError`] if the format does not fit the list.
    pub fn text(
        &self,
        format: &ListFormat,
        quiet: bool,
        lines: &[Value],
    ) -> Result<Option<String>, ListError> {
        let raw = || {
            let fields = self.raw.iter().take(if quiet { 1 } else { usize::MAX });
            let fields = fields.map(|(word, field)| format!("{word}: {{{{.{field}}}}}"));
            let end = if quiet { "" } else { "\n" };
            parse_template(&(fields.collect::<Vec<_>>().join("\n") + end))
        };
        Ok(Some(match format {
            ListFormat::Table(None) | ListFormat::Json if quiet => {
                let lines: Vec<_> = lines.iter().map(escape_fields).collect();
                self.render_lines(
                    &parse_template(&format!("{{{{.{}}}}}", self.fields[0].0))?,
                    &lines,
                )?
            }
            ListFormat::Raw if self.raw.is_empty() => {
                return Err(ListError::RawUnsupported);
            }
            ListFormat::Table(None) => self.table(lines),
            ListFormat::Table(Some(template)) => self.render_table(template, lines)?,
            ListFormat::Each(template) => self.render_lines(template, lines)?,
            ListFormat::Raw => self.render_lines(&raw()?, lines)?,
            ListFormat::Json => return Ok(None),
        }))
    }

    fn render_lines(&self, template: &Template, lines: &[Value]) -> Result<String, ListError> {
        let line = |line| match template.render(line, Type::Row(self.of)) {
            Ok(text) => Ok(text + "\n"),
            Err(error) => {
                Err(ListError::of_template(&error, "template parsing error: ", self.fields))
            }
        };
        lines.iter().map(line).collect()
    }

    fn render_table(&self, template: &Template, lines: &[Value]) -> Result<String, ListError> {
        let lines: Vec<_> = lines.iter().map(escape_fields).collect();
        let lines = self.render_lines(template, &lines)?;
        let titles: Value = self.fields.iter().copied().collect();
        // Nested fields have no title.
        let header = template.render(&titles, Type::Header).unwrap_or_default();
        Ok(columns::align(&format!("{header}\n{lines}"), columns::DOCKER))
    }
}

fn parse_template(text: &str) -> Result<Template, ListError> {
    Template::parse(text).map_err(|error| ListError::Template(error.to_string()))
}

/// Escapes control characters in a line's texts, so that they have their visible width.
fn escape_fields(line: &Value) -> Value {
    let Value::Object(fields) = line else { return line.clone() };
    let shown = |(name, value): (&String, &Value)| {
        let value = match value {
            Value::String(text) => Value::String(visible::line(text).into_owned()),
            other => other.clone(),
        };
        (name.clone(), value)
    };
    fields.iter().map(shown).collect()
}
