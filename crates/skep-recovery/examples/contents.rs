//! Checks a backup that is not encrypted, and describes its contents.

use skep_recovery::backup::{Backup, BackupKey};
use tokio_util::sync::CancellationToken;

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = std::env::args().nth(1).ok_or("argument: FILE")?;
    let backup = Backup::open(file.as_ref(), BackupKey::None, &CancellationToken::new()).await?;
    println!("{}", backup.manifest());
    Ok(())
}
