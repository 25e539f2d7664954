//! What "ready" means for a node, and the waits for it.
//!
//! A node is ready if the leader lists it as ready, if it is reachable in case it is a manager, and if its own engine
//! agrees. The list alone is not enough: it shows a node that has just stopped as ready for 15 s.

mod obstacle;
mod reconnect;
mod wait;

pub use self::{
    obstacle::Obstacle,
    reconnect::{describe_reconnection, is_stuck},
    wait::NodeWait,
};
