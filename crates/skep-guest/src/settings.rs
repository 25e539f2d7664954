//! The engine's settings (`daemon.json`) in skep's own guest.

use std::time::Duration;

use serde_json::{Map, Value};
use tokio_util::sync::CancellationToken;

use crate::{Command, Guest, GuestError};

pub(crate) const DAEMON: &str = "/etc/docker/daemon.json";

/// The key for an engine's registry mirrors.
const MIRRORS: &str = "registry-mirrors";

/// They may contain a proxy's password.
pub(crate) const MODE: u32 = 0o600;

/// Restarts the engine with the settings on standard input, `$1` bytes. If the engine rejects them, or does not
/// start, the old settings are restored. Engines before 23.0 cannot validate settings first.
const APPLY: &str = r#"
umask 077
file=/etc/docker/daemon.json
before=$file.before
new=$file.new
log=/var/log/docker/current
mkdir -p /etc/docker
cat >"$new"
if [ "$(wc -c <"$new")" -ne "$1" ]; then echo "only a part arrived" >&2; exit 1; fi
if dockerd --help 2>&1 | grep -q -e --validate; then
    said=$(dockerd --validate --config-file "$new" 2>&1) || {
        rm -f "$new"
        echo "$said" >&2
        exit 1
    }
fi
if [ -e "$file" ]; then cp -p "$file" "$before"; else echo '{}' >"$before"; fi
mv -f "$new" "$file"

process() { sv status docker | sed -n 's/^run: docker: (pid \([0-9]*\)).*/\1/p'; }
answers() {
    printf 'GET /_ping HTTP/1.0\r\nHost: docker\r\n\r\n' |
        socat -t 5 - UNIX-CONNECT:/run/docker.sock 2>/dev/null | grep -q ' 200 '
}
# One that cannot start begins again and again. Its first attempt may have been too early.
restart() {
    sv -w 90 restart docker >/dev/null || :
    last=$(process) attempts=1
    until answers; do
        sleep 0.1
        now=$(process)
        [ -z "$now" ] || [ "$now" = "$last" ] || { last=$now attempts=$((attempts + 1)); }
        [ "$attempts" -lt 4 ] || return 1
    done
}
if restart; then
    rm -f "$before"
    exit
fi
reason=$(tail -n 20 "$log" | grep 'failed to start' | tail -n 1)
mv -f "$before" "$file"
restart || echo "its engine does not start with its old settings either" >&2
echo "${reason:-its engine does not start with them}" >&2
echo "it has its old settings again" >&2
exit 1
"#;

/// Timeout for two restarts of an engine.
const RESTART_TIMEOUT: Duration = Duration::from_secs(300);

/// Replaces the settings with the keys `before` by `settings`, and restarts the engine. Keeps all
/// others, including the mirror for the cluster's registry. Does nothing if the settings already
/// are the same.
///
/// # Errors
/// As [`Guest::run`]; with the engine's message if it rejects the settings and keeps the previous
/// ones.
pub async fn set(
    guest: &Guest,
    before: &[String],
    settings: &Map<String, Value>,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let text = read_daemon_json(guest, cancel).await?;
    let Some(changed) = replace_settings(&text, before, settings) else { return Ok(()) };
    let apply = Command::exclusive("changing the engine's settings", APPLY);
    let apply = apply.arg(changed.len().to_string()).stdin(changed).deadline(RESTART_TIMEOUT);
    guest.run(&apply, cancel).await.map(drop)
}

/// The text of a machine's `daemon.json`; empty if missing.
pub(crate) async fn read_daemon_json(
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<Vec<u8>, GuestError> {
    let read = Command::script(format!("reading {DAEMON}"), r#"[ ! -e "$1" ] || cat -- "$1""#);
    Ok(guest.run(&read.arg(DAEMON).as_root(), cancel).await?.stdout)
}

/// The keys in the text of a `daemon.json`; `None` if it is damaged.
pub(crate) fn parse_settings(text: &[u8]) -> Option<Map<String, Value>> {
    match text.trim_ascii() {
        b"" => Some(Map::new()),
        text => serde_json::from_slice(text).ok(),
    }
}

fn replace_settings(
    text: &[u8],
    before: &[String],
    settings: &Map<String, Value>,
) -> Option<String> {
    // A damaged file keeps the engine from starting, so it is recreated.
    let there = parse_settings(text);
    let mut wanted = there.clone().unwrap_or_default();
    let own = own_mirror(&wanted);
    wanted.retain(|key, _| !before.contains(key));
    wanted.extend(settings.clone());
    if let Some(own) = own {
        set_mirror(&mut wanted, Some(&own));
    }
    (there.as_ref() != Some(&wanted)).then(|| Value::from(wanted).to_string())
}

/// Sets skep's mirror as the first one, and removes its previous one.
pub(crate) fn set_mirror(settings: &mut Map<String, Value>, mirror: Option<&str>) {
    let mut mirrors = match settings.remove(MIRRORS) {
        Some(Value::Array(mirrors)) => mirrors,
        _ => Vec::new(),
    };
    mirrors.retain(|one| !is_ours(one));
    if let Some(mirror) = mirror {
        mirrors.insert(0, mirror.into());
    }
    if !mirrors.is_empty() {
        settings.insert(MIRRORS.into(), mirrors.into());
    }
}

/// The mirror for the cluster's registry in an engine's settings.
fn own_mirror(settings: &Map<String, Value>) -> Option<String> {
    let mut mirrors = settings.get(MIRRORS)?.as_array()?.iter();
    mirrors.find(|one| is_ours(one))?.as_str().map(str::to_owned)
}

fn is_ours(mirror: &Value) -> bool {
    mirror.as_str().is_some_and(|url| url.starts_with("http://127.0.0.1:"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn settings_take_the_place_of_the_ones_before() {
        let set = |text: &str, before: &[&str], settings: Value| {
            let before: Vec<_> = before.iter().map(ToString::to_string).collect();
            let Value::Object(settings) = settings else { panic!("{settings}") };
            let text = replace_settings(text.as_bytes(), &before, &settings)?;
            Some(serde_json::from_str::<Value>(&text).unwrap())
        };
        let there = r#"{"registry-mirrors":["http://127.0.0.1:5000","https://old"],"debug":true,"mtu":1400}"#;
        assert_eq!(
            set(
                there,
                &["registry-mirrors", "debug"],
                json!({"registry-mirrors": ["https://new"]})
            ),
            Some(
                json!({"registry-mirrors": ["http://127.0.0.1:5000", "https://new"], "mtu": 1400})
            )
        );
        assert_eq!(
            set(there, &["registry-mirrors", "debug", "mtu"], json!({})),
            Some(json!({"registry-mirrors": ["http://127.0.0.1:5000"]}))
        );
        assert_eq!(set("", &[], json!({})), None);
        assert_eq!(
            set(r#"{"mtu":1400}"#, &["mtu"], json!({"mtu": 1400})),
            None,
            "it is so already"
        );
        assert_eq!(set("{ damaged", &[], json!({"mtu": 1400})), Some(json!({"mtu": 1400})));
    }
}
