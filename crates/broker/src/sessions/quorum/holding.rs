//! A full queue or buffer holds its publishers back (decisions/memory.md#why-a-full-queue-holds-its-publishers). Their messages wait here before the
//! dispatch, while their connections are still read. A message that others take too passes a queue with `auto`, which drops its oldest for it.

use model::timing::shard::{HOLD_CHECK_MS, HOLD_MS};
use model::{ConnId, DropReason, Settings};
use mqtt::session::AckTicket;
use mqtt::{Message, MessageRef, Now, QoS, Reason};
use replica::SessionGroup;
use replica::request::{Extension, Publisher};
use replica::shortage::marks::Mark;
use smallvec::SmallVec;

use super::hold_state::{Held, MarkedBy};
use super::outbox::RaftOutbox;
use crate::clients::client::{Client, State};
use crate::observers::review::PostponedPacket;
use crate::routing::subscriptions::Subscriptions;
use crate::{Directory, Effects, Event, Profile, Quorum};

/// Bytes of the held messages of one connection above which it is not read.
const HELD_BYTES_MAX: usize = 1 << 20;
/// Maximum number of publishers that one check visits.
const CHECKED_MAX: usize = 1_024;

impl RaftOutbox {
    /// See [`crate::Shard::hold_publish`].
    #[inline(never)]
    pub(in crate::sessions) fn hold(
        &mut self,
        (slot, client): (u32, &mut Client),
        (ack, is_dup): (AckTicket, bool),
        message: Result<&MessageRef<'_>, Reason>,
        (settings, subscriptions): (&Settings, &Subscriptions),
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let (serial, is_v5) = (client.serial, client.info.version.is_v5());
        let until = if is_v5 { self.holds.changed_at.plus(HOLD_MS) } else { Now(u64::MAX) };
        let may_wait = now < until && client.info.listener.gateway.is_none();
        let lacks_room = |it: &MessageRef<'_>| {
            !settings.is_delayed(it.topic)
                && (self.holds_topic(it.topic, is_v5) || self.holds_for_observers(client, it, subscriptions, fx))
        };
        let waits = self.holds.has_publisher(serial) || (may_wait && message.is_ok_and(lacks_room));
        let (true, State::Connected { conn, session }) = (waits, &mut client.state) else { return false };
        // The session may be stored or handed off meanwhile. A resent PUBLISH must then count as new.
        session.forget_publish(ack);
        let own = self.holds.publishers.entry(serial).or_default();
        // Some clients repeat an unanswered PUBLISH on the same connection.
        if is_dup && own.messages.iter().any(|(earlier, ..)| earlier.ack.packet_id() == ack.packet_id()) {
            return true;
        }
        let packet = PostponedPacket { conn: *conn, slot, serial, ack, is_dup, was_held: true };
        let held = message.map(|it| it.to_message());
        own.bytes += held_bytes(&held);
        own.messages.push_back((packet, held, until));
        own.is_paused |= own.bytes > HELD_BYTES_MAX;
        if own.is_paused {
            fx.pause(*conn);
        }
        self.holds.check_at.get_or_insert(now.plus(HOLD_CHECK_MS));
        true
    }

    /// The mark of the queues with `auto` in a group that have no room for a message to this topic.
    pub(in crate::sessions) fn lacks_room(&self, group: SessionGroup, topic: &str) -> Option<Mark> {
        let outbox = &self[group];
        let is_short = || {
            outbox.scarcity.is_active()
                || outbox.disk_share.as_ref().is_some_and(|it| it.is_used_up(self.bytes_for_disk(group)))
        };
        let is_stalled = outbox.has_mark(Mark::Stalled, topic) && is_short();
        if is_stalled { Some(Mark::Stalled) } else { outbox.has_mark(Mark::Full, topic).then_some(Mark::Full) }
    }

    /// True if a hold of this topic would starve a sink, a stream or another consumer. A shared group is one consumer.
    fn is_taken_by_others(&self, topic: &str) -> bool {
        let all: SmallVec<MarkedBy, 8> = self.groups().iter().flat_map(|it| self[it].marks_for(topic)).collect();
        let holds = |group: u32| group != 0 && all.iter().any(|by| by.group == group && by.mark != Mark::Taken);
        all.iter().any(|by| by.mark == Mark::Taken && !holds(by.group)) || self.holds.sinks.has_sink(topic)
    }

    /// The reason why a queue with `auto` in this group does not let a message to this topic pass.
    pub(super) fn hold_reason(&self, group: SessionGroup, topic: &str) -> Option<DropReason> {
        let mark = self.lacks_room(group, topic).filter(|_| !self.is_taken_by_others(topic))?;
        Some(if mark == Mark::Full { DropReason::QueueRefuses } else { DropReason::NoCapacity })
    }

    /// Call it when the staged message has entered the batches.
    #[inline]
    pub(super) fn make_room_for_staged(&mut self, group: SessionGroup, by: Publisher) {
        if self[group].refusing.is_some() {
            self.displace_for_staged(group, by);
        }
    }

    #[cold]
    fn displace_for_staged(&mut self, group: SessionGroup, by: Publisher) {
        let Some(message) = self.staged.message().filter(|it| it.qos > QoS::AtMostOnce) else { return };
        let Some(mark) = self.lacks_room(group, message.topic).filter(|_| self.is_taken_by_others(message.topic))
        else {
            return;
        };
        let (bytes, mut request) = (self.staged.message_bytes() as u64, Vec::new());
        Extension::Displace { topic: message.topic, bytes, is_short: mark == Mark::Stalled }
            .encode_for(by, &mut request);
        self.open_batch(group).into_iter().for_each(|outbox| outbox.batch.requests.append(&mut request));
    }

    pub(super) fn update_may_postpone(&mut self) {
        let has_marks = self.subgroups.iter().chain([&self.undivided]).any(|group| group.refusing.is_some());
        self.holds.may_hold = has_marks || self.holds.check_at.is_some();
        self.holds.may_postpone = self.holds.may_hold || self.undivided.weights.is_some();
    }

    fn holds_topic(&self, topic: &str, is_v5: bool) -> bool {
        let holds =
            |group| self.hold_reason(group, topic).is_some() || (!is_v5 && self[group].has_mark(Mark::Refuses, topic));
        self.groups().iter().any(holds)
    }

    /// True if a message from before MQTT 5.0 would be refused for a full buffer, or for a full queue behind a `republish`.
    fn holds_for_observers(
        &self,
        client: &Client,
        message: &MessageRef<'_>,
        subscriptions: &Subscriptions,
        fx: &impl Effects,
    ) -> bool {
        let (by, is_retained) = (Some(Profile(client)), message.retain);
        let event = Event::Published { client: by, message, is_retained, is_dup: false, is_lowered: false };
        let is_held = |it: &Message| it.view().qos > QoS::AtMostOnce && self.holds_topic(it.view().topic, false);
        // A follow-up passes a full queue if persistent consumers take the message itself.
        let is_taken = || !self.groups_keeping(&message.to_message(), subscriptions, fx).is_empty();
        !client.info.version.is_v5()
            && match fx.preview_follow_ups(&event, &|buffer, key| self.backpressure(buffer, key)) {
                Ok(follow_ups) => follow_ups.iter().any(is_held) && !is_taken(),
                Err(reason) => reason == DropReason::BufferFull,
            }
    }

    /// Takes the next message that may go on. Call it while a check is due, which ends with `None`.
    #[inline(never)]
    pub(in crate::sessions) fn next_released(
        &mut self,
        view: (&Directory, &Subscriptions),
        now: Now,
        fx: &impl Effects,
    ) -> Option<(PostponedPacket, Held)> {
        while self.holds.checked < CHECKED_MAX && (!self.holds.has_released || self.log_has_capacity()) {
            let next = self.holds.publishers.range(self.holds.next..).next().map(|(serial, _)| *serial);
            self.holds.next = next.unwrap_or(0);
            let Some(serial) = next else { break };
            if let Some(released) = self.take_released(serial, view, now, fx) {
                self.holds.has_released = true;
                return Some(released);
            }
            (self.holds.next, self.holds.checked) = (serial + 1, self.holds.checked + 1);
        }
        let holds = &mut self.holds;
        // A publisher that has used up the capacity does not begin the next check.
        holds.next += u64::from(holds.checked < CHECKED_MAX && holds.next > 0);
        let pause_ms = if std::mem::take(&mut holds.has_released) { 1 } else { HOLD_CHECK_MS };
        (holds.checked, holds.check_at) = (0, (!holds.publishers.is_empty()).then_some(now.plus(pause_ms)));
        self.update_may_postpone();
        None
    }

    /// Takes the oldest message of a publisher if it may go on. Forgets the messages of a connection that has ended.
    fn take_released(
        &mut self,
        serial: u64,
        (clients, subscriptions): (&Directory, &Subscriptions),
        now: Now,
        fx: &impl Effects,
    ) -> Option<(PostponedPacket, Held)> {
        let (packet, held, until) = self.holds.publishers.get(&serial)?.messages.front()?;
        let client = clients.get(packet.slot).filter(|client| client.serial == serial);
        let Some(client @ Client { state: State::Connected { session, .. }, .. }) = client else {
            self.holds.publishers.remove(&serial);
            return None;
        };
        let is_refused = held.as_ref().map(Message::view).is_ok_and(|message| {
            now < *until
                && (self.refusal_reason(self.groups(), message.topic).is_some()
                    || self.holds_for_observers(client, &message, subscriptions, fx))
        });
        if is_refused || session.has_many_pending_acks() || self.is_slowed(serial) || !self.log_has_capacity() {
            return None;
        }
        let own = self.holds.publishers.get_mut(&serial)?;
        let (packet, held, _) = own.messages.pop_front()?;
        own.bytes -= held_bytes(&held);
        if own.messages.is_empty() {
            self.holds.publishers.remove(&serial);
        }
        Some((packet, held))
    }
}

impl Quorum<'_> {
    /// Returns true if a PUBLISH that has met a full buffer will wait in this shard, because its client cannot be refused.
    pub fn holds_at_full_buffer(&mut self, conn: ConnId) -> bool {
        let info = self.clients.slot_of_conn(conn).map(|slot| &self.clients[slot].info);
        let waits = info.is_some_and(|it| !it.version.is_v5() && it.listener.gateway.is_none());
        self.outbox.holds.may_hold |= waits;
        self.outbox.holds.may_postpone |= waits;
        waits
    }
}

fn held_bytes(held: &Held) -> usize {
    size_of::<(PostponedPacket, Held, Now)>() + held.as_ref().map_or(0, |message| message.as_bytes().len())
}
