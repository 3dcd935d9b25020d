//! The side of a shard: its requests until they are on a quorum of disks, and what waits for that.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use cluster::Stamp;
use config::SessionDurability;
use consensus::Blob;
use consensus::codec::{self, Raw};
use mqtt::{Message, MessageRef, Now};

use super::admission::{Allowance, FilterSums, Scarcity};
use super::attachment::{Attachment, Unopened};
use super::feed::{Feed, Fetches, Reader};
use super::id_filter::IdFilter;
use super::notice::Mode;
use super::patience::Patience;
use super::records::{self, Buffer};
use super::request::{Address, Batch, Change, Checked, Extension, Probe, Publisher, Request, withdraw};
use super::run;
use super::switch_back::{Step, SwitchBack};
use super::trail::PublishedWills;
use super::wait::{Pings, Release, Then, Wait};
use crate::client::Client;
use crate::drops::{DropReason, Drops};
use crate::mailbox::Mailbox;
use crate::routes::Table;
use crate::shrink::Shrink;
use crate::slots::Slots;
use crate::subscription::Target;
use crate::will::client_hash;

/// Unconfirmed bytes above which clients that wait are not read, and messages of QoS 0 are dropped.
const BYTES_MANY: usize = 8 << 20;
/// Unconfirmed bytes above which messages and CONNECTs are refused.
const BYTES_MAX: usize = 32 << 20;
/// Bytes that a batch or a wait takes beside its requests, roughly.
const OVERHEAD_BYTES: usize = 96;
/// Milliseconds that requests may stay here if nobody waits for them, and between two looks at the deadlines.
const LAZY_MS: u64 = 20;
const SWEEP_MS: u64 = 50;

/// The wills that go to the Raft log, by the slots of their clients, and those that come from it.
#[derive(Default)]
pub(crate) struct WillCopies {
    /// The Raft log has asked for those of the clean sessions.
    pub are_wanted: bool,
    pub unsent: BTreeSet<u32>,
    /// The stamps with which they were sent.
    pub stamps: BTreeMap<u32, u64>,
    pub published: PublishedWills,
    /// A stamp from the start of this process.
    pub started: Stamp,
    /// The beginning and the end of the last time without a leader.
    pub outage: (Now, Option<Now>),
}

#[derive(Default)]
pub(crate) struct Outbox {
    pub mode: Mode,
    pub has_rules_3: bool,
    pub is_alone: bool,
    pub patience: Patience,
    /// The last change of the mode, or loss of notices.
    pub disturbed_at: Now,
    /// Of the sessions, and of the copies of wills.
    pub ids: Option<[IdFilter; 2]>,
    /// The batch with the last request for messages of a work queue.
    pub last_yield: u64,
    pub scarcity: Scarcity,
    pub weights: Option<Arc<FilterSums>>,
    pub allowance: Allowance,
    /// Of the unconfirmed requests, and of those in the present batch.
    weight: u64,
    batch_weight: u64,
    /// The connections that are not read because of their heavy messages, by serial number, each with the batch that it waits for.
    slowed: BTreeMap<u64, u64>,
    /// The filters of the queues that are full and refuse their publishers, if there are any.
    refusing: Option<Box<Table<Target>>>,
    pub full_buffers: BTreeSet<Arc<str>>,
    /// The buffers that the batch has records for.
    used_buffers: BTreeSet<Arc<str>>,
    pub fetches: Fetches,
    pub wills: WillCopies,
    /// Slots whose [`Feed`] has to go on.
    pub touched: Vec<u32>,
    /// By the slot of the client.
    attachments: Slots<Attachment, 64>,
    /// By the serial number of the [`Address`].
    pub unopened: BTreeMap<u64, Unopened>,
    batch: Batch,
    /// Earlier batches that the driver has not taken yet.
    closed: VecDeque<Batch>,
    /// The number of the last batch with requests.
    last: u64,
    /// The batch has a request that does not wait for others.
    is_urgent: bool,
    send_at: Option<Now>,
    /// The frame of the last message, until its publisher is known.
    staged: Vec<u8>,
    /// A large message, whose payload is the rest of that frame.
    staged_large: Option<Message>,
    /// Counts the messages that were staged.
    pub staged_count: u64,
    /// Sizes and weights of the unconfirmed batches, and the sum of the sizes.
    sizes: VecDeque<(usize, u64)>,
    bytes: usize,
    /// By ascending batch: until it is confirmed, and then until all nodes route by it.
    pub waits: VecDeque<Wait>,
    pub unrouted: VecDeque<Wait>,
    pub releasing: BTreeMap<Arc<str>, Release>,
    /// By the serial number of the connection.
    pub pings: BTreeMap<u64, Pings>,
    /// The next slot to look at for sessions in memory that belong in the Raft log, and whether another pass has to follow.
    pub adopting_from: Option<u32>,
    pub has_unadopted: bool,
    /// The persistent sessions of all zones belong in the Raft log.
    pub adopts_all: bool,
    /// The batch with the last session that has moved.
    pub last_adoption: u64,
    pub switch_back: SwitchBack,
    sweep_at: Now,
    /// Messages that nobody waits for and that had no capacity.
    pub dropped: u64,
    /// All messages that had no capacity.
    pub drops: Drops,
}

