//! docker-machine's `config.json`, version 3, as docker-machine 0.16 writes it.
//!
//! Unknown fields are ignored. Missing fields and `null` count as empty, except for the name and
//! the driver. Nothing here changes the store.

use std::net::Ipv4Addr;

use serde::{Deserialize, Deserializer};
pub use skep_access::error::import::ReadError;
use skep_access::{EngineOptions, error::import::VERSION};

/// A machine of docker-machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub name: String,
    /// The driver, with its settings.
    pub driver: Driver,
    pub engine: EngineOptions,
}

/// The driver of a machine, with its settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Driver {
    Virtualbox(Box<VirtualBox>),
    Generic(Login),
    None { url: String },
    Other(String),
}

/// The SSH login and the engine's port of a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// `None` if the machine is off.
    pub address: Option<Ipv4Addr>,
    pub user: String,
    pub port: u16,
    /// The path of the private key when the configuration was written.
    pub key: String,
    pub engine_port: u16,
}

/// A VirtualBox machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VirtualBox {
    pub login: Login,
    pub cpus: u32,
    /// Megabytes.
    pub memory: u64,
    /// Megabytes.
    pub disk: u64,
    /// The host's own address in the host-only network, with the network's prefix.
    pub host_only: String,
    pub host_only_nic: String,
    /// The model of the network card with NAT.
    pub nat_nic: String,
    pub ui: String,
}

