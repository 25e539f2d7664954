//! The request to send and the expected response.

use std::time::Duration;

use hyper::{
    Method, Uri,
    header::{HeaderName, HeaderValue},
};

/// The request to send and the expected response.
#[derive(Debug, Clone)]
pub struct ProbeRequest {
    pub(super) method: Method,
    pub(super) path: Uri,
    /// The `Host` header; the address if not given.
    pub(super) host: Option<HeaderValue>,
    /// The header whose values are counted.
    pub(super) header: HeaderName,
    /// Expected status; by default any below 400.
    pub(super) status: Option<u16>,
    /// Texts that the response's body must contain.
    pub(super) texts: Vec<String>,
    /// Timeout for connecting, waiting and reading, each.
    pub(super) timeout: Duration,
    #[cfg(feature = "tls")]
    pub(super) tls: Option<super::tls::Tls>,
}

/// An invalid part of a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {what}: `{text}`")]
pub struct AskError {
    pub text: String,
    pub what: &'static str,
}

impl ProbeRequest {
    /// Requests `path` (which begins with `/`) with `method`, and counts the values of `header`.
    /// `timeout` applies to connecting, waiting and reading, each.
    ///
    /// # Errors
    /// [`AskError`] for a value that is invalid in HTTP.
    pub fn new(
        method: &str,
        path: &str,
        header: &str,
        timeout: Duration,
    ) -> Result<Self, AskError> {
        let wrong = |text: &str, what| AskError { text: text.into(), what };
        if timeout.is_zero() {
            return Err(wrong("0s", "timeout"));
        }
        let uri =
            path.parse::<Uri>().ok().filter(|uri| path.starts_with('/') && uri.host().is_none());
        Ok(Self {
            method: method.parse().map_err(|_| wrong(method, "HTTP method (example: GET)"))?,
            path: uri.ok_or_else(|| wrong(path, "path (example: /health)"))?,
            host: None,
            header: header.parse().map_err(|_| wrong(header, "header name (example: Server)"))?,
            status: None,
            texts: Vec::new(),
            timeout,
            #[cfg(feature = "tls")]
            tls: None,
        })
    }

    /// Sets the `Host` header.
    pub fn with_host(mut self, host: &str) -> Result<Self, AskError> {
        let value = HeaderValue::from_str(host);
        self.host = Some(value.map_err(|_| AskError { text: host.into(), what: "host name" })?);
        Ok(self)
    }

    /// Adds an expectation: a status (100 to 599), or a text in the body.
    ///
    /// # Errors
    /// [`AskError`] for a second status.
    pub fn expecting(mut self, text: &str) -> Result<Self, AskError> {
        match text.parse::<u16>() {
            Ok(status @ 100..=599) if text.len() == 3 => match self.status.replace(status) {
                Some(before) if before != status => Err(AskError {
                    text: text.into(),
                    what: "second status, because a response has only one",
                }),
                _ => Ok(self),
            },
            _ => {
                self.texts.push(text.to_owned());
                Ok(self)
            }
        }
    }
}

#[cfg(feature = "tls")]
impl ProbeRequest {
    /// Speaks HTTPS with `host`. Trusts the CAs of this system, and those in the PEM text `roots`.
    ///
    /// # Errors
    /// [`AskError`] for an invalid name.
    pub fn with_tls(self, host: &str, roots: &[u8]) -> Result<Self, AskError> {
        let tls = super::tls::Tls::new(host, roots)
            .ok_or_else(|| AskError { text: host.into(), what: "host name" })?;
        Ok(Self { tls: Some(tls), ..self.with_host(host)? })
    }

    /// Returns why TLS fails at an address, for example because of its certificate. Requests only count that as
    /// [`Loss::NotHttp`](super::Loss::NotHttp).
    pub async fn find_tls_error(&self, address: std::net::SocketAddr) -> Option<String> {
        let tls = self.tls.as_ref()?;
        let handshake = async { tls.connect(tokio::net::TcpStream::connect(address).await?).await };
        // Requests report a timeout themselves.
        let error = tokio::time::timeout(self.timeout, handshake).await.ok()?.err()?;
        (error.kind() == std::io::ErrorKind::InvalidData).then(|| error.to_string())
    }
}

/// Earlier name of [`ProbeRequest`].
#[doc(hidden)]
#[deprecated(note = "use `ProbeRequest`")]
pub type Ask = ProbeRequest;

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(method: &str, path: &str, header: &str) -> Result<ProbeRequest, AskError> {
        ProbeRequest::new(method, path, header, Duration::from_secs(1))
    }

    #[test]
    fn what_http_does_not_know_is_named() {
        ask("HEAD", "/a?b=c", "X-Served-By").unwrap();
        for (method, path, header) in [
            ("GE T", "/", "Server"),
            ("GET", "health", "Server"),
            ("GET", "http://host/", "Server"),
            ("GET", "/a b", "Server"),
            ("GET", "/", "Ser:ver"),
        ] {
            assert!(ask(method, path, header).is_err(), "{method} {path} {header}");
        }
        assert!(ProbeRequest::new("GET", "/", "Server", Duration::ZERO).is_err());
        assert!(ask("GET", "/", "Server").unwrap().with_host("a\nb").is_err());
    }

    #[test]
    fn a_status_is_told_from_a_text() {
        let ask = ask("GET", "/", "Server").unwrap();
        let expecting = |text: &str| ask.clone().expecting(text).unwrap();
        assert_eq!(expecting("204").status, Some(204));
        assert_eq!(expecting("007").texts, ["007"]);
        assert_eq!(expecting("2040").texts, ["2040"]);
        assert!(expecting("204").expecting("200").is_err());
    }
}
