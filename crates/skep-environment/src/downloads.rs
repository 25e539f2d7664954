//! The proxies and logins for downloads.

use skep_os::import::{Netrc, Network};

use crate::{in_home, path, variable};

/// The proxies in the environment.
pub fn read_network() -> Network {
    // Ignore upper-case HTTP_PROXY, as other programs do: in CGI programs it contains a client's header.
    let either = |lower, upper| variable(lower).or_else(|| variable(upper));
    let any = || either("all_proxy", "ALL_PROXY");
    Network {
        http_proxy: variable("http_proxy").or_else(any),
        https_proxy: either("https_proxy", "HTTPS_PROXY").or_else(any),
        no_proxy: either("no_proxy", "NO_PROXY"),
        roots: Vec::new(),
    }
}

/// The logins for downloads, from `$NETRC` or `~/.netrc`. An unreadable file has none, as with curl.
pub fn read_netrc() -> Netrc {
    let path = path("NETRC").or_else(|| in_home(".netrc"));
    let text = path.and_then(|path| skep_read::text(path, skep_read::limit::ENV_FILE).ok());
    Netrc::parse(&text.unwrap_or_default())
}
