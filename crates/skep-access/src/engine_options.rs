//! The settings of a machine's engine in addition to skep's own: docker-machine's `--engine-…`.
//!
//! docker-machine adds them to the engine's command line. Here they become keys of its
//! `daemon.json`, which have the same names, with lists in the plural. Source of the names:
//! dockerd's reference, "Daemon configuration file".

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// An invalid option of an engine, by the name of docker-machine's flag.
#[derive(Debug, thiserror::Error)]
#[error("`--{option} {value}`: {problem}")]
pub struct OptionError {
    pub option: &'static str,
    /// Its value, without possible secrets.
    pub value: String,
    #[source]
    pub problem: OptionProblem,
}

/// The problem of an engine option, and its fix.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OptionProblem {
    #[error("use the form {0}")]
    Form(Cow<'static, str>),
    #[error("use a host name, *.DOMAIN or an IP address")]
    ServerName,
    #[error("unknown storage driver; omit it, or use overlay2")]
    StorageDriver,
    #[error(
        "only HTTP_PROXY, HTTPS_PROXY and NO_PROXY are supported; omit {0}, or use an engine \
         option with `--engine-opt`"
    )]
    Variable(String),
    #[error("skep sets `{0}` itself to reach the engine; omit it")]
    Reserved(String),
    #[error("`{0}` has a nested value in daemon.json and cannot be set with a flag")]
    Shaped(String),
}

/// The name of docker-machine's flag for an engine's variables.
pub const ENV: &str = "engine-env";
const OPT: &str = "engine-opt";

/// Options of one machine's engine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EngineOptions {
    /// Environment variables, as `KEY=VALUE`.
    pub env: Vec<String>,
    /// Registries that the engine may access without TLS.
    pub insecure_registries: Vec<String>,
    /// Labels, `KEY=VALUE`.
    pub labels: Vec<String>,
    /// Any other options, as `FLAG=VALUE`.
    pub opts: Vec<String>,
    pub registry_mirrors: Vec<String>,
    pub storage_driver: Option<String>,
    /// Additional names in its certificate.
    pub tls_sans: Vec<String>,
    /// Keys of `daemon.json` from a cluster file. They override all other options.
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub settings: Map<String, Value>,
}

/// Flags that can be repeated, with their keys in `daemon.json`, where they are lists.
const LISTS: [(&str, &str); 17] = [
    ("add-runtime", "runtimes"),
    ("allow-nondistributable-artifacts", "allow-nondistributable-artifacts"),
    ("authorization-plugin", "authorization-plugins"),
    ("cdi-spec-dir", "cdi-spec-dirs"),
    ("default-address-pool", "default-address-pools"),
    ("default-ulimit", "default-ulimits"),
    ("dns", "dns"),
    ("dns-opt", "dns-opts"),
    ("dns-option", "dns-opts"),
    ("dns-search", "dns-search"),
    ("exec-opt", "exec-opts"),
    ("insecure-registry", "insecure-registries"),
    ("label", "labels"),
    ("log-opt", "log-opts"),
    ("node-generic-resource", "node-generic-resources"),
    ("registry-mirror", "registry-mirrors"),
    ("storage-opt", "storage-opts"),
];

/// Keys with lists or objects of other values than `VALUE`, which a flag cannot set.
const SHAPED: [&str; 3] = ["runtimes", "default-address-pools", "default-ulimits"];

/// Flags that are keys of `proxies`. An engine ignores them at the top level.
const PROXIES: [&str; 3] = ["http-proxy", "https-proxy", "no-proxy"];

/// Keys whose value is always a string, even if it looks like a number or a boolean.
const TEXTS: [&str; 9] = [
    "bip",
    "cgroup-parent",
    "data-root",
    "default-runtime",
    "exec-root",
    "group",
    "ip",
    "log-driver",
    "swarm-default-advertise-addr",
];

/// Flags that skep sets itself. An engine fails to start if a setting exists twice.
const RESERVED: [&str; 9] =
    ["host", "hosts", "H", "tls", "tlsverify", "tlscacert", "tlscert", "tlskey", "config-file"];

/// Checks an engine's settings before there is an engine that can reject them. [`daemon_json`]
/// checks whether each has a key in `daemon.json`.
///
/// # Errors
/// [`OptionError`] with the option and its fix.
pub fn check(options: &EngineOptions) -> Result<(), OptionError> {
    for name in &options.tls_sans {
        if !skep_pki::is_server_name(name) {
            return option_error("tls-san", name, OptionProblem::ServerName);
        }
    }
    for mirror in &options.registry_mirrors {
        if !is_mirror(mirror) {
            let form = form_problem("http://HOST[:PORT] or https://HOST[:PORT]");
            return option_error("engine-registry-mirror", mirror, form);
        }
    }
    for registry in &options.insecure_registries {
        if !is_registry(registry) {
            let form = form_problem("HOST[:PORT], or a network as 10.1.0.0/16");
            return option_error("engine-insecure-registry", registry, form);
        }
    }
    if let Some(driver) = options.storage_driver.as_deref().filter(|name| !is_word(name)) {
        return option_error("engine-storage-driver", driver, OptionProblem::StorageDriver);
    }
    Ok(())
}

