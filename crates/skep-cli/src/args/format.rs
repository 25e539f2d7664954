//! What `--format` takes: docker's words and Go templates.

use clap::Args;
pub use skep_terminal::format::{InspectFormat, ListFormat};

/// Output options of a list that docker also has.
#[derive(Debug, Clone, Args)]
pub struct TemplateListing {
    /// Output format: table, raw, json or a Go template
    ///
    /// A template is applied to each line; 'table TEMPLATE' adds a header.
    #[arg(long, default_value = "table")]
    pub format: ListFormat,
    /// Only print names or IDs
    #[arg(long, short)]
    pub quiet: bool,
}

/// Output options of `inspect`.
#[derive(Debug, Clone, Args)]
pub struct Inspection {
    /// Output format: json, or a Go template such as '{{.ID}}'
    ///
    /// Default: indented JSON.
    #[arg(long, short, value_name = "FORMAT")]
    format: Option<InspectFormat>,
    /// Print a readable summary instead of JSON
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
}

impl Inspection {
    /// The format that the flags select.
    pub fn format(&self) -> InspectFormat {
        if self.pretty { InspectFormat::Pretty } else { self.format.clone().unwrap_or_default() }
    }
}
