//! The steps of a will on a shard (ADR 0062). While its connection lasts, the Raft log gets a copy. At the end of the connection the
//! will gets its time. It then waits in its session, in the Raft log, or in [`crate::held_wills`], and is published.

use std::sync::Arc;

use cluster::Stamp;
use config::SessionDurability;
use mqtt::{MessageRef, Now, Reason};

use super::Shard;
use super::deliver::Origin;
use crate::client::Client;
use crate::drops::DropReason;
use crate::effects::Effects;
use crate::event::{Cause, Profile};
use crate::frame::{HOPS_MAX, Publication};
use crate::groups::shared_key;
use crate::held_wills::HeldWill;
use crate::migration::HandoffMessage;
use crate::profile::OwnedProfile;
use crate::replicated::notice::LoggedWill;
use crate::replicated::request::{self, Body, Change, Extension, WillRequest};
use crate::retained::Search;
use crate::routes::Destination;
use crate::session_log::{Header, encode_header};
use crate::targets::Targets;
use crate::will::{End, RETURN_SECS, Will, is_of_will, node_of};

/// Wills that one sweep sends.
const SWEEP_MAX: usize = 4_096;

/// While the connection lasts.
impl Shard {
    /// Has the next sweep send a will to the Raft log. A connection that ends before costs nothing. A replicated session has got
    /// its will with the CONNECT, unless back ends judge it.
    #[inline]
    pub(super) fn note_will(&mut self, slot: u32) {
        let client = &self.clients[slot];
        let Some(will) = &client.will else { return };
        let is_copied = self.outbox.wills.are_wanted && has_copy(client);
        if client.is_connected() && (is_copied || (client.is_replicated && will.verdict.is_some())) {
            self.outbox.wills.unsent.insert(slot);
        }
    }

    pub(super) fn renew_wills(&mut self) {
        self.outbox.wills.are_wanted = true;
        self.clients.slots().into_iter().for_each(|slot| self.note_will(slot));
    }

    /// Sends or removes the copy of a will whose permission has changed.
    pub(super) fn recheck_will(&mut self, slot: u32, now: Now) {
        if has_copy(&self.clients[slot])
            && self.outbox.wills.stamps.contains_key(&slot) != self.is_will_allowed(slot, now)
        {
            self.note_will(slot);
        }
    }

    pub(super) fn send_wills(&mut self, now: Now, fx: &impl Effects) {
        let mut unjudged = Vec::new();
        for _ in 0..SWEEP_MAX {
            if !self.outbox.has_wills_to_send() || self.outbox.is_crowded() {
                break;
            }
            let Some(slot) = self.outbox.wills.unsent.pop_first() else { break };
            let Some(will) = self.clients.get(slot).and_then(|client| client.will.as_ref()) else { continue };
            if will.verdict.as_ref().is_some_and(|verdict| verdict.get().is_none()) {
                unjudged.push(slot);
                continue;
            }
            match (self.will_for_log(slot, now, fx), &self.clients[slot]) {
                (will, client) if client.is_replicated => self.outbox.change(slot, Change::Will(will)),
                (Some(request::Will { message, .. }), client) => {
                    let (stamps, shard) =
                        (&mut self.outbox.wills.stamps, self.subscriptions.destination.number());
                    let renewed_by = stamps.contains_key(&slot).then_some(shard);
                    let (id, stamp) = (&*client.id, *stamps.entry(slot).or_insert(client.stamp.time));
                    self.outbox.extension(&Extension::Will(WillRequest::Keep {
                        id,
                        stamp,
                        message,
                        renewed_by,
                    }));
                }
                (None, _) => self.remove_will_copy(slot),
            }
        }
        self.outbox.wills.unsent.extend(unjudged);
    }

    /// The will of a client, if it may be published. The Raft log asks nobody when it is due.
    pub(super) fn will_for_log(&mut self, slot: u32, now: Now, fx: &impl Effects) -> Option<request::Will> {
        let will = self.clients[slot].will.clone().filter(|_| self.is_will_allowed(slot, now))?;
        let new =
            self.rewritten_message(Some(Profile(&self.clients[slot])), &will.message.view(), fx).ok()?;
        Some(request::Will { message: Body(new.unwrap_or(will.message)), delay: will.delay })
    }

