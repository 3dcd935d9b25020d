//! A shard's requests to the Raft log until they are committed on a quorum of disks, and the answers that wait for the
//! commit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use cluster::Stamp;
use config::SessionDurability;
use consensus::Blob;
use consensus::codec::{self, Raw};
use mqtt::{Message, MessageRef, Now};

use super::attachment::{Attachment, UnopenedSession};
use super::feed::{DeliveryFeed, FetchRequester, MessageFetches};
use super::wait::{AfterCommit, CommitWait, DeferredPings, PendingClaimRelease};
use crate::clients::client::Client;
use crate::clients::mailbox::Mailbox;
use crate::clients::will::client_hash;
use crate::collections::shrink::Shrink;
use crate::collections::slots::Slots;
use crate::drops::{DropReason, Drops};
use crate::replica::admission::{FilterSums, ShortageRefusal, WeightLimits};
use crate::replica::id_filter::IdFilter;
use crate::replica::notice::ReplicaMode;
use crate::replica::patience::QuorumWaitPolicy;
use crate::replica::records::{self, Buffer};
use crate::replica::request::{
    CheckedMessageBytes, ConnAddress, Extension, Publisher, Request, RequestBatch, SessionProbe, SessionUpdate,
    withdraw_refused,
};
use crate::replica::run;
use crate::replica::trail::PublishedWills;
use crate::routing::routes::Table;
use crate::routing::subscription::Target;
use crate::sessions::quorum::switch_back_state::{SwitchBack, SwitchBackStep};

/// Uncommitted bytes above which waiting clients are not read (back-pressure), and QoS 0 messages are dropped.
const BYTES_MANY: usize = 8 << 20;
/// Uncommitted bytes above which messages and CONNECTs are refused.
const BYTES_MAX: usize = 32 << 20;
/// Approximate memory overhead of a batch or of a waiting answer, in bytes.
const OVERHEAD_BYTES: usize = 96;
/// Milliseconds that Raft requests may stay unsent, for batching, if no client waits for them. `SWEEP_MS` is the interval at
/// which deadlines are checked.
const LAZY_MS: u64 = 20;
const SWEEP_MS: u64 = 50;

/// The wills that a shard copies to the Raft log, by client slot, and the wills that the Raft log has published.
#[derive(Default)]
pub(crate) struct WillCopies {
    /// True if the Raft log has asked for the wills of the clean sessions.
    pub are_wanted: bool,
    pub unsent: BTreeSet<u32>,
    /// The timestamp with which each will was sent to the Raft log, by client slot.
    pub stamps: BTreeMap<u32, u64>,
    pub published: PublishedWills,
    /// A timestamp taken at the start of this process.
    pub started: Stamp,
    /// The beginning and the end of the last time without a leader.
    pub outage: (Now, Option<Now>),
}

