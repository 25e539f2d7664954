//! Facts about a host, collected by one read-only script.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio_util::sync::CancellationToken;

use super::{
    AdoptError, Init, Packages, System, daemon, flags,
    paths::HostPaths,
    sudo,
    system::Release,
    unit::{Unit, UnitVariables},
};
use crate::{Command, Guest, data_root::FIND_DATA};

/// Prints facts about a host whose root directory is `$1` (empty except in tests) as lines `@ NAME
/// WORDS`. A file is a line `@ file NAME` followed by its lines, each with the prefix `|`. `$2` is
/// the login user.
///
/// Swarm membership is read from the node's certificate, which exists even if the engine is
/// stopped.
pub(super) fn look_script() -> String {
    format!("\nroot=$1 user=$2{FIND_DATA}{LOOK}")
}

const LOOK: &str = r#"
say() { echo "@ $*"; }
file() { if [ -f "$2" ]; then say file "$1"; sed 's/^/|/' "$2"; echo; fi; }
has() { command -v "$1" >/dev/null 2>&1; }

if [ -f "$root/etc/os-release" ]; then file os-release "$root/etc/os-release"
else file os-release "$root/usr/lib/os-release"
fi
[ ! -d "$root/var/lib/skep/seed" ] || say skep

if [ -d "$root/run/systemd/system" ]; then say init systemd
elif [ -d "$root/etc/service/docker" ] && has sv; then say init runit
elif [ -d "$root/run/openrc" ] && has rc-service; then say init openrc
elif [ -d "$root/etc/init.d" ]; then say init sysv
fi
for tool in apt-get dnf apk zypper pacman; do
    if has "$tool"; then say packages "$tool"; break; fi
done
if grep -Eqs '^ID="?(rocky|almalinux|rhel|centos|ol)"?$' "$root/etc/os-release" &&
    ! grep -Eiqrs 'docker|moby|packages.microsoft' "$root/etc/yum.repos.d"; then say no-repository; fi

if has dockerd; then say engine "$(dockerd --version 2>/dev/null || :)"; fi
for pid in "$root/run/docker.pid" "$root/var/run/docker.pid"; do
    if [ -f "$pid" ] && kill -0 "$(cat "$pid")" 2>/dev/null; then is_running=yes; say running; break; fi
done
say hostname "$(uname -n)"
case " $(id -nG "$user" 2>/dev/null || :) " in *" docker "*) say member ;; esac

if [ -d "$root/run/systemd/system" ]; then
    say file unit
    systemctl cat docker.service 2>/dev/null | sed 's/^/|/' || :
    echo
fi
for name in default conf.d sysconfig; do file "$name" "$root/etc/$name/docker"; done
file daemon.json "$root/etc/docker/daemon.json"
file drop-in "$root/etc/systemd/system/docker.service.d/90-skep.conf"

for state in /etc/skep /var/lib/boot2docker/skep; do
    file owner "$root$state/owner.json"
    file before "$root$state/before.json"
    file environment "$root$state/environment"
    [ ! -f "$root$state/restart-due" ] || say restart
done
for tls in /etc/skep/tls /var/lib/boot2docker; do
    file ca "$root$tls/ca.pem"
    file certificate "$root$tls/server-cert.pem"
    file certificate "$root$tls/server.pem"
done

file node "$root$data/swarm/certificates/swarm-node.crt"
file managers "$root$data/swarm/state.json"
"#;

