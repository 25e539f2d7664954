//! Listen and advertise addresses of nodes, in docker's format: `IP|INTERFACE[:PORT]`.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

/// An IP address or the name of a network interface, with or without a port. The node's engine
/// resolves interfaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeAddress {
    host: String,
    port: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid node address `{text}`: {wrong}; use an IP address or an interface, optionally with \
     :PORT"
)]
/// Why an address is invalid.
pub struct AddressError {
    text: String,
    wrong: &'static str,
}

impl NodeAddress {
    pub(crate) fn new(host: String, port: Option<u16>) -> Self {
        Self { host, port }
    }

    /// The host: an IP address, or an interface's name.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The same host without a port.
    #[must_use]
    pub fn without_port(&self) -> Self {
        Self { host: self.host.clone(), port: None }
    }

    /// The port, if one was given.
    pub fn port(&self) -> Option<u16> {
        self.port
    }

    /// The IP address; `None` for an interface.
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }
}

impl From<IpAddr> for NodeAddress {
    fn from(address: IpAddr) -> Self {
        Self { host: address.to_string(), port: None }
    }
}

impl From<SocketAddr> for NodeAddress {
    fn from(address: SocketAddr) -> Self {
        Self { host: address.ip().to_string(), port: Some(address.port()) }
    }
}

impl FromStr for NodeAddress {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let wrong = |wrong| AddressError { text: text.to_owned(), wrong };
        // An IPv6 address contains colons, so it needs brackets if a port follows.
        if let Ok(address) = text.parse::<IpAddr>() {
            return Ok(address.into());
        }
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !text.ends_with(']') => (host, Some(port)),
            _ => (text, None),
        };
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = match bare {
            Some(host) if host.parse::<std::net::Ipv6Addr>().is_ok() => host,
            Some(_) => return Err(wrong("invalid IPv6 address in the brackets")),
            None => host,
        };
        if host.is_empty() {
            return Err(wrong("missing host"));
        }
        if bare.is_none() && host.contains([':', '/', '[', ']', ' ']) {
            return Err(wrong("a host cannot contain `:`, `/`, `[`, `]` or spaces"));
        }
        let port = match port.map(str::parse::<u16>) {
            None => None,
            Some(Ok(port)) if port > 0 => Some(port),
            Some(_) => return Err(wrong("the port must be 1 to 65535")),
        };
        Ok(Self { host: host.to_owned(), port })
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.port, self.host.contains(':')) {
            (None, _) => f.write_str(&self.host),
            (Some(port), true) => write!(f, "[{}]:{port}", self.host),
            (Some(port), false) => write!(f, "{}:{port}", self.host),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_interfaces_come_back_as_they_were_written() {
        for text in
            ["172.31.0.2", "172.31.0.2:2377", "eth1", "eth1:2378", "fd00::2", "[fd00::2]:2377"]
        {
            assert_eq!(text.parse::<NodeAddress>().unwrap().to_string(), text);
        }
        let bracketed: NodeAddress = "[fd00::2]".parse().unwrap();
        assert_eq!((bracketed.host(), bracketed.port()), ("fd00::2", None));
        assert_eq!("eth1".parse::<NodeAddress>().unwrap().ip(), None);
    }

    #[test]
    fn invalid_addresses_are_rejected_with_the_reason() {
        for (text, wrong) in [
            ("", "missing host"),
            (":2377", "missing host"),
            ("eth1:", "the port must be"),
            ("eth1:0", "the port must be"),
            ("eth1:70000", "the port must be"),
            ("172.31.0.2/24", "or spaces"),
            ("[eth1]:1", "in the brackets"),
            ("tcp://172.31.0.2:1", "or spaces"),
        ] {
            let error = text.parse::<NodeAddress>().unwrap_err().to_string();
            assert!(error.contains(wrong), "{text}: {error}");
        }
    }
}
