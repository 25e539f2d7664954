//! The store's records of clusters, and the locks of commands that change them.

mod compat;
pub(crate) mod edit;
pub(crate) mod existing;
pub mod home;
pub(crate) mod journal;
pub(crate) mod locks;
pub(crate) mod marks;
pub mod record;
