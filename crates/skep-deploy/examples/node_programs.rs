//! Builds the program of the nodes for both processors, as `cargo xtask dist` does: `node_programs DIRECTORY`.

use std::{error::Error, fs, path::PathBuf};

use skep_context::Context;
use skep_deploy::node_program::Processor;
use skep_model::Events;
use tokio_util::sync::CancellationToken;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory =
        PathBuf::from(std::env::args_os().nth(1).ok_or("usage: node_programs DIRECTORY")?);
    fs::create_dir_all(&directory)?;
    for processor in Processor::ALL {
        let program = directory.join(format!("skep-node-{processor}"));
        processor
            .build_program(&program, Context::new(&Events::none(), &CancellationToken::new()))
            .await?;
    }
    Ok(())
}
