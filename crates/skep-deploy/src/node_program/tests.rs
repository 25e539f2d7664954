//! Installs the program that this crate contains, and runs its health check against servers of the test.

use skep_node::REVISION;
use skep_process::Program;
use skep_service::readiness::format_command;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
};

use super::{installation::INSTALL, *};

/// Installs a compressed program beside the directory of the check, and requires a revision of it.
async fn install(directory: &str, packed: &[u8], revision: u32) -> bool {
    let arguments =
        [&format!("{directory}-node"), directory, &revision.to_string(), &packed.len().to_string()];
    let sh = Program::new("sh").args(["-euc", INSTALL, "sh"]).args(arguments);
    sh.stdin(packed).run(&CancellationToken::new()).await.is_ok()
}

fn list_files(directory: &str) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    BTreeSet::from_iter(names).into_iter().collect()
}

#[tokio::test]
async fn an_older_program_does_not_replace_a_newer_one() {
    let root = tempfile::tempdir().unwrap();
    let directory = &format!("{}/1", root.path().display());
    let pack =
        |revision| compress_program(format!("#!/bin/sh\necho {revision}").as_bytes()).unwrap();
    assert!(!install(directory, &pack(1), 2).await);
    for (revision, expected) in [(2, "2"), (3, "3"), (2, "3")] {
        assert!(install(directory, &pack(revision), revision).await);
        for program in [format!("{directory}-node/skep-node"), format!("{directory}/start")] {
            assert!(std::fs::read_to_string(program).unwrap().ends_with(expected));
        }
    }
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
    let store = tempfile::tempdir().unwrap();
    let home = Home::open(skep_access::Settings::of_test(store.path())).unwrap();
    let own = Processor::parse(std::env::consts::ARCH).unwrap().find_program(&home).unwrap();
    let packed = compress_program(&own.expect("the build script has built no program")).unwrap();
    assert!(!install(directory, &packed[..40], REVISION).await);
    assert_eq!([list_files(directory), list_files(&format!("{directory}-node"))].concat(), [""; 0]);
    assert!(
        install(directory, &packed, REVISION).await && install(directory, &packed, REVISION).await
    );
    std::fs::remove_file(format!("{directory}/check")).unwrap();
    std::fs::write(format!("{directory}/libc.so.6"), "of an earlier release").unwrap();
    assert!(install(directory, &[], REVISION).await);
    assert_eq!(list_files(directory), ["check", "loader", "sh", "start"]);
    assert_eq!(list_files(&format!("{directory}-node")), ["skep-node"]);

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
