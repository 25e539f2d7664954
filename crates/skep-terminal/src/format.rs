//! Output formats of lists and objects: docker's words and Go templates.

use std::str::FromStr;

use skep_template::Template;

/// Output format of a list.
#[derive(Debug, Clone)]
pub enum ListFormat {
    /// A table, with the default columns or a template's.
    Table(Option<Template>),
    /// One JSON document
    Json,
    /// One line per field.
    Raw,
    /// A template applied to each line.
    Each(Template),
}

impl ListFormat {
    /// Whether the list has columns and a header.
    pub fn is_table(&self) -> bool {
        matches!(self, ListFormat::Table(_))
    }

    /// Parses a format. `end` is appended to templates.
    ///
    /// # Errors
    /// The template's error in Go's format, or the list of formats.
    pub fn parse(text: &str, end: &str) -> Result<Self, String> {
        let template = |text: &str| {
            let template = Template::parse(&format!("{}{end}", text.trim_matches(' ')));
            template.map(Template::with_escapes).map_err(|error| error.to_string())
        };
        match text {
            "" | "table" => Ok(ListFormat::Table(None)),
            "json" => Ok(ListFormat::Json),
            "raw" => Ok(ListFormat::Raw),
            text => match text.strip_prefix("table") {
                Some(columns) => {
                    template(columns).map(|template| ListFormat::Table(Some(template)))
                }
                None if text.contains("{{") => template(text).map(ListFormat::Each),
                None => Err(
                    "unknown format: use table, raw, json, or a Go template such as '{{.Name}}'"
                        .to_owned(),
                ),
            },
        }
    }
}

impl FromStr for ListFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text, "")
    }
}

/// Output format of an object.
#[derive(Debug, Clone, Default)]
pub enum InspectFormat {
    /// Indented JSON.
    #[default]
    Indented,
    /// JSON on one line.
    Line,
    /// A readable summary.
    Pretty,
    /// A template applied to each object.
    Each(Template),
}

impl FromStr for InspectFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "" | "raw" => Ok(InspectFormat::Indented),
            "json" => Ok(InspectFormat::Line),
            "pretty" => Ok(InspectFormat::Pretty),
            text => {
                let template = Template::parse(text).map_err(|error| error.to_string());
                template.map(InspectFormat::Each)
            }
        }
    }
}
