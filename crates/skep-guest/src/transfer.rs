//! Command lines for programs with their own SSH connections: `scp`, `rsync`, `sshfs`.
//!
//! As with [`Access::interactive`], the caller replaces itself with them, to pass on the terminal,
//! progress and exit status.

use std::ffi::{OsStr, OsString};

use crate::{
    Access, GuestError,
    access::{check_user, plain_path},
    login::{COMMAND_SESSION, Login},
};

/// The source or destination of a copy.
#[derive(Debug, Clone, Copy)]
pub enum End<'a> {
    Here(&'a OsStr),
    There {
        access: &'a Access,
        /// The login user, if not the machine's default.
        user: Option<&'a str>,
        /// The path on the machine; relative paths start in the user's home directory.
        path: &'a str,
    },
}

/// Options of a copy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Copying {
    /// Copies directories recursively.
    pub recursive: bool,
    pub quiet: bool,
}

/// The complete command line of `scp`. Copies between two machines pass through this host, because
/// the machines do not trust each other.
///
/// # Errors
/// [`GuestError::BadPath`].
pub fn scp(from: End<'_>, to: End<'_>, how: Copying) -> Result<Vec<OsString>, GuestError> {
    let mut argv = vec![OsString::from("scp")];
    from.check()?;
    to.check()?;
    let ends = [from, to].map(End::access);
    // Two machines share their options, so only their addresses tell them apart.
    let by_address = ends.iter().all(Option::is_some);
    match ends {
        [Some(one), None] | [None, Some(one)] => {
            argv.extend(scp_options(Login::from(one).options()?));
        }
        [Some(one), Some(other)] => {
            argv.push("-3".into());
            argv.extend(two_host_options(one, other)?);
        }
        [None, None] => {}
    }
    argv.extend(how.recursive.then(|| "-r".into()));
    argv.extend(how.quiet.then(|| "-q".into()));
    argv.push("--".into());
    argv.push(from.of_scp(by_address));
    argv.push(to.of_scp(by_address));
    Ok(argv)
}