    #[inline]
    pub(super) fn remove_will_copy(&mut self, slot: u32) {
        self.outbox.wills.unsent.remove(&slot);
        if let Some(stamp) = self.outbox.wills.stamps.remove(&slot) {
            self.outbox
                .lazy_extension(&Extension::Will(WillRequest::Remove { id: &self.clients[slot].id, stamp }));
        }
    }

    /// A peer has a connection of a client, which may have begun behind a split.
    #[inline]
    pub(super) fn reconcile_wills(
        &mut self,
        peer: Destination,
        client: &str,
        claim: Stamp,
        fx: &mut impl Effects,
    ) {
        if !self.registry.is_from_split(claim) {
            return;
        }
        if let Some(is_presumed) = self.registry.take_will(client) {
            HandoffMessage::WillPublished { claim, is_presumed }.send(peer, client, fx);
        }
        // The will of an older connection would come after the messages of that one.
        let old = self.clients.find(client).map(|slot| &mut self.clients[slot]);
        old.into_iter().filter(|old| old.is_connected() && old.stamp < claim).for_each(|old| old.will = None);
    }

    /// Others have published the will of a client that is still connected. It has to announce itself again.
    pub(super) fn will_was_published(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        if self.clients[slot].is_connected() {
            self.retain_published_will(slot, now, fx);
            // The merge may import nothing of that publication, so the will comes again unless its client returns.
            if let Some(will) = self.clients[slot].will.as_mut().filter(|_| self.outbox.is_alone) {
                will.delay = RETURN_SECS;
                self.hold_will(slot, now, fx);
            }
            self.clients[slot].will = None;
            self.dismiss(slot, Reason::ServerBusy, Cause::NoQuorum, now, fx);
        }
    }
}

/// The end of the connection, and the wait of an evicted client's will.
impl Shard {
    /// Gives a retained will the present time, unless it has one.
    pub(super) fn end_will(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let Some(will) = client.will.as_ref().map(|will| will.message.view()).filter(|will| will.retain)
        else {
            return;
        };
        let topic = self.rewritten_topic(will.topic, Profile(client).into(), fx).ok().flatten();
        // The client may have gone long before its node notices, and may have connected behind a split since.
        let silence_ms = 2_000 * u64::from(client.info.keepalive.wrapping_sub(1)) + 2_000;
        let alive = client.stamp.time.max(fx.stamp().unix_millis().saturating_sub(silence_ms) << 16);
        let time = End::after(fx.retained_stamp(topic.as_deref().unwrap_or(will.topic)), alive);
        let successor =
            self.registry.owner(&client.id).map(|(_, claim)| claim).filter(|it| *it > client.stamp);
        if let Some(will) = &mut self.clients[slot].will {
            End::Seen(successor.map_or(time, |claim| claim.time.min(time))).set_in(&mut will.message);
        }
    }

    /// Retains a will that others have published. They do not know that its connection has lasted until now.
    pub(super) fn retain_published_will(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let open = self.clients[slot].will.clone();
        self.end_will(slot, fx);
        let will = self.will_for_log(slot, now, fx);
        self.clients[slot].will = open;
        let Some(will) = will else { return };
        let message = MessageRef { created: fx.epoch(), ..will.message.0.view() };
        // A value of another node may be that of the client's next connection.
        let own = fx.stamp().node;
        let is_own = |known: Stamp| known.node == own;
        let is_last = message.retain && fx.retained_stamp(message.topic).is_some_and(is_own);
        if is_last && !self.is_delayed(message.topic) {
            let stamp = self.will_stamp(&message, End::of(&will.message.0), fx);
            self.retain(&message, stamp, &mut Default::default(), fx);
        }
    }

    /// Takes the will from a client that is about to be evicted, and lets it wait for the next connection to any node.
    pub(super) fn hold_will(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.end_will(slot, fx);
        let client = &self.clients[slot];
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        let is_known = self.outbox.is_ready() || self.outbox.wills.stamps.contains_key(&slot);
        if is_known && self.outbox.has_rules_3 && (has_copy(client) || client.is_replicated) {
            let Some(will) = self.will_for_log(slot, now, fx) else { return };
            self.outbox.wills.stamps.remove(&slot);
            self.outbox.extension(&Extension::Will(WillRequest::Start { id: &id, stamp: stamp.time, will }));
            self.claim_until_applied(id, now).asks_log = true;
        } else if let Some(will) = &client.will {
            let (due_at, mut header) = (now.plus(u64::from(will.delay) * 1_000), Vec::new());
            encode_header(client, &mut header);
            self.held_wills.insert(id, HeldWill { stamp, due_at, header: header.into() });
        }
        self.clients[slot].will = None;
    }

