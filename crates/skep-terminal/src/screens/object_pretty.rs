//! `skep secret inspect --pretty` and `skep config inspect --pretty`: docker's output.

use serde_json::Value;
use skep_service::objects::ObjectKind;
use skep_template::{decode_bytes, time_text};

use super::fields::{Fields, Screen};

/// Formats a secret or config from the engine's JSON. Configs are shown with their content.
pub fn format_object(object: &Value, kind: ObjectKind) -> String {
    let object = Fields(object);
    let gap = match kind {
        ObjectKind::Secret => ["              ", "              ", "        "],
        ObjectKind::Config => ["\t\t\t", "\t\t\t", "            \t"],
    };
    let mut out = Screen::default();
    out.line(&format!("ID:{}", gap[0]), object.at("ID").text());
    out.line(&format!("Name:{}", gap[1]), object.at("Spec/Name").text());
    let labels = object.at("Spec/Labels");
    if labels.has_any() {
        out.line("", "Labels:");
        out.entries(" - ", "=", &labels.entries());
    }
    if kind == ObjectKind::Secret {
        out.line("Driver:            ", object.at("Spec/Driver/Name").text());
    }
    for (title, field) in [("Created at:", "CreatedAt"), ("Updated at:", "UpdatedAt")] {
        let time = time_text(&object.at(field).text()).to_lowercase();
        out.line(&format!("{title}{}", gap[2]), time);
    }
    if kind == ObjectKind::Config {
        out.line("", "Data:");
        let data = decode_bytes(&object.at("Spec/Data").text());
        out.as_it_is(&format!("\n{}", String::from_utf8_lossy(&data)));
    }
    // docker's template begins without a newline.
    out.end().split_off(1)
}
