//! The options for `ssh` with which skep logs in to a machine.

use std::{ffi::OsString, net::IpAddr, ops::Deref, path::PathBuf, time::Duration};

use skep_context::scaled;

use crate::{
    Access, GuestError, Route,
    access::{
        GUEST_ENGINE_SOCKET, MAX_SOCKET_PATH, bad_path, check_jump, check_user, jump_arguments,
        key_options, plain_path,
    },
    busy::STALL_TIMEOUT,
    command::quote,
};

/// Timeout for a connection and the SSH banner.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between checks whether a machine responds.
const ALIVE_INTERVAL: Duration = Duration::from_secs(3);

/// The time without a response after which the connection to a local machine ends.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(9);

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

/// The settings of a login. A new one is a field of this type, because [`Access`] cannot grow.
#[derive(Debug, Clone)]
pub(crate) struct Login {
    pub(crate) access: Access,
    /// The host's entry in the user's SSH configuration, if the login uses one.
    pub(crate) route: Option<Route>,
}

impl Deref for Login {
    type Target = Access;

    fn deref(&self) -> &Access {
        &self.access
    }
}

impl Login {
    /// Returns the alias, or else the address. An IPv6 address is in brackets.
    pub(crate) fn url_host(&self) -> String {
        match (&self.route, self.host) {
            (Some(route), _) => route.alias.clone(),
            (None, IpAddr::V4(host)) => host.to_string(),
            (None, IpAddr::V6(host)) => format!("[{host}]"),
        }
    }

    /// See [`Access::interactive`].
    pub(crate) fn interactive(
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
        if self.route.is_none() {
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

    /// Returns whether the login of the user's own `ssh` is an alternative to the stored key and user.
    pub(crate) fn has_two_identities(&self) -> bool {
        let has_key = !self.key.as_os_str().is_empty();
        self.route.as_ref().is_some_and(|route| has_key || route.user.is_some())
    }

    /// Returns the user of the identity that is in use.
    pub(crate) fn current_user(&self) -> &str {
        let is_marked = |user: &&str| self.read_mark().as_deref() == Some(user);
        self.other_user().filter(is_marked).unwrap_or(&self.user)
    }

    /// Returns the user of the user's own `ssh`, if it is not the stored one.
    pub(crate) fn other_user(&self) -> Option<&str> {
        self.route.as_ref()?.user.as_deref()
    }

    /// Returns the content of the [mark](Self::own_keys_mark): the other user that has logged in, if any.
    pub(crate) fn read_mark(&self) -> Option<String> {
        skep_read::text(self.own_keys_mark(), skep_read::limit::KEY).ok()
    }

    /// Returns the file that exists if the host has rejected the stored key and user.
    pub(crate) fn own_keys_mark(&self) -> PathBuf {
        self.beside_control(".own")
    }

    /// Returns the options of another master to the same machine, which does not forward the engine's socket.
    pub(crate) fn with_other_master(&self, suffix: &str) -> Self {
        let key = if self.has_own_keys() { PathBuf::new() } else { self.key.clone() };
        let control = self.beside_control(suffix);
        let user = self.current_user().into();
        self.with(Access { user, key, control, engine: PathBuf::new(), ..self.access.clone() })
    }

    /// Returns the options of a [visit](crate::Guest::visit), whose pin is beside its socket.
    pub(crate) fn for_visit(&self) -> Self {
        let known_hosts = self.beside_control("+.pin");
        self.with(Access {
            key: self.key.clone(),
            known_hosts,
            ..self.with_other_master("+").access
        })
    }

    /// Returns a login to the same host with other paths.
    pub(crate) fn with(&self, access: Access) -> Self {
        Self { access, ..self.clone() }
    }

    pub(crate) fn forwards_engine(&self) -> bool {
        !self.engine.as_os_str().is_empty()
    }

    pub(crate) fn reads_configuration(&self) -> bool {
        self.key.as_os_str().is_empty() || self.route.is_some()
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

    /// As [`Login::options`], with an escaped path of a control socket, or `none`.
    pub(crate) fn options_with_control(&self, control: &str) -> Result<Vec<OsString>, GuestError> {
        check_user(self.current_user())?;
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
        options.extend(["-l".into(), OsString::from(self.current_user())]);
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
        options.push("-oBatchMode=yes".into());
        let silence = if self.reads_configuration() { STALL_TIMEOUT } else { SILENCE_TIMEOUT };
        let checks = silence.as_secs() / ALIVE_INTERVAL.as_secs();
        options.push(format!("-oServerAliveCountMax={checks}").into());
        options.push(format!("-oConnectTimeout={}", scaled(CONNECT_TIMEOUT).as_secs()).into());
        options.push(format!("-oServerAliveInterval={}", scaled(ALIVE_INTERVAL).as_secs()).into());
        Ok(options)
    }

    /// Returns the options that take priority over the user's configuration.
    fn override_configuration(&self) -> Result<Vec<String>, GuestError> {
        let hostname = self.hostname();
        // A `ProxyCommand` passes these names to a shell, as it does the user's name.
        if let Some(name) =
            hostname.into_iter().chain([&*self.ssh_host()]).find(|name| check_user(name).is_err())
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

    /// Returns the `HostName` that the route has recorded.
    pub(crate) fn hostname(&self) -> Option<&str> {
        self.route.as_ref()?.hostname.as_deref()
    }

    fn ssh_host(&self) -> String {
        self.route.as_ref().map_or_else(|| self.host.to_string(), |route| route.alias.clone())
    }

    pub(crate) fn destination(&self) -> [OsString; 2] {
        ["--".into(), self.ssh_host().into()]
    }
}
