//! Requests from the own page, from other sites and from other programs.

use axum::{
    body::Body,
    http::{HeaderMap, Method, Request, StatusCode, header},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use http_body_util::BodyExt as _;
use secrecy::ExposeSecret as _;
use serde_json::{Value, json};
use skep_engine::fake::{Answer, FakeEngine};
use skep_view::Manager;
use tower_service::Service as _;

use super::*;

const HOST: &str = "127.0.0.1:8000";

/// The dashboard's handlers, without a network.
struct Page {
    routes: Router,
    state: Arc<State>,
}

impl Page {
    fn new(options: Options) -> Self {
        Self::behind(Guard::with_address(8000).unwrap(), options)
    }

    fn behind(guard: Guard, options: Options) -> Self {
        let state = State::new(&Live::default(), options, guard, None, &CancellationToken::new());
        Self { routes: build_router(state.clone()), state }
    }

    /// Runs `then` while a manager reports a node `n1`, `worker1`.
    async fn with_a_node(&self, fake: &FakeEngine, then: impl AsyncFnOnce(&[(&str, &str); 5])) {
        let mut changes = self.state.live.subscribe();
        let find = async || Ok(Manager { engine: fake.engine.clone(), name: "manager1".into() });
        let kept = self.state.live.keep(find, jiff::Timestamp::default, &self.state.cancel);
        let kept = Box::pin(kept);
        let asked = async {
            changes.wait_for(|seen| !seen.picture.nodes.is_empty()).await.unwrap();
            let cookie = self.sign_in().await;
            let own = [
                ("host", HOST),
                ("cookie", cookie.as_str()),
                ("origin", "http://127.0.0.1:8000"),
                ("x-skep-proof", self.state.guard.csrf_token()),
                ("content-type", "application/json"),
            ];
            then(&own).await;
            self.state.cancel.cancel();
        };
        tokio::join!(kept, asked);
    }

    /// The response's status, cookie and body.
    async fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> (StatusCode, String, String) {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let answer = self.routes.clone().call(request).await.unwrap();
        let (head, body) = answer.into_parts();
        assert!(
            head.headers[header::CONTENT_SECURITY_POLICY]
                .to_str()
                .unwrap()
                .contains("default-src 'none'")
        );
        let cookie = head.headers.get(header::SET_COOKIE).map(|cookie| cookie.to_str().unwrap());
        let body = String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap();
        (head.status, cookie.unwrap_or_default().to_owned(), body)
    }

    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> StatusCode {
        self.request("GET", path, headers, "").await.0
    }

    /// Path and query of the printed address.
    fn printed_path(&self) -> String {
        self.state.guard.address().unwrap().replace("http://127.0.0.1:8000", "")
    }

    /// Opens the printed address, and returns the cookie.
    async fn sign_in(&self) -> String {
        let (status, cookie, _) =
            self.request("GET", &self.printed_path(), &[("host", HOST)], "").await;
        assert_eq!(status, StatusCode::OK);
        assert!(cookie.ends_with("; Path=/; HttpOnly; SameSite=Strict"), "{cookie}");
        cookie.split(';').next().unwrap().to_owned()
    }
}

#[tokio::test]
async fn an_address_is_valid_for_one_browser() {
    let page = Page::new(Options::named("lab"));
    let address = page.printed_path();
    let own = ("host", HOST);
    assert_eq!(page.get("/", &[own]).await, StatusCode::UNAUTHORIZED);
    assert_eq!(page.get("/?token=", &[own]).await, StatusCode::UNAUTHORIZED);
    // The token is valid for the start page only.
    assert_eq!(
        page.get(&address.replace("/?", "/api/live?"), &[own]).await,
        StatusCode::UNAUTHORIZED
    );
    let cookie = page.sign_in().await;
    assert_eq!(page.get(&address, &[own]).await, StatusCode::UNAUTHORIZED);
    assert_eq!(page.get("/", &[own, ("cookie", &cookie)]).await, StatusCode::OK);
    let among_others = format!("a=b; {cookie}; c=d");
    assert_eq!(page.get("/main.js", &[own, ("cookie", &among_others)]).await, StatusCode::OK);
    assert_eq!(
        page.get("/", &[own, ("cookie", &cookie.replace('=', "=x"))]).await,
        StatusCode::UNAUTHORIZED
    );
    assert_ne!(page.printed_path(), address, "a new address for the next browser");
}

#[tokio::test]
async fn other_hosts_and_origins_are_refused_even_with_a_valid_cookie() {
    let page = Page::new(Options { opens_metrics: true, ..Options::named("lab") });
    let cookie = page.sign_in().await;
    let ask = async |host: &str, origin: &str| {
        let mut headers = vec![("host", host), ("cookie", cookie.as_str())];
        headers.extend((!origin.is_empty()).then_some(("origin", origin)));
        page.get("/metrics", &headers).await
    };
    assert_eq!(ask(HOST, "").await, StatusCode::OK);
    assert_eq!(ask("localhost:8000", "http://localhost:8000").await, StatusCode::OK);
    for host in
        ["evil.example:8000", "127.0.0.1", "127.0.0.1:80", "127.0.0.1:8000.evil.example", ""]
    {
        assert_eq!(ask(host, "").await, StatusCode::FORBIDDEN, "{host}");
    }
    for origin in ["http://evil.example", "null", "https://127.0.0.1:8000", "http://127.0.0.1:8001"]
    {
        assert_eq!(ask(HOST, origin).await, StatusCode::FORBIDDEN, "{origin}");
    }
    assert_eq!(page.get("/metrics", &[("cookie", &cookie)]).await, StatusCode::FORBIDDEN);
}

#[test]
fn browsers_omit_the_default_port() {
    let refusal = |port: u16, host: &str| {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, host.parse().unwrap());
        headers.insert(header::ORIGIN, format!("http://{host}").parse().unwrap());
        Guard::with_address(port).unwrap().refusal(&Method::GET, &headers)
    };
    for host in ["127.0.0.1", "localhost", "127.0.0.1:80"] {
        assert_eq!(refusal(80, host), None, "{host}");
        assert!(refusal(8000, host).is_some(), "{host}");
    }
    assert!(refusal(80, "evil.example").is_some());
}

