//! Effects of a shard's state machine. They are collected during a loop iteration (turn) and executed at its end.

mod observing;
mod outputs;
mod siblings;
mod will_requests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker::access::{Operation, WillDropCause, WillQuery};
use broker::collections::shrink::Shrink;
use broker::retained::{RetainRefusal, RetainedSearch};
use broker::routing::routes::{Destination, Interest};
use broker::sessions::handoff::holders::HolderChange;
use broker::streams::readers::Demand;
use broker::{
    AllowedPackets, Completion, ConnId, ConnectionEffects, ConnectionEndCause, DropReason, Drops, Event,
    InterestChange, NodeEffects, ObserverEffects, PeerEffects, Pressure, RetainedWait, RouteSyncScope, Stamp,
    StorageEffects, Ticket,
};
use control::lifecycle::LifecyclePhase;
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Frame, Message, MessageRef, Now, QoS, Version};
use platform::Clock;

use super::SharedNodeState;
use super::denials::DenialTable;
use super::disconnects::BadPacket;
use super::frame_batch::FrameBatch;
use super::history::{ConnectionHistory, PastEvent, PastEventKind};
use super::lanes::Lanes;
use super::latency::LatencyMeter;
use super::message::{BufferPoolPolicy, ShardHandle, ShardNotification};
use super::metering::Metering;
use super::observers::Observers;
use super::output::{InputPause, Outputs};
use super::retaining::RetainedWriteBatch;
use super::reviews::PendingReviews;
use crate::shard::traffic::Traffic;
use crate::tenants::{Limit, TenantMeter, queue_limits};

/// Maximum bytes of records that wait for the disk.
const DISK_BYTES_MAX: usize = 64 << 20;

/// Notifications for the control thread are batched: they are sent after this many milliseconds, or when `NOTES_MAX` are
/// queued.
const NOTES_WAIT_MS: u64 = 2;
const NOTES_MAX: usize = 1024;

/// Implements [`broker::Effects`] for a shard thread.
pub struct ShardEffects {
    pub(super) shared: Arc<SharedNodeState>,
    pub(super) siblings: Vec<ShardHandle>,
    pub(super) destination: Destination,
    pub(super) epoch: Epoch,
    /// The routing snapshot for this loop iteration. It is dropped afterwards, so that its writer need not wait for this
    /// shard.
    pub(super) interest: Option<Arc<Interest>>,
    /// The output state of each connection.
    pub(super) outs: Outputs,
    /// Connections whose output may have grown.
    pub(super) dirty: Vec<u32>,
    /// Empty buffers for outputs.
    spare_buffers: Vec<Vec<u8>>,
    pub(super) lanes: Lanes,
    /// Frames for each sibling shard.
    batches: Vec<FrameBatch>,
    /// Reusable buffers of batches received from other shards. Two shards that forward to each other exchange the same few
    /// buffers.
    spare_batches: Vec<FrameBatch>,
    /// True if too many bytes are queued for some sibling shard.
    pub(super) siblings_are_behind: bool,
    pub(super) notes: Vec<ShardNotification>,
    notes_sent_at: Now,
    retaining: RetainedWriteBatch,
    pub(super) needs_receipts: bool,
    pub(super) observers: Observers,
    pub(super) reviews: PendingReviews,
    pub(super) stream_readers: Option<tokio::sync::mpsc::UnboundedSender<Demand>>,
    holds: u32,
    /// The malformed packet that causes the next disconnect, kept for its log line.
    pub(super) bad_packet: Option<BadPacket>,
    pub(super) traffic: Traffic,
    /// Counts of the messages that the shard's I/O code, rather than `broker::Shard`, has dropped or refused.
    pub(super) drops: Drops,
    pub(super) latency: LatencyMeter,
    pub(super) history: ConnectionHistory,
    pub(super) denials: DenialTable,
    pub(super) metering: Metering,
}

