//! The delayed messages of a node: their store, and a model of the two tasks of `node/src/delayed/`. One publishes the messages that
//! are due. The other keeps the store and the copies in the Raft log alike, and inherits the messages of lost nodes (ADR 0036).

use std::collections::{BTreeMap, BTreeSet};

use broker::delayed::{Key, due_time, group_of, key, stamp_in};
use broker::replica::{
    DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks, INHERIT_MS, LogPosition, Replicas, SessionGroup,
};
use broker::{Effects, Shard};
use consensus::Now;
use control::replica::ReplicaMessage;
use futures_channel::oneshot;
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

/// The step that follows the answer to a query. A guest gets every answer later, from its server.
enum Then {
    Nothing,
    DoChores,
    /// Restores the copies that the store lacks.
    Restore,
    /// Copies the messages that the Raft log lacks.
    Copy,
    /// Loads the copies with these keys.
    Load(Vec<Key>),
    Store,
    PassFence,
    /// Publishes the messages with these keys, but for those that another node has inherited.
    Publish(Vec<Key>),
}

pub struct DelayedTasks {
    pub wake_at: u64,
    publishes_from: u64,
    pub queries: Vec<ReplicaMessage>,
    answers: BTreeMap<u64, oneshot::Receiver<DelayedCopyAnswer>>,
    number: u64,
    waiting: BTreeMap<u64, (SessionGroup, Then)>,
    groups: BTreeMap<SessionGroup, GroupTasks>,
    /// Messages that are published, with the requests to the Raft log that have to be confirmed before their removal.
    published: Vec<(Option<LogPosition>, BTreeSet<Key>)>,
}

#[derive(Default)]
struct GroupTasks {
    is_restored: bool,
    has_uncopied: bool,
    barrier_since: Option<u64>,
    fence_passed_at: Option<u64>,
}