/// As [`scp`], through the running masters of the machines, whose sockets are in one directory. `scp` passes the same
/// options to both ends, so each machine is named after its socket. Without `uses_sftp`, it speaks its original protocol.
///
/// # Errors
/// [`GuestError::BadPath`].
#[doc(hidden)]
pub fn scp_through_masters(
    ends: [End<'_>; 2],
    how: Copying,
    uses_sftp: bool,
) -> Result<Vec<OsString>, GuestError> {
    let [from, to] = ends;
    let mut argv = match ends.map(End::access) {
        [Some(one), Some(_)] => {
            let directory = plain_path(one.control.parent().unwrap_or(&one.control))?;
            let control = format!("-oControlPath=\"{directory}/%n\"");
            let mut argv = Vec::from(
                ["scp", "-3", "-F", "none", "-oProxyCommand=false", &control].map(OsString::from),
            );
            argv.extend(how.recursive.then(|| "-r".into()));
            argv.extend(how.quiet.then(|| "-q".into()));
            for end in ends {
                if let End::There { access, path, .. } = end {
                    let socket = access.control.file_name().unwrap_or_default().to_string_lossy();
                    argv.push(format!("scp://{socket}/{}", percent_encode(path)).into());
                }
            }
            argv
        }
        _ => scp(from, to, how)?,
    };
    if !uses_sftp {
        argv.insert(1, "-O".into());
    }
    Ok(argv)
}

/// The command line of `rsync`, which only sends differences; `None` between two machines, which
/// `rsync` does not support.
///
/// # Errors
/// [`GuestError::BadPath`].
pub fn rsync(
    from: End<'_>,
    to: End<'_>,
    how: Copying,
) -> Result<Option<Vec<OsString>>, GuestError> {
    let mut argv = vec![OsString::from("rsync")];
    from.check()?;
    to.check()?;
    match [from, to].map(End::access) {
        [Some(_), Some(_)] => return Ok(None),
        [None, None] => {}
        [Some(one), None] | [None, Some(one)] => {
            let mut ssh = OsString::from("ssh");
            for word in Login::from(one).options()? {
                ssh.push(" ");
                ssh.push(quote_for_rsync(&word));
            }
            argv.extend(["-e".into(), ssh]);
        }
    }
    argv.push(if how.quiet { "-q" } else { "--progress" }.into());
    argv.extend(how.recursive.then(|| "-r".into()));
    argv.push("-t".into());
    argv.push("--".into());
    argv.push(from.of_rsync());
    argv.push(to.of_rsync());
    Ok(Some(argv))
}

/// The command line of `sshfs`, which mounts a machine's directory at `mountpoint`.
///
/// # Errors
/// [`GuestError::BadPath`], also for a path with characters that are special in `sshfs`.
pub fn sshfs(
    access: &Access,
    user: Option<&str>,
    path: &str,
    mountpoint: &OsStr,
) -> Result<Vec<OsString>, GuestError> {
    End::There { access, user, path }.check()?;
    let mut command = OsString::from("ssh_command=ssh");
    for word in Login::from(access).options()?.into_iter().filter(|word| word != COMMAND_SESSION) {
        let text = word.to_string_lossy();
        if text.contains([' ', ',', '\'']) {
            return Err(GuestError::BadPath {
                path: word.into(),
                reason: "contains a character that sshfs does not support in paths",
            });
        }
        // `ssh` only needs quotes around a path that contains spaces.
        command.push(" ");
        command.push(text.replace('"', ""));
    }
    let host = user_at_host(access, user);
    Ok(vec![
        "sshfs".into(),
        "-o".into(),
        command,
        format!("{host}:{path}").into(),
        plain(mountpoint),
    ])
}

impl<'a> End<'a> {
    fn access(self) -> Option<&'a Access> {
        match self {
            End::Here(_) => None,
            End::There { access, .. } => Some(access),
        }
    }

    /// Whether the path contains no characters that the program interprets.
    fn check(self) -> Result<(), GuestError> {
        match self {
            End::There { user: Some(user), .. } => check_user(user),
            _ => Ok(()),
        }
    }

    /// As a URI, which can contain a port.
    fn of_scp(self, by_address: bool) -> OsString {
        match self {
            End::Here(path) => local_path(path),
            End::There { access, user, path } => {
                let user = user.unwrap_or(&access.user);
                let place = match by_address {
                    true => access.address().to_string(),
                    false => format!("{}:{}", Login::from(access).url_host(), access.port),
                };
                format!("scp://{user}@{place}/{}", percent_encode(path)).into()
            }
        }
    }

    fn of_rsync(self) -> OsString {
        match self {
            End::Here(path) => local_path(path),
            End::There { access, user, path } => {
                // Older versions pass the path to the remote shell unquoted.
                let dot = if path.starts_with('-') { "./" } else { "" };
                format!("{}:{dot}{path}", user_at_host(access, user)).into()
            }
        }
    }
}

/// The user and the host. IPv6 addresses are in brackets.
fn user_at_host(access: &Access, user: Option<&str>) -> String {
    let user = user.unwrap_or(&access.user);
    format!("{user}@{}", Login::from(access).url_host())
}

/// A path that cannot look like an option.
pub fn plain(path: &OsStr) -> OsString {
    let mut plain = OsString::new();
    if path.as_encoded_bytes().starts_with(b"-") {
        plain.push("./");
    }
    plain.push(path);
    plain
}

/// A local path that cannot look like `HOST:PATH`.
fn local_path(path: &OsStr) -> OsString {
    let text = path.to_string_lossy();
    let colon = text.find(':').unwrap_or(text.len());
    if colon < text.find('/').unwrap_or(text.len()) {
        let mut plain = OsString::from("./");
        plain.push(path);
        return plain;
    }
    path.to_owned()
}