/// Facts about a host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostFacts {
    pub system: System,
    /// The system's name: `Debian GNU/Linux 12 (bookworm)`.
    pub name: String,
    pub init: Option<Init>,
    pub packages: Option<Packages>,
    /// The version of its engine, if one is installed: `20.10.24+dfsg1`.
    pub engine: Option<String>,
    pub is_running: bool,
    pub hostname: String,
    /// The store, cluster and machine name, if the host already is a machine.
    pub owner: Option<Owner>,
    /// Its swarm, if it is in one.
    pub swarm: Option<Membership>,
    /// The addresses of that swarm's managers, as its engine last knew them: `10.0.0.5:2377`.
    pub managers: Vec<String>,
    /// The CA that its engine trusts, as PEM, if skep or docker-machine has set it.
    pub ca: Option<String>,
    /// Its engine's certificate, as PEM, if skep or docker-machine has set it.
    pub certificate: Option<String>,
    /// Whether the login user has access to the engine.
    pub is_member: bool,
    /// Whether its engine must be restarted to load new settings.
    pub restart_due: bool,
    /// Whether neither its distribution nor an added repository has a package of the engine.
    pub(super) lacks_repository: bool,
    pub(super) daemon: Option<String>,
    /// The values in `daemon.json` before skep changed them.
    pub(super) before: Option<String>,
    /// The variables that skep has set for the engine.
    pub(super) environment: Option<String>,
    /// The file with the engine's environment variables, identified by its directory in `/etc`.
    pub(super) variables: Vec<(String, String)>,
    pub(super) unit: Unit,
    pub(super) unit_variables: UnitVariables,
}

/// The machine that a host belongs to: `owner.json` among skep's files on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub store: String,
    pub cluster: String,
    pub machine: String,
}

/// A host's swarm membership, from its node certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    pub swarm: String,
    pub node: String,
}

/// Collects the facts about a host.
///
/// # Errors
/// [`AdoptError::NoSudo`], [`AdoptError::SudoPassword`]; as [`Guest::run`].
pub async fn collect_facts(
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<HostFacts, AdoptError> {
    sudo::check(guest, cancel).await?;
    let look = Command::script("inspecting the host", look_script())
        .args([String::new(), guest.access().user.clone()])
        .as_root();
    let output = guest.run(&look, cancel).await?;
    Ok(HostFacts::parse(&String::from_utf8_lossy(&output.stdout)))
}

/// The output of [`look_script`]. Its files can contain passwords.
#[derive(Clone, Default)]
pub(super) struct Answer {
    facts: Vec<(String, String)>,
    files: Vec<(String, String)>,
}

impl Answer {
    /// Unknown lines are ignored.
    pub(super) fn parse(text: &str) -> Self {
        let mut answer = Self::default();
        for line in text.lines() {
            if let Some(line) = line.strip_prefix('|') {
                if let Some((_, content)) = answer.files.last_mut() {
                    content.push_str(line);
                    content.push('\n');
                }
            } else if let Some(fact) = line.strip_prefix("@ ") {
                match fact.split_once(' ').unwrap_or((fact, "")) {
                    ("file", name) => answer.files.push((name.into(), String::new())),
                    (name, words) => answer.facts.push((name.into(), words.trim().into())),
                }
            }
        }
        answer
    }

    pub(super) fn fact(&self, name: &str) -> Option<&str> {
        self.facts.iter().find(|fact| fact.0 == name).map(|fact| fact.1.as_str())
    }

    pub(super) fn file(&self, name: &str) -> Option<&str> {
        self.files.iter().find(|file| file.0 == name).map(|file| file.1.as_str())
    }

    pub(super) fn lines(&self, name: &str) -> impl Iterator<Item = &str> {
        self.file(name).unwrap_or_default().lines()
    }
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answer").field("facts", &self.facts).finish_non_exhaustive()
    }
}

impl HostFacts {
    fn parse(text: &str) -> Self {
        Self::of_answer(&Answer::parse(text))
    }

