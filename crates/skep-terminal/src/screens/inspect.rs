//! Objects of the engine, as `docker … inspect` shows them with a format.

use serde_json::Value;
use skep_template::{Struct, Template, Type};

use crate::visible;

/// The objects as JSON on one line.
pub fn render_json_line(objects: Vec<Value>) -> String {
    visible::json(&skep_template::escape_json(&Value::Array(objects).to_string())) + "\n"
}

/// Applies a template to an object: to docker's type if the template fits it, else to the engine's
/// JSON.
///
/// # Errors
/// The template's error, in docker's words.
pub fn render_template(
    template: &Template,
    object: &Value,
    of: &'static Struct,
) -> Result<String, String> {
    let rendered = template.render(object, Type::Struct(of));
    let rendered = rendered.or_else(|_| template.render(object, Type::Strict));
    rendered.map_err(|error| format!("template parsing error: {error}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::screens::go_types;

    #[test]
    fn a_template_that_does_not_fit_the_type_gets_the_json() {
        let rendered = |template: &str, object: Value, of| {
            render_template(&Template::parse(template).unwrap(), &object, of).unwrap()
        };
        let node = json!({"Description": {"Resources": {"NanoCPUs": 2, "MemoryBytes": 1}}});
        let range = "{{range $k, $v := .Description.Resources}}{{$k}}={{$v}} {{end}}";
        assert_eq!(rendered(range, node, &go_types::NODE), "MemoryBytes=1 NanoCPUs=2 ");
        let service = json!({"Spec": {"Mode": {"Replicated": {"Replicas": 2}}, "New": 1}});
        let range = "{{range $k, $v := .Spec.Mode}}{{$k}} {{end}}{{.Spec.New}}";
        assert_eq!(rendered(range, service, &go_types::SERVICE), "Replicated 1");
    }
}
