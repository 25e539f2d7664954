//! Tests without machines that run programs which `cargo xtask setup` installs: shells, BusyBox, curl and the docker CLI.

mod completion;
mod credentials;
mod installer;
mod scheduler;
