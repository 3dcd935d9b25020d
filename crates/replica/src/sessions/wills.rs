//! Backup copies of the wills of clean sessions (`docs/dev/wills.md`). A running node publishes its wills itself. The Raft log
//! publishes the wills of a lost node, and the wills of evicted clients (decisions/sessions.md#a-will-has-one-time).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::{Blob, NodeKey};
use foldhash::fast::FixedState;
use model::ConnectionEndCause;
use model::routing::frame;
use model::timing::replica::{OVERTAKEN_MS, RECONNECT_MARK_MS, RETURN_SECS, WILL_GRACE_ALONE_MS, WILL_GRACE_MS};
use model::will_time::ConnectionEnd;
use mqtt::{Epoch, MessageRef, Properties, QoS};
use serde::{Deserialize, Serialize};

use super::Sessions;
use crate::id_filter::IdFilterWriter;
use crate::notice::{LoggedWill, Notice};
use crate::paged::{PagedKey, PagedMap};
use crate::request::{CheckedMessage, CheckedMessageBytes, Extension, Request, Will, WillRequest};
use crate::run::RequestReader;
use crate::session::{DetachReason, Session};

/// Approximate bytes of a will copy in a snapshot, without its client id and its message.
const COPY_BYTES: usize = 24;
/// Size at which a proposal with salvaged wills is full.
const PROPOSAL_BYTES: usize = 256 << 10;
/// The mark of a reconnect is a copy without a will, under this prefix and the client id. No client id has this character.
const MARK_PREFIX: char = '\0';
/// Number of copies from which no further mark is stored.
const MARKS_UNTIL: usize = 1 << 20;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct WillCopy {
    pub node: NodeKey,
    pub stamp: u64,
    /// The index of the Raft log entry that stored this copy.
    kept_in: u64,
    /// The time at which the will is published. It is set when the client's node is lost, or has evicted the client.
    pub due_at: Option<u64>,
    message: CheckedMessage,
}

/// A snapshot record about wills.
#[derive(Serialize, Deserialize)]
pub(crate) enum WillRecord {
    Copy(Box<str>, WillCopy),
    Published(NodeKey, u64),
}

#[derive(Default)]
pub(crate) struct ReplicatedWills {
    pub copies: PagedMap<u8, Arc<str>, WillCopy>,
    pub count: usize,
    /// A Bloom filter of the client ids that have a will copy. A CONNECT with such an id has to reach the replica.
    pub known: IdFilterWriter,
    timers: BTreeSet<(u64, Arc<str>)>,
    /// The latest stamp among the published wills of each node.
    published: BTreeMap<NodeKey, u64>,
    pub bytes: u64,
    /// True once the shards of this node have been asked for their wills. This field is not part of the replicated state.
    pub is_renewed: bool,
}

/// The wills that were published while the Raft log counted this node as lost.
#[derive(Default)]
pub(super) struct MissedWills {
    pub all: Vec<LoggedWill>,
    /// By client id: the number of wills that precede a later, held will of that client, which replaces them.
    replaced: BTreeMap<Box<[u8]>, usize>,
}

impl PagedKey for str {
    type Page = u8;

    fn page(&self) -> u8 {
        Blob::new(0, self.as_bytes()).sum as u8
    }
}

impl PagedKey for Arc<str> {
    type Page = u8;

    fn page(&self) -> u8 {
        str::page(self)
    }
}

impl ReplicatedWills {
    /// `seed` must be the seed of the sessions, so that one hash of a client id serves both Bloom filters.
    pub fn new(seed: u64) -> ReplicatedWills {
        let (copies, timers, published) = Default::default();
        let known = IdFilterWriter::new(FixedState::with_seed(seed), 0);
        ReplicatedWills { copies, count: 0, known, timers, published, bytes: 0, is_renewed: false }
    }

    fn insert(&mut self, id: Arc<str>, copy: WillCopy) {
        self.remove(&id);
        self.bytes += will_copy_bytes(&id, &copy);
        self.timers.extend(copy.due_at.map(|at| (at, id.clone())));
        let filter = self.known.filter.clone();
        let hash = filter.hash(&id);
        self.copies.insert(id, copy);
        self.count += 1;
        let mut all = self.copies.iter().map(|(id, _)| filter.hash(id));
        self.known.insert(hash, (0..self.count).map(|_| all.next().unwrap_or(hash)));
        debug_assert!(self.timers.len() <= self.count, "a copy has at most one timer");
    }