impl Outbox {
    /// True if the session of a client belongs in the Raft log.
    pub fn wants(&self, client: &Client) -> bool {
        client.expiry > 0 && (self.adopts_all || client.zone.session_durability == SessionDurability::Quorum)
    }

    /// False if a client id surely has no replicated session, and no copy of a will.
    #[inline]
    pub fn may_know(&self, id: &str) -> bool {
        let may_contain = |[sessions, wills]: &[IdFilter; 2]| {
            let hash = sessions.hash(id);
            sessions.may_contain(hash) || wills.may_contain(hash)
        };
        self.ids.as_ref().is_none_or(may_contain) || (!self.releasing.is_empty() && self.is_released(id))
    }

    /// True if an unconfirmed batch gives the session or the will of a client to the Raft log.
    pub fn is_released(&self, id: &str) -> bool {
        self.releasing.get(id).is_some_and(|release| release.asks_log)
    }

    pub fn is_ready(&self) -> bool {
        self.mode == Mode::Ready
    }

    /// The time of the next step on the way back into memory.
    #[inline]
    pub fn switch_back_at(&self) -> Option<Now> {
        let SwitchBack { is_wanted, step, due_at, .. } = self.switch_back;
        let begins = is_wanted && !self.adopts_all && !self.attachments.is_empty();
        (begins || step != Step::Idle).then_some(due_at).filter(|at| at.0 < u64::MAX)
    }

    /// True while some replicated sessions need the live copies of their messages.
    #[inline]
    pub fn holds_live_copies(&self) -> bool {
        self.switch_back.step >= Step::Flushing
    }

    pub fn attachment(&mut self, slot: u32) -> Option<&mut Attachment> {
        self.attachments.get_mut(slot as usize)
    }

    /// Returns the former one.
    pub fn set_attachment(&mut self, slot: u32, attachment: Option<Attachment>) -> Option<Attachment> {
        let former = match attachment {
            Some(attachment) => self.attachments.replace(slot as usize, attachment),
            None => self.attachments.try_remove(slot as usize),
        };
        former.inspect(|former| former.feed.iter().for_each(|_| self.fetches.end_feed()))
    }

    pub fn feed(&mut self, slot: u32) -> Option<&mut Feed> {
        self.attachment(slot)?.feed.as_deref_mut()
    }

    pub fn open_feed(&mut self, slot: u32) -> Option<&mut Feed> {
        let feed = &mut self.attachments.get_mut(slot as usize)?.feed;
        self.fetches.feeds += usize::from(feed.is_none());
        Some(feed.get_or_insert_default())
    }

    /// True if a message of QoS 0 for a client has to wait for earlier ones, or for a will of its publisher.
    #[cold]
    pub fn holds_qos0(&mut self, slot: u32, mailbox: &Mailbox, message: &MessageRef<'_>) -> bool {
        let client = client_hash(message.publisher);
        let Some(&mut Attachment { sent, .. }) = self.attachment(slot) else {
            return mailbox.has_qos0() || mailbox.has_will_of(client);
        };
        let Some(end) = mailbox.will_end(client, message.retain).filter(|end| sent < *end) else {
            return mailbox.has_qos0();
        };
        self.hold_live_until(slot, end);
        true
    }

    /// Lets live messages wait until the mailbox has those of the Raft log before a position.
    pub fn hold_live_until(&mut self, slot: u32, end: u64) {
        if let Some(feed) = self.open_feed(slot) {
            feed.late_until = feed.late_until.max(end);
            self.touch(slot);
        }
    }