/// The surroundings of the tasks during one step.
pub struct Node<'a, E> {
    pub replica: &'a Replicas,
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
            queries: Vec::new(),
            answers: BTreeMap::new(),
            number: 0,
            waiting: BTreeMap::new(),
            groups: BTreeMap::new(),
            published: Vec::new(),
        }
    }

    /// Takes the answers of the replica, and does what is due. Returns true if it has done anything.
    pub fn step(&mut self, node: &mut Node<'_, impl Effects>) -> bool {
        let mut has_work = self.take_answers(node);
        self.published.retain(|(position, _)| !position.is_some_and(|position| node.shard.is_batch_lost(position)));
        let is_confirmed =
            |(position, _): &mut (Option<_>, _)| position.is_none_or(|it| node.shard.is_batch_committed(it));
        for (_, keys) in self.published.extract_if(.., is_confirmed).collect::<Vec<_>>() {
            has_work = true;
            node.store.0.retain(|key, _| !keys.contains(key));
            for (group, keys) in by_group(keys, node.replica.is_divided()) {
                self.send(group, DelayedCopyQuery::Remove(keys), Then::Nothing, node);
            }
        }
        if node.now.at >= self.wake_at {
            (self.wake_at, has_work) = (node.now.at + STEP_MS, true);
            for group in node.replica.groups().iter() {
                if !self.awaits(group, |then| !matches!(then, Then::Nothing | Then::PassFence | Then::Publish(_))) {
                    self.send(group, DelayedCopyQuery::Chores, Then::DoChores, node);
                }
            }
            self.take_answers(node);
            self.publish_due(node);
            self.take_answers(node);
        }
        has_work
    }

    /// Returns true if there were any answers.
    fn take_answers(&mut self, node: &mut Node<'_, impl Effects>) -> bool {
        let mut had_any = false;
        while let answers =
            Vec::from_iter(self.answers.iter_mut().filter_map(|(n, it)| Some((*n, it.try_recv().ok()??))))
            && !answers.is_empty()
        {
            had_any = true;
            for (number, answer) in answers {
                self.answers.remove(&number);
                if let Some((group, then)) = self.waiting.remove(&number) {
                    self.answered(group, then, answer, node);
                }
            }
        }
        had_any
    }

    fn awaits(&self, group: SessionGroup, is_it: impl Fn(&Then) -> bool) -> bool {
        self.waiting.values().any(|(of, then)| *of == group && is_it(then))
    }

    fn answered(
        &mut self,
        group: SessionGroup,
        then: Then,
        answer: DelayedCopyAnswer,
        node: &mut Node<'_, impl Effects>,
    ) {
        let tasks = self.groups.entry(group).or_default();
        match (then, answer) {
            (Then::DoChores, DelayedCopyAnswer::Chores(chores)) => self.do_chores(group, chores, node),
            (Then::Restore, DelayedCopyAnswer::Keys(keys)) => {
                let absent = node.store.absent(keys);
                if !absent.is_empty() {
                    self.send(group, DelayedCopyQuery::Barrier, Then::Load(absent), node);
                }
            }
            (Then::Copy, DelayedCopyAnswer::Keys(keys)) => {
                tasks.has_uncopied = false;
                let lacking: Vec<_> =
                    keys.into_iter().filter_map(|key| Some((key, node.store.0.get(&key)?.0.clone()))).collect();
                if !lacking.is_empty() {
                    self.send(group, DelayedCopyQuery::Keep(lacking), Then::Nothing, node);
                }
            }
            (Then::Load(keys), DelayedCopyAnswer::Applied) => {
                self.send(group, DelayedCopyQuery::Load(keys), Then::Store, node)
            }
            (Then::Store, DelayedCopyAnswer::Loaded(messages, rest)) => {
                messages.into_iter().for_each(|(key, message)| node.store.insert(key, message, node.now.at));
                if !rest.is_empty() {
                    self.send(group, DelayedCopyQuery::Load(rest), Then::Store, node);
                }
            }
            (Then::Restore | Then::Load(_) | Then::Store, _) => tasks.is_restored = false,
            (Then::PassFence, _) => (tasks.barrier_since, tasks.fence_passed_at) = (None, Some(node.now.at)),
            (Then::Publish(keys), DelayedCopyAnswer::Keys(inherited)) => self.publish(keys, &inherited, node),
            (Then::Publish(keys), _) => self.publish(keys, &[], node),
            (Then::Nothing | Then::DoChores | Then::Copy, _) => {}
        }
    }

    fn do_chores(&mut self, group: SessionGroup, chores: DelayedSyncTasks, node: &mut Node<'_, impl Effects>) {
        let DelayedSyncTasks { wants_all, overdue, orphans } = chores;
        let tasks = self.groups.entry(group).or_default();
        tasks.has_uncopied |= wants_all;
        let has_uncopied = tasks.has_uncopied;
        // A power cut may have taken inherited messages from the store.
        if !std::mem::replace(&mut tasks.is_restored, true) {
            return self.send(group, DelayedCopyQuery::From(0), Then::Restore, node);
        }
        let stale = node.store.absent(overdue);
        if !stale.is_empty() {
            self.send(group, DelayedCopyQuery::Remove(stale), Then::Nothing, node);
        }
        if let Some((owner, old)) = orphans {
            let renew =
                |old: &Key| key(Epoch(due_time(*old).0.max(node.now.unix)), stamp_in(group, node.fx.next_stamp()));
            let new: Vec<_> = old.iter().map(renew).collect();
            let inherit = DelayedCopyQuery::Inherit(owner, old.into_iter().zip(new.clone()).collect());
            self.send(group, inherit, Then::Load(new), node);
        }
        if has_uncopied {
            let own = node.store.0.keys().copied().filter(|key| group_of(*key, group.is_part()) == group).collect();
            self.send(group, DelayedCopyQuery::Unknown(own), Then::Copy, node);
        }
    }

    fn publish_due(&mut self, node: &mut Node<'_, impl Effects>) {
        let now = node.now;
        let is_published = |key: &Key| self.published.iter().any(|(_, keys)| keys.contains(key));
        let all = node
            .store
            .0
            .keys()
            .copied()
            .take_while(|key| due_time(*key).0 <= now.unix && now.at >= self.publishes_from);
        for (group, keys) in by_group(all.filter(|key| !is_published(key)), node.replica.is_divided()) {
            if self.awaits(group, |then| matches!(then, Then::Publish(_))) {
                continue;
            }
            let tasks = self.groups.entry(group).or_default();
            if now.unix - due_time(keys[0]).0 >= MARGIN_MS
                && tasks.fence_passed_at.is_none_or(|at| now.at - at >= MARGIN_MS)
            {
                let (is_new, since) = (tasks.barrier_since.is_none(), *tasks.barrier_since.get_or_insert(now.at));
                if is_new {
                    self.send(group, DelayedCopyQuery::Barrier, Then::PassFence, node);
                }
                if now.at - since < BARRIER_MS {
                    continue;
                }
            }
            self.send(group, DelayedCopyQuery::Inherited(keys.clone()), Then::Publish(keys), node);
        }
    }

    fn publish(&mut self, keys: Vec<Key>, inherited: &[Key], node: &mut Node<'_, impl Effects>) {
        let own = keys.iter().filter(|key| !inherited.contains(key));
        let messages: Vec<_> = own.filter_map(|key| Some(node.store.0.get(key)?.0.clone())).collect();
        if node.shard.log_has_capacity()
            && !messages.iter().any(|message| node.shard.is_refused_by_log(message, node.fx))
        {
            let position = node.shard.publish_all(&messages, &mut Vec::new(), node.fx);
            self.published.push((position, keys.into_iter().collect()));
        }
    }

    fn send(&mut self, group: SessionGroup, query: DelayedCopyQuery, then: Then, _: &mut Node<'_, impl Effects>) {
        self.number += 1;
        self.waiting.insert(self.number, (group, then));
        let (reply, answer) = oneshot::channel();
        self.answers.insert(self.number, answer);
        self.queries.push(ReplicaMessage::Copies(group, query, reply));
    }
}

fn by_group(keys: impl IntoIterator<Item = Key>, is_divided: bool) -> BTreeMap<SessionGroup, Vec<Key>> {
    let mut all: BTreeMap<_, Vec<Key>> = BTreeMap::new();
    keys.into_iter().for_each(|key| all.entry(group_of(key, is_divided)).or_default().push(key));
    all
}
