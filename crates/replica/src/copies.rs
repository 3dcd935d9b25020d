//! One node's use of the backup copies of wills and delayed messages in the Raft log (decisions/sessions.md#copies-of-wills-and-delayed-messages).

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{Blob, BlobContents, NodeKey, Now};
use model::delayed::{Key, due_time};
use model::timing::replica::{CANCEL_MS, GONE_MS, INHERIT_ANYWHERE_MS, INHERIT_MS};
use mqtt::Message;

use crate::instance::{ProposalOrigin, Replica};
use crate::notice::{Notice, ReplicaMode};
use crate::remote::state::{Caller, PendingCall};
use crate::remote::wire::{Call, CopyFlags, CopyLookup, Reply};
use crate::request::{CheckedMessageBytes, DelayedRequest, Extension, WillRequest};

/// Maximum number of keys in one answer. `LOAD_BYTES` is the size at which one load of messages stops.
const KEYS_MAX: usize = 1_024;
const LOAD_BYTES: u64 = 1 << 20;
/// Maximum number of uncommitted removals. Further removals are left to [`DelayedSyncTasks::overdue`].
const REMOVALS_MAX: usize = 100_000;

/// A request about the delayed messages of this node in one session group, see [`model::delayed::group_of`].
pub enum DelayedCopyQuery {
    /// Asks for the work that keeps this node's store and the copies in the Raft log in sync. Needs a quorum.
    Chores,
    /// Lists a page of the keys of this node's copies, starting at this key.
    From(Key),
    /// Selects the keys that the Raft log does not know. Unavailable unless the Raft log has capacity for their messages.
    Unknown(Vec<Key>),
    /// Selects the keys whose messages another node has taken over.
    Inherited(Vec<Key>),
    /// Reads the copies of the first few keys.
    Load(Vec<Key>),
    /// Waits until all earlier Raft log entries are applied. The following variants are also answered once they are applied.
    Barrier,
    Keep(Vec<(Key, Message)>),
    Remove(Vec<Key>),
    /// Takes over delayed messages of a lost node. Each pair has the old key and the new key of a message.
    Inherit(NodeKey, Vec<(Key, Key)>),
}

pub enum DelayedCopyAnswer {
    /// There is no Raft log, or it cannot serve the query now.
    Unavailable,
    /// The cluster has no such session group: it was divided, or this node has moved to another cluster.
    NoSuchGroup,
    Applied,
    Chores(DelayedSyncTasks),
    Keys(Vec<Key>),
    /// The messages, and the keys that are left for another load.
    Loaded(Vec<(Key, Message)>, Vec<Key>),
}

/// The work that keeps a node's store of delayed messages in sync with their copies in the Raft log.
pub struct DelayedSyncTasks {
    /// True if the Raft log may lack copies, so that all messages have to be checked. This is reported only once.
    pub wants_all: bool,
    /// Keys of this node's messages that should have been removed by now.
    pub overdue: Vec<Key>,
    /// A lost node, and the keys of its delayed messages that this node has to take over.
    pub orphans: Option<(NodeKey, Vec<Key>)>,
}

#[derive(Default)]
pub(crate) struct BackupCopyState {
    /// The other cluster members, which may return after an outage.
    pub members: Vec<NodeKey>,
    /// The members whose processes may run.
    pub maybe_running: Vec<NodeKey>,
    /// The wills to cancel because their clients have connected to this node: client id and timestamp.
    cancelled: BTreeSet<(Arc<str>, u64)>,
    cancel_at: u64,
    /// A proposal with [`ProposalOrigin::Upkeep`] is unconfirmed.
    is_proposing: bool,
    removals: usize,
    /// True if the next [`DelayedSyncTasks`] must make the node check all its delayed messages.
    wants_all: bool,
    loads: Vec<PendingCopyLoad>,
    answers: Vec<(u64, DelayedCopyAnswer)>,
}

struct PendingCopyLoad {
    ticket: u64,
    query: u64,
    keys: Vec<Key>,
    rest: Vec<Key>,
}

impl BackupCopyState {
    pub fn on_proposal_applied(&mut self, tag: &ProposalOrigin) {
        match tag {
            ProposalOrigin::Upkeep => self.is_proposing = false,
            ProposalOrigin::Copies { query, removals } => {
                self.removals -= removals;
                self.answers.push((*query, DelayedCopyAnswer::Applied));
            }
            _ => {}
        }
    }

