//! Reads registry credentials from docker's configuration.
//!
//! The variable `DOCKER_AUTH_CONFIG` takes precedence, as in docker since 28.3. It contains `auths`
//! as below, with `auth` only. Source: docker/cli, `cli/config`: `auths` in `config.json` contains,
//! for each registry, `auth` (base64 of `user:password`) or `identitytoken`. `credHelpers` names
//! the credential helper for one registry, `credsStore` the one for all others. A helper
//! (docker/docker-credential-helpers) is run as `docker-credential-NAME get`, with the registry on
//! its standard input. Engines expect an `AuthConfig` as JSON in URL-safe base64.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose};
use secrecy::SecretString;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

/// Docker Hub's name in the configuration.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// The user name with which a helper returns an identity token instead of a password.
const TOKEN: &str = "<token>";

/// A helper's output, with exit code 1, if it has no credentials for a registry.
const NOTHING: &str = "credentials not found";

/// The variable that takes precedence over the configuration.
const VARIABLE: &str = "DOCKER_AUTH_CONFIG";

const NO_JSON: &str = "it is not JSON";
const NO_AUTH: &str = "an `auth` value is not base64 of user:password";

/// Why the credentials cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum AuthError {
    #[error("{path} is not a valid docker configuration: {reason}")]
    Damaged {
        path: String,
        /// The error, without the file's content.
        reason: &'static str,
    },
    /// The credential helper failed.
    #[error("cannot get the credentials for {registry} from docker-credential-{helper}")]
    Helper {
        registry: String,
        /// The helper's name without the prefix `docker-credential-`.
        helper: String,
        #[source]
        source: HelperError,
    },
}

/// The problem with a credential helper.
#[derive(Debug, thiserror::Error)]
pub enum HelperError {
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error("it says: {0}")]
    Refused(String),
    #[error("its output is not valid")]
    Unknown,
}

/// The credentials for `registry` (a host: `docker.io`, `localhost:5000`), in the format for an
/// engine, from the configuration in `directory`. Without credentials, an empty `AuthConfig`, as
/// docker sends it.
///
/// # Errors
/// See [`AuthError`]. Errors contain no secrets.
pub async fn read(
    directory: Option<&Path>,
    registry: &str,
    cancel: &CancellationToken,
) -> Result<SecretString, AuthError> {
    read_with(None, directory, registry, cancel).await
}

/// As [`read`], with the value of `DOCKER_AUTH_CONFIG`.
///
/// # Errors
/// As [`read`].
pub async fn read_with(
    variable: Option<&str>,
    directory: Option<&Path>,
    registry: &str,
    cancel: &CancellationToken,
) -> Result<SecretString, AuthError> {
    let auth = find_auth_config(variable, directory, registry, cancel).await?;
    Ok(general_purpose::URL_SAFE.encode(auth.to_string()).into())
}

/// The user and password for `registry`, as found by [`read`], for clients other than an engine; `None` without
/// credentials, or with a token.
///
/// # Errors
/// As [`read`].
pub async fn login(
    directory: Option<&Path>,
    registry: &str,
    cancel: &CancellationToken,
) -> Result<Option<(String, SecretString)>, AuthError> {
    login_with(None, directory, registry, cancel).await
}

/// As [`login`], with the value of `DOCKER_AUTH_CONFIG`.
///
/// # Errors
/// As [`read`].
pub async fn login_with(
    variable: Option<&str>,
    directory: Option<&Path>,
    registry: &str,
    cancel: &CancellationToken,
) -> Result<Option<(String, SecretString)>, AuthError> {
    let auth = find_auth_config(variable, directory, registry, cancel).await?;
    let text = |name: &str| auth[name].as_str().map(str::to_owned);
    Ok(text("username").zip(text("password").map(Into::into)))
}

/// An `AuthConfig`.
async fn find_auth_config(
    variable: Option<&str>,
    directory: Option<&Path>,
    registry: &str,
    cancel: &CancellationToken,
) -> Result<Value, AuthError> {
    let key = if registry == "docker.io" { DOCKER_HUB } else { registry };
    if let Some(text) = variable.filter(|text| !text.is_empty()) {
        let damaged = |reason| AuthError::Damaged { path: VARIABLE.into(), reason };
        let config: Value = serde_json::from_str(text).map_err(|_| damaged(NO_JSON))?;
        if let Some(entry) = find_entry(&config["auths"], key) {
            let both = entry["auth"].as_str().and_then(decode_auth);
            let (user, password) = both.ok_or_else(|| damaged(NO_AUTH))?;
            return Ok(json!({"username": user, "password": password, "serveraddress": key}));
        }
    }
    let file = directory.map(|directory| directory.join("config.json"));
    let text = file.as_ref().and_then(|file| skep_read::bytes(file, skep_read::limit::RECORD).ok());
    let damaged = |reason| AuthError::Damaged {
        path: file.as_ref().map(|file| file.display().to_string()).unwrap_or_default(),
        reason,
    };
    let config: Value = match text {
        None => Value::Null,
        Some(text) => {
            serde_json::from_slice(&skep_read::plain(text)).map_err(|_| damaged(NO_JSON))?
        }
    };
    let helpers = [&config["credHelpers"][key], &config["credsStore"]];
    let helper = helpers.into_iter().filter_map(Value::as_str).find(|name| !name.is_empty());
    let mut auth = json!({});
    if let Some(helper) = helper {
        let asked = query_helper(helper, key, cancel).await;
        let failed =
            |source| AuthError::Helper { registry: registry.into(), helper: helper.into(), source };
        match asked.map_err(failed)? {
            Some(held) if held.username == TOKEN => auth["identitytoken"] = held.secret.into(),
            Some(held) => {
                auth["username"] = held.username.into();
                auth["password"] = held.secret.into();
            }
            None => return Ok(auth),
        }
        auth["serveraddress"] = key.into();
    } else if let Some(entry) = find_entry(&config["auths"], key) {
        if let Some(token) = entry["identitytoken"].as_str() {
            auth["identitytoken"] = token.into();
        }
        if let Some(both) = entry["auth"].as_str().filter(|both| !both.is_empty()) {
            let (user, password) = decode_auth(both).ok_or_else(|| damaged(NO_AUTH))?;
            auth["username"] = user.into();
            auth["password"] = password.into();
        }
        auth["serveraddress"] = key.into();
    }
    Ok(auth)
}

