//! The life of a will on a shard (`docs/dev/wills.md`). While its connection lasts, the Raft log gets a copy. When the connection ends,
//! the will gets its timestamp. It then waits in its session, in the Raft log, or in [`crate::sessions::handoff::held_wills`], and is
//! published.

use std::sync::Arc;

use cluster::Stamp;
use model::access::WillDropCause;
use model::routing::frame::{HOPS_MAX, PublicationId};
use model::routing::groups::shared_key;
use model::timing::replica::RETURN_SECS;
use model::timing::shard::LATE_WILL_MS;
use model::will_time::{ConnectionEnd, is_will_stamp, writer_node};
use model::{Destination, DropReason};
use mqtt::{MessageRef, Now};
use replica::notice::LoggedWill;
use replica::request::{self, CheckedMessage, Extension, WillRequest};

use crate::clients::client::Client;
use crate::clients::will::Will;
use crate::routing::subscriptions::Subscriptions;
use crate::routing::targets::Targets;
use crate::sessions::ShardSessions;
use crate::sessions::handoff::held_wills::{HeldWill, HeldWills};
use crate::sessions::handoff::migration::HandoffMessage;
use crate::sessions::handoff::published_wills::{PublishedWill, PublishedWills};
use crate::sessions::handoff::registry::ClaimRegistry;
use crate::sessions::header::{SessionHeader, encode_header};
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::will_copies::has_will_copy_in_log;
use crate::shard::access::AclCheck;
use crate::shard::deliver::MessageOrigin;
use crate::shard::retained_wills::{is_retained_by_same_client, value_of_later_connection, will_stamp};
use crate::{Directory, Effects, Handoff, OwnedProfile, Profile, Shard};

impl Handoff<'_> {
    /// Hands some wills of evicted clients to one of these peers, as this node stops. Each is kept until confirmed.
    pub fn pass_on_wills(&mut self, recipients: &[Destination], now: Now, fx: &mut impl Effects) {
        let Some(&to) = recipients.get(self.rng.next_u64() as usize % recipients.len().max(1)) else { return };
        while let Some((client, will)) = self.held_wills.begin_next_transfer(to) {
            HandoffMessage::Will { due_in_ms: will.due_at.since(now), header: &will.header }.send(to, client, 0, fx);
        }
    }

    pub(super) fn will_offered(
        &mut self,
        from: Destination,
        client: &str,
        header: &[u8],
        due_at: Now,
        fx: &mut impl Effects,
    ) {
        let Some(SessionHeader { stamp, .. }) = SessionHeader::decode(header) else {
            self.stats.frames_bad += 1;
            return;
        };
        let is_taken = self.can_accept_offer(header.len() as u64, fx) && !self.held_wills.is_full();
        if is_taken {
            self.held_wills.insert(client.into(), HeldWill { stamp, due_at, header: header.into() });
            let own = self.clients.find(client).map(|slot| self.clients[slot].stamp);
            if let Some(claim) = own.max(self.registry.owner(client).map(|(_, claim)| claim)) {
                self.held_wills.cancel_held_will(client, claim, fx);
            }
        }
        HandoffMessage::WillAnswer { is_taken }.send(from, client, 0, fx);
    }
}

/// The end of the connection, and the wait of an evicted client's will.
impl Shard {
    /// Writes a will that other nodes have published to the retained store again, as they do not know that the connection
    /// lasted until now.
    pub(super) fn retain_published_will(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let open = self.clients[slot].will.clone();
        self.sessions.stamp_will_end(slot, &mut self.clients, &self.subscriptions, fx);
        let will = self.acl().will_for_log(slot, now, fx);
        self.clients[slot].will = open;
        let Some(will) = will else { return };
        let message = MessageRef { created: fx.epoch(), ..will.message.0.view() };
        // A retained value from another node may come from the client's next connection, and must not be replaced.
        let own = fx.next_stamp().node;
        let is_own = |known: Stamp| known.node == own;
        let is_last = message.retain && fx.retained_stamp(message.topic).is_some_and(is_own);
        if is_last && !self.settings.is_delayed(message.topic) {
            let stamp = will_stamp(&message, ConnectionEnd::from_will(&will.message.0), fx);
            self.retain(&message, stamp, crate::RetainedWait::Write, &mut Default::default(), fx);
        }
    }

