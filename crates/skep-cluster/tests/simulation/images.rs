//! The images of a simulated engine. There is only one, which comes from an archive or a registry.

use std::path::Path;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

pub(crate) const IMAGE: &str = "localhost/tool:1";

const CONFIG: &str =
    r#"{"architecture":"amd64","os":"linux","rootfs":{"type":"layers","diff_ids":[]}}"#;

/// Writes the image as `docker save` does, and returns the archive's path.
pub(crate) fn save_image(directory: &Path) -> String {
    let manifest = json!([{ "Config": "config.json", "RepoTags": [IMAGE], "Layers": [] }]);
    let mut archive = tar::Builder::new(Vec::new());
    for (name, text) in [("config.json", CONFIG), ("manifest.json", &manifest.to_string())] {
        let mut header = tar::Header::new_ustar();
        header.set_size(text.len() as u64);
        archive.append_data(&mut header, name, text.as_bytes()).unwrap();
    }
    let path = directory.join("tool.tar");
    std::fs::write(&path, archive.into_inner().unwrap()).unwrap();
    path.display().to_string()
}

/// Answers a request about images, without its query, to an engine that `has_image` or not.
pub(crate) fn answer(request: &str, has_image: &mut bool) -> (u16, Value) {
    match request {
        "GET /images/json" => {
            let digest = Sha256::digest(CONFIG).into_iter().map(|byte| format!("{byte:02x}"));
            let id = format!("sha256:{}", digest.collect::<String>());
            (200, Value::from_iter(has_image.then(|| json!({ "Id": id, "RepoTags": [IMAGE] }))))
        }
        "POST /images/create" | "POST /images/load" => {
            *has_image = true;
            (200, json!({}))
        }
        "POST /images/prune" => {
            *has_image = false;
            (200, json!({}))
        }
        _ if *has_image && request.strip_prefix("DELETE /images/") == Some(IMAGE) => {
            *has_image = false;
            (200, json!([]))
        }
        _ => (404, json!({ "message": "No such image" })),
    }
}
