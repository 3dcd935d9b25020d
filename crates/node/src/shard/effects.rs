//! Effects of a shard's machine. They are collected during a turn and carried out at its end.

mod outputs;
mod siblings;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker::holders::HolderChange;
use broker::retained::Search;
use broker::routes::{Destination, Interest};
use broker::shrink::Shrink;
use broker::{
    Cause, ConnId, DropReason, Drops, Effects, Event, Extent, InterestChange, Passing, Pressure, Stamp,
    Ticket, Wait,
};
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Frame, Message, MessageRef, Now, QoS, Version};
use platform::Clock;
use platform::disk::Callback;

use super::Shared;
use super::denials::DenialTable;
use super::disconnects::{self, BadPacket};
use super::frame_batch::FrameBatch;
use super::history::{History, PastEvent, What};
use super::lanes::Lanes;
use super::latency::LatencyMeter;
use super::message::{Note, Pools, ShardCommand, ShardHandle, ShardMessage};
use super::observers::Observers;
use super::output::{InputPause, Outputs, StoredAfter};
use super::retaining::Retaining;
use super::reviews::Reviews;
use crate::shard::traffic::Traffic;

/// Maximum bytes of records that wait for the disk.
const DISK_BYTES_MAX: usize = 64 << 20;

/// Claims of client ids are sent in batches: after so many milliseconds, or when there are so many.
const NOTES_WAIT_MS: u64 = 2;
const NOTES_MAX: usize = 1024;

/// Implements [`Effects`] for a shard thread.
pub struct ShardEffects {
    pub(super) shared: Arc<Shared>,
    pub(super) siblings: Vec<ShardHandle>,
    pub(super) destination: Destination,
    pub(super) epoch: Epoch,
    /// The interest snapshot of this turn. It is dropped between turns, so that its writer need not wait for this shard.
    pub(super) interest: Option<Arc<Interest>>,
    /// Output, by connection.
    pub(super) outs: Outputs,
    /// Connections whose output may have grown.
    pub(super) dirty: Vec<u32>,
    /// Connections whose output waits until the changes of this turn are on disk.
    pub(super) unstored: Vec<u32>,
    /// Empty buffers for outputs.
    spare_buffers: Vec<Vec<u8>>,
    pub(super) lanes: Lanes,
    /// Frames for each sibling shard.
    batches: Vec<FrameBatch>,
    /// Buffers of batches that siblings have sent. Two shards that forward to each other pass the same few back and forth.
    spare_batches: Vec<FrameBatch>,
    /// Whether too many bytes wait for some sibling.
    pub(super) siblings_are_behind: bool,
    pub(super) notes: Vec<Note>,
    notes_sent_at: Now,
    retaining: Retaining,
    pub(super) observers: Observers,
    pub(super) reviews: Reviews,
    holds: u32,
    /// The malformed packet for which the next connection ends, for the log file.
    pub(super) bad_packet: Option<BadPacket>,
    pub(super) traffic: Traffic,
    /// Messages that the driver has dropped or refused.
    pub(super) drops: Drops,
    pub(super) latency: LatencyMeter,
    pub(super) history: History,
    pub(super) denials: DenialTable,
}

impl ShardEffects {
    pub(super) fn new(
        shared: Arc<Shared>,
        siblings: Vec<ShardHandle>,
        destination: Destination,
        lanes: Lanes,
    ) -> ShardEffects {
        let batches = siblings.iter().map(|_| FrameBatch::default()).collect();
        let denials = DenialTable::new(siblings.len());
        let history = History::new(siblings.len());
        ShardEffects {
            shared,
            siblings,
            destination,
            epoch: Clock::epoch(),
            interest: None,
            outs: Outputs::default(),
            dirty: Vec::new(),
            unstored: Vec::new(),
            spare_buffers: Vec::new(),
            lanes,
            batches,
            spare_batches: Vec::new(),
            siblings_are_behind: false,
            notes: Vec::new(),
            notes_sent_at: Now(0),
            retaining: Retaining::default(),
            observers: Observers::default(),
            reviews: Reviews::default(),
            holds: 0,
            bad_packet: None,
            traffic: Traffic::default(),
            drops: Drops::default(),
            latency: LatencyMeter::new(),
            history,
            denials,
        }
    }

