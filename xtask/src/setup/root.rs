//! Runs commands as root.

use std::{fs, os::unix::fs::MetadataExt as _, time::Duration};

use anyhow::{Context as _, Result, bail};

use crate::run::{Work, find_program};

/// Time limit for installing many packages over a slow connection.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Variables that select a proxy. sudo removes them from the environment.
const PROXY: [&str; 6] =
    ["http_proxy", "https_proxy", "no_proxy", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"];

/// Whether this process runs as root.
pub(super) fn is_root() -> Result<bool> {
    let own = fs::metadata("/proc/self").context("cannot read /proc/self")?;
    Ok(own.uid() == 0)
}

/// Runs a command as root, through sudo if necessary. Its output is only shown if it fails.
pub(super) async fn as_root(work: &Work, command: &[&str]) -> Result<()> {
    let line = command.join(" ");
    let proxy = keep_proxy(|name| std::env::var_os(name).is_some());
    let mut words = command.to_vec();
    if !is_root()? {
        if find_program("sudo").is_none() {
            bail!("root privileges required, but sudo not found\n  fix: run as root: {line}");
        }
        let sudo = std::iter::once("sudo").chain(proxy.as_deref());
        words = sudo.chain(command.iter().copied()).collect();
        // The user must know what the password is for. sudo asks for it on the terminal itself.
        println!("   $ {}", words.join(" "));
    }
    fs::create_dir_all(work.target()).context("cannot create the target directory")?;
    let log = work.target().join(format!("setup-{}.log", std::process::id())).display().to_string();
    let redirected = ["-c", r#"exec "$@" >"$0" 2>&1"#, &log].into_iter().chain(words);
    let status = work.watched("sh", redirected, INSTALL_TIMEOUT).await;
    let output = String::from_utf8_lossy(&fs::read(&log).unwrap_or_default()).into_owned();
    let _ = fs::remove_file(&log);
    let status = status.with_context(|| format!("`{line}` has printed:\n{output}"))?;
    if !status.success() {
        bail!("`{line}` ended with {status}:\n{output}");
    }
    Ok(())
}

/// sudo's option that keeps the proxy, if one is set. Its URL can contain a password, so only names
/// are on the command line.
fn keep_proxy(is_set: impl Fn(&str) -> bool) -> Option<String> {
    let names = PROXY.into_iter().filter(|name| is_set(name)).collect::<Vec<_>>();
    (!names.is_empty()).then(|| format!("--preserve-env={}", names.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sudo_keeps_the_proxy() {
        let kept = keep_proxy(|name| name.ends_with("_proxy"));
        assert_eq!(kept.unwrap(), "--preserve-env=http_proxy,https_proxy,no_proxy");
        assert_eq!(keep_proxy(|_| false), None);
    }
}
