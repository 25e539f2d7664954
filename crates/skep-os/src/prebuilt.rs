//! The guest systems that come with a release, and where they are.

use crate::netrc::Netrc;

/// How an address is reached: proxies, as the environment names them, and CAs to trust besides the
/// roots of this host.
#[derive(Debug, Clone, Default)]
pub struct Network {
    /// The proxy for http, as in `$http_proxy`.
    pub http_proxy: Option<String>,
    /// The proxy for https, as in `$https_proxy`.
    pub https_proxy: Option<String>,
    /// Hosts that are reached without one, as in `$no_proxy`.
    pub no_proxy: Option<String>,
    /// More CA certificates, in DER form.
    pub roots: Vec<Vec<u8>>,
}

/// The archives of a release: see [`crate::archive`].
#[derive(Debug, Clone)]
pub struct Prebuilt {
    /// The sha256 and the name of each.
    archives: Vec<(String, String)>,
    /// The directory or the URL that they are in, without a slash at its end.
    place: String,
    pub(crate) network: Network,
    pub(crate) netrc: Netrc,
}

impl Prebuilt {
    /// The archives listed in `archives`, a line `SHA256  FILE` each, in `place`: a directory, or an http or https URL.
    /// `None` if there is no archive or no place.
    pub fn new(archives: &str, place: &str, network: Network) -> Option<Self> {
        let line = |line: &str| {
            let (digest, name) = line.trim().split_once(char::is_whitespace)?;
            Some((digest.to_owned(), name.trim().to_owned()))
        };
        let archives: Vec<_> = archives.lines().filter_map(line).collect();
        let place = if place.len() > 1 { place.trim_end_matches('/') } else { place };
        let usable = !archives.is_empty() && !place.is_empty();
        usable.then(|| Self { archives, place: place.to_owned(), network, netrc: Netrc::default() })
    }

    /// Sets the logins for servers that need one.
    #[must_use]
    pub fn with_netrc(mut self, netrc: Netrc) -> Self {
        self.netrc = netrc;
        self
    }

    /// The sha256 of a file, and its path or URL.
    pub(crate) fn find(&self, name: &str) -> Option<(&str, String)> {
        let (digest, _) = self.archives.iter().find(|(_, known)| known == name)?;
        Some((digest, format!("{}/{name}", self.place)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_is_found_by_its_name() {
        let lines = "ab12  one.tar.zst\n\ncd34 other.tar.zst\n";
        let prebuilt =
            Prebuilt::new(lines, "https://hive.example/v1/", Network::default()).unwrap();
        let url = "https://hive.example/v1/other.tar.zst".to_owned();
        assert_eq!(prebuilt.find("other.tar.zst"), Some(("cd34", url)));
        assert_eq!(prebuilt.find("third.tar.zst"), None);
        assert!(Prebuilt::new("", "/srv", Network::default()).is_none());
        assert!(Prebuilt::new(lines, "", Network::default()).is_none());
    }
}