#[derive(Deserialize)]
struct Version {
    #[serde(rename = "ConfigVersion")]
    version: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Config {
    driver: RawDriver,
    driver_name: String,
    name: String,
    #[serde(default, deserialize_with = "or_default")]
    host_options: HostOptions,
}

/// The fields of all drivers. Their names do not overlap.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct RawDriver {
    #[serde(rename = "IPAddress", deserialize_with = "or_default")]
    address: String,
    #[serde(rename = "SSHUser", deserialize_with = "or_default")]
    user: String,
    #[serde(rename = "SSHPort", deserialize_with = "or_default")]
    port: u64,
    #[serde(rename = "SSHKeyPath", deserialize_with = "or_default")]
    key: String,
    #[serde(deserialize_with = "or_default")]
    engine_port: u64,
    #[serde(rename = "URL", deserialize_with = "or_default")]
    url: String,
    #[serde(rename = "CPU", deserialize_with = "or_default")]
    cpus: i64,
    #[serde(deserialize_with = "or_default")]
    memory: u64,
    #[serde(deserialize_with = "or_default")]
    disk_size: u64,
    #[serde(rename = "HostOnlyCIDR", deserialize_with = "or_default")]
    host_only: String,
    #[serde(deserialize_with = "or_default")]
    host_only_nic_type: String,
    #[serde(deserialize_with = "or_default")]
    nat_nic_type: String,
    #[serde(rename = "UIType", deserialize_with = "or_default")]
    ui: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HostOptions {
    #[serde(deserialize_with = "or_default")]
    engine_options: RawEngine,
    #[serde(deserialize_with = "or_default")]
    auth_options: RawAuth,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct RawEngine {
    #[serde(deserialize_with = "or_default")]
    arbitrary_flags: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    env: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    insecure_registry: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    labels: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    registry_mirror: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    storage_driver: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RawAuth {
    #[serde(rename = "ServerCertSANs", deserialize_with = "or_default")]
    tls_sans: Vec<String>,
}

/// Reads `null` as the default value, because Go writes an empty list as `null`.
fn or_default<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Default + Deserialize<'de>,
    D: Deserializer<'de>,
{
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Reads a machine's `config.json`.
///
/// # Errors
/// [`ReadError`].
pub fn read(text: &str) -> Result<Entry, ReadError> {
    if text.trim().is_empty() {
        return Err(ReadError::Empty);
    }
    let Version { version } = serde_json::from_str(text)?;
    if version != VERSION {
        return Err(ReadError::Version { version });
    }
    let config: Config = serde_json::from_str(text)?;
    let RawEngine {
        arbitrary_flags,
        env,
        insecure_registry,
        labels,
        registry_mirror,
        storage_driver,
    } = config.host_options.engine_options;
    let engine = EngineOptions {
        env,
        insecure_registries: insecure_registry,
        labels,
        opts: arbitrary_flags,
        registry_mirrors: registry_mirror,
        storage_driver: Some(storage_driver).filter(|driver| !driver.is_empty()),
        tls_sans: config.host_options.auth_options.tls_sans,
        ..EngineOptions::default()
    };
    let driver = match config.driver_name.as_str() {
        "virtualbox" => Driver::Virtualbox(Box::new(config.driver.virtualbox()?)),
        "generic" => Driver::Generic(config.driver.login()?),
        "none" => Driver::None { url: config.driver.url },
        other => Driver::Other(other.to_owned()),
    };
    Ok(Entry { name: config.name, driver, engine })
}

impl RawDriver {
    fn login(&self) -> Result<Login, ReadError> {
        let port = |port: u64, default: u16, of| match port {
            0 => Ok(default),
            _ => u16::try_from(port).map_err(|_| ReadError::Port { port, of }),
        };
        let address = match self.address.as_str() {
            "" => None,
            text => Some(text.parse().map_err(|_| ReadError::Address { text: text.to_owned() })?),
        };
        Ok(Login {
            address,
            user: if self.user.is_empty() { "root".into() } else { self.user.clone() },
            port: port(self.port, 22, "SSH server")?,
            key: self.key.clone(),
            engine_port: port(self.engine_port, 2376, "engine")?,
        })
    }

    fn virtualbox(&self) -> Result<VirtualBox, ReadError> {
        let or = |text: &str, default: &str| {
            if text.is_empty() { default.to_owned() } else { text.to_owned() }
        };
        Ok(VirtualBox {
            login: self.login()?,
            cpus: u32::try_from(self.cpus).unwrap_or(1),
            memory: self.memory,
            disk: self.disk_size,
            host_only: or(&self.host_only, "192.168.99.1/24"),
            host_only_nic: or(&self.host_only_nic_type, "82540EM"),
            nat_nic: or(&self.nat_nic_type, "82540EM"),
            ui: or(&self.ui, "headless"),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const VIRTUALBOX: &str = include_str!("fixtures/virtualbox.json");
    const GENERIC: &str = include_str!("fixtures/generic.json");
    const NONE: &str = include_str!("fixtures/none.json");

    #[test]
    fn a_machine_of_virtualbox_is_read() {
        let entry = read(VIRTUALBOX).unwrap();
        assert_eq!(entry.name, "vb1");
        let Driver::Virtualbox(found) = entry.driver else { panic!("{:?}", entry.driver) };
        assert_eq!(found.login.address, Some([127, 0, 0, 1].into()));
        assert_eq!((found.login.user.as_str(), found.login.port), ("docker", 34007));
        assert_eq!((found.memory, found.cpus, found.disk), (1024, 1, 64));
        assert_eq!(found.host_only_nic, "Am79C973");
        assert_eq!(entry.engine, EngineOptions::default());
    }

    #[test]
    fn a_host_over_ssh_is_read() {
        let entry = read(GENERIC).unwrap();
        assert_eq!(entry.engine.labels, ["env=prod"]);
        let Driver::Generic(login) = entry.driver else { panic!("{:?}", entry.driver) };
        assert_eq!((login.user.as_str(), login.port, login.engine_port), ("root", 22022, 22376));
        assert_eq!(login.key, "/STORE/machines/gen1/id_rsa");
    }

    #[test]
    fn an_engines_url_is_read_with_what_its_engine_was_told() {
        let entry = read(NONE).unwrap();
        assert_eq!(entry.driver, Driver::None { url: "tcp://127.0.0.1:23760".into() });
        assert_eq!(entry.engine.opts, ["dns=8.8.8.8"]);
        assert_eq!(entry.engine.env, ["FOO=bar"]);
        assert_eq!(entry.engine.storage_driver.as_deref(), Some("overlay2"));
    }

    #[test]
    fn what_cannot_be_read_says_why() {
        let said = |text: &str| read(text).unwrap_err().to_string();
        assert!(said("").contains("is empty"));
        assert!(said("{\"ConfigVersion\": 3").contains("damaged at line 1"));
        assert!(said("{\"ConfigVersion\": 2}").contains("version 2"));
        assert!(said("{\"ConfigVersion\": 3}").contains("has an unknown format"));
        assert!(said("[]").contains("has an unknown format"));
        assert!(said("null").contains("an unexpected null"), "{}", said("null"));
        let no_driver =
            r#"{"ConfigVersion": 3, "DriverName": "none", "Name": "a", "Driver": null}"#;
        assert!(said(no_driver).contains("an unexpected null"), "{}", said(no_driver));
        let secret =
            r#"{"ConfigVersion": 3, "DriverName": "none", "Name": "a", "Driver": "hunter2"}"#;
        assert!(!said(secret).contains("hunter2") && said(secret).contains("string"));
        assert!(said("{\"ConfigVersion\": 3}").contains("missing field `Driver`"));
        let far = VIRTUALBOX.replace("34007", "340070");
        assert!(said(&far).contains("invalid 340070"));
        let named = VIRTUALBOX.replace("\"127.0.0.1\"", "\"fd00::2\"");
        assert!(said(&named).contains("`fd00::2`"));
    }

    #[test]
    fn another_driver_is_read_as_such() {
        let text = NONE.replace("\"DriverName\": \"none\"", "\"DriverName\": \"amazonec2\"");
        assert_eq!(read(&text).unwrap().driver, Driver::Other("amazonec2".into()));
    }

    proptest! {
        #[test]
        fn a_file_cut_anywhere_is_refused_and_no_more(cut in 0usize..2700) {
            let text = &VIRTUALBOX[..cut.min(VIRTUALBOX.len())];
            // Only the last brace completes the file.
            prop_assert_eq!(read(text).is_ok(), text.trim_end().len() == VIRTUALBOX.trim_end().len());
        }

        #[test]
        fn no_text_makes_it_panic(text in ".*") {
            let _ = read(&text);
        }
    }
}
