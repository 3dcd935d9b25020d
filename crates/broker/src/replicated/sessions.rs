//! The replicated machine. Its state depends on the Raft log alone: not on settings, clocks or the order of a hash table. A change of what
//! a request does needs a new version of the rules: [`Sessions::RULES`].

mod adoption;
pub(super) mod buffers;
pub(super) mod delayed;
mod events;
mod groups;
mod limits;
mod merge;
mod messages;
mod presence;
mod queues;
mod release;
#[cfg(test)]
mod tests;
mod versions;
pub(super) mod wills;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::{from_fn, once};
use std::sync::Arc;

use consensus::{Blob, Draft, Fork, Machine, Moves, NodeKey, Position, Size, Work, Written};
use mqtt::{Epoch, Message};
use serde::{Deserialize, Serialize};

use super::backlog::BlockPool;
use super::filters::{Filters, Subscriber};
use super::image::{Image, Loader, format_1};
use super::notice::{Notice, Wanted};
use super::queue::PACKET_IDS;
use super::request::{Change, Extension, Handle, Request, Subscription};
use super::run::Requests;
use super::session::{Parting, Presence, Session};
use super::switch_back::Flush;
use super::table::SessionTable;
use super::walk::{Owner, WorkQueues};
use crate::routes::shared;
use crate::subscription::Target;
use crate::will::End;
use crate::{Cause, OwnedProfile};
use queues::{Fill, Loans};

/// See `versions.rs`.
const RULES_3: u8 = 3;
/// Sessions whose will or end one entry brings about. The others follow in the next ones.
const DUE_MAX: usize = 1_000;
/// Milliseconds that a shard may take to propose the end of a connection.
const SHARD_LAG_MS: u64 = 50;
/// The steps that the change of a session takes, see [`Sessions::SLICE`].
const UPDATE_STEPS: u64 = 8;
/// Bytes of a queued message in memory and in an image, and of a subscription beside its filter, roughly.
pub(super) const ITEM_BYTES: u64 = 20;
const SUBSCRIPTION_BYTES: u64 = 4;
/// Bytes of memory that a further message takes at most, and a queue beside its messages. A session takes a multiple of its image.
const ITEM_MEMORY_BYTES: u64 = 24;
const QUEUE_MEMORY_BYTES: u64 = 305;
const MEMORY_PER_IMAGE: u64 = 4;

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Counters {
    /// The number of the last attachment.
    pub attachments: u64,
    /// The last entry with a new subscription or a barrier.
    pub subscribed_in: u64,
    /// Of the last entry.
    pub rules: u8,
    /// Before this entry another node may have gone on with the same sessions.
    pub forked_until: u64,
}

/// A session with its [`Session::due_at`]. Most offline sessions have one, so it has no padding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(4))]
struct Timer {
    at: u64,
    slot: u32,
}

/// The way of a run of messages into the queues of its subscribers. It goes through all of them for each chunk of the run.
struct FanOut {
    targets: Vec<Target>,
    chunk_len: usize,
    /// The next chunk and target.
    chunk: usize,
    target: usize,
}

/// A will on its way into the queues.
struct DueWill {
    message: Message,
    end: End,
    node: NodeKey,
    address: u64,
    owner: Option<OwnedProfile>,
    fan_out: Option<FanOut>,
}

