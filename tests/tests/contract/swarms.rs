//! Swarms in memory against swarms of real engines: the same requests get the same answers.

use std::{
    collections::BTreeMap, convert::Infallible, net::Ipv4Addr, ops::ControlFlow, time::Duration,
};

use futures_util::future::join_all;
use serde_json::{Value, json};
use skep_context::{Polled, deadline_after, poll_until};
use skep_engine::{Engine, EngineError};
use skep_guest::{Access, Requirement, wait_until_ready};
use skep_machine::MachinePlan;
use skep_swarm::fake::FakeSwarms;
use tokio_util::sync::CancellationToken;

use crate::bench::Bench;

const MACHINES: [&str; 3] = ["a", "b", "c"];

/// Time limit for what a swarm does by itself.
const PATIENCE: Duration = Duration::from_secs(90);

/// A status and a body.
type Reply = (u16, Value);

/// Machines with engines.
trait Engines {
    fn address(&self, machine: &str) -> Ipv4Addr;
    async fn ask(&self, machine: &str, request: &str, body: &Value) -> Reply;
    async fn power(&self, machine: &str, is_on: bool);
}

pub(crate) async fn in_memory_they_answer_as_engines_do(bench: &Bench) {
    let memory = Memory::default();
    for machine in MACHINES {
        memory.power(machine, true).await;
    }
    let real = Real::new(bench).await;
    let (simulated, expected) = tokio::join!(history(&memory), history(&real));
    assert_eq!(simulated, expected);
}

/// What a swarm answers while it grows, changes, loses its quorum and gets it back.
async fn history(engines: &impl Engines) -> Vec<String> {
    let mut seen = Seen { engines, ids: BTreeMap::new(), lines: Vec::new() };
    let join = |machine: &str, token: &Value| {
        let address = engines.address(machine);
        let manager = format!("{}:2377", engines.address("a"));
        json!({ "ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": address,
            "RemoteAddrs": [manager], "JoinToken": token })
    };
    let init = json!({ "ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": engines.address("a") });
    seen.ask("a", "GET /nodes", &Value::Null).await;
    seen.ask("a", "POST /swarm/leave", &Value::Null).await;
    seen.ask("a", "POST /swarm/init", &init).await;
    seen.ask("a", "POST /swarm/init", &init).await;
    let (_, swarm) = engines.ask("a", "GET /swarm", &Value::Null).await;
    let worker = &swarm["JoinTokens"]["Worker"];
    let mut wrong = worker.as_str().unwrap().to_owned();
    let last = wrong.pop();
    wrong.push(if last == Some('0') { '1' } else { '0' });
    seen.ask("b", "POST /swarm/join", &join("b", &wrong.into())).await;
    for machine in ["b", "c"] {
        seen.ask(machine, "POST /swarm/join", &join(machine, worker)).await;
    }
    seen.ask("b", "POST /swarm/join", &join("b", worker)).await;
    seen.until("a manager a, ready b, ready c").await;
    seen.ask("b", "GET /nodes", &Value::Null).await;
    let service = json!({ "Name": "web", "Mode": { "Replicated": { "Replicas": 0 } },
        "TaskTemplate": { "ContainerSpec": { "Image": "localhost/app:1" } } });
    for machine in ["b", "a", "a"] {
        seen.ask(machine, "POST /services/create", &service).await;
    }
    for request in ["GET /services/web", "DELETE /services/web", "GET /services/web"] {
        seen.ask("a", request, &Value::Null).await;
    }
    seen.role("a", "worker").await;
    seen.ask("a", "DELETE /nodes/b", &Value::Null).await;
    seen.role("b", "manager").await;
    seen.role("c", "manager").await;
    seen.until("a manager a, manager b, manager c").await;
    seen.ask("a", "DELETE /nodes/b", &Value::Null).await;

    engines.power("c", false).await;
    seen.until("a manager a, manager b, lost manager c").await;
    seen.role("b", "worker").await;
    engines.power("b", false).await;
    seen.until("a does not have a leader").await;
    engines.power("b", true).await;
    seen.until("a manager a, manager b, lost manager c").await;
    seen.role("c", "worker").await;
    seen.until("a manager a, manager b, lost c").await;
    seen.ask("a", "DELETE /nodes/c", &Value::Null).await;
    seen.until("a manager a, manager b").await;
    seen.lines
}

/// What a history has shown, with names in place of nodes' IDs.
struct Seen<'a, E> {
    engines: &'a E,
    ids: BTreeMap<String, String>,
    lines: Vec<String>,
}