    pub(super) fn of_answer(answer: &Answer) -> Self {
        let fact = |name| answer.fact(name);
        let file = |name| answer.file(name).map(str::to_owned);
        let Release { system, name } = Release::parse(&file("os-release").unwrap_or_default());
        let variables = ["default", "conf.d", "sysconfig"];
        let variables = variables.into_iter().filter_map(|name| Some((name.into(), file(name)?)));
        Self {
            system: if fact("skep").is_some() { System::Skep } else { system },
            name,
            init: fact("init").and_then(Init::parse),
            packages: fact("packages").and_then(Packages::parse),
            engine: fact("engine").map(release_of),
            is_running: fact("running").is_some(),
            hostname: fact("hostname").unwrap_or_default().to_owned(),
            owner: file("owner").and_then(|text| serde_json::from_str(&text).ok()),
            swarm: file("node").as_deref().and_then(parse_membership),
            managers: file("managers").as_deref().map(parse_managers).unwrap_or_default(),
            ca: file("ca"),
            certificate: file("certificate"),
            is_member: fact("member").is_some(),
            restart_due: fact("restart").is_some(),
            lacks_repository: fact("no-repository").is_some(),
            daemon: file("daemon.json"),
            before: file("before").or_else(|| {
                daemon::recover_record(
                    answer.file("daemon.json")?,
                    answer.file("drop-in").is_some(),
                )
            }),
            environment: file("environment"),
            variables: variables.collect(),
            unit: Unit::parse(&file("unit").unwrap_or_default()),
            unit_variables: UnitVariables::parse(&file("unit").unwrap_or_default()),
        }
    }

    /// An engine setting that is incompatible with swarm mode, with its place, if there is one:
    /// `--live-restore in /etc/sysconfig/docker`.
    pub fn swarm_conflict(&self) -> Option<String> {
        self.find_setting("live-restore", &true.into())
            .or_else(|| self.find_setting("firewall-backend", &"nftables".into()))
    }

    /// Returns a setting of the engine with its place, if it has this value.
    pub(super) fn find_setting(&self, key: &str, value: &Value) -> Option<String> {
        let settings = self.daemon.as_deref().and_then(|text| daemon::parse(text).ok());
        if settings.is_some_and(|settings| settings.get(key) == Some(value)) {
            return Some(format!("\"{key}\": {value} in {}", daemon::DAEMON));
        }
        let options = Map::from_iter([(key.to_owned(), value.clone())]);
        let word = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let flag = if *value == true { format!("--{key}") } else { format!("--{key}={word}") };
        let command = self.unit.command.clone().unwrap_or_default();
        let mut sources =
            std::iter::once(("docker.service".to_owned(), command)).chain(self.flags());
        sources.find_map(|(place, command)| {
            let (set, _) = flags::remove(&command, &options);
            set.iter().any(|(_, own)| *own == word).then(|| format!("{flag} in {place}"))
        })
    }

    /// The engine's flags in files of variables, with the files' paths.
    pub(super) fn flags(&self) -> impl Iterator<Item = (String, String)> {
        let files = self.variables.iter().map(|(name, text)| (format!("/etc/{name}/docker"), text));
        // systemd only reads the files that the unit names.
        let read = files.filter(|(path, _)| {
            self.init != Some(Init::Systemd) || self.unit_variables.files.contains(path)
        });
        read.map(|(path, text)| (path, flags::in_variables(text)))
    }

    /// A setting in `daemon.json` that is incompatible with swarm mode, if there is one.
    pub fn excludes_swarm(&self) -> Option<&'static str> {
        let daemon: Value = serde_json::from_str(self.daemon.as_deref()?).ok()?;
        if daemon["live-restore"] == true {
            return Some("\"live-restore\": true");
        }
        (daemon["firewall-backend"] == "nftables").then_some("\"firewall-backend\": \"nftables\"")
    }

    pub(super) fn paths(&self) -> HostPaths {
        HostPaths::of(self.system)
    }
}

/// Extracts `20.10.24+dfsg1` from `Docker version 20.10.24+dfsg1, build 297e128`.
fn release_of(text: &str) -> String {
    let release = text.strip_prefix("Docker version ").unwrap_or(text);
    release.split([',', ' ']).next().unwrap_or_default().to_owned()
}

/// Parses a node certificate: its subject contains the swarm as organization and the node as common
/// name.
pub(super) fn parse_membership(pem: &str) -> Option<Membership> {
    let (swarm, node) = skep_pki::organization_and_common_name(pem)?;
    Some(Membership { swarm, node })
}

