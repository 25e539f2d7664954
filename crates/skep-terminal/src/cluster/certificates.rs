//! The CA certificates on machines, and the results of handshakes that verify them.

use serde_json::{Value, json};
use skep_guest::certificate::{Handshake, Verification};
use skep_model::MachineName;
use skep_pki::CaCertificate;

use crate::table::Table;

/// A CA certificate on one machine.
#[derive(Debug, Clone)]
pub struct InstalledCertificate {
    pub machine: MachineName,
    /// The only registry for which it is trusted; `None` for all servers.
    pub registry: Option<String>,
    pub certificate: CaCertificate,
}

/// A table with one line per machine and certificate.
pub fn render_installed(installed: &[InstalledCertificate]) -> String {
    let mut table = Table::new(["MACHINE", "FINGERPRINT", "REGISTRY", "EXPIRES", "SUBJECT"]);
    for InstalledCertificate { machine, registry, certificate } in installed {
        table.row([
            machine.to_string(),
            certificate.short_fingerprint().to_owned(),
            registry.clone().unwrap_or_else(|| "all".into()),
            certificate.expiry(),
            certificate.subject().to_owned(),
        ]);
    }
    table.to_string()
}

/// A JSON object for each machine and certificate.
pub fn installed_to_json(installed: &[InstalledCertificate]) -> Vec<Value> {
    let to_json =
        |InstalledCertificate { machine, registry, certificate }: &InstalledCertificate| {
            json!({
                "machine": machine,
                "fingerprint": certificate.fingerprint(),
                "registry": registry,
                "expires": humantime::format_rfc3339_seconds(certificate.not_after()).to_string(),
                "subject": certificate.subject(),
            })
        };
    installed.iter().map(to_json).collect()
}

/// A table with each machine's handshake.
pub fn render_verifications(verifications: &[(MachineName, Verification)]) -> String {
    let mut table = Table::new(["MACHINE", "SERVER", "HANDSHAKE", "ROOT"]);
    for (machine, verification) in verifications {
        table.row([
            machine.to_string(),
            verification.server.clone(),
            describe_outcome(&verification.machine).to_owned(),
            describe_root(verification),
        ]);
    }
    table.to_string()
}

/// A JSON object for each machine's handshake.
pub fn verifications_to_json(verifications: &[(MachineName, Verification)]) -> Vec<Value> {
    let to_json = |(machine, verification): &(MachineName, Verification)| {
        json!({
            "machine": machine,
            "server": verification.server,
            "handshake": describe_outcome(&verification.machine),
            "proof": describe_root(verification),
            "passed": verification.passed(),
        })
    };
    verifications.iter().map(to_json).collect()
}

/// The result of a handshake, in one word.
fn describe_outcome(handshake: &Handshake) -> &'static str {
    match handshake {
        Handshake::Trusted { .. } => "trusted",
        Handshake::Unreachable { .. } => "unreachable",
        Handshake::Failed { .. } => "failed",
        Handshake::Untrusted { .. } => "untrusted",
        Handshake::WrongName { .. } => "wrong name",
    }
}

/// The root certificate of a chain, or the reason why there is none.
fn describe_root(verification: &Verification) -> String {
    match (&verification.machine, &verification.roots) {
        (
            Handshake::Unreachable { reason }
            | Handshake::Failed { reason }
            | Handshake::Untrusted { reason }
            | Handshake::WrongName { reason },
            _,
        ) => reason.clone(),
        (_, Some(Handshake::Trusted { root })) => root.clone(),
        (Handshake::Trusted { root }, None) => root.clone(),
        (Handshake::Trusted { root }, Some(_)) => {
            format!("{root}, which is not one of the given certificates")
        }
    }
}