    fn remove(&mut self, id: &str) -> Option<WillCopy> {
        let (id, copy) = self.copies.remove(id)?;
        self.count -= 1;
        self.bytes -= will_copy_bytes(&id, &copy);
        if let Some(at) = copy.due_at {
            self.timers.remove(&(at, id));
        }
        Some(copy)
    }

    fn remove_all(&mut self, matches: impl Fn(&WillCopy) -> bool) -> Vec<(WillCopy, Arc<str>)> {
        let ids: Vec<_> = self.copies.iter().filter(|(_, copy)| matches(copy)).map(|(id, _)| id.clone()).collect();
        ids.into_iter().filter_map(|id| Some((self.remove(&id)?, id))).collect()
    }

    fn has_published(&self, node: NodeKey, stamp: u64) -> bool {
        self.published.get(&node).is_some_and(|last| stamp <= *last)
    }

    /// Cancels the stored will of a client that reconnects, unless a network split has delayed the CONNECT so that it is
    /// older than the will.
    pub fn cancel_on_attach(&mut self, id: &str, seen: u64) {
        if self.copies.get(id).is_some_and(|copy| copy.due_at.is_some() || copy.kept_in <= seen) {
            self.remove(id);
        }
    }

    pub fn due_at(&self) -> Option<u64> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub fn image_records(&self) -> impl Iterator<Item = WillRecord> + use<> {
        let published = self.published.clone().into_iter().map(|(node, stamp)| WillRecord::Published(node, stamp));
        published.chain(self.copies.snapshot_iter().map(|(id, copy)| WillRecord::Copy(Box::from(&*id), copy)))
    }

    pub fn load(&mut self, record: WillRecord) {
        match record {
            WillRecord::Copy(id, copy) => self.insert(id.into(), copy),
            WillRecord::Published(node, stamp) => _ = self.published.insert(node, stamp),
        }
    }
}

fn will_copy_bytes(id: &str, copy: &WillCopy) -> u64 {
    (COPY_BYTES + id.len() + copy.message.0.as_bytes().len()) as u64
}

impl Sessions {
    pub(super) fn apply_will_request(&mut self, from: NodeKey, request: WillRequest<'_>) {
        let wills = &mut self.wills;
        match request {
            WillRequest::Keep { id, stamp, message, renewed_by } => match (wills.copies.get(id), renewed_by) {
                (Some(other), _) if other.node != from && other.stamp > stamp && other.due_at.is_none() => {}
                (None, Some(shard)) if wills.has_published(from, stamp) => {
                    self.notify_node(from, shard, Notice::WillPublished(id.into(), stamp))
                }
                _ => {
                    wills.insert(
                        id.into(),
                        WillCopy { node: from, stamp, kept_in: self.at.index, due_at: None, message },
                    );
                    self.audience.add_id(id);
                }
            },
            WillRequest::Remove { id, stamp } => {
                if wills.copies.get(id).is_some_and(|copy| copy.stamp == stamp) {
                    wills.remove(id);
                }
            }
            WillRequest::Ended { id, stamp, time } => {
                if let Some(mut copy) = wills.copies.get(id).filter(|copy| copy.stamp == stamp).cloned() {
                    ConnectionEnd::Seen(time).store_in_will(&mut copy.message.0);
                    wills.insert(id.into(), copy);
                }
            }
            WillRequest::Published(node, stamp) if !wills.has_published(node, stamp) => {
                wills.published.insert(node, stamp);
                // Keep two kinds of wills. A will with timestamp 0 belongs to no connection, so the other Raft history did
                // not have it. A will that is due here must stay, because an import omits the wills of a lost node.
                let is_kept = |copy: &WillCopy| copy.stamp == 0 || copy.due_at.is_some();
                let has_version_3 = self.counters.machine_version >= 3;
                wills.remove_all(|copy| copy.node == node && copy.stamp <= stamp && !(has_version_3 && is_kept(copy)));
                self.ask_for_wills(node);
            }
            WillRequest::Published(..) | WillRequest::NodeEnded(_) | WillRequest::Follows { .. } => {}
            WillRequest::Hold(id) => {
                let has_left = |slot: &u32| self.table[*slot].node == from && !self.table[*slot].is_attached();
                let slot = self.table.find(id).filter(has_left);
                if let Some(will) = slot.and_then(|slot| self.update_session(slot, Session::take_will)) {
                    self.schedule_will(from, id, *will);
                }
            }
            WillRequest::Start { .. } | WillRequest::Lost { .. } if self.counters.machine_version < 3 => {}
            WillRequest::Start { id, stamp, will } => {
                let has_returned = |slot: u32| self.table[slot].is_attached() && self.table[slot].node != from;
                if wills.copies.get(id).is_none_or(|other| other.stamp <= stamp)
                    && !self.table.find(id).is_some_and(has_returned)
                {
                    self.schedule_will(from, id, will);
                }
            }
            WillRequest::Lost { node, for_ms, entry } => self.close_if_will_published(node, for_ms, entry),
            WillRequest::Reconnected { id, stamp } => self.mark_reconnect(from, id, stamp),
        }
    }

