//! Connection options of a machine, and the options for `ssh`.

use std::{
    ffi::OsString,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use skep_context::scaled;

use crate::{GuestError, Route, command::quote};

/// Timeout for a connection and the SSH banner.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between checks whether a machine responds. A connection ends after three without a response.
const ALIVE_INTERVAL: Duration = Duration::from_secs(3);

/// The engine's socket inside a guest.
pub const GUEST_ENGINE_SOCKET: &str = "/run/docker.sock";

/// Maximum length of a local socket's path, in bytes. A socket address holds 104 bytes (macOS) or
/// 108 (Linux) with its terminator, and `ssh` first binds its control socket under a name that is
/// 17 bytes longer.
pub const MAX_SOCKET_PATH: usize = 86;

/// Overrides the settings of a user's configuration that only suit interactive logins.
pub(crate) const UNATTENDED: [&str; 11] = [
    // Older releases lack some of skep's options. A list of them would replace the user's own list.
    "-oIgnoreUnknown=*",
    "-oPermitLocalCommand=no",
    "-oRemoteCommand=none",
    "-oRequestTTY=auto",
    COMMAND_SESSION,
    "-oStdinNull=no",
    "-oForkAfterAuthentication=no",
    "-oForwardAgent=no",
    "-oForwardX11=no",
    "-oTunnel=no",
    "-oLogLevel=info",
];

/// `ssh` refuses `-N` and `-s` after this option.
pub(crate) const COMMAND_SESSION: &str = "-oSessionType=default";

/// Disables the other ways in which a user's configuration can trust a host key.
const ONLY_THE_PIN: [&str; 3] =
    ["-oKnownHostsCommand=none", "-oVerifyHostKeyDNS=no", "-oNoHostAuthenticationForLocalhost=no"];

/// Drops the forwardings of the configuration, and also those of the command line.
const NO_FORWARDINGS: &str = "-oClearAllForwardings=yes";

/// The hybrid key exchange, the default of OpenSSH 9.0 to 9.8, takes twice as long as the rest of a login.
pub(crate) const FAST_KEY_EXCHANGE: &str = "curve25519-sha256";

/// A master transfers images. OpenSSH's default cipher takes twice as long on a processor with AES instructions (100 MB
/// into a container: 0.19 s instead of 0.09 s), and also longer into an emulated machine.
pub(crate) const FAST_CIPHER: &str = "aes128-gcm@openssh.com";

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

    /// Returns the machine as the user's own `ssh` knows it, for `DOCKER_HOST`: `ssh://ann@web1`, or
    /// `ssh://root@192.0.2.1:2222` for a host without an alias.
    #[doc(hidden)]
    pub fn ssh_url(&self) -> String {
        let port = if self.port == 22 { String::new() } else { format!(":{}", self.port) };
        format!("ssh://{}@{}{port}", self.user, self.url_host())
    }

    /// Returns the alias, or else the address. An IPv6 address is in brackets.
    pub(crate) fn url_host(&self) -> String {
        match (self.route(), self.host) {
            (Some(route), _) => route.alias,
            (None, IpAddr::V4(host)) => host.to_string(),
            (None, IpAddr::V6(host)) => format!("[{host}]"),
        }
    }

    /// Returns the host's entry in the user's SSH configuration, if its logins use one.
    #[doc(hidden)]
    pub fn route(&self) -> Option<Route> {
        Route::read(&self.route_file())
    }

    /// Returns the file of the [route](Self::route), which is beside the pinned key.
    #[doc(hidden)]
    pub fn route_file(&self) -> PathBuf {
        self.known_hosts.with_extension("route")
    }

    /// The `ssh` command line of an interactive login, or of a command. The caller replaces itself
    /// with it. Uses the running master, or connects directly without one.
    ///
    /// `terminal` requests a terminal in the machine; without `command` the login shell starts. As
    /// with `ssh`, the words of `command` are joined with spaces and parsed by that shell.
    ///
    /// Options of `ssh` may precede the command (`-L 8080:localhost:8080`), up to the word `--`.
    /// With options, `ssh` opens a connection of its own, and decides about the terminal.
    ///
    /// # Errors
    /// [`GuestError::BadPath`].
    pub fn interactive(
        &self,
        terminal: bool,
        command: &[OsString],
    ) -> Result<Vec<OsString>, GuestError> {
        let mut argv = vec![OsString::from("ssh")];
        argv.extend(self.options()?);
        argv.push("-oControlMaster=no".into());
        let has_options =
            command.first().is_some_and(|word| word.as_encoded_bytes().starts_with(b"-"));
        if has_options {
            argv.retain(|word| word != NO_FORWARDINGS && word != COMMAND_SESSION);
        }
        if terminal && !has_options {
            argv.retain(|word| word != "-oLogLevel=info");
            // Otherwise each shell ends with "Shared connection to … closed."
            argv.push("-oLogLevel=error".into());
        }
        argv.push(match (has_options, terminal) {
            // The master would keep a forwarded port open after the login.
            (true, _) => "-Snone".into(),
            (false, true) => "-t".into(),
            (false, false) => "-T".into(),
        });
        // Not after `--`, which also ends the options behind the host.
        argv.push(self.ssh_host().into());
        argv.extend_from_slice(command);
        Ok(argv)
    }

    /// The arguments for a master that moves to the background after the login.
    pub(crate) fn master_args(&self, persist_seconds: u64) -> Result<Vec<OsString>, GuestError> {
        let mut args = self.options()?;
        args.retain(|word| word != COMMAND_SESSION);
        // With `-f`, `ssh` leaves its session, its process group and our pipes only after the
        // login. Until then it is a normal child process, whose error can be read.
        args.extend(["-f", "-N", "-T"].map(OsString::from));
        args.push("-oControlMaster=yes".into());
        args.push(format!("-oControlPersist={persist_seconds}").into());
        args.push("-oExitOnForwardFailure=yes".into());
        args.push("-oStreamLocalBindUnlink=yes".into());
        args.push("-oStreamLocalBindMask=0177".into());
        if self.route().is_none() {
            args.push(format!("-oKexAlgorithms=^{FAST_KEY_EXCHANGE}").into());
            args.push(format!("-oCiphers=^{FAST_CIPHER}").into());
        }
        if self.forwards_engine() && !self.reads_configuration() {
            args.push("-L".into());
            let local = plain_path(&self.engine)?.replace(':', "\\:");
            args.push(format!("{local}:{GUEST_ENGINE_SOCKET}").into());
        }
        args.extend(self.destination());
        Ok(args)
    }

    /// The options for the private key; none for the user's own keys.
    pub(crate) fn identity(&self) -> Result<Vec<OsString>, GuestError> {
        if self.has_own_keys() {
            return Ok(Vec::new());
        }
        plain_path(&self.key).map(|_| key_options(&self.key))
    }

    /// Returns whether the login leaves the choice of a key to the user's configuration and agent.
    fn has_own_keys(&self) -> bool {
        self.key.as_os_str().is_empty()
            || self.has_two_identities() && self.own_keys_mark().exists()
    }

    /// Returns whether the user's own keys are an alternative to [`Access::key`].
    pub(crate) fn has_two_identities(&self) -> bool {
        !self.key.as_os_str().is_empty() && self.route().is_some()
    }

    /// Returns the file that exists if the host has rejected [`Access::key`].
    pub(crate) fn own_keys_mark(&self) -> PathBuf {
        self.beside_control(".own")
    }

    /// Returns the path of the control socket with a suffix.
    pub(crate) fn beside_control(&self, suffix: &str) -> PathBuf {
        let mut path = self.control.clone().into_os_string();
        path.push(suffix);
        path.into()
    }

    /// Returns the options of another master to the same machine, which does not forward the engine's socket.
    pub(crate) fn with_other_master(&self, suffix: &str) -> Self {
        let key = if self.has_own_keys() { PathBuf::new() } else { self.key.clone() };
        Self { key, control: self.beside_control(suffix), engine: PathBuf::new(), ..self.clone() }
    }

    /// Returns the options of a [visit](crate::Guest::visit), whose pin is beside its socket.
    pub(crate) fn for_visit(&self) -> Self {
        Self {
            key: self.key.clone(),
            known_hosts: self.beside_control("+.pin"),
            ..self.with_other_master("+")
        }
    }

    /// Gives this host's route to a login whose pin is in another place.
    pub(crate) fn copy_route(&self, other: &Self) -> Result<(), GuestError> {
        let path = other.route_file();
        let text = self.route().map(|route| route.to_json()).unwrap_or_default();
        fs_err::write(&path, text).map_err(GuestError::local("write", &path))
    }

    pub(crate) fn forwards_engine(&self) -> bool {
        !self.engine.as_os_str().is_empty()
    }

    pub(crate) fn reads_configuration(&self) -> bool {
        self.key.as_os_str().is_empty() || self.route().is_some()
    }

    /// The path of the pinned host key, escaped for `ssh`.
    pub(crate) fn pinned(&self) -> Result<String, GuestError> {
        plain_path(&self.known_hosts)
    }

    /// The common options of all `ssh` commands, without the host.
    pub(crate) fn options(&self) -> Result<Vec<OsString>, GuestError> {
        for socket in [&self.control, &self.engine] {
            if socket.as_os_str().len() > MAX_SOCKET_PATH {
                return Err(bad_path(socket, "is too long for a socket; use a shorter directory"));
            }
        }
        self.options_with_control(&plain_path(&self.control)?)
    }

    /// As [`Access::options`], with an escaped path of a control socket, or `none`.
    pub(crate) fn options_with_control(&self, control: &str) -> Result<Vec<OsString>, GuestError> {
        check_user(&self.user)?;
        let mut options: Vec<OsString> = Vec::new();
        if let Some(jump) = &self.jump {
            // Not `-J`, with which `ssh` would pass `-F none` to the jump hosts, and would not pass `BatchMode`.
            check_jump(jump)?;
            let words = jump_arguments(jump, "[%h]:%p");
            let words: Vec<_> = words.iter().map(|word| quote(word)).collect();
            options.push(format!("-oProxyCommand=ssh {}", words.join(" ")).into());
        }
        if self.reads_configuration() {
            options.extend(self.override_configuration()?.into_iter().map(OsString::from));
        } else {
            options.extend(["-F".into(), "none".into()]);
        }
        options.extend(self.identity()?);
        options.extend(["-S".into(), control.into()]);
        options.extend(["-p".into(), self.port.to_string().into()]);
        options.extend(["-l".into(), OsString::from(&self.user)]);
        options.push(format!("-oUserKnownHostsFile=\"{}\"", plain_path(&self.known_hosts)?).into());
        // Uses only this pin, and ignores the user's known hosts; never prompts or writes.
        options.extend(
            [
                "-oGlobalKnownHostsFile=/dev/null",
                "-oStrictHostKeyChecking=yes",
                "-oUpdateHostKeys=no",
                "-oCheckHostIP=no",
            ]
            .map(OsString::from),
        );
        if !self.has_own_keys() {
            options.push("-oIdentitiesOnly=yes".into());
        }
        if !self.reads_configuration() {
            options.push("-oIdentityAgent=none".into());
            options.push("-oPreferredAuthentications=publickey".into());
        }
        options.extend(["-oBatchMode=yes", "-oServerAliveCountMax=3"].map(OsString::from));
        options.push(format!("-oConnectTimeout={}", scaled(CONNECT_TIMEOUT).as_secs()).into());
        options.push(format!("-oServerAliveInterval={}", scaled(ALIVE_INTERVAL).as_secs()).into());
        Ok(options)
    }

    /// Returns the options that take priority over the user's configuration.
    fn override_configuration(&self) -> Result<Vec<String>, GuestError> {
        let hostname = self.route().and_then(|route| route.hostname);
        // A `ProxyCommand` passes these names to a shell, as it does the user's name.
        if let Some(name) =
            hostname.iter().chain([&self.ssh_host()]).find(|name| check_user(name).is_err())
        {
            let host = name.escape_debug().to_string();
            return Err(GuestError::BadHost { host, reason: "invalid host name".into() });
        }
        let fixed = UNATTENDED.into_iter().chain(ONLY_THE_PIN).chain([NO_FORWARDINGS]);
        let mut options = Vec::from_iter(fixed.map(str::to_owned));
        // The pin lists the host by its address.
        options.push(match self.port {
            22 => format!("-oHostKeyAlias={}", self.host),
            port => format!("-oHostKeyAlias=[{}]:{port}", self.host),
        });
        options
            .extend(hostname.iter().map(|name| format!("-oHostName={}", name.replace('%', "%%"))));
        Ok(options)
    }

    fn ssh_host(&self) -> String {
        self.route().map_or_else(|| self.host.to_string(), |route| route.alias)
    }

    pub(crate) fn destination(&self) -> [OsString; 2] {
        ["--".into(), self.ssh_host().into()]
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

fn bad_path(path: &Path, reason: &'static str) -> GuestError {
    GuestError::BadPath { path: path.to_owned(), reason }
}

/// Earlier name of [`jump_arguments`].
#[doc(hidden)]
#[deprecated(note = "use `jump_arguments`")]
pub use self::jump_arguments as through;

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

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
        let args = text(access("/s p/50%:x").master_args(600).unwrap());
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
            assert!(access.master_args(1).is_err(), "{user:?}");
            assert!(!error.to_string().contains(char::is_control), "{user:?}: {error}");
        }
    }

    #[test]
    fn a_host_between_is_logged_in_to_as_its_user_does() {
        let through = |jump: &str| {
            let access = Access { jump: Some(jump.into()), ..access("/k") };
            let options = text(access.options()?);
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
