//! Versions of a project's files, and the edits that people make to them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde_json::{Value, json};
use skep_cluster::deployment::Deployment;
use skep_service::stack::Workflow;

use crate::{commands::load_named_stack, images::IMAGE, random::Random};

/// The external secrets that services can use.
pub(crate) const SECRETS: [&str; 2] = ["key", "token"];

/// A service in the files.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Service {
    /// Stays the same across all edits.
    pub(crate) identity: &'static str,
    pub(crate) stack: &'static str,
    pub(crate) key: &'static str,
    pub(crate) volume: Option<&'static str>,
    pub(crate) network: Option<&'static str>,
    pub(crate) secret: Option<&'static str>,
    pub(crate) port: Option<u16>,
    pub(crate) host: Option<&'static str>,
    pub(crate) schedule: Option<&'static str>,
    pub(crate) replicas: u64,
    pub(crate) is_global: bool,
    pub(crate) is_constrained: bool,
}

/// The stacks of a cluster file.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Version {
    pub(crate) services: Vec<Service>,
    /// Whether volumes have a `name`, which stays the same in any stack.
    pub(crate) names_volumes: bool,
    /// Whether every service crashes.
    pub(crate) is_broken: bool,
}

impl Service {
    pub(crate) fn name(&self) -> String {
        format!("{}_{}", self.stack, self.key)
    }

    pub(crate) fn runs(&self) -> bool {
        self.replicas > 0 && self.schedule.is_none()
    }

    fn to_compose(&self, is_broken: bool) -> Value {
        let order = if self.volume.is_some() { "stop-first" } else { "start-first" };
        let mut service = json!({
            "image": IMAGE,
            "command": [if is_broken { "false" } else { self.identity }],
            "stop_grace_period": "3s",
            "volumes": Vec::from_iter(self.volume.map(|volume| format!("{volume}:/data"))),
            "networks": Vec::from_iter(self.network),
            "secrets": Vec::from_iter(self.secret),
            "ports": Vec::from_iter(self.port.map(|port| format!("{port}:80"))),
        });
        if let Some(schedule) = self.schedule {
            service["x-skep-schedule"] = schedule.into();
            return service;
        }
        if let Some(host) = self.host {
            service["x-skep-https"] = json!({"host": host, "port": 80});
        }
        service["deploy"] = json!({
            "update_config": {"monitor": "100ms", "order": order},
            "restart_policy": {"delay": "100ms"},
            "placement": {"constraints": Vec::from_iter(self.is_constrained.then_some("node.labels.zone!=a"))},
        });
        match self.is_global {
            true => service["deploy"]["mode"] = "global".into(),
            false => service["deploy"]["replicas"] = self.replicas.into(),
        }
        service
    }
}

impl Version {
    /// Returns a shop with a database, a cache, a web server and a job, and a blog.
    pub(crate) fn of_shop(names_volumes: bool) -> Self {
        let create =
            |stack, key| Service { identity: key, stack, key, replicas: 1, ..Service::default() };
        let services = vec![
            Service { volume: Some("data"), secret: Some("key"), ..create("shop", "db") },
            Service { volume: Some("keys"), port: Some(81), ..create("shop", "cache") },
            Service { host: Some("shop.example"), port: Some(82), ..create("shop", "web") },
            Service { volume: Some("data"), schedule: Some("@daily"), ..create("shop", "dump") },
            Service { host: Some("blog.example"), ..create("blog", "pages") },
        ];
        Self { services, names_volumes, is_broken: false }
    }

