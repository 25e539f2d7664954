//! Names of machines and clusters.
//!
//! A machine's name becomes its host name, the name of its node in the swarm and part of a
//! container's or virtual machine's name. So it is a host name (RFC 1123, 2.1): letters, digits and
//! hyphens, with a letter or digit at each end, in one part or several with dots between. Capitals
//! are kept, and do not tell two machines apart.
//!
//! A cluster's name is also part of names of networks, contexts and directories: one part, of
//! lower-case letters. Both have 1 to 63 characters.

use std::{borrow::Borrow, fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// Maximum length of a name in characters: the length of a DNS label, and one less than Linux's
/// limit for host names.
pub const MAX_LENGTH: usize = 63;

/// Why a name is invalid. Each message contains the name and a suggestion.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    #[error("a {kind} name must not be empty")]
    Empty {
        /// The kind of name: `machine` or `cluster`.
        kind: &'static str,
    },
    /// The text has more than [`MAX_LENGTH`] characters.
    #[error(
        "the {kind} name `{head}…` has {length} characters; at most {MAX_LENGTH} fit a host name: \
         try `{suggested}`"
    )]
    TooLong {
        kind: &'static str,
        /// The first characters of the text.
        head: String,
        length: usize,
        /// The most similar valid name.
        suggested: String,
    },
    #[error("the {kind} name `{name}` starts with a hyphen: is it an option in the wrong place?")]
    LooksLikeOption { kind: &'static str, name: String },
    /// The name contains an invalid character.
    #[error(
        "the {kind} name `{name}` contains {character:?}; use only {}: try `{suggested}`",
        allowed_characters(.kind)
    )]
    BadCharacter {
        kind: &'static str,
        name: String,
        /// The first invalid character.
        character: char,
        suggested: String,
    },
    /// The name, or one of its parts, does not begin and end with a letter or a digit.
    #[error(
        "each part of the {kind} name `{name}` must begin and end with a letter or a digit: try \
         `{suggested}`"
    )]
    BadEnd { kind: &'static str, name: String, suggested: String },
}

impl NameError {
    /// The most similar valid name, if there is one.
    pub fn suggested(&self) -> Option<&str> {
        match self {
            Self::TooLong { suggested, .. }
            | Self::BadCharacter { suggested, .. }
            | Self::BadEnd { suggested, .. } => Some(suggested),
            Self::Empty { .. } | Self::LooksLikeOption { .. } => None,
        }
    }
}

const MACHINE: &str = "machine";
const CLUSTER: &str = "cluster";

/// The allowed characters for a kind of name.
fn allowed_characters(kind: &str) -> &'static str {
    if kind == MACHINE { "letters, digits, `-` and `.`" } else { "a-z, 0-9 and `-`" }
}

fn is_allowed(kind: &str, c: char) -> bool {
    let capitals_and_dots = kind == MACHINE && (c.is_ascii_uppercase() || c == '.');
    capitals_and_dots || c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'
}

fn validate_name(kind: &'static str, text: &str) -> Result<(), NameError> {
    let length = text.chars().count();
    if length == 0 {
        return Err(NameError::Empty { kind });
    }
    if length > MAX_LENGTH {
        let head = text.chars().take(12).collect();
        return Err(NameError::TooLong {
            kind,
            head,
            length,
            suggested: nearest_valid_name(kind, text),
        });
    }
    if text.starts_with('-') {
        return Err(NameError::LooksLikeOption { kind, name: text.into() });
    }
    let (name, suggested) = (text.to_owned(), || nearest_valid_name(kind, text));
    if let Some(character) = text.chars().find(|&c| !is_allowed(kind, c)) {
        return Err(NameError::BadCharacter { kind, name, character, suggested: suggested() });
    }
    if text.split('.').any(|part| part.is_empty() || part.starts_with('-') || part.ends_with('-')) {
        return Err(NameError::BadEnd { kind, name, suggested: suggested() });
    }
    Ok(())
}

/// The most similar valid name: invalid characters become single hyphens, and the length is
/// limited. If nothing remains, a name with a number.
fn nearest_valid_name(kind: &str, text: &str) -> String {
    let text = if kind == MACHINE { text.to_owned() } else { text.to_lowercase() };
    let replaced: String =
        text.chars().map(|c| if is_allowed(kind, c) { c } else { '-' }).collect();
    let words =
        |part: &str| part.split('-').filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    let parts: Vec<_> = replaced.split('.').map(words).filter(|part| !part.is_empty()).collect();
    let name = parts.join(".");
    let name = name.get(..MAX_LENGTH).unwrap_or(&name).trim_end_matches(['-', '.']);
    if name.is_empty() { format!("{kind}1") } else { name.to_owned() }
}

