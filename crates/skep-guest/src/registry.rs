//! A cluster's registry: Debian's `docker-registry` behind nginx on one machine, and a forwarder to
//! it on all others.
//!
//! ```text
//!  engine ──► 127.0.0.1:PORT ──TLS──► nginx:PORT ──► docker-registry
//!                                          └───────► docker-registry, as a cache of another one
//! ```
//!
//! Each engine uses the address `localhost:PORT`, for which engines do not need TLS. Connections between machines use
//! TLS with the certificates of their engines. The engine also tries the registry first for images without a registry
//! in their names (`registry-mirrors` in `daemon.json`, which it reloads on SIGHUP).
//!
//! Only skep's own guest has these programs.

use std::{net::Ipv4Addr, time::Duration};

use secrecy::{ExposeSecret, SecretString};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::{Command, Guest, GuestError, Member, file::build_archive, settings};

/// Timeout for the services to respond.
const START_TIMEOUT: Duration = Duration::from_secs(30);

const NGINX: &str = include_str!("registry/nginx.conf");

/// The directory for images, on the disk with the engine's data.
const DATA: &str = "/var/lib/docker/skep-registry";

/// Replaces the services with those of an archive, one directory each, and starts them. `$1` is the
/// registry's port.
const START_SERVICES: &str = concat!(
    include_str!("registry/stop.sh"),
    r#"
mkdir -p -- "$services"
tar -xpf - -m --no-same-owner -C "$services"
setsid runsvdir "$services" </dev/null >/proc/1/fd/1 2>&1 9>&- &
# nginx drops clients that have closed their sending side.
answers() {
    printf 'GET /v2/ HTTP/1.0\r\nHost: localhost\r\n\r\n' |
        socat -t 5 - "TCP:127.0.0.1:$1,shut-none" 2>/dev/null | grep -q '^HTTP/1.1 200 '
}
until answers "$1"; do
    sleep 0.1
done
"#
);

/// Reloads the engine's settings, and waits until it uses the mirror `$1`, if there is one. An engine
/// that does not run reads them when it starts.
const RELOAD: &str = r#"
sv hup docker
[ -n "$1" ] || exit 0
while mirrors=$(docker info --format '{{range .RegistryConfig.Mirrors}}{{println .}}{{end}}'); do
    if printf '%s\n' "$mirrors" | grep -qxF -- "${1%/}/"; then
        break
    fi
    sleep 0.1
done
"#;

/// Prints the configuration of the service that caches another registry, if there is one.
const READ_UPSTREAM: &str = r#"
file=/var/lib/skep/services/upstream/config.json
[ ! -e "$file" ] || cat -- "$file"
"#;

/// Prints a line if the engine is older than 25, and refuses to start with a path in a mirror's URL
/// (moby/moby#46594).
const FIND_OLD_ENGINE: &str =
    r"dockerd --version | grep -E '^Docker version (1[0-9]|2[0-4])\.' || :";

/// Stops and removes the services, and with `$1` their data.
const REMOVE: &str =
    concat!(include_str!("registry/stop.sh"), "\n[ -z \"$1\" ] || rm -rf -- \"$1\"\n");

/// Prints a line `REPOSITORY:TAG DIGEST` for each image. Layout: `registry/storage/paths.go` of
/// distribution/distribution.
const LIST: &str = r#"
cd "$1/store/docker/registry/v2/repositories" 2>/dev/null || exit 0
find . -path '*/_manifests/tags/*/current/link' | while read -r link; do
    repository=${link%/_manifests/*} tag=${link%/current/link}
    echo "${repository#./}:${tag##*/} $(cat "$link")"
done
"#;

/// Another registry, whose images are cached.
#[derive(Debug, Clone)]
pub struct Upstream {
    /// `https://registry-1.docker.io`
    pub url: String,
    /// A user and a password.
    pub login: Option<(String, SecretString)>,
}

/// An image in a registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pushed {
    /// The engine's name for it: `app:1`.
    pub name: String,
    /// `sha256:` and the digest of its manifest.
    pub digest: String,
}

/// Starts the registry on a machine at `port`. An existing one keeps its images.
///
/// # Errors
/// As [`Guest::run`].
pub async fn serve(
    guest: &Guest,
    port: u16,
    upstream: Option<&Upstream>,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let intercepts = if upstream.is_some() { "on" } else { "off" };
    let nginx = NGINX.replace("@PORT@", &port.to_string()).replace("@UPSTREAM@", intercepts);
    let mut files = vec![
        ("store/config.json".to_owned(), registry_config("store", "registry", None)),
        ("store/run".to_owned(), run_registry("store", "registry")),
        ("front/nginx.conf".to_owned(), nginx),
        (
            "front/run".to_owned(),
            run_script("exec nginx -c /var/lib/skep/services/front/nginx.conf"),
        ),
    ];
    if upstream.is_some() {
        files.push((
            "upstream/config.json".into(),
            registry_config("upstream", "upstream", upstream),
        ));
        files.push(("upstream/run".into(), run_registry("upstream", "upstream")));
    }
    start_services(guest, port, &files, cancel).await
}

