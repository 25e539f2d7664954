//! Authentication and protection against requests from other sites.
//!
//! Any page in the user's browser can send requests to 127.0.0.1, and any domain can resolve to it
//! (DNS rebinding). So a request must name the dashboard's own address, must not come from another
//! origin, and must carry a session cookie that only the address in the terminal gives. A
//! dashboard for other hosts has no fixed name: it has a TLS certificate instead, and asks for a
//! password.

use std::{
    fmt, io,
    sync::{Arc, Mutex, PoisonError},
};

use axum::{
    extract::{Request, State as Extract},
    http::{
        HeaderMap, HeaderValue, Method, StatusCode,
        header::{self, HeaderName},
    },
    middleware::Next,
    response::{Html, IntoResponse, Response},
};
use base64::{
    Engine as _,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use secrecy::SecretString;
use sha2::{Digest as _, Sha256};

use crate::State;

/// Header with the CSRF token.
pub(crate) const CSRF_TOKEN: HeaderName = HeaderName::from_static("x-skep-proof");

/// Headers of every response: only the dashboard's own scripts, styles and requests, no frames, no
/// caching.
const HEADERS: [(HeaderName, &str); 6] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

/// A random token of 192 bits. `Debug` does not show it.
#[derive(Clone)]
pub(crate) struct Secret(String);

/// The SHA-256 of a text, in hexadecimal digits.
fn sha256_hex(text: &str) -> String {
    Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Secret {
    pub(crate) fn new() -> io::Result<Self> {
        let mut bytes = [0; 24];
        getrandom::fill(&mut bytes).map_err(io::Error::other)?;
        Ok(Self(BASE64_URL_SAFE_NO_PAD.encode(bytes)))
    }

    pub(crate) fn digest(&self) -> String {
        sha256_hex(&self.0)
    }

    pub(crate) fn into_text(self) -> SecretString {
        self.0.into()
    }

    /// Compares digests, so that the duration says nothing about the secret.
    fn is(&self, text: &str) -> bool {
        self.digest() == sha256_hex(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// How clients authenticate.
enum Access {
    /// With the address that the terminal shows, on this host.
    Address(AddressAccess),
    /// With a password, from any host. Contains its digest.
    Password(String),
}

struct AddressAccess {
    port: u16,
    /// The token of the address in the terminal; replaced after each use.
    token: Mutex<Secret>,
    /// The cookie's value.
    session: Secret,
    next: Arc<dyn Fn(String) + Send + Sync>,
}

/// Checks requests of one run.
pub(crate) struct Guard {
    access: Access,
    /// The CSRF token.
    csrf_token: Secret,
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard").finish_non_exhaustive()
    }
}

impl Guard {
    /// Accepts browsers that open the printed address.
    pub(crate) fn with_address(port: u16) -> io::Result<Self> {
        let (token, next) = (Mutex::new(Secret::new()?), Arc::new(drop));
        let address = AddressAccess { port, token, session: Secret::new()?, next };
        Ok(Self { access: Access::Address(address), csrf_token: Secret::new()? })
    }

    /// Calls `next` with each new address.
    pub(crate) fn on_new_address(mut self, next: impl Fn(String) + Send + Sync + 'static) -> Self {
        if let Access::Address(address) = &mut self.access {
            address.next = Arc::new(next);
        }
        self
    }

    /// Accepts clients with the password of this digest.
    pub(crate) fn with_password(digest: &str) -> io::Result<Self> {
        Ok(Self { access: Access::Password(digest.to_owned()), csrf_token: Secret::new()? })
    }

    /// The single-use address; `None` if a password is required.
    pub(crate) fn address(&self) -> Option<String> {
        match &self.access {
            Access::Address(address) => Some(address.text()),
            Access::Password(_) => None,
        }
    }

    /// The CSRF token, for the page.
    pub(crate) fn csrf_token(&self) -> &str {
        &self.csrf_token.0
    }

    /// Whether a `Host` is the dashboard's. With a password every name is accepted: DNS rebinding
    /// fails at the certificate and the password.
    fn is_own_host(&self, host: &str) -> bool {
        let Access::Address(AddressAccess { port, .. }) = &self.access else { return true };
        // Browsers omit HTTP's default port.
        let is_own = |name: &str| host == format!("{name}:{port}") || (*port == 80 && host == name);
        ["127.0.0.1", "localhost"].into_iter().any(is_own)
    }

    /// Whether an `Origin` is the dashboard's.
    fn is_own_page(&self, origin: &str, host: &str) -> bool {
        match self.access {
            Access::Address(_) => {
                origin.strip_prefix("http://").is_some_and(|host| self.is_own_host(host))
            }
            Access::Password(_) => origin.strip_prefix("https://") == Some(host),
        }
    }

    /// Whether a request has a valid session or password.
    fn is_authenticated(&self, headers: &HeaderMap) -> bool {
        match &self.access {
            Access::Address(address) => address.has_session(headers),
            Access::Password(digest) => has_password(headers, digest),
        }
    }

    /// The reason to refuse a request whatever its credentials.
    pub(crate) fn refusal(&self, method: &Method, headers: &HeaderMap) -> Option<&'static str> {
        let text =
            |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let Some(host) = text(header::HOST).filter(|host| self.is_own_host(host)) else {
            return Some("Unknown host name: open the address that skep printed.");
        };
        let reads = matches!(*method, Method::GET | Method::HEAD);
        if !text(header::ORIGIN).map_or(reads, |origin| self.is_own_page(origin, host)) {
            return Some("Requests from other sites are not allowed.");
        }
        let csrf_token = text(CSRF_TOKEN).unwrap_or_default();
        (!reads && !self.csrf_token.is(csrf_token))
            .then_some("The dashboard was restarted: reload the page.")
    }
}

impl AddressAccess {
    fn text(&self) -> String {
        let token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        format!("http://127.0.0.1:{}/?token={}", self.port, token.0)
    }

    /// Browsers send cookies to all ports of a host, so each dashboard has a name of its own.
    fn cookie(&self) -> String {
        format!("skep-{}", self.port)
    }

    /// Whether the token is valid; if so, replaces it.
    fn redeem(&self, token: &str) -> bool {
        let Ok(new) = Secret::new() else { return false };
        let mut waiting = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        let is_valid = waiting.is(token);
        if is_valid {
            *waiting = new;
        }
        is_valid
    }

    fn has_session(&self, headers: &HeaderMap) -> bool {
        let name = self.cookie();
        let all =
            headers.get_all(header::COOKIE).into_iter().filter_map(|value| value.to_str().ok());
        let mut pairs =
            all.flat_map(|value| value.split(';')).filter_map(|one| one.split_once('='));
        pairs.any(|(key, value)| key.trim() == name && self.session.is(value.trim()))
    }

    /// Exchanges the token for a cookie. The page then reloads itself: a redirect would count as
    /// part of the other site's navigation, and `SameSite=Strict` would hold the cookie back.
    fn start_session(&self, request: &Request) -> Response {
        let query = request.uri().query().unwrap_or_default();
        let token = query.split('&').find_map(|pair| pair.strip_prefix("token="));
        if request.uri().path() != "/" || !token.is_some_and(|token| self.redeem(token)) {
            return refusal_response(
                StatusCode::UNAUTHORIZED,
                "This address was already used, or is from an earlier run: open the latest one that skep printed.",
            );
        }
        (self.next)(self.text());
        let cookie =
            format!("{}={}; Path=/; HttpOnly; SameSite=Strict", self.cookie(), self.session.0);
        let page =
            "<!doctype html><meta http-equiv=\"refresh\" content=\"0;url=/\"><title>skep</title>";
        ([(header::SET_COOKIE, cookie)], Html(page)).into_response()
    }
}

/// Whether a request has the password of this digest, with any user name (RFC 7617).
fn has_password(headers: &HeaderMap, wanted: &str) -> bool {
    let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let given = given.and_then(|value| value.split_once(' '));
    let given = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
    let given = given.and_then(|(_, text)| BASE64_STANDARD.decode(text.trim()).ok());
    let given = given.and_then(|bytes| String::from_utf8(bytes).ok());
    given.is_some_and(|text| {
        text.split_once(':').is_some_and(|(_, password)| sha256_hex(password) == wanted)
    })
}

/// Passes authorized requests on, and refuses all others.
pub(crate) async fn authorize_request(
    Extract(state): Extract<Arc<State>>,
    request: Request,
    next: Next,
) -> Response {
    let guard = &state.guard;
    let mut response = match guard.refusal(request.method(), request.headers()) {
        Some(reason) => refusal_response(StatusCode::FORBIDDEN, reason),
        None if guard.is_authenticated(request.headers()) => next.run(request).await,
        None if state.options.opens_metrics && request.uri().path() == "/metrics" => {
            next.run(request).await
        }
        None => match &guard.access {
            Access::Address(address) => address.start_session(&request),
            Access::Password(_) => {
                let ask = [(header::WWW_AUTHENTICATE, "Basic realm=\"skep\"")];
                (ask, refusal_response(StatusCode::UNAUTHORIZED, "Password required."))
                    .into_response()
            }
        },
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn refusal_response(status: StatusCode, reason: &'static str) -> Response {
    (status, format!("{reason}\n")).into_response()
}