    /// Returns the version after one random edit. It may be the same.
    pub(crate) fn edit(&self, random: &mut Random) -> Self {
        let mut next = self.clone();
        let services = &mut next.services;
        let [one, other] = [(); 2].map(|()| random.below(services.len()));
        let [first, second] = [one, other].map(|place| services[place].clone());
        match random.below(17) {
            0..3 => services[one].key = random.pick(["app", "postgres"]),
            3 => (services[one].key, services[other].key) = (second.key, first.key),
            4 => {
                let new = Service { identity: "added", key: "added", ..first };
                services.push(Service { port: None, host: None, ..new });
            }
            5 => drop(services.remove(one)),
            6 => {
                let users = services
                    .iter_mut()
                    .filter(|service| service.volume.is_some() && service.volume == first.volume);
                users.for_each(|service| service.volume = Some("renamed"));
            }
            7 => services[one].volume = random.pick([None, Some("data"), Some("new")]),
            8 => (services[one].volume, services[other].volume) = (second.volume, first.volume),
            9 => (services[one].port, services[other].port) = (second.port, first.port),
            10 => (services[one].host, services[other].host) = (second.host, first.host),
            11 => {
                services[one].network = random.pick([None, Some("front"), Some("back")]);
                services[other].secret = random.pick([None, Some(SECRETS[0]), Some(SECRETS[1])]);
            }
            12 => {
                services[one].port = random.pick([None, Some(83)]);
                services[other].host = random.pick([None, Some("new.example")]);
            }
            13 => services[one].stack = random.pick(["shop", "blog", "new"]),
            14 => services
                .iter_mut()
                .filter(|service| service.stack == first.stack)
                .for_each(|service| service.stack = "new"),
            15 => services[one].replicas = random.pick([0, 2]),
            _ => match random.below(3) {
                0 => services[one].schedule = random.pick([None, Some("@weekly")]),
                1 => services[one].is_constrained = true,
                _ => services[one].is_global = true,
            },
        }
        if next.is_valid() { next } else { self.clone() }
    }

    /// Returns whether a user could mean it, and the simulation can play it.
    fn is_valid(&self) -> bool {
        fn is_unique<T: Ord>(values: impl Iterator<Item = T> + Clone) -> bool {
            BTreeSet::from_iter(values.clone()).len() == values.count()
        }
        let all = self.services.iter();
        let is_plain = |one: &Service| one.host.is_none() && one.port.is_none() && !one.is_global;
        // The simulated swarm has no global services, so only the refusal of a changed mode is played.
        let keeps_name = |one: &Service| {
            Self::of_shop(false).services.iter().any(|own| own.name() == one.name())
        };
        is_unique(all.clone().map(Service::name))
            && is_unique(all.clone().map(|one| one.identity))
            && is_unique(all.clone().filter_map(|one| one.port))
            && is_unique(all.clone().filter_map(|one| one.host))
            && all.clone().all(|one| one.volume.is_none() || one.replicas < 2)
            && all.clone().all(|one| one.schedule.is_none() || is_plain(one))
            && all.clone().all(|one| !one.is_global || keeps_name(one))
    }

    /// Returns the name that the volume of a service has on a node.
    pub(crate) fn name_volume(&self, service: &Service) -> Option<String> {
        let prefix = if self.names_volumes { "named" } else { service.stack };
        service.volume.map(|volume| format!("{prefix}_{volume}"))
    }

    /// Returns the services that run with each volume.
    pub(crate) fn list_writers(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut writers = BTreeMap::<_, BTreeSet<_>>::new();
        for service in self.services.iter().filter(|one| one.runs()) {
            if let Some(volume) = self.name_volume(service) {
                writers.entry(volume).or_default().insert(service.name());
            }
        }
        writers
    }

    pub(crate) fn list_running(&self) -> BTreeSet<String> {
        self.services.iter().filter(|one| one.runs()).map(Service::name).collect()
    }

    pub(crate) fn to_deployments(&self) -> Vec<Deployment> {
        let stacks = BTreeSet::from_iter(self.services.iter().map(|one| one.stack));
        stacks.into_iter().map(|stack| self.to_deployment(stack)).collect()
    }

    fn to_deployment(&self, stack: &str) -> Deployment {
        let mut file = json!({"networks": {"front": {}, "back": {}}});
        for secret in SECRETS {
            file["secrets"][secret] = json!({"external": true});
        }
        for service in self.services.iter().filter(|one| one.stack == stack) {
            file["services"][service.key] = service.to_compose(self.is_broken);
            if let Some(volume) = service.volume {
                file["volumes"][volume] = json!({"name": self.name_volume(service)});
            }
        }
        Deployment::new(load_named_stack(stack, file.to_string()), Workflow::default())
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for service in &self.services {
            let Service { identity, port, host, schedule, replicas, .. } = service;
            let volume = self.name_volume(service);
            write!(
                f,
                "\n  {identity} is {} × {replicas}: {volume:?} {port:?} {host:?} {schedule:?}",
                service.name()
            )?;
        }
        Ok(())
    }
}
