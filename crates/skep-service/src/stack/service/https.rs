//! The extension key `x-skep-https`: the host names of a service.

use serde_json::{Value, json};

use crate::{
    api::raw_spec::uses_host_network,
    routes::{HEALTH_PATH_LABEL, Route, is_host_name, parse_prefix, rules},
    stack::{
        overlap::can_overlap,
        reader::{Cursor, Fields, no_explanation},
        yaml::Content,
    },
};

/// Writes the route to a service's specification. Without update settings of its own, new tasks start first if they can,
/// so that no request waits for one.
pub(super) fn add_route(service: &str, cursor: &Cursor<'_>, spec: &mut Value) {
    let Some(mut fields) = cursor.fields() else { return };
    if let Some(path) = fields.take("health-path").as_ref().and_then(parse_health_path) {
        spec["Labels"][HEALTH_PATH_LABEL] = path.into();
    }
    let Some(route) = parse_route(service, cursor, fields) else { return };
    if uses_host_network(spec) {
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

fn parse_route(service: &str, cursor: &Cursor<'_>, mut fields: Fields<'_>) -> Option<Route> {
    let hosts = fields.take("host");
    let port = fields.take("port");
    let path = fields.take("path").as_ref().map_or(Some(String::new()), parse_path);
    let redirects = fields.take("redirect-from");
    let rules = fields.take("rules").as_ref().map_or(Some(String::new()), parse_rules);
    let reuses_connections = fields.take("reuse-connections").and_then(|value| value.boolean());
    fields.end(no_explanation);
    let example = "example: `x-skep-https: {host: shop.example, port: 80}`";
    let hosts = list_items(hosts)?;
    if hosts.is_empty() {
        return cursor.report("missing `host`", example);
    }
    let hosts = Vec::from_iter(hosts.iter().map(parse_host));
    let redirects = Vec::from_iter(list_items(redirects)?.iter().map(|item| {
        let name = parse_host(item)?;
        if hosts.iter().flatten().any(|host| *host == name) {
            return item.report(
                format!("{name} is in both `host` and `redirect-from`"),
                "remove it from one of them",
            );
        }
        Some(name)
    }));
    let Some(port) = port else {
        return cursor.report("missing `port`, the container's port", example);
    };
    let port = match port.integer::<u16>()? {
        0 => return port.report("ports are 1 to 65535", ""),
        number => number,
    };
    Some(Route {
        service: service.into(),
        hosts: hosts.into_iter().collect::<Option<_>>()?,
        port,
        path: path?,
        redirects: redirects.into_iter().collect::<Option<_>>()?,
        rules: rules?,
        reuses_connections,
    })
}

fn parse_rules(cursor: &Cursor<'_>) -> Option<String> {
    let text = cursor.text()?;
    if text.len() > rules::MAX_LENGTH {
        let problem = format!("the rules are longer than {} KiB", rules::MAX_LENGTH >> 10);
        return cursor.report(problem, "let a service deliver large pages");
    }
    if let Some((index, problem)) = rules::find_forbidden(&text) {
        return cursor
            .report(format!("line {} of the rules: {problem}", index + 1), rules::ALLOWED);
    }
    Some(text.trim_end().into())
}

/// Returns the items of a key that takes one value or a list.
fn list_items(value: Option<Cursor<'_>>) -> Option<Vec<Cursor<'_>>> {
    match value {
        Some(list) if matches!(list.node.content, Content::List(_)) => list.items(),
        one => Some(Vec::from_iter(one)),
    }
}

fn parse_path(cursor: &Cursor<'_>) -> Option<String> {
    let text = cursor.text()?;
    parse_prefix(&text).or_else(|| {
        let fix = "use a prefix such as /api, with only ASCII letters, digits and -._~@ between the slashes";
        cursor.report(format!("invalid path prefix `{}`", text.escape_debug()), fix)
    })
}

fn parse_health_path(cursor: &Cursor<'_>) -> Option<String> {
    let text = cursor.text()?;
    if !text.starts_with('/') {
        let fix = "start it with a slash, for example /health or /health?full=1";
        return cursor.report(format!("invalid path `{}`", text.escape_debug()), fix);
    }
    Some(encode_target(&text))
}

/// Percent-encodes the bytes that a path or a query cannot contain, and keeps existing escapes. Source: RFC 3986, 3.3 and 3.4.
fn encode_target(text: &str) -> String {
    let bytes = text.as_bytes();
    let encode = |(index, byte): (usize, &u8)| {
        let is_escape = matches!(bytes[index..], [b'%', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit());
        if is_escape || byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?".contains(byte) {
            char::from(*byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    bytes.iter().enumerate().map(encode).collect()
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

    use proptest::prelude::*;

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
        let keys = [
            "path: api",
            "path: ''",
            "path: /api/*",
            "path: '/{env.HOME}'",
            "path: /a/../b",
            "path: //",
            "path: [/a]",
            "redirect-from: A",
            "redirect-from: [b, '*.a']",
            "health-path: up",
            "rules: file_server",
            "rules: [encode]",
            "rules: 'respond {$$HOME}'",
            "reuse-connections: often",
        ];
        let keys = keys.map(|key| format!("{{host: a, port: 80, {key}}}"));
        for value in values.iter().chain(&keys).map(String::as_str).chain(others) {
            let Err(StackError::Files { faults, .. }) = load(value) else { panic!("{value}") };
            assert!(matches!(&faults[..], [fault] if fault.place.line == 4), "{value}: {faults:?}");
        }
    }

    #[test]
    fn paths_and_redirects_become_labels() {
        let spec = load("{host: a, port: 80, path: /Api/, redirect-from: WWW.a, health-path: '/ü p?a=%20&b=5%'}").unwrap();
        let route = Route::of_spec(&spec).unwrap();
        assert_eq!(route.hosts, ["a"]);
        assert_eq!(route.redirects, ["www.a"]);
        assert_eq!(spec["Labels"]["skep.https.path"], "/Api");
        assert_eq!(spec["Labels"]["skep.https.health-path"], "/%C3%BC%20p?a=%20&b=5%25");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_health_path_is_one_word_and_is_encoded_once(text in r"/([%a0 \r\n]|.){0,12}") {
            let encoded = encode_target(&text);
            prop_assert!(encoded.bytes().all(|byte| byte.is_ascii_graphic()), "{encoded}");
            prop_assert_eq!(encode_target(&encoded), encoded);
        }
    }
}
