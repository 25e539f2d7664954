//! The requests to the receiver and to the heartbeat URL. They follow no redirect, which could leak the message.

use std::time::Duration;

use anyhow::{Context as _, Result};
use http_body_util::Full;
use hyper::{Method, Request, body::Bytes, header::RETRY_AFTER, http::response::Parts};
use hyper_util::rt::TokioIo;
use jiff::SignedDuration;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};

use super::tls;
use crate::alerts::{
    message::{Message, Payload},
    settings::{SecretUrl, Settings},
    watcher::Refusal,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn post_message(
    url: &SecretUrl,
    message: &Message,
    settings: &Settings,
) -> Result<(), Refusal> {
    request(Method::POST, url, message.to_payload(settings.format, &settings.cluster)).await
}

pub(super) async fn call(url: &SecretUrl) -> Result<(), Refusal> {
    request(Method::GET, url, Payload { headers: Vec::new(), body: String::new() }).await
}

/// The reason of a refusal omits the response's body, which may repeat the URL.
async fn request(method: Method, url: &SecretUrl, payload: Payload) -> Result<(), Refusal> {
    let (reason, retry_after) =
        match timeout(REQUEST_TIMEOUT, Box::pin(exchange(method, url, payload))).await {
            Ok(Ok(response)) if response.status.is_success() => return Ok(()),
            Ok(Ok(response)) => {
                let seconds = response
                    .headers
                    .get(RETRY_AFTER)
                    .and_then(|value| value.to_str().ok()?.parse().ok());
                (
                    format!("the server answers {}", response.status),
                    seconds.map(SignedDuration::from_secs),
                )
            }
            Ok(Err(error)) => (format!("{error:#}"), None),
            Err(_) => (
                format!("the server has not answered within {} s", REQUEST_TIMEOUT.as_secs()),
                None,
            ),
        };
    Err(Refusal { reason, retry_after })
}

async fn exchange(method: Method, url: &SecretUrl, payload: Payload) -> Result<Parts> {
    let mut request = Request::builder()
        .method(method)
        .uri(url.format_target())
        .header("User-Agent", "skep-alerts");
    for (name, value) in url.list_headers().into_iter().chain(payload.headers) {
        request = request.header(name, value);
    }
    let request = request.body(Full::from(payload.body))?;
    let server = url.locate_server();
    let connection = TcpStream::connect(server).await.context("cannot connect to the server")?;
    if !url.is_https() {
        return send(connection, request).await;
    }
    send(tls::connect(connection, server.0).await.context("TLS has failed")?, request).await
}

async fn send(
    connection: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
) -> Result<Parts> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(connection)).await?;
    let mut response = std::pin::pin!(sender.send_request(request));
    let response = tokio::select! {
        response = &mut response => response,
        // A connection that ends has passed on its response or its error.
        _ = connection => response.await,
    };
    Ok(response.context("the server has sent no valid response")?.into_parts().0)
}
