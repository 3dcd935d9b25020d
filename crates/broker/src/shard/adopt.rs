//! A session moves from memory into the Raft log: after an upgrade or a change of the settings. Its client has to connect again.
//!
//! 1. The Raft log gets its subscriptions. Meanwhile its mailbox takes messages as before, and a CONNECT waits.
//! 2. When all nodes send its messages to the Raft log, and the earlier ones are here, the Raft log gets the rest of the session.

use std::collections::BTreeMap;

use mqtt::session::Entry;
use mqtt::{Now, Reason};

use super::Shard;
use crate::client::{Adopting, Client, State};
use crate::effects::Effects;
use crate::event::Cause;
use crate::mailbox::QueuedMessage;
use crate::pending_conn::{PendingConn, WaitingConn};
use crate::replicated::notice::Mode;
use crate::replicated::request::{Adopted, Checked, Request, Subscription};
use crate::replicated::wait::Then;
use crate::subscription::Options;

/// Slots that are looked at in one sweep: 10,000 a second.
const SLOTS_A_SWEEP: u32 = 500;
/// Bytes of queued messages after which a request ends.
const PART_BYTES: usize = 4 << 20;
/// Bytes by which a request may exceed that: the window moves with the first one, and no message is split.
const EXCESS_BYTES_MAX: usize = 12 << 20;
/// Milliseconds after which the Raft log has all messages that the mailbox has too.
const SETTLE_MS: u64 = 100;

impl Shard {
    /// From now on all persistent sessions move into the Raft log, whatever their zones say. Returns the number that are not there yet.
    pub fn adopt_all(&mut self) -> usize {
        self.outbox.has_unadopted |= !std::mem::replace(&mut self.outbox.adopts_all, true);
        let in_memory =
            self.clients.iter().filter(|(_, c)| c.is_kept_here() && !matches!(c.state, State::Attaching(_)));
        in_memory.count().max(usize::from(!self.outbox.is_confirmed(self.outbox.last_adoption)))
    }

    /// Step 1 for some sessions.
    pub(super) fn adopt_some(&mut self, now: Now, fx: &mut impl Effects) {
        let outbox = &mut self.outbox;
        if outbox.mode != Mode::Ready || outbox.is_crowded() {
            return;
        }
        let Some(from) =
            outbox.adopting_from.or_else(|| std::mem::take(&mut outbox.has_unadopted).then_some(0))
        else {
            return;
        };
        outbox.adopting_from = Some(from + SLOTS_A_SWEEP).filter(|next| *next < self.clients.slot_end());
        for slot in from..from + SLOTS_A_SWEEP {
            let Some(client) = self.clients.get(slot).filter(|c| self.outbox.wants(c) && !c.is_replicated)
            else {
                continue;
            };
            let is_contested = client.arriving.is_some() || self.registry.owner(&client.id).is_some();
            if client.is_here() && !is_contested && fits_requests(client) {
                self.prepare(slot, now, fx);
            } else {
                self.outbox.has_unadopted |= !matches!(client.state, State::Attaching(_));
            }
        }
    }

    fn prepare(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        if self.clients[slot].is_connected() {
            self.clients[slot].will = None;
            self.dismiss(slot, Reason::ServerBusy, Cause::Adopted, now, fx);
        }
        let (serial, subscriptions) = (self.clients.next_serial(), self.subscriptions_for_log(slot));
        let client = &mut self.clients[slot];
        let State::Disconnected(kept) = &mut client.state else { return };
        let kept = std::mem::take(&mut **kept);
        client.state =
            State::Adopting(Box::new(Adopting { serial, kept, done_at: None, waiting: None, asked: None }));
        self.outbox.request(&Request::Prepare(client.terms(&mut Vec::new()), subscriptions));
        self.wait_for_log(slot, serial, Then::Adopt, now);
    }

    fn subscriptions_for_log(&self, slot: u32) -> Vec<Subscription> {
        self.clients[slot].subscriptions().iter().map(|own| self.subscription_for_log(slot, *own)).collect()
    }

    pub(super) fn wait_for_adoption(&mut self, slot: u32, pending: PendingConn, fx: &mut impl Effects) {
        fx.pause(pending.conn);
        self.clients.bind(pending.conn, slot);
        let waiting = WaitingConn { pending, since: fx.stamp() };
        let last = self.clients[slot].waiting_mut().and_then(|last| last.replace(waiting));
        self.refuse_replaced(last, fx);
    }

    fn adopting(&mut self, slot: u32, serial: u64) -> Option<&mut Adopting> {
        match &mut self.clients.get_mut(slot)?.state {
            State::Adopting(adopting) if adopting.serial == serial => Some(adopting),
            _ => None,
        }
    }

