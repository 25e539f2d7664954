//! Builds the images of `compose.yaml` in this directory, and deploys it. The arguments are a cluster and a stack.

use skep::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [cluster, stack] = &*words else { return Err("usage: deploy CLUSTER STACK".into()) };
    Ok(Skep::open()?.cluster(cluster)?.deploy(stack, "compose.yaml").await?)
}
