//! Merge: a client has two sessions, because a network split has left the older one behind on another node. When the two
//! nodes are connected again, the newer session requests the older one, which ends.
//!
//! The steps are those of a handoff (`handoff.rs`), but the session exists already. It keeps its subscriptions and its will.
//! The messages of the older session are delivered before all that come since. A message that both sessions have received
//! is delivered once, see [`crate::sessions::handoff::dedup`]. A session that began with a clean start takes nothing: the older one
//! ends, and its will is published.

use std::collections::BTreeSet;

use model::Destination;
use model::access::SessionRights;
use model::routing::frame::{HOPS_MAX, PublicationId};
use model::routing::groups::shared_key;
use model::routing::linked;
use model::routing::subscription::Subscription;
use model::timing::shard::{ARRIVING_LIMIT_MS, SLOW_HANDOFF_MS};
use mqtt::session::InflightState;
use mqtt::{Now, QoS, topic};

use crate::clients::client::{Client, State, unacknowledged_messages};
use crate::clients::mailbox::QueuedMessage;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::handoff::dedup::MigrationDedup;
use crate::sessions::handoff::migration::{HandoffMessage, MovingSession};
use crate::sessions::handoff::registry::AbsenceReason;
use crate::sessions::step::SessionStep;
use crate::sessions::transit::{ArrivingSession, ArrivingStep};
use crate::shard::deliver::delivery_qos;
use crate::{Directory, Effects, Handoff, RouteSyncScope, Shard};

impl Shard {
    /// Merges the messages of an older session into the current one.
    pub(super) fn merge_older_session(
        &mut self,
        slot: u32,
        from: Destination,
        request: u64,
        older: MovingSession,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(arriving) = &mut self.clients[slot].arriving else { return };
        (arriving.from, arriving.step, arriving.give_up_at) = (from, ArrivingStep::TakenIn, now.plus(SLOW_HANDOFF_MS));
        // The client must not again get messages that the older session has delivered. Messages that are still queued in the
        // older session arrive with that session.
        let waiting: BTreeSet<PublicationId> = older.messages.iter().map(|queued| queued.publication).collect();
        let has_got = |queued: &QueuedMessage| {
            queued.group == 0
                && older.received.binary_search(&queued.publication).is_ok()
                && !waiting.contains(&queued.publication)
        };
        arriving.held.retain(|queued| !has_got(queued));
        let inflight = InflightState::decode(&older.inflight).unwrap_or_default();
        let mut messages = self.sessions.dedup.take_in_doubt(slot);
        messages.retain(|queued| older.received.binary_search(&queued.publication).is_err());
        messages.extend(unacknowledged_messages(&inflight).chain(older.messages));
        let messages = self.select_undelivered(slot, messages, fx);
        self.sessions.dedup.track_publications(slot, older.received);
        self.enqueue_all(slot, messages, fx);
        self.send_queued(slot, fx);
        self.clients.arm_timer(slot);
        self.after_routes_synced(RouteSyncScope::Handoff, SessionStep::Settle { slot, request }, now, fx);
    }

    /// Selects the messages of an older session that the client has not got yet. Messages of a shared group that the newer
    /// session does not belong to go to another member, if there is any.
    pub(super) fn select_undelivered(
        &mut self,
        slot: u32,
        messages: Vec<QueuedMessage>,
        fx: &mut impl Effects,
    ) -> Vec<QueuedMessage> {
        let (created_at, tags) =
            (self.clients[slot].info.created_at, self.subscriptions.group_tags(slot, &self.clients));
        let mut owed = Vec::new();
        for queued in messages {
            let is_owed = if queued.group != 0 {
                tags.contains(&queued.group) || !self.return_message_to_group(&queued, fx)
            } else {
                // If it is unknown whether the newer session also has the message, a duplicate is accepted only for QoS 1.
                match (self.sessions.dedup.has_received(slot, queued.publication), queued.options().qos) {
                    (Some(is_received), 1 | 2) => !is_received,
                    (_, 1) => true,
                    _ => queued.message.view().created.0 < created_at,
                }
            };
            if is_owed {
                match self.acl().withholding_reason(
                    slot,
                    &queued.message,
                    queued.options().qos,
                    SessionRights::Kept,
                    fx,
                ) {
                    Some(reason) => self.reporter().record_drop(Some(slot), &queued.message.view(), reason, fx),
                    None => owed.push(queued),
                }
            }
        }
        self.sessions.dedup.track_publications(slot, owed.iter().map(|queued| queued.publication));
        owed
    }

    /// Gives the late messages of groups that the client has left to other members, and returns the rest. A message with QoS 1
    /// or 2 stays if its group has no member.
    pub(super) fn return_to_left_groups(
        &mut self,
        slot: u32,
        mut late: Vec<QueuedMessage>,
        fx: &mut impl Effects,
    ) -> Vec<QueuedMessage> {
        let tags = self.subscriptions.group_tags(slot, &self.clients);
        late.retain(|queued| {
            if queued.group == 0 || tags.contains(&queued.group) {
                return true;
            }
            let Some(group) = self.subscriptions.group_with_tag(queued.group, queued.message.view().topic, fx) else {
                return queued.options().qos > 0;
            };
            self.redispatch_to_group(&shared_key(&group.name, &group.filter), &queued.message, HOPS_MAX, fx);
            false
        });
        late
    }
}

