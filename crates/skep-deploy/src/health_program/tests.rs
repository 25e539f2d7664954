//! Installs the program with this host's shell, and runs it against servers of the test.

use skep_process::Program;
use skep_service::readiness::format_command;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
};

use super::*;

async fn install(directory: &str, launcher: &[u8]) -> bool {
    let sh = Program::new("sh").args(["-euc", INSTALL, "sh", directory, CHECK, "bash", "busybox"]);
    sh.stdin(launcher).run(&CancellationToken::new()).await.is_ok()
}

/// Returns the output and the exit code of a check, in an environment that would disturb a loader and a shell.
async fn check(directory: &str, server: &TcpListener, accepted: &str) -> String {
    let port = server.local_addr().unwrap().port().to_string();
    let sh = Program::new("sh")
        .args(["-c", r#"env LD_PRELOAD=/none.so SHELLOPTS=xtrace "$@" 2>&1; echo $?"#, "sh"])
        .args(format_command(directory))
        .args(["shop.example", &port, "/$(a)%20*", accepted]);
    let output = sh.run(&CancellationToken::new()).await.unwrap();
    String::from_utf8_lossy(&output.stdout).trim().replace(&port, "PORT")
}

#[tokio::test]
async fn the_installed_program_says_why_a_server_does_not_answer() {
    let root = tempfile::tempdir().unwrap();
    let directory = &format!("{}/1", root.path().display());
    let launcher = build_launcher(std::env::consts::ARCH).unwrap();
    assert!(!install(directory, &launcher[..40]).await);
    assert_eq!(std::fs::read_dir(&root).unwrap().count(), 0);
    assert!(install(directory, &launcher).await && install(directory, &launcher).await);
    std::fs::remove_file(format!("{directory}/check")).unwrap();
    assert!(install(directory, &launcher).await);
    assert_eq!(std::fs::read_dir(&root).unwrap().count(), 1);

    let local = TcpListener::bind("127.0.0.1:0").await.unwrap();
    assert_eq!(
        check(directory, &local, "2xx").await,
        "it listens on 127.0.0.1:PORT instead of 0.0.0.0:PORT\n12"
    );

    let server = TcpListener::bind("0.0.0.0:0").await.unwrap();
    for (response, accepted, expected) in [
        ("HTTP/1.1 204\r\n\r\n", "2xx", "0"),
        ("HTTP/1.0 404 Not Found\r\n\r\n", "below-500", "0"),
        ("HTTP/1.1 103 Hints\r\nLink: a\r\n\r\nHTTP/1.1 200 OK\r\n\r\n", "2xx", "0"),
        ("HTTP/1.1 302 Found\r\n\r\n", "2xx", "it answers 302 to GET /$(a)%20*\n11"),
        ("HTTP/1.1 500 Error\r\n\r\n", "below-500", "it answers 500 to GET /$(a)%20*\n11"),
        ("HTTP/1.1 503 Later\r\n\r\n", "below-500", "it answers 503 to GET /$(a)%20*\n10"),
        ("-ERR 200\r\n", "below-500", "it does not speak HTTP on port PORT\n11"),
        ("", "below-500", "it sends no response to GET /$(a)%20*\n10"),
    ] {
        let serve = async {
            let mut stream = BufReader::new(server.accept().await.unwrap().0);
            let mut request = String::new();
            while stream.read_line(&mut request).await.unwrap() > 2 {}
            assert!(request.starts_with("GET /$(a)%20* HTTP/1.1\r\nHost: shop.example\r\n"));
            stream.write_all(response.as_bytes()).await.unwrap();
        };
        let verify = async { assert_eq!(check(directory, &server, accepted).await, expected) };
        tokio::join!(serve, verify);
    }
}
