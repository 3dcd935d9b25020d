//! The tickets of acknowledgements that cannot leave at once. Each wait is a *hold* on the ticket: the write of a retained or delayed
//! message, a quorum of the Raft log. The ticket ends with its last hold, and has the first error of any.
//! The session then sends the acknowledgement in the order of the packets [MQTT-4.6.0-2].
//!
//! One ticket stands for a message, for a burst, or for all answers of a turn that changed sessions on the local disk.

use model::collections::shrink::Shrink;
use mqtt::Reason;
use mqtt::session::{AckTicket, Session};
use slab::Slab;

use crate::Ticket;

/// A PUBACK or PUBREC that is delayed until all operations of its ticket (disk writes, Raft commits) have finished.
#[derive(Clone, Copy)]
pub(crate) struct DeferredAck {
    pub slot: u32,
    /// The serial number of the connection. The client may have a newer connection when the ticket ends.
    pub serial: u64,
    pub ack: AckTicket,
    /// The reason code to send if none of the awaited operations fails.
    pub reason: Reason,
}

/// The open tickets (delayed acknowledgements) of a shard. The low half of a [`Ticket`] is the slab key of its entry. The
/// high half is a sequence number, so that a late release cannot end another ticket.
#[derive(Default)]
pub struct Tickets {
    open: Slab<OpenTicket>,
    issued: u64,
}

struct OpenTicket {
    number: u64,
    holds: u32,
    error: Option<Reason>,
    deferred: Option<DeferredAck>,
    /// The ticket that waits for the end of this one.
    next: Option<Ticket>,
}

impl Tickets {
    /// Adds a wait (hold) to `ticket`, or to a new ticket if it is `None`. Each hold needs one call of
    /// [`crate::Shard::on_hold_released`].
    #[inline]
    pub fn add_hold(&mut self, ticket: Option<Ticket>) -> Ticket {
        if let Some(ticket) = ticket {
            self.entry(ticket).expect("a ticket gets its holds before the first release").holds += 1;
            return ticket;
        }
        self.issued += 1;
        let key =
            self.open.insert(OpenTicket { number: self.issued, holds: 1, error: None, deferred: None, next: None });
        Ticket(self.issued << 32 | key as u64)
    }

    /// Returns a ticket that waits for both. It is `later`, if that exists.
    pub(crate) fn join(&mut self, earlier: Option<Ticket>, later: Option<Ticket>) -> Option<Ticket> {
        let (Some(earlier), Some(later)) = (earlier, later) else { return earlier.or(later) };
        self.entry(earlier).expect("tickets are joined before their first release").next = Some(later);
        Some(self.add_hold(Some(later)))
    }

    /// True if a ticket still waits for at least one operation.
    pub fn has_pending_waits(&mut self, ticket: Ticket) -> bool {
        self.entry(ticket).is_some()
    }

    #[inline]
    pub(crate) fn attach_ack(&mut self, ticket: Ticket, deferred: DeferredAck) {
        self.entry(ticket).expect("a ticket gets its acknowledgement before the first release").deferred =
            Some(deferred);
    }

    /// Ends one wait of a ticket. After the last wait, returns the acknowledgement with its final reason code.
    #[inline]
    pub(crate) fn release(&mut self, ticket: Ticket, reason: Reason) -> Option<DeferredAck> {
        let entry = self.entry(ticket)?;
        entry.error = entry.error.or(reason.is_error().then_some(reason));
        entry.holds -= 1;
        if entry.holds > 0 {
            return None;
        }
        let OpenTicket { error, deferred, next, .. } = self.open.remove(slab_key(ticket));
        match next {
            Some(next) => self.release_joined(next, error),
            None => deferred.map(|deferred| DeferredAck { reason: error.unwrap_or(deferred.reason), ..deferred }),
        }
    }

    #[cold]
    fn release_joined(&mut self, ticket: Ticket, error: Option<Reason>) -> Option<DeferredAck> {
        self.release(ticket, error.unwrap_or(Reason::Success))
    }

    /// Removes a ticket, whatever it still waits for. The caller has to answer the client.
    pub(crate) fn cancel(&mut self, ticket: Ticket) {
        if self.has_pending_waits(ticket) {
            self.open.remove(slab_key(ticket));
        }
    }

    /// Moves the delayed PUBRECs of a session from its `last` connection to its `current` connection. Each PUBREC is sent
    /// when the awaited operations have finished, not when the client repeats the PUBLISH.
    pub(crate) fn move_to_new_connection(&mut self, last: u64, current: u64, session: &mut Session) {
        if session.awaiting_rel_count() == 0 || last == 0 || self.open.is_empty() {
            return;
        }
        let all = self.open.iter_mut().filter_map(|(_, entry)| Some((entry.number, entry.deferred.as_mut()?)));
        let mut own: Vec<_> = all.filter(|(_, deferred)| deferred.serial == last).collect();
        own.sort_unstable_by_key(|(number, _)| *number);
        for (_, deferred) in own {
            if let Some(ack) = session.restore_deferred_ack(deferred.ack) {
                (deferred.serial, deferred.ack) = (current, ack);
            }
        }
    }

    #[inline]
    fn entry(&mut self, ticket: Ticket) -> Option<&mut OpenTicket> {
        self.open.get_mut(slab_key(ticket)).filter(|entry| entry.number as u32 == (ticket.0 >> 32) as u32)
    }

    /// Frees unused capacity after a load peak.
    pub(crate) fn shrink(&mut self) {
        self.open.shrink();
    }
}

fn slab_key(ticket: Ticket) -> usize {
    ticket.0 as u32 as usize
}