impl ShardEffects {
    pub(super) fn new(
        shared: Arc<SharedNodeState>,
        siblings: Vec<ShardHandle>,
        destination: Destination,
        lanes: Lanes,
    ) -> ShardEffects {
        let batches = siblings.iter().map(|_| FrameBatch::default()).collect();
        let denials = DenialTable::new(siblings.len());
        let history = ConnectionHistory::new(siblings.len());
        ShardEffects {
            shared,
            siblings,
            destination,
            epoch: Clock::epoch(),
            interest: None,
            outs: Outputs::default(),
            dirty: Vec::new(),
            spare_buffers: Vec::new(),
            lanes,
            batches,
            spare_batches: Vec::new(),
            siblings_are_behind: false,
            notes: Vec::new(),
            notes_sent_at: Now(0),
            retaining: RetainedWriteBatch::default(),
            needs_receipts: false,
            observers: Observers::default(),
            reviews: PendingReviews::default(),
            stream_readers: None,
            holds: 0,
            bad_packet: None,
            traffic: Traffic::default(),
            drops: Drops::default(),
            latency: LatencyMeter::new(),
            history,
            denials,
            metering: Metering::default(),
        }
    }

    /// Adds an event to the connection history of a client, which operators can query.
    pub(super) fn record_client_history(&mut self, client: &str, what: PastEventKind, peer: SocketAddr) {
        self.history.record_event(client, PastEvent { at: self.epoch.0, what, address: peer.ip() });
    }

    /// Returns whether there is no capacity for a PUBLISH, so that its connection must be paused. If memory is short, MQTT
    /// 5.0 clients get a reason code instead. If the disk queue is full, clients of all versions are paused, because the
    /// delay is unknown.
    pub(super) fn must_pause_publisher(
        &mut self,
        (conn, version): (ConnId, Version),
        publish: &Frame<'_>,
        is_spared: impl FnOnce() -> bool,
    ) -> bool {
        let (is_acknowledged, is_retained) = (publish.flags & 6 != 0, publish.flags & 1 != 0);
        if control::memory::pauses_publisher(|| self.pressure_for(conn), version, is_acknowledged) && !is_spared() {
            self.traffic.paused += 1;
            return true;
        }
        // `body[2]` is the first byte of the topic. Topics of delayed messages begin with `$`; few other client topics do.
        let goes_to_disk = is_retained || publish.body.get(2) == Some(&b'$');
        goes_to_disk && self.shared.disk.bytes_waiting() >= DISK_BYTES_MAX
    }

    /// Returns the tenant of a qualified name, with its meter.
    #[inline]
    fn meter_of<'a>(&self, name: &'a str) -> Option<(&'a str, Arc<TenantMeter>)> {
        let tenant = mqtt::tenant::of(name)?;
        Some((tenant, self.shared.tenants.open(tenant, &self.shared.access_control)?))
    }

    fn route_sync_scope(&self, wanted: RouteSyncScope) -> Option<RouteSyncScope> {
        control::route_sync_scope(wanted, self.shared.has_peers.load(Ordering::Relaxed), self.shared.shards)
    }

    /// Counts and reports a message that the shard thread drops while it executes an effect of the state machine.
    fn report_dropped(&mut self, message: Option<&MessageRef<'_>>, peer: Option<u64>, reason: DropReason) {
        let publisher = message.and_then(|message| str::from_utf8(message.publisher_id()).ok());
        self.drops.add(publisher.unwrap_or_default(), reason, 1);
        self.report_event(Event::Dropped { client: None, message, peer, reason, count: 1 });
    }

    /// Returns the time at which the batched control notifications or retained messages must be sent.
    pub(super) fn send_due_at(&self) -> Option<Now> {
        let notes = (!self.notes.is_empty()).then(|| self.notes_sent_at.plus(NOTES_WAIT_MS));
        notes.into_iter().chain(self.retaining.due_at()).min()
    }

    /// Sends the collected frames to the sibling shards, retained messages to the disk thread and notifications to the
    /// control thread. Each receiver is woken once. `is_quiet` tells whether syncs may wait for more messages.
    pub(super) fn send_all(&mut self, is_quiet: impl FnOnce() -> bool, now: Now) {
        self.send_frames();
        let (disk, shard) = (&self.shared.disk, &self.siblings[usize::from(self.destination.number())]);
        if self.retaining.is_round_due(is_quiet, now, self.epoch) {
            self.retaining.begin_round(disk, shard, &mut self.notes);
        }
        self.retaining.end_turn(disk, shard, now);
        if self.notes.is_empty() {
            return;
        }
        // Send the first notification at once and batch later ones, so that a connect storm does not wake the control thread
        // each time.
        let can_wait = self.notes.len() < NOTES_MAX
            && now.since(self.notes_sent_at) < NOTES_WAIT_MS
            && self.notes.iter().all(|note| {
                matches!(
                    note,
                    ShardNotification::Claim { .. }
                        | ShardNotification::Owner { .. }
                        | ShardNotification::Holders(HolderChange::Entry(..))
                )
            });
        if !can_wait {
            self.notes_sent_at = now;
            let next = Vec::with_capacity(self.notes.len().min(NOTES_MAX));
            let notes = std::mem::replace(&mut self.notes, next);
            let shard = usize::from(self.destination.number());
            self.shared.control.sender.send(crate::control::message::ControlMessage::Notes { shard, notes });
        }
    }

    /// Frees the spare memory that was allocated during a load peak.
    pub(super) fn shrink(&mut self, pools: BufferPoolPolicy) {
        self.dirty.shrink();
        self.notes.shrink();
        self.metering.shrink();
        if pools == BufferPoolPolicy::Free {
            self.spare_buffers.clear();
            self.spare_batches.clear();
        }
    }
}