    /// Takes the will from a client that is about to be evicted, and lets it wait for the next connection to any node.
    pub(super) fn hold_will(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.sessions.stamp_will_end(slot, &mut self.clients, &self.subscriptions, fx);
        let client = &self.clients[slot];
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        let group = self.sessions.outbox.group_of(&id);
        let is_known = self.sessions.outbox[group].is_ready() || self.sessions.outbox.wills.stamps.contains_key(&slot);
        if is_known && (has_will_copy_in_log(client) || client.is_replicated()) {
            let Some(will) = self.acl().will_for_log(slot, now, fx) else { return };
            self.sessions.outbox.wills.stamps.remove(&slot);
            self.sessions
                .outbox
                .push_extension(group, &Extension::Will(WillRequest::Start { id: &id, stamp: stamp.time, will }));
            self.sessions.outbox.claim_until_applied(id, group.into(), now, &mut self.clients).asks_log = true;
        } else if let Some(will) = &client.will {
            let (due_at, mut header) = (now.plus(u64::from(will.delay) * 1_000), Vec::new());
            encode_header(client, &mut header);
            self.sessions.held_wills.insert(id, HeldWill { stamp, due_at, header: header.into() });
        }
        self.clients[slot].will = None;
    }

    /// The Raft log skips the earlier will that a cut-off peer has published for this client
    /// (decisions/sessions.md#the-order-of-connections-and-wills). So the will of the present connection comes unless its client returns. If this
    /// node was the one that was cut off, the Raft log publishes that itself.
    pub(super) fn replace_skipped_will(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let is_in_touch =
            !self.sessions.outbox.groups_out_of_touch(now).contains(self.sessions.outbox.group_of(&client.id));
        if is_in_touch && client.is_connected() && (has_will_copy_in_log(client) || client.is_replicated()) {
            self.retain_published_will(slot, now, fx);
            self.clients[slot].will.iter_mut().for_each(|will| will.delay = RETURN_SECS);
            self.hold_will(slot, now, fx);
        }
    }
}

/// Wills of clients that are still connected.
impl AclCheck<'_> {
    /// The will of a client for the Raft log, if the ACL allows it. The Raft log checks no permission when the will is due.
    pub(super) fn will_for_log(&mut self, slot: u32, now: Now, fx: &impl Effects) -> Option<request::Will> {
        let client = &self.clients[slot];
        let will = client.will.clone().filter(|_| !fx.is_tenant_deleted_since(&client.id, client.info.connected_at));
        let will = will.filter(|_| self.is_will_allowed(slot, now))?;
        let new =
            self.subscriptions.rewritten_message(Some(Profile(&self.clients[slot])), &will.message.view(), fx).ok()?;
        Some(request::Will { message: CheckedMessage(new.unwrap_or(will.message)), delay: will.delay })
    }
}

/// Publication of wills.
impl Shard {
    /// Publishes a will. Its message is created now, and its expiry counts from here. [MQTT-3.1.3-9]
    pub(super) fn publish_will(
        &mut self,
        will: &Will,
        (client, stamp): (&Arc<str>, Stamp),
        owner: Option<OwnedProfile>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let (message, staged) =
            (MessageRef { created: fx.epoch(), ..will.message.view() }, self.sessions.outbox.staged_count);
        if self.sessions.registry.has_unreachable_peer() {
            let will = PublishedWill { at: message.created, is_presumed: false };
            self.sessions.published_wills.record(client.as_bytes(), will);
        } else if fx.interest().reaches_any_peer() {
            self.sessions.published_wills.record_recent(client.as_bytes(), message.created);
        }
        self.source.will_of = owner;
        self.publish_from_node(&message, Some(ConnectionEnd::from_will(&will.message)), fx);
        self.source.will_of = None;
        let groups = self.sessions.outbox.groups_since(staged);
        if !groups.is_empty() {
            self.sessions.outbox.name_staged_will(client, stamp.time);
            self.sessions.outbox.claim_until_applied(Arc::clone(client), groups, now, &mut self.clients).has_will =
                true;
        }
    }

    /// Writes a will from the Raft log to the retained store. All nodes use the same timestamp, unless one has a later
    /// message from the lost node.
    fn retain_logged_will(&mut self, will: &LoggedWill, fx: &mut impl Effects) -> bool {
        let (message, started) = (will.message.view(), self.sessions.outbox.wills.started);
        let known = fx.retained_stamp(message.topic);
        let is_gone = will.is_presumed && !will.is_node_back && !self.sessions.outbox.may_be_back(&message, known, fx);
        let is_last = known.filter(|known| writer_node(*known) == will.node).is_some_and(|known| {
            // Compare the client ids: another id may belong to the same device, still connected across a network split.
            let is_own = is_retained_by_same_client(&message, fx);
            // A stamp from the future is of an earlier process too, as the clock was late at this start.
            let is_from_future = known.unix_millis() > fx.epoch().0 + cluster::maps::SKEW_MAX / 2;
            (known.node == started.node && (known < started || is_from_future))
                || (is_own && (is_gone || will.end.may_have_been_open_at(known)))
                || (is_own && self.sessions.registry.precedes_start_of_writer(known))
        });
        let stamp = will.end.retained_will_stamp(&message, known, is_last);
        known == Some(stamp)
            || self.retain(&message, Some(stamp), crate::RetainedWait::Write, &mut Default::default(), fx).1.is_some()
    }