    /// Remembers an event of a client for operators.
    pub(super) fn remember(&mut self, client: &str, what: What, peer: SocketAddr) {
        self.history.note(client, PastEvent { at: self.epoch.0, what, address: peer.ip() });
    }

    /// Returns whether there is no capacity for a PUBLISH, so that its connection must be paused. If memory is short, 5.0 clients get
    /// a reason code instead. If the disk is behind, all wait, as nobody knows for how long.
    pub(super) fn must_hold(
        &mut self,
        version: Version,
        publish: &Frame<'_>,
        is_spared: impl FnOnce() -> bool,
    ) -> bool {
        let (is_acknowledged, is_retained) = (publish.flags & 6 != 0, publish.flags & 1 != 0);
        if version != Version::V5
            && is_acknowledged
            && self.shared.memory.pressure() >= Pressure::Refuse
            && !is_spared()
        {
            self.traffic.paused += 1;
            return true;
        }
        // The topic follows its length. Topics of delayed messages begin with `$`; few other topics of clients do.
        let goes_to_disk = is_retained || publish.body.get(2) == Some(&b'$');
        goes_to_disk && self.shared.disk.bytes_waiting() >= DISK_BYTES_MAX
    }

    /// Returns a callback that releases the hold of the disk on a ticket.
    fn when_stored(&self, ticket: Ticket) -> Callback {
        let sender = self.siblings[usize::from(self.destination.number())].sender.clone();
        Box::new(move || sender.send(ShardMessage::Release(ticket, mqtt::Reason::Success)))
    }

    /// Counts and reports a message that the driver drops while the machine runs.
    fn dropped(&mut self, message: Option<&MessageRef<'_>>, peer: Option<u64>, reason: DropReason) {
        let publisher = message.and_then(|message| str::from_utf8(message.publisher_id()).ok());
        self.drops.add(publisher.unwrap_or_default(), reason, 1);
        self.event(Event::Dropped { client: None, message, peer, reason, count: 1 });
    }

    /// Returns when the notes or retained messages that wait for more of their kind are due.
    pub(super) fn send_due_at(&self) -> Option<Now> {
        let notes = (!self.notes.is_empty()).then(|| self.notes_sent_at.plus(NOTES_WAIT_MS));
        notes.into_iter().chain(self.retaining.due_at()).min()
    }

    /// Sends the collected frames to the siblings, retained messages to the disk and the notes to the control thread, with one
    /// wake-up for each.
    pub(super) fn send_all(&mut self, now: Now) {
        self.send_frames();
        self.retaining.end_turn(
            &self.shared.disk,
            &self.siblings[usize::from(self.destination.number())],
            now,
        );
        if self.notes.is_empty() {
            return;
        }
        // The first note is sent at once. A storm of connects must not wake the control thread once for each.
        let can_wait = self.notes.len() < NOTES_MAX
            && now.since(self.notes_sent_at) < NOTES_WAIT_MS
            && self
                .notes
                .iter()
                .all(|note| matches!(note, Note::Claim { .. } | Note::Holders(HolderChange::Entry(..))));
        if !can_wait {
            self.notes_sent_at = now;
            let next = Vec::with_capacity(self.notes.len().min(NOTES_MAX));
            let notes = std::mem::replace(&mut self.notes, next);
            let shard = usize::from(self.destination.number());
            self.shared.control.sender.send(crate::control::message::ControlMessage::Notes { shard, notes });
        }
    }

    /// Gives up the capacity of a peak.
    pub(super) fn shrink(&mut self, pools: Pools) {
        self.dirty.shrink();
        self.notes.shrink();
        if pools == Pools::Free {
            self.spare_buffers.clear();
            self.spare_batches.clear();
        }
    }
}