    pub(super) fn cancel_held_will(&mut self, client: &str, claim: Stamp, fx: &mut impl Effects) {
        // The connection may be over when the will reaches the peer, which then finds no claim.
        if let Some(peer) = self.held_wills.cancel(client, claim) {
            HandoffMessage::WillCancelled(claim).send(peer, client, fx);
        }
    }

    /// Sends some held wills to one of these peers, as this node stops. A will counts as held until the peer has confirmed it.
    pub fn pass_on_wills(&mut self, recipients: &[Destination], now: Now, fx: &mut impl Effects) {
        let Some(&to) = recipients.get(self.rng.next() as usize % recipients.len().max(1)) else { return };
        while let Some((client, will)) = self.held_wills.send_next(to) {
            HandoffMessage::Will { due_in_ms: will.due_at.since(now), header: &will.header }
                .send(to, client, fx);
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
        let Some(Header { stamp, .. }) = Header::decode(header) else {
            self.stats.frames_bad += 1;
            return;
        };
        let is_taken = self.takes_offer(header.len() as u64, fx) && !self.held_wills.is_full();
        if is_taken {
            self.held_wills.insert(client.into(), HeldWill { stamp, due_at, header: header.into() });
            let own = self.clients.find(client).map(|slot| self.clients[slot].stamp);
            if let Some(claim) = own.max(self.registry.owner(client).map(|(_, claim)| claim)) {
                self.cancel_held_will(client, claim, fx);
            }
        }
        HandoffMessage::WillAnswer { is_taken }.send(from, client, fx);
    }
}

/// The publication.
impl Shard {
    /// Publishes the held wills that are due at `until`.
    pub(super) fn publish_held_wills(&mut self, until: Now, now: Now, fx: &mut impl Effects) {
        while let Some((client, held)) = self.held_wills.take_due(until) {
            let Some(mut header) = Header::decode(&held.header) else { continue };
            let Some((message, delay)) = header.will.take() else { continue };
            let owner = Client::stored(client.to_string(), &header, self.settings.zone(&header.zone));
            let will = Will { message, delay, verdict: None };
            self.publish_will(&will, &client, self.observed_owner(&will, &owner), now, fx);
        }
    }

    /// Publishes a will. Its message is created now, and its expiry counts from here. [MQTT-3.1.3-9]
    pub(super) fn publish_will(
        &mut self,
        will: &Will,
        client: &Arc<str>,
        owner: Option<OwnedProfile>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let (message, staged) =
            (MessageRef { created: fx.epoch(), ..will.message.view() }, self.outbox.staged_count);
        if self.registry.is_cut() {
            self.registry.note_will(client.as_bytes(), false);
        } else if fx.interest().reaches_any_peer() {
            self.registry.note_recent_will(client.as_bytes(), message.created);
        }
        self.source.will_of = owner;
        self.publish_own(&message, Some(End::of(&will.message)), fx);
        self.source.will_of = None;
        if self.outbox.staged_count != staged {
            self.claim_until_applied(Arc::clone(client), now);
        }
    }

    /// A copy of a client for the events of its will, if an observer may want them.
    pub(super) fn observed_owner(&self, will: &Will, client: &Client) -> Option<OwnedProfile> {
        self.subscriptions.selection().may_watch(will.message.view().topic).then(|| OwnedProfile::of(client))
    }

    /// The stamp of a retained will of this shard. `None`: it comes from an earlier release, and has no end.
    pub(super) fn will_stamp(&self, will: &MessageRef<'_>, end: End, fx: &impl Effects) -> Option<Stamp> {
        matches!(end, End::Seen(_)).then(|| end.stamp(will, fx.retained_stamp(will.topic), false))
    }

    /// True for the retained will of a peer whose client has published a later value. It would follow that value.
    #[cold]
    pub(super) fn is_outdated_will(will: &MessageRef<'_>, stamp: Stamp, fx: &mut impl Effects) -> bool {
        let is_later = |known: Stamp| known > stamp && !is_of_will(known);
        fx.retained_stamp(will.topic).is_some_and(is_later) && has_last_value(will, fx)
    }

