//! Connection options of a machine, and the checks of their values.

use std::{
    ffi::OsString,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use crate::GuestError;

/// The engine's socket inside a guest.
pub const GUEST_ENGINE_SOCKET: &str = "/run/docker.sock";

/// Maximum length of a local socket's path, in bytes. A socket address holds 104 bytes (macOS) or
/// 108 (Linux) with its terminator, and `ssh` first binds its control socket under a name that is
/// 17 bytes longer.
pub const MAX_SOCKET_PATH: usize = 86;

/// Connection options of a machine: paths and addresses from the caller.
///
/// `key` and `known_hosts` are existing files; [`Guest`] creates `control` and `engine`, and
/// [`Guest::close_master`] removes them. Both sockets give full access to the machine, so they
/// belong in a directory of mode 0700.
///
/// [`Guest`]: crate::Guest
/// [`Guest::close_master`]: crate::Guest::close_master
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Access {
    /// The machine's name, for messages only.
    pub machine: String,
    /// The machine's address for this host.
    pub host: IpAddr,
    /// The port of its sshd.
    pub port: u16,
    pub user: String,
    /// The private key, mode 0600, without a passphrase. With an empty path, `ssh` uses the user's configuration, keys and
    /// agent instead.
    pub key: PathBuf,
    /// The file with the pinned host key, in the format of
    /// [`known_hosts_line`](crate::known_hosts_line). No other `known_hosts` file is read, and none
    /// is written.
    pub known_hosts: PathBuf,
    /// The control socket of the SSH master; at most [`MAX_SOCKET_PATH`] bytes.
    pub control: PathBuf,
    /// The local end of the machine's engine socket; at most [`MAX_SOCKET_PATH`] bytes.
    pub engine: PathBuf,
    /// Jump hosts in the format of `ssh -J`, if this host cannot reach the machine directly. The
    /// login to them uses the user's own SSH configuration.
    pub jump: Option<String>,
}

impl Access {
    /// The address of the machine's sshd.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.host, self.port)
    }

    /// Returns the path of the control socket with a suffix.
    pub(crate) fn beside_control(&self, suffix: &str) -> PathBuf {
        let mut path = self.control.clone().into_os_string();
        path.push(suffix);
        path.into()
    }
}

/// Whether `ssh` supports the path of a directory. Check this before creating a machine with keys
/// there.
///
/// # Errors
/// [`GuestError::BadPath`] with the reason.
pub fn check_directory(path: &Path) -> Result<(), GuestError> {
    plain_path(path).map(drop)
}

/// Checks a user name. Rejects names that `ssh` or a shell would interpret, such as options (as
/// `valid_ruser` of OpenSSH 9.6).
///
/// # Errors
/// [`GuestError::BadUser`] with the reason.
pub fn check_user(user: &str) -> Result<(), GuestError> {
    let bad = |reason| Err(GuestError::BadUser { user: user.escape_debug().to_string(), reason });
    if user.is_empty() {
        return bad("is empty");
    }
    if user.starts_with('-') {
        return bad("begins with `-`, as an option does");
    }
    if user.ends_with('\\') {
        return bad("ends with a backslash");
    }
    let is_bad = |c: char| c.is_control() || c.is_whitespace() || "'`\"$;&<>|(){}".contains(c);
    if user.contains(is_bad) {
        return bad("contains a character that is invalid in user names");
    }
    Ok(())
}

/// Checks jump hosts: `[USER@]HOST[:PORT]`, several separated by commas.
///
/// # Errors
/// [`GuestError::BadJump`].
pub fn check_jump(jump: &str) -> Result<(), GuestError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "._-@:[]".contains(c);
    let is_host = |host: &str| {
        host.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[') && host.chars().all(plain)
    };
    if jump.split(',').all(is_host) {
        return Ok(());
    }
    Err(GuestError::BadJump { jump: jump.escape_debug().to_string() })
}

/// The arguments for an `ssh` to the last jump host that connects its input and output to `target`,
/// `HOST:PORT`.
pub fn jump_arguments(jump: &str, target: &str) -> Vec<String> {
    let (before, last) = match jump.rsplit_once(',') {
        Some((before, last)) => (Some(before), last),
        None => (None, jump),
    };
    let mut words = vec!["-oBatchMode=yes".to_owned(), "-oConnectTimeout=10".into()];
    words.extend(before.map(|before| format!("-J{before}")));
    words.extend([format!("-W{target}"), "--".into(), format!("ssh://{last}")]);
    words
}

/// The options that name a private key. `-i` reports a missing file, but cannot name one with `%`: `ssh` looks for it as it is
/// written, and reads it with its tokens expanded.
pub(crate) fn key_options(key: &Path) -> Vec<OsString> {
    match key.to_str().filter(|text| text.contains('%')) {
        Some(text) => {
            let text = text.replace('%', "%%").replace('\\', "\\\\").replace('"', "\\\"");
            vec![format!("-oIdentityFile=\"{text}\"").into()]
        }
        None => vec!["-i".into(), key.into()],
    }
}

