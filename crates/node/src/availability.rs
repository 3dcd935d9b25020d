//! Whether a node takes clients and the sessions of other nodes.

use std::sync::Arc;

use mqtt::Reason;

/// The part of its life that a node is in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The listeners are not open yet.
    #[default]
    Starting,
    Running,
    Stopping,
}

/// The step of an evacuation, a rebalance or a stop that a node has reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Availability {
    #[default]
    Serving,
    /// Health checks fail and offered sessions are declined, but clients are still admitted.
    Unavailable,
    /// Clients are refused too.
    Refusing { server_reference: Option<Arc<str>> },
}

/// The phase and the availability of a node.
#[derive(Debug, Default)]
pub struct ServiceState {
    pub(crate) phase: Phase,
    pub(crate) availability: Availability,
}

impl ServiceState {
    pub(crate) fn is_serving(&self) -> bool {
        self.phase == Phase::Running && self.availability == Availability::Serving
    }

    /// The reason code for new clients, if they are refused.
    pub(crate) fn refusal(&self) -> Option<Reason> {
        let reason =
            if self.phase == Phase::Stopping { Reason::ServerUnavailable } else { Reason::UseAnotherServer };
        matches!(self.availability, Availability::Refusing { .. }).then_some(reason)
    }

    pub(crate) fn server_reference(&self) -> Option<Arc<str>> {
        match &self.availability {
            Availability::Refusing { server_reference } => server_reference.clone(),
            Availability::Serving | Availability::Unavailable => None,
        }
    }
}

/// The stance of a peer towards the sessions of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stance {
    /// It takes offered sessions.
    Recipient,
    /// It starts, is drained, lacks memory or disk, or does not answer.
    NotNow,
    Stopping,
    /// It runs a release that takes a session only together with its client.
    Outdated,
}

impl Stance {
    pub(crate) fn encode(self) -> [u8; 1] {
        match self {
            Stance::NotNow | Stance::Outdated => [0],
            Stance::Recipient => [1],
            Stance::Stopping => [2],
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Stance {
        match bytes.first() {
            Some(1) => Stance::Recipient,
            Some(2) => Stance::Stopping,
            _ => Stance::NotNow,
        }
    }
}
