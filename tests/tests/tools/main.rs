//! Tests without machines that run programs which `cargo xtask setup` installs: shells, curl and the docker CLI.

mod completion;
mod credentials;
mod installer;