/// Returns the registry whose images a machine's registry caches, with its login.
///
/// # Errors
/// As [`Guest::run`].
pub async fn upstream(
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<Option<Upstream>, GuestError> {
    let read = Command::script("reading the registry's configuration", READ_UPSTREAM).as_root();
    Ok(parse_upstream(&guest.run(&read, cancel).await?.stdout))
}

/// Forwards `port` of this machine's 127.0.0.1 to the registry of the machine at `holder`.
///
/// # Errors
/// As [`Guest::run`].
pub async fn forward_to(
    guest: &Guest,
    holder: Ipv4Addr,
    port: u16,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let way = format!(
        "exec socat TCP-LISTEN:{port},bind=127.0.0.1,reuseaddr,fork,nodelay \\\n    \
         OPENSSL:{holder}:{port},nodelay,cafile=/var/lib/skep/seed/tls/ca.pem,verify=1"
    );
    start_services(guest, port, &[("way/run".into(), run_script(&way))], cancel).await
}

/// Whether a machine runs a registry or a forwarder to one.
///
/// # Errors
/// As [`Guest::run`].
pub async fn is_there(guest: &Guest, cancel: &CancellationToken) -> Result<bool, GuestError> {
    let look = Command::new("test").args(["-d", "/var/lib/skep/services"]);
    Ok(guest.run_any(&look, cancel).await?.code == 0)
}

/// Removes the services of [`serve`] or [`forward_to`], with all images.
///
/// # Errors
/// As [`Guest::run`].
pub async fn remove(guest: &Guest, cancel: &CancellationToken) -> Result<(), GuestError> {
    let remove =
        Command::exclusive("removing the registry", REMOVE).arg(DATA).deadline(START_TIMEOUT);
    guest.run(&remove, cancel).await.map(drop)
}

/// Sets `mirror` as the engine's first source for images without a registry in their names.
/// Replaces skep's previous mirrors. The engine keeps running, and uses the mirror on return.
///
/// An engine older than 25 gets the URL without its path, where only pushed images are.
///
/// # Errors
/// As [`Guest::run`].
pub async fn mirror(
    guest: &Guest,
    mirror: Option<&str>,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let mirror = match mirror {
        Some(url) if is_old_engine(guest, cancel).await? => Some(without_path(url)),
        other => other,
    };
    let text = settings::read_daemon_json(guest, cancel).await?;
    let Some(changed) = with_mirror(&text, mirror) else { return Ok(()) };
    guest.write_file(settings::DAEMON, settings::MODE, changed.as_bytes(), cancel).await?;
    let reload = Command::exclusive("configuring the engine for the registry", RELOAD)
        .arg(mirror.unwrap_or_default())
        .deadline(START_TIMEOUT);
    guest.run(&reload, cancel).await.map(drop)
}

/// The images that were pushed, by name.
///
/// # Errors
/// As [`Guest::run`].
pub async fn list(guest: &Guest, cancel: &CancellationToken) -> Result<Vec<Pushed>, GuestError> {
    let list = Command::script("listing the registry's images", LIST).arg(DATA).as_root();
    let output = guest.run(&list, cancel).await?;
    Ok(parse_images(&String::from_utf8_lossy(&output.stdout)))
}

fn parse_images(text: &str) -> Vec<Pushed> {
    let pushed = |line: &str| {
        let (name, digest) = line.split_once(' ')?;
        let name = name.strip_prefix("library/").unwrap_or(name).to_owned();
        Some(Pushed { name, digest: digest.to_owned() })
    };
    let mut all: Vec<_> = text.lines().filter_map(pushed).collect();
    all.sort_by(|one, other| skep_model::natural(&one.name, &other.name));
    all
}

async fn start_services(
    guest: &Guest,
    port: u16,
    files: &[(String, String)],
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    // They may contain a password.
    let members = files.iter().map(|(name, text)| Member {
        name,
        mode: if name.ends_with("/run") { 0o700 } else { 0o600 },
        bytes: text.as_bytes(),
    });
    let start = Command::exclusive("starting the registry", START_SERVICES)
        .arg(port.to_string())
        .stdin(build_archive(members))
        .deadline(START_TIMEOUT);
    guest.run(&start, cancel).await.map(drop)
}

fn run_script(command: &str) -> String {
    format!("#!/bin/sh\nexec 2>&1\n{command}\n")
}

/// Starts a registry on a unix socket. A killed registry leaves this socket behind.
fn run_registry(service: &str, socket: &str) -> String {
    run_script(&format!(
        "umask 077\nrm -f /run/skep-{socket}.sock\n\
         exec docker-registry serve /var/lib/skep/services/{service}/config.json"
    ))
}

/// A registry's settings; JSON is YAML. Source: distribution/distribution, "Configuring a registry".
fn registry_config(service: &str, socket: &str, upstream: Option<&Upstream>) -> String {
    let mut settings = json!({
        "version": 0.1,
        "log": {"level": "error", "accesslog": {"disabled": true}},
        "storage": {
            "filesystem": {"rootdirectory": format!("{DATA}/{service}")},
            "delete": {"enabled": true},
        },
        "http": {"net": "unix", "addr": format!("/run/skep-{socket}.sock"), "relativeurls": true},
    });
    if let Some(upstream) = upstream {
        settings["proxy"] = json!({"remoteurl": upstream.url});
        if let Some((user, password)) = &upstream.login {
            settings["proxy"]["username"] = user.as_str().into();
            settings["proxy"]["password"] = password.expose_secret().into();
        }
    }
    settings.to_string()
}

/// Returns the upstream in the text of [`registry_config`].
fn parse_upstream(text: &[u8]) -> Option<Upstream> {
    let settings: Value = serde_json::from_slice(text).ok()?;
    let proxy = &settings["proxy"];
    let login = proxy["username"].as_str().zip(proxy["password"].as_str());
    Some(Upstream {
        url: proxy["remoteurl"].as_str()?.to_owned(),
        login: login.map(|(user, password)| (user.to_owned(), password.into())),
    })
}

/// An engine's settings with `mirror` as the first mirror, in place of skep's previous one; `None`
/// if nothing changes.
fn with_mirror(text: &[u8], mirror: Option<&str>) -> Option<String> {
    // The running engine has loaded this file, so leave an unreadable one unchanged.
    let before = settings::parse_settings(text)?;
    let mut after = before.clone();
    settings::set_mirror(&mut after, mirror);
    (after != before).then(|| Value::from(after).to_string())
}

async fn is_old_engine(guest: &Guest, cancel: &CancellationToken) -> Result<bool, GuestError> {
    let find = Command::script("checking the engine's support for mirrors", FIND_OLD_ENGINE);
    Ok(!guest.run(&find.as_root(), cancel).await?.stdout.is_empty())
}

/// Returns `http://host:5000` for `http://host:5000/hub/`.
fn without_path(url: &str) -> &str {
    url.match_indices('/').nth(2).map_or(url, |(start, _)| &url[..start])
}

/// Earlier name of [`forward_to`].
#[doc(hidden)]
#[deprecated(note = "use `forward_to`")]
pub use self::forward_to as lead;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_engines_settings_stay_but_for_the_mirror() {
        let with = |text: &str, mirror| with_mirror(text.as_bytes(), mirror);
        let ours = Some("http://127.0.0.1:5000");
        assert_eq!(with("", ours).unwrap(), r#"{"registry-mirrors":["http://127.0.0.1:5000"]}"#);
        let before = r#"{"registry-mirrors":["http://127.0.0.1:4000","https://m"],"debug":true}"#;
        let after = with(before, ours).unwrap();
        let after: Value = serde_json::from_str(&after).unwrap();
        assert_eq!(after, json!({"debug": true, "registry-mirrors": [ours, Some("https://m")]}));
        assert_eq!(with(&after.to_string(), ours), None, "it is so already");
        assert_eq!(with("", None), None);
        assert_eq!(with(r#"{"registry-mirrors":["http://127.0.0.1:1"]}"#, None).unwrap(), "{}");
        assert_eq!(with("{ damaged", ours), None);
    }

    #[test]
    fn images_have_the_names_that_engines_use() {
        let text = "library/app:1 sha256:aa\nbees/hive:2 sha256:bb\nlibrary/app:10 sha256:cc\n\
                    library/app:9 sha256:dd\n";
        let names: Vec<_> = parse_images(text).into_iter().map(|image| image.name).collect();
        assert_eq!(names, ["app:1", "app:9", "app:10", "bees/hive:2"]);
    }

    #[test]
    fn a_password_is_in_the_settings_and_nowhere_else() {
        let login = Some(("bee".to_owned(), "honey".into()));
        let upstream = Upstream { url: "https://registry-1.docker.io".into(), login };
        assert!(registry_config("upstream", "upstream", Some(&upstream)).contains("honey"));
        assert!(!format!("{upstream:?}").contains("honey"));
    }

    #[test]
    fn an_upstream_is_read_with_its_login() {
        let read = |upstream: Option<&Upstream>| {
            parse_upstream(registry_config("upstream", "upstream", upstream).as_bytes())
        };
        let url = "https://registry-1.docker.io";
        let mut upstream = Upstream { url: url.into(), login: None };
        let found = read(Some(&upstream)).unwrap();
        assert!(found.url == url && found.login.is_none());
        upstream.login = Some(("bee".to_owned(), "honey".into()));
        let (user, password) = read(Some(&upstream)).unwrap().login.unwrap();
        assert_eq!((user.as_str(), password.expose_secret()), ("bee", "honey"));
        assert!(read(None).is_none() && parse_upstream(b"").is_none());
    }
}