/// A path in a URI.
fn percent_encode(path: &str) -> String {
    let mut text = String::new();
    for byte in path.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'/' | b'.' | b'-' | b'_' | b'~' => {
                text.push(char::from(byte));
            }
            other => text.push_str(&format!("%{other:02X}")),
        }
    }
    text
}

/// Quotes a word of the command for `rsync`, which splits it at spaces. Quotes are escaped by
/// doubling them.
fn quote_for_rsync(word: &OsStr) -> String {
    let text = word.to_string_lossy();
    if text.contains([' ', '"', '\'']) {
        format!("'{}'", text.replace('\'', "''"))
    } else {
        text.into_owned()
    }
}

/// The `ssh` options for `scp`. The destination is in the URI, and the control socket is set with
/// `-o`.
fn scp_options(options: Vec<OsString>) -> Vec<OsString> {
    let mut words = options.into_iter();
    let mut argv = Vec::new();
    while let Some(word) = words.next() {
        match word.to_str() {
            Some("-p" | "-l") => drop(words.next()),
            Some(COMMAND_SESSION) => {}
            Some("-S") => {
                let mut option = OsString::from("-oControlPath=\"");
                option.push(words.next().unwrap_or_default());
                option.push("\"");
                argv.push(option);
            }
            _ => argv.push(word),
        }
    }
    argv
}

