//! Stores that tests write without skep.

use crate::Lab;

/// A store with a cluster of two machines that were never created.
pub fn store_with_a_cluster() -> Lab {
    let lab = Lab::without_machines();
    let record = serde_json::json!({
        "schema": 1,
        "name": "lab",
        "driver": "container",
        "subnet": "192.168.99.0/24",
        "machines": [
            { "name": "manager1", "role": "manager", "place": 0 },
            { "name": "worker1", "role": "worker", "place": 1 },
        ],
        "ca_certificates": [],
    });
    write_record(&lab, &record.to_string());
    fs_err::write(lab.store().join("store.json"), r#"{"schema": 1, "id": "0123456789ab"}"#)
        .unwrap();
    lab
}

/// Replaces the record of the cluster `lab`.
pub fn write_record(lab: &Lab, text: &str) {
    let directory = lab.store().join("clusters/lab");
    fs_err::create_dir_all(&directory).unwrap();
    fs_err::write(directory.join("cluster.json"), text).unwrap();
}
