//! The parts of an agent's answers that a cluster reads. The client is
//! [`debal_web::ControlClient`].

mod types;

pub use types::{ChannelStatus, Paid, Status};
pub(crate) use types::{EventPage, NodeEvent};