    pub fn touch(&mut self, slot: u32) {
        if self.touched.last() != Some(&slot) {
            self.touched.push(slot);
        }
    }

    /// `slot`: of the session that has the messages.
    pub fn fetch(&mut self, reader: Reader, slot: Option<u32>, blobs: Vec<Blob>) {
        self.batch.fetches.push((self.fetches.begin(reader, &blobs), slot, blobs));
    }

    pub fn set_refusing(&mut self, filter: Arc<str>, refuses: bool, seed: u64) {
        let table = self.refusing.get_or_insert_with(|| Box::new(Table::new(seed)));
        if refuses {
            table.insert(filter, Target::new(0, 0));
        } else if let Some(id) = table.find(&filter) {
            table.remove(id, Target::key_of_session(0));
        }
        self.refusing.take_if(|table| table.is_empty());
    }

    #[inline]
    pub fn weight_of(&self, topic: &str) -> u64 {
        self.weights.as_ref().map_or(0, |weights| weights.of(topic))
    }

    #[inline]
    pub fn weight_of_staged(&self) -> u64 {
        self.weights.as_ref().and_then(|weights| Some(weights.of(self.staged_message()?.topic))).unwrap_or(0)
    }

    pub fn admits_weight(&self, weight: u64) -> bool {
        self.allowance.admits(weight, self.weight)
    }

    /// The number of messages of this weight that may come before their publishers are slowed.
    pub fn capacity_for(&self, weight: u64) -> usize {
        self.allowance
            .many
            .saturating_sub(self.weight)
            .checked_div(weight)
            .map_or(usize::MAX, |count| count as usize)
    }

    /// Called after a connection has published messages of this weight.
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

