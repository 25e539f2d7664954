//! The table `[network]`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_access::store::network::NetworkKeys;

use super::FileError;

/// From the least that IPv4 promises with the headers of an encrypted overlay network, to jumbo frames.
const MTUS: std::ops::RangeInclusive<u16> = 652..=9216;

/// How existing hosts face the internet and each other.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(rename = "Network")]
pub(crate) struct WrittenNetwork {
    /// Whether only nodes reach the swarm's ports, and the published ports without `x-skep-public`. Default: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    firewall: Option<bool>,
    /// Whether engines accept client certificates at port 2376. Otherwise the docker CLI connects over SSH. Default: false
    /// for new hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    engine_port: Option<bool>,
    /// Whether overlay networks are encrypted between the hosts. Default: true for a new cluster whose hosts can.
    #[serde(skip_serializing_if = "Option::is_none")]
    encrypt: Option<bool>,
    /// The MTU of the network between the hosts. The engines assume 1500.
    #[serde(skip_serializing_if = "Option::is_none")]
    mtu: Option<u16>,
}

impl From<WrittenNetwork> for NetworkKeys {
    fn from(WrittenNetwork { firewall, engine_port, encrypt, mtu }: WrittenNetwork) -> Self {
        Self { firewall, engine_port, encrypt, mtu }
    }
}

impl From<NetworkKeys> for WrittenNetwork {
    fn from(NetworkKeys { firewall, engine_port, encrypt, mtu }: NetworkKeys) -> Self {
        Self { firewall, engine_port, encrypt, mtu }
    }
}

impl WrittenNetwork {
    pub(super) fn check(self) -> Result<(), FileError> {
        let Some(mtu) = self.mtu.filter(|mtu| !MTUS.contains(mtu)) else { return Ok(()) };
        let (least, most) = MTUS.into_inner();
        Err(FileError::Whole(format!("network: invalid mtu {mtu}: use {least} to {most}")))
    }
}

#[cfg(test)]
mod tests {
    use crate::{ClusterFile, file::File};

    const HOST: &str = "driver = 'ssh'\n[[node]]\nname = 'a'\nhost = 'a'\nrole = 'manager'\n";

    #[test]
    fn invalid_settings_are_refused() {
        let second = "[[node]]\nname = 'b'\nhost = 'b'\naddress = '10.0.0.2'";
        for (text, words) in [
            ("[network]\nfirewall = true".to_owned(), "need driver"),
            (format!("{HOST}[network]\nfirewal = true"), "did you mean `firewall`"),
            (format!("{HOST}[network]\nmtu = 100"), "invalid mtu"),
            (format!("{HOST}address = 'web1'"), "line 6"),
            (format!("{HOST}address2 = '10.0.0.2'"), "did you mean `address`"),
            (format!("{HOST}address = '127.0.0.1'"), "cannot reach"),
            (format!("{HOST}address = '10.0.0.2'\n{second}"), "only one node"),
        ] {
            let error = File::parse(&text).unwrap_err().to_string();
            assert!(error.contains(words), "{text}: {error}");
        }
    }

    #[test]
    fn an_expanded_file_keeps_the_settings() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("skep.toml");
        std::fs::write(&path, format!("{HOST}address = '10.0.0.2'\n[network]\nmtu = 1400"))
            .unwrap();
        let text = ClusterFile::read(path).unwrap().to_expanded_text(None).unwrap();
        assert!(text.contains("address = \"10.0.0.2\"") && text.contains("mtu = 1400"), "{text}");
    }
}
