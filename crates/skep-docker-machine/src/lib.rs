//! docker-machine's command line on skep's machines: its flags, its screens, and its output for shells.
//!
//! ```
//! use skep_docker_machine::shell::{Endpoint, Shell, env};
//!
//! let web1 = Endpoint::new("web1", "tcp://192.168.99.100:2376", "/srv/certs");
//! let script = env(Shell::Fish, &web1.settings(None), "my-tool env web1")?;
//! assert!(script.contains(r#"set -gx DOCKER_HOST "tcp://192.168.99.100:2376";"#));
//! # Ok::<_, skep_docker_machine::shell::UnquotableValue>(())
//! ```
//!
//! [`shell`] is for any program. The modules `args` and `verbs` are `docker-machine VERB` and `skep machine VERB`. They
//! exist for the command `skep`, and can change in any release.
//!
//! **Never here:** standard input and output, which the caller's console provides, and changes of machines that bypass
//! the entry point of `skep-cluster`.
//!
//! **Start reading** at [`shell`], or at `verbs::run`.

#[doc(hidden)]
pub mod args;
pub mod shell;
#[doc(hidden)]
pub mod verbs;