impl<E: Engines> Seen<'_, E> {
    /// Sends a request in which nodes have names, and notes a refusal's status and message.
    async fn ask(&mut self, machine: &str, request: &str, body: &Value) {
        // Only whole segments are names: a random ID can begin with the name of another node.
        let exact = request.split('/').map(|segment| {
            self.ids.iter().find(|(_, name)| *name == segment).map_or(segment, |(id, _)| id)
        });
        let exact = Vec::from_iter(exact).join("/");
        let (status, body) = self.engines.ask(machine, &exact, body).await;
        let message = if status < 400 { "" } else { body["message"].as_str().unwrap_or_default() };
        // The client of real engines does not tell one success from another.
        let status = if status < 400 { 200 } else { status };
        let named =
            self.ids.iter().fold(message.to_owned(), |text, (id, name)| text.replace(id, name));
        let request = request.split('?').next().unwrap_or_default();
        self.lines.push(format!("{machine}: {request}: {status} {named}"));
    }

    /// Changes a node's role. A new leader also writes to the nodes, and the API then requires a client to read the
    /// node's version again, as `Swarm::update` does.
    async fn role(&mut self, node: &str, role: &str) {
        let end = deadline_after(PATIENCE);
        self.update_role(node, role).await;
        while self.lines.pop_if(|line| line.ends_with("update out of sequence")).is_some() {
            assert!(tokio::time::Instant::now() < end, "the version of {node} keeps changing");
            self.update_role(node, role).await;
        }
    }

    async fn update_role(&mut self, node: &str, role: &str) {
        let (_, nodes) = self.engines.ask("a", "GET /nodes", &Value::Null).await;
        let nodes = nodes.as_array().unwrap();
        let own = nodes.iter().find(|one| one["Description"]["Hostname"] == node).unwrap();
        let mut spec = own["Spec"].clone();
        spec["Role"] = role.into();
        let request = format!("POST /nodes/{node}/update?version={}", own["Version"]["Index"]);
        self.ask("a", &request, &spec).await;
    }

    /// Waits until a machine, the first word, sees its swarm like this.
    async fn until(&mut self, expected: &str) {
        let (machine, expected) = expected.split_once(' ').unwrap();
        let (cancel, end) = (CancellationToken::new(), deadline_after(PATIENCE));
        let seen = poll_until(&cancel, Duration::from_millis(100), end, async || {
            let (_, body) = self.engines.ask(machine, "GET /nodes", &Value::Null).await;
            let picture = body.as_array().map_or_else(|| body.to_string(), |nodes| picture(nodes));
            Ok::<_, Infallible>(match picture.contains(expected) {
                true => ControlFlow::Break(body),
                false => ControlFlow::Continue(picture),
            })
        });
        let body = match seen.await {
            Ok(Polled::Met(body)) => body,
            other => {
                panic!("{machine} does not see {expected}: {other:?}, after {:#?}", self.lines)
            }
        };
        for node in body.as_array().into_iter().flatten() {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            self.ids.insert(text(&node["ID"]), text(&node["Description"]["Hostname"]));
        }
        self.lines.push(format!("{machine} sees {expected}"));
    }
}

/// The nodes by name: `manager a, lost b`.
fn picture(nodes: &[Value]) -> String {
    let mut seen: Vec<(&str, &str)> = nodes
        .iter()
        .map(|node| {
            let manager = &node["ManagerStatus"];
            let word = match (manager.is_object(), node["Status"]["State"] == "ready") {
                (true, _) if manager["Reachability"] == "reachable" => "manager",
                (true, _) => "lost manager",
                (false, true) => "ready",
                (false, false) => "lost",
            };
            (node["Description"]["Hostname"].as_str().unwrap_or_default(), word)
        })
        .collect();
    seen.sort_unstable();
    seen.iter().map(|(name, word)| format!("{word} {name}")).collect::<Vec<_>>().join(", ")
}

#[derive(Default)]
struct Memory(FakeSwarms);

impl Engines for Memory {
    fn address(&self, machine: &str) -> Ipv4Addr {
        let place = MACHINES.iter().position(|one| *one == machine).unwrap();
        Ipv4Addr::new(192, 0, 2, 1 + place as u8)
    }

    async fn ask(&self, machine: &str, request: &str, body: &Value) -> Reply {
        self.0.answer(machine, request, body)
    }

    async fn power(&self, machine: &str, is_on: bool) {
        self.0.power(machine, machine, &self.address(machine).to_string(), is_on);
    }
}

/// Machines of the bench's driver.
struct Real<'a> {
    bench: &'a Bench,
    machines: BTreeMap<&'static str, (MachinePlan, Access)>,
}

impl<'a> Real<'a> {
    async fn new(bench: &'a Bench) -> Self {
        let network = bench.prepare().await;
        let plans = MACHINES.iter().enumerate();
        let plans = plans.map(|(place, machine)| (*machine, bench.plan(network, machine, place)));
        let real = Self { bench, machines: plans.collect() };
        let made = real.machines.iter().map(async |(machine, (plan, _))| {
            bench.driver.create(plan, bench.work()).await.unwrap();
            real.power(machine, true).await;
        });
        join_all(made).await;
        real
    }
}

impl Engines for Real<'_> {
    fn address(&self, machine: &str) -> Ipv4Addr {
        self.machines[machine].0.address
    }

    async fn ask(&self, machine: &str, request: &str, body: &Value) -> Reply {
        let (socket, cancel) = (&self.machines[machine].1.engine, &self.bench.cancel);
        let engine = Engine::connect(socket, PATIENCE, cancel).await.unwrap();
        let (method, path) = request.split_once(' ').unwrap();
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let query: Vec<(&str, &str)> = query.split_once('=').into_iter().collect();
        let answer = match method {
            "GET" => engine.get_json(path, &query, cancel).await,
            "POST" => engine.post_json(path, &query, body, cancel).await,
            _ => engine.delete(path, &query, cancel).await.map(|()| Value::Null),
        };
        match answer {
            Ok(body) => (200, body),
            Err(EngineError::Api { status, message, .. }) => {
                (status, json!({ "message": message }))
            }
            Err(error) => panic!("{machine}: {request}: {error}"),
        }
    }

    async fn power(&self, machine: &str, is_on: bool) {
        let (Self { bench, .. }, (plan, access)) = (self, &self.machines[machine]);
        if !is_on {
            return bench.driver.kill(&plan.id, bench.context()).await.unwrap();
        }
        bench.driver.start(&plan.id, bench.context()).await.unwrap();
        let guest = bench.logged_in(access).await;
        let context = bench.context().within(PATIENCE);
        wait_until_ready(&guest, &[Requirement::engine()], context).await.unwrap();
        guest.engine_socket(&bench.cancel).await.unwrap();
    }
}