/// The addresses in swarmkit's `state.json`: `[{"node_id": "…", "addr": "10.0.0.5:2377"}]`.
fn parse_managers(text: &str) -> Vec<String> {
    #[derive(Deserialize)]
    struct Peer {
        addr: String,
    }
    let peers: Vec<Peer> = serde_json::from_str(text).unwrap_or_default();
    let mut addresses: Vec<_> = peers.into_iter().map(|peer| peer.addr).collect();
    addresses.sort_unstable();
    addresses
}

/// Earlier name of [`HostFacts`].
#[doc(hidden)]
#[deprecated(note = "use `HostFacts`")]
pub type Found = HostFacts;

/// Earlier name of [`collect_facts`].
#[doc(hidden)]
#[deprecated(note = "use `collect_facts`")]
pub use self::collect_facts as look;

#[cfg(test)]
pub(super) mod tests {
    use std::path::Path;

    use proptest::prelude::*;
    use skep_process::Program;

    use super::*;

    /// Looks at a directory that stands for a host's root.
    pub(in crate::adopt) async fn look_below(root: &Path) -> HostFacts {
        let sh = Program::new("sh").args(["-euc", &look_script(), "sh"]).arg(root).arg("nobody");
        // A host brings its own programs.
        let path = format!("{}/bin:/usr/sbin:/usr/bin:/sbin:/bin", root.display());
        let output = sh.env("PATH", path).run(&CancellationToken::new()).await.unwrap();
        HostFacts::parse(&output.text())
    }

    pub(in crate::adopt) fn put(root: &Path, path: &str, text: &str) {
        let path = root.join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    pub(in crate::adopt) fn node_certificate() -> String {
        let mut params = rcgen::CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(rcgen::DnType::OrganizationName, "swarm0");
        params.distinguished_name.push(rcgen::DnType::OrganizationalUnitName, "swarm-worker");
        params.distinguished_name.push(rcgen::DnType::CommonName, "node0");
        params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem()
    }

    #[tokio::test]
    async fn red_hats_relatives_need_a_repository_with_the_engine() {
        for (release, repository, lacks) in [
            ("ID=\"rocky\"\n", "[baseos]", true),
            ("ID=almalinux\n", "[baseos]", true),
            ("ID=\"rocky\"\n", "[docker-ce-stable]", false),
            ("ID=\"amzn\"\nID_LIKE=\"rhel\"\n", "[amazonlinux]", false),
            ("ID=fedora\n", "[fedora]", false),
        ] {
            let root = tempfile::tempdir().unwrap();
            put(root.path(), "etc/os-release", release);
            put(root.path(), "etc/yum.repos.d/a.repo", repository);
            assert_eq!(
                look_below(root.path()).await.lacks_repository,
                lacks,
                "{release}{repository}"
            );
        }
    }

    #[tokio::test]
    async fn a_host_is_read_from_its_files() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        put(root, "etc/os-release", "ID=debian\nPRETTY_NAME=\"Debian 13\"\n");
        put(root, "etc/init.d/ssh", "");
        // Without an end to its last line.
        put(root, "etc/docker/daemon.json", "{\n  \"data-root\": \"/srv/docker\"\n}");
        put(root, "etc/default/docker", "# DOCKER_OPTS=\n");
        let found = look_below(root).await;
        assert_eq!((found.system, found.init), (System::Debian, Some(Init::Sysv)));
        assert_eq!(found.daemon.as_deref(), Some("{\n  \"data-root\": \"/srv/docker\"\n}\n"));
        assert_eq!(found.variables, [("default".to_owned(), "# DOCKER_OPTS=\n".to_owned())]);
        assert_eq!((&found.owner, &found.swarm), (&None, &None));
        assert!(!found.restart_due && !found.is_member);

        let owner = Owner { store: "s".into(), cluster: "c".into(), machine: "m".into() };
        put(root, "etc/skep/owner.json", &serde_json::to_string_pretty(&owner).unwrap());
        put(root, "etc/skep/restart-due", "");
        put(root, "srv/docker/swarm/certificates/swarm-node.crt", &node_certificate());
        let peers =
            r#"[{"node_id":"n2","addr":"10.0.0.6:2377"},{"node_id":"n1","addr":"10.0.0.5:2377"}]"#;
        put(root, "srv/docker/swarm/state.json", peers);
        let found = look_below(root).await;
        assert_eq!(found.managers, ["10.0.0.5:2377", "10.0.0.6:2377"]);
        assert_eq!(found.owner, Some(owner));
        assert_eq!(found.swarm, Some(Membership { swarm: "swarm0".into(), node: "node0".into() }));
        assert!(found.restart_due);
    }