/// All replicated sessions of a cluster.
pub struct Sessions {
    seed: u64,
    pub(super) table: SessionTable,
    pub(super) filters: Filters,
    timers: BTreeSet<Timer>,
    /// Sessions with a connection, by its node.
    pub(super) attached: BTreeSet<(NodeKey, u32)>,
    /// The numbers of the other sessions and of their subscriptions, by the node of the last connection.
    pub(super) detached: BTreeMap<NodeKey, (usize, usize)>,
    /// The sessions of buffers, which are in neither.
    pub(super) buffers: BTreeSet<u32>,
    pub(super) work_queues: WorkQueues,
    pub(super) wills: wills::Wills,
    pub(super) delayed: delayed::DelayedCopies,
    pub(super) counters: Counters,
    /// Messages in all queues, and their bytes.
    pub(super) queued: u64,
    pub(super) queued_bytes: u64,
    /// Queues with messages.
    used_queues: u64,
    /// Bytes of an image without the queues.
    session_bytes: u64,
    /// Queues that are near their limit, and whether each refuses its publishers.
    pub(super) crowded: BTreeMap<Owner, bool>,
    /// The filters of those that do, each with their number.
    pub(super) refusing: BTreeMap<Arc<str>, u32>,
    /// Messages that this process has seen dropped from full queues.
    pub(super) dropped: u64,
    /// The same by client, until the driver takes them.
    pub(super) drops: crate::Drops,
    /// The entry that is being applied.
    pub(super) at: Position,
    /// For each shard of this node.
    pub(super) notices: Vec<Vec<Notice>>,
    /// Sessions of this node's connections whose backlog has changed.
    pub(super) backlogs: BTreeSet<u32>,
    /// Sessions that have lost their connection to this node. Its zones may have changed meanwhile.
    pub(super) parted: Vec<u32>,
    /// By the shard of this node that waits for it.
    pub(super) flushes: BTreeMap<u16, Flush>,
    pub(super) loans: Loans,
    pool: BlockPool,
    pub(super) wanted: Wanted,
    work: Work,
    /// Behind lost entries sessions may get other slots than their handles say. These are the new ones, by attachment.
    slots_after_gap: Option<BTreeMap<u64, u32>>,
    /// Messages that the entry has made, such as wills.
    new_blobs: Vec<u8>,
    /// Empty between requests.
    targets: Vec<Target>,
    /// The steps that are left in this turn.
    budget: u64,
    /// While a proposal is interrupted: its bytes that are done, and the rest of the next request.
    applied_bytes: usize,
    fan_out: Option<FanOut>,
    due_wills: VecDeque<DueWill>,
    /// The timers of sessions and of copies of wills that the entry has run.
    timers_run: (usize, usize),
}

impl Sessions {
    /// The latest version of the rules, for [`consensus::Setup::rules`].
    pub const RULES: u8 = RULES_3;
    /// For [`consensus::Setup::slice`]: some milliseconds. A step is a request, or one message for one queue.
    pub const SLICE: u64 = 8_192;

    /// No sessions, on a node with so many shards. `seed` decides how client ids and filters are hashed.
    pub fn new(shards: usize, seed: u64) -> Sessions {
        Sessions {
            seed,
            table: SessionTable::new(seed),
            filters: Filters::new(seed),
            timers: BTreeSet::new(),
            attached: BTreeSet::new(),
            detached: BTreeMap::new(),
            buffers: BTreeSet::new(),
            work_queues: WorkQueues::new(),
            wills: wills::Wills::new(seed),
            delayed: Default::default(),
            counters: Counters::default(),
            queued: 0,
            queued_bytes: 0,
            used_queues: 0,
            session_bytes: 0,
            crowded: BTreeMap::new(),
            refusing: BTreeMap::new(),
            dropped: 0,
            drops: crate::Drops::default(),
            at: Position::default(),
            notices: (0..shards).map(|_| Vec::new()).collect(),
            backlogs: BTreeSet::new(),
            parted: Vec::new(),
            flushes: BTreeMap::new(),
            loans: Loans::default(),
            pool: BlockPool::default(),
            wanted: Wanted::default(),
            work: Work::default(),
            slots_after_gap: None,
            new_blobs: Vec::new(),
            targets: Vec::new(),
            budget: u64::MAX,
            applied_bytes: 0,
            fan_out: None,
            due_wills: VecDeque::new(),
            timers_run: (0, 0),
        }
    }

