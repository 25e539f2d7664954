//! The requests of the proxy's log.

use serde_json::{Value, json};
use skep_cluster::proxy::request_log::Request;

use super::{
    list::List,
    units::{short_duration, short_size},
};
use crate::visible;

/// The longest method, host or path in a line, in characters. A visitor can send a megabyte.
const MAX_CHARACTERS: usize = 200;

/// The list of requests, for templates.
pub const LIST: List = List {
    name: "requests",
    of: "*formatter.requestContext",
    fields: &[
        ("Time", "TIME"),
        ("Address", "ADDRESS"),
        ("Method", "METHOD"),
        ("Host", "HOST"),
        ("Path", "PATH"),
        ("Status", "STATUS"),
        ("Size", "SIZE"),
        ("Duration", "DURATION"),
        ("Route", "ROUTE"),
        ("Service", "SERVICE"),
        ("Entrance", "ENTRANCE"),
    ],
    table: "",
    raw: &[],
};

/// Returns the line above those of [`render_line`].
pub fn render_header() -> String {
    align(["TIME", "ADDRESS", "STATUS", "DURATION", "SIZE", "REQUEST"])
}

/// Returns a line whose columns have fixed widths, because later lines are unknown.
pub fn render_line(request: &Request) -> String {
    let [method, host, path] =
        [&request.method, &request.host, &request.path].map(|text| shorten(text));
    align([
        &format!("{:.0}", request.time),
        &visible::line(&request.address),
        &request.status.to_string(),
        &short_duration(request.duration),
        &short_size(request.size),
        &format!("{method} {host}{path}"),
    ])
}

fn align([time, address, status, duration, size, request]: [&str; 6]) -> String {
    format!("{time:20}   {address:15}   {status:6}   {duration:>8}   {size:>7}   {request}\n")
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(MAX_CHARACTERS) {
        Some((end, _)) => format!("{}…", visible::line(&text[..end])),
        None => visible::line(text).into_owned(),
    }
}

/// The fields of a line. A visitor's text is escaped here, too, so that it cannot add lines for a script.
pub fn row_fields(request: &Request) -> Value {
    json!({
        "Time": format!("{:.0}", request.time),
        "Address": visible::line(&request.address),
        "Method": visible::line(&request.method),
        "Host": visible::line(&request.host),
        "Path": visible::line(&request.path),
        "Status": request.status,
        "Size": short_size(request.size),
        "Duration": short_duration(request.duration),
        "Route": request.route,
        "Service": request.service,
        "Entrance": request.entrance,
    })
}

/// The same line as JSON.
pub fn row_json(request: &Request) -> Value {
    json!({
        "time": format!("{:.3}", request.time),
        "address": request.address,
        "method": request.method,
        "host": request.host,
        "path": request.path,
        "status": request.status,
        "size_bytes": request.size,
        "duration_seconds": request.duration.as_secs_f64(),
        "route": request.route,
        "service": request.service,
        "entrance": request.entrance,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_visitor_cannot_leave_the_line() {
        let request = Request {
            address: "192.0.2.1".into(),
            method: "GET".into(),
            host: "a\u{9b}2J".into(),
            path: format!("/\u{202e}\n{}", "é".repeat(900)),
            status: 502,
            size: 2048,
            duration: Duration::from_millis(1250),
            ..Request::default()
        };
        let line = render_line(&request).replace(&"é".repeat(197), "é");
        let expected = r"1970-01-01T00:00:00Z   192.0.2.1         502         1.25s    2.0KiB   GET a\u{9b}2J/\u{202e}\né…";
        assert_eq!(line, format!("{expected}\n"));
    }
}