    pub fn on_blobs_loaded(&mut self, ticket: u64, contents: &BlobContents) {
        let Some(at) = self.loads.iter().position(|load| load.ticket == ticket) else { return };
        let PendingCopyLoad { query, keys, rest, .. } = self.loads.swap_remove(at);
        self.answer_load(query, contents, keys, rest);
    }

    pub fn abandon_loads(&mut self) {
        self.answers.extend(self.loads.drain(..).map(|load| (load.query, DelayedCopyAnswer::Unavailable)));
    }

    pub fn answer(&mut self, query: u64, answer: DelayedCopyAnswer) {
        self.answers.push((query, answer));
    }

    pub fn answer_chores(&mut self, query: u64, overdue: Vec<Key>, orphans: Option<(NodeKey, Vec<Key>)>) {
        let wants_all = std::mem::take(&mut self.wants_all);
        self.answer(query, DelayedCopyAnswer::Chores(DelayedSyncTasks { wants_all, overdue, orphans }));
    }

    pub fn answer_load(&mut self, query: u64, contents: &BlobContents, keys: Vec<Key>, rest: Vec<Key>) {
        let intact = keys
            .into_iter()
            .zip(contents)
            .filter_map(|(key, bytes)| Some((key, Message::from_bytes(bytes.as_deref()?).ok()?)));
        self.answers.push((query, DelayedCopyAnswer::Loaded(intact.collect(), rest)));
    }
}

impl Replica {
    /// Starts a query about copies of delayed messages. [`Replica::take_copy_answers`] later returns the answer under
    /// `number`.
    pub fn query_copies(&mut self, number: u64, query: DelayedCopyQuery, now: Now) {
        let (mut requests, mut removals) = (Vec::new(), 0);
        let mut put = |request: DelayedRequest<'_>| Extension::Delayed(request).encode_into(&mut requests);
        let answer = match query {
            _ if self.mode == ReplicaMode::Off => Some(DelayedCopyAnswer::Unavailable),
            DelayedCopyQuery::Chores if !self.can_store_backup_copies() => Some(DelayedCopyAnswer::Unavailable),
            DelayedCopyQuery::Chores => {
                let is_renewed = match &mut self.remote.guest {
                    Some(guest) => &mut guest.are_delayed_renewed,
                    None => &mut self.group.machine_mut().delayed.is_renewed,
                };
                self.copying.wants_all |= !std::mem::replace(is_renewed, true);
                return self.start_copy_lookup(number, CopyLookup::Chores, now);
            }
            DelayedCopyQuery::From(first) => return self.start_copy_lookup(number, CopyLookup::From(first), now),
            DelayedCopyQuery::Unknown(_) if !self.may_import() => Some(DelayedCopyAnswer::Unavailable),
            DelayedCopyQuery::Unknown(keys) => return self.start_copy_lookup(number, CopyLookup::Unknown(keys), now),
            DelayedCopyQuery::Inherited(keys) => {
                return self.start_copy_lookup(number, CopyLookup::Inherited(keys), now);
            }
            DelayedCopyQuery::Load(keys) if self.is_guest() => {
                return self.call_upstream(Call::LoadCopies(keys), Caller::Copies(number), now);
            }
            DelayedCopyQuery::Load(keys) => return self.load_copies(number, keys),
            DelayedCopyQuery::Barrier => None,
            DelayedCopyQuery::Keep(messages) => {
                messages.iter().for_each(|(key, message)| {
                    put(DelayedRequest::Keep(*key, CheckedMessageBytes(message.as_bytes())))
                });
                None
            }
            DelayedCopyQuery::Remove(_) if self.copying.removals > REMOVALS_MAX => Some(DelayedCopyAnswer::Unavailable),
            DelayedCopyQuery::Remove(keys) => {
                removals = keys.len();
                keys.into_iter().for_each(|key| put(DelayedRequest::Remove(key)));
                None
            }
            DelayedCopyQuery::Inherit(owner, keys) => {
                keys.into_iter().for_each(|(old, new)| put(DelayedRequest::Inherit { owner, old, new }));
                None
            }
        };
        self.copying.removals += removals;
        match answer {
            Some(answer) => self.copying.answers.push((number, answer)),
            None => self.group.propose(ProposalOrigin::Copies { query: number, removals }, requests),
        }
    }