    /// Counts a connection as slowed until [`Outbox::resume`].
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
        self.scarcity.refuses_topic(topic) || !self.admits_weight(self.weight_of(topic))
    }

    /// The reason why the Raft log takes no message to this topic now.
    pub fn refusal(&self, topic: &str) -> Option<DropReason> {
        let mut reason = self.lacks_capacity_for(topic).then_some(DropReason::NoCapacity);
        self.refusing
            .iter()
            .for_each(|table| table.matches(topic, |_, _| reason = Some(DropReason::QueueRefuses)));
        reason
    }

    /// The same for the staged message.
    #[inline]
    pub fn refusal_of_staged(&self) -> Option<DropReason> {
        (self.scarcity.is_any() || self.refusing.is_some() || self.weights.is_some())
            .then(|| self.refusal(self.staged_message()?.topic))?
    }

    fn staged_message(&self) -> Option<MessageRef<'_>> {
        mqtt::message::decode(crate::frame::parse(&self.staged)?.message).ok()
    }

    pub fn extension(&mut self, extension: &Extension<'_>) {
        self.flush_staged();
        self.is_urgent = true;
        extension.put(&mut self.batch.requests);
    }

    /// The same for a request that may wait for others.
    pub fn lazy_extension(&mut self, extension: &Extension<'_>) {
        self.flush_staged();
        extension.put(&mut self.batch.requests);
    }

    /// Requests a record, which is never withdrawn. Each batch creates its buffers, as it may be applied in another history.
    pub fn append_record(&mut self, buffer: &Buffer, message: &[u8]) {
        if !self.used_buffers.contains(&buffer.id) {
            self.used_buffers.insert(buffer.id.clone());
            records::put_create(&mut self.batch.requests, &buffer.id);
        }
        // An earlier message must not be taken for the one that waits for this record.
        self.flush_staged();
        records::put_append(&mut self.batch.requests, &buffer.id, message);
        self.is_urgent = true;
    }

    /// Without a quorum the wills stay with their clients, and take no further memory.
    pub fn has_wills_to_send(&self) -> bool {
        !self.wills.unsent.is_empty() && self.mode == Mode::Ready
    }

    /// The requests so far do not wait for others.
    pub fn hurry(&mut self) {
        self.is_urgent |= !self.batch.requests.is_empty();
    }

    pub fn request(&mut self, request: &Request<'_>) {
        self.flush_staged();
        // If an acknowledgement is lost, its message only comes again.
        self.is_urgent |= !matches!(request, Request::Session(_, Change::Taken(_)));
        codec::put(&mut self.batch.requests, request);
    }

    /// Requests a change of a client's session, if that is replicated.
    pub fn change(&mut self, slot: u32, change: Change<'_>) {
        if let Some(&mut Attachment { handle, backlog, is_member, .. }) = self.attachment(slot) {
            // Further messages wait for the acknowledgements.
            self.is_urgent |= backlog.len > 0 || is_member;
            self.request(&Request::Session(handle, change));
        }
    }

    /// Has a retained message queued for the connection with this serial number, as only the Raft log gives packet identifiers.
    pub fn queue_retained(&mut self, slot: u32, serial: u64, message: &Message, options: u32) {
        let Some(attachment) = self.attachment(slot) else { return };
        let since = attachment.received.max(attachment.backlog.end);
        if !std::mem::replace(&mut attachment.awaits_retained, true) {
            let (batch, never) = (self.next_batch(), Now(u64::MAX));
            self.wait(Wait {
                batch,
                slot,
                serial,
                since: never,
                until: never,
                is_patient: false,
                then: Then::Retained,
            });
        }
        self.change(slot, Change::Retained { message: Checked(message.as_bytes()), options, since });
    }

    pub fn probe(&mut self, address: Address, id: Arc<str>, probe: Probe) {
        self.batch.probes.push((address, id, probe));
    }

    /// Takes the frame of a message. Nobody waits for it, unless [`Outbox::publish`] follows.
    #[cold]
    pub fn stage(&mut self, frame: [&[u8]; 2]) {
        self.flush_staged();
        frame.iter().for_each(|piece| self.staged.extend_from_slice(piece));
        self.staged_count += 1;
    }

    /// The same for the frame that consists of `head` and a large message.
    pub fn stage_shared(&mut self, head: &[u8], message: &Message) {
        let bytes = message.as_bytes();
        self.stage([head, &bytes[..bytes.len() - message.payload().len()]]);
        self.staged_large = Some(message.clone());
    }

    /// Requests the staged message; without one, only that its packet identifier is noted. Returns false if the outbox is full.
    pub fn publish(&mut self, by: Publisher) -> bool {
        let has_capacity = self.admits_messages();
        if has_capacity {
            self.add_weight(self.weight_of_staged());
            let out = &mut self.batch.requests;
            match &self.staged_large {
                Some(large) => run::put_messages(out, by, &self.staged, std::iter::once(large.payload())),
                None => codec::put(out, &Request::Publish { by, frame: Raw(&self.staged) }),
            }
            self.unstage();
        }
        has_capacity
    }

    pub fn unstage(&mut self) {
        self.staged_large = None;
        self.staged.clear();
        self.staged.shrink_to(64 << 10);
    }

    /// Requests messages whose frames differ in their ends. Returns false if there is no capacity; none is requested then.
    pub fn publish_all<'a>(
        &mut self,
        by: Publisher,
        head: &[u8],
        ends: impl Iterator<Item = &'a [u8]>,
    ) -> bool {
        self.flush_staged();
        self.staged_count += 1;
        let has_capacity = self.admits_messages();
        if has_capacity {
            run::put_messages(&mut self.batch.requests, by, head, ends);
        }
        has_capacity
    }

    /// True if messages may be requested now. The batch does not wait for others then.
    fn admits_messages(&mut self) -> bool {
        let has_capacity = !self.is_full();
        self.is_urgent |= has_capacity;
        has_capacity
    }

    pub fn flush_staged(&mut self) {
        if self.staged.is_empty() {
            return;
        }
        let refusal = self.refusal_of_staged().or(self.is_crowded().then_some(DropReason::NoCapacity));
        // The others are wills, and messages that were acknowledged before.
        let refusal =
            refusal.filter(|_| self.staged_message().is_some_and(|m| m.qos == mqtt::QoS::AtMostOnce));
        if refusal.is_some() || !self.publish(Publisher::Any) {
            let publisher =
                crate::frame::message([&self.staged, &[]]).map_or(&[][..], |message| message.publisher);
            self.drops.add(&String::from_utf8_lossy(publisher), refusal.unwrap_or(DropReason::NoCapacity), 1);
            self.dropped += 1;
            self.unstage();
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

    pub fn wait(&mut self, wait: Wait) {
        self.batch.has_routes |= wait.then.is_routed();
        self.is_urgent = true;
        self.waits.push_back(wait);
    }

    pub fn is_crowded(&self) -> bool {
        self.held_bytes() > BYTES_MANY
    }

    pub fn is_full(&self) -> bool {
        let large = self.staged_large.as_ref().map_or(0, |large| large.payload().len());
        self.held_bytes() + self.staged.len() + large > BYTES_MAX
    }

    fn held_bytes(&self) -> usize {
        self.bytes + self.batch.requests.len() + self.waits.len() * OVERHEAD_BYTES
    }

    pub fn take_batch(&mut self, shard: u16, now: Now) -> Option<Batch> {
        if let Some(batch) = self.closed.pop_front() {
            return Some(Batch { shard, ..batch });
        }
        self.flush_staged();
        let Batch { requests, probes, refused, fetches, .. } = &mut self.batch;
        if self.is_urgent || (!requests.is_empty() && *self.send_at.get_or_insert(now.plus(LAZY_MS)) <= now) {
            return Some(Batch { shard, ..self.next() });
        }
        let has_any = !probes.is_empty() || !refused.is_empty() || !fetches.is_empty();
        has_any.then(|| Batch {
            shard,
            probes: std::mem::take(probes),
            refused: std::mem::take(refused),
            fetches: std::mem::take(fetches),
            ..Batch::default()
        })
    }

    /// Later requests go into another batch. One has to follow, so that the driver comes for both.
    pub fn close_batch(&mut self) {
        let batch = self.next();
        self.closed.push_back(batch);
    }

    fn next(&mut self) -> Batch {
        let bytes = self.batch.requests.len();
        (self.is_urgent, self.send_at, self.last) = (false, None, self.last + 1);
        self.used_buffers.clear();
        self.sizes.push_back((bytes + OVERHEAD_BYTES, std::mem::take(&mut self.batch_weight)));
        self.bytes += bytes + OVERHEAD_BYTES;
        // The next batch is likely to be as large, and should not be copied while it grows.
        let next = Batch { requests: Vec::with_capacity((2 * bytes).min(512 << 10)), ..Batch::default() };
        Batch { number: self.last, ..std::mem::replace(&mut self.batch, next) }
    }

    pub fn is_confirmed(&self, batch: u64) -> bool {
        batch + self.sizes.len() as u64 <= self.last
    }

    pub fn confirmed(&mut self, batch: u64) {
        let count = (self.sizes.len() as u64).saturating_sub(self.last - batch);
        for (bytes, weight) in self.sizes.drain(..count as usize) {
            (self.bytes, self.weight) = (self.bytes - bytes, self.weight - weight);
        }
        self.slowed.retain(|_, awaited| *awaited > batch);
    }

    /// Takes all waits of the connections of which one is overdue, and withdraws their requests.
    pub fn take_overdue(&mut self, now: Now) -> VecDeque<Wait> {
        let is_overdue = |w: &&Wait| w.until <= now && !(w.is_patient && self.patience.extends(w.since, now));
        let mut refused: Vec<u64> = self.waits.iter().filter(is_overdue).map(|w| w.serial).collect();
        if refused.is_empty() {
            return VecDeque::new();
        }
        refused.sort_unstable();
        refused.dedup();
        let (overdue, others) =
            self.waits.drain(..).partition(|wait| refused.binary_search(&wait.serial).is_ok());
        self.waits = others;
        self.slowed.retain(|serial, _| refused.binary_search(serial).is_err());
        self.batch.requests = withdraw(&self.batch.requests, &refused);
        self.batch.refused.append(&mut refused);
        self.batch.refused.sort_unstable();
        overdue
    }

    /// True once in a while.
    pub fn begins_sweep(&mut self, now: Now) -> bool {
        let is_due = self.sweep_at <= now;
        if is_due {
            self.sweep_at = now.plus(SWEEP_MS);
        }
        is_due
    }

    /// The time at which the shard has to sweep, or its driver has to take a batch.
    pub fn wake_at(&self) -> Option<Now> {
        let Batch { requests, probes, refused, fetches, .. } = &self.batch;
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
        let adopts = self.mode == Mode::Ready && (self.has_unadopted || self.adopting_from.is_some());
        let sweeps = adopts || !self.waits.is_empty() || !self.pings.is_empty() || self.has_wills_to_send();
        sweeps.then_some(self.sweep_at).into_iter().chain(self.send_at).chain(self.switch_back_at()).min()
    }

    /// Gives up the capacity of a peak.
    pub fn shrink(&mut self) {
        self.touched.shrink();
        self.closed.shrink();
        self.sizes.shrink();
        self.waits.shrink();
        self.unrouted.shrink();
    }
}