    pub fn len(&self) -> usize {
        self.table.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of messages in all queues.
    pub fn queued(&self) -> u64 {
        self.queued
    }

    /// The number of messages for single queues that surely fit into so many bytes of memory.
    pub(super) fn items_within(&self, bytes: u64) -> u64 {
        let for_queues = (self.len() as u64).saturating_sub(self.used_queues) * QUEUE_MEMORY_BYTES;
        (bytes / (QUEUE_MEMORY_BYTES + ITEM_MEMORY_BYTES))
            .max(bytes.saturating_sub(for_queues) / ITEM_MEMORY_BYTES)
    }

    pub(super) fn emptied(&self) -> Sessions {
        Sessions::new(self.notices.len(), self.seed)
    }

    pub(super) fn tell(&mut self, shard: u16, notice: Notice) {
        if let Some(notices) = self.notices.get_mut(usize::from(shard)) {
            notices.push(notice);
        }
    }

    pub(super) fn tell_all(&mut self, notice: impl Fn() -> Notice) {
        self.notices.iter_mut().for_each(|notices| notices.push(notice()));
    }

    fn spend(&mut self, steps: u64) {
        self.budget = self.budget.saturating_sub(steps);
    }

    /// Applies a request, and takes its run from `others`. Returns false if the budget has ended first.
    fn request<'a>(
        &mut self,
        from: NodeKey,
        seen: u64,
        request: Request<'a>,
        others: &mut Requests<'a>,
    ) -> bool {
        match request {
            Request::Publish { by, frame } => match Extension::parse(frame.0) {
                Some(extension) => self.extension(from, extension, others),
                None => self.publish(from, seen, by, frame.0, others),
            },
            Request::Session(handle, change) => match (self.held(from, handle), change) {
                (Some(slot), Change::Taken(id)) => {
                    self.remove_taken(slot, once(id).chain(from_fn(|| others.take_id_like(id))))
                }
                (Some(slot), change) => self.change(slot, change, others.whole),
                (None, _) => {}
            },
            Request::Attach(attach) => self.attach(from, seen, attach),
            Request::Absent(id, change) => {
                let is_absent =
                    |slot: &u32| !self.table[*slot].is_attached() && self.table[*slot].attached_in <= seen;
                match (self.table.find(id).filter(is_absent), change) {
                    (Some(slot), Change::Retained { message, options, since: u64::MAX })
                        if self.table[slot].is_buffer() =>
                    {
                        self.append_records(slot, message, options, others)
                    }
                    (Some(slot), change) => {
                        if self.at.own == Some(from) {
                            self.report_absent(slot, &change);
                        }
                        self.change(slot, change, others.whole);
                    }
                    (None, _) => {}
                }
            }
            Request::Prepare(terms, subscriptions) => _ = self.prepare(from, terms, subscriptions),
            Request::Adopt(adopted) => self.adopt(from, *adopted, others.whole),
            Request::Unprepare(id) => {
                if let Some(slot) = self.table.find(id).filter(|slot| self.table[*slot].is_prepared()) {
                    self.end(slot);
                }
            }
            Request::Reset => return self.displace_all(from, Some(End::before(self.at.unix))),
        }
        self.fan_out.is_none()
    }

    /// Returns false if the budget has ended first.
    fn displace_all(&mut self, node: NodeKey, end: Option<End>) -> bool {
        while self.deliver_wills() {
            let Some(&(_, slot)) = self.attached.range((node, 0)..=(node, u32::MAX)).next() else {
                return true;
            };
            end.inspect(|end| self.table[slot].end_will(*end));
            self.displace(slot, Cause::NoQuorum, Parting::NodeLost);
            if !self.has_budget() {
                break;
            }
        }
        false
    }

    /// Returns false if no timer is due, or the entry has run enough.
    fn run_timer(&mut self) -> bool {
        let due = self.timers.first().filter(|timer| timer.at <= self.at.time && self.timers_run.0 < DUE_MAX);
        if let Some(&Timer { slot, .. }) = due {
            self.timers_run.0 += 1;
            self.expire_session(slot);
            return true;
        }
        self.timers_run.1 += 1;
        self.timers_run.1 <= DUE_MAX && self.publish_orphaned_will()
    }

    /// The slot of a connection's session, if it still has that.
    fn held(&self, from: NodeKey, handle: Handle) -> Option<u32> {
        let moved = self.slots_after_gap.as_ref().and_then(|slots| slots.get(&handle.attachment));
        let slot = moved.copied().unwrap_or(handle.slot);
        let session = self.table.pages.get(slot).filter(|session| session.node == from)?;
        matches!(session.presence, Presence::Attached { attachment, .. } if attachment == handle.attachment)
            .then_some(slot)
    }

    fn change(&mut self, slot: u32, change: Change<'_>, proposal: Written<'_>) {
        match change {
            Change::Taken(id) => self.remove_taken(slot, once(id)),
            Change::Received(id) => self.change_queue(slot, |editor| editor.queue.release(id)),
            Change::Released(id) => self.table[slot].awaiting_rel.release(id),
            Change::Subscribe(subscription) => self.subscribe(slot, subscription),
            Change::Unsubscribe(filter) => {
                let old = self.set_subscription(slot, filter, None);
                old.iter().for_each(|old| self.leave_group(filter, Target::new(slot, old.options)));
                self.return_to_groups(slot, old.is_none().then_some(filter));
            }
            Change::Retained { message, options, since } => {
                self.queue_retained(slot, message, proposal, options, since)
            }
            Change::Will(will) => self.update(slot, |session| session.will = will.map(Box::new)),
            Change::Detach { sent, expiry, will } => {
                self.detach(slot, Parting::Disconnected, sent, |session| {
                    (session.rules.expiry, session.will) = (expiry, will.map(Box::new));
                })
            }
            Change::End => self.end(slot),
        }
    }