/// Escapes `%` in a path for `ssh`. Rejects characters that `ssh` expands or unquotes and that
/// cannot be escaped.
pub(crate) fn plain_path(path: &Path) -> Result<String, GuestError> {
    let Some(text) = path.to_str() else {
        return Err(bad_path(path, "is not valid UTF-8"));
    };
    if !path.is_absolute() {
        return Err(bad_path(path, "is not absolute"));
    }
    if text.chars().any(|c| c.is_control() || "\"\\$".contains(c)) {
        return Err(bad_path(path, "contains a character that ssh does not support in paths"));
    }
    Ok(text.replace('%', "%%"))
}

pub(crate) fn bad_path(path: &Path, reason: &'static str) -> GuestError {
    GuestError::BadPath { path: path.to_owned(), reason }
}

/// Earlier name of [`jump_arguments`].
#[doc(hidden)]
#[deprecated(note = "use `jump_arguments`")]
pub use self::jump_arguments as through;

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::login::Login;

    pub(crate) fn access(directory: &str) -> Access {
        let directory = Path::new(directory);
        Access {
            machine: "worker1".into(),
            host: "10.1.2.3".parse().unwrap(),
            port: 22,
            user: "docker".into(),
            key: directory.join("id_ed25519"),
            known_hosts: directory.join("known_hosts"),
            control: directory.join("ctl"),
            engine: directory.join("eng"),
            jump: None,
        }
    }

    fn text(args: Vec<OsString>) -> Vec<String> {
        args.into_iter().map(|arg| arg.into_string().unwrap()).collect()
    }

    #[test]
    fn the_path_of_every_file_survives_expansion_by_ssh() {
        let args = text(Login::from(&access("/s p/50%:x")).master_args(600).unwrap());
        assert!(args.contains(&"-oIdentityFile=\"/s p/50%%:x/id_ed25519\"".to_owned()), "{args:?}");
        assert!(args.contains(&"/s p/50%%\\:x/eng:/run/docker.sock".to_owned()), "{args:?}");
        let hosts = "-oUserKnownHostsFile=\"/s p/50%%:x/known_hosts\"".to_owned();
        assert!(args.contains(&hosts), "{args:?}");
    }

    #[test]
    fn a_path_that_ssh_would_misread_is_refused() {
        for directory in ["relative", "/a\"b", "/a\nb", "/${HOME}", &"/long".repeat(18)] {
            let error = access(directory).interactive(false, &[]).unwrap_err();
            assert!(matches!(error, GuestError::BadPath { .. }), "{directory}: {error}");
        }
    }

    #[test]
    fn a_user_is_never_an_option_nor_a_command() {
        for user in ["root", "docker", "DOM\\user", "user@realm", "a.b-c_d", "me+x"] {
            check_user(user).unwrap();
        }
        let bad =
            ["", "-oProxyCommand=x", "a b", "a\nb", "$(id)", "a;b", "`id`", "a\\", "\u{1b}[0m"];
        for user in bad {
            let access = Access { user: user.into(), ..access("/k") };
            let error = access.interactive(false, &[]).unwrap_err();
            assert!(matches!(error, GuestError::BadUser { .. }), "{user:?}: {error}");
            assert!(Login::from(&access).master_args(1).is_err(), "{user:?}");
            assert!(!error.to_string().contains(char::is_control), "{user:?}: {error}");
        }
    }

    #[test]
    fn a_host_between_is_logged_in_to_as_its_user_does() {
        let through = |jump: &str| {
            let access = Access { jump: Some(jump.into()), ..access("/k") };
            let options = text(Login::from(&access).options()?);
            Ok::<_, GuestError>(options.into_iter().find(|one| one.contains("Proxy")).unwrap())
        };
        assert_eq!(
            through("ann@a:2222,b").unwrap(),
            "-oProxyCommand=ssh '-oBatchMode=yes' '-oConnectTimeout=10' -Jann@a:2222 '-W[%h]:%p' -- ssh://b"
        );
        for jump in ["", "-oProxyCommand=x", "a;b", "a,-x", "a b", "$(x)", "%h"] {
            assert!(matches!(through(jump), Err(GuestError::BadJump { .. })), "{jump}");
        }
    }

    #[test]
    fn options_may_precede_a_command() {
        let words = |terminal, command: &str| {
            let command: Vec<_> = command.split_whitespace().map(OsString::from).collect();
            let argv = text(access("/k").interactive(terminal, &command).unwrap());
            let last = argv.iter().position(|word| word == "-oControlMaster=no").unwrap();
            argv[last + 1..].join(" ")
        };
        assert_eq!(words(true, ""), "-oLogLevel=error -t 10.1.2.3");
        assert_eq!(words(false, "ls -l"), "-T 10.1.2.3 ls -l");
        assert_eq!(words(true, "-L 80:a:80"), "-Snone 10.1.2.3 -L 80:a:80");
        assert_eq!(words(false, "-- ls -l"), "-Snone 10.1.2.3 -- ls -l");
    }
}