    #[tokio::test]
    async fn boot2docker_and_skeps_guest_are_told_apart() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        put(root, "etc/os-release", "ID=boot2docker\n");
        put(root, "etc/init.d/docker", "");
        put(root, "var/lib/boot2docker/server.pem", "x\n");
        let found = look_below(root).await;
        assert_eq!((found.system, found.init), (System::Boot2docker, Some(Init::Sysv)));
        assert_eq!(found.certificate.as_deref(), Some("x\n"));
        put(root, "etc/os-release", "ID=debian\n");
        put(root, "var/lib/skep/seed/digest", "");
        assert_eq!(look_below(root).await.system, System::Skep);
    }

    #[test]
    fn an_engine_that_no_swarm_takes_is_known_by_its_settings() {
        let excludes = |daemon: &str| {
            HostFacts { daemon: Some(daemon.into()), ..HostFacts::default() }.excludes_swarm()
        };
        assert_eq!(HostFacts::default().excludes_swarm(), None);
        assert!(excludes(r#"{"live-restore": true}"#).unwrap().contains("live-restore"));
        assert!(excludes(r#"{"firewall-backend": "nftables"}"#).unwrap().contains("nftables"));
        let fine = r#"{"live-restore": false, "firewall-backend": "iptables"}"#;
        assert_eq!((excludes(fine), excludes("damaged")), (None, None));
    }

    #[test]
    fn a_conflict_with_swarm_mode_is_found_in_every_place() {
        let found = |daemon: &str, flags: &str, options: &str| {
            let unit = format!(
                "# /usr/lib/systemd/system/docker.service\nEnvironmentFile=-/etc/sysconfig/docker\n\
                 ExecStart=/usr/bin/dockerd {flags} $OPTIONS\n"
            );
            let found = HostFacts {
                init: Some(Init::Systemd),
                daemon: Some(daemon.into()),
                unit: Unit::parse(&unit),
                unit_variables: UnitVariables::parse(&unit),
                variables: vec![
                    // The unit does not name this file.
                    ("default".into(), "DOCKER_OPTS=--live-restore\n".into()),
                    ("sysconfig".into(), format!("OPTIONS=\"--selinux-enabled \\\n{options}\"\n")),
                ],
                ..HostFacts::default()
            };
            found.swarm_conflict()
        };
        let conflict = |place: &str| Some(format!("--live-restore in {place}"));
        assert_eq!(found("{}", "--live-restore=false", "--init"), None);
        assert_eq!(found("{}", "", "--live-restore"), conflict("/etc/sysconfig/docker"));
        assert_eq!(found("{}", "--live-restore", ""), conflict("docker.service"));
        let daemon = found(r#"{"live-restore": true}"#, "", "");
        assert_eq!(daemon.as_deref(), Some(r#""live-restore": true in /etc/docker/daemon.json"#));
    }

    #[test]
    fn an_engine_is_known_by_its_release() {
        assert_eq!(release_of("Docker version 20.10.24+dfsg1, build 297e128"), "20.10.24+dfsg1");
        assert_eq!(release_of(""), "");
    }

    proptest! {
        #[test]
        fn any_answer_is_read(text in "(@ |file |\\||init |node\n|owner\n|\\{\\}|\n|[a-z ]){0,30}") {
            HostFacts::parse(&text);
        }
    }
}