/// Returns whether dockerd accepts a mirror: the URL of a host, without a path or a user.
pub fn is_mirror(text: &str) -> bool {
    let rest = ["http://", "https://"].iter().find_map(|scheme| text.strip_prefix(scheme));
    rest.is_some_and(|rest| is_host(rest.strip_suffix('/').unwrap_or(rest)))
}

/// Returns whether dockerd accepts an insecure registry: a host or a network.
pub fn is_registry(text: &str) -> bool {
    // dockerd ignores a scheme, with a warning.
    let text = text.strip_prefix("http://").or(text.strip_prefix("https://")).unwrap_or(text);
    text.parse::<ipnet::IpNet>().is_ok() || is_host(text)
}

/// Checks the form `HOST[:PORT]`, with an IPv6 address in brackets.
fn is_host(text: &str) -> bool {
    let (host, port) = match text.strip_prefix('[').and_then(|text| text.split_once(']')) {
        Some((host, port)) => (host, port.strip_prefix(':').or(port.is_empty().then_some("0"))),
        None => text.rsplit_once(':').map_or((text, Some("0")), |(host, port)| (host, Some(port))),
    };
    let is_part = |c: char| c.is_ascii_alphanumeric() || ".-_:".contains(c);
    !host.is_empty()
        && !host.starts_with('-')
        && host.chars().all(is_part)
        && port.is_some_and(|port| port.parse::<u16>().is_ok())
}

/// Checks the form of a driver's name: `overlay2`, `fuse-overlayfs`.
fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_lowercase())
        && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
}

/// Returns the options as keys of `daemon.json`.
///
/// # Errors
/// [`OptionError`] with the option that cannot be a key, and its fix.
pub fn daemon_json(options: &EngineOptions) -> Result<Map<String, Value>, OptionError> {
    let mut keys = Map::new();
    for (key, values) in [
        ("insecure-registries", &options.insecure_registries),
        ("registry-mirrors", &options.registry_mirrors),
        ("labels", &options.labels),
    ] {
        if !values.is_empty() {
            keys.insert(key.into(), json!(values));
        }
    }
    if let Some(label) = options.labels.iter().find(|label| !is_pair(label)) {
        return option_error("engine-label", label, form_problem("KEY=VALUE"));
    }
    if let Some(driver) = &options.storage_driver {
        keys.insert("storage-driver".into(), json!(driver));
    }
    let mut proxies = Map::new();
    for variable in &options.env {
        let (name, value) = proxy_setting(variable)?;
        proxies.insert(name.into(), json!(value));
    }
    if !proxies.is_empty() {
        keys.insert("proxies".into(), Value::Object(proxies));
    }
    for option in &options.opts {
        add_option(&mut keys, option)?;
    }
    keys.extend(options.settings.clone());
    Ok(keys)
}

/// Whether a text has the form `KEY=VALUE`.
pub fn is_pair(text: &str) -> bool {
    text.split_once('=').is_some_and(|(key, _)| !key.is_empty())
}

/// Returns an environment variable as a key of `proxies`. `daemon.json` has no keys for others.
fn proxy_setting(variable: &str) -> Result<(&'static str, &str), OptionError> {
    let Some((name, value)) = variable.split_once('=') else {
        return option_error(ENV, variable, form_problem("KEY=VALUE"));
    };
    let key = match name.to_ascii_uppercase().as_str() {
        "HTTP_PROXY" => "http-proxy",
        "HTTPS_PROXY" => "https-proxy",
        "NO_PROXY" => "no-proxy",
        _ => return option_error(ENV, format!("{name}=…"), OptionProblem::Variable(name.into())),
    };
    Ok((key, value))
}

