//! Finds the engine of the docker CLI's current context.
//!
//! Source: docker/cli, `cli/context/store`: a context's metadata is in
//! `contexts/meta/SHA256(NAME)/meta.json` below the CLI's configuration directory, whose
//! `config.json` names the current one.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// The `Host` of the context `named`, or of the current one, in the docker CLI's configuration
/// `directory`. `None` for the default context, an unreadable one, or one whose name starts with
/// `own`, which the caller created.
pub fn host(directory: &Path, named: Option<&str>, own: &str) -> Option<String> {
    Some(find_current(directory, named, own)?.host)
}

/// As [`host`], with the context's certificates.
pub fn find_current(directory: &Path, named: Option<&str>, own: &str) -> Option<ContextEndpoint> {
    let current = || {
        read_json(&directory.join("config.json"))?
            .get("currentContext")?
            .as_str()
            .map(str::to_owned)
    };
    let name = named.map(str::to_owned).or_else(current)?;
    if name.is_empty() || name == "default" || name.starts_with(own) {
        return None;
    }
    endpoint(directory, &name)
}

/// The proxies that the docker CLI gives to all containers, by the names of their variables.
pub fn read_proxies(directory: &Path) -> BTreeMap<String, String> {
    let config = read_json(&directory.join("config.json")).unwrap_or_default();
    let variable = |(name, key): (&str, &str)| {
        let value = config["proxies"]["default"][key].as_str().filter(|value| !value.is_empty())?;
        Some((name.to_owned(), value.to_owned()))
    };
    let names =
        [("HTTP_PROXY", "httpProxy"), ("HTTPS_PROXY", "httpsProxy"), ("NO_PROXY", "noProxy")];
    names.into_iter().filter_map(variable).collect()
}

/// The endpoint of a context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContextEndpoint {
    /// In the format of `DOCKER_HOST`.
    pub host: String,
    /// The directory with its certificates, if there are any.
    pub certificates: Option<PathBuf>,
}

/// The endpoint of the context `name` in the docker CLI's configuration `directory`; `None` if it
/// does not exist.
pub fn endpoint(directory: &Path, name: &str) -> Option<ContextEndpoint> {
    let digest: String = Sha256::digest(name).iter().map(|byte| format!("{byte:02x}")).collect();
    let meta = read_json(&directory.join(format!("contexts/meta/{digest}/meta.json")))?;
    let host = meta["Endpoints"]["docker"]["Host"].as_str()?.to_owned();
    let certificates = directory.join(format!("contexts/tls/{digest}/docker"));
    Some(ContextEndpoint { host, certificates: Some(certificates).filter(|path| path.is_dir()) })
}

fn read_json(path: &Path) -> Option<Value> {
    serde_json::from_str(&skep_read::text(path, skep_read::limit::RECORD).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configuration(current: &str) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = directory.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        write("config.json", &format!(r#"{{"currentContext": "{current}"}}"#));
        // `printf rootless | sha256sum`
        let digest = "12b961af5feb3e9d39f93b2cefb9a1a944f18d02cca0cac2f04f5a982240605f";
        write(
            &format!("contexts/meta/{digest}/meta.json"),
            r#"{"Name": "rootless", "Metadata": {}, "Endpoints": {"docker": {"Host": "unix:///run/user/1/docker.sock", "SkipTLSVerify": false}}}"#,
        );
        directory
    }

    #[test]
    fn the_current_context_is_taken_and_a_named_one_before_it() {
        let socket = Some("unix:///run/user/1/docker.sock".to_owned());
        assert_eq!(host(configuration("rootless").path(), None, "skep-"), socket);
        assert_eq!(host(configuration("default").path(), Some("rootless"), "skep-"), socket);
        assert_eq!(host(configuration("rootless").path(), Some("default"), "skep-"), None);
    }

    #[test]
    fn a_context_may_have_certificates() {
        let directory = configuration("default");
        let found = || endpoint(directory.path(), "rootless").unwrap();
        assert_eq!(found().certificates, None);
        let digest = "12b961af5feb3e9d39f93b2cefb9a1a944f18d02cca0cac2f04f5a982240605f";
        let certificates = directory.path().join(format!("contexts/tls/{digest}/docker"));
        std::fs::create_dir_all(&certificates).unwrap();
        assert_eq!(found().certificates, Some(certificates));
        assert_eq!(endpoint(directory.path(), "gone"), None);
    }

    #[test]
    fn what_is_default_missing_or_the_callers_own_is_none() {
        assert_eq!(host(configuration("default").path(), None, "skep-"), None);
        assert_eq!(host(configuration("gone").path(), None, "skep-"), None);
        assert_eq!(host(configuration("skep-demo-manager1").path(), None, "skep-"), None);
        assert_eq!(host(Path::new("/no/such/directory"), Some("rootless"), "skep-"), None);
    }
}
