//! Go templates over JSON values, as docker and docker-machine take them after `--format`.
//!
//! ```
//! use skep_template::{Template, Type};
//!
//! let machine = serde_json::json!({ "Name": "web1", "Labels": ["env=prod", "tier=web"] });
//! let template = Template::parse("{{.Name}}: {{range .Labels}}{{.}} {{end}}")?;
//! assert_eq!(template.render(&machine, Type::Json)?, "web1: env=prod tier=web ");
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! The language is that of Go's `text/template` (<https://pkg.go.dev/text/template>) without
//! templates that call each other: fields, variables, pipelines, `if`, `with`, `range`, the
//! comparisons, `and`, `or`, `not`, `len`, `index`, `print`, `println`, `printf`, docker's `json`,
//! `join`, `split`, `lower`, `upper`, `title`, `pad` and `truncate`, and docker-machine's
//! `prettyjson`. Values print as Go prints them, and errors are in Go's words, for scripts look at
//! both. Go knows more of a value than JSON says: [`Type`].
//!
//! No crate on crates.io that is kept up reads this language and prints values so; the engines of
//! other template languages differ in nearly every construct.
//!
//! **Never here:** files, clocks or environment variables: a template and a value produce text or
//! an error. No input panics; nesting is limited, and so is the stack.
//!
//! **Start reading** at [`Template`].

mod datum;
mod error;
mod eval;
mod functions;
mod lex;
mod parse;
mod print;
mod printf;
mod template;
mod time;
mod types;

pub use error::{ExecutionError, ParseError};
pub use functions::{escape_json, pretty_json};
#[doc(hidden)]
#[deprecated]
pub use functions::{escaped, pretty};
#[doc(hidden)]
#[deprecated]
pub use print::bytes;
pub use print::decode_bytes;
pub use template::Template;
pub use time::{duration_text, time_text};
pub use types::{Field, Struct, Type};