macro_rules! name_type {
    ($(#[$doc:meta])* $type:ident, $kind:expr) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $type(String);

        impl $type {
            /// The name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $type {
            type Err = NameError;

            fn from_str(text: &str) -> Result<Self, NameError> {
                validate_name($kind, text).map(|()| Self(text.to_owned()))
            }
        }

        impl TryFrom<String> for $type {
            type Error = NameError;

            fn try_from(text: String) -> Result<Self, NameError> {
                validate_name($kind, &text).map(|()| Self(text))
            }
        }

        impl From<$type> for String {
            fn from(name: $type) -> String {
                name.0
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl AsRef<str> for $type {
            fn as_ref(&self) -> &str {
                &self.0
            }
        }

        impl Borrow<str> for $type {
            fn borrow(&self) -> &str {
                &self.0
            }
        }
    };
}

name_type!(
    /// A machine's name. It is also its host name and, in a swarm, its node's name.
    MachineName,
    MACHINE
);
name_type!(
    /// A cluster's name, unique in a store.
    ClusterName,
    CLUSTER
);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn error(text: &str) -> String {
        text.parse::<MachineName>().unwrap_err().to_string()
    }

    #[test]
    fn each_bad_name_gets_an_answer_of_its_own() {
        assert_eq!(error(""), "a machine name must not be empty");
        assert!(error(&"a".repeat(64)).contains("has 64 characters"));
        assert!(error("--managers").contains("is it an option in the wrong place?"));
        assert!(error("../etc").ends_with("try `etc`"));
        assert!(error("Web_1").ends_with("only letters, digits, `-` and `.`: try `Web-1`"));
        assert!(error("arbeiter-ü").contains("'ü'"));
        assert!(error("日本").ends_with("try `machine1`"));
        assert!(error("worker-").contains("begin and end with") && error("a-").ends_with("`a`"));
        assert!(error("a..b").ends_with("`a.b`") && error("a.-b").ends_with("`a.b`"));
        assert!(error(&"a".repeat(64)).ends_with(&format!("try `{}`", "a".repeat(63))));
        let cluster = |text: &str| text.parse::<ClusterName>().unwrap_err().to_string();
        assert!(cluster("Lab").ends_with("only a-z, 0-9 and `-`: try `lab`"));
        assert!(cluster("lab.1").ends_with("try `lab-1`"));
    }

    #[test]
    fn a_machine_is_called_as_hosts_are() {
        for name in ["Dev", "web.example.com", "WIN-1", "10.0.0.1", "a"] {
            assert_eq!(name.parse::<MachineName>().unwrap().as_str(), name);
        }
    }

    proptest! {
        #[test]
        fn accepted_names_are_host_names(text in "\\PC{0,70}|[a-zA-Z0-9.-]{0,70}") {
            if let Ok(name) = text.parse::<MachineName>() {
                prop_assert!(name.as_str().len() <= MAX_LENGTH);
                for part in name.as_str().split('.') {
                    prop_assert!(part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-'));
                    prop_assert!(!part.is_empty() && !part.starts_with('-') && !part.ends_with('-'));
                }
            }
        }

        #[test]
        fn a_suggested_name_is_accepted(text in "\\PC{1,80}|[a-zA-Z0-9.-]{1,80}") {
            if let Err(error) = text.parse::<MachineName>()
                && let Some(name) = error.suggested()
            {
                prop_assert!(name.parse::<MachineName>().is_ok(), "{name}");
            }
            if let Err(error) = text.parse::<ClusterName>()
                && let Some(name) = error.suggested()
            {
                prop_assert!(name.parse::<ClusterName>().is_ok(), "{name}");
            }
        }

        #[test]
        fn a_name_survives_serialization(text in "[a-z][a-z0-9-]{0,20}[a-z0-9]") {
            let name: MachineName = text.parse().unwrap();
            let json = serde_json::to_string(&name).unwrap();
            prop_assert_eq!(serde_json::from_str::<MachineName>(&json).unwrap(), name);
        }
    }
}
