//! A TLS server that responds as an empty container registry, or as a proxy for a unix socket.

use std::{
    net::{IpAddr, SocketAddr, TcpListener},
    path::Path,
    sync::Arc,
    thread::JoinHandle,
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpStream, UnixStream},
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::{CertificateDer, PrivatePkcs8KeyDer},
    },
    server::TlsStream,
};
use tokio_util::sync::CancellationToken;

use crate::certificates::Root;

/// Time limit for a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// A running server, stopped when dropped.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    end: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Listens at an address of this host, on a free port, with a certificate from `root`.
    ///
    /// # Panics
    /// If the address does not belong to this host.
    pub fn start(root: &Root, address: IpAddr) -> Self {
        Self::serve(root, address, None)
    }

    /// Forwards connections to a unix socket, like an engine's TLS endpoint.
    ///
    /// # Panics
    /// If the address does not belong to this host.
    pub fn before(socket: &Path, root: &Root, address: IpAddr) -> Self {
        Self::serve(root, address, Some(socket.into()))
    }

    fn serve(root: &Root, address: IpAddr, behind: Option<Arc<Path>>) -> Self {
        let certificate = root.server(&[&address.to_string()]);
        #[expect(deprecated, reason = "a test has one provider")]
        let config = ServerConfig::builder()
            .with_no_client_auth()
            .with_single_cert(
                vec![CertificateDer::from(certificate.der)],
                PrivatePkcs8KeyDer::from(certificate.key).into(),
            )
            .expect("the certificate is the key's");
        let listener = TcpListener::bind((address, 0)).expect("the address is this host's");
        listener.set_nonblocking(true).expect("a listener can be made to wait for nothing");
        let address = listener.local_addr().expect("a listener has an address");
        let end = CancellationToken::new();
        let ended = end.clone();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.expect("a runtime can be made");
            let serve = serve(listener, TlsAcceptor::from(Arc::new(config)), behind);
            runtime.block_on(ended.run_until_cancelled(serve));
        });
        Self { address, end, thread: Some(thread) }
    }

    /// Its address, as `HOST:PORT`.
    pub fn address(&self) -> String {
        self.address.to_string()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.end.cancel();
        if let Some(thread) = self.thread.take() {
            // A panic in the thread has failed the test already.
            let _ = thread.join();
        }
    }
}

async fn serve(listener: TcpListener, acceptor: TlsAcceptor, behind: Option<Arc<Path>>) {
    let listener = tokio::net::TcpListener::from_std(listener).expect("the listener is ready");
    while let Ok((stream, _)) = listener.accept().await {
        // A client that does not trust the root closes the connection, as expected.
        let (acceptor, behind) = (acceptor.clone(), behind.clone());
        tokio::spawn(tokio::time::timeout(CONNECTION_TIMEOUT, async move {
            let mut stream = acceptor.accept(stream).await?;
            match behind {
                None => handle_request(stream).await,
                Some(socket) => {
                    let mut engine = UnixStream::connect(socket).await?;
                    copy_bidirectional(&mut stream, &mut engine).await.map(drop)
                }
            }
        }));
    }
}

/// Responds to a request: `/v2/` is the registry's greeting; it has no images.
async fn handle_request(mut stream: TlsStream<TcpStream>) -> std::io::Result<()> {
    let mut request = vec![0; 4096];
    let read = stream.read(&mut request).await?;
    let greeting = request[..read].starts_with(b"GET /v2/ ");
    let (status, body) = if greeting {
        ("200 OK", "{}")
    } else {
        ("404 Not Found", r#"{"errors":[{"code":"MANIFEST_UNKNOWN","message":"no such image"}]}"#)
    };
    let answer = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\n\
         Docker-Distribution-Api-Version: registry/2.0\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await
}
