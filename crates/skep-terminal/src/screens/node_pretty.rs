//! `skep node inspect --pretty`: docker's output.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_template::time_text;

use super::{
    fields::{Fields, Screen},
    units::{bytes_size, capitalize_first},
};

/// Formats a node from the engine's JSON.
pub fn format_node(node: &Value) -> String {
    let node = Fields(node);
    let mut out = Screen::default();
    out.line("ID:\t\t\t", node.at("ID").text());
    let name = node.at("Spec/Name").text();
    if !name.is_empty() {
        out.line("Name:\t\t\t", name);
    }
    write_labels(&mut out, "Labels:", node.at("Spec/Labels"));
    let description = node.at("Description");
    out.line("Hostname:              \t", description.at("Hostname").text());
    out.line("Joined at:             \t", time_text(&node.at("CreatedAt").text()).to_lowercase());
    out.line("", "Status:");
    out.line(" State:\t\t\t", capitalize_first(&node.at("Status/State").text()));
    let message = node.at("Status/Message").text();
    if !message.is_empty() {
        out.line(" Message:              \t", capitalize_first(&message));
    }
    out.line(" Availability:         \t", capitalize_first(&node.at("Spec/Availability").text()));
    let address = node.at("Status/Addr").text();
    if !address.is_empty() {
        out.line(" Address:\t\t", address);
    }
    write_manager(&mut out, node.at("ManagerStatus"));
    out.line("", "Platform:");
    out.line(" Operating System:\t", description.at("Platform/OS").text());
    out.line(" Architecture:\t\t", description.at("Platform/Architecture").text());
    out.line("", "Resources:");
    let cpus = description.at("Resources/NanoCPUs").number() / 1_000_000_000;
    out.line(" CPUs:\t\t\t", cpus.to_string());
    let memory = u64::try_from(description.at("Resources/MemoryBytes").number());
    let memory = memory.ok().filter(|bytes| *bytes > 0).map(bytes_size);
    out.line(" Memory:\t\t", memory.unwrap_or_default());
    write_engine(&mut out, description.at("Engine"));
    write_tls_info(&mut out, description.at("TLSInfo"));
    // docker's template begins without a newline.
    out.end().split_off(1)
}

fn write_labels(out: &mut Screen, title: &str, labels: Fields<'_>) {
    if labels.has_any() {
        out.line("", title);
        out.entries(" - ", "=", &labels.entries());
    }
}

fn write_manager(out: &mut Screen, manager: Fields<'_>) {
    if !manager.is_there() {
        return;
    }
    out.line("", "Manager Status:");
    out.line(" Address:\t\t", manager.at("Addr").text());
    out.line(" Raft Status:\t\t", capitalize_first(&manager.at("Reachability").text()));
    let leads = manager.at("Leader").0.as_bool().unwrap_or_default();
    out.line(" Leader:\t\t", if leads { "Yes" } else { "No" });
}

fn write_engine(out: &mut Screen, engine: Fields<'_>) {
    if engine.at("Plugins").has_any() {
        let mut kinds: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for plugin in engine.at("Plugins").list() {
            kinds.entry(plugin.at("Type").text()).or_default().push(plugin.at("Name").text());
        }
        out.line("", "Plugins:");
        for (kind, names) in kinds {
            out.line(" ", format!("{kind}:"));
            out.as_it_is("\t\t");
            out.more(names.join(", "));
        }
    }
    out.line("Engine Version:\t\t", engine.at("EngineVersion").text());
    write_labels(out, "Engine Labels:", engine.at("Labels"));
}

fn write_tls_info(out: &mut Screen, info: Fields<'_>) {
    let (root, subject, key) = (
        info.at("TrustRoot").text(),
        info.at("CertIssuerSubject").text(),
        info.at("CertIssuerPublicKey").text(),
    );
    if root.is_empty() && subject.is_empty() && key.is_empty() {
        return;
    }
    out.line("", "TLS Info:");
    out.line("", " TrustRoot:");
    // PEM has several lines and a final newline.
    out.as_it_is("\n");
    for (place, line) in root.split('\n').enumerate() {
        if place > 0 {
            out.as_it_is("\n");
        }
        out.more(line);
    }
    out.line(" Issuer Subject:\t", subject);
    out.line(" Issuer Public Key:\t", key);
}
