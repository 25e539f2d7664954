//! Applies a cluster file. The arguments are the cluster's name and its `skep.toml`. With a third one, `cautiously`, it
//! refuses what a user would have to confirm.

use skep::{cluster::change::Consent, prelude::*};

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let skep = Skep::open()?;
    let cluster = match &*words {
        [name, file] => skep.apply_file(name, file).await?,
        [name, file, how] if how == "cautiously" => {
            skep.submit_file(name, file, Consent::default()).await?
        }
        _ => return Err("usage: apply_file CLUSTER FILE [cautiously]".into()),
    };
    for machine in cluster.status().await?.machines {
        println!("{} is {}", machine.name, machine.state);
    }
    Ok(())
}