    pub fn take_copy_answers(&mut self) -> Vec<(u64, DelayedCopyAnswer)> {
        std::mem::take(&mut self.copying.answers)
    }

    /// Answers all open queries about copies, because this participant ends.
    pub(crate) fn abandon_queries(&mut self) {
        self.copying.abandon_loads();
        for (tag, _) in self.group.unconfirmed_proposals() {
            if let ProposalOrigin::Copies { query, .. } = tag {
                self.copying.answer(*query, DelayedCopyAnswer::Unavailable);
            }
        }
        let is_query = |pending: &PendingCall| matches!(pending.caller, Caller::Copies(_));
        let callers = self.remote.guest.as_mut().map(|guest| guest.calls.remove_if(is_query));
        callers.into_iter().flatten().for_each(|caller| self.give_up_call(caller));
    }

    fn can_store_backup_copies(&self) -> bool {
        self.mode == ReplicaMode::Ready
    }

    fn start_copy_lookup(&mut self, query: u64, lookup: CopyLookup, now: Now) {
        let reply = match (self.remote.guest.as_ref().map(|guest| guest.copies), &lookup) {
            (None, _) => self.look_up_copies(self.node, lookup, now),
            (Some(flags), CopyLookup::Chores) if !flags.has_chores => {
                Reply::Chores { overdue: Vec::new(), orphans: None }
            }
            (Some(flags), CopyLookup::Inherited(_)) if !flags.has_tombstones => Reply::Keys(Vec::new()),
            (Some(_), _) => return self.call_upstream(Call::Copies(lookup), Caller::Copies(query), now),
        };
        self.finish_lookup(Caller::Copies(query), reply);
    }

