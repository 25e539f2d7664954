//! The lines that the network's settings have in a plan.

use skep_access::store::network::{NetworkKeys, NetworkSettings, PrivateAddresses};

pub(super) fn describe_settings(
    settings: &NetworkSettings,
    addresses: &PrivateAddresses,
) -> String {
    let NetworkKeys { firewall, engine_port, encrypt, mtu } = settings.keys;
    let switches = [("firewall", firewall), ("engine-port", engine_port), ("encrypt", encrypt)];
    let mut parts = Vec::from_iter(
        switches.iter().filter_map(|(key, value)| Some(format!("{key} = {}", (*value)?))),
    );
    parts.extend(mtu.map(|mtu| format!("mtu = {mtu}")));
    parts.extend(addresses.iter().map(|(machine, address)| format!("{machine} at {address}")));
    parts
        .extend(settings.open_stacks.iter().map(|stack| format!("{stack} keeps its ports public")));
    for (stack, ports) in &settings.undecided_ports {
        let ports = Vec::from_iter(ports.iter().map(u16::to_string)).join(" ");
        parts.push(format!("{stack} keeps {ports} open"));
    }
    format!("~ set the network: {}", parts.join(", "))
}

pub(super) fn describe_overlay(replaces_ingress: bool) -> String {
    let replacement = if replaces_ingress { "create the network ingress again, and " } else { "" };
    format!("~ {replacement}test the traffic between the hosts")
}
