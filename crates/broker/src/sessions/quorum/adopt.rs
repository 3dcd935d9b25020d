//! A session moves from memory into the Raft log: after an upgrade or a change of the settings. Its client has to connect again.
//!
//! 1. The Raft log gets its subscriptions. Meanwhile its mailbox takes messages as before, and a CONNECT waits.
//! 2. When all nodes send its messages to the Raft log, and the earlier ones are here, the Raft log gets the rest of the session.
//!    It removes the copies that it has queued meanwhile. A flush first brings in those that are still on their way.

mod arrival;
pub mod requests;

use model::ConnectionEndCause;
use model::timing::replica::LAG_MS;
use model::timing::shard::SHARD_HOP_MS;
use mqtt::{Now, Reason};
use replica::request::Request;

use self::requests::{adopted_terms, fits_adoption_requests};
use crate::clients::client::State;
use crate::clients::pending_conn::WaitingConn;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::qos0::state::FlushWaiter;
use crate::sessions::quorum::wait::AfterCommit;
use crate::sessions::transit::{AdoptingSession, Transit};
use crate::{Directory, Effects, Quorum, Shard};

/// Number of client slots that one periodic sweep examines for sessions to move into the Raft log: 10,000 per second.
const SLOTS_A_SWEEP: u32 = 500;

impl Shard {
    /// Starts the move into the Raft log (step 1) for the sessions in the next range of slots.
    pub(super) fn start_next_adoptions(&mut self, now: Now, fx: &mut impl Effects) {
        let outbox = &mut self.sessions.outbox;
        if !outbox.can_adopt() {
            return;
        }
        let Some(from) = outbox.adopting_from.or_else(|| std::mem::take(&mut outbox.has_unadopted).then_some(0)) else {
            return;
        };
        outbox.adopting_from = Some(from + SLOTS_A_SWEEP).filter(|next| *next < self.clients.slot_end());
        for slot in from..from + SLOTS_A_SWEEP {
            let Some(client) =
                self.clients.get(slot).filter(|c| self.sessions.outbox.should_replicate(c) && !c.is_replicated())
            else {
                continue;
            };
            // A peer asks for the session of a client id that it claims, unless its client has a replicated one.
            let outbox = &self.sessions.outbox;
            let is_claimed = self.sessions.registry.owner(&client.id).is_some();
            let is_contested =
                client.arriving.is_some() || (is_claimed && !outbox.may_have_session_or_will(&client.id));
            if outbox.can_adopt_now(&client.id) && client.is_here() && !is_contested && fits_adoption_requests(client) {
                self.prepare_move_to_log(slot, now, fx);
            } else {
                self.sessions.outbox.has_unadopted |= !matches!(client.state.transit(), Some(Transit::Attaching(_)));
            }
        }
    }

    fn prepare_move_to_log(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        debug_assert!(self.clients[slot].is_kept_here(), "only a persistent session moves into the Raft log, and once");
        if self.clients[slot].is_connected() {
            self.clients[slot].will = None;
            self.disconnect_with_reason(slot, Reason::ServerBusy, ConnectionEndCause::Adopted, now, fx);
        }
        let Some(serial) = self.clients.begin_adopting(slot, None, now) else { return };
        let (client, mut buffer) = (&self.clients[slot], Vec::new());
        let subscriptions = self.clients.subscriptions_for_log(slot, &self.subscriptions);
        let group = self.sessions.outbox.group_of(&client.id);
        self.sessions
            .outbox
            .push_request(group, &Request::Prepare(adopted_terms(client, &mut buffer, fx), subscriptions));
        self.sessions.outbox.wait_for_log(group, slot, serial, AfterCommit::Adopt, now, &self.clients);
    }

    /// The mailbox has all messages that have bypassed the Raft log.
    pub(in crate::sessions) fn flush_for_adoption(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let group = self.sessions.outbox.group_of(&self.clients[slot].id);
        let Some(Transit::Adopting(adopting)) = self.clients[slot].state.transit_mut() else { return };
        let serial = adopting.serial;
        if self.sessions.registry.has_unreachable_peer() {
            return self.finish_adoption(slot, serial, now, fx);
        }
        (adopting.done_at, adopting.late) = (None, Some(Default::default()));
        let waiter = FlushWaiter::Adoption { slot, serial };
        self.sessions.outbox.await_flush(group, vec![waiter], now, &mut self.clients);
    }

    pub(super) fn on_adoption_flushed(&mut self, slot: u32, serial: u64, now: Now, fx: &mut impl Effects) {
        let has_all_peers = !self.sessions.registry.has_unreachable_peer();
        let Some(adopting) = self.clients.adopting_state(slot, serial) else { return };
        // A node that lags may not have sent its messages to the Raft log.
        let is_sure = has_all_peers && now < adopting.sure_until;
        adopting.late.take_if(|_| !is_sure).into_iter().flatten().for_each(|queued| self.enqueue(slot, queued, fx));
        self.finish_adoption(slot, serial, now, fx);
    }

