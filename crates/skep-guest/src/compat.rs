//! Converts an [`Access`] to a [`Login`]. Programs construct an `Access`, so it cannot get a field for the route, which is
//! in a file beside its pinned key instead.

use std::{ffi::OsString, path::PathBuf};

use crate::{Access, GuestError, Route, login::Login};

impl From<&Access> for Login {
    fn from(access: &Access) -> Self {
        Self { access: access.clone(), route: access.route() }
    }
}

impl Login {
    /// Writes the route's file, for a login whose [`Access`] callers get.
    pub(crate) fn store_route(&self) -> Result<(), GuestError> {
        let path = self.route_file();
        let text = self.route.as_ref().map(Route::to_json).unwrap_or_default();
        fs_err::write(&path, text).map_err(GuestError::local("write", &path))
    }
}

impl Access {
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

    /// Returns the machine as the user's own `ssh` knows it, for `DOCKER_HOST`: `ssh://ann@web1`, or
    /// `ssh://root@192.0.2.1:2222` for a host without an alias.
    #[doc(hidden)]
    pub fn ssh_url(&self) -> String {
        let port = if self.port == 22 { String::new() } else { format!(":{}", self.port) };
        format!("ssh://{}@{}{port}", self.user, Login::from(self).url_host())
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
        Login::from(self).interactive(terminal, command)
    }
}
