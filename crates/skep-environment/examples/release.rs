//! Prints the release of an engine, by default the one of this host:
//! `cargo run -p skep-environment --example release -- [ADDRESS]`.

#![expect(clippy::print_stdout, reason = "an example prints its result")]

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), skep_environment::ConnectError> {
    let address = std::env::args().nth(1).unwrap_or_default();
    println!("{}", skep_environment::connect(&address).await?.release());
    Ok(())
}
