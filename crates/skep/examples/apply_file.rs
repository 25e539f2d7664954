//! Applies a cluster file. The arguments are the cluster's name and its `skep.toml`.

use skep::prelude::*;

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [name, file] = &*words else { return Err("usage: apply_file CLUSTER FILE".into()) };
    let cluster = Skep::open()?.apply_file(name, file).await?;
    for machine in cluster.status().await?.machines {
        println!("{} is {}", machine.name, machine.state);
    }
    Ok(())
}