impl Handoff<'_> {
    /// Requests an older session of the client from another node, if one exists. The node `done` is skipped, because its
    /// session was just received.
    pub(super) fn merge_next_older_session(
        &mut self,
        slot: u32,
        done: Option<Destination>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(client) = self.clients.get_mut(slot) else { return };
        let stamp = client.stamp;
        // Only the node with the newest session of the client requests the older sessions.
        let is_newest = self.registry.owner(&client.id).is_none_or(|(_, claimed)| claimed < stamp);
        if client.arriving.is_some() || !client.is_here() || !is_newest || client.is_replicated() {
            return;
        }
        let older = self.registry.peers_with_older_claim(&client.id, stamp);
        let mut older = older.into_iter().filter(|destination| Some(*destination) != done);
        let claimant = &client.encode_claimant(self.settings.session_owner);
        if client.info.discards_older {
            for destination in older {
                let message = HandoffMessage::Ask { discard: true, stamp, claimant };
                message.send(destination, &client.id, self.rng.next_u64(), fx);
            }
            return;
        }
        let Some(from) = older.next() else { return };
        let request = self.rng.next_u64();
        let message = HandoffMessage::Ask { discard: false, stamp, claimant };
        message.send(from, &client.id, request, fx);
        let arriving = ArrivingSession::new(from, request, ArrivingStep::Asked, now.plus(ARRIVING_LIMIT_MS));
        client.arriving = Some(Box::new(arriving));
        self.dedup.track_publications(slot, []);
        self.clients.arm_timer(slot);
    }
}

impl Directory {
    /// True if `request` is the pending session request of [`Handoff::merge_next_older_session`].
    pub(super) fn awaits_merge(&self, slot: u32, request: u64) -> bool {
        let arriving = self[slot].arriving.as_ref();
        arriving.is_some_and(|a| a.step == ArrivingStep::Asked && a.request == request)
    }

    /// True for a QoS 2 message that arrived while two sessions were merged, but was published before the newer session
    /// began. The older session already supplies such a message. QoS 1 messages may be delivered twice.
    pub(super) fn is_for_older_session(&self, slot: u32, queued: &QueuedMessage) -> bool {
        let view = queued.message.view();
        queued.group == 0 && view.qos == QoS::ExactlyOnce && view.created.0 < self[slot].info.created_at
    }
}

impl Subscriptions {
    /// Matches the messages that reached the old node during a handoff against the client's changed subscriptions.
    pub(super) fn rematch_late_messages(
        &self,
        slot: u32,
        late: Vec<QueuedMessage>,
        clients: &Directory,
    ) -> Vec<QueuedMessage> {
        let client = &clients[slot];
        let (mut messages, mut seen) = (Vec::new(), BTreeSet::new());
        for queued in late {
            let view = queued.message.view();
            // Always keep a message of a shared group, because no other member gets it.
            if queued.group != 0 {
                messages.push(queued);
                continue;
            }
            if !seen.insert(queued.publication) {
                continue;
            }
            let is_wanted =
                |s: &&Subscription| s.group().is_none() && topic::matches(self.index.filter(s.filter), view.topic);
            for subscription in client.subscriptions().iter().filter(is_wanted) {
                let mut options = subscription.options();
                if options.no_local && linked::is_own_message(&view, &client.id) {
                    continue;
                }
                options.qos = delivery_qos(options.qos, view.qos, &client.zone);
                options.retain_as_published &= view.retain;
                messages.push(QueuedMessage { options: options.pack(), ..queued.clone() });
            }
        }
        messages
    }
}

impl MigrationDedup {
    /// Starts to record which messages a session receives, because an unreachable node may have another session of the
    /// client.
    pub(in crate::sessions) fn track_received_messages(&mut self, slot: u32, clients: &Directory) {
        let client = &clients[slot];
        if !client.is_replicated() && (client.expiry > 0 || !client.info.discards_older) {
            self.track_all_publications(slot);
            self.track_publications(slot, client.mailbox.iter().map(|queued| queued.publication));
        }
    }

    /// Marks the QoS 2 messages of a handed-off session as in doubt: the new node is lost, and may have delivered them. They
    /// must not be delivered twice, so they wait until that node is back, and are dropped if it has ended. Returns the
    /// number of dropped messages.
    pub(super) fn mark_qos2_in_doubt(&mut self, slot: u32, client: &mut Client, absence: AbsenceReason) -> usize {
        if let State::Disconnected(kept) = &mut client.state {
            kept.inflight.mark_qos2_released();
        }
        let in_doubt = client.mailbox.take_qos2();
        if absence != AbsenceReason::OutOfReach {
            return in_doubt.len();
        }
        self.track_all_publications(slot);
        self.track_publications(slot, client.mailbox.iter().map(|queued| queued.publication));
        self.keep_in_doubt(slot, in_doubt);
        0
    }
}
