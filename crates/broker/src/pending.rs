//! Requests of a shard to its driver that are not answered yet, and the answers that clients wait for meanwhile.

use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use mqtt::packet::RetainHandling;

use crate::client::SessionRequest;
use crate::effects::Ticket;
use crate::replicated::switch_back::Switched;
use crate::shrink::Shrink;
use crate::subscription::Options;

/// The next step after an answer of the driver. `serial` is the connection's, see [`crate::client::Client::serial`]: the
/// client may have a newer one by then.
pub(crate) enum Pending {
    /// Go on with the move of a session into the Raft log.
    Adopt {
        slot: u32,
        serial: u64,
    },
    /// Go on with the way of sessions back into memory.
    LiveCopies,
    Release(Vec<Switched>),
    /// Answer a SUBSCRIBE when the routes are known.
    Subscribe {
        slot: u32,
        serial: u64,
        packet_id: u16,
        codes: Vec<u8>,
    },
    /// Tell the old node of a session that the routes are known.
    Settle {
        slot: u32,
        request: u64,
    },
    /// The same, when the session is also on disk.
    SettleStored {
        slot: u32,
        request: u64,
    },
    /// Refuse a session to a node that has asked for it, when that node knows the newer claim.
    Decline {
        client: Arc<str>,
        request: SessionRequest,
    },
    /// Finish a SUBSCRIBE with exclusive filters.
    Exclusive(Box<ExclusiveSubscribe>),
    /// Learn which exclusive filters a session keeps that came from a peer.
    KeepExclusive {
        filters: Vec<Arc<str>>,
    },
}

/// A SUBSCRIBE with exclusive filters. The client is not read until it is answered.
pub(crate) struct ExclusiveSubscribe {
    pub(crate) slot: u32,
    pub(crate) serial: u64,
    pub(crate) packet_id: u16,
    pub(crate) codes: Vec<u8>,
    /// Other destinations are being told of other filters of the packet.
    pub(crate) is_announced: bool,
    pub(crate) wanted: Vec<ExclusiveFilter>,
}

/// One exclusive filter of a SUBSCRIBE.
pub(crate) struct ExclusiveFilter {
    /// The position of its reason code.
    pub(crate) at: usize,
    pub(crate) filter: Arc<str>,
    pub(crate) options: Options,
    pub(crate) retain_handling: RetainHandling,
    /// The properties of the SUBSCRIBE, if an observer wants them.
    pub(crate) properties: Box<[u8]>,
}

/// The open requests of a shard.
pub(crate) struct PendingAnswers {
    /// By ticket.
    pending: HashMap<u64, Pending, FixedState>,
    /// The number of them that wait for routes to be known.
    routes: u32,
    /// SUBACKs that connections wait for, by serial number.
    subacks: HashMap<u64, u32, FixedState>,
    /// No ticket is used twice, as answers may come late.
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

    pub(crate) fn ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    pub(crate) fn insert(&mut self, ticket: Ticket, pending: Pending) {
        self.routes += u32::from(pending.waits_for_routes());
        self.pending.insert(ticket.0, pending);
    }

    /// The next step after the answer with that ticket. `None`: it was answered before.
    pub(crate) fn take(&mut self, ticket: Ticket) -> Option<Pending> {
        let pending = self.pending.remove(&ticket.0)?;
        self.routes -= u32::from(pending.waits_for_routes());
        Some(pending)
    }

    /// Notes that a connection waits for one more SUBACK.
    pub(crate) fn add_suback(&mut self, serial: u64) {
        *self.subacks.entry(serial).or_default() += 1;
    }

    /// One SUBACK can leave, or its connection has gone.
    pub(crate) fn remove_suback(&mut self, serial: u64) {
        if let Some(count) = self.subacks.get_mut(&serial) {
            *count -= 1;
            if *count == 0 {
                self.subacks.remove(&serial);
            }
        }
    }

    /// True if a connection waits for a SUBACK: later ones must not overtake it.
    pub(crate) fn has_suback(&self, serial: u64) -> bool {
        self.subacks.contains_key(&serial)
    }

    /// True if a SUBACK that could leave now has to wait: for routes of other clients, which the subscription may share, or for
    /// an earlier SUBACK.
    pub(crate) fn delays_suback(&self, serial: u64) -> bool {
        self.routes > 0 || self.has_suback(serial)
    }

    /// Gives up the capacity of a peak.
    pub(crate) fn shrink(&mut self) {
        self.pending.shrink();
        self.subacks.shrink();
    }
}

impl Pending {
    fn waits_for_routes(&self) -> bool {
        matches!(self, Pending::Subscribe { .. } | Pending::Settle { .. } | Pending::Decline { .. })
    }
}
