//! Publishes the delayed messages of a node, and inherits those of lost nodes. It asks the replica what `node/delayed/` asks, but its
//! store never loses a message, and its late messages wait for a quorum without a limit. `tests/it/quorum/delayed.rs` tests the rest.

use std::collections::BTreeMap;

use mqtt::{Epoch, Message};

use super::super::Machine;
use super::world::World;
use crate::delayed::{Key, due_time, group_of, key, stamp_in};
use crate::effects::NodeEffects;
use crate::replica::{DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks, INHERIT_MS, LogPosition, SessionGroup};

/// Milliseconds between two looks at the Raft log.
const LOOK_MS: u64 = 250;
/// The number of queries whose answers do not matter. The others have the index of their session group.
const IGNORED: u64 = u64::MAX;

#[derive(Default)]
pub(super) struct Delayed {
    pub store: BTreeMap<Key, Message>,
    /// The step of each session group, and the time of its next look.
    steps: BTreeMap<SessionGroup, (Step, u64)>,
}

/// The answer that it waits for.
#[derive(Default)]
enum Step {
    #[default]
    Idle,
    Chores,
    /// The messages of a lost node get these keys.
    Inherit(Vec<Key>),
    Load,
    /// These messages are late, so another node may have inherited them.
    Barrier(Vec<Key>),
    Inherited(Vec<Key>),
    /// These messages are published, and this batch brings them to the Raft log.
    Logged(Vec<Key>, Option<LogPosition>),
}

impl Delayed {
    /// The answers of the last replica will not come.
    pub fn begin_anew(&mut self) {
        self.steps.clear();
    }

    /// Returns the next step, and its query.
    fn next(
        &mut self,
        group: SessionGroup,
        answer: Option<DelayedCopyAnswer>,
        m: &mut Machine,
        now: u64,
    ) -> (Step, Option<DelayedCopyQuery>) {
        let unix = m.driver.epoch;
        let (step, look_at) = self.steps.entry(group).or_default();
        match (std::mem::take(step), answer) {
            (Step::Idle, _) => {
                let due = self.store.keys().copied().take_while(|key| due_time(*key).0 <= unix);
                let keys: Vec<Key> = due.filter(|key| group_of(*key, group.is_part()) == group).collect();
                match keys.first().map(|first| unix - due_time(*first).0 >= INHERIT_MS / 2) {
                    Some(true) => (Step::Barrier(keys), Some(DelayedCopyQuery::Barrier)),
                    Some(false) => (Step::Inherited(keys.clone()), Some(DelayedCopyQuery::Inherited(keys))),
                    None if now >= *look_at => {
                        *look_at = now + LOOK_MS;
                        (Step::Chores, Some(DelayedCopyQuery::Chores))
                    }
                    None => (Step::Idle, None),
                }
            }
            (Step::Logged(keys, batch), _) if batch.is_none_or(|batch| m.shard.is_batch_committed(batch)) => {
                self.store.retain(|key, _| !keys.contains(key));
                (Step::Idle, Some(DelayedCopyQuery::Remove(keys)))
            }
            (Step::Logged(_, Some(batch)), _) if m.shard.is_batch_lost(batch) => (Step::Idle, None),
            (step, None) => (step, None),
            (Step::Chores, Some(DelayedCopyAnswer::Chores(DelayedSyncTasks { orphans: Some((owner, old)), .. }))) => {
                let new: Vec<Key> = old
                    .iter()
                    .map(|old| key(Epoch(due_time(*old).0.max(unix)), stamp_in(group, m.driver.next_stamp())))
                    .collect();
                (Step::Inherit(new.clone()), Some(DelayedCopyQuery::Inherit(owner, old.into_iter().zip(new).collect())))
            }
            (Step::Inherit(keys), Some(DelayedCopyAnswer::Applied)) => (Step::Load, Some(DelayedCopyQuery::Load(keys))),
            (Step::Load, Some(DelayedCopyAnswer::Loaded(messages, rest))) => {
                self.store.extend(messages);
                if rest.is_empty() { (Step::Idle, None) } else { (Step::Load, Some(DelayedCopyQuery::Load(rest))) }
            }
            (Step::Barrier(keys), Some(_)) => (Step::Inherited(keys.clone()), Some(DelayedCopyQuery::Inherited(keys))),
            (Step::Inherited(keys), Some(answer)) => {
                let inherited = if let DelayedCopyAnswer::Keys(keys) = answer { keys } else { Vec::new() };
                let own = keys.iter().filter(|key| !inherited.contains(key));
                let messages: Vec<Message> = own.map(|key| self.store[key].clone()).collect();
                (Step::Logged(keys, m.shard.publish_all(&messages, &mut Vec::new(), &mut m.driver)), None)
            }
            (_, Some(_)) => (Step::Idle, None),
        }
    }
}

impl World {
    /// Returns whether it has done anything.
    pub fn turn_delayed(&mut self, node: usize) -> bool {
        let (now, first, host) = (self.harness.now, self.harness.machines_of(node).start, &mut self.hosts[node]);
        let Some(groups) = host.replica.as_ref().map(|replicas| replicas.groups()) else { return false };
        let mut answers: BTreeMap<_, _> = host.replica.iter_mut().flat_map(|all| all.take_copy_answers()).collect();
        let (mut has_worked, clock) = (false, host.clock(now));
        for group in groups.iter() {
            let answer = answers.remove(&(group.index() as u64));
            has_worked |= answer.is_some();
            let (step, query) = host.delayed.next(group, answer, &mut self.harness.machines[first], now);
            let number = if matches!(step, Step::Idle) { IGNORED } else { group.index() as u64 };
            host.delayed.steps.entry(group).or_default().0 = step;
            has_worked |= query.map(|query| host.replica_mut().query_copies(group, number, query, clock)).is_some();
        }
        has_worked
    }
}