impl NodeEffects for ShardEffects {
    fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn steady_epoch(&self) -> Epoch {
        self.shared.clock.steady_epoch()
    }

    fn next_stamp(&mut self) -> Stamp {
        self.shared.clock.stamp()
    }

    fn pressure(&self) -> Pressure {
        self.shared.memory.pressure()
    }

    #[inline]
    fn pressure_for(&self, conn: ConnId) -> Pressure {
        match self.metering.conn(conn.0) {
            Some(own) if own.meter.refuses_growth(self.shared.memory.is_short()) => Pressure::Refuse,
            _ => self.shared.memory.pressure(),
        }
    }

    fn accepts_client_messages(&self) -> bool {
        !self.siblings_are_behind
    }

    fn accepts_offer(&self, bytes: u64) -> bool {
        self.shared.accepts_offered_session(bytes)
    }

    fn has_complete_acl(&self) -> bool {
        self.shared.service.read().phase() != LifecyclePhase::Starting && !self.shared.is_closed.load(Ordering::Acquire)
    }

    fn is_banned(&self, client: broker::Profile<'_>) -> bool {
        self.shared.access_control.sources().is_banned(&client.identity())
    }

    fn is_tenant_deleted_since(&self, client: &str, time: u64) -> bool {
        self.shared.deleted_tenants.is_deleted_since(client, time)
    }

    fn is_publisher_banned(&self, message: &MessageRef<'_>) -> bool {
        let id = str::from_utf8(message.publisher_id()).unwrap_or_default();
        !id.is_empty() && self.shared.access_control.lists().is_client_id_banned(id, self.epoch.0 / 1_000)
    }

    fn ask_about_will(&mut self, query: WillQuery, client: broker::Profile<'_>, wanted: Vec<(Operation, String)>) {
        let home = self.siblings[usize::from(self.destination.number())].clone();
        let done = move |answers| home.tell(super::message::ShardCommand::WillAnswered(query, answers));
        self.shared.access_control.request_acl(will_requests::request_for(client, wanted), done);
    }

    fn login_condition(&self, conn: ConnId) -> broker::LoginCondition {
        self.metering.conn(conn.0).map_or(broker::LoginCondition::None, |conn| conn.admission.condition)
    }

    fn count_login(&mut self, conn: ConnId, expiry_secs: u32, change: broker::SessionChange) {
        if let Some(conn) = self.metering.conn_mut(conn.0) {
            conn.meter.confirm(&mut conn.admission, expiry_secs, change);
        }
    }

    fn limited_zone(&mut self, client: &str, zone: Arc<broker::Zone>) -> Arc<broker::Zone> {
        let limits = self.meter_of(client).map(|(_, meter)| queue_limits(&meter.limits()));
        self.metering.limited_zone(zone, limits.unwrap_or_default())
    }

    fn admit_subscription(&mut self, client: &str, is_new: impl FnOnce() -> bool) -> bool {
        let admits = |meter: &TenantMeter| meter.admit_subscription(self.shared.memory.is_short());
        self.meter_of(client).is_none_or(|(_, meter)| !is_new() || admits(&meter))
    }

