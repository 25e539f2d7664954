//! The store's records of clusters, and the locks of commands that change them.

pub(crate) mod answers;
mod compat;
pub mod edit;
pub mod existing;
pub mod home;
pub mod journal;
pub mod locks;
pub mod marks;
#[doc(hidden)]
pub mod network;
pub mod owners;
pub(crate) mod pool;
pub mod record;
#[doc(hidden)]
pub mod user_ssh;
