//! The part of Caddy's configuration that writes the [request log](crate::proxy::request_log).

use serde_json::{Map, Value, json};

use super::{Config, set_key};

/// The directory of the log. It is outside the volume, so no backup has it, and it ends with the proxy's task.
pub(in crate::proxy) const LOG_DIRECTORY: &str = "/var/log/skep";

const ACCESS_LOGGER: &str = "http.log.access";

/// What Caddy would log beside the fields that the manual promises.
const DELETED_FIELDS: [&str; 9] = [
    "request>remote_ip",
    "request>remote_port",
    "request>proto",
    "request>headers",
    "request>transfer_encoding",
    "request>tls",
    "bytes_read",
    "user_id",
    "resp_headers",
];

/// The query, and the start of a target in absolute form, which can have a login.
const BESIDE_PATH: &str = r"^[^/]*://[^/?]*|\?.*";

impl Config {
    /// Turns the log on or off. It must follow [`trusting`](Self::trusting).
    pub(in crate::proxy) fn with_request_log(mut self, is_on: bool) -> Self {
        self.0["logging"] = json!({"logs": {"default": to_own_log()}});
        set_key(&mut self.0["logging"]["logs"], "requests", is_on.then(to_request_log));
        set_key(self.server("https"), "logs", is_on.then(|| json!({})));
        // Port 80 only serves sites to load balancers.
        let serves_sites = self.server("http").get("trusted_proxies").is_some();
        set_key(self.server("http"), "logs", (is_on && serves_sites).then(|| json!({})));
        self
    }

    pub(in crate::proxy) fn logs_requests(&self) -> bool {
        self.0.pointer("/logging/logs/requests").is_some()
    }
}

/// Returns the container's own log, in whose last lines skep finds failed orders of certificates. Caddy adds the whole
/// request to each of its errors there.
fn to_own_log() -> Value {
    let delete = json!({"filter": "delete"});
    let fields = json!({"request>headers": delete, "request>uri": delete});
    json!({"exclude": [ACCESS_LOGGER], "encoder": {"format": "filter", "wrap": {"format": "json"}, "fields": fields}})
}

fn to_request_log() -> Value {
    let mut fields =
        Map::from_iter(DELETED_FIELDS.map(|name| (name.into(), json!({"filter": "delete"}))));
    fields.insert(
        "request>uri".into(),
        json!({"filter": "regexp", "regexp": BESIDE_PATH, "value": ""}),
    );
    let lines = json!({"format": "json", "level_key": "", "name_key": "", "message_key": ""});
    json!({
        "include": [ACCESS_LOGGER],
        "encoder": {"format": "filter", "wrap": lines, "fields": fields},
        "writer": {
            "output": "file",
            "filename": format!("{LOG_DIRECTORY}/requests.log"),
            "roll_size_mb": 10,
            "roll_keep": 2,
            "roll_gzip": false,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::{Proxy, table::tests::create_table};

    #[test]
    fn requests_are_logged_unless_the_file_says_otherwise() {
        let configure = |logs_requests, running: Option<&Config>| {
            let proxy = Proxy { logs_requests, ..Proxy::default() };
            Config::plan_settings(&proxy, &[], running, &[], &[])
                .with_plain_routes(&create_table(&["web a"]))
        };
        let silent = configure(Some(false), None);
        let logging = configure(None, Some(&silent));
        assert!(logging.logs_requests() && !silent.logs_requests());
        assert!(!logging.has_settings_of(&silent));
        assert!(configure(Some(true), Some(&logging)) == logging);
        assert!(configure(Some(false), Some(&logging)) == silent);
    }
}
