//! The delayed messages of a node: their store, and a model of the two tasks of `node/src/delayed/`. One publishes the messages that
//! are due. The other keeps the store and the copies in the Raft log alike, and inherits the messages of lost nodes (ADR 0036).

use std::collections::{BTreeMap, BTreeSet};

use broker::delayed::{Key, due_time, key};
use broker::replica::{DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks, INHERIT_MS, Replica};
use broker::{Effects, Shard};
use consensus::Now;
use mqtt::{Epoch, Message};

const STEP_MS: u64 = 250;
/// Pause between the start and the first publication.
const SETTLE_MS: u64 = 2_000;
/// A message that is less late has not been inherited. Neither has any message so soon after a barrier.
const MARGIN_MS: u64 = INHERIT_MS / 2;
/// Longest wait of late messages for a quorum.
const BARRIER_MS: u64 = 4_000;
/// A power cut loses the writes of this time.
const UNSYNCED_MS: u64 = 1_000;

/// The messages on the disk of a host, each with the time of its write.
#[derive(Default)]
pub struct DelayedStore(BTreeMap<Key, (Message, u64)>);

impl DelayedStore {
    pub fn insert(&mut self, key: Key, message: Message, now: u64) {
        self.0.insert(key, (message, now));
    }

    pub fn sync(&mut self) {
        self.0.values_mut().for_each(|(_, written_at)| *written_at = 0);
    }

    pub fn lose_power(&mut self, now: u64) {
        self.0.retain(|_, (_, written_at)| *written_at + UNSYNCED_MS <= now);
    }

    fn absent(&self, mut keys: Vec<Key>) -> Vec<Key> {
        keys.retain(|key| !self.0.contains_key(key));
        keys
    }
}

/// The step that follows the answer to a query.
enum Then {
    Nothing,
    PassFence,
    /// Loads the copies with these keys.
    Load(Vec<Key>),
    Store,
}

pub struct DelayedTasks {
    pub wake_at: u64,
    publishes_from: u64,
    number: u64,
    waiting: BTreeMap<u64, Then>,
    /// Answers that have come together with that of another query.
    answers: Vec<(u64, DelayedCopyAnswer)>,
    is_restored: bool,
    has_uncopied: bool,
    barrier_since: Option<u64>,
    fence_passed_at: Option<u64>,
    /// Messages that are published, with the batch of the Raft log that has to be confirmed before their removal.
    published: Vec<(Option<u64>, BTreeSet<Key>)>,
}

/// The surroundings of the tasks during one step.
pub struct Node<'a, E> {
    pub replica: &'a mut Replica,
    pub store: &'a mut DelayedStore,
    pub shard: &'a mut Shard,
    pub fx: &'a mut E,
    pub now: Now,
}

impl DelayedTasks {
    pub fn new(now: u64) -> DelayedTasks {
        DelayedTasks {
            wake_at: now + STEP_MS,
            publishes_from: now + SETTLE_MS,
            number: 0,
            waiting: BTreeMap::new(),
            answers: Vec::new(),
            is_restored: false,
            has_uncopied: false,
            barrier_since: None,
            fence_passed_at: None,
            published: Vec::new(),
        }
    }

    /// Takes the answers of the replica, and does what is due. Returns true if it has done anything.
    pub fn step(&mut self, node: &mut Node<'_, impl Effects>) -> bool {
        self.answers.extend(node.replica.take_copy_answers());
        let (answers, is_due) = (std::mem::take(&mut self.answers), node.now.at >= self.wake_at);
        let is_confirmed = |(batch, _): &mut (Option<u64>, _)| batch.is_none_or(|n| node.shard.is_batch_committed(n));
        let confirmed: Vec<_> = self.published.extract_if(.., is_confirmed).collect();
        let has_work = is_due || !answers.is_empty() || !confirmed.is_empty();
        answers.into_iter().for_each(|(number, answer)| self.answered(number, answer, node));
        for (_, keys) in confirmed {
            node.store.0.retain(|key, _| !keys.contains(key));
            self.send(DelayedCopyQuery::Remove(keys.into_iter().collect()), Then::Nothing, node);
        }
        if is_due {
            self.wake_at = node.now.at + STEP_MS;
            self.keep(node);
            self.publish_due(node);
        }
        has_work
    }

