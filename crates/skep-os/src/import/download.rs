//! Downloads a file, and resumes interrupted downloads (RFC 9110: range requests, 14, and
//! `If-Range`, 13.1.5).

use std::{io::Write as _, path::Path, sync::Arc, time::Duration};

use fs_err as fs;
use reqwest::{
    Client, NoProxy, Proxy, Response, StatusCode, Url,
    header::{CONTENT_RANGE, ETAG, HeaderMap, IF_RANGE, LAST_MODIFIED, LOCATION, RANGE},
    redirect::Policy,
};
use rustls::{ClientConfig, RootCertStore, crypto::ring, pki_types::CertificateDer};
use secrecy::ExposeSecret as _;
use skep_model::event::Span;
use tokio_util::sync::CancellationToken;

use super::{
    ImportError, Imported, Origin, check_free_space,
    storage::{DownloadMetadata, ImportStorage},
    volume::{self, Content, RECOGNIZED},
};
use crate::{meter::Meter, netrc::Netrc, prebuilt::Network};

/// Timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for the next data from the server.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The most redirects of one request, as in browsers.
const MAX_REDIRECTS: usize = 20;

impl Network {
    /// A client for one URL. It follows no redirects: their targets can need other roots, proxies and credentials.
    fn client(&self, url: &Url, shown: &str) -> Result<Client, ImportError> {
        let exempt = self.no_proxy.as_deref().and_then(NoProxy::from_string);
        let https = url.scheme() == "https";
        let roots = if https { self.roots(shown)? } else { RootCertStore::empty() };
        let mut client = Client::builder()
            .user_agent(concat!("skep/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT)
            .redirect(Policy::none())
            .tls_backend_preconfigured(tls_config(roots))
            // The caller passes the proxies of the environment.
            .no_proxy();
        let proxy = if https { &self.https_proxy } else { &self.http_proxy };
        if let Some(address) = proxy {
            let proxy = Proxy::all(address).map_err(|source| ImportError::Proxy {
                proxy: address.rsplit('@').next().unwrap_or_default().to_owned(),
                source: source.without_url(),
            })?;
            client = client.proxy(proxy.no_proxy(exempt));
        }
        client.build().map_err(|source| ImportError::Client { url: shown.to_owned(), source })
    }

    fn roots(&self, shown: &str) -> Result<RootCertStore, ImportError> {
        let mut roots = RootCertStore::empty();
        // Ignore single unreadable roots.
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        roots.add_parsable_certificates(self.roots.iter().cloned().map(CertificateDer::from));
        if roots.is_empty() {
            return Err(ImportError::NoRoots { url: shown.to_owned() });
        }
        Ok(roots)
    }
}

fn tls_config(roots: RootCertStore) -> ClientConfig {
    #[expect(deprecated, reason = "ring compiles in seconds, and without cmake")]
    let provider = ring::default_provider();
    #[expect(clippy::expect_used, reason = "ring has the default versions")]
    ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .expect("the TLS provider should support these versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

#[derive(Debug)]
pub(super) enum Fetched {
    /// The file is complete.
    Whole,
    /// The server's file is unchanged since the last import.
    Known(Imported),
}

/// A download of one file into the cache.
#[derive(Debug)]
pub(super) struct Download<'a> {
    network: &'a Network,
    netrc: &'a Netrc,
    url: &'a Url,
    shown: String,
    storage: &'a ImportStorage,
    key: &'a str,
}

impl<'a> Download<'a> {
    pub(super) fn new(
        url: &'a Url,
        network: &'a Network,
        netrc: &'a Netrc,
        storage: &'a ImportStorage,
        key: &'a str,
    ) -> Self {
        let shown = Origin::Url(url.clone()).to_string();
        Self { network, netrc, url, shown, storage, key }
    }

    /// Downloads the rest of the file, or all of it.
    pub(super) async fn run(
        &self,
        span: &Span,
        cancel: &CancellationToken,
    ) -> Result<Fetched, ImportError> {
        let part = self.storage.partial_path(self.key);
        let before = self.storage.notes(self.key)?;
        let there = fs::metadata(&part).map_or(0, |metadata| metadata.len());
        let resumable = before.as_ref().filter(|notes| there > 0 && notes.validator().is_some());
        if let Some(notes) = resumable {
            if notes.total == Some(there) {
                return Ok(Fetched::Whole);
            }
            let response = self.request(Some((there, notes)), cancel).await?;
            if goes_on(&response, there, notes) {
                span.progress(format!("resuming after {} MB", there / 1_000_000));
                return self.receive(response, notes, there, span, cancel).await;
            }
            if response.status() == StatusCode::OK {
                let now = self.notes(&response);
                span.progress(if now.is_same_as(notes) {
                    "the server does not support resuming: starting over"
                } else {
                    "the file changed on the server: starting over"
                });
                return self.receive(response, &now, 0, span, cancel).await;
            }
            span.progress("the server has no more data: starting over");
        }
        let response = self.request(None, cancel).await?;
        if response.status() != StatusCode::OK {
            let status = response.status().to_string();
            let url = self.shown.clone();
            return Err(match response.status() {
                StatusCode::UNAUTHORIZED => ImportError::Unauthorized { url },
                _ => ImportError::Status { url, status },
            });
        }
        let now = self.notes(&response);
        if let Some(before) = before.filter(|before| before.is_same_as(&now))
            && let Some(digest) = &before.digest
            && let Some(known) = self.storage.imported(digest)?
        {
            return Ok(Fetched::Known(known));
        }
        self.receive(response, &now, 0, span, cancel).await
    }

    /// Requests the file, or its rest, and follows redirects.
    async fn request(
        &self,
        rest: Option<(u64, &DownloadMetadata)>,
        cancel: &CancellationToken,
    ) -> Result<Response, ImportError> {
        let refuse = |reason| ImportError::Redirect { url: self.shown.clone(), reason };
        let mut url = self.url.clone();
        for _ in 0..=MAX_REDIRECTS {
            let response = self.send_request(&url, rest, cancel).await?;
            let location = header_text(response.headers(), LOCATION.as_str());
            let Some(location) = location.filter(|_| response.status().is_redirection()) else {
                return Ok(response);
            };
            let next = url.join(&location).map_err(|_| refuse("to an invalid address"))?;
            match (url.scheme(), next.scheme()) {
                (_, "https") | ("http", "http") => url = next,
                _ => return Err(refuse("to an address without https")),
            }
        }
        Err(refuse("too many times"))
    }

    async fn send_request(
        &self,
        url: &Url,
        rest: Option<(u64, &DownloadMetadata)>,
        cancel: &CancellationToken,
    ) -> Result<Response, ImportError> {
        let mut request = self.network.client(url, &self.shown)?.get(url.clone());
        // Credentials in the URL take precedence, as with curl.
        let host = url.host_str().filter(|_| url.username().is_empty());
        let is_first_host = url.host_str() == self.url.host_str();
        if let Some(login) = host.and_then(|host| self.netrc.find_login(host, is_first_host)) {
            request = request.basic_auth(&login.user, Some(login.password.expose_secret()));
        }
        if let Some((from, notes)) = rest
            && let Some(validator) = notes.validator()
        {
            request = request.header(RANGE, format!("bytes={from}-")).header(IF_RANGE, validator);
        }
        tokio::select! {
            () = cancel.cancelled() => Err(ImportError::Cancelled),
            answer = request.send() => answer.map_err(|error| ImportError::request(&self.shown, error)),
        }
    }

    /// File properties from the headers of a complete response.
    fn notes(&self, response: &Response) -> DownloadMetadata {
        let headers = response.headers();
        // A weak validator does not guarantee identical content.
        let etag = header_text(headers, ETAG.as_str()).filter(|etag| !etag.starts_with("W/"));
        DownloadMetadata {
            etag,
            last_modified: header_text(headers, LAST_MODIFIED.as_str()),
            total: response.content_length(),
            ..DownloadMetadata::new(self.shown.clone())
        }
    }

    /// Writes the data after the first `from` bytes of the file.
    async fn receive(
        &self,
        mut response: Response,
        notes: &DownloadMetadata,
        from: u64,
        span: &Span,
        cancel: &CancellationToken,
    ) -> Result<Fetched, ImportError> {
        let part = self.storage.partial_path(self.key);
        let remaining = notes.total.unwrap_or(from).saturating_sub(from);
        check_free_space(&part, remaining)?;
        self.storage.write_notes(self.key, notes)?;
        let mut options = fs::OpenOptions::new();
        options.create(true);
        let options =
            if from > 0 { options.append(true) } else { options.write(true).truncate(true) };
        let mut file = options.open(&part).map_err(ImportError::writing(&part, remaining))?;
        let mut meter = Meter::new(span, "downloading", from, notes.total);
        let mut content = match from >= RECOGNIZED {
            true => Some(self.recognize(&part, notes.total)?),
            false => None,
        };
        loop {
            let received = tokio::select! {
                () = cancel.cancelled() => return Err(ImportError::Cancelled),
                received = response.chunk() => received,
            };
            let chunk = received.map_err(|source| ImportError::BrokenOff {
                url: self.shown.clone(),
                done: meter.done(),
                total: notes.total,
                resumable: notes.validator().is_some(),
                source: source.without_url(),
            })?;
            let Some(chunk) = chunk else { return Ok(Fetched::Whole) };
            file.write_all(&chunk).map_err(ImportError::writing(&part, remaining))?;
            let before = meter.done();
            meter.add(chunk.len());
            // Reports an HTML page instead of an image at once, and excess data after an image too.
            if before < RECOGNIZED && meter.done() >= RECOGNIZED {
                content = Some(self.recognize(&part, notes.total)?);
            } else if let Some(content) = content {
                self.discard_if_invalid(volume::check_size(meter.done(), content, &self.origin()))?;
            }
        }
    }

    fn origin(&self) -> Origin {
        Origin::Url(self.url.clone())
    }

    /// What has begun to come.
    fn recognize(&self, part: &Path, total: Option<u64>) -> Result<Content, ImportError> {
        let content = self.discard_if_invalid(volume::recognize(part, &self.origin()))?;
        self.discard_if_invalid(volume::check_size(total.unwrap_or(0), content, &self.origin()))?;
        Ok(content)
    }

    /// Discards the download if it is invalid.
    fn discard_if_invalid<T>(&self, looked_at: Result<T, ImportError>) -> Result<T, ImportError> {
        if looked_at.is_err() {
            self.storage.discard(self.key)?;
        }
        looked_at
    }
}

/// Whether a response continues the same file after the existing bytes.
fn goes_on(response: &Response, there: u64, notes: &DownloadMetadata) -> bool {
    if response.status() != StatusCode::PARTIAL_CONTENT {
        return false;
    }
    let range = header_text(response.headers(), CONTENT_RANGE.as_str());
    let range = range.as_deref().and_then(content_range);
    range.is_some_and(|(from, total)| {
        from == there && (total.is_none() || notes.total.is_none() || total == notes.total)
    })
}

/// Parses `bytes 100-199/200`: the first byte, and the total size, which is `*` if unknown.
fn content_range(text: &str) -> Option<(u64, Option<u64>)> {
    let (range, total) = text.strip_prefix("bytes ")?.split_once('/')?;
    let from = range.split_once('-')?.0.parse().ok()?;
    let total = match total {
        "*" => None,
        number => Some(number.parse().ok()?),
    };
    Some((from, total))
}

fn header_text(headers: &HeaderMap, name: &str) -> Option<String> {
    Some(headers.get(name)?.to_str().ok()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_a_beginning_and_perhaps_a_whole() {
        assert_eq!(content_range("bytes 100-199/200"), Some((100, Some(200))));
        assert_eq!(content_range("bytes 0-0/*"), Some((0, None)));
        for broken in ["", "bytes */200", "bytes 1-2", "bytes x-2/3", "lines 1-2/3"] {
            assert_eq!(content_range(broken), None, "{broken}");
        }
    }
}
