//! Problems of services that only their machines know: why a container has ended, and what a kernel lacks.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use skep_context::{Context, scaled};
use skep_guest::Command;
use skep_machine::{DriverKind, System};
use skep_model::Role;
use skep_service::{
    Services,
    api::{EndpointMode, Id, PublishedPort, raw_spec},
    cause::Cause,
};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::{Cluster, MachineRecord};

/// Diagnoses are optional, so they must not delay a command for long.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Prints what the kernel lacks. A security association in a network namespace of its own changes nothing else.
const CHECK_KERNEL: &str = r#"
if [ "$1" = true ] && [ ! -e /proc/net/ip_vs ] && ! modprobe -qn ip_vs 2>/dev/null; then echo ipvs; fi
if [ "$2" = true ]; then
    key=0x0000000000000000000000000000000000000000
    said=$(unshare -n ip xfrm state add src 192.0.2.1 dst 192.0.2.2 proto esp spi 256 \
        aead 'rfc4106(gcm(aes))' $key 64 2>&1) || :
    case $said in *"not supported"* | *"type not found"*) echo esp ;; esac
fi
"#;

impl Cluster {
    /// Adds the details that the machine of a task has: see [`Cause::add_details`].
    pub async fn add_details(&self, cause: &mut Cause, cancel: &CancellationToken) {
        let Some(machine) = self.record().machine(&cause.node) else { return };
        if let Ok(Ok(engine)) = timeout(scaled(QUERY_TIMEOUT), self.engine(machine, cancel)).await {
            cause.add_details(&engine, cancel).await;
        }
    }

    /// Warns of services that run but cannot be reached, because a kernel lacks IPVS or ESP. Swarm reports neither.
    pub(super) async fn warn_of_kernels(
        &self,
        services: &Services,
        ids: &[&Id],
        context: Context<'_>,
    ) {
        let machines = self.machines_with_unknown_kernels();
        if machines.is_empty() || ids.is_empty() {
            return;
        }
        let engine = services.engine();
        let cancel = context.cancel;
        // These are only hints, and the wait for the services reports what does not answer.
        let list =
            async |path| engine.get_json::<Vec<Value>>(path, &[], cancel).await.unwrap_or_default();
        let (mut all, networks) = tokio::join!(list("/services"), list("/networks"));
        all.retain(|service| ids.iter().any(|id| service["ID"] == id.as_str()));
        let balanced = name_services(&all, |spec| needs_ipvs(spec, &networks));
        let encrypted = name_services(&all, |spec| {
            networks_of(spec, &networks).any(|network| !network["Options"]["encrypted"].is_null())
        });
        if balanced.is_none() && encrypted.is_none() {
            return;
        }
        let needs = [&balanced, &encrypted].map(|names| names.is_some().to_string());
        let check = &Command::script("checking the kernel", CHECK_KERNEL).args(needs).as_root();
        let lacks = join_all(machines.iter().map(async |machine| {
            let ran = timeout(scaled(QUERY_TIMEOUT), self.run_query(machine, check, cancel));
            Some(ran.await.ok()?.ok()?.text())
        }));
        let lacks: String = lacks.await.into_iter().flatten().collect();
        if let Some(names) = balanced.filter(|_| lacks.contains("ipvs")) {
            context.events.warn("", format!(
                "published ports and virtual IPs of {names} do not work, because the kernel has no IPVS; publish \
                 with mode=host, and use the endpoint mode dnsrr"
            ));
        }
        if let Some(names) = encrypted.filter(|_| lacks.contains("esp")) {
            context.events.warn("", format!(
                "the encrypted network of {names} carries nothing between nodes, because the kernel has no ESP; \
                 remove the option `encrypted`, or use virtual machines"
            ));
        }
    }

    /// Virtual machines have kernels for swarms, and containers share one.
    fn machines_with_unknown_kernels(&self) -> Vec<&MachineRecord> {
        let machines = self.record().machines.iter();
        match self.record().driver {
            DriverKind::Container => {
                let manager = machines.min_by_key(|machine| machine.role != Some(Role::Manager));
                Vec::from_iter(manager)
            }
            _ => machines.filter(|machine| machine.system() == System::Found).collect(),
        }
    }
}

/// The networks that a service's spec names.
fn networks_of<'n>(spec: &'n Value, networks: &'n [Value]) -> impl Iterator<Item = &'n Value> {
    let attached = spec["TaskTemplate"]["Networks"].as_array().into_iter().flatten();
    attached.filter_map(|one| networks.iter().find(|network| network["Id"] == one["Target"]))
}

fn needs_ipvs(spec: &Value, networks: &[Value]) -> bool {
    let endpoint = raw_spec::read_endpoint(spec);
    // A service without tasks or ports only exists for its image.
    endpoint.ports.iter().any(PublishedPort::is_mesh)
        || spec["Mode"]["Replicated"]["Replicas"] != 0
            && endpoint.mode != EndpointMode::Dnsrr
            && networks_of(spec, networks).any(|network| network["Driver"] == "overlay")
}

/// `web, api and 3 more`, for the services whose spec matches.
fn name_services(services: &[Value], matches: impl Fn(&Value) -> bool) -> Option<String> {
    const NAMED: usize = 5;
    let specs = services.iter().map(|service| &service["Spec"]).filter(|spec| matches(spec));
    let mut names: Vec<_> = specs.filter_map(|spec| spec["Name"].as_str()).collect();
    names.sort_unstable();
    match names.len() {
        0 => None,
        1..=NAMED => Some(names.join(", ")),
        all => Some(format!("{} and {} more", names[..NAMED].join(", "), all - NAMED)),
    }
}
