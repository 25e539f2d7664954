//! The summary of an upgrade.

use std::collections::BTreeMap;

use skep_cluster::upgrade::UpgradedNode;

use crate::table::Table;

/// Tables of the versions before and after, and of the requests to each published service.
pub fn render_upgrade(nodes: &[UpgradedNode]) -> String {
    let (mut machines, mut totals) = (Table::new(["MACHINE", "BEFORE", "AFTER"]), BTreeMap::new());
    for node in nodes {
        machines.row([node.machine.to_string(), node.before.to_string(), node.after.to_string()]);
        for (service, count) in &node.requests {
            let (sent, lost) = totals.entry(service).or_insert((0, 0));
            (*sent, *lost) = (*sent + count.sent, *lost + count.lost);
        }
    }
    if totals.is_empty() {
        return machines.to_string();
    }
    let mut services = Table::new(["SERVICE", "REQUESTS", "LOST"]);
    for (service, (sent, lost)) in totals {
        let lost = if sent == 0 {
            "unknown: no HTTP response at this host".into()
        } else {
            lost.to_string()
        };
        services.row([service.clone(), sent.to_string(), lost]);
    }
    format!("{machines}\n{services}")
}

/// A table of a rehearsal's services, each with whether it was checked.
pub fn render_checks(services: &BTreeMap<String, bool>) -> String {
    let mut table = Table::new(["SERVICE", "IN THE CLONE"]);
    for (service, &runs) in services {
        table.row(
            [
                service.as_str(),
                if runs { "runs" } else { "not checked: it does not run in the original" },
            ]
            .map(String::from),
        );
    }
    table.to_string()
}
