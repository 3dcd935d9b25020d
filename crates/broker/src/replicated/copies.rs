//! The copies of wills and delayed messages, as one node uses them (ADR 0036).

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{Contents, NodeKey, Now};
use mqtt::Message;

use super::notice::{Mode, Notice};
use super::replica::{Replica, Tag};
use super::request::{Checked, DelayedRequest, Extension, WillRequest};
use crate::delayed::{Key, due};

/// Milliseconds between two proposals that cancel wills.
const CANCEL_MS: u64 = 100;
/// Milliseconds by which the message of a lost node is late before the leader inherits it, and before any node does: the leader may
/// have the module off.
pub const INHERIT_MS: u64 = 1_000;
const INHERIT_ANYWHERE_MS: u64 = 3_000;
/// Milliseconds after which all messages of a former member are inherited. If two clusters merge, its peers have followed it by then.
const GONE_MS: u64 = 30_000;
/// Keys in one answer, and the bytes from which a load takes no further message.
const KEYS_MAX: usize = 1_024;
const LOAD_BYTES: u64 = 1 << 20;
/// Unconfirmed keys above which removals are left to [`Chores::overdue`].
const REMOVALS_MAX: usize = 100_000;

/// A request about the delayed messages of this node.
pub enum CopyQuery {
    /// Needs a quorum.
    Chores,
    /// Some keys of copies, from this one on.
    From(Key),
    /// Selects the keys that the Raft log does not know. Needs capacity for them.
    Unknown(Vec<Key>),
    /// Selects the keys whose messages another node has inherited.
    Inherited(Vec<Key>),
    /// Reads the copies of the first few keys.
    Load(Vec<Key>),
    /// This one and the following ones are answered when they are applied, with all earlier entries.
    Barrier,
    Keep(Vec<(Key, Message)>),
    Remove(Vec<Key>),
    /// The old key and the new one of each message.
    Inherit(NodeKey, Vec<(Key, Key)>),
}

pub enum CopyAnswer {
    /// There is no log, or it cannot do that now.
    Unavailable,
    Applied,
    Chores(Chores),
    Keys(Vec<Key>),
    /// The messages, and the keys that are left for another load.
    Loaded(Vec<(Key, Message)>, Vec<Key>),
}

/// The work that keeps the store of a node and the copies alike.
pub struct Chores {
    /// The Raft log may lack copies. It says so once.
    pub wants_all: bool,
    /// Own keys that should have been removed by now.
    pub overdue: Vec<Key>,
    /// Messages to inherit.
    pub orphans: Option<(NodeKey, Vec<Key>)>,
}

#[derive(Default)]
pub(super) struct Copying {
    /// The other nodes that may return.
    pub members: Vec<NodeKey>,
    /// The wills whose clients have connected here, with their stamps.
    cancelled: BTreeSet<(Arc<str>, u64)>,
    cancel_at: u64,
    /// A proposal with [`Tag::Upkeep`] is unconfirmed.
    is_proposing: bool,
    removals: usize,
    loads: Vec<Load>,
    answers: Vec<(u64, CopyAnswer)>,
}

struct Load {
    ticket: u64,
    query: u64,
    keys: Vec<Key>,
    rest: Vec<Key>,
}

impl Copying {
    pub fn confirm(&mut self, tag: &Tag) {
        match tag {
            Tag::Upkeep => self.is_proposing = false,
            Tag::Copies { query, removals } => {
                self.removals -= removals;
                self.answers.push((*query, CopyAnswer::Applied));
            }
            _ => {}
        }
    }

    pub fn loaded(&mut self, ticket: u64, contents: &Contents) {
        let Some(at) = self.loads.iter().position(|load| load.ticket == ticket) else { return };
        let Load { query, keys, rest, .. } = self.loads.swap_remove(at);
        let intact = keys
            .into_iter()
            .zip(contents)
            .filter_map(|(key, bytes)| Some((key, Message::from_bytes(bytes.as_deref()?).ok()?)));
        self.answers.push((query, CopyAnswer::Loaded(intact.collect(), rest)));
    }
}

impl Replica {
    /// [`Replica::take_copy_answers`] has the answer under this number, after some turn.
    pub fn query_copies(&mut self, number: u64, query: CopyQuery, now: Now) {
        let (node, all) = (self.node, &self.group.machine().delayed);
        let (mut requests, mut removals) = (Vec::new(), 0);
        let mut put = |request: DelayedRequest<'_>| Extension::Delayed(request).put(&mut requests);
        let answer = match query {
            _ if self.mode == Mode::Off => Some(CopyAnswer::Unavailable),
            CopyQuery::Chores => Some(self.chores(now).map_or(CopyAnswer::Unavailable, CopyAnswer::Chores)),
            CopyQuery::From(first) => {
                Some(CopyAnswer::Keys(all.copies.keys(node, first).take(KEYS_MAX).collect()))
            }
            CopyQuery::Unknown(_) if !self.may_import() => Some(CopyAnswer::Unavailable),
            CopyQuery::Unknown(mut keys) => {
                keys.retain(|key| !all.knows((node, *key)));
                Some(CopyAnswer::Keys(keys))
            }
            CopyQuery::Inherited(mut keys) => {
                keys.retain(|key| all.tombstones.get(&(node, *key)).is_some());
                Some(CopyAnswer::Keys(keys))
            }
            CopyQuery::Load(keys) => return self.load_copies(number, keys),
            CopyQuery::Barrier => None,
            CopyQuery::Keep(messages) => {
                messages
                    .iter()
                    .for_each(|(key, message)| put(DelayedRequest::Keep(*key, Checked(message.as_bytes()))));
                None
            }
            CopyQuery::Remove(_) if self.copying.removals > REMOVALS_MAX => Some(CopyAnswer::Unavailable),
            CopyQuery::Remove(keys) => {
                removals = keys.len();
                keys.into_iter().for_each(|key| put(DelayedRequest::Remove(key)));
                None
            }
            CopyQuery::Inherit(owner, keys) => {
                keys.into_iter().for_each(|(old, new)| put(DelayedRequest::Inherit { owner, old, new }));
                None
            }
        };
        self.copying.removals += removals;
        match answer {
            Some(answer) => self.copying.answers.push((number, answer)),
            None => self.group.propose(Tag::Copies { query: number, removals }, requests),
        }
    }

