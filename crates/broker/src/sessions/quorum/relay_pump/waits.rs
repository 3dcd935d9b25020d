//! Ends the waits of connections for relay queues, which `relay_order.rs` begins.

use std::collections::BTreeSet;

use model::DropReason;
use mqtt::{Now, Reason};
use replica::SessionGroups;

use crate::sessions::quorum::relay_state::{HeldMessage, RelayWait};
use crate::{Effects, Shard};

impl Shard {
    /// Ends the waits whose deadline is at or before `until`. Their messages may then arrive out of order.
    pub(in crate::sessions::quorum) fn end_relay_waits(&mut self, until: Now, now: Now, fx: &mut impl Effects) {
        while let Some(first) = self.sessions.relays.waits.first_entry().filter(|first| first.get().until <= until) {
            let (number, mut wait) = first.remove_entry();
            if let Some(will) = wait.will.filter(|_| until == now)
                && self.clients.conn_with_serial(wait.slot, wait.serial).is_some()
            {
                self.quorum().pause_until_will_applied(wait.slot, will, now, fx);
                wait.barriers = SessionGroups::NONE;
            }
            self.end_relay_wait(number, wait, now, fx);
        }
    }

    /// Sends the held messages of refused connections. These are read again, and their next messages must not overtake.
    pub(in crate::sessions::quorum) fn release_held_messages_of(
        &mut self,
        serials: &BTreeSet<u64>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let is_over = |_: &u64, wait: &mut RelayWait| wait.held.is_some() && serials.contains(&wait.serial);
        for (number, wait) in self.sessions.relays.waits.extract_if(.., is_over).collect::<Vec<_>>() {
            self.end_relay_wait(number, wait, now, fx);
        }
    }

    pub(in crate::sessions::quorum) fn end_relay_wait(
        &mut self,
        number: u64,
        wait: RelayWait,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let RelayWait { slot, serial, source, held, barriers, ticket, .. } = wait;
        if let Some(held) = held {
            self.release_held_message(slot, serial, *held, now, fx);
        }
        match ticket {
            Some(ticket) => _ = self.end_ack_wait(ticket, Reason::Success, fx),
            None => self.sessions.outbox.resume(serial, source, number),
        }
        if let Some(conn) = self.clients.conn_with_serial(slot, serial) {
            self.sessions.outbox.pause_until_applied_in(slot, barriers, now, &mut self.clients, fx);
            self.resume_after_ack(slot, conn, now, fx);
        }
    }

    fn release_held_message(&mut self, slot: u32, serial: u64, held: HeldMessage, now: Now, fx: &mut impl Effects) {
        // The message has been refused if its ticket has ended.
        if held.answer.is_some_and(|(.., ticket)| !self.tickets.has_pending_waits(ticket)) {
            return;
        }
        // Earlier messages of a closed connection may have been withdrawn. The client repeats all that are unacknowledged.
        let is_connected = self.clients.conn_with_serial(slot, serial).is_some();
        if !is_connected && let Some((.., ticket)) = held.answer {
            self.end_ack_wait(ticket, Reason::QuotaExceeded, fx);
            return;
        }
        let outbox = &mut self.sessions.outbox;
        let mark = outbox.staged_count;
        for (n, (groups, frame)) in held.frames.iter().enumerate() {
            if n == 0 { outbox.stage_frame(*groups, [frame, &[]]) } else { outbox.stage_variant(*groups, [frame, &[]]) }
        }
        if is_connected && let Some(publisher) = &mut self.clients[slot].publisher {
            let trail = &mut publisher.routes.trail;
            (trail.batch, trail.direct_batch) = (outbox.next_batch(), outbox.next_batch());
        }
        let Some((by, ack, ticket)) = held.answer else { return outbox.flush_staged() };
        let is_taken = outbox.publish(by, mark);
        if !is_taken {
            outbox.discard_staged();
            self.reporter().record_drops(Some(slot), 1, DropReason::NoCapacity, fx);
        } else {
            outbox.slow_down(serial);
            let groups = outbox.groups_since(mark);
            self.answer_publish_after_log(slot, groups, ack, Reason::Success, Some(ticket), now, fx);
        }
        self.end_ack_wait(ticket, if is_taken { Reason::Success } else { Reason::QuotaExceeded }, fx);
    }
}