    fn mark_reconnect(&mut self, node: NodeKey, id: &str, stamp: u64) {
        let key = format!("{MARK_PREFIX}{id}");
        let is_new = self.wills.copies.get(&*key).map_or(self.wills.count < MARKS_UNTIL, |mark| mark.stamp < stamp);
        if !is_new || !self.has_version_4() {
            return;
        }
        // An earlier version of the state machine publishes this message. No wildcard matches its topic.
        let empty = MessageRef {
            topic: "$none",
            payload: &[],
            properties: Properties::NONE,
            qos: QoS::AtMostOnce,
            retain: false,
            created: Epoch(0),
            expiry: None,
            publisher: &[],
        };
        let (due_at, message) = (Some(self.at.time + RECONNECT_MARK_MS), CheckedMessage(empty.to_message()));
        self.wills.insert(key.into(), WillCopy { node, stamp, kept_in: self.at.index, due_at, message });
    }

    /// Skips the next request if it has a will that a later connection of its client has overtaken (decisions/sessions.md#the-order-of-connections-and-wills).
    pub(super) fn skip_overtaken_will(
        &mut self,
        from: NodeKey,
        seen: u64,
        id: &str,
        stamp: u64,
        others: &mut RequestReader<'_>,
    ) {
        let known = [id, format!("{MARK_PREFIX}{id}").as_str()].map(|key| self.wills.copies.get(key));
        // Stamps depend on wall clocks, so they count only against a node that has missed the other connection.
        let later = known.into_iter().flatten().filter(|it| it.node != from && it.stamp > stamp && it.kept_in > seen);
        let Some(time) = later.map(|it| it.stamp).min().filter(|_| self.has_version_4()) else { return };
        let next = RequestReader::starting_at(others.proposal, others.offset()).next_request();
        let Some(Request::Publish { frame: bytes, .. }) = next else { return };
        let Some(will) = frame::parse(bytes.0).and_then(|it| mqtt::message::decode(it.message).ok()) else { return };
        let ended_at = will.created.0.min(cluster::Stamp { time, node: 0 }.unix_millis());
        if will.publisher == id.as_bytes() && self.at.unix.saturating_sub(ended_at) > OVERTAKEN_MS {
            others.next_request();
        }
    }

    /// True if the client of a will is connected again, so that the will would arrive after the client's newer messages.
    pub(super) fn has_will_client_returned(&self, will: CheckedMessageBytes<'_>) -> bool {
        let id = mqtt::message::decode(will.0).ok().and_then(|will| str::from_utf8(will.publisher).ok());
        id.is_some_and(|id| {
            self.table.find(id).is_some_and(|slot| self.table[slot].is_attached())
                || self.wills.copies.get(id).is_some_and(|copy| copy.due_at.is_none())
        })
    }

    /// Omits the wills whose clients have connected again. The subscribers of this node have missed their announcements.
    #[cold]
    pub(super) fn announce_missed_wills(&mut self) {
        let MissedWills { all, replaced } = std::mem::take(&mut self.missed_wills);
        for (n, will) in all.into_iter().enumerate() {
            let is_replaced = replaced.get(will.message.view().publisher).is_some_and(|count| n < *count);
            if !is_replaced && !self.has_will_client_returned(CheckedMessageBytes(will.message.as_bytes())) {
                self.give_will_to_shards(will);
            }
        }
    }

    /// Ends the connections whose wills another Raft history has published.
    fn close_if_will_published(&mut self, node: NodeKey, for_ms: u64, entry: u64) {
        for (_, slot) in self.attached.range((node, 0)..=(node, u32::MAX)).copied().collect::<Vec<_>>() {
            let session = &self.table[slot];
            if (entry == 0 || session.attached_in <= entry) && session.has_will_due_after_loss(for_ms) {
                // An import omits the will that the other Raft history published, so publish it here unless the client
                // reconnects in time.
                self.table[slot].will.iter_mut().for_each(|will| will.delay = RETURN_SECS);
                self.evict_connection(slot, ConnectionEndCause::NoQuorum, DetachReason::Disconnected);
            }
        }
    }

