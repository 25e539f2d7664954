//! The waves of questions that wait for each other. With distant hosts, each wave takes at least one round trip.
//!
//! If a count grows, ask the new question beside others, or add it to the early ones in `observation.rs` of `skep-access`.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Map, Value, json};
use skep_access::{state::status::status, team::refresh_store};
use skep_cluster::{
    ClusterSpec,
    change::{FileOptions, apply_file},
    file::{ClusterFile, UserEnvironment},
    state::readings::take_readings,
};
use skep_machine::{DriverKind, DriverOptions, ssh::Host};
use tokio_util::sync::CancellationToken;

use crate::{history::Command, player::Player};

/// The waves of each command, from its login on.
#[derive(Debug, PartialEq, Eq)]
struct Waves {
    plan: usize,
    up: usize,
    check: usize,
}

/// Makes the machines of a new cluster its existing hosts.
async fn create_hosts(player: &Player, count: usize, cancel: &CancellationToken) {
    let up = Command::Up { managers: 1, workers: count - 1 };
    Box::pin(player.run_command(&up, true, cancel)).await.unwrap();
    let mut record = player.open_cluster().unwrap().record().clone();
    for place in 0..count {
        let address = record.address(&record.machines[place]).unwrap();
        let host =
            Host { address, ssh_port: 22, engine_port: 2376, user: "ann".into(), jump: None };
        record.machines[place].options = DriverOptions::Ssh(Some(host));
        record.machines[place].address = Some(address);
    }
    record.driver = DriverKind::Ssh;
    record.save(&player.bench.home).unwrap();
    player.bench.world.driver.take_time(Duration::ZERO);
}

/// Writes a file whose stacks have services with images, secrets and volumes of their own.
fn write_file(player: &Player, stacks: usize, services: usize) -> ClusterFile {
    let directory = player.bench.directory.path();
    let name_all = |describe: &dyn Fn(&str) -> Value| {
        let names = (0..services).map(|number| format!("s{number}"));
        Map::from_iter(names.map(|name| (name.clone(), describe(&name))))
    };
    let compose = json!({
        "services": name_all(&|name| json!({
            "image": format!("localhost/{name}:1"),
            "volumes": [format!("{name}:/data")],
            "secrets": [name],
        })),
        "volumes": name_all(&|_| json!({})),
        "secrets": name_all(&|_| json!({"file": "token"})),
    });
    std::fs::write(directory.join("compose.yaml"), compose.to_string()).unwrap();
    std::fs::write(directory.join("token"), "secret").unwrap();
    let mut text = String::new();
    text.extend(
        (0..stacks).map(|number| format!("[stack.a{number}]\ncompose = ['compose.yaml']\n")),
    );
    let path = directory.join("skep.toml");
    std::fs::write(&path, text).unwrap();
    ClusterFile::read(path).unwrap()
}

async fn count_waves(hosts: usize, stacks: usize, services: usize) -> Waves {
    let player = Player::new(false);
    let cancel = &CancellationToken::new();
    create_hosts(&player, hosts, cancel).await;
    let file = write_file(&player, stacks, services);
    let Player { bench, name, .. } = &player;
    let context = player.context(cancel);
    let variables = BTreeMap::new();
    let user = UserEnvironment { variables: &variables, home_directory: None };
    // A file only accepts this key beside the addresses of hosts, which `ssh` would have to resolve.
    let add_firewall = |spec: &mut ClusterSpec| {
        spec.network.firewall = Some(true);
        Ok(())
    };
    let mut options = FileOptions::default();
    options.adjust = &add_firewall;
    options.is_attached = true;
    let change = || apply_file(&bench.home, name, &file, user, options, context);
    Box::pin(change().execute()).await.unwrap();
    bench.world.take_waves();

    refresh_store(&bench.home, name, context).await.unwrap();
    assert_eq!(change().plan().await.unwrap().steps, []);
    let plan = bench.world.take_waves();

    refresh_store(&bench.home, name, context).await.unwrap();
    assert!(Box::pin(change().execute()).await.unwrap().is_none());
    let up = bench.world.take_waves();

    refresh_store(&bench.home, name, context).await.unwrap();
    let cluster = player.open_cluster().unwrap();
    assert!(status(&cluster, cancel).await.unwrap().is_as_desired());
    Box::pin(take_readings(&cluster, None, cancel)).await;
    Waves { plan, up, check: bench.world.take_waves() }
}

#[tokio::test(start_paused = true)]
async fn the_waves_of_a_command_grow_with_neither_hosts_nor_stacks_nor_services() {
    for (hosts, stacks, services) in [(2, 1, 1), (5, 1, 1), (2, 4, 1), (2, 1, 30)] {
        let waves = Box::pin(count_waves(hosts, stacks, services)).await;
        let expected = Waves { plan: 5, up: 7, check: 5 };
        assert_eq!(waves, expected, "{hosts} hosts, {stacks} stacks, {services} services");
    }
}
