//! Earlier names of public methods. Nothing else uses them.

#![expect(deprecated, reason = "they use each other")]

use std::sync::Arc;

use skep_machine::{
    Driver, DriverOptions,
    compat::{FromDriver, FromProvider},
};

impl crate::Home {
    /// See [`with_provider`](Self::with_provider).
    #[deprecated(note = "use `with_provider`")]
    #[must_use]
    pub fn with_driver(self, driver: Arc<dyn Driver>) -> Self {
        self.with_provider(Arc::new(FromDriver(driver)))
    }

    /// See [`provider`](Self::provider).
    #[deprecated(note = "use `provider`")]
    pub fn driver(&self, options: impl Into<DriverOptions>) -> Arc<dyn Driver> {
        Arc::new(FromProvider(self.provider(options)))
    }
}