/// The options for two machines at once: both private keys, both pinned host keys, and no master.
fn two_host_options(one: &Access, other: &Access) -> Result<Vec<OsString>, GuestError> {
    let other = Login::from(other);
    let mut argv = Vec::new();
    for word in scp_options(Login::from(one).options()?) {
        let text = word.to_string_lossy().into_owned();
        // These would also lead the second connection to the first machine.
        if text.starts_with("-oHostName=") || text.starts_with("-oHostKeyAlias=") {
            continue;
        }
        if text.starts_with("-oControlPath=") {
            argv.push("-oControlPath=none".into());
        } else if let Some(file) = text.strip_prefix("-oUserKnownHostsFile=") {
            let second = other.pinned()?;
            argv.push(format!("-oUserKnownHostsFile={file} \"{second}\"").into());
        } else {
            argv.push(word);
        }
    }
    argv.extend(other.identity()?);
    Ok(argv)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::tests::access;

    fn there<'a>(access: &'a Access, path: &'a str) -> End<'a> {
        End::There { access, user: None, path }
    }

    fn text(argv: Vec<OsString>) -> Vec<String> {
        argv.into_iter().map(|word| word.into_string().unwrap()).collect()
    }

    const QUIET: Copying = Copying { recursive: true, quiet: true };

    #[test]
    fn hosts_with_aliases_get_no_option_that_breaks_or_misleads_a_copy() {
        let directory = tempfile::tempdir().unwrap();
        let host = |name: &str, last: u8| {
            let known_hosts = directory.path().join(name);
            let access = Access { host: [192, 0, 2, last].into(), known_hosts, ..access("/k") };
            let hostname = Some(access.host.to_string());
            let route = crate::Route { hostname, ..crate::Route::new(name) };
            std::fs::write(access.route_file(), route.to_json()).unwrap();
            access
        };
        let hosts = [host("web1", 1), host("web2", 2)];
        let [from, to] =
            hosts.each_ref().map(|access| End::There { access, user: None, path: "a" });
        let between = format!("{:?}", scp(from, to, Copying::default()).unwrap());
        assert!(between.contains("@192.0.2.2:22/a") && !between.contains("-oHost"), "{between}");
        for argv in [
            scp(from, End::Here("a".as_ref()), Copying::default()),
            sshfs(&hosts[0], None, "a", "b".as_ref()),
            hosts[0].interactive(false, &["-N".into()]),
        ] {
            assert!(!format!("{:?}", argv.unwrap()).contains("SessionType"));
        }
    }

    #[test]
    fn scp_is_told_the_way_in_the_uri_and_everything_else_in_options() {
        let access = access("/s p");
        let argv = text(
            scp(there(&access, "/etc/a b%"), End::Here(OsStr::new("-x")), Copying::default())
                .unwrap(),
        );
        assert_eq!(argv[0], "scp");
        let tail = &argv[argv.len() - 3..];
        assert_eq!(tail, ["--", "scp://docker@10.1.2.3:22//etc/a%20b%25", "-x"]);
        assert!(argv.contains(&"-oControlPath=\"/s p/ctl\"".to_owned()), "{argv:?}");
        assert!(argv.contains(&"-oBatchMode=yes".to_owned()), "{argv:?}");
        assert!(!argv.iter().any(|word| ["-S", "-l", "-p", "-3"].contains(&word.as_str())));
    }

    #[test]
    fn between_two_machines_both_keys_and_both_pins_count() {
        let (one, other) = (access("/one"), Access { port: 2200, ..access("/other") });
        let argv = text(scp(there(&one, "a"), there(&other, "b"), QUIET).unwrap());
        assert_eq!(
            argv[argv.len() - 5..],
            ["-r", "-q", "--", "scp://docker@10.1.2.3:22/a", "scp://docker@10.1.2.3:2200/b"]
        );
        let pins = r#"-oUserKnownHostsFile="/one/known_hosts" "/other/known_hosts""#.to_owned();
        assert!(argv.contains(&pins), "{argv:?}");
        for word in ["-3", "/one/id_ed25519", "/other/id_ed25519", "-oControlPath=none"] {
            assert!(argv.contains(&word.to_owned()), "{word}: {argv:?}");
        }
    }

    #[test]
    fn a_path_with_a_colon_stays_here() {
        let argv =
            text(scp(End::Here(OsStr::new("a:b")), End::Here(OsStr::new("/c:d")), QUIET).unwrap());
        assert_eq!(argv, ["scp", "-r", "-q", "--", "./a:b", "/c:d"]);
    }

    #[test]
    fn neither_a_user_nor_a_path_is_an_option() {
        let access = access("/k");
        let user = Some("-oProxyCommand=x");
        let bad = End::There { access: &access, user, path: "x" };
        let here = End::Here(OsStr::new("-x"));
        assert!(scp(bad, here, QUIET).is_err() && scp(here, bad, QUIET).is_err());
        assert!(rsync(bad, here, QUIET).is_err());
        assert!(sshfs(&access, user, "/x", OsStr::new("/mnt")).is_err());
        let argv = text(rsync(here, there(&access, "-x"), QUIET).unwrap().unwrap());
        assert_eq!(argv[argv.len() - 3..], ["--", "-x", "docker@10.1.2.3:./-x"]);
        let argv = text(sshfs(&access, None, "/x", OsStr::new("-omodules=x")).unwrap());
        assert_eq!(argv[argv.len() - 1], "./-omodules=x");
    }

    #[test]
    fn rsync_starts_ssh_with_the_same_options() {
        let access = access("/s p");
        let argv = rsync(End::Here(OsStr::new("x")), there(&access, "y"), QUIET).unwrap().unwrap();
        let argv = text(argv);
        assert!(argv[2].starts_with("ssh -F none -i '/s p/id_ed25519' -S '/s p/ctl' -p 22 "));
        assert_eq!(argv[3..], ["-q", "-r", "-t", "--", "x", "docker@10.1.2.3:y"]);
        let between = rsync(there(&access, "x"), there(&access, "y"), QUIET).unwrap();
        assert!(between.is_none());
    }

    #[test]
    fn sshfs_starts_ssh_with_the_same_options() {
        let argv = text(sshfs(&access("/k"), Some("root"), "/x", OsStr::new("/mnt")).unwrap());
        assert!(argv[2].starts_with("ssh_command=ssh -F none -i /k/id_ed25519 "), "{argv:?}");
        assert_eq!(argv[3..], ["root@10.1.2.3:/x", "/mnt"]);
        let error = sshfs(&access("/a b"), None, "/x", OsStr::new("/mnt")).unwrap_err();
        assert!(error.to_string().contains("sshfs"), "{error}");
    }
}