    /// Returns the proposals that carry the state of the wills into the Raft history that replaces this history. Both
    /// histories are equal up to the index `entry`.
    pub(super) fn salvage_wills(&self, entry: u64) -> Vec<Vec<u8>> {
        let published = self.wills.published.iter().map(|(node, stamp)| WillRequest::Published(*node, *stamp));
        let lost = self.delayed.lost.iter().map(|(node, since)| WillRequest::Lost {
            node: *node,
            for_ms: self.at.unix.saturating_sub(*since),
            entry,
        });
        // A running process sends the wills of its connections again. Only this history has those of an earlier process.
        let is_orphan = |copy: &WillCopy| copy.kept_in > entry && (copy.due_at.is_some() || self.at.own.is_none());
        let was_alone = entry > 0 && self.counters.forked_until == u64::MAX;
        let orphans = self.wills.copies.iter().filter(|(_, copy)| was_alone && is_orphan(copy)).map(|(id, copy)| {
            let wait = copy.due_at.map_or(WILL_GRACE_MS, |at| at.saturating_sub(self.at.time)).max(WILL_GRACE_ALONE_MS);
            let delay = u32::try_from(wait.div_ceil(1_000)).unwrap_or(u32::MAX);
            WillRequest::Start { id, stamp: copy.stamp, will: Will { message: copy.message.clone(), delay } }
        });
        let mut proposals: Vec<Vec<u8>> = Vec::new();
        for request in published.chain(lost).chain(orphans) {
            let mut last = proposals.pop_if(|last| last.len() < PROPOSAL_BYTES).unwrap_or_default();
            Extension::Will(request).encode_into(&mut last);
            proposals.push(last);
        }
        proposals
    }

    fn schedule_will(&mut self, node: NodeKey, id: &str, will: Will) {
        let due_at = Some(self.at.time + u64::from(will.delay) * 1_000);
        self.audience.add_id(id);
        if !self.missed_wills.all.is_empty() {
            self.missed_wills.replaced.insert(id.as_bytes().into(), self.missed_wills.all.len());
        }
        // The timestamp is 0, so that publishing this will does not mark the wills of the node's other connections as
        // published.
        self.wills
            .insert(id.into(), WillCopy { node, stamp: 0, kept_in: self.at.index, due_at, message: will.message });
    }

    /// Starts the timers of the wills of a lost node. If the node is still alive, it stops them by sending the wills again.
    pub(super) fn start_wills_of_lost_node(&mut self, node: NodeKey, end: Option<ConnectionEnd>) {
        let grace = match end {
            _ if self.counters.forked_until != u64::MAX => WILL_GRACE_MS,
            Some(ConnectionEnd::Silent(heard)) if self.has_version_3() => {
                WILL_GRACE_MS.saturating_sub(self.at.unix.saturating_sub(heard.0)).max(WILL_GRACE_ALONE_MS)
            }
            _ => WILL_GRACE_ALONE_MS,
        };
        for (mut copy, id) in self.wills.remove_all(|copy| copy.node == node && copy.due_at.is_none()) {
            end.inspect(|end| end.store_in_will(&mut copy.message.0));
            self.wills.insert(id, WillCopy { due_at: Some(self.at.time + grace), ..copy });
        }
        self.ask_for_wills(node);
    }

    /// Makes a node send the wills of its clean sessions again.
    fn ask_for_wills(&mut self, node: NodeKey) {
        self.wills.is_renewed &= self.at.own != Some(node);
        self.audience.feed_of(node).into_iter().for_each(|feed| feed.notify_all_shards(&Notice::RenewWills));
    }

    /// Publishes one due will of a lost node or an evicted client. Returns false if no such will is due.
    pub(super) fn publish_orphaned_will(&mut self) -> bool {
        let due = self.wills.timers.first().filter(|(at, _)| *at <= self.at.time).cloned();
        let Some((copy, id)) = due.and_then(|(_, id)| Some((self.wills.remove(&id)?, id))) else { return false };
        // The node of a later connection could not cancel the will if it lacked the copy, or a leader.
        let is_later = |mark: &WillCopy| copy.stamp != 0 && mark.stamp > copy.stamp && mark.kept_in > copy.kept_in;
        let has_returned = self.wills.copies.get(format!("{MARK_PREFIX}{id}").as_str()).is_some_and(is_later);
        if (id.starts_with(MARK_PREFIX) || has_returned) && self.has_version_4() {
            return true;
        }
        let last = self.wills.published.entry(copy.node).or_default();
        *last = copy.stamp.max(*last);
        self.publish_will(&copy.message.0, copy.node, None);
        true
    }
}