/// A helper's credentials for a registry.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperCredentials {
    username: String,
    secret: String,
}

async fn query_helper(
    helper: &str,
    registry: &str,
    cancel: &CancellationToken,
) -> Result<Option<HelperCredentials>, HelperError> {
    // The name becomes part of a program's name.
    if helper.contains('/') {
        return Err(HelperError::Refused("a name with a slash is none of a helper".into()));
    }
    let program = Program::new(format!("docker-credential-{helper}")).arg("get").stdin(registry);
    let (status, output) = program.run_any(cancel).await?;
    if status.success() {
        let held = serde_json::from_slice(&output.stdout);
        return held.map(Some).map_err(|_| HelperError::Unknown);
    }
    // Helpers print errors on standard output.
    let said = output.text();
    match said.lines().next() {
        Some(line) if line.starts_with(NOTHING) => Ok(None),
        Some(line) if !line.contains('{') => Err(HelperError::Refused(line.into())),
        _ => Err(HelperError::Unknown),
    }
}

/// The entry of a registry, found by its name or by a URL with this host.
fn find_entry<'a>(auths: &'a Value, key: &str) -> Option<&'a Value> {
    let auths = auths.as_object()?;
    auths.get(key).or_else(|| {
        let wanted = registry_host(key);
        auths.iter().find(|(name, _)| registry_host(name) == wanted).map(|(_, entry)| entry)
    })
}

fn registry_host(address: &str) -> &str {
    let bare = address.split_once("://").map_or(address, |(_, rest)| rest);
    bare.split('/').next().unwrap_or(bare)
}

fn decode_auth(auth: &str) -> Option<(String, String)> {
    let text = String::from_utf8(general_purpose::STANDARD.decode(auth).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    // Old versions of docker pad the text with zeros.
    Some((user.into(), password.trim_end_matches('\0').into()))
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret as _;

    use super::*;

    async fn told(config: &str, registry: &str) -> Result<Value, AuthError> {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("config.json"), config).unwrap();
        let auth = read(Some(directory.path()), registry, &CancellationToken::new()).await?;
        let json = general_purpose::URL_SAFE.decode(auth.expose_secret()).unwrap();
        Ok(serde_json::from_slice(&json).unwrap())
    }

    #[tokio::test]
    async fn credentials_are_those_of_the_images_registry() {
        let config = r#"{"auths": {"https://index.docker.io/v1/": {"auth": "YmVlOmhvbmV5"},
            "http://localhost:5000/v2/": {"auth": "cXVlZW46YToy"}, "quay.io": {"identitytoken": "t"}}}"#;
        assert_eq!(
            told(config, "docker.io").await.unwrap(),
            json!({"username": "bee", "password": "honey", "serveraddress": DOCKER_HUB})
        );
        assert_eq!(told(config, "localhost:5000").await.unwrap()["password"], "a:2");
        assert_eq!(told(config, "quay.io").await.unwrap()["identitytoken"], "t");
        assert_eq!(told(config, "ghcr.io").await.unwrap(), json!({}));
        let nothing = read(None, "ghcr.io", &CancellationToken::new()).await.unwrap();
        assert_eq!(nothing.expose_secret(), "e30=");
    }

    #[tokio::test]
    async fn the_variable_comes_before_the_configuration() {
        let directory = tempfile::tempdir().unwrap();
        let config = r#"{"auths": {"quay.io": {"auth": "YmVlOmhvbmV5"}, "ghcr.io": {"auth": "YmVlOmhvbmV5"}}}"#;
        std::fs::write(directory.path().join("config.json"), config).unwrap();
        let told = async |variable: &str, registry: &str| {
            let cancel = CancellationToken::new();
            let login = login_with(Some(variable), Some(directory.path()), registry, &cancel);
            login.await.map(|login| login.unwrap().0)
        };
        let variable = r#"{"auths": {"https://quay.io/v2/": {"auth": "cXVlZW46YToy"}}}"#;
        assert_eq!(told(variable, "quay.io").await.unwrap(), "queen");
        assert_eq!(told(variable, "ghcr.io").await.unwrap(), "bee");
        assert_eq!(told("", "quay.io").await.unwrap(), "bee");
        let damaged = told("secret", "quay.io").await.unwrap_err().to_string();
        assert!(damaged.starts_with("DOCKER_AUTH_CONFIG is not"), "{damaged}");
    }

    #[tokio::test]
    async fn errors_contain_no_credentials() {
        let absent = told(r#"{"credHelpers": {"ghcr.io": "absent"}}"#, "ghcr.io").await;
        assert!(absent.unwrap_err().to_string().contains("docker-credential-absent"));
        let damaged =
            told(r#"{"auths": {"ghcr.io": {"auth": "secret!"}}}"#, "ghcr.io").await.unwrap_err();
        assert!(!damaged.to_string().contains("secret!"), "{damaged}");
        assert!(matches!(told("{", "ghcr.io").await, Err(AuthError::Damaged { .. })));
    }
}
