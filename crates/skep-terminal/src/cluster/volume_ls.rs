//! The list of the volumes of all nodes.

use serde_json::{Value, json};
use skep_cluster::volumes::Volume;

use crate::screens::{bytes_size, list::List};

/// The list of volumes.
pub const LIST: List = List {
    name: "volumes",
    of: "*formatter.volumeContext",
    fields: &[
        ("ID", "ID"),
        ("Name", "VOLUME NAME"),
        ("Node", "NODE"),
        ("Driver", "DRIVER"),
        ("Size", "SIZE"),
        ("Pinned", "PINNED"),
        ("Services", "SERVICES"),
        ("Mountpoint", "MOUNTPOINT"),
    ],
    table: "{{.Name}}\t{{.Node}}\t{{.Driver}}\t{{.Size}}\t{{.Pinned}}\t{{.Services}}",
    raw: &[],
};

/// The fields of a line.
pub fn row_fields(volume: &Volume) -> Value {
    json!({
        "ID": format!("{}:{}", volume.node, volume.name),
        "Name": volume.name,
        "Node": volume.node,
        "Driver": volume.details["Driver"],
        "Size": volume.size.map_or("N/A".into(), bytes_size),
        "Pinned": if volume.is_pinned { "yes" } else { "no" },
        "Services": volume.services.join(", "),
        "Mountpoint": volume.details["Mountpoint"],
    })
}

/// The same line as JSON.
pub fn row_json(volume: &Volume) -> Value {
    json!({
        "name": volume.name,
        "node": volume.node,
        "driver": volume.details["Driver"],
        "size": volume.size,
        "pinned": volume.is_pinned,
        "mounted": volume.is_mounted,
        "services": volume.services,
    })
}

/// The engine's description, with the node and the services.
pub fn describe_volume(volume: &Volume) -> Value {
    let mut details = volume.details.clone();
    details["Node"] = json!(volume.node);
    details["Pinned"] = json!(volume.is_pinned);
    details["Services"] = json!(volume.services);
    details
}