    /// Lets a will from before this process replace an earlier value of its own client, and nothing else.
    pub(super) fn retain_replayed_will(&mut self, will: &LoggedWill, fx: &mut impl Effects) {
        let message = will.message.view();
        let is_earlier = |known: Stamp| !is_will_stamp(known) && known.unix_millis() <= message.created.0;
        if fx.retained_stamp(message.topic).is_some_and(is_earlier) && is_retained_by_same_client(&message, fx) {
            self.retain_logged_will(will, fx);
        }
    }

    /// Delivers a will from the Raft log to sessions in memory. The log has queued it for replicated sessions and their
    /// groups.
    pub(super) fn deliver_will(&mut self, will: LoggedWill, now: Now, fx: &mut impl Effects) {
        let LoggedWill { message: ref whole, is_presumed, is_in_charge, .. } = will;
        let message = whole.view();
        if self.settings.rechecks_publishers && fx.is_publisher_banned(&message) {
            if is_in_charge {
                self.reporter().drop_will(None, whole, WillDropCause::Banned, fx);
            }
            return;
        }
        // The will of a connection of this node is presumed only after a split, in which its client may have moved.
        let is_from_split = is_presumed && will.node == writer_node(self.sessions.outbox.wills.started);
        // A peer that this process has never reached does not count as unreachable, so check `is_presumed` too.
        if self.sessions.registry.has_unreachable_peer() || is_presumed {
            // The Raft log closes only the connection that it considers lost. A newer retained message may come from another
            // connection of the client.
            let is_later = |known: Stamp| match will.end {
                ConnectionEnd::Silent(_) => !will.end.may_have_been_open_at(known),
                // This process has never reached the other node, which may have served the client in a separate Raft history.
                ConnectionEnd::Open(_) => self.sessions.outbox.is_alone,
                ConnectionEnd::Seen(_) => false,
            };
            let has_later_value = message.retain && fx.retained_stamp(message.topic).is_some_and(is_later);
            let will = PublishedWill { at: fx.epoch(), is_presumed: is_presumed && !is_from_split && !has_later_value };
            self.sessions.published_wills.record(message.publisher, will);
        }
        if let Ok(client) = str::from_utf8(message.publisher)
            && let Some((peer, claim)) = self.sessions.registry.owner(client)
            && (is_from_split || self.sessions.outbox.is_alone)
        {
            self.sessions.reconcile_wills(peer, client, claim, &mut self.clients, fx);
        }
        let mut targets = Targets::default();
        self.subscriptions.look_up(&mut targets, message.topic, fx.interest());
        self.sessions.outbox.wills.published.insert(message.publisher, targets.logs.plain, now);
        if self.settings.is_delayed(message.topic) {
            if is_in_charge {
                self.publish_rewritten(&message, None, fx);
            }
            return;
        }
        let mut cache = self.buffers.take_encode_cache();
        let is_retained =
            message.retain && self.subscriptions.destination.number() == 0 && self.retain_logged_will(&will, fx);
        self.stats.messages_publish += u64::from(is_in_charge);
        if is_in_charge && targets.is_observed {
            self.skip_review(&message, fx);
            self.observe_published(None, &message, is_retained, fx);
        }
        if is_in_charge && targets.is_empty() {
            self.reporter().record_drop(None, &message, DropReason::NoSubscribers, fx);
        }
        let (publication, is_ordered) = (PublicationId::default(), message.qos > mqtt::QoS::AtMostOnce);
        let origin = MessageOrigin { publication, from: None, is_observed: targets.is_observed, is_ordered };
        for target in targets.own {
            self.deliver(target, &message, &mut cache, origin, fx);
        }
        self.buffers.return_encode_cache(cache);
        for group in targets.groups.iter().filter(|_| is_in_charge) {
            if group.candidates.iter().all(|candidate| !candidate.destination.is_log()) {
                self.redispatch_to_group(&shared_key(&group.name, &group.filter), whole, HOPS_MAX, fx);
            }
        }
    }
}

impl ClaimRegistry {
    /// Makes a client that is connected to a peer announce itself again, as its earlier will has come only now.
    pub(super) fn report_will_to_owner(&self, client: &str, fx: &mut impl Effects) {
        if let Some((peer, claim)) = self.owner(client) {
            HandoffMessage::WillPublished { claim, is_presumed: false }.send(peer, client, 0, fx);
        }
    }

