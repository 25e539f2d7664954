//! Refuses a Caddy that is too old for the settings of the proxy.

use serde_json::json;
use skep_access::ClusterError;
use skep_service::routes::Route;
use tokio_util::sync::CancellationToken;

use super::{Proxy, caddy::Caddy};

/// The first release with `basic_auth`, `trusted_proxies_strict`, and a policy for strangers that send the PROXY protocol.
const OLDEST: (u32, u32) = (2, 8);

/// Returns a key in use that needs [`OLDEST`].
pub(crate) fn find_demanding_key(proxy: Option<&Proxy>, routes: &[Route]) -> Option<&'static str> {
    let keys = [
        ("nodes", proxy.is_some_and(|proxy| proxy.nodes.len() > 1)),
        ("proxy-protocol", proxy.is_some_and(|proxy| proxy.accepts_proxy_protocol)),
        ("rules", routes.iter().any(|route| !route.rules.is_empty())),
    ];
    keys.into_iter().find_map(|(key, is_used)| is_used.then_some(key))
}

/// Refuses an official image whose tag is an old release. Other images can number their tags in any way.
pub(crate) fn check_tag(image: &str, key: &str) -> Result<(), ClusterError> {
    let name = image.trim_start_matches("docker.io/").trim_start_matches("library/");
    name.strip_prefix("caddy:").map_or(Ok(()), |tag| check_release(tag, key))
}

/// Accepts a text that names no release, which Caddy prints if it was built without one. It then judges the configuration.
fn check_release(text: &str, key: &str) -> Result<(), ClusterError> {
    let mut numbers =
        text.trim_start_matches('v').split(['.', '-', ' ', '@']).map_while(|one| one.parse().ok());
    let found =
        numbers.next().zip(numbers.next()).filter(|found| (2, 0) <= *found && *found < OLDEST);
    let Some((major, minor)) = found else { return Ok(()) };
    let text = format!(
        "`{key}` needs Caddy {}.{} or newer, but the proxy has {major}.{minor}",
        OLDEST.0, OLDEST.1
    );
    Err(ClusterError::refusal(text, "set a newer `image` in the table [proxy]"))
}

impl Caddy {
    pub(super) async fn check_release(
        &self,
        key: &str,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let exited =
            self.container.run_command(json!({"Cmd": ["caddy", "version"]}), cancel).await?;
        check_release(&exited.output, key)
    }

    /// Returns whether its task stays if the file has this image.
    pub(super) fn has_image(&self, image: &str) -> bool {
        self.image.strip_prefix(image).is_some_and(|rest| rest.is_empty() || rest.starts_with('@'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_old_release_is_refused() {
        for (text, is_old) in [
            ("2.6.2", true),
            ("v2.7.6 h1:abc", true),
            ("v2.11.2 h1:abc", false),
            ("2.8.0", false),
            ("unknown", false),
            ("v0.0.0-2026", false),
        ] {
            assert_eq!(check_release(text, "rules").is_err(), is_old, "{text}");
        }
        let images =
            ["caddy:2.7-alpine", "docker.io/library/caddy:2.6", "caddy:2", "own/caddy:2.1"];
        assert_eq!(images.map(|one| check_tag(one, "nodes").is_err()), [true, true, false, false]);
    }
}
