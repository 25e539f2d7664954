//! Checks this host's `ssh` before machines are created that it could not log in to.

use skep_model::Check;
use skep_process::Program;
use tokio_util::sync::CancellationToken;

/// The first release that accepts `^` in lists of algorithms, which each login uses.
const OLDEST: (u32, u32) = (8, 1);

/// Returns a failed check if `ssh` is too old.
pub(crate) async fn check_ssh(cancel: &CancellationToken) -> Option<Check> {
    // The check of required programs reports a missing `ssh`.
    let (_, output) = Program::new("ssh").arg("-V").run_any(cancel).await.ok()?;
    check_version(&String::from_utf8_lossy(&output.stderr))
}

/// The same for the output of `ssh -V`: `OpenSSH_8.0p1, OpenSSL 1.1.1k`.
fn check_version(text: &str) -> Option<Check> {
    let mut numbers = text.strip_prefix("OpenSSH_")?.split(|c: char| !c.is_ascii_digit());
    let (major, minor) = (numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?);
    let found = format!("{major}.{minor} is too old");
    ((major, minor) < OLDEST).then(|| Check::fail("OpenSSH", found, "install OpenSSH 8.5 or newer"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_old_release_is_refused() {
        assert_eq!(check_version("OpenSSH_8.0p1, OpenSSL 1.1.1k").unwrap().found, "8.0 is too old");
        for text in ["OpenSSH_8.2p1 Ubuntu-4", "OpenSSH_10.0p2", "Dropbear v2022.83", ""] {
            assert_eq!(check_version(text), None, "{text}");
        }
    }
}
