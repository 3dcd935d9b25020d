//! Merge: a client has two sessions, as a network split has left the older one behind on another node. When the two nodes
//! hear of one another again, the newer session asks for the older one, which ends.
//!
//! The steps are those of a handoff (`handoff.rs`), but the session exists already. It keeps its subscriptions and its will.
//! The messages of the older session are delivered before all that come since. A message that both sessions have received
//! is delivered once, see [`crate::publication_marks`]. A session that began with a clean start takes nothing: the older one
//! ends, and its will is published.

use std::collections::BTreeSet;

use mqtt::session::Inflight;
use mqtt::{Now, QoS, topic};

use super::Shard;
use super::deliver::granted;
use super::handoff::ARRIVING_LIMIT_MS;
use crate::client::{Arriving, ArrivingStep, State, unacknowledged};
use crate::effects::{Effects, Extent};
use crate::frame::Publication;
use crate::linked;
use crate::mailbox::QueuedMessage;
use crate::migration::{HandoffMessage, MovingSession};
use crate::pending::Pending;
use crate::registry::Absence;
use crate::routes::Destination;
use crate::subscription::Subscription;

impl Shard {
    /// Asks another node for an older session of the client, if there is any. `done`: a node that has just given its session.
    pub(super) fn merge_next(
        &mut self,
        slot: u32,
        done: Option<Destination>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(client) = self.clients.get_mut(slot) else { return };
        let stamp = client.stamp;
        // The newest session asks the others.
        let is_newest = self.registry.owner(&client.id).is_none_or(|(_, claimed)| claimed < stamp);
        if client.arriving.is_some() || !client.is_here() || !is_newest || client.is_replicated {
            return;
        }
        let older = self.registry.older(&client.id, stamp);
        let mut older = older.into_iter().filter(|destination| Some(*destination) != done);
        let claimant = &client.claimant(self.settings.session_owner);
        if client.info.discards_older {
            for destination in older {
                let message = HandoffMessage::AskAs { discard: true, stamp, claimant };
                fx.send_handoff(destination, &client.id, &message.encode(&client.id, self.rng.next()));
            }
            return;
        }
        let Some(from) = older.next() else { return };
        let request = self.rng.next();
        let message = HandoffMessage::AskAs { discard: false, stamp, claimant };
        fx.send_handoff(from, &client.id, &message.encode(&client.id, request));
        let arriving = Arriving::new(from, request, ArrivingStep::Asked, now.plus(ARRIVING_LIMIT_MS));
        client.arriving = Some(Box::new(arriving));
        self.dedup.remember(slot, []);
        self.clients.arm(slot);
    }

    /// True if the request is that of [`Shard::merge_next`].
    pub(super) fn awaits_merge(&self, slot: u32, request: u64) -> bool {
        let arriving = self.clients[slot].arriving.as_ref();
        arriving.is_some_and(|a| a.step == ArrivingStep::Asked && a.request == request)
    }

    /// Takes the messages of the older session; `None`: there is none any more.
    pub(super) fn merge(
        &mut self,
        slot: u32,
        from: Destination,
        request: u64,
        older: Option<&[u8]>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(older) = older.and_then(MovingSession::decode) else {
            return self.finish_arrival(slot, Vec::new(), now, fx);
        };
        let Some(arriving) = &mut self.clients[slot].arriving else { return };
        (arriving.from, arriving.step) = (from, ArrivingStep::TakenIn);
        // The client must not get messages again that the older session has delivered. Messages that still wait there come with
        // it.
        let waiting: BTreeSet<Publication> = older.messages.iter().map(|queued| queued.publication).collect();
        let has_got = |queued: &QueuedMessage| {
            queued.group == 0
                && older.received.binary_search(&queued.publication).is_ok()
                && !waiting.contains(&queued.publication)
        };
        arriving.held.retain(|queued| !has_got(queued));
        let inflight = Inflight::decode(&older.inflight).unwrap_or_default();
        let mut messages = self.dedup.take_in_doubt(slot);
        messages.retain(|queued| older.received.binary_search(&queued.publication).is_err());
        messages.extend(unacknowledged(&inflight).chain(older.messages));
        let messages = self.still_owed(slot, messages, fx);
        self.dedup.remember(slot, older.received);
        self.enqueue_all(slot, messages, fx);
        self.pump(slot, fx);
        self.when_routes_in(Extent::Delivered, Pending::Settle { slot, request }, now, fx);
    }