/// Adds `FLAG=VALUE`, or only `FLAG`, which means true.
fn add_option(keys: &mut Map<String, Value>, option: &str) -> Result<(), OptionError> {
    let (flag, value) = match option.split_once('=') {
        Some((flag, value)) => (flag, Some(value)),
        None => (option, None),
    };
    let flag = flag.trim_start_matches('-');
    let is_flag = |c: char| c.is_ascii_alphanumeric() || c == '-';
    if flag.is_empty() || !flag.chars().all(is_flag) {
        return option_error(OPT, option, form_problem("FLAG=VALUE"));
    }
    if RESERVED.contains(&flag) {
        return option_error(OPT, option, OptionProblem::Reserved(flag.into()));
    }
    if PROXIES.contains(&flag) {
        let Some(value) = value else {
            return option_error(OPT, option, form_problem(format!("{flag}=VALUE")));
        };
        if let Value::Object(all) = keys.entry("proxies").or_insert_with(|| json!({})) {
            all.insert(flag.into(), json!(value));
        }
        return Ok(());
    }
    let listed = LISTS.iter().find(|(name, key)| *name == flag || *key == flag);
    let key = listed.map_or(flag, |(_, key)| key);
    if SHAPED.contains(&key) {
        return option_error(OPT, option, OptionProblem::Shaped(key.into()));
    }
    if listed.is_some() {
        let Some(value) = value else {
            return option_error(OPT, option, form_problem(format!("{flag}=VALUE")));
        };
        return add_to_list(keys, key, option, value);
    }
    keys.insert(key.into(), value.map_or(Value::Bool(true), |value| parse_scalar(key, value)));
    Ok(())
}

fn add_to_list(
    keys: &mut Map<String, Value>,
    key: &str,
    option: &str,
    value: &str,
) -> Result<(), OptionError> {
    if key == "log-opts" {
        // The only key with an object of strings.
        let Some((name, value)) = value.split_once('=') else {
            return option_error(OPT, option, form_problem("log-opt=KEY=VALUE"));
        };
        if let Value::Object(all) = keys.entry(key).or_insert_with(|| json!({})) {
            all.insert(name.into(), json!(value));
        }
        return Ok(());
    }
    if let Value::Array(all) = keys.entry(key).or_insert_with(|| json!([])) {
        all.push(json!(value));
    }
    Ok(())
}

/// Returns a value of the type that its text looks like.
fn parse_scalar(key: &str, value: &str) -> Value {
    if TEXTS.contains(&key) {
        return json!(value);
    }
    match value {
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        number => number.parse::<i64>().map_or_else(|_| json!(value), |number| json!(number)),
    }
}

fn form_problem(form: impl Into<Cow<'static, str>>) -> OptionProblem {
    OptionProblem::Form(form.into())
}

