//! The phase and the availability of a node: whether it accepts clients, and sessions handed off by other nodes.

use std::sync::Arc;

use mqtt::Reason;

use crate::HandoffStatus;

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
    phase: LifecyclePhase,
    availability: Availability,
    /// True while a leave hands off the sessions. It overrides `availability`, which applies again afterwards.
    pub(super) is_leaving: bool,
    /// Round-robin counter for distributing evictions over the shards.
    turns: usize,
}

impl ServiceState {
    #[inline]
    pub fn phase(&self) -> LifecyclePhase {
        self.phase
    }

    pub fn availability(&self) -> Availability {
        if self.is_leaving {
            Availability::Refusing { server_reference: self.server_reference() }
        } else {
            self.availability.clone()
        }
    }

    /// Sets whether the node accepts clients and sessions. Has no effect once the node is stopping.
    pub fn set_availability(&mut self, availability: Availability) {
        if self.phase != LifecyclePhase::Stopping {
            self.availability = availability;
        }
    }

    pub(super) fn begin_serving(&mut self) {
        debug_assert_eq!(self.phase, LifecyclePhase::Starting, "a node starts once, and before its stop");
        self.phase = LifecyclePhase::Running;
    }

    /// Marks the node as stopping, so that health checks fail. Returns whether the node was serving until now.
    pub(super) fn begin_stop(&mut self) -> bool {
        let was_serving = self.is_serving();
        self.phase = LifecyclePhase::Stopping;
        if self.availability == Availability::Serving {
            self.availability = Availability::Unavailable;
        }
        was_serving
    }

    pub(super) fn refuse_clients(&mut self) {
        self.availability = Availability::Refusing { server_reference: self.server_reference() };
    }

    pub(super) fn next_turn(&mut self) -> usize {
        self.turns += 1;
        self.turns
    }

    /// The answer to a peer that wants to hand off sessions. `has_capacity`: memory, disk and access data allow another session.
    pub fn handoff_status(&self, has_capacity: bool) -> HandoffStatus {
        match self.phase {
            LifecyclePhase::Stopping => HandoffStatus::Stopping,
            _ if self.is_leaving => HandoffStatus::Stopping,
            _ if has_capacity && self.is_serving() => HandoffStatus::Recipient,
            _ => HandoffStatus::NotNow,
        }
    }

    pub fn is_serving(&self) -> bool {
        self.phase == LifecyclePhase::Running && !self.is_leaving && self.availability == Availability::Serving
    }

    /// The reason code for new clients, if they are refused.
    pub fn refusal_reason(&self) -> Option<Reason> {
        let reason =
            if self.phase == LifecyclePhase::Stopping { Reason::ServerUnavailable } else { Reason::UseAnotherServer };
        (self.is_leaving || matches!(self.availability, Availability::Refusing { .. })).then_some(reason)
    }

    pub fn server_reference(&self) -> Option<Arc<str>> {
        match &self.availability {
            Availability::Refusing { server_reference } => server_reference.clone(),
            Availability::Serving | Availability::Unavailable => None,
        }
    }
}
