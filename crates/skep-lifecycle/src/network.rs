//! The network of existing hosts: what strangers reach of them, and what the hosts need from each other.
//!
//! ```text
//!  services and their labels ──► ports ──┐
//!                                        ├──► rules for each host ──► firewall: install, remove
//!  hosts, nodes ──► facts ──► state ─────┤
//!                                        └──► encryption, other_firewalls, pools: obstacles for a plan
//! ```
//!
//! The rules are a function of the observed cluster, so any store can repair them.

pub mod encryption;
pub mod facts;
pub mod firewall;
pub mod isolation;
pub mod other_firewalls;
pub mod pools;
pub mod ports;
mod rules;
pub mod state;
