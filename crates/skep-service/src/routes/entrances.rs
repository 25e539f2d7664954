//! The names of the proxy's services and volumes. Each node at which clients arrive has one of each.

use super::{PROXY_SERVICE, PROXY_STACK};

/// The number of an entrance, from 1. The names of the first one have no number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entrance(u16);

impl Entrance {
    /// The entrance of a proxy that has never had another one.
    pub const FIRST: Self = Self(1);

    /// Returns all numbers in order.
    pub fn list_all() -> impl Iterator<Item = Self> {
        (1..=u16::MAX).map(Self)
    }

    /// Returns the entrance that a service is.
    pub fn of_service(name: &str) -> Option<Self> {
        Self::of_suffix(name.strip_prefix(PROXY_SERVICE)?)
    }

    /// Returns the entrance that a volume belongs to.
    pub fn of_volume(name: &str) -> Option<Self> {
        Self::of_suffix(name.strip_prefix(PROXY_STACK)?.strip_prefix("_data")?)
    }

    fn of_suffix(suffix: &str) -> Option<Self> {
        let number = suffix.strip_prefix('-').map_or(Ok(1), str::parse).ok()?;
        Some(Self(number)).filter(|one| number > 0 && one.suffix() == suffix)
    }

    /// Returns the end of its names: nothing, or `-2`.
    pub fn suffix(self) -> String {
        if self == Self::FIRST { String::new() } else { format!("-{}", self.0) }
    }

    /// Returns the name of its service.
    pub fn service(self) -> String {
        format!("{PROXY_SERVICE}{}", self.suffix())
    }

    /// Returns the name of the volume with its routes and certificates.
    pub fn volume(self) -> String {
        format!("{PROXY_STACK}_data{}", self.suffix())
    }
}

/// Returns whether a service is one of the proxy's.
pub fn is_entrance(service: &str) -> bool {
    Entrance::of_service(service).is_some()
}

/// Returns whether a volume is one of the proxy's.
pub fn is_entrance_volume(volume: &str) -> bool {
    Entrance::of_volume(volume).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_entrance_has_exactly_one_name() {
        for one in Entrance::list_all().take(11) {
            assert_eq!(Entrance::of_service(&one.service()), Some(one));
            assert_eq!(Entrance::of_volume(&one.volume()), Some(one));
        }
        assert_eq!(Entrance::FIRST.volume(), "skep-proxy_data");
        for suffix in ["-0", "-1", "-02", "-+2", "-", "2", "-x"] {
            assert!(!is_entrance(&format!("{PROXY_SERVICE}{suffix}")), "{suffix}");
        }
    }
}
