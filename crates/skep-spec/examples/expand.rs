//! Prints a cluster file in which each node has all its settings.

use skep_spec::ClusterFile;

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args().nth(1).ok_or("argument: FILE")?;
    print!("{}", ClusterFile::read(path)?.to_expanded_text(None)?);
    Ok(())
}
