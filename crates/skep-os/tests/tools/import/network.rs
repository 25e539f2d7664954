//! Downloads through redirects, logins and proxies.

use skep_os::import::{ImportError, Netrc, Network};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::{
    Bench, image,
    server::{Server, Site},
    sha256,
};

fn redirect_to(url: String) -> Site {
    Site { location: Some(url), ..Site::default() }
}

#[tokio::test]
async fn a_redirect_to_https_uses_its_roots_and_not_the_http_proxy() {
    let bench = Bench::new();
    let (target, root) = Server::start_protected("bees", Site::with(image(1))).await;
    // The proxy answers for a port that is closed.
    let proxy = Server::start(redirect_to(target.url())).await;
    let network =
        Network { roots: vec![root], http_proxy: Some(proxy.url()), ..Network::default() };
    let import = bench.import("http://127.0.0.1:9/bees.iso").with_network(network);
    assert_eq!(bench.run(import).await.unwrap().digest, sha256(&image(1)));
    assert_eq!(proxy.asked().len(), 1);
}

#[tokio::test]
async fn redirects_to_http_and_in_a_circle_are_refused() {
    let bench = Bench::new();
    let plain = Server::start(Site::with(image(1))).await;
    let (server, root) = Server::start_protected("bees", redirect_to(plain.url())).await;
    let network = Network { roots: vec![root], ..Network::default() };
    let error = bench.run(bench.import(&server.url()).with_network(network)).await.unwrap_err();
    assert!(error.to_string().contains("redirects to an address without https"), "{error}");
    assert_eq!(plain.asked().len(), 0);

    plain.site().location = Some("bees.iso".into());
    let error = bench.run(bench.import(&plain.url())).await.unwrap_err();
    assert!(error.to_string().contains("redirects too many times"), "{error}");
}

#[tokio::test]
async fn a_login_is_sent_to_its_own_host_only() {
    let bench = Bench::new();
    let target = Server::start(Site::with(image(1))).await;
    let elsewhere = redirect_to(target.url().replace("127.0.0.1", "localhost"));
    let mirror =
        Server::start(Site { authorization: Some("Basic YmVlOmhvbmV5"), ..elsewhere }).await;
    let error = bench.run(bench.import(&mirror.url())).await.unwrap_err();
    assert!(matches!(error, ImportError::Unauthorized { .. }), "{error}");
    for entry in ["machine 127.0.0.1", "default"] {
        let netrc = Netrc::parse(&format!("{entry} login bee password honey"));
        let imported = bench.run(bench.import(&mirror.url()).with_netrc(netrc)).await.unwrap();
        assert_eq!(imported.digest, sha256(&image(1)));
    }
}

#[tokio::test]
async fn a_download_goes_through_a_socks_proxy() {
    let bench = Bench::new();
    let server = Server::start(Site::with(image(1))).await;
    let address = server.url().split('/').nth(2).unwrap().to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let http_proxy = Some(format!("socks5://{}", listener.local_addr().unwrap()));
    // RFC 1928 without authentication. It connects to the server whatever the request names.
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await?;
        client.read_exact(&mut [0; 3]).await?;
        client.write_all(&[5, 0]).await?;
        client.read_exact(&mut [0; 10]).await?;
        client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
        tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(address).await?).await
    });
    let network = Network { http_proxy, ..Network::default() };
    let import = bench.import("http://127.0.0.1:9/bees.iso").with_network(network);
    assert_eq!(bench.run(import).await.unwrap().digest, sha256(&image(1)));
}