#[derive(Default)]
pub(crate) struct RaftOutbox {
    pub mode: ReplicaMode,
    pub has_rules_3: bool,
    pub is_alone: bool,
    pub patience: QuorumWaitPolicy,
    /// The time at which the replica's mode last changed, or at which this shard last missed updates from the replica.
    pub disturbed_at: Now,
    /// Bloom filters of the client ids that have a replicated session, and of those that have a will copy.
    pub ids: Option<[IdFilter; 2]>,
    /// The number of the last batch that asked for messages from a shared group's work queue.
    pub last_yield: u64,
    pub scarcity: ShortageRefusal,
    pub weights: Option<Arc<FilterSums>>,
    pub allowance: WeightLimits,
    /// The weight (queue insertions) of all uncommitted requests. `batch_weight` is the part in the current batch.
    weight: u64,
    batch_weight: u64,
    /// Connections under back-pressure because their messages go to many queues: by serial number, each with the batch that
    /// it waits for.
    slowed: BTreeMap<u64, u64>,
    /// The filters of the queues that are full and refuse their publishers, if there are any.
    refusing: Option<Box<Table<Target>>>,
    pub full_buffers: BTreeSet<Arc<str>>,
    /// The sink buffers for which the current batch has records.
    used_buffers: BTreeSet<Arc<str>>,
    pub fetches: MessageFetches,
    pub wills: WillCopies,
    /// Slots of the clients whose mailbox must be refilled from their [`DeliveryFeed`].
    pub touched: Vec<u32>,
    /// The replicated sessions of connected clients, by client slot.
    attachments: Slots<Attachment, 64>,
    /// Sessions that are attached but not opened yet, by the serial number of the [`ConnAddress`].
    pub unopened: BTreeMap<u64, UnopenedSession>,
    batch: RequestBatch,
    /// Earlier batches that the driver has not taken yet.
    closed: VecDeque<RequestBatch>,
    /// The number of the last batch with requests.
    last: u64,
    /// True if the current batch has a request that must be sent without a batching delay.
    is_urgent: bool,
    send_at: Option<Now>,
    /// The frame of the message that is being published. It waits here until the publishing connection is known.
    staged: Vec<u8>,
    /// A large message whose payload completes the frame in `staged`.
    staged_large: Option<Message>,
    /// Number of message frames that have been put into `staged` so far.
    pub staged_count: u64,
    /// Size and weight of each uncommitted batch. `bytes` is the sum of the sizes.
    sizes: VecDeque<(usize, u64)>,
    bytes: usize,
    /// Answers that wait for their batch to be committed, in batch order. In `unrouted` they then wait until all nodes have
    /// the routes.
    pub waits: VecDeque<CommitWait>,
    pub unrouted: VecDeque<CommitWait>,
    pub releasing: BTreeMap<Arc<str>, PendingClaimRelease>,
    /// The PINGREQ packets of gateway clients that wait for an answer, by the serial number of the connection.
    pub pings: BTreeMap<u64, DeferredPings>,
    /// The next client slot to check for an in-memory session that belongs in the Raft log. If `has_unadopted` is set,
    /// another pass through all slots must follow.
    pub adopting_from: Option<u32>,
    pub has_unadopted: bool,
    /// The persistent sessions of all zones belong in the Raft log.
    pub adopts_all: bool,
    /// The number of the last batch that moved a session into the Raft log.
    pub last_adoption: u64,
    pub switch_back: SwitchBack,
    sweep_at: Now,
    /// Number of messages that were dropped for lack of capacity, and for which no publisher waits.
    pub dropped: u64,
    /// All messages that were dropped for lack of capacity, by reason and client.
    pub drops: Drops,
}

impl RaftOutbox {
    /// True if the session of a client belongs in the Raft log.
    pub fn should_replicate(&self, client: &Client) -> bool {
        client.expiry > 0 && (self.adopts_all || client.zone.session_durability == SessionDurability::Quorum)
    }

    /// False if a client id surely has no replicated session, and no copy of a will.
    #[inline]
    pub fn may_have_session_or_will(&self, id: &str) -> bool {
        let may_contain = |[sessions, wills]: &[IdFilter; 2]| {
            let hash = sessions.hash(id);
            sessions.may_contain(hash) || wills.may_contain(hash)
        };
        self.ids.as_ref().is_none_or(may_contain) || (!self.releasing.is_empty() && self.has_pending_release(id))
    }

    /// True if an uncommitted batch hands the session or the will of a client over to the Raft log.
    pub fn has_pending_release(&self, id: &str) -> bool {
        self.releasing.get(id).is_some_and(|release| release.asks_log)
    }

    pub fn is_ready(&self) -> bool {
        self.mode == ReplicaMode::Ready
    }

    /// The time of the next step in moving replicated sessions back into memory.
    #[inline]
    pub fn switch_back_at(&self) -> Option<Now> {
        let SwitchBack { is_wanted, step, due_at, .. } = self.switch_back;
        let begins = is_wanted && !self.adopts_all && !self.attachments.is_empty();
        (begins || step != SwitchBackStep::Idle).then_some(due_at).filter(|at| at.0 < u64::MAX)
    }

    /// True while sessions that move back into memory need the messages that come directly from the publishers' shards.
    #[inline]
    pub fn needs_direct_messages(&self) -> bool {
        self.switch_back.step >= SwitchBackStep::Flushing
    }

    pub fn attachment_mut(&mut self, slot: u32) -> Option<&mut Attachment> {
        self.attachments.get_mut(slot as usize)
    }

    /// Sets or removes the replicated session of a client. Returns the previous value.
    pub fn set_attachment(&mut self, slot: u32, attachment: Option<Attachment>) -> Option<Attachment> {
        let former = match attachment {
            Some(attachment) => self.attachments.replace(slot as usize, attachment),
            None => self.attachments.try_remove(slot as usize),
        };
        former.inspect(|former| former.feed.iter().for_each(|_| self.fetches.end_feed()))
    }

