//! The firewall's invariants: a port is closed before it is published, and a node is admitted before it joins.

use std::time::Duration;

use serde_json::{Value, json};
use skep_cluster::{
    ClusterError, ClusterSpec,
    change::SwarmServices,
    machines::power::Power,
    plan::{Operation, preview},
};
use skep_model::Role;
use skep_service::{Services, make::Resolve, spec::ServiceCreate};
use tokio_util::sync::CancellationToken;

use crate::{
    commands::load_named_stack,
    history::{Change, Command},
    images::IMAGE,
    planned::Runner,
    player::{Player, kill_after},
};

const MACHINES: [&str; 2] = ["manager1", "worker1"];

struct Site {
    player: Player,
    spec: ClusterSpec,
    cancel: CancellationToken,
}

impl Site {
    /// Creates an open cluster. Its next file has the firewall, and a stack with a closed port.
    async fn launch() -> Self {
        let player = Player::new(false);
        let mut spec = player.spec([("manager", 1), ("worker", 1)]);
        let text = format!("services: {{db: {{image: '{IMAGE}', ports: ['5432:5432']}}}}");
        spec.stacks = Some(vec![load_named_stack("shop", text)]);
        spec.network.firewall = Some(true);
        let site = Self { player, spec, cancel: CancellationToken::new() };
        site.run(Command::Up { managers: 1, workers: 1 }).await.unwrap();
        site
    }

    async fn run(&self, command: Command) -> Result<(), ClusterError> {
        Box::pin(self.player.run_command(&command, false, &self.cancel)).await
    }

    async fn apply(&self) -> Result<(), ClusterError> {
        let context = self.player.context(&self.cancel);
        Box::pin(Runner { player: &self.player, context, is_undisturbed: false }.apply(&self.spec))
            .await
    }

    fn read_rules(&self, machine: &str) -> Value {
        let mut line = None;
        self.player
            .bench
            .world
            .damage(&machine.parse().unwrap(), |guest| line.clone_from(&guest.firewall));
        line.map_or(Value::Null, |line| line[line.find('{').unwrap()..].parse().unwrap())
    }

    fn is_closed(&self) -> bool {
        MACHINES.iter().all(|machine| {
            self.read_rules(machine)["closed"]
                .as_array()
                .is_some_and(|all| all.contains(&json!(["tcp", 5432])))
        })
    }

    fn is_published(&self) -> bool {
        !self.player.bench.world.swarms.count_nodes_of_services().is_empty()
    }
}

#[tokio::test(start_paused = true)]
async fn a_killed_change_publishes_no_open_port_and_is_completed() {
    for steps in (1..).step_by(3) {
        let site = Site::launch().await;
        kill_after(steps, site.apply()).await;
        let is_published = site.is_published();
        assert!(site.is_closed() || !is_published, "{steps}");
        site.apply().await.unwrap();
        let Player { bench, name, .. } = &site.player;
        let left =
            Box::pin(preview(&bench.home, name, &site.spec, site.player.context(&site.cancel)))
                .await;
        assert!(site.is_closed() && left.unwrap().additional.is_empty(), "{steps}");
        if is_published {
            return assert!(steps > 20, "only {steps} steps");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_cannot_store_its_rules_prevents_the_deployment() {
    let site = Site::launch().await;
    site.player.bench.world.damage(&"worker1".parse().unwrap(), |guest| guest.has_full_disk = true);
    assert!(site.apply().await.is_err());
    assert!(!site.is_published());
}

#[tokio::test(start_paused = true)]
async fn a_machine_is_admitted_before_it_joins() {
    for steps in 1.. {
        let site = Site::launch().await;
        site.apply().await.unwrap();
        site.run(Command::Leave { machine: 1, force: true }).await.unwrap();
        let world = &site.player.bench.world;
        world.damage(&"manager1".parse().unwrap(), |guest| guest.firewall = None);
        let joins = world.count("POST /swarm/join");
        let ended =
            kill_after(steps, site.run(Command::Join { machine: 1, role: Role::Worker })).await;
        if ended.is_some() || world.count("POST /swarm/join") > joins {
            return assert!(
                ended.is_none() && site.read_rules("manager1")["nodes"]["worker1"].is_array()
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_manager_the_ports_and_the_nodes_stay() {
    let site = Site::launch().await;
    site.apply().await.unwrap();
    let cluster = site.player.open_cluster().unwrap();
    site.player
        .bench
        .world
        .silence(&cluster.id(&cluster.record().machines[0]), Duration::from_secs(3600));
    site.run(Command::Create).await.unwrap();
    assert_eq!(site.read_rules("worker1")["nodes"].as_object().unwrap().len(), 3);
    assert!(site.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_swarm_without_a_quorum_gets_its_rules_and_is_restarted() {
    let site = Site::launch().await;
    site.apply().await.unwrap();
    site.run(Command::Node { machine: 1, change: Change::Promote }).await.unwrap();
    site.run(Command::Power { machine: 1, power: Power::Cut, force: true }).await.unwrap();
    site.run(Command::Create).await.unwrap();
    assert_eq!(site.read_rules("manager1")["nodes"].as_object().unwrap().len(), 3);
    site.run(Command::Init { machine: 1, force_new_cluster: true }).await.unwrap();
    assert!(site.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_single_service_publishes_its_port_only_after_the_rules() {
    let mut site = Site::launch().await;
    site.spec.stacks = None;
    site.apply().await.unwrap();
    let cluster = site.player.open_cluster().unwrap();
    let client = Services::new(&cluster.manager(&site.cancel).await.unwrap().0);
    let services = SwarmServices::new(client, Some(cluster));
    let mut new =
        ServiceCreate { name: Some("db".into()), image: IMAGE.into(), ..Default::default() };
    new.options.publish.push("5432:5432".parse().unwrap());
    for is_full in [true, false] {
        site.player
            .bench
            .world
            .damage(&"worker1".parse().unwrap(), |guest| guest.has_full_disk = is_full);
        let create = services.create(&new, Resolve::Never, site.player.context(&site.cancel));
        let is_created = Box::pin(create.execute()).await.is_ok();
        assert_eq!([is_created, site.is_published(), site.is_closed()], [!is_full; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_plan_lists_a_port_that_another_stack_has_closed_as_public() {
    let mut site = Site::launch().await;
    let load = |name, is_public: bool| {
        let service = json!({
            "image": IMAGE,
            "x-skep-public": is_public,
            "ports": [{"published": 5432, "target": 5432, "mode": "host"}],
        });
        load_named_stack(name, json!({"services": {"db": service}}).to_string())
    };
    site.spec.stacks = Some(vec![load("shop", false)]);
    site.apply().await.unwrap();
    // The rules only change after the deployment, so no host is outdated yet.
    site.spec.stacks = Some(vec![load("blog", true)]);
    let Player { bench, name, .. } = &site.player;
    let context = site.player.context(&site.cancel);
    let plan = Box::pin(preview(&bench.home, name, &site.spec, context)).await.unwrap();
    let Some(Operation::UpdateFirewall(update)) = plan.additional.last() else {
        panic!("{:?}", plan.additional)
    };
    assert_eq!(update.list_steps()[1].0.trim(), "public: 5432/tcp (blog_db)");
}