#[tokio::test]
async fn metrics_need_a_session_unless_opened() {
    for opens_metrics in [false, true] {
        let page = Page::new(Options { opens_metrics, ..Options::default() });
        let is_open = page.get("/metrics", &[("host", HOST)]).await == StatusCode::OK;
        assert_eq!(is_open, opens_metrics);
        assert_eq!(page.get("/api/live", &[("host", HOST)]).await, StatusCode::UNAUTHORIZED);
    }
}

#[tokio::test]
async fn metrics_report_no_reachable_manager_while_none_responds() {
    let mut manager = worker1();
    manager[0]["ManagerStatus"] = json!({"Leader": true, "Reachability": "reachable"});
    let fails = Answer::Json(503, json!({"message": "the swarm does not have a leader"}));
    let script = [
        ("GET /nodes", vec![Answer::Json(200, manager)]),
        ("GET /tasks", vec![Answer::Json(200, json!([])), fails]),
    ];
    let fake = FakeEngine::with_empty_lists(script).await;
    let page = Page::new(Options::named("lab"));
    let mut changes = page.state.live.subscribe();
    page.with_a_node(&fake, async |own| {
        changes.wait_for(|seen| !seen.trouble.is_empty()).await.unwrap();
        let (_, _, metrics) = page.request("GET", "/metrics", own, "").await;
        for line in ["skep_managers_reachable 0\n", "skep_managers_needed 1\n"] {
            assert!(metrics.contains(line), "{metrics}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_change_needs_the_option_an_origin_a_cookie_and_a_csrf_token() {
    let one = json!({"ID": "n1", "Version": {"Index": 3}, "Spec": {"Role": "worker", "Availability": "active"}});
    let script = [
        ("GET /nodes", vec![Answer::Json(200, worker1())]),
        ("GET /nodes/n1", vec![Answer::Json(200, one)]),
        ("POST /nodes/n1/update", vec![Answer::Json(200, Value::Null)]),
    ];
    let fake = FakeEngine::with_empty_lists(script).await;
    let drain = r#"{"do": "drain", "node": "n1"}"#;
    let closed = Page::new(Options::named("lab"));
    let page = Page::new(Options { allows_changes: true, ..Options::named("lab") });
    page.with_a_node(&fake, async |own| {
        for missing in 1..own.len() {
            let headers: Vec<_> = own
                .iter()
                .enumerate()
                .filter(|(place, _)| *place != missing)
                .map(|(_, one)| *one)
                .collect();
            let (status, ..) = page.request("POST", "/api/change", &headers, drain).await;
            assert!(status.is_client_error(), "without {}: {status}", own[missing].0);
        }
        let unknown = r#"{"do": "restart", "service": "../nodes/n1"}"#;
        assert_eq!(
            page.request("POST", "/api/change", own, unknown).await.0,
            StatusCode::NOT_FOUND
        );
        let posts = || fake.requests().iter().filter(|one| one.starts_with("POST")).count();
        // This engine does not tell its volumes, which is a warning.
        let (status, _, warning) = page.request("POST", "/api/change?ask", own, drain).await;
        assert_eq!(status, StatusCode::PRECONDITION_REQUIRED);
        assert!(warning.starts_with("cannot check which data"), "{warning}");
        assert_eq!(posts(), 0, "nothing changed yet");
        let (status, _, body) = page.request("POST", "/api/change", own, drain).await;
        assert_eq!((status, body), (StatusCode::OK, warning));
        assert_eq!(posts(), 1);
    })
    .await;
    // Without the option there is no CSRF token and no route for changes.
    let cookie = closed.sign_in().await;
    let headers = [("host", HOST), ("cookie", cookie.as_str())];
    let (_, _, about) = closed.request("GET", "/api/about", &headers, "").await;
    assert_eq!(
        about,
        r#"{"title":"lab","proof":null,"probes":false,"programs":false,"plan":false}"#
    );
    let proof = closed.state.guard.csrf_token().to_owned();
    let all = [
        headers[0],
        headers[1],
        ("origin", "http://127.0.0.1:8000"),
        ("x-skep-proof", proof.as_str()),
    ];
    assert_eq!(
        closed.request("POST", "/api/change", &all, drain).await.0,
        StatusCode::METHOD_NOT_ALLOWED
    );
}

fn worker1() -> Value {
    json!([{"ID": "n1", "Description": {"Hostname": "worker1"}, "Status": {"State": "ready"}}])
}

#[tokio::test]
async fn shells_take_keys_and_reports_are_read() {
    let programs = |wanted: ProgramRequest<'_>| match wanted {
        ProgramRequest::Report(report, node) => {
            Program::new("echo").arg(format!("{report:?} of {node}"))
        }
        shell => Program::new("sh").env("WANTED", format!("{shell:?}")),
    };
    let options = Options { programs: Some(Arc::new(programs)), ..Options::named("lab") };
    let script = [("GET /nodes", vec![Answer::Json(200, worker1())])];
    let fake = FakeEngine::with_empty_lists(script).await;
    let page = Page::new(Options { allows_changes: true, ..options.clone() });
    page.with_a_node(&fake, async |own| {
        let (_, _, images) = page.request("GET", "/api/report/n1/images", own, "").await;
        assert_eq!(images, "Images of worker1");
        assert_eq!(page.get("/api/report/n2/images", own).await, StatusCode::NOT_FOUND);
        assert_eq!(page.get("/api/report/n1/keys", own).await, StatusCode::BAD_REQUEST);

        let request = |path| {
            let request = Request::builder().method("POST").uri(path);
            own.iter().fold(request, |request, (name, value)| request.header(*name, *value))
        };
        let shell = request("/api/shell/n1").body(Body::empty()).unwrap();
        let mut screens = page.routes.clone().call(shell).await.unwrap().into_body();
        let mut next = async || {
            let screen = screens.frame().await?.unwrap().into_data().unwrap();
            Some(String::from_utf8(screen.into()).unwrap())
        };
        assert!(next().await.unwrap().starts_with(r#"{"shell":0,"#));
        let typed = "echo $((20+3)) $WANTED\r";
        assert_eq!(page.request("POST", "/api/keys/0", own, typed).await.0, StatusCode::NO_CONTENT);
        while !next().await.unwrap().contains(r#"23 NodeShell(\"worker1\")"#) {}
        assert_eq!(
            page.request("POST", "/api/keys/0", own, "exit\r").await.0,
            StatusCode::NO_CONTENT
        );
        while next().await.is_some() {}
        assert_eq!(page.request("POST", "/api/keys/0", own, "ls\r").await.0, StatusCode::NOT_FOUND);
        assert_eq!(page.request("POST", "/api/shell/t1", own, "").await.0, StatusCode::NOT_FOUND);
    })
    .await;

    let shows = Page::new(options);
    shows
        .with_a_node(&fake, async |own| {
            let (status, ..) = shows.request("POST", "/api/shell/n1", own, "").await;
            assert_eq!(status, StatusCode::METHOD_NOT_ALLOWED, "shells need allows_changes");
        })
        .await;
}

#[tokio::test]
async fn a_log_ends_after_its_last_line() {
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"TTY": true}}});
    let script = [
        ("GET /nodes", vec![Answer::Json(200, worker1())]),
        ("GET /services", vec![Answer::Json(200, json!([{"ID": "s1", "Spec": spec}]))]),
        ("GET /services/s1/logs", vec![Answer::Bytes(b"one\r\ntwo\r\n".to_vec())]),
    ];
    let fake = FakeEngine::with_empty_lists(script).await;
    let page = Page::new(Options::named("lab"));
    page.with_a_node(&fake, async |own| {
        let (_, _, events) = page.request("GET", "/api/logs/s1", own, "").await;
        let lines = events.lines().filter_map(|line| line.strip_prefix("data:"));
        let lines = lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
        let texts: Vec<_> = lines.map(|line| line["text"].as_str().unwrap().to_owned()).collect();
        assert_eq!(texts, ["one", "two", "End of log."]);
    })
    .await;
}

#[test]
fn debug_output_has_no_secrets() {
    let guard = Guard::with_address(8000).unwrap();
    assert!(!format!("{guard:?}").contains(guard.csrf_token()));
    let (entry, _) = RemoteAccess::new("a certificate".into(), &"a key".into()).unwrap();
    assert!(!format!("{entry:?}").contains("a key"));
    let error = RemoteAccess::from_json("{\"key\": \"a key\"}").unwrap_err();
    assert!(!error.to_string().contains("a key"), "{error}");
}

#[tokio::test]
async fn with_a_password_any_host_is_accepted_but_only_the_own_origin_can_change() {
    let (entry, password) = RemoteAccess::new(String::new(), &"".into()).unwrap();
    let entry = RemoteAccess::from_json(entry.to_json().unwrap().expose_secret()).unwrap();
    let guard = Guard::with_password(entry.password()).unwrap();
    let options = Options { allows_changes: true, ..Options::named("lab") };
    let page = Page::behind(guard, options);
    let basic =
        |password: &str| format!("Basic {}", BASE64_STANDARD.encode(format!("me:{password}")));
    let (right, wrong) = (basic(password.expose_secret()), basic("guess"));
    let (host, right) = (("host", "swarm.example:8443"), ("authorization", right.as_str()));
    assert_eq!(page.get("/", &[host, right]).await, StatusCode::OK);
    for other in [&wrong, &basic(""), &basic(entry.password()), "Basic x", "Bearer x", ""] {
        let status = page.get("/metrics", &[host, ("authorization", other)]).await;
        assert_eq!(status, StatusCode::UNAUTHORIZED, "{other}");
    }
    let proof = ("x-skep-proof", page.state.guard.csrf_token());
    let json = ("content-type", "application/json");
    let drain = r#"{"do": "drain", "node": "n1"}"#;
    for (origin, expected) in [
        ("https://swarm.example:8443", StatusCode::NOT_FOUND),
        ("http://swarm.example:8443", StatusCode::FORBIDDEN),
        ("https://evil.example", StatusCode::FORBIDDEN),
        ("null", StatusCode::FORBIDDEN),
    ] {
        let headers = [host, right, proof, json, ("origin", origin)];
        assert_eq!(
            page.request("POST", "/api/change", &headers, drain).await.0,
            expected,
            "{origin}"
        );
    }
}

#[tokio::test]
async fn links_to_published_ports_lead_to_a_node_with_a_running_task() {
    let port = json!({"Protocol": "tcp", "TargetPort": 443, "PublishedPort": 8443});
    let service = json!({"Name": "web", "EndpointSpec": {"Ports": [port]}});
    let status = json!({"State": "running"});
    let task = json!({"ID": "t1", "ServiceID": "s1", "NodeID": "n1", "DesiredState": "running", "Status": status});
    let script = [
        ("GET /nodes", vec![Answer::Json(200, worker1())]),
        ("GET /services", vec![Answer::Json(200, json!([{"ID": "s1", "Spec": service}]))]),
        ("GET /tasks", vec![Answer::Json(200, json!([task]))]),
    ];
    let fake = FakeEngine::with_empty_lists(script).await;
    let reach = |place: &NodePort, port| match place.node.as_str() {
        "worker1" => Ok(SocketAddr::from(([192, 0, 2, 1], port))),
        other => Err(Reason::from(other)),
    };
    let page = Page::new(Options { reach: Some(Arc::new(reach)), ..Options::named("lab") });
    page.with_a_node(&fake, async |own| {
        let request = Request::builder().uri("/api/open/s1/8443");
        let request =
            own.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let answer = page.routes.clone().call(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(answer.status(), StatusCode::FOUND);
        assert_eq!(answer.headers()[header::LOCATION], "https://192.0.2.1:8443/");
        assert_eq!(page.get("/api/open/s1/443", own).await, StatusCode::NOT_FOUND);
        assert_eq!(page.get("/api/open/s2/8443", own).await, StatusCode::NOT_FOUND);
    })
    .await;
}