    pub fn delivery_feed_mut(&mut self, slot: u32) -> Option<&mut DeliveryFeed> {
        self.attachment_mut(slot)?.feed.as_deref_mut()
    }

    pub fn ensure_delivery_feed(&mut self, slot: u32) -> Option<&mut DeliveryFeed> {
        let feed = &mut self.attachments.get_mut(slot as usize)?.feed;
        self.fetches.feeds += usize::from(feed.is_none());
        Some(feed.get_or_insert_default())
    }

    /// True if a message of QoS 0 for a client has to wait for earlier ones, or for a will of its publisher.
    #[cold]
    pub fn must_delay_qos0(&mut self, slot: u32, mailbox: &Mailbox, message: &MessageRef<'_>) -> bool {
        let client = client_hash(message.publisher);
        let Some(&mut Attachment { sent, .. }) = self.attachment_mut(slot) else {
            return mailbox.has_qos0() || mailbox.has_will_of(client);
        };
        let Some(end) = mailbox.position_after_will(client, message.retain).filter(|end| sent < *end) else {
            return mailbox.has_qos0();
        };
        self.delay_direct_messages_until(slot, end);
        true
    }

    /// Delays messages that bypass the Raft log until the mailbox has all messages of the Raft log before position `end`.
    pub fn delay_direct_messages_until(&mut self, slot: u32, end: u64) {
        if let Some(feed) = self.ensure_delivery_feed(slot) {
            feed.late_until = feed.late_until.max(end);
            self.schedule_mailbox_refill(slot);
        }
    }

    pub fn schedule_mailbox_refill(&mut self, slot: u32) {
        if self.touched.last() != Some(&slot) {
            self.touched.push(slot);
        }
    }

    /// Requests a read of messages from the journal. `slot` is the slot of the session that has the messages.
    pub fn request_journal_read(&mut self, reader: FetchRequester, slot: Option<u32>, blobs: Vec<Blob>) {
        self.batch.fetches.push((self.fetches.begin_read(reader, &blobs), slot, blobs));
    }

    pub fn set_filter_refused(&mut self, filter: Arc<str>, refuses: bool, seed: u64) {
        let table = self.refusing.get_or_insert_with(|| Box::new(Table::new(seed)));
        if refuses {
            table.insert(filter, Target::new(0, 0));
        } else if let Some(id) = table.find(&filter) {
            table.remove(id, Target::key_of_session(0));
        }
        self.refusing.take_if(|table| table.is_empty());
    }

    #[inline]
    pub fn fan_out_weight(&self, topic: &str) -> u64 {
        self.weights.as_ref().map_or(0, |weights| weights.sum_for_topic(topic))
    }

    #[inline]
    pub fn weight_of_staged(&self) -> u64 {
        self.weights.as_ref().and_then(|weights| Some(weights.sum_for_topic(self.staged_message()?.topic))).unwrap_or(0)
    }

    pub fn admits_weight(&self, weight: u64) -> bool {
        self.allowance.admits(weight, self.weight)
    }

    /// Number of further messages with this fan-out weight that are accepted before publishers get back-pressure.
    pub fn capacity_for(&self, weight: u64) -> usize {
        self.allowance.many.saturating_sub(self.weight).checked_div(weight).map_or(usize::MAX, |count| count as usize)
    }

    /// Applies back-pressure to a connection if no further message with this fan-out weight fits into the outbox.
    #[inline]
    pub fn slow_down(&mut self, serial: u64, weight: u64) {
        if self.capacity_for(weight) == 0 {
            self.slowed.insert(serial, self.next_batch());
        }
    }

    #[inline]
    pub fn is_slowed(&self, serial: u64) -> bool {
        !self.slowed.is_empty() && self.slowed.contains_key(&serial)
    }

    /// Keeps a connection under back-pressure until [`RaftOutbox::resume`].
    pub fn pause(&mut self, serial: u64) {
        self.slowed.insert(serial, u64::MAX);
    }

    pub fn resume(&mut self, serial: u64) {
        self.slowed.remove(&serial);
    }

    pub fn add_weight(&mut self, weight: u64) {
        (self.weight, self.batch_weight) = (self.weight + weight, self.batch_weight + weight);
    }

