//! The list of `docker stack ls`.

use serde_json::{Value, json};

use super::list::List;

/// The list of stacks.
pub const LIST: List = List {
    name: "stacks",
    of: "*formatter.stackContext",
    fields: &[("Name", "NAME"), ("Services", "SERVICES")],
    table: "{{.Name}}\t{{.Services}}",
    raw: &[],
};

/// The fields of a line, for a stack's name with its number of services.
pub fn fields((name, services): &(String, usize)) -> Value {
    json!({"Name": name, "Services": services.to_string()})
}

/// The same line as JSON.
pub fn json((name, services): &(String, usize)) -> Value {
    json!({"name": name, "services": services})
}