    /// Answers a query about the copies of `node`, which is this node or a guest.
    pub(crate) fn look_up_copies(&self, node: NodeKey, lookup: CopyLookup, now: Now) -> Reply<'static> {
        let all = &self.sessions().delayed;
        Reply::Keys(match lookup {
            CopyLookup::Chores => {
                let DelayedSyncTasks { overdue, orphans, .. } = self.chores_of(node, KEYS_MAX, now);
                return Reply::Chores { overdue, orphans };
            }
            CopyLookup::From(first) => all.copies.keys(node, first).take(KEYS_MAX).collect(),
            CopyLookup::Unknown(keys) => keys.into_iter().filter(|key| !all.knows((node, *key))).collect(),
            CopyLookup::Inherited(keys) => {
                keys.into_iter().filter(|key| all.tombstones.get(&(node, *key)).is_some()).collect()
            }
        })
    }

    pub(crate) fn copy_flags(&self, node: NodeKey, now: Now) -> CopyFlags {
        let (all, chores) = (&self.sessions().delayed, self.chores_of(node, 1, now));
        CopyFlags {
            is_lost: self.sessions().awaits_return_of(node),
            has_tombstones: all.tombstones.keys(node, 0).next().is_some(),
            has_chores: !chores.overdue.is_empty() || chores.orphans.is_some(),
        }
    }

    /// Returns the blobs and the keys of the first few copies, and the keys that are left for another load.
    pub(crate) fn locate_copies(&self, node: NodeKey, wanted: Vec<Key>) -> (Vec<Blob>, Vec<Key>, Vec<Key>) {
        let (mut rest, mut keys, mut blobs, mut bytes) = (wanted.into_iter(), Vec::new(), Vec::new(), 0);
        while bytes < LOAD_BYTES
            && let Some(key) = rest.next()
        {
            if let Some(blob) = self.sessions().delayed.copies.get(&(node, key)) {
                bytes += u64::from(blob.len);
                keys.push(key);
                blobs.push(*blob);
            }
        }
        (blobs, keys, rest.collect())
    }

    pub(crate) fn load_copies(&mut self, query: u64, wanted: Vec<Key>) {
        let (blobs, keys, rest) = self.locate_copies(self.node, wanted);
        if blobs.is_empty() {
            return self.copying.answer(query, DelayedCopyAnswer::Loaded(Vec::new(), Vec::new()));
        }
        self.copying.loads.push(PendingCopyLoad { ticket: self.group.load_blobs(None, blobs), query, keys, rest });
    }

    /// The work that brings a node's delayed messages in sync with their copies. Lists at most `most` keys of each kind.
    fn chores_of(&self, own: NodeKey, most: usize, now: Now) -> DelayedSyncTasks {
        let wait = if self.group.leader(now) == Some(own) { INHERIT_MS } else { INHERIT_ANYWHERE_MS };
        let (all, is_late) = (&self.sessions().delayed, |key: &Key| now.unix.saturating_sub(due_time(*key).0) >= wait);
        let copies = all.copies.keys(own, 0).take_while(is_late).take(most);
        let overdue = copies.chain(all.tombstones.keys(own, 0).take_while(is_late).take(most)).collect();
        let orphans = all.lost.iter().filter(|(node, _)| **node != own).find_map(|(node, since)| {
            let is_member = *node == self.node || self.copying.members.contains(node);
            // A key has the due time by the clock of its owner, and the heir would publish it by its own.
            let lag = self.group.clock_lag_of(*node, now);
            let is_late = |key: &Key| now.unix.saturating_sub(due_time(*key).0) >= wait.max(lag);
            let is_gone = !is_member && lag < INHERIT_MS && now.unix.saturating_sub(*since) >= GONE_MS + wait;
            let keys: Vec<Key> =
                all.copies.keys(*node, 0).take_while(|key| is_gone || is_late(key)).take(most).collect();
            (!keys.is_empty()).then_some((*node, keys))
        });
        DelayedSyncTasks { wants_all: false, overdue, orphans }
    }

    /// Cancels the will that the Raft log stores for a client which has reconnected to `node` without a replicated session. The
    /// node of its previous connection may be dead, and unable to cancel the will.
    pub(crate) fn cancel_will(&mut self, node: NodeKey, id: &Arc<str>) {
        // Until the first proposal of a process is applied, the copies of its node belong to the previous process.
        let has_begun = if node == self.node {
            self.group.has_caught_up_since_start()
        } else {
            self.sessions().audience.open_guest(node).is_some()
        };
        if let Some(copy) = self.group.machine().wills.copies.get(id)
            && (copy.node != node || copy.due_at.is_some() || !has_begun)
        {
            self.copying.cancelled.insert((id.clone(), copy.stamp));
        }
    }

    /// Asks the shards for their wills if the Raft log needs them, and proposes cleanups for which no client waits.
    pub(crate) fn maintain_backup_copies(&mut self, now: Now) {
        if now.at < self.copying.cancel_at || !self.can_store_backup_copies() {
            return;
        }
        self.copying.cancel_at = now.at + CANCEL_MS;
        if let Some(guest) = &self.remote.guest {
            if guest.copies.is_lost && !std::mem::replace(&mut self.copying.is_proposing, true) {
                self.group.propose(ProposalOrigin::Upkeep, Vec::new());
            }
            return;
        }
        let (is_leader, sessions) = (self.is_leader(now) == Some(true), self.group.machine_mut());
        if !std::mem::replace(&mut sessions.wills.is_renewed, true) {
            sessions.notify_all_shards(|| Notice::RenewWills);
        }
        if self.copying.is_proposing {
            return;
        }
        let (mut requests, delayed) = (Vec::new(), &sessions.delayed);
        while (requests.len() as u64) < LOAD_BYTES
            && let Some((id, stamp)) = self.copying.cancelled.pop_first()
        {
            if sessions.wills.copies.get(&id).is_some_and(|copy| copy.stamp == stamp) {
                Extension::Will(WillRequest::Remove { id: &id, stamp }).encode_into(&mut requests);
            }
        }
        for node in delayed.lost.keys().filter(|node| is_leader && !self.copying.members.contains(node)) {
            if delayed.copies.keys(*node, 0).next().is_none() {
                Extension::Delayed(DelayedRequest::Forget(*node)).encode_into(&mut requests);
            }
        }
        for node in sessions
            .silent_nodes()
            .filter(|node| *node != self.node && is_leader && !self.copying.maybe_running.contains(node))
        {
            Extension::Will(WillRequest::NodeEnded(node)).encode_into(&mut requests);
        }
        // Propose even without requests if the Raft log counts this node as lost, because any proposal clears that state.
        if !requests.is_empty() || sessions.awaits_return_of(self.node) {
            self.copying.is_proposing = true;
            self.group.propose(ProposalOrigin::Upkeep, requests);
        }
    }
}
