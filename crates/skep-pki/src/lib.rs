//! Certificates: reads CA certificates that machines will trust, and issues certificates for engines and their clients.
//!
//! ```
//! use skep_pki::{CaCertificates, Purpose};
//!
//! let now = std::time::UNIX_EPOCH;
//! let errors = CaCertificates::read([("page.html", &b"<html>"[..])], Purpose::System, now);
//! let error = errors.unwrap_err().remove(0).to_string();
//! assert!(error.starts_with("page.html: invalid certificate"));
//! ```
//!
//! | for | start at |
//! |---|---|
//! | CA certificates from PEM or DER files, with an error for each invalid file | [`CaCertificates::read_files`] |
//! | one CA certificate | [`CaCertificate`]; an [`Anchor`] adds whether it is for everything or for one [`Registry`] |
//! | certificates for an engine's TCP endpoint and its clients (ECDSA P-256, RFC 5280) | [`Authority`] |
//! | an authority on disk, with the docker CLI's file names | [`store`] |
//! | when to renew a certificate | [`needs_renewal`] |
//!
//! **Never here:** private keys in `Debug` output, in errors, or in files that other users can read; reading the clock; SSH
//! and the paths of certificates on machines.
//!
//! **Start reading** at [`CaCertificate`], then [`Authority`].

mod anchor;
mod authority;
mod certificate;
mod error;
mod inspect;
mod pem;
mod printable;
mod read;
mod refusal;
mod server;
pub mod store;

pub use anchor::{Anchor, AnchorName};
#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use authority::BACKDATED;
pub use authority::{
    AUTHORITY_LIFETIME, Authority, BACKDATING_MARGIN, Issued, LEAF_LIFETIME, is_server_name,
};
pub use certificate::{CaCertificate, is_file_name_of};
pub use error::PkiError;
#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use inspect::RENEWED_BEFORE;
pub use inspect::{
    RENEWAL_WINDOW, Unreadable, needs_renewal, organization_and_common_name, server_names,
    valid_until,
};
pub use printable::printable;
pub use read::{CaCertificates, Note, Purpose, ReadError};
#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use refusal::Place;
pub use refusal::{CertificateError, FileLocation, MAX_FILE};
pub use server::{Registry, Server, ServerError};