    /// Selects the messages of an older session that the client has not got yet. Messages of a shared group that the newer
    /// session does not belong to go to another member, if there is any.
    pub(super) fn still_owed(
        &mut self,
        slot: u32,
        messages: Vec<QueuedMessage>,
        fx: &mut impl Effects,
    ) -> Vec<QueuedMessage> {
        let client = &self.clients[slot];
        let created_at = client.info.created_at;
        let groups = client.groups();
        let groups = groups.iter().filter_map(|number| self.subscriptions.groups.group(*number));
        let tags: Vec<u32> = groups.map(|group| group.tag).collect();
        let mut owed = Vec::new();
        for queued in messages {
            let is_owed = if queued.group != 0 {
                tags.contains(&queued.group) || !self.give_back_to_group(&queued, fx)
            } else {
                // If it is unknown whether the newer session has the message too, only QoS 1 may come twice.
                match (self.dedup.has_received(slot, queued.publication), queued.options().qos) {
                    (Some(is_received), 1 | 2) => !is_received,
                    (_, 1) => true,
                    _ => queued.message.view().created.0 < created_at,
                }
            };
            if is_owed {
                owed.push(queued);
            }
        }
        self.dedup.remember(slot, owed.iter().map(|queued| queued.publication));
        owed
    }

    /// Whether a message that came during a merge was meant for the older session: it was published before the newer one began,
    /// and has come through the older one. QoS 1 messages may come twice.
    pub(super) fn is_outdated(&self, slot: u32, queued: &QueuedMessage) -> bool {
        let view = queued.message.view();
        queued.group == 0
            && view.qos == QoS::ExactlyOnce
            && view.created.0 < self.clients[slot].info.created_at
    }

    /// Selects late messages by the current subscriptions: the client has changed them since they were sent to its old node.
    pub(super) fn as_subscribed_now(&self, slot: u32, late: Vec<QueuedMessage>) -> Vec<QueuedMessage> {
        let client = &self.clients[slot];
        let (mut messages, mut seen) = (Vec::new(), BTreeSet::new());
        for queued in late {
            let view = queued.message.view();
            // No other member of the group gets the message.
            if queued.group != 0 {
                messages.push(queued);
                continue;
            }
            if !seen.insert(queued.publication) {
                continue;
            }
            let is_wanted = |s: &&Subscription| {
                s.group().is_none() && topic::matches(self.subscriptions.index.filter(s.filter), view.topic)
            };
            for subscription in client.subscriptions().iter().filter(is_wanted) {
                let mut options = subscription.options();
                if options.no_local && linked::is_own(&view, &client.id) {
                    continue;
                }
                options.qos = granted(options.qos, view.qos, &client.zone);
                options.retain_as_published &= view.retain;
                messages.push(QueuedMessage { options: options.pack(), ..queued.clone() });
            }
        }
        messages
    }

    /// Remembers from now on what a session receives, as a node out of reach may have another session of the client.
    pub(super) fn remember_receipts(&mut self, slot: u32) {
        let client = &self.clients[slot];
        if !client.is_replicated && (client.expiry > 0 || !client.info.discards_older) {
            self.dedup.remember_all(slot);
            self.dedup.remember(slot, client.mailbox.iter().map(|queued| queued.publication));
        }
    }

    /// The node that was given a session is lost, and may have delivered its messages. A QoS 2 message must not come twice: it
    /// waits until that node is back, and is dropped if the node has ended.
    pub(super) fn keep_given_in_doubt(&mut self, slot: u32, absence: Absence, fx: &mut impl Effects) {
        self.clients.note_change(slot);
        let client = &mut self.clients[slot];
        if let State::Disconnected(kept) = &mut client.state {
            kept.inflight.release_qos2();
        }
        let in_doubt = client.mailbox.take_qos2();
        let publications: Vec<Publication> = client.mailbox.iter().map(|queued| queued.publication).collect();
        if absence == Absence::OutOfReach {
            self.dedup.remember_all(slot);
            self.dedup.remember(slot, publications);
            self.dedup.keep_in_doubt(slot, in_doubt);
        } else {
            self.dropped_many(Some(slot), in_doubt.len(), crate::DropReason::NodeLost, fx);
        }
    }
}