impl Effects for ShardEffects {
    fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn interest(&self) -> &Interest {
        self.interest.as_ref().expect("a shard's machine runs only inside a turn")
    }

    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer {
        &mut self.mark(conn).out
    }

    fn close(&mut self, conn: ConnId, cause: Cause) {
        self.mark(conn).ended = Some(cause);
    }

    fn pause(&mut self, conn: ConnId) {
        let output = self.output(conn);
        if output.pause != InputPause::Review {
            output.pause = InputPause::All;
        }
    }

    fn hold_back(&mut self, conn: ConnId, but: Passing) {
        // A failing disk may never recover. Until it does, the client must still get its PINGRESP.
        if self.shared.disk.is_stuck() {
            return;
        }
        let output = self.output(conn);
        if !matches!(output.pause, InputPause::All | InputPause::Review) {
            output.pause = InputPause::Except(but);
        }
    }

    fn let_pings_pass(&mut self, conn: ConnId) {
        if self.output(conn).pause == InputPause::Except(Passing::Messages) {
            self.mark(conn).pause = InputPause::Eased;
        }
    }

    fn hold_until_routed(&mut self, conn: ConnId) {
        let has_peers = self.shared.has_peers.load(Ordering::Relaxed);
        if has_peers || self.shared.shards > 1 {
            self.hold_for(conn, if has_peers { Extent::Cluster } else { Extent::Node });
        }
    }

    fn rewrite(&self, original: broker::Rewritable<'_>, by: broker::ClientNames<'_>) -> broker::Rewritten {
        self.observers.list.iter().find_map(|(_, it)| it.rewrite(original, by).transpose()).transpose()
    }

    fn subscriptions(&self, client: broker::Profile<'_>) -> Vec<(String, mqtt::packet::SubscriptionOptions)> {
        self.observers.list.iter().flat_map(|(_, it)| it.subscriptions(client)).collect()
    }

    fn grants(&self, filter: &str, to: broker::ClientNames<'_>) -> bool {
        self.observers.list.iter().any(|(_, it)| it.grants(filter, to))
    }

    fn hold_until_stored(&mut self, conn: ConnId) {
        if std::mem::replace(&mut self.output(conn).stored_after, StoredAfter::THIS_TURN)
            != StoredAfter::THIS_TURN
        {
            self.unstored.push(conn.0);
        }
    }

    fn resume(&mut self, conn: ConnId) {
        let output = self.mark(conn);
        if output.pause != InputPause::Review {
            output.pause = InputPause::None;
        }
    }

    fn may_pass_on(&mut self, conn: ConnId) -> bool {
        let now = Now(self.epoch.0);
        self.output(conn).quota.as_mut().is_none_or(|quota| quota.take(now))
    }

    fn is_read(&self, conn: ConnId, now: Now) -> bool {
        let output = &self.outs[conn.0 as usize];
        let is_held = output.stored_after.is_earlier_turn();
        output.paused_until <= now && output.pause == InputPause::None && !is_held && self.may_read()
    }

    fn pressure(&self) -> Pressure {
        self.shared.memory.pressure()
    }