    /// Stamps a retained will. Its connection has ended no later than the claim of a newer one.
    pub(super) fn stamp_will_end_before(
        &self,
        slot: u32,
        claim: Option<Stamp>,
        clients: &mut Directory,
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) {
        let client = &clients[slot];
        let Some(will) = client.will.as_ref().map(|will| will.message.view()).filter(|will| will.retain) else {
            return;
        };
        let topic = subscriptions.rewritten_topic(will.topic, Profile(client).into(), fx).ok().flatten();
        // Date the end of the connection back by the keep-alive timeout. The client may have left long before this node
        // noticed, and may since have connected on the other side of a network split.
        let silence_ms = 2_000 * u64::from(client.info.keepalive.wrapping_sub(1)) + 2_000;
        let alive = client.stamp.time.max(fx.next_stamp().unix_millis().saturating_sub(silence_ms) << 16);
        let will = MessageRef { topic: topic.as_deref().unwrap_or(will.topic), ..will };
        let time = ConnectionEnd::time_after(fx.retained_stamp(will.topic), alive);
        let successor = claim
            .filter(|it| *it > client.stamp)
            .map(|claim| claim.time)
            .or_else(|| value_of_later_connection(&will, client.stamp, self, fx).map(|value| value.time - 1));
        if let Some(will) = &mut clients[slot].will {
            ConnectionEnd::Seen(successor.map_or(time, |at| at.min(time))).store_in_will(&mut will.message);
        }
    }
}

impl PublishedWills {
    /// Like `report_will_to_owner`. A peer that is out of reach hears of the will at its return.
    pub(super) fn report_late_will(&mut self, client: &str, registry: &ClaimRegistry, fx: &mut impl Effects) {
        registry.report_will_to_owner(client, fx);
        if registry.reunited_at().is_none() {
            self.record(client.as_bytes(), PublishedWill { at: fx.epoch(), is_presumed: false });
        }
    }
}

impl ShardSessions {
    /// Resolves conflicts between the wills of a client whose connection to a peer may have begun during a network split.
    #[inline]
    pub(super) fn reconcile_wills(
        &mut self,
        peer: Destination,
        client: &str,
        claim: Stamp,
        clients: &mut Directory,
        fx: &mut impl Effects,
    ) {
        if !self.registry.precedes_return(peer, client) {
            if let Some(reunited) = self.registry.reunited_at() {
                self.published_wills.forget_before(client, claim, reunited);
            }
            return;
        }
        // A will that is still on its way is reported when it has come.
        if let Some(PublishedWill { is_presumed, .. }) = self.published_wills.take(client)
            && !self.outbox.is_claimed_for_will(client)
        {
            HandoffMessage::WillPublished { claim, is_presumed }.send(peer, client, 0, fx);
        }
        // Discard the will of an older local connection: it would be published after the messages of the newer connection.
        let old = clients.find(client).map(|slot| &mut clients[slot]);
        old.into_iter().filter(|old| old.is_connected() && old.stamp < claim).for_each(|old| old.will = None);
    }

    /// Stamps a retained will with the time at which its connection has ended, unless the will already has that time. Also keeps
    /// any will from overtaking the client's earlier messages.
    pub(super) fn stamp_will_end(
        &mut self,
        slot: u32,
        clients: &mut Directory,
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) {
        if self.outbox.is_divided() {
            self.fence_will(slot, clients);
        }
        let claim = self.registry.owner(&clients[slot].id).map(|(_, claim)| claim);
        self.registry.stamp_will_end_before(slot, claim, clients, subscriptions, fx);
    }
}

impl HeldWills {
    pub(super) fn cancel_held_will(&mut self, client: &str, claim: Stamp, fx: &mut impl Effects) {
        // Tell the peer to which the will is in transit. The client's new connection may have ended when the will arrives,
        // so the peer could not see that the client came back.
        if let Some(peer) = self.cancel(client, claim) {
            HandoffMessage::WillCancelled(claim).send(peer, client, 0, fx);
        }
    }
}

impl Subscriptions {
    /// A copy of a client for the events of its will, if an observer may want them.
    pub(super) fn will_owner_for_events(&self, will: &Will, client: &Client) -> Option<OwnedProfile> {
        self.selection().may_watch(will.message.view().topic).then(|| OwnedProfile::from_client(client))
    }
}

impl RaftOutbox {
    /// True if the retained message with the timestamp `known` may be from after the return of a lost node.
    fn may_be_back(&self, will: &MessageRef<'_>, known: Option<Stamp>, fx: &impl Effects) -> bool {
        // In a two-node cluster, the other node may be back before the Raft histories have merged.
        let awaits_merge = self.is_alone && fx.interest().reaches_any_peer();
        // A guest may get the will seconds after the other nodes.
        let is_late = fx.epoch().0 > will.created.0 + LATE_WILL_MS;
        awaits_merge || (is_late && known.is_some_and(|known| known.unix_millis() > will.created.0))
    }
}
