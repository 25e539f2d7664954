use serde_json::{Value, json};

use super::{Storage::*, *};

fn classify_for_service(replicas: u64, labels: &Value, mount: &Value) -> Storage {
    let spec = json!({"Mode": {"Replicated": {"Replicas": replicas}}, "Labels": labels});
    classify_mount(&serde_json::from_value(spec).unwrap(), &Mount::read(mount))
}

#[test]
fn each_mount_is_data_shared_or_scratch() {
    let anonymous = |target: &str| json!({"Type": "volume", "Target": target});
    let bind = |source: &str| json!({"Type": "bind", "Source": source, "Target": "/data"});
    let named = |driver: &str, device: &str| {
        let config = json!({"Name": driver, "Options": {"device": device}});
        json!({"Type": "volume", "Source": "db", "VolumeOptions": {"DriverConfig": config}})
    };
    for (mount, single, several) in [
        (anonymous("/var/lib/postgresql/data"), Data, Scratch),
        (anonymous("/logs/data"), Data, Scratch),
        (anonymous("/tmp"), Scratch, Scratch),
        (anonymous("/var/cache/nginx"), Scratch, Scratch),
        (anonymous("/app/node_modules/"), Scratch, Scratch),
        (json!({"Type": "volume", "Source": "db", "Target": "/tmp"}), Data, Data),
        (json!({"Type": "tmpfs", "Target": "/data"}), Scratch, Scratch),
        (json!({"Type": "bind", "Source": "/srv/conf", "ReadOnly": true}), Scratch, Scratch),
        (bind("/srv/uploads"), Data, Data),
        (bind("/etc/letsencrypt"), Data, Data),
        (bind("/library"), Data, Data),
        (bind("/"), Scratch, Scratch),
        (bind("/etc/localtime"), Scratch, Scratch),
        (bind("/srv/app.sock"), Scratch, Scratch),
        (named("local", "/srv/db"), Data, Data),
        (named("local", "/dev/sdb1"), Data, Data),
        (named("local", "tmpfs"), Scratch, Scratch),
        (named("local", ":/export"), Shared, Shared),
        (named("local", "//server/share"), Shared, Shared),
        (named("rclone", ""), Shared, Shared),
    ] {
        let found = [1, 2].map(|replicas| classify_for_service(replicas, &json!({}), &mount));
        assert_eq!(found, [single, several], "{mount}");
    }
}

#[test]
fn labels_name_scratch_paths() {
    let mount = json!({"Type": "volume", "Target": "/srv/www"});
    for (labels, expected) in [
        (json!({SCRATCH_LABEL: "/a:/srv"}), Scratch),
        (json!({SCRATCH_LABEL: "/srv/w"}), Data),
        (json!({SCRATCH_LABEL: ""}), Data),
        (json!({BUILT_LABEL: "/srv/www"}), Scratch),
        (json!({EXCLUDE_LABEL: "/srv/www"}), Data),
        (json!({RUN_LABEL: "web"}), Scratch),
    ] {
        assert_eq!(classify_for_service(1, &labels, &mount), expected, "{labels}");
    }
}

#[test]
fn every_source_survives_its_label() {
    assert_eq!(format_pin("shop_db.data"), "skep.volume.shop_db.data");
    assert_eq!(format_pin("/srv/my-app.db"), "skep.volume._srv_my-app.2edb");
    let characters = || ('\u{1}'..='\u{7f}').chain(['ä', '写']);
    for source in characters().flat_map(|a| characters().map(move |b| format!("/{a}{b}2e"))) {
        let label = format_pin(&source);
        assert!(label.chars().all(|one| one.is_ascii_alphanumeric() || "-_.".contains(one)));
        assert_eq!(read_pin(&label), Some(source));
    }
}
