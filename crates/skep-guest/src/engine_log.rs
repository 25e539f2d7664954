//! Reads from an engine's log why the engine has ended.

/// Prints the end of the engine's log: runit's svlogd, a plain file, or systemd's journal. With the variable `since`, in
/// seconds since 1970, it prints no log that has ended earlier.
pub(crate) const ENGINE_LOG: &str = r#"
for log in /var/log/docker/current /var/log/docker.log /var/log/skep/docker.log; do
    [ -s "$log" ] && [ ! -d /run/systemd/system ] || continue
    if [ -z "${since:-}" ] || [ "$(stat -c %Y "$log")" -ge "$since" ]; then tail -n 10 "$log"; fi
    exit
done
if command -v journalctl >/dev/null; then journalctl -q -u docker -n 20 --no-pager --since "@${since:-0}"; fi
"#;

/// The beginnings of an engine's last words, from `cmd/dockerd/daemon.go`. The second one is followed by a path.
const FAILED: &str = "failed to start daemon: ";
const MISCONFIGURED: &str = "unable to configure the Docker daemon with file ";

/// Returns why the last start in a log has failed, if it has.
pub(crate) fn find_failure(log: &str) -> Option<String> {
    let last_start = log.lines().rev().take_while(|line| !line.contains("msg=\"Starting up\""));
    let mut reasons = last_start.filter_map(|line| {
        let after = |words: &str| Some(line.split_once(words)?.1);
        after(FAILED)
            .or_else(|| Some(after(MISCONFIGURED)?.split_once(": ")?.1))
            .or_else(|| after("level=fatal msg="))
            .or_else(|| {
                line.contains("failed to ").then_some(line).filter(|_| !line.contains("level="))
            })
    });
    reasons.next().map(skep_pki::printable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_start_counts() {
        let start = "time=\"2027-01-04T10:00:00Z\" level=info msg=\"Starting up\"\n";
        let warning = "time=x level=warning msg=\"failed to load plugin\"\n";
        let driver =
            "failed to start daemon: error initializing graphdriver: driver not supported\n";
        let journal = "Jan 04 10:00:00 web1 dockerd[7]: unable to configure the Docker daemon with file \
                       /etc/docker/daemon.json: invalid character '}'\n\
                       Jan 04 10:00:00 web1 systemd[1]: Failed to start docker.service.\n";
        assert_eq!(
            find_failure(&[start, warning, driver].concat()).unwrap(),
            "error initializing graphdriver: driver not supported"
        );
        assert_eq!(find_failure(&[driver, journal].concat()).unwrap(), "invalid character '}'");
        assert_eq!(find_failure(&[driver, start, warning].concat()), None);
    }
}
