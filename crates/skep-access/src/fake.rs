//! A store and certificates for tests.

use std::{path::Path, sync::LazyLock, time::SystemTime};

use skep_pki::CaCertificate;

use crate::Settings;

impl Settings {
    /// Returns a store below a test's directory, on a host without an engine, in November 2023.
    pub fn of_test(directory: &Path) -> Self {
        Self {
            root: directory.join("store"),
            runtime: directory.join("run"),
            host_root: "/".into(),
            docker_socket: Ok(directory.join("no.sock")),
            now: SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(1_700_000_000),
            holder: "a test".into(),
        }
    }
}

/// Returns three root certificates, parsed once.
pub fn roots() -> &'static [CaCertificate] {
    static ROOTS: LazyLock<[CaCertificate; 3]> =
        LazyLock::new(|| [A, B, C].map(|text| CaCertificate::from_pem(text).unwrap()));
    ROOTS.as_slice()
}

const A: &str = "-----BEGIN CERTIFICATE-----\n\
    MIIBADCBs6ADAgECAgEBMAUGAytlcDAQMQ4wDAYDVQQDDAVSb290QTAeFw0yMDAx\n\
    MDEwMDAwMDBaFw00OTEyMzEyMzU5NTlaMBAxDjAMBgNVBAMMBVJvb3RBMCowBQYD\n\
    K2VwAyEA5tbsHA8eYaVR6sfVtfFSjBpzAQpK4/iDoGwoR2XjakajMjAwMA8GA1Ud\n\
    EwEB/wQFMAMBAf8wHQYDVR0OBBYEFCQ1rvZuWVH59DUvwVn+M7Hrk2dPMAUGAytl\n\
    cANBAA4f/A+XtEvgVTuzS0fXs3vLrshEKpNOu0UzrHkls+PAK9i3lEzH/RdKdEmI\n\
    IdVmO13tP/sM4dEuJM2q4/Q5BwM=\n\
    -----END CERTIFICATE-----";

const B: &str = "-----BEGIN CERTIFICATE-----\n\
    MIIBADCBs6ADAgECAgECMAUGAytlcDAQMQ4wDAYDVQQDDAVSb290QjAeFw0yMDAx\n\
    MDEwMDAwMDBaFw00OTEyMzEyMzU5NTlaMBAxDjAMBgNVBAMMBVJvb3RCMCowBQYD\n\
    K2VwAyEAf3b4fWA6ko8RhWWhLIvBzrl70hli23ZN9hphNb1K7TKjMjAwMA8GA1Ud\n\
    EwEB/wQFMAMBAf8wHQYDVR0OBBYEFAEGt6AGk3w4gfxcxqUkSdotSgOKMAUGAytl\n\
    cANBAD/8h8g0lLEiO4bTcEsxc/1LEKFNJ83eMz/zK4mYrnKP9cyybh8gc0Nqr+FH\n\
    Orj+fai7/olNnqjE6S8GUEL23QU=\n\
    -----END CERTIFICATE-----";

const C: &str = "-----BEGIN CERTIFICATE-----\n\
    MIIBADCBs6ADAgECAgEDMAUGAytlcDAQMQ4wDAYDVQQDDAVSb290QzAeFw0yMDAx\n\
    MDEwMDAwMDBaFw00OTEyMzEyMzU5NTlaMBAxDjAMBgNVBAMMBVJvb3RDMCowBQYD\n\
    K2VwAyEAlkmWdNZD8pAQLhNABgmgD3QXyd6ZtVZ2JMV0bwJhzpujMjAwMA8GA1Ud\n\
    EwEB/wQFMAMBAf8wHQYDVR0OBBYEFMCwx1GAtCC+5Q9CRUIF/gs2PhbFMAUGAytl\n\
    cANBAGh7bfoscbW7XaXV6+Q+D985G5CxN/9ZllABt0+fppDuMRhCLARtaV2pUE5c\n\
    D5SHIqwyzuR1QTQOJ2xpCgxiHgk=\n\
    -----END CERTIFICATE-----";
