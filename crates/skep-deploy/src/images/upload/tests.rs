//! Uploads to engines that read their archives at once, late, or never.

use std::{collections::HashSet, convert::Infallible, io::Read as _, sync::Mutex};

use flate2::read::MultiGzDecoder;
use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use skep_engine::{Engine, image::ImageStore};
use skep_model::Events;
use tempfile::TempDir;
use tokio::net::UnixListener;

use super::*;
use crate::images::{Node, archive::Archive, format::write_tar};

/// The whole archives that an engine has received.
type Received = Arc<Mutex<Vec<Bytes>>>;

/// Starts an engine that waits for `stall` before it reads an archive.
async fn start_engine(directory: &TempDir, name: &str, stall: Duration) -> (Node, Received) {
    let socket = directory.path().join(name);
    let listener = UnixListener::bind(&socket).unwrap();
    let received = Received::default();
    let archives = received.clone();
    let serve = service_fn(move |request: Request<Incoming>| {
        let archives = archives.clone();
        async move {
            if request.method() == "POST" {
                tokio::time::sleep(stall).await;
                let archive = request.into_body().collect().await;
                archives.lock().unwrap().extend(archive.map(|body| body.to_bytes()));
            }
            let response = Response::builder().header("Api-Version", "1.45");
            Ok::<_, Infallible>(response.body(Full::<Bytes>::from("{}")).unwrap())
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(
                http1::Builder::new().serve_connection(TokioIo::new(stream), serve.clone()),
            );
        }
    });
    let engine = Engine::connect(&socket, Duration::MAX, &CancellationToken::new()).await;
    (Node::of(&engine.unwrap(), ImageStore::Classic, Vec::new()), received)
}

/// Writes an archive whose two layers are larger than a part, and too large for the buffers of a socket. Its file lacks
/// `missing` bytes.
fn write_source(directory: &TempDir, missing: usize) -> (ImageSource, Vec<u8>) {
    let layer = |factor: u64| {
        String::from_iter((0..200_000).map(|one| format!("{:x}", factor.wrapping_mul(one))))
    };
    let layers = [
        ("base".into(), layer(0x9e37_79b9_7f4a_7c15)),
        ("code".into(), layer(0xbf58_476d_1ce4_e5b9)),
    ];
    let bytes = write_tar(&layers).unwrap();
    let path = directory.path().join("archive.tar");
    std::fs::write(&path, &bytes[..bytes.len() - missing]).unwrap();
    (ImageSource::File(Archive::of(&path, bytes.len() as u64)), bytes)
}

/// Uploads a source to nodes, each without some files. Returns the errors.
async fn upload_all(
    source: &ImageSource,
    nodes: &[(&Node, &[&str])],
    spool: &Path,
) -> Vec<Option<String>> {
    let step = &Events::none().step("", "loading");
    let recipients = Vec::from_iter(nodes.iter().map(|(node, without)| Recipient {
        node,
        step,
        without: HashSet::from_iter(without.iter().map(|&path| path.to_owned())),
    }));
    let loads = upload_to_hosts(source, None, &recipients, spool, &CancellationToken::new()).await;
    loads.into_iter().map(|load| load.result.err().map(|error| error.to_string())).collect()
}

fn unpack(received: &Received) -> Vec<u8> {
    let mut archive = Vec::new();
    MultiGzDecoder::new(&received.lock().unwrap()[0][..]).read_to_end(&mut archive).unwrap();
    archive
}

#[tokio::test(start_paused = true)]
async fn each_host_gets_its_own_layers_compressed_and_only_a_long_stall_fails() {
    let directory = TempDir::new().unwrap();
    let (source, whole) = write_source(&directory, 0);
    let (quick, of_quick) = start_engine(&directory, "quick", Duration::ZERO).await;
    let (slow, of_slow) = start_engine(&directory, "slow", Duration::from_secs(60)).await;
    let (dead, of_dead) = start_engine(&directory, "dead", 2 * STALL_TIMEOUT).await;
    let nodes: [(_, &[_]); 3] = [(&quick, &["base"]), (&slow, &[]), (&dead, &[])];
    let errors = upload_all(&source, &nodes, directory.path()).await;
    assert_eq!(errors, [None, None, Some("its engine accepted no data for 90 s".into())]);
    assert!(unpack(&of_slow) == whole && of_dead.lock().unwrap().is_empty());
    assert!(of_slow.lock().unwrap()[0].len() < whole.len() * 2 / 3);
    let archive = unpack(&of_quick);
    let mut archive = tar::Archive::new(&archive[..]);
    let paths = archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().into_owned());
    assert_eq!(Vec::from_iter(paths), [Path::new("code")]);
}

#[tokio::test]
async fn no_host_loads_an_archive_whose_source_or_spool_has_failed() {
    let directory = TempDir::new().unwrap();
    let (node, received) = start_engine(&directory, "web1", Duration::ZERO).await;
    for (missing, spool, expected) in
        [(1000, "", "was truncated"), (0, "absent", "cannot write the compressed image")]
    {
        let (source, _) = write_source(&directory, missing);
        let errors = upload_all(&source, &[(&node, &[])], &directory.path().join(spool)).await;
        assert!(errors[0].as_ref().is_some_and(|text| text.contains(expected)), "{errors:?}");
    }
    assert!(received.lock().unwrap().is_empty());
}