    fn log_resume(&mut self, clientid: &str, filter: Option<&str>, outcome: &'static str) {
        tracing::warn!(clientid, filter, "at a resume, {outcome}");
    }

    fn log_idle_subscription(&mut self, clientid: &str, filter: &str, cause: &str) {
        tracing::warn!(clientid, filter, cause, "a subscription gets nothing from a stream or queue");
    }

    fn report_cut_off(&mut self, clientid: &str, operation: broker::access::Operation, topic: &str) {
        if !operation.is_publish() {
            tracing::warn!(
                clientid,
                topic,
                "a client is refused, as the ACL denies a subscription that its session keeps. Add a rule that allows it"
            );
        }
        self.shared.cut_off.add(clientid, operation, topic);
    }

    fn log_dropped_will(&mut self, will: &MessageRef<'_>, cause: WillDropCause) {
        let clientid = str::from_utf8(will.publisher_id()).unwrap_or_default();
        tracing::warn!(clientid, topic = will.topic, cause = cause.text(), "a will is dropped");
    }
}

impl ConnectionEffects for ShardEffects {
    #[inline(always)]
    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer {
        &mut self.mark_dirty(conn).out
    }

    fn close(&mut self, conn: ConnId, cause: ConnectionEndCause) {
        self.mark_dirty(conn).ended = Some(cause);
        self.metering.release(conn.0, cause);
    }

    fn pause(&mut self, conn: ConnId) {
        let output = self.output(conn);
        if output.pause != InputPause::Review {
            output.pause = InputPause::All;
        }
    }

    fn hold_back_input(&mut self, conn: ConnId, but: AllowedPackets) {
        // Do not pause the input if the disk is stuck: it may never recover, and the client must still get its PINGRESP.
        if self.shared.disk.is_stuck() {
            return;
        }
        let output = self.output(conn);
        if !matches!(output.pause, InputPause::All | InputPause::Review) {
            output.pause = InputPause::Except(but);
        }
    }

    fn hold_until_routed(&mut self, conn: ConnId) {
        if let Some(scope) = self.route_sync_scope(RouteSyncScope::Cluster) {
            self.hold_output_until_routed(conn, scope);
        }
    }

    fn resume(&mut self, conn: ConnId) {
        let output = self.mark_dirty(conn);
        if output.pause != InputPause::Review {
            output.pause = InputPause::None;
        }
    }

    fn try_consume_quota(&mut self, conn: ConnId) -> bool {
        let now = Now(self.epoch.0);
        self.output(conn).quota.as_mut().is_none_or(|quota| quota.take(now))
    }

    fn is_being_read(&self, conn: ConnId, now: Now) -> bool {
        let output = &self.outs[conn.0 as usize];
        output.paused_until <= now && output.pause == InputPause::None && self.accepts_client_messages()
    }
}