    fn subscribe(&mut self, slot: u32, mut new: Subscription) {
        self.filters.intern(&mut new.filter);
        self.set_subscription(slot, &new.filter, Some(&new));
        self.counters.subscribed_in = self.at.index;
        self.refill(slot);
    }

    /// Returns the former one.
    fn set_subscription(
        &mut self,
        slot: u32,
        filter: &str,
        new: Option<&Subscription>,
    ) -> Option<Subscription> {
        self.unlist(slot);
        let session = &mut self.table[slot];
        let (old, by) = (session.set_subscription(filter, new.cloned()), Subscriber::of(slot, session));
        self.filters.change(old.as_ref().map(|old| (by, old)), new.map(|new| (by, new)));
        self.list(slot);
        self.session_bytes = self.session_bytes + new.map_or(0, bytes_of) - old.as_ref().map_or(0, bytes_of);
        if self.crowded.get(&Owner::Session(slot)) == Some(&true) && shared(filter).is_none() {
            self.count_refusing(filter, i32::from(new.is_some()) - i32::from(old.is_some()));
        }
        old
    }

    pub(super) fn insert(&mut self, slot: u32, mut session: Session) {
        let by = Subscriber::of(slot, &session);
        for subscription in &mut session.subscriptions {
            self.filters.intern(&mut subscription.filter);
            self.session_bytes += bytes_of(subscription);
            self.filters.change(None, Some((by, subscription)));
        }
        self.table.insert(slot, session);
        self.list(slot);
    }

    fn remove(&mut self, slot: u32) -> Session {
        self.unlist(slot);
        self.account(&Owner::Session(slot), Fill::of(&self.table[slot].queue()), Fill::default(), 0);
        let session = self.table.remove(slot);
        for subscription in &session.subscriptions {
            self.filters.change(Some((Subscriber::of(slot, &session), subscription)), None);
        }
        self.session_bytes -= session.subscriptions.iter().map(bytes_of).sum::<u64>();
        self.work.freed += 2 * session.bytes();
        self.spend(UPDATE_STEPS);
        session
    }

    /// Changes presence, rules or will of a session, and with them its timer and its routes.
    fn update<R>(&mut self, slot: u32, change: impl FnOnce(&mut Session) -> R) -> R {
        self.unlist(slot);
        let session = &mut self.table[slot];
        let was = Subscriber::of(slot, session);
        let result = change(session);
        let is = Subscriber::of(slot, session);
        for subscription in &session.subscriptions {
            self.filters.change(Some((was, subscription)), Some((is, subscription)));
        }
        self.work.effort += 64 * (1 + session.subscriptions.len() as u64);
        self.spend(UPDATE_STEPS);
        self.list(slot);
        result
    }

    fn list(&mut self, slot: u32) {
        let session = &self.table[slot];
        self.session_bytes += session.bytes();
        if session.is_attached() {
            self.attached.insert((session.node, slot));
            return;
        }
        if session.is_buffer() {
            self.buffers.insert(slot);
            return;
        }
        self.timers.extend(session.due_at().map(|at| Timer { at, slot }));
        let (sessions, subscriptions) = self.detached.entry(session.node).or_default();
        (*sessions, *subscriptions) = (*sessions + 1, *subscriptions + session.subscriptions.len());
    }

    fn unlist(&mut self, slot: u32) {
        let session = &self.table[slot];
        self.session_bytes -= session.bytes();
        if session.is_attached() {
            self.attached.remove(&(session.node, slot));
            return;
        }
        if self.buffers.remove(&slot) {
            return;
        }
        if let Some(at) = session.due_at() {
            self.timers.remove(&Timer { at, slot });
        }
        if let Some((sessions @ 2.., subscriptions)) = self.detached.remove(&session.node) {
            self.detached.insert(session.node, (sessions - 1, subscriptions - session.subscriptions.len()));
        }
    }
}

fn bytes_of(subscription: &Subscription) -> u64 {
    SUBSCRIPTION_BYTES + subscription.filter.len() as u64
}

impl Machine for Sessions {
    type Image = Image;
    type Loader = Loader;

    fn begin(&mut self, position: Position) {
        self.at = position;
        self.slots_after_gap.take_if(|_| position.own.is_some());
        if position.rules != self.counters.rules {
            self.change_rules(position.rules);
        }
    }

    fn apply(&mut self, from: NodeKey, seen: u64, proposal: Written<'_>, position: Position) -> bool {
        self.at = position;
        self.delayed.lost.remove(&from);
        let mut requests = Requests::behind(proposal, self.applied_bytes);
        while self.deliver_wills() {
            let Some(request) = requests.take() else {
                self.applied_bytes = 0;
                return true;
            };
            if !self.request(from, seen, request, &mut requests) {
                return false;
            }
            self.spend(1);
            self.applied_bytes = requests.offset();
            if !self.has_budget() && self.applied_bytes < proposal.bytes.len() {
                return false;
            }
        }
        false
    }