    fn answered(&mut self, number: u64, answer: DelayedCopyAnswer, node: &mut Node<'_, impl Effects>) {
        match (self.waiting.remove(&number), answer) {
            (Some(Then::PassFence), _) => (self.barrier_since, self.fence_passed_at) = (None, Some(node.now.at)),
            (Some(Then::Load(keys)), DelayedCopyAnswer::Applied) => {
                self.send(DelayedCopyQuery::Load(keys), Then::Store, node)
            }
            (Some(Then::Store), DelayedCopyAnswer::Loaded(messages, rest)) => {
                messages.into_iter().for_each(|(key, message)| node.store.insert(key, message, node.now.at));
                if !rest.is_empty() {
                    self.send(DelayedCopyQuery::Load(rest), Then::Store, node);
                }
            }
            (Some(Then::Load(_) | Then::Store), _) => self.is_restored = false,
            (Some(Then::Nothing) | None, _) => {}
        }
    }

    fn keep(&mut self, node: &mut Node<'_, impl Effects>) {
        if self.waiting.values().any(|then| matches!(then, Then::Load(_) | Then::Store)) {
            return;
        }
        let DelayedCopyAnswer::Chores(DelayedSyncTasks { wants_all, overdue, orphans }) =
            self.ask(DelayedCopyQuery::Chores, node)
        else {
            return;
        };
        self.has_uncopied |= wants_all;
        // A power cut may have taken inherited messages from the store.
        if !std::mem::replace(&mut self.is_restored, true)
            && let DelayedCopyAnswer::Keys(keys) = self.ask(DelayedCopyQuery::From(0), node)
            && let absent = node.store.absent(keys)
            && !absent.is_empty()
        {
            return self.send(DelayedCopyQuery::Barrier, Then::Load(absent), node);
        }
        let stale = node.store.absent(overdue);
        if !stale.is_empty() {
            self.send(DelayedCopyQuery::Remove(stale), Then::Nothing, node);
        }
        if let Some((owner, old)) = orphans {
            let new: Vec<_> =
                old.iter().map(|old| key(Epoch(due_time(*old).0.max(node.now.unix)), node.fx.next_stamp())).collect();
            self.send(
                DelayedCopyQuery::Inherit(owner, old.into_iter().zip(new.clone()).collect()),
                Then::Load(new),
                node,
            );
        }
        if self.has_uncopied
            && let DelayedCopyAnswer::Keys(keys) =
                self.ask(DelayedCopyQuery::Unknown(node.store.0.keys().copied().collect()), node)
        {
            self.has_uncopied = false;
            let lacking: Vec<_> = keys.into_iter().map(|key| (key, node.store.0[&key].0.clone())).collect();
            if !lacking.is_empty() {
                self.send(DelayedCopyQuery::Keep(lacking), Then::Nothing, node);
            }
        }
    }

    fn publish_due(&mut self, node: &mut Node<'_, impl Effects>) {
        let now = node.now;
        let is_published = |key: &Key| self.published.iter().any(|(_, keys)| keys.contains(key));
        let all = node.store.0.keys().copied().take_while(|key| due_time(*key).0 <= now.unix);
        let keys: Vec<_> = all.filter(|key| !is_published(key)).collect();
        let Some(first) = keys.first().filter(|_| now.at >= self.publishes_from) else { return };
        if now.unix - due_time(*first).0 >= MARGIN_MS && self.fence_passed_at.is_none_or(|at| now.at - at >= MARGIN_MS)
        {
            if self.barrier_since.is_none() {
                self.send(DelayedCopyQuery::Barrier, Then::PassFence, node);
            }
            if now.at - *self.barrier_since.get_or_insert(now.at) < BARRIER_MS {
                return;
            }
        }
        let inherited = match self.ask(DelayedCopyQuery::Inherited(keys.clone()), node) {
            DelayedCopyAnswer::Keys(inherited) => inherited,
            _ => Vec::new(),
        };
        let own = keys.iter().filter(|key| !inherited.contains(key));
        let messages: Vec<_> = own.map(|key| node.store.0[key].0.clone()).collect();
        if node.shard.log_has_capacity()
            && !messages.iter().any(|message| node.shard.is_refused_by_log(message, node.fx))
        {
            let batch = node.shard.publish_all(&messages, &mut Vec::new(), node.fx);
            self.published.push((batch, keys.into_iter().collect()));
        }
    }

    fn send(&mut self, query: DelayedCopyQuery, then: Then, node: &mut Node<'_, impl Effects>) {
        self.number += 1;
        self.waiting.insert(self.number, then);
        node.replica.query_copies(self.number, query, node.now);
    }

    /// For the queries that the replica answers at once.
    fn ask(&mut self, query: DelayedCopyQuery, node: &mut Node<'_, impl Effects>) -> DelayedCopyAnswer {
        self.number += 1;
        node.replica.query_copies(self.number, query, node.now);
        self.answers.extend(node.replica.take_copy_answers());
        let answer = self.answers.pop_if(|(number, _)| *number == self.number);
        answer.expect("the query needs neither the disk nor a quorum").1
    }
}
