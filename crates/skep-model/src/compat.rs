//! Programs match on [`Advice`], so it cannot get variants. Newer advice is a [`Hint`], which travels as its words.

use crate::Advice;

/// Advice for which a program can name a command of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hint {
    /// This host cannot build a guest system.
    ImportGuestSystem,
    /// This host could build a guest system with mmdebstrap.
    InstallOrImport,
    /// The team's file of known hosts lacks a host.
    PinHostKeys,
    /// A host shows another key than the pinned one.
    PinNewHostKey,
}

impl Hint {
    const ALL: [Self; 4] =
        [Self::ImportGuestSystem, Self::InstallOrImport, Self::PinHostKeys, Self::PinNewHostKey];

    /// Returns the advice without a command.
    pub const fn words(self) -> &'static str {
        match self {
            Self::ImportGuestSystem => {
                "import the guest system from a release or from another host"
            }
            Self::InstallOrImport => {
                "install it with `apt-get install mmdebstrap`, or import the guest system from a release or from another host"
            }
            Self::PinHostKeys => "add its keys to that file; revoked keys do not count",
            Self::PinNewHostKey => {
                "if its admin has renewed its keys, pin those instead; if it was reinstalled, replace its node"
            }
        }
    }
}

impl From<Hint> for Advice {
    fn from(hint: Hint) -> Self {
        hint.words().into()
    }
}

impl Advice {
    /// Returns the hint that this advice is from.
    pub fn hint(&self) -> Option<Hint> {
        Hint::ALL.into_iter().find(|hint| self.words() == Some(hint.words()))
    }
}