    /// Completes the move of a session into the Raft log (step 2).
    fn finish_adoption(&mut self, slot: u32, serial: u64, now: Now, fx: &mut impl Effects) {
        if !self.send_session_to_log(slot, now, fx) {
            return self.give_up_adopting(slot, serial, now, fx);
        }
        let client = self.sessions.remove_replicated_client(slot, now, &mut self.clients, &mut self.subscriptions, fx);
        let Some(Transit::Adopting(adopting)) = client.state.into_transit() else { return };
        if let Some(request) = adopting.asked {
            self.sessions.outbox.refuse_session(&client.id, request, fx);
        }
        if let Some(waiting) = adopting.waiting {
            self.connect_after_handoff(waiting, now, fx);
        }
    }

    /// Cancels the move of a session into the Raft log. The session stays in memory for now, or on the node from which it arrives.
    pub(super) fn give_up_adopting(&mut self, slot: u32, serial: u64, now: Now, fx: &mut impl Effects) {
        let Some(AdoptingSession { kept, waiting, asked, late, sent_ahead, .. }) =
            self.clients.adopting_state(slot, serial).map(std::mem::take)
        else {
            return;
        };
        let id = self.clients[slot].id.clone();
        if let Some(waiting) = waiting {
            self.reporter().refuse_waiting(waiting, Reason::ServerUnavailable, fx);
        }
        if self.clients[slot].arriving.is_some() {
            self.abandon_arrival(slot, fx);
        } else {
            self.clients[slot].state = State::Disconnected(Box::new(kept));
            let messages = sent_ahead.into_iter().flatten().chain(late.into_iter().flatten());
            messages.for_each(|queued| self.enqueue(slot, queued, fx));
            self.clients.arm_timer(slot);
            self.sessions.outbox.push_request(self.sessions.outbox.group_of(&id), &Request::Unprepare(&id));
            self.sessions.outbox.has_unadopted = true;
        }
        if let Some(request) = asked {
            self.session_requested(&id, request, now, fx);
        }
    }
}

impl Quorum<'_> {
    /// Moves all persistent sessions into the Raft log from now on, whatever their zones say. Returns how many are not there
    /// yet.
    pub fn replicate_all_sessions(&mut self) -> usize {
        self.outbox.has_unadopted |= !std::mem::replace(&mut self.outbox.adopts_all, true);
        let in_memory = self
            .clients
            .iter()
            .filter(|(_, c)| c.is_kept_here() && !matches!(c.state.transit(), Some(Transit::Attaching(_))));
        in_memory.count().max(usize::from(self.outbox.has_uncommitted_adoption()))
    }
}

impl RaftOutbox {
    /// True if the group of this client id has a leader and space.
    pub(in crate::sessions) fn can_adopt_now(&self, id: &str) -> bool {
        let outbox = &self[self.group_of(id)];
        outbox.is_ready() && !outbox.needs_backpressure()
    }

    fn has_uncommitted_adoption(&self) -> bool {
        !self.is_committed(self.last_adoption) && !self.is_lost(self.last_adoption)
    }
}

impl Directory {
    /// Returns the serial number of the attempt; `None` unless the session is here without a connection.
    fn begin_adopting(&mut self, slot: u32, waiting: Option<WaitingConn>, now: Now) -> Option<u64> {
        let (serial, sure_until) = (self.next_serial(), now.plus(LAG_MS));
        let State::Disconnected(kept) = &mut self[slot].state else { return None };
        let adopting =
            AdoptingSession { serial, kept: std::mem::take(kept), sure_until, waiting, ..Default::default() };
        self[slot].state = Transit::Adopting(adopting).into_state();
        Some(serial)
    }

    /// Lets step 2 of an adoption begin if step 1 is over, after a delay in which the last messages reach this shard.
    pub(in crate::sessions) fn schedule_adoption_flush(&mut self, slot: u32, now: Now) {
        if let Some(Transit::Adopting(adopting)) = self[slot].state.transit_mut() {
            adopting.done_at = adopting.is_routed.then(|| now.plus(SHARD_HOP_MS));
        }
        self.arm_timer(slot);
    }

    pub(in crate::sessions) fn adopting_state(&mut self, slot: u32, serial: u64) -> Option<&mut AdoptingSession> {
        match self.get_mut(slot)?.state.transit_mut() {
            Some(Transit::Adopting(adopting)) if adopting.serial == serial => Some(adopting),
            _ => None,
        }
    }
}
