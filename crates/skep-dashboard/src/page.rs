//! The page's static files, embedded in the program.

use axum::{
    http::{StatusCode, Uri, header},
    response::{IntoResponse, Response},
};

/// Path, content type and content.
const FILES: [(&str, &str, &str); 18] = [
    ("/", "text/html; charset=utf-8", include_str!("../page/index.html")),
    ("/style.css", "text/css; charset=utf-8", include_str!("../page/style.css")),
    ("/icon.svg", "image/svg+xml", include_str!("../page/icon.svg")),
    ("/again.js", SCRIPT, include_str!("../page/again.js")),
    ("/main.js", SCRIPT, include_str!("../page/main.js")),
    ("/checks.js", SCRIPT, include_str!("../page/checks.js")),
    ("/dom.js", SCRIPT, include_str!("../page/dom.js")),
    ("/swarm.js", SCRIPT, include_str!("../page/swarm.js")),
    ("/service.js", SCRIPT, include_str!("../page/service.js")),
    ("/node.js", SCRIPT, include_str!("../page/node.js")),
    ("/logs.js", SCRIPT, include_str!("../page/logs.js")),
    ("/probe.js", SCRIPT, include_str!("../page/probe.js")),
    ("/usage.js", SCRIPT, include_str!("../page/usage.js")),
    ("/about.js", SCRIPT, include_str!("../page/about.js")),
    ("/stack.js", SCRIPT, include_str!("../page/stack.js")),
    ("/report.js", SCRIPT, include_str!("../page/report.js")),
    ("/shell.js", SCRIPT, include_str!("../page/shell.js")),
    ("/changes.js", SCRIPT, include_str!("../page/changes.js")),
];

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Serves a static file.
pub(crate) async fn serve_file(address: Uri) -> Response {
    match FILES.iter().find(|(path, ..)| *path == address.path()) {
        Some((_, kind, text)) => ([(header::CONTENT_TYPE, *kind)], *text).into_response(),
        None => (StatusCode::NOT_FOUND, "Page not found.\n").into_response(),
    }
}
