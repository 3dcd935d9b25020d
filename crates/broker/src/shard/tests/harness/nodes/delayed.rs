//! Publishes the delayed messages of a node, and inherits those of lost nodes. It asks the replica what `node/delayed/` asks, but its
//! store never loses a message, and its late messages wait for a quorum without a limit. `tests/it/quorum/delayed.rs` tests the rest.

use std::collections::BTreeMap;

use mqtt::{Epoch, Message};

use super::super::Machine;
use super::world::World;
use crate::delayed::{Key, due_time, key};
use crate::effects::NodeEffects;
use crate::replica::{DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks, INHERIT_MS};

/// Milliseconds between two looks at the Raft log.
const LOOK_MS: u64 = 250;
/// The numbers of queries whose answers matter, and of the others.
const AWAITED: u64 = 1;
const IGNORED: u64 = 0;

#[derive(Default)]
pub(super) struct Delayed {
    pub store: BTreeMap<Key, Message>,
    step: Step,
    look_at: u64,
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
    Logged(Vec<Key>, Option<u64>),
}

impl Delayed {
    /// The answers of the last replica will not come.
    pub fn begin_anew(&mut self) {
        self.step = Step::Idle;
    }

    /// Returns the next step, and its query.
    fn next(
        &mut self,
        answer: Option<DelayedCopyAnswer>,
        m: &mut Machine,
        now: u64,
    ) -> (Step, Option<DelayedCopyQuery>) {
        let unix = m.driver.epoch;
        match (std::mem::take(&mut self.step), answer) {
            (Step::Idle, _) => {
                let keys: Vec<Key> = self.store.keys().copied().take_while(|key| due_time(*key).0 <= unix).collect();
                match keys.first().map(|first| unix - due_time(*first).0 >= INHERIT_MS / 2) {
                    Some(true) => (Step::Barrier(keys), Some(DelayedCopyQuery::Barrier)),
                    Some(false) => (Step::Inherited(keys.clone()), Some(DelayedCopyQuery::Inherited(keys))),
                    None if now >= self.look_at => {
                        self.look_at = now + LOOK_MS;
                        (Step::Chores, Some(DelayedCopyQuery::Chores))
                    }
                    None => (Step::Idle, None),
                }
            }
            (Step::Logged(keys, batch), _) if batch.is_none_or(|batch| m.shard.is_batch_committed(batch)) => {
                self.store.retain(|key, _| !keys.contains(key));
                (Step::Idle, Some(DelayedCopyQuery::Remove(keys)))
            }
            (step, None) => (step, None),
            (Step::Chores, Some(DelayedCopyAnswer::Chores(DelayedSyncTasks { orphans: Some((owner, old)), .. }))) => {
                let new: Vec<Key> =
                    old.iter().map(|old| key(Epoch(due_time(*old).0.max(unix)), m.driver.next_stamp())).collect();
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
        let answers = host.replica.iter_mut().flat_map(|replica| replica.take_copy_answers());
        let answer = answers.filter(|(number, _)| *number == AWAITED).map(|(_, answer)| answer).next();
        let (has_answer, clock) = (answer.is_some(), host.clock(now));
        let (step, query) = host.delayed.next(answer, &mut self.harness.machines[first], now);
        let number = if matches!(step, Step::Idle) { IGNORED } else { AWAITED };
        host.delayed.step = step;
        query.map(|query| host.replica_mut().query_copies(number, query, clock)).is_some() || has_answer
    }
}
