//! Cargo only builds a program for the integration tests of its own package. Because of this test, `cargo test` builds
//! `skep` for those of the workspace's `tests` directory, too.

use skep_process::Program;
use tokio_util::sync::CancellationToken;

#[tokio::test]
async fn the_program_prints_its_version() {
    let skep = Program::new(env!("CARGO_BIN_EXE_skep")).arg("--version");
    let output = skep.run(&CancellationToken::new()).await.unwrap();
    assert_eq!(output.text(), concat!("skep ", env!("CARGO_PKG_VERSION")));
}
