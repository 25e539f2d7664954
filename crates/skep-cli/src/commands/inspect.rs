//! Output of `inspect`: the objects found, then an error for each missing one.

use serde_json::Value;
use skep_template::Struct;
use skep_terminal::screens::inspect::{render_json_line, render_template};

use super::{hand_on, print_text};
use crate::{args::format::InspectFormat, failure::Failure, screens::docker_json};

/// The objects that were found, as the engine sent them, and a message for each that was not.
#[derive(Debug, Default)]
pub(super) struct Inspected {
    pub(super) found: Vec<Value>,
    pub(super) missing: Vec<String>,
}

impl Inspected {
    /// Prints the objects, which docker reads into the struct `of`; `pretty` formats each as a summary.
    pub(super) fn print(
        self,
        format: &InspectFormat,
        of: &'static Struct,
        pretty: impl FnOnce(&[Value]) -> String,
    ) -> Result<(), Failure> {
        let Self { found, mut missing } = self;
        match format {
            InspectFormat::Indented => print_text(&docker_json(&found))?,
            InspectFormat::Line => print_text(&render_json_line(found))?,
            // Prints nothing if one of the objects is missing.
            InspectFormat::Pretty if missing.is_empty() => print_text(&pretty(&found))?,
            InspectFormat::Pretty => {}
            InspectFormat::Each(template) => {
                let mut lines = String::new();
                for object in &found {
                    match render_template(template, object, of) {
                        Ok(line) => lines += &(line + "\n"),
                        Err(error) => missing.push(error),
                    }
                }
                hand_on(if lines.is_empty() { "\n" } else { &lines })?;
            }
        }
        if missing.is_empty() { Ok(()) } else { Err(Failure::failed(missing.join("\n"))) }
    }
}
