//! Sends requests to a service at every node and measures the responses.
//!
//! Each request uses a new connection, because the routing mesh chooses a task per connection. A
//! request is *answered* if a complete, expected response arrived; otherwise it is *lost*, and
//! [`Loss`] has the reason.
//!
//! - [`Probe`] asks a service at every node, so often or until an update has ended.
//! - [`ProbeRequest`] and [`Target`]: what is sent, and where.
//! - [`count`] sends so many and ends; [`steady`] sends at a rate until it is stopped.
//! - [`Tally`]: what came of it at one node.

mod answerer;
mod client;
mod follow;
mod port;
mod request;
mod run;
mod survey;
mod tally;
#[cfg(feature = "tls")]
mod tls;

use std::{fmt, net::SocketAddr};

#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use port::Place;
pub use port::{NodePort, PortError};
#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use request::Ask;
pub use request::{AskError, ProbeRequest};
pub use run::{count, steady};
pub use survey::{Line, Probe, ProbeError, Watched};
pub use tally::{Percentiles, Tally, Value};

/// A node, and the address for requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub node: String,
    /// The address at which this host reaches its port.
    pub address: SocketAddr,
}

/// The phases of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Connect,
    /// The start of a response.
    Answer,
    Body,
}

/// How a request was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Refused,
    Unreachable,
    /// The connection was closed before the response was complete.
    Reset,
    TimedOut(Phase),
    NotHttp,
    Status(u16),
    /// A response without an expected text.
    Content,
    /// This host could not send it: no port or no file descriptor was free.
    NotSent,
}

impl Loss {
    /// Whether a response arrived, but not the expected one.
    pub(crate) fn is_answer(self) -> bool {
        matches!(self, Loss::Status(_) | Loss::Content)
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Loss::Refused => "refused",
            Loss::Unreachable => "unreachable",
            Loss::Reset => "reset",
            Loss::TimedOut(Phase::Connect) => "connection timed out",
            Loss::TimedOut(Phase::Answer) => "response timed out",
            Loss::TimedOut(Phase::Body) => "incomplete response",
            Loss::NotHttp => "not HTTP",
            Loss::Status(status) => return write!(f, "status {status}"),
            Loss::Content => "unexpected content",
            Loss::NotSent => "not sent",
        })
    }
}
