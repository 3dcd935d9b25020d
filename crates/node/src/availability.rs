//! The availability of a node: whether it accepts clients, and sessions handed off by other nodes.

use std::sync::Arc;

pub use control::HandoffStatus;
use mqtt::Reason;

/// The lifecycle phase of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LifecyclePhase {
    /// The listeners are not open yet.
    #[default]
    Starting,
    Running,
    Stopping,
}

/// The extent to which a node still accepts clients and sessions during an evacuation, a rebalance or a stop.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Availability {
    #[default]
    Serving,
    /// Health checks fail and session handoffs from other nodes are declined, but clients can still connect.
    Unavailable,
    /// Like `Unavailable`, but new clients are also refused.
    Refusing { server_reference: Option<Arc<str>> },
}

/// The phase and the availability of a node.
#[derive(Debug, Default)]
pub struct ServiceState {
    pub(crate) phase: LifecyclePhase,
    pub(crate) availability: Availability,
}

impl ServiceState {
    pub(crate) fn is_serving(&self) -> bool {
        self.phase == LifecyclePhase::Running && self.availability == Availability::Serving
    }

    /// The reason code for new clients, if they are refused.
    pub(crate) fn refusal_reason(&self) -> Option<Reason> {
        let reason =
            if self.phase == LifecyclePhase::Stopping { Reason::ServerUnavailable } else { Reason::UseAnotherServer };
        matches!(self.availability, Availability::Refusing { .. }).then_some(reason)
    }

    pub(crate) fn server_reference(&self) -> Option<Arc<str>> {
        match &self.availability {
            Availability::Refusing { server_reference } => server_reference.clone(),
            Availability::Serving | Availability::Unavailable => None,
        }
    }
}
