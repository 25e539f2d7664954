//! JSON as `docker … inspect` prints it.

use serde_json::Value;

use crate::visible;

/// Formats a list with an indent of four spaces, the escapes of Go's encoder, and a final newline.
pub fn docker_json(list: &[Value]) -> String {
    if list.is_empty() {
        return "[]\n".into();
    }
    let written = skep_template::pretty_json(&list.into());
    debug_assert!(written.is_ok(), "a value that was read can be written");
    visible::json(&skep_template::escape_json(&written.unwrap_or_default())) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_look_like_dockers() {
        assert_eq!(docker_json(&[]), "[]\n");
        let value = serde_json::json!({"b": "a <&> b\n", "a": {}, "l": [], "n": [1]});
        let expected = "[\n    {\n        \"b\": \"a \\u003c\\u0026\\u003e b\\n\",\n        \"a\": {},\n        \
            \"l\": [],\n        \"n\": [\n            1\n        ]\n    }\n]\n";
        assert_eq!(docker_json(&[value]), expected);
    }
}
