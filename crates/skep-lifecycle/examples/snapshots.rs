//! Lists the snapshots of a cluster.

use std::{env, error::Error, path::PathBuf, time::SystemTime};

use skep_access::{Home, Settings};
use skep_lifecycle::snapshots;

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
#[expect(clippy::disallowed_methods, reason = "a binary reads the clock and hands it on")]
fn main() -> Result<(), Box<dyn Error>> {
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
    for snapshot in snapshots::list(&home, &name.parse()?)? {
        println!("{}", snapshot.name);
    }
    Ok(())
}