    /// Retains a will of the Raft log. All nodes write the same stamp, unless one knows a later value of the lost process.
    fn retain_logged_will(&mut self, will: &LoggedWill, fx: &mut impl Effects) -> bool {
        let (message, started) = (will.message.view(), self.outbox.wills.started);
        let known = fx.retained_stamp(message.topic);
        // The other one of two nodes may be back with later values, although the histories have not merged yet.
        let is_gone = will.is_presumed && !(self.outbox.is_alone && fx.interest().reaches_any_peer());
        let is_last = known.filter(|known| node_of(*known) == will.node).is_some_and(|known| {
            // Another client may be the same device with a new id, and still be connected behind a split.
            let is_own = has_last_value(&message, fx);
            (known.node == started.node && known < started)
                || (is_own && (is_gone || will.end.may_follow(known)))
        });
        let stamp = will.end.stamp(&message, known, is_last);
        known == Some(stamp) || self.retain(&message, Some(stamp), &mut Default::default(), fx).1.is_some()
    }

    /// The Raft log has queued the will for replicated sessions, and for the shared groups that have any.
    pub(super) fn deliver_will(&mut self, will: LoggedWill, now: Now, fx: &mut impl Effects) {
        let LoggedWill { message: ref whole, is_presumed, is_in_charge, .. } = will;
        let message = whole.view();
        // A peer that this process has never reached does not count as cut off.
        if self.registry.is_cut() || is_presumed {
            // The Raft log ends only the connection that it has lost. A later value may be that of another one.
            let is_later = |known: Stamp| matches!(will.end, End::Silent(_)) && !will.end.may_follow(known);
            let has_later_value = message.retain && fx.retained_stamp(message.topic).is_some_and(is_later);
            self.registry.note_will(message.publisher, is_presumed && !has_later_value);
        }
        if let Ok(client) = str::from_utf8(message.publisher)
            && let Some((peer, claim)) = self.registry.owner(client).filter(|_| self.outbox.is_alone)
        {
            self.reconcile_wills(peer, client, claim, fx);
        }
        self.outbox.wills.published.insert(message.publisher, now);
        if self.is_delayed(message.topic) {
            if is_in_charge {
                self.publish_rewritten(&message, None, fx);
            }
            return;
        }
        let (mut cache, mut targets) = (self.take_cache(), Targets::default());
        let is_retained = message.retain
            && self.subscriptions.destination.number() == 0
            && self.retain_logged_will(&will, fx);
        self.stats.messages_publish += u64::from(is_in_charge);
        self.subscriptions.look_up(&mut targets, message.topic, fx.interest());
        if is_in_charge && targets.is_observed {
            self.skip_review(&message, fx);
            self.observe_published(None, &message, is_retained, fx);
        }
        if is_in_charge && targets.is_empty() {
            self.dropped(None, &message, DropReason::NoSubscribers, fx);
        }
        let (publication, is_ordered) = (Publication::default(), message.qos > mqtt::QoS::AtMostOnce);
        let origin = Origin { publication, from: None, is_observed: targets.is_observed, is_ordered };
        for target in targets.own {
            self.deliver(target, &message, &mut cache, origin, fx);
        }
        self.buffers.encode_cache = Some(cache);
        for group in targets.groups.iter().filter(|_| is_in_charge) {
            if group.candidates.iter().all(|candidate| candidate.destination != Destination::LOG) {
                self.give_to_another(&shared_key(&group.name, &group.filter), whole, HOPS_MAX, fx);
            }
        }
    }
}

/// True if the retained value of a will's topic is from the same client id.
fn has_last_value(will: &MessageRef<'_>, fx: &mut impl Effects) -> bool {
    let (mut search, mut found) =
        (Search { filter: will.topic, after: None, messages_left: 1, looks_left: 2 }, Vec::new());
    fx.retained(&mut search, &mut found);
    found.first().is_some_and(|value| value.view().publisher == will.publisher)
}

/// True if the Raft log keeps the will of a client outside any session.
fn has_copy(client: &Client) -> bool {
    client.expiry == 0 && !client.is_replicated && client.zone.session_durability == SessionDurability::Quorum
}
