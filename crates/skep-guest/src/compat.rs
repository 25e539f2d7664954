//! Programs construct an [`Access`], so it cannot get a field for its route.

use std::path::PathBuf;

use crate::{Access, Route};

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
}
