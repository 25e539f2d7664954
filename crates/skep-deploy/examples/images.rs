//! Lists the images of a cluster's machines.

use std::{env, error::Error, path::PathBuf, time::SystemTime};

use skep_access::{
    Cluster, Home, Settings,
    connect::answers::{Scope, all},
};
use skep_context::Context;
use skep_deploy::images;
use skep_model::Events;
use tokio_util::sync::CancellationToken;

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
#[expect(clippy::disallowed_methods, reason = "a binary reads the clock and hands it on")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let [_, store, name] = &Vec::from_iter(env::args())[..] else {
        return Err("arguments: STORE NAME".into());
    };
    let home = Home::open(Settings {
        root: PathBuf::from(store),
        runtime: env::temp_dir().join("skep-example"),
        host_root: PathBuf::from("/"),
        docker_socket: Ok(PathBuf::from("/var/run/docker.sock")),
        now: SystemTime::now(),
        holder: "an example".into(),
    })?;
    let cancel = CancellationToken::new();
    let cluster = Cluster::open(&home, &name.parse()?)?;
    let events = Events::none();
    let scope = Scope { cluster: &cluster, machines: &[], context: Context::new(&events, &cancel) };
    for (machine, images) in all(images::list(scope).await?)? {
        for name in images.iter().flat_map(|image| &image.repo_tags) {
            println!("{machine} has {name}");
        }
    }
    Ok(())
}