    pub fn take_copy_answers(&mut self) -> Vec<(u64, CopyAnswer)> {
        std::mem::take(&mut self.copying.answers)
    }

    /// `None` without a leader.
    pub fn is_leader(&self, now: Now) -> Option<bool> {
        self.group.leader(now).map(|leader| leader == self.node)
    }

    fn keeps_copies(&self) -> bool {
        self.mode == Mode::Ready && self.sessions().has_current_rules()
    }

    fn load_copies(&mut self, query: u64, wanted: Vec<Key>) {
        let (mut rest, mut keys, mut blobs, mut bytes) = (wanted.into_iter(), Vec::new(), Vec::new(), 0);
        while bytes < LOAD_BYTES
            && let Some(key) = rest.next()
        {
            if let Some(blob) = self.sessions().delayed.copies.get(&(self.node, key)) {
                bytes += u64::from(blob.len);
                keys.push(key);
                blobs.push(*blob);
            }
        }
        if blobs.is_empty() {
            return self.copying.answers.push((query, CopyAnswer::Loaded(Vec::new(), Vec::new())));
        }
        self.copying.loads.push(Load {
            ticket: self.group.load(None, blobs),
            query,
            keys,
            rest: rest.collect(),
        });
    }

    fn chores(&mut self, now: Now) -> Option<Chores> {
        self.keeps_copies().then_some(())?;
        let wants_all = !std::mem::replace(&mut self.group.machine_mut().delayed.is_renewed, true);
        let wait = if self.is_leader(now) == Some(true) { INHERIT_MS } else { INHERIT_ANYWHERE_MS };
        let (all, is_late) =
            (&self.sessions().delayed, |key: &Key| now.unix.saturating_sub(due(*key).0) >= wait);
        let copies = all.copies.keys(self.node, 0).take_while(is_late).take(KEYS_MAX);
        let overdue =
            copies.chain(all.tombstones.keys(self.node, 0).take_while(is_late).take(KEYS_MAX)).collect();
        let orphans = all.lost.iter().filter(|(node, _)| **node != self.node).find_map(|(node, since)| {
            let is_gone =
                !self.copying.members.contains(node) && now.unix.saturating_sub(*since) >= GONE_MS + wait;
            let keys: Vec<Key> =
                all.copies.keys(*node, 0).take_while(|key| is_gone || is_late(key)).take(KEYS_MAX).collect();
            (!keys.is_empty()).then_some((*node, keys))
        });
        Some(Chores { wants_all, overdue, orphans })
    }

    /// A client connects here without the Raft log. The process that has its last connection may be dead.
    pub(super) fn cancel_will(&mut self, id: &Arc<str>) {
        if let Some(copy) = self.group.machine().wills.copies.get(id)
            && (copy.node != self.node || copy.due_at.is_some() || !self.group.has_begun())
        {
            self.copying.cancelled.insert((id.clone(), copy.stamp));
        }
    }

    /// Asks the shards for their wills if the Raft log needs them, and proposes what no client waits for.
    pub(super) fn keep_up_copies(&mut self, now: Now) {
        if now.at < self.copying.cancel_at || !self.keeps_copies() {
            return;
        }
        self.copying.cancel_at = now.at + CANCEL_MS;
        let (is_leader, sessions) = (self.is_leader(now) == Some(true), self.group.machine_mut());
        if !std::mem::replace(&mut sessions.wills.is_renewed, true) {
            sessions.tell_all(|| Notice::RenewWills);
        }
        if self.copying.is_proposing {
            return;
        }
        let (mut requests, delayed) = (Vec::new(), &sessions.delayed);
        while (requests.len() as u64) < LOAD_BYTES
            && let Some((id, stamp)) = self.copying.cancelled.pop_first()
        {
            if sessions.wills.copies.get(&id).is_some_and(|copy| copy.stamp == stamp) {
                Extension::Will(WillRequest::Remove { id: &id, stamp }).put(&mut requests);
            }
        }
        for node in delayed.lost.keys().filter(|node| is_leader && !self.copying.members.contains(node)) {
            if delayed.copies.keys(*node, 0).next().is_none() {
                Extension::Delayed(DelayedRequest::Forget(*node)).put(&mut requests);
            }
        }
        // Any proposal shows that this node is not lost.
        if !requests.is_empty() || delayed.lost.contains_key(&self.node) {
            self.copying.is_proposing = true;
            self.group.propose(Tag::Upkeep, requests);
        }
    }
}