    fn lose(&mut self, node: NodeKey, settled: Option<u64>, position: Position) -> bool {
        self.at = position;
        let end = settled.map(|unix| End::Silent(Epoch(unix.saturating_sub(SHARD_LAG_MS))));
        let is_done = self.displace_all(node, end);
        if is_done {
            self.orphan_wills(node, end);
            if self.has_rules_3() {
                self.delayed.lost.entry(node).or_insert(position.unix);
            }
            self.delayed.lose(node, position.unix);
        }
        is_done
    }

    fn set_budget(&mut self, steps: u64) {
        self.budget = steps;
    }

    fn has_budget(&self) -> bool {
        self.budget > 0
    }

    fn finish(&mut self, position: Position) -> bool {
        self.at = position;
        while self.deliver_wills() {
            if !self.run_timer() {
                self.timers_run = (0, 0);
                return true;
            }
            if !self.has_budget() {
                break;
            }
        }
        false
    }

    fn take_blobs(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.new_blobs)
    }

    fn due_at(&self) -> Option<u64> {
        self.timers.first().map(|timer| timer.at).into_iter().chain(self.wills.due_at()).min()
    }

    fn rules(&self) -> u8 {
        self.counters.rules
    }

    /// The two sides use different packet identifiers, so that a client which changes sides takes no new message for a repetition.
    fn fork(&mut self, is_first: bool) {
        self.counters.forked_until = u64::MAX;
        // With exact thirds, a side that forks twice would meet the other one.
        let step = PACKET_IDS / 3 * (1 + u64::from(is_first)) + 3_000;
        for slot in self.table.iter().map(|(slot, _)| slot).collect::<Vec<_>>() {
            let session = &mut self.table[slot];
            session.queue_mut().next += step;
            if !session.is_attached() {
                session.shrink_queue();
            }
        }
    }

    fn skip_entries(&mut self) {
        self.slots_after_gap.get_or_insert_default();
    }

    fn salvage(&self, fork: Fork) -> Vec<Vec<u8>> {
        self.import_subscriptions(fork).into_iter().chain(self.salvage_wills(fork.index)).collect()
    }

    fn salvage_output(&self, fork: Fork) -> Vec<Vec<u8>> {
        self.salvage_wills(fork.index).into_iter().collect()
    }

    fn has_clients(&self, node: NodeKey) -> bool {
        self.attached.range((node, 0)..=(node, u32::MAX)).next().is_some()
    }

    fn take_work(&mut self) -> Work {
        std::mem::take(&mut self.work)
    }

    fn size(&self) -> Size {
        let backlog = self.queued * ITEM_BYTES;
        let image = self.session_bytes + self.wills.bytes + backlog;
        let memory = MEMORY_PER_IMAGE * (image - backlog) + backlog + self.used_queues * QUEUE_MEMORY_BYTES;
        self.delayed.add_to(Size { image, blobs: self.queued_bytes, backlog, memory })
    }

    fn locate(&self, hint: Option<u32>, sums: BTreeSet<u64>) -> Vec<Blob> {
        self.find_blobs(hint, sums)
    }

    fn first_lent(&self) -> Option<u64> {
        self.loans.first()
    }

    fn image(&self) -> Image {
        Image::new(self)
    }

    fn image_of_format_1(&self) -> Box<dyn Iterator<Item = Draft> + Send> {
        Box::new(format_1::Drafts::new(self))
    }

    fn loader(&self) -> Loader {
        Loader::new(self.emptied())
    }

    fn load(loader: &mut Loader, piece: &[u8], moves: &Moves) -> bool {
        loader.load(piece, moves).is_some()
    }

    fn load_format_1(loader: &mut Loader, piece: Written<'_>) -> bool {
        loader.load_format_1(piece).is_some()
    }

    fn install(&mut self, Loader { mut sessions, .. }: Loader) {
        for filter in std::mem::take(&mut self.refusing).into_keys() {
            self.tell_all(|| Notice::Refusing(filter.clone(), false));
        }
        self.notices.iter_mut().zip(&mut sessions.notices).for_each(|(earlier, later)| earlier.append(later));
        *self = Sessions {
            notices: std::mem::take(&mut self.notices),
            dropped: self.dropped,
            loans: self.loans,
            wanted: self.wanted,
            ..sessions
        };
    }
}