impl PeerEffects for ShardEffects {
    fn interest(&self) -> &Interest {
        self.interest.as_ref().expect("a shard's machine runs only inside a turn")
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

    fn report_dropped_for_peer(&mut self, peer: Destination, reason: DropReason, count: u64) {
        self.lanes.count_dropped(peer, reason, count);
    }

    fn holders_changed(&mut self, change: HolderChange) {
        self.notes.push(ShardNotification::Holders(change));
    }

    fn interest_changed(&mut self, change: InterestChange<'_>) {
        self.notes.push(change.into());
    }

    fn await_route_sync(&mut self, extent: RouteSyncScope, ticket: Ticket) -> Completion {
        let Some(extent) = self.route_sync_scope(extent) else { return Completion::Over };
        self.notes.push(ShardNotification::Routes { extent, ticket });
        Completion::Later
    }

    fn announce_owner(&mut self, client: &Arc<str>, owner: &[u8]) {
        self.notes.push(ShardNotification::Owner { client: Arc::clone(client), owner: owner.into() });
    }

    fn claim_client_id(&mut self, client: &Arc<str>, stamp: Option<Stamp>) {
        self.notes.push(ShardNotification::Claim { client: Arc::clone(client), stamp });
    }

    fn request_exclusive(&mut self, client: &Arc<str>, filters: &[Arc<str>], ticket: Ticket) {
        self.notes.push(ShardNotification::AskExclusive {
            client: Arc::clone(client),
            filters: filters.to_vec(),
            ticket,
        });
    }

    fn release_exclusive(&mut self, filter: &str, ticket: Ticket) {
        self.notes.push(ShardNotification::GiveBack { filter: filter.into(), ticket });
    }

    fn send_handoff(&mut self, peer: Destination, _client: &str, bytes: &[u8]) {
        self.notes.push(ShardNotification::Handoff { peer, bytes: bytes.to_vec().into() });
    }

    fn send_session(&mut self, peer: Destination, _client: &str, session: broker::ByteChain) {
        self.notes.push(ShardNotification::Handoff { peer, bytes: session });
    }
}

impl StorageEffects for ShardEffects {
    fn retain(
        &mut self,
        message: &Message,
        at: Option<Stamp>,
        ticket: Ticket,
        wait: RetainedWait,
    ) -> (Completion, Option<Stamp>) {
        let MessageRef { topic, qos, .. } = message.view();
        let (meter, mut store) = (self.meter_of(topic), self.shared.retained.write());
        let is_admitted = meter.is_none_or(|(tenant, meter)| store.admits(tenant, &meter, &message.view()));
        let written = match at {
            _ if !is_admitted => Err(RetainRefusal::TenantFull),
            Some(stamp) => store.write_at(message, stamp),
            None => store.write(message).map(Some),
        };
        drop(store);
        match written {
            Ok(None) => (Completion::Over, None),
            Ok(Some(stamp)) => {
                let note = |waiter| ShardNotification::Retained { topic: topic.into(), stamp, waiter };
                // A QoS 0 message has no acknowledgement, so nothing waits for the disk.
                let waits = qos > QoS::AtMostOnce;
                match wait {
                    RetainedWait::Receipt(limit) if waits => {
                        self.retaining.notes.push(note(Some((ticket, limit))));
                        return (Completion::Later, Some(stamp));
                    }
                    RetainedWait::Sync if waits => self.retaining.unsynced.push(ticket),
                    _ => self.retaining.add(waits.then_some(ticket)),
                }
                // Notify only running peers. A peer that starts later gets the retained message through anti-entropy (digest
                // comparison).
                if self.shared.has_peers.load(Ordering::Relaxed) {
                    self.notes.push(note(None));
                }
                (if waits { Completion::Later } else { Completion::Over }, Some(stamp))
            }
            Err(refused) => {
                tracing::warn!(topic, reason = %refused, "a message was not retained");
                // Do not count `$SYS` messages: the node republishes them periodically, so they would keep the alarm active.
                if !topic.starts_with("$SYS/") {
                    self.report_dropped(Some(&message.view()), None, DropReason::Retained);
                }
                (Completion::Over, None)
            }
        }
    }

    fn needs_receipts(&self) -> bool {
        self.needs_receipts
    }

    fn retained_stamp(&self, topic: &str) -> Option<Stamp> {
        self.shared.retained.read().stamp_of(topic)
    }

    fn retained_by_peer(&mut self, message: &Message, stamp: Stamp) {
        self.shared.retained.write().apply_forwarded(message, stamp);
        self.retaining.add(None);
    }

    fn search_retained(&mut self, search: &mut RetainedSearch<'_>, into: &mut Vec<Message>) -> bool {
        self.shared.retained.read().matches(search, self.epoch, into)
    }

    fn read_stream(&mut self, demand: Demand) {
        if let Some(readers) = &self.stream_readers {
            _ = readers.send(demand);
        }
    }

    fn store_delayed(&mut self, message: &MessageRef<'_>, due: Epoch, stamp: Stamp, ticket: Ticket) -> bool {
        // `must_pause_publisher` misses delayed messages that use a topic alias, so the disk queue needs this second limit.
        if self.shared.disk.bytes_waiting() >= 2 * DISK_BYTES_MAX {
            return false;
        }
        if let Some((tenant, meter)) = self.meter_of(message.topic)
            && self.shared.delayed.capacity_of(tenant) == 0
        {
            meter.record_hit(Limit::DelayedMessages);
            return false;
        }
        let is_stored = self.shared.delayed.write(message, due, stamp);
        if is_stored && self.shared.delayed.needs_sync(message) {
            self.retaining.unsynced.push(ticket);
        } else if is_stored {
            self.retaining.add(Some(ticket));
        }
        is_stored
    }
}
