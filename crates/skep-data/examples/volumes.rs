//! Lists the volumes of a cluster's nodes.

use std::{env, error::Error, path::PathBuf, time::SystemTime};

use skep_access::{Cluster, Home, Settings, connect::nodes::SwarmAccess};
use skep_data::volumes::list_volumes;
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
    let access = SwarmAccess::of_cluster(&Cluster::open(&home, &name.parse()?)?, &cancel).await?;
    for volume in list_volumes(&access, false, &cancel).await? {
        println!("{}:{}", volume.node, volume.name);
    }
    Ok(())
}
