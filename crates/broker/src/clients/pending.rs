//! Requests of a shard to its driver that are not answered yet, and the answers that clients wait for meanwhile.

use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use model::Options;
use model::collections::shrink::Shrink;
use mqtt::packet::RetainHandling;

use crate::Ticket;
use crate::sessions::OpaqueStep;

/// The step to take when the driver answers a request. `serial` identifies the connection (see
/// [`crate::clients::client::Client::serial`]), as the client may have reconnected by then.
pub(crate) enum PendingAction {
    /// Send the SUBACK once the other destinations know the new routes.
    Subscribe { slot: u32, serial: u64, packet_id: u16, codes: Vec<u8> },
    /// Continue to move a session.
    Session(OpaqueStep),
    /// Finish a SUBSCRIBE with exclusive filters.
    Exclusive(Box<ExclusiveSubscribe>),
    /// Find out which exclusive filters a session may keep after its handoff from a peer.
    KeepExclusive { filters: Vec<Arc<str>> },
}

/// A SUBSCRIBE with exclusive filters. The client's connection is not read until the SUBSCRIBE is answered.
pub(crate) struct ExclusiveSubscribe {
    pub(crate) slot: u32,
    pub(crate) serial: u64,
    pub(crate) packet_id: u16,
    pub(crate) codes: Vec<u8>,
    /// True if other filters of the same packet are being announced to other destinations.
    pub(crate) is_announced: bool,
    pub(crate) wanted: Vec<ExclusiveFilter>,
}

/// One exclusive filter of a SUBSCRIBE.
pub(crate) struct ExclusiveFilter {
    /// The index of this filter's reason code in the SUBACK.
    pub(crate) at: usize,
    pub(crate) filter: Arc<str>,
    pub(crate) options: Options,
    pub(crate) retain_handling: RetainHandling,
    /// The properties of the SUBSCRIBE, if an observer wants them.
    pub(crate) properties: Box<[u8]>,
}

/// The open requests of a shard.
pub(crate) struct PendingAnswers {
    /// The pending actions, by ticket number.
    pending: HashMap<u64, PendingAction, FixedState>,
    /// The number of pending actions that wait for route changes to reach other destinations.
    routes: u32,
    /// The number of outstanding SUBACKs of each connection, by the connection's serial number.
    subacks: HashMap<u64, u32, FixedState>,
    /// The last ticket number that was issued. Numbers are never reused, because the driver may answer a request late.
    last_ticket: u64,
}

impl PendingAnswers {
    pub(crate) fn new() -> PendingAnswers {
        PendingAnswers {
            pending: HashMap::with_hasher(FixedState::with_seed(0)),
            routes: 0,
            subacks: HashMap::with_hasher(FixedState::with_seed(0)),
            last_ticket: 0,
        }
    }

    pub(crate) fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    pub(crate) fn insert(&mut self, ticket: Ticket, pending: PendingAction) {
        self.routes += u32::from(pending.waits_for_routes());
        self.pending.insert(ticket.0, pending);
    }

    /// Removes and returns the action that waits for this ticket. `None` if the ticket was already answered.
    pub(crate) fn take(&mut self, ticket: Ticket) -> Option<PendingAction> {
        let pending = self.pending.remove(&ticket.0)?;
        self.routes -= u32::from(pending.waits_for_routes());
        Some(pending)
    }

    /// Records that a connection waits for one more SUBACK.
    pub(crate) fn add_suback(&mut self, serial: u64) {
        *self.subacks.entry(serial).or_default() += 1;
    }

    /// Records that a connection waits for one SUBACK less, because it can be sent or the connection has ended.
    pub(crate) fn remove_suback(&mut self, serial: u64) {
        if let Some(count) = self.subacks.get_mut(&serial) {
            *count -= 1;
            if *count == 0 {
                self.subacks.remove(&serial);
            }
        }
    }

    /// True if a connection waits for a SUBACK, which later SUBACKs must not overtake.
    pub(crate) fn has_suback(&self, serial: u64) -> bool {
        self.subacks.contains_key(&serial)
    }

    /// True if a SUBACK that is ready must still wait: for an earlier SUBACK, or until other nodes know the pending routes
    /// of other clients, which this subscription may share.
    pub(crate) fn delays_suback(&self, serial: u64) -> bool {
        self.routes > 0 || self.has_suback(serial)
    }

    /// Frees the memory that is left over from a peak.
    pub(crate) fn shrink(&mut self) {
        self.pending.shrink();
        self.subacks.shrink();
    }
}

impl PendingAction {
    fn waits_for_routes(&self) -> bool {
        match self {
            PendingAction::Subscribe { .. } => true,
            PendingAction::Session(step) => step.delays_subacks(),
            PendingAction::Exclusive(_) | PendingAction::KeepExclusive { .. } => false,
        }
    }
}
