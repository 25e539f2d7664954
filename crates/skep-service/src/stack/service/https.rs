//! The extension key `x-skep-https`: the host names of a service.

use serde_json::{Value, json};

use crate::{
    routes::{Route, is_host_name},
    stack::{
        overlap::can_overlap,
        reader::{Cursor, no_explanation},
        yaml::Content,
    },
};

/// Writes the route to a service's specification. Without update settings of its own, new tasks start first if they can,
/// so that no request waits for one.
pub(super) fn add_route(service: &str, cursor: &Cursor<'_>, spec: &mut Value) {
    let Some(route) = parse_route(service, cursor) else { return };
    let mut networks = spec["TaskTemplate"]["Networks"].as_array().into_iter().flatten();
    if networks.any(|network| network["Target"] == "host") {
        cursor.report::<()>(
            "the proxy cannot reach a service in the network `host`",
            "use an overlay network",
        );
    }
    route.write_to(spec);
    if spec["UpdateConfig"].is_null() && can_overlap(spec) {
        spec["UpdateConfig"] = json!({"Parallelism": 1, "Order": "start-first"});
    }
}

fn parse_route(service: &str, cursor: &Cursor<'_>) -> Option<Route> {
    let mut fields = cursor.fields()?;
    let hosts = fields.take("host");
    let port = fields.take("port");
    fields.end(no_explanation);
    let example = "example: `x-skep-https: {host: shop.example, port: 80}`";
    let hosts = match hosts {
        Some(list) if matches!(list.node.content, Content::List(_)) => list.items()?,
        one => Vec::from_iter(one),
    };
    if hosts.is_empty() {
        return cursor.report("missing `host`", example);
    }
    let hosts = Vec::from_iter(hosts.iter().map(parse_host));
    let Some(port) = port else {
        return cursor.report("missing `port`, the container's port", example);
    };
    let port = match port.integer::<u16>()? {
        0 => return port.report("ports are 1 to 65535", ""),
        number => number,
    };
    Some(Route { service: service.into(), hosts: hosts.into_iter().collect::<Option<_>>()?, port })
}

/// Returns the name as browsers send it.
fn parse_host(cursor: &Cursor<'_>) -> Option<String> {
    let text = cursor.text()?;
    let ascii = idna::domain_to_ascii(text.strip_suffix('.').unwrap_or(&text)).ok();
    ascii.filter(|host| is_host_name(host)).or_else(|| {
        let fix = "use a name such as shop.example, without a scheme, port, path or wildcard";
        cursor.report(format!("invalid host name `{}`", text.escape_debug()), fix)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::stack::{ComposeFile, Project, StackError};

    fn load(value: &str) -> Result<Value, StackError> {
        let text = format!("services:\n  a:\n    image: a\n    x-skep-https: {value}\n");
        let files = [ComposeFile { name: "c.yaml".into(), text }];
        Ok(Project::load("s", &files, "/".as_ref(), &BTreeMap::new())?.services.remove(0).spec)
    }

    #[test]
    fn names_become_what_browsers_send() {
        let spec =
            load("{host: [Shop.Example., bücher.example, shop.example], port: 8080}").unwrap();
        let route = Route::of_spec(&spec).unwrap();
        assert_eq!((route.service.as_str(), route.port), ("s_a", 8080));
        assert_eq!(route.hosts, ["shop.example", "xn--bcher-kva.example"]);
        assert_eq!(spec["UpdateConfig"]["Order"], "start-first");
    }

    #[test]
    fn other_texts_are_refused_at_their_line() {
        let hosts = [
            "a b.example",
            "{env.HOME}",
            "*.example",
            "https://a.example",
            "a:443",
            "192.0.2.1",
            "",
            "a,b",
        ];
        let values = hosts.map(|host| format!("{{host: '{host}', port: 80}}"));
        let others =
            ["a.example", "{host: a}", "{port: 80}", "{host: [], port: 80}", "{host: a, port: 0}"];
        for value in values.iter().map(String::as_str).chain(others) {
            let Err(StackError::Files { faults, .. }) = load(value) else { panic!("{value}") };
            assert!(matches!(&faults[..], [fault] if fault.place.line == 4), "{value}: {faults:?}");
        }
    }
}
