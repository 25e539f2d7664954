//! Builds the guest system of all machines from the packages of the host's Debian or Ubuntu mirror, without a container
//! registry, and caches it by the digest of its definition.
//!
//! ```no_run
//! use std::{path::Path, time::UNIX_EPOCH};
//!
//! use skep_model::Events;
//! use skep_os::{Builder, Seed, Source};
//! use tokio_util::sync::CancellationToken;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let builder = Builder::new("/var/cache/guests", Source::detect(Path::new("/"))?);
//! let image = builder.ensure(&Events::none(), &CancellationToken::new()).await?;
//! println!("{image:?}");
//!
//! let seed = Seed::new("worker1".parse()?, "ssh-ed25519 AAAA… me", "(its host key)".into());
//! std::fs::write("seed.tar", seed.to_tar(UNIX_EPOCH)?)?;
//! # Ok(())
//! # }
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | [`definition`] | the packages and files of a guest system, and its digest |
//! | [`source`] | the mirror, release and keyring that this host uses |
//! | [`builder`] | builds the root file system, once for all processes that need it |
//! | [`cache`] | lists and removes guest systems |
//! | [`container`], [`vm`], [`iso`] | package the root file system for containers, virtual machines and as a bootable ISO |
//! | [`seed`] | the name, keys and addresses that a machine reads when it starts |
//! | [`archive`], [`import`] | guest systems as files for other hosts, and ISO images of others |
//!
//! [`Builder::choose_engine`] selects another engine than the distribution's.
//!
//! A [`Template`] is a virtual machine saved with its memory, from which others start. `docs/internals/guest-os.md` describes the guest
//! system; its programs are in `guest/`.
//!
//! **Never here:** creating and starting machines (see `skep-machine`), commands in a running guest (see `skep-guest`),
//! container registries. Downloads only use the host's package manager, or an address from the caller.
//!
//! **Start reading** at [`Builder::ensure`].

mod apt_options;
pub mod archive;
pub mod builder;
pub mod cache;
mod choice;
pub mod container;
mod debootstrap;
pub mod definition;
mod diagnosis;
mod engines;
pub mod error;
mod image;
pub mod import;
pub mod iso;
mod kernel;
mod kind;
mod lock;
mod meter;
mod netrc;
mod pack;
mod paths;
mod prebuilt;
mod preflight;
mod progress;
mod scratch;
pub mod seed;
pub mod source;
mod template;
pub mod vm;

pub use builder::Builder;
pub use cache::Entry;
pub use definition::Definition;
pub use engines::EngineOffer;
pub use error::OsError;
pub use image::Image;
pub use import::Import;
pub use iso::IsoImage;
pub use prebuilt::Prebuilt;
pub use seed::{Interface, Seed, SeedError, TlsFiles};
pub use source::{Release, Source, SourceError};
pub use template::{Template, TemplateKey};
pub use vm::VmImage;

/// The end of the advice for a host that cannot build a guest system.
#[deprecated(note = "use `Advice::hint`")]
pub const IMPORT_ADVICE: &str = skep_model::Hint::ImportGuestSystem.words();