fn option_error<T>(
    option: &'static str,
    value: impl Into<String>,
    problem: OptionProblem,
) -> Result<T, OptionError> {
    Err(OptionError { option, value: value.into(), problem })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn opts(opts: &[&str]) -> Result<Value, String> {
        let opts = opts.iter().map(ToString::to_string).collect();
        let options = EngineOptions { opts, ..EngineOptions::default() };
        daemon_json(&options).map(Value::Object).map_err(|error| error.to_string())
    }

    #[test]
    fn a_flag_becomes_a_key_of_its_type() {
        assert_eq!(opts(&["debug=true"]), Ok(json!({"debug": true})));
        assert_eq!(
            opts(&["icc=false", "live-restore"]),
            Ok(json!({"icc": false, "live-restore": true}))
        );
        assert_eq!(opts(&["mtu=1400"]), Ok(json!({"mtu": 1400})));
        assert_eq!(opts(&["--log-driver=journald"]), Ok(json!({"log-driver": "journald"})));
        assert_eq!(opts(&["data-root=7"]), Ok(json!({"data-root": "7"})));
        assert_eq!(opts(&["new-thing=what it is"]), Ok(json!({"new-thing": "what it is"})));
        assert_eq!(opts(&["bip=10.1.0.1/24"]), Ok(json!({"bip": "10.1.0.1/24"})));
        let proxies = json!({"proxies": {"http-proxy": "http://p:1", "no-proxy": "a,b"}});
        assert_eq!(opts(&["http-proxy=http://p:1", "no-proxy=a,b"]), Ok(proxies));
    }

    #[test]
    fn what_may_be_said_twice_becomes_a_list() {
        assert_eq!(opts(&["dns=8.8.8.8"]), Ok(json!({"dns": ["8.8.8.8"]})));
        assert_eq!(
            opts(&["dns=8.8.8.8", "dns=9.9.9.9", "storage-opt=size=10G"]),
            Ok(json!({"dns": ["8.8.8.8", "9.9.9.9"], "storage-opts": ["size=10G"]}))
        );
        assert_eq!(
            opts(&["log-opt=max-size=10m", "log-opt=max-file=3"]),
            Ok(json!({"log-opts": {"max-size": "10m", "max-file": "3"}}))
        );
    }

    #[test]
    fn what_has_no_place_is_refused_by_name() {
        for (option, word) in [
            ("host=tcp://0.0.0.0:1", "`host`"),
            ("tlsverify", "`tlsverify`"),
            ("", "FLAG=VALUE"),
            ("a b=c", "FLAG=VALUE"),
            ("dns", "dns=VALUE"),
            ("log-opt=x", "log-opt=KEY=VALUE"),
            ("add-runtime=x=y", "`runtimes`"),
        ] {
            let said = opts(&[option]).unwrap_err();
            assert!(said.contains(word), "{option}: {said}");
        }
    }

    #[test]
    fn what_the_engine_would_refuse_is_refused_before_there_is_one() {
        let of = |set: &dyn Fn(&mut EngineOptions)| {
            let mut options = EngineOptions::default();
            set(&mut options);
            check(&options).map_err(|error| error.to_string())
        };
        for name in ["::1", "10.0.0.1", "My.Host", "*.a.b", "a"] {
            assert_eq!(of(&|options| options.tls_sans = vec![name.into()]), Ok(()), "{name}");
        }
        for name in ["", "*", "*.", "*.a", "a.*.b", "-a", "a b", "*a.b.c", "[::1]"] {
            let said = of(&|options| options.tls_sans = vec![name.into()]).unwrap_err();
            assert!(said.starts_with(&format!("`--tls-san {name}`")), "{said}");
        }
        for mirror in ["http://m", "https://m:5000/", "http://[::1]:5000"] {
            let ended = of(&|options| options.registry_mirrors = vec![mirror.into()]);
            assert_eq!(ended, Ok(()), "{mirror}");
        }
        for mirror in ["", "m", "ftp://m", "http://", "http://u:p@m", "http://m/x", "http://m:x"] {
            let said = of(&|options| options.registry_mirrors = vec![mirror.into()]).unwrap_err();
            assert!(said.contains("--engine-registry-mirror"), "{said}");
        }
        for registry in ["reg:5000", "10.0.0.0/8", "fd00::/8", "http://reg", "[::1]:5000"] {
            let ended = of(&|options| options.insecure_registries = vec![registry.into()]);
            assert_eq!(ended, Ok(()), "{registry}");
        }
        for registry in ["", "-reg", "reg:70000", "a b", "reg/path", "10.0.0.0/40"] {
            let said = of(&|options| options.insecure_registries = vec![registry.into()]);
            assert!(said.unwrap_err().contains("--engine-insecure-registry"));
        }
        let driver = |name: &str| of(&|options| options.storage_driver = Some(name.into()));
        assert_eq!(driver("fuse-overlayfs"), Ok(()));
        assert!(driver("-x").is_err() && driver("over lay").is_err());
    }

    #[test]
    fn proxies_are_the_variables_an_engine_is_told() {
        let told = |env: &[&str]| {
            let env = env.iter().map(ToString::to_string).collect();
            daemon_json(&EngineOptions { env, ..EngineOptions::default() })
        };
        assert_eq!(
            Value::Object(told(&["HTTP_PROXY=http://p:1", "no_proxy=a,b"]).unwrap()),
            json!({"proxies": {"http-proxy": "http://p:1", "no-proxy": "a,b"}})
        );
        let said = told(&["FOO=hunter2"]).unwrap_err().to_string();
        assert!(said.contains("FOO") && !said.contains("hunter2"), "{said}");
        assert!(told(&["FOO"]).is_err());
    }

    #[test]
    fn what_has_a_flag_of_its_own_goes_with_what_was_given_as_an_option() {
        let options = EngineOptions {
            labels: vec!["env=prod".into()],
            insecure_registries: vec!["reg:5000".into()],
            registry_mirrors: vec!["http://m".into()],
            storage_driver: Some("overlay2".into()),
            opts: vec!["label=tier=web".into()],
            ..EngineOptions::default()
        };
        assert_eq!(
            Value::Object(daemon_json(&options).unwrap()),
            json!({
                "insecure-registries": ["reg:5000"],
                "registry-mirrors": ["http://m"],
                "labels": ["env=prod", "tier=web"],
                "storage-driver": "overlay2",
            })
        );
        let wrong = EngineOptions { labels: vec!["env".into()], ..EngineOptions::default() };
        assert!(daemon_json(&wrong).is_err());
        assert!(daemon_json(&EngineOptions::default()).unwrap().is_empty());
    }

    proptest! {
        #[test]
        fn no_option_makes_it_panic_or_sets_what_the_guest_sets(option in ".{0,24}") {
            if let Ok(Value::Object(keys)) = opts(&[&option]) {
                let hosts = ["hosts", "host", "tls", "tlsverify", "tlscacert", "tlscert", "tlskey"];
                prop_assert!(!hosts.iter().any(|key| keys.contains_key(*key)));
            }
        }
    }
}