    /// True if disk or memory do not allow a message to this topic now.
    pub fn lacks_capacity_for(&self, topic: &str) -> bool {
        self.scarcity.refuses_topic(topic) || !self.admits_weight(self.fan_out_weight(topic))
    }

    /// Returns the reason why the Raft log now refuses messages to this topic, if it does.
    pub fn refusal_reason(&self, topic: &str) -> Option<DropReason> {
        let mut reason = self.lacks_capacity_for(topic).then_some(DropReason::NoCapacity);
        self.refusing.iter().for_each(|table| table.matches(topic, |_, _| reason = Some(DropReason::QueueRefuses)));
        reason
    }

    /// Returns the reason why the Raft log now refuses the staged message, if it does.
    #[inline]
    pub fn refusal_of_staged(&self) -> Option<DropReason> {
        (self.scarcity.is_active() || self.refusing.is_some() || self.weights.is_some())
            .then(|| self.refusal_reason(self.staged_message()?.topic))?
    }

    fn staged_message(&self) -> Option<MessageRef<'_>> {
        mqtt::message::decode(crate::routing::frame::parse(&self.staged)?.message).ok()
    }

    pub fn push_extension(&mut self, extension: &Extension<'_>) {
        self.flush_staged();
        self.is_urgent = true;
        extension.encode_into(&mut self.batch.requests);
    }

    /// Adds an extension request that may be delayed, to be batched with later requests.
    pub fn push_lazy_extension(&mut self, extension: &Extension<'_>) {
        self.flush_staged();
        extension.encode_into(&mut self.batch.requests);
    }

    /// Adds a request that appends a record to a sink buffer; it is never withdrawn. Each batch also creates the buffers
    /// that it uses, because it may be applied in another Raft history that lacks them.
    pub fn append_record(&mut self, buffer: &Buffer, message: &[u8]) {
        if !self.used_buffers.contains(&buffer.id) {
            self.used_buffers.insert(buffer.id.clone());
            records::encode_create_buffer(&mut self.batch.requests, &buffer.id);
        }
        // Flush first, so that an earlier staged message is not mistaken for the message that waits for this record.
        self.flush_staged();
        records::encode_append_record(&mut self.batch.requests, &buffer.id, message);
        self.is_urgent = true;
    }

    /// True if wills can be sent to the Raft log now. Without a quorum wills stay with their clients, to save memory.
    pub fn has_wills_to_send(&self) -> bool {
        !self.wills.unsent.is_empty() && self.mode == ReplicaMode::Ready
    }

    /// Makes the requests so far leave without a batching delay.
    pub fn mark_urgent(&mut self) {
        self.is_urgent |= !self.batch.requests.is_empty();
    }

    pub fn push_request(&mut self, request: &Request<'_>) {
        self.flush_staged();
        // Acknowledgements are not urgent: if one is lost, its message is only delivered again.
        self.is_urgent |= !matches!(request, Request::Session(_, SessionUpdate::Taken(_)));
        codec::put(&mut self.batch.requests, request);
    }

    /// Requests a change of a client's session, if that is replicated.
    pub fn push_session_change(&mut self, slot: u32, change: SessionUpdate<'_>) {
        if let Some(&mut Attachment { handle, backlog, is_member, .. }) = self.attachment_mut(slot) {
            // The change is urgent if further messages wait for the acknowledgements.
            self.is_urgent |= backlog.len > 0 || is_member;
            self.push_request(&Request::Session(handle, change));
        }
    }

    /// Requests to queue a retained message for the connection with this serial number, as only the Raft log assigns packet
    /// identifiers.
    pub fn queue_retained(&mut self, slot: u32, serial: u64, message: &Message, options: u32) {
        let Some(attachment) = self.attachment_mut(slot) else { return };
        let since = attachment.received.max(attachment.backlog.end);
        if !std::mem::replace(&mut attachment.awaits_retained, true) {
            let (batch, never) = (self.next_batch(), Now(u64::MAX));
            self.push_wait(CommitWait {
                batch,
                slot,
                serial,
                since: never,
                until: never,
                is_patient: false,
                then: AfterCommit::Retained,
            });
        }
        self.push_session_change(
            slot,
            SessionUpdate::Retained { message: CheckedMessageBytes(message.as_bytes()), options, since },
        );
    }

    pub fn push_probe(&mut self, address: ConnAddress, id: Arc<str>, probe: SessionProbe) {
        self.batch.probes.push((address, id, probe));
    }

    /// Stages a message frame for the Raft log. No publisher waits for its commit, unless [`RaftOutbox::publish`] follows.
    #[cold]
    pub fn stage_frame(&mut self, frame: [&[u8]; 2]) {
        self.flush_staged();
        frame.iter().for_each(|piece| self.staged.extend_from_slice(piece));
        self.staged_count += 1;
    }

    /// Stages a frame that consists of `head` and a large message, without copying the payload.
    pub fn stage_shared(&mut self, head: &[u8], message: &Message) {
        let bytes = message.as_bytes();
        self.stage_frame([head, &bytes[..bytes.len() - message.payload().len()]]);
        self.staged_large = Some(message.clone());
    }

    /// Adds the staged message to the batch of Raft requests. If no message is staged, only the publisher's packet
    /// identifier is recorded. Returns false if the outbox is full.
    pub fn publish(&mut self, by: Publisher) -> bool {
        let has_capacity = self.admits_messages();
        if has_capacity {
            self.add_weight(self.weight_of_staged());
            let out = &mut self.batch.requests;
            match &self.staged_large {
                Some(large) => run::encode_publish_series(out, by, &self.staged, std::iter::once(large.payload())),
                None => codec::put(out, &Request::Publish { by, frame: Raw(&self.staged) }),
            }
            self.discard_staged();
        }
        has_capacity
    }

    pub fn discard_staged(&mut self) {
        self.staged_large = None;
        self.staged.clear();
        self.staged.shrink_to(64 << 10);
    }

    /// Adds messages whose frames share `head` and differ in their ends. Returns false, and adds none, if there is no
    /// capacity.
    pub fn publish_all<'a>(&mut self, by: Publisher, head: &[u8], ends: impl Iterator<Item = &'a [u8]>) -> bool {
        self.flush_staged();
        self.staged_count += 1;
        let has_capacity = self.admits_messages();
        if has_capacity {
            run::encode_publish_series(&mut self.batch.requests, by, head, ends);
        }
        has_capacity
    }

    /// True if messages may be added now. In that case the batch is marked as urgent.
    fn admits_messages(&mut self) -> bool {
        let has_capacity = !self.is_full();
        self.is_urgent |= has_capacity;
        has_capacity
    }

    pub fn flush_staged(&mut self) {
        if self.staged.is_empty() {
            return;
        }
        let refusal = self.refusal_of_staged().or(self.needs_backpressure().then_some(DropReason::NoCapacity));
        // Only QoS 0 messages are refused here. The others are wills, or messages that were already acknowledged.
        let refusal = refusal.filter(|_| self.staged_message().is_some_and(|m| m.qos == mqtt::QoS::AtMostOnce));
        if refusal.is_some() || !self.publish(Publisher::Any) {
            let publisher = crate::routing::frame::decode_frame_message([&self.staged, &[]])
                .map_or(&[][..], |message| message.publisher);
            self.drops.add(&String::from_utf8_lossy(publisher), refusal.unwrap_or(DropReason::NoCapacity), 1);
            self.dropped += 1;
            self.discard_staged();
        }
    }

    /// The number of the batch that is being filled.
    pub fn next_batch(&self) -> u64 {
        self.last + 1
    }

    /// The number of the batch that has the latest request.
    pub fn latest_batch(&self) -> u64 {
        self.last + u64::from(!self.batch.requests.is_empty())
    }

    pub fn push_wait(&mut self, wait: CommitWait) {
        self.batch.has_routes |= wait.then.waits_for_all_nodes();
        self.is_urgent = true;
        self.waits.push_back(wait);
    }

    pub fn needs_backpressure(&self) -> bool {
        self.held_bytes() > BYTES_MANY
    }

    pub fn is_full(&self) -> bool {
        let large = self.staged_large.as_ref().map_or(0, |large| large.payload().len());
        self.held_bytes() + self.staged.len() + large > BYTES_MAX
    }

    fn held_bytes(&self) -> usize {
        self.bytes + self.batch.requests.len() + self.waits.len() * OVERHEAD_BYTES
    }

    pub fn take_batch(&mut self, shard: u16, now: Now) -> Option<RequestBatch> {
        if let Some(batch) = self.closed.pop_front() {
            return Some(RequestBatch { shard, ..batch });
        }
        self.flush_staged();
        let RequestBatch { requests, probes, refused, fetches, .. } = &mut self.batch;
        if self.is_urgent || (!requests.is_empty() && *self.send_at.get_or_insert(now.plus(LAZY_MS)) <= now) {
            return Some(RequestBatch { shard, ..self.seal_batch() });
        }
        let has_any = !probes.is_empty() || !refused.is_empty() || !fetches.is_empty();
        has_any.then(|| RequestBatch {
            shard,
            probes: std::mem::take(probes),
            refused: std::mem::take(refused),
            fetches: std::mem::take(fetches),
            ..RequestBatch::default()
        })
    }

    /// Closes the current batch, so that later requests go into a new batch. The caller must add another request, so that
    /// the driver takes both batches.
    pub fn close_batch(&mut self) {
        let batch = self.seal_batch();
        self.closed.push_back(batch);
    }

    fn seal_batch(&mut self) -> RequestBatch {
        let bytes = self.batch.requests.len();
        (self.is_urgent, self.send_at, self.last) = (false, None, self.last + 1);
        self.used_buffers.clear();
        self.sizes.push_back((bytes + OVERHEAD_BYTES, std::mem::take(&mut self.batch_weight)));
        self.bytes += bytes + OVERHEAD_BYTES;
        // The next batch is likely to be as large, and should not be copied while it grows.
        let next = RequestBatch { requests: Vec::with_capacity((2 * bytes).min(512 << 10)), ..RequestBatch::default() };
        RequestBatch { number: self.last, ..std::mem::replace(&mut self.batch, next) }
    }

    pub fn is_confirmed(&self, batch: u64) -> bool {
        batch + self.sizes.len() as u64 <= self.last
    }

    pub fn mark_confirmed(&mut self, batch: u64) {
        let count = (self.sizes.len() as u64).saturating_sub(self.last - batch);
        for (bytes, weight) in self.sizes.drain(..count as usize) {
            (self.bytes, self.weight) = (self.bytes - bytes, self.weight - weight);
        }
        self.slowed.retain(|_, awaited| *awaited > batch);
    }

    /// For each connection with a timed-out wait for a Raft commit, takes all its waits and withdraws its requests.
    pub fn take_overdue(&mut self, now: Now) -> VecDeque<CommitWait> {
        let is_overdue =
            |w: &&CommitWait| w.until <= now && !(w.is_patient && self.patience.may_wait_longer(w.since, now));
        let mut refused: Vec<u64> = self.waits.iter().filter(is_overdue).map(|w| w.serial).collect();
        if refused.is_empty() {
            return VecDeque::new();
        }
        refused.sort_unstable();
        refused.dedup();
        let (overdue, others) = self.waits.drain(..).partition(|wait| refused.binary_search(&wait.serial).is_ok());
        self.waits = others;
        self.slowed.retain(|serial, _| refused.binary_search(serial).is_err());
        self.batch.requests = withdraw_refused(&self.batch.requests, &refused);
        self.batch.refused.append(&mut refused);
        self.batch.refused.sort_unstable();
        overdue
    }

    /// Returns true at most once in `SWEEP_MS`, when the periodic check of deadlines is due.
    pub fn start_sweep_if_due(&mut self, now: Now) -> bool {
        let is_due = self.sweep_at <= now;
        if is_due {
            self.sweep_at = now.plus(SWEEP_MS);
        }
        is_due
    }

    /// The time at which the shard has to check deadlines, or its driver has to take a batch.
    pub fn wake_at(&self) -> Option<Now> {
        let RequestBatch { requests, probes, refused, fetches, .. } = &self.batch;
        let is_unseen = !requests.is_empty() && self.send_at.is_none();
        if self.is_urgent
            || is_unseen
            || !self.staged.is_empty()
            || !probes.is_empty()
            || !refused.is_empty()
            || !fetches.is_empty()
        {
            return Some(Now(0));
        }
        let adopts = self.mode == ReplicaMode::Ready && (self.has_unadopted || self.adopting_from.is_some());
        let sweeps = adopts || !self.waits.is_empty() || !self.pings.is_empty() || self.has_wills_to_send();
        sweeps.then_some(self.sweep_at).into_iter().chain(self.send_at).chain(self.switch_back_at()).min()
    }

    /// Frees the memory that is left over from a peak.
    pub fn shrink(&mut self) {
        self.touched.shrink();
        self.closed.shrink();
        self.sizes.shrink();
        self.waits.shrink();
        self.unrouted.shrink();
    }
}
