//! The certificates of machines: those of their engines and nodes, and the CA certificates that they trust.

pub mod lifetimes;
pub mod machine;
pub mod tls;
pub mod trust;