    /// All messages that did not go to the Raft log have reached this node. Step 2 follows when they have surely reached this shard.
    pub(super) fn adoption_routed(&mut self, slot: u32, serial: u64, now: Now) {
        if let Some(adopting) = self.adopting(slot, serial) {
            adopting.done_at = Some(now.plus(SETTLE_MS));
            self.clients.arm(slot);
        }
    }

    /// Step 2.
    pub(super) fn adopt(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let (will, subscriptions) = (self.will_for_log(slot, now, fx), self.subscriptions_for_log(slot));
        let (client, mut buffer) = (&self.clients[slot], Vec::new());
        let State::Adopting(adopting) = &client.state else { return };
        if self.outbox.is_full() || !fits_requests(client) {
            return self.give_up_adopting(slot, adopting.serial, now, fx);
        }
        let (inflight, terms) = (&adopting.kept.inflight, client.terms(&mut buffer));
        let (awaiting_rel, messages) =
            (inflight.awaiting_rel().to_vec(), inflight.entries().map(sent).collect());
        let mut first =
            Some(Adopted { terms, subscriptions: subscriptions.clone(), will, awaiting_rel, messages });
        // Adopted messages go between the window and those that wait, so the last ones come first.
        for part in parts(&client.mailbox.iter().collect::<Vec<_>>()).into_iter().rev() {
            let mut adopted = first.take().unwrap_or_else(|| {
                self.outbox.close_batch();
                let (subscriptions, (will, awaiting_rel, messages)) =
                    (subscriptions.clone(), Default::default());
                Adopted { terms, subscriptions, will, awaiting_rel, messages }
            });
            adopted
                .messages
                .extend(part.iter().map(|m| (0, Some(Checked(m.message.as_bytes())), m.options, m.group)));
            self.outbox.request(&Request::Adopt(Box::new(adopted)));
        }
        self.outbox.last_adoption = self.outbox.next_batch();
        let client = self.leave_to_log(slot, now, fx);
        let State::Adopting(adopting) = client.state else { return };
        if let Some(request) = adopting.asked {
            self.refuse_session(&client.id, request, fx);
        }
        if let Some(waiting) = adopting.waiting {
            self.connect_again(waiting, now, fx);
        }
    }

    /// The session stays in memory for now.
    pub(super) fn give_up_adopting(&mut self, slot: u32, serial: u64, now: Now, fx: &mut impl Effects) {
        let Some(Adopting { kept, waiting, asked, .. }) = self.adopting(slot, serial).map(std::mem::take)
        else {
            return;
        };
        self.clients[slot].state = State::Disconnected(Box::new(kept));
        self.clients.arm(slot);
        let id = self.clients[slot].id.clone();
        self.outbox.request(&Request::Unprepare(&id));
        self.outbox.has_unadopted = true;
        if let Some(waiting) = waiting {
            self.refuse_waiting(waiting, Reason::ServerUnavailable, fx);
        }
        if let Some(request) = asked {
            self.session_requested(&id, request, now, fx);
        }
    }
}

fn fits_requests(client: &Client) -> bool {
    let largest = client.mailbox.iter().map(|queued| queued.message.as_bytes().len()).max();
    client.kept_bytes() - client.mailbox.bytes() + largest.unwrap_or(0) <= EXCESS_BYTES_MAX
}

/// Splits a queue into at least one part. Equal messages stay together, as the Raft log would take one for a copy of the other.
fn parts<'a>(queue: &'a [&'a QueuedMessage]) -> Vec<&'a [&'a QueuedMessage]> {
    let last: BTreeMap<&[u8], usize> =
        queue.iter().map(|queued| queued.message.as_bytes()).zip(0..).collect();
    let (mut parts, mut start, mut bytes, mut end) = (Vec::new(), 0, 0, 0);
    for (n, queued) in queue.iter().enumerate() {
        if bytes >= PART_BYTES && n > end {
            parts.push(&queue[start..n]);
            (start, bytes) = (n, 0);
        }
        bytes += queued.message.as_bytes().len();
        end = end.max(last[queued.message.as_bytes()]);
    }
    parts.push(&queue[start..]);
    parts
}

fn sent(entry: &Entry) -> (u16, Option<Checked<'_>>, u32, u32) {
    let delivery = entry.options();
    let identifier = delivery.subscription_ids.first().copied().unwrap_or(0);
    let options = Options {
        qos: delivery.qos as u8,
        no_local: false,
        retain_as_published: delivery.retain,
        identifier,
    };
    (
        entry.packet_id(),
        entry.message().map(|message| Checked(message.as_bytes())),
        options.pack(),
        delivery.tag,
    )
}
