//! The workers that have room for a job, by queue and load (decisions/streams.md#declared-queues). Workers and queues are the slots of their sessions.
//!
//! A change only marks its worker. The owner inserts the marked ones again before it chooses, so a choice depends on the state alone.

use std::collections::{BTreeMap, BTreeSet};

use model::routing::subscription::Target;

#[derive(Default)]
pub struct Roster {
    /// The load of each connected worker, and the queues for which it has room.
    workers: BTreeMap<u32, (u64, Vec<u32>)>,
    /// The same by queue, load and worker.
    free: BTreeMap<(u32, u64, u32), Target>,
    changed: BTreeSet<u32>,
}

impl Roster {
    /// Marks a session that may have become a worker.
    pub fn enlist(&mut self, slot: u32) {
        self.changed.insert(slot);
    }

    /// Marks a session that has changed, if it is a worker.
    #[inline]
    pub fn touch(&mut self, slot: u32) {
        if !self.workers.is_empty() && self.workers.contains_key(&slot) {
            self.enlist(slot);
        }
    }

    /// Removes a marked session, and returns it.
    pub fn take_changed(&mut self) -> Option<u32> {
        let slot = self.changed.pop_first()?;
        let (load, queues) = self.workers.remove(&slot).unwrap_or_default();
        queues.into_iter().for_each(|queue| _ = self.free.remove(&(queue, load, slot)));
        Some(slot)
    }

    /// Adds a worker with its queues. Each has the worker's subscription, if that has room.
    pub fn insert(&mut self, slot: u32, load: u64, queues: &[(u32, Option<Target>)]) {
        let free = || queues.iter().filter_map(|(queue, worker)| Some((*queue, (*worker)?)));
        self.free.extend(free().map(|(queue, worker)| ((queue, load, slot), worker)));
        self.workers.extend((!queues.is_empty()).then(|| (slot, (load, free().map(|(queue, _)| queue).collect()))));
    }

    /// The workers with room, by ascending load. The least loaded take turns, and begin at the slot `first`.
    pub fn free(&self, queue: u32, first: u32) -> impl Iterator<Item = Target> {
        let (begin, end) = ((queue, 0, 0), (queue, u64::MAX, u32::MAX));
        let least = self.free.range(begin..=end).next().map_or(0, |((_, load, _), _)| *load);
        let (turn, more) = ((queue, least, first), (queue, least + 1, 0));
        let all = self.free.range(turn..more).chain(self.free.range(begin..turn)).chain(self.free.range(more..=end));
        all.map(|(_, worker)| *worker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_loaded_come_first_and_take_turns() {
        let mut roster = Roster::default();
        for (slot, load) in [(1, 2), (2, 1), (3, 1), (4, 1)] {
            roster.insert(slot, load, &[(7, Some(Target::new(slot, 1))), (8, None)]);
        }
        let order = |roster: &Roster, queue, first| Vec::from_iter(roster.free(queue, first).map(Target::session));
        assert_eq!([order(&roster, 7, 0), order(&roster, 7, 4)], [[2, 3, 4, 1], [4, 2, 3, 1]]);
        assert!(order(&roster, 6, 0).is_empty() && order(&roster, 8, 0).is_empty());
        [3, 9].into_iter().for_each(|slot| roster.touch(slot));
        assert_eq!([roster.take_changed(), roster.take_changed()], [Some(3), None]);
        assert_eq!(order(&roster, 7, 3), [4, 2, 1]);
    }
}
