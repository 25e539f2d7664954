//! Versions of the Docker Engine.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// A version, or the beginning of one: `28`, `28.5`, `28.5.2`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct EngineVersion {
    major: u16,
    minor: Option<u16>,
    patch: Option<u16>,
}

/// A text that is not a version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid engine version {0:?}: use a form like 28, 28.5 or 28.5.2")]
pub struct EngineVersionError(String);

impl EngineVersion {
    /// Returns the version of an engine or its package: `26.1.5+dfsg1`, `5:28.5.2-1~debian.13~trixie`.
    pub fn of_release(release: &str) -> Option<Self> {
        let release = release.split_once(':').map_or(release, |(_epoch, rest)| rest);
        release.split(['+', '-', '~']).next()?.parse().ok()
    }

    /// Returns the first number alone.
    #[must_use]
    pub fn major(self) -> Self {
        Self { minor: None, patch: None, ..self }
    }

    /// Whether `other` begins with these numbers.
    pub fn includes(self, other: Self) -> bool {
        let (minor, patch) = (self.minor.or(other.minor), self.patch.or(other.patch));
        Self { minor, patch, ..self } == other
    }
}

impl FromStr for EngineVersion {
    type Err = EngineVersionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers = text.trim().trim_start_matches(['v', 'V']).split('.').map(str::parse);
        match numbers.collect::<Result<Vec<u16>, _>>().as_deref() {
            Ok([major, rest @ ..]) if rest.len() < 3 => Ok(Self {
                major: *major,
                minor: rest.first().copied(),
                patch: rest.get(1).copied(),
            }),
            _ => Err(EngineVersionError(text.into())),
        }
    }
}

impl fmt::Display for EngineVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.major)?;
        self.minor.iter().chain(&self.patch).try_for_each(|number| write!(f, ".{number}"))
    }
}

impl TryFrom<String> for EngineVersion {
    type Error = EngineVersionError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<EngineVersion> for String {
    fn from(version: EngineVersion) -> Self {
        version.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_numbers_are_compared() {
        let engine = EngineVersion::of_release("5:20.10.24~3-0~debian-bullseye").unwrap();
        let includes = |text: &str| Some(text.parse::<EngineVersion>().ok()?.includes(engine));
        assert_eq!(["20", "v20.10", " 20.10.24"].map(includes), [Some(true); 3]);
        assert_eq!(["2", "20.1", "20.10.2"].map(includes), [Some(false); 3]);
        assert_eq!(["", "20.", "latest", "20.10.24.1", "99999"].map(includes), [None; 5]);
        assert!(EngineVersion::of_release("20.10.5+dfsg1") < Some(engine));
    }

    proptest::proptest! {
        #[test]
        fn any_version_survives_printing(text in "[0-9v.:+~é-]{0,9}") {
            let version = EngineVersion::of_release(&text);
            assert_eq!(version.map(|one| one.to_string().parse().unwrap()), version);
        }
    }
}