    fn may_read(&self) -> bool {
        !self.siblings_are_behind
    }

    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]) {
        let is_taken = if destination.is_peer() {
            self.traffic.forwarded += 1;
            self.lanes.push(destination, frame)
        } else {
            self.batch_for(destination).map(|batch| batch.push(frame)).is_some()
        };
        if !is_taken {
            self.drop_frame(destination, broker::frame_message(frame));
        }
    }

    fn forward_shared(&mut self, destination: Destination, head: &[u8], message: &Message) {
        let is_taken = if destination.is_peer() {
            self.traffic.forwarded += 1;
            self.lanes.push_shared(destination, head, message)
        } else {
            self.batch_for(destination).map(|batch| batch.push_shared(head, message.clone())).is_some()
        };
        if !is_taken {
            self.drop_frame(destination, Some(message.view()));
        }
    }

    fn dropped_for(&mut self, peer: Destination, reason: DropReason, count: u64) {
        self.lanes.count_dropped(peer, reason, count);
    }

    fn holders_changed(&mut self, change: HolderChange) {
        self.notes.push(Note::Holders(change));
    }

    fn interest_changed(&mut self, change: InterestChange<'_>) {
        self.notes.push(match change {
            InterestChange::Add(filter) => Note::Route { filter: Arc::clone(filter), on: true },
            InterestChange::Remove(filter) => Note::Route { filter: Arc::clone(filter), on: false },
            InterestChange::Members(key, count) => Note::Members { key: key.into(), count },
            InterestChange::Persistent(key, on) => Note::Lasting { key: key.into(), on },
        });
    }

    fn routes(&mut self, extent: Extent, ticket: Ticket) -> Wait {
        let extent = if self.shared.has_peers.load(Ordering::Relaxed) { extent } else { Extent::Node };
        if extent == Extent::Node && self.shared.shards == 1 {
            return Wait::Over;
        }
        self.notes.push(Note::Routes { extent, ticket });
        Wait::Later
    }

    fn sessions_stored(&mut self, ticket: Ticket) -> Wait {
        let sender = self.siblings[usize::from(self.destination.number())].sender.clone();
        self.shared.session_logs.when_stored(Box::new(move || sender.send(ShardMessage::RoutesIn(ticket))));
        Wait::Later
    }

    fn takes_offer(&self, bytes: u64) -> bool {
        self.shared.takes_offer(bytes)
    }

    fn claim(&mut self, client: &Arc<str>, stamp: Option<Stamp>) {
        self.notes.push(Note::Claim { client: Arc::clone(client), stamp });
    }

    fn ask_exclusive(&mut self, client: &Arc<str>, filters: &[Arc<str>], ticket: Ticket) {
        self.notes.push(Note::AskExclusive { client: Arc::clone(client), filters: filters.to_vec(), ticket });
    }

    fn give_back(&mut self, filter: &str, ticket: Ticket) {
        self.notes.push(Note::GiveBack { filter: filter.into(), ticket });
    }

    fn stamp(&mut self) -> Stamp {
        self.shared.clock.stamp()
    }

    fn send_handoff(&mut self, peer: Destination, _client: &str, bytes: &[u8]) {
        self.notes.push(Note::Handoff { peer, bytes: bytes.to_vec().into() });
    }

    fn send_session(&mut self, peer: Destination, _client: &str, session: broker::Parcel) {
        self.notes.push(Note::Handoff { peer, bytes: session });
    }

    fn retain(&mut self, message: &Message, at: Option<Stamp>, ticket: Ticket) -> (Wait, Option<Stamp>) {
        let MessageRef { topic, qos, .. } = message.view();
        let written = match at {
            Some(stamp) => self.shared.retained.write().write_at(message, stamp),
            None => self.shared.retained.write().write(message).map(Some),
        };
        match written {
            Ok(None) => (Wait::Over, None),
            Ok(Some(stamp)) => {
                // A peer that comes up later gets the message by the comparison of digests.
                if self.shared.has_peers.load(Ordering::Relaxed) {
                    self.notes.push(Note::Retained { topic: topic.into(), stamp });
                }
                // A publisher of QoS 0 expects no answer.
                let waits = qos > QoS::AtMostOnce;
                self.retaining.add(waits.then_some(ticket));
                (if waits { Wait::Later } else { Wait::Over }, Some(stamp))
            }
            Err(refused) => {
                tracing::warn!(topic, reason = %refused, "a message was not retained");
                // The node publishes its own metrics again and again, so they would keep the alarm active.
                if !topic.starts_with("$SYS/") {
                    self.dropped(Some(&message.view()), None, DropReason::Retained);
                }
                (Wait::Over, None)
            }
        }
    }

    fn retained_stamp(&self, topic: &str) -> Option<Stamp> {
        self.shared.retained.read().stamp_of(topic)
    }

    fn retained_by_peer(&mut self, message: &Message, stamp: Stamp) {
        self.shared.retained.write().apply_forwarded(message, stamp);
        self.retaining.add(None);
    }

    fn delay(&mut self, message: &MessageRef<'_>, due: Epoch, stamp: Stamp, ticket: Ticket) -> bool {
        // `must_hold` does not recognise a delayed message whose topic is an alias, so the queue may be longer than its limit.
        if self.shared.disk.bytes_waiting() >= 2 * DISK_BYTES_MAX {
            return false;
        }
        let then = self.when_stored(ticket);
        self.shared.delayed.write(message, due, stamp, then)
    }

    fn retained(&mut self, search: &mut Search<'_>, into: &mut Vec<Message>) -> bool {
        self.shared.retained.read().matches(search, self.epoch, into)
    }

    fn feature_message(&mut self, id: u64, message: &mqtt::MessageRef<'_>) {
        self.observers.message(id, message, self.epoch);
    }

    fn follow_up(&mut self, cause: Option<ConnId>) -> Option<Message> {
        let message = self.observers.follow_up()?;
        if let Some(conn) = cause.filter(|_| !self.lanes.have_capacity()) {
            self.observers.follow_up_topics.entry(conn.0).or_default().push(message.view().topic.to_owned());
        } else if self.lanes.have_capacity() {
            self.observers.follow_up_topics.clear();
        }
        Some(message)
    }

    fn records(&mut self, take: impl FnMut(&mut broker::replicated::Records)) {
        self.observers.records(take);
    }

    fn hand_hold(&mut self, ticket: Ticket) {
        let sender = self.siblings[usize::from(self.destination.number())].sender.clone();
        self.observers.hand_hold(super::observers::Hold(Box::new(move || {
            sender.send(ShardMessage::Release(ticket, mqtt::Reason::Success))
        })));
    }

    fn review(
        &mut self,
        client: broker::Profile<'_>,
        message: &MessageRef<'_>,
        postpone: impl FnOnce() -> broker::Postponed,
    ) -> bool {
        let Some(review) = self.observers.review(Some(client), message, self.epoch) else { return false };
        let postponed = postpone();
        if let Some(conn) = postponed.conn() {
            self.output(conn).pause = InputPause::Review;
        }
        let Some(id) = self.reviews.open(postponed) else { return false };
        let home = self.siblings[usize::from(self.destination.number())].clone();
        review(Box::new(move |revision| home.tell(ShardCommand::Reviewed(Box::new((id, revision))))));
        true
    }

    fn review_skipped(&mut self, client: Option<broker::Profile<'_>>, message: &MessageRef<'_>) {
        self.observers.review_skipped(client, message, self.epoch);
    }

    fn intercept(&mut self, client: broker::Profile<'_>, message: &MessageRef<'_>) -> broker::Interception {
        self.observers.intercept(client, message, self.epoch)
    }

    fn event(&mut self, event: Event<'_>) {
        self.observers.notify(&event, self.epoch);
        match event {
            Event::Connected { client, .. } => {
                self.denials.forget(client.id());
                self.remember(client.id(), What::Connected, client.identity().peer);
            }
            Event::Disconnected { client, cause, .. } => {
                disconnects::client_ended(&client.identity(), cause, self.bad_packet.take());
                self.remember(client.id(), What::Disconnected(cause), client.identity().peer);
            }
            Event::Connack { request: &broker::ConnectRequest { client, .. }, reason }
                if reason.is_error() =>
            {
                self.traffic.turned_away += u64::from(reason == mqtt::Reason::ServerBusy);
                self.remember(client.client_id, What::Refused(reason), client.peer);
                disconnects::client_refused(&client, reason);
            }
            Event::Denied { client, operation, topic } => {
                self.denials.note(client.id(), operation, topic, self.epoch.0);
                let operation = if operation.is_publish() { "publish" } else { "subscribe" };
                tracing::warn!(
                    clientid = client.id(),
                    topic,
                    "the rules do not allow a client to {operation}"
                );
            }
            Event::ExclusiveLost { client, filter } => {
                tracing::warn!(
                    client = client.id(),
                    filter,
                    "two clients had a filter for themselves, on two sides of a cut: this one's subscription ends, as it was the later"
                );
            }
            _ => {}
        }
    }
}
