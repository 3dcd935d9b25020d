//! The latest connects, disconnects and refusals of each client id, for operators who ask why a client is gone.
//!
//! A client id has one home shard, so each shard remembers its own. A keyed hash stands for the id: it chooses one of many short
//! lists, and marks the events there. A full list forgets its oldest event.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;

use broker::Cause;
use mqtt::Reason;

/// Events of one client id that are remembered.
const OF_CLIENT_MAX: usize = 20;
/// Events of one list, and those that all shards of a node together remember.
const OF_LIST_MAX: usize = 64;
const OF_NODE_MAX: usize = 10_000;

/// An event of a client id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PastEvent {
    /// Milliseconds since 1970.
    pub at: u64,
    pub what: What,
    pub address: IpAddr,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What {
    Connected,
    Disconnected(Cause),
    Refused(Reason),
}

/// The events of a shard.
pub struct History {
    hasher: RandomState,
    lists: Vec<List>,
}

/// Events, the oldest first. Their marks lie apart, so that a search reads little memory.
#[derive(Clone, Default)]
struct List {
    marks: VecDeque<u32>,
    events: VecDeque<PastEvent>,
}

impl History {
    pub fn new(shards: usize) -> History {
        let lists = OF_NODE_MAX.div_ceil(OF_LIST_MAX * shards.max(1));
        History { hasher: RandomState::new(), lists: vec![List::default(); lists] }
    }

    pub fn note(&mut self, client: &str, event: PastEvent) {
        let (list, mark) = self.locate(client);
        let List { marks, events } = &mut self.lists[list];
        // A client that connects again and again pushes out only its own events.
        let forgotten = if marks.iter().filter(|other| **other == mark).count() == OF_CLIENT_MAX {
            marks.iter().position(|other| *other == mark)
        } else {
            (marks.len() == OF_LIST_MAX).then_some(0)
        };
        if let Some(at) = forgotten {
            marks.remove(at);
            events.remove(at);
        }
        marks.reserve_exact(OF_LIST_MAX - marks.len());
        events.reserve_exact(OF_LIST_MAX - events.len());
        marks.push_back(mark);
        events.push_back(event);
    }

    /// Returns the events of a client id, the oldest first.
    pub fn of(&self, client: &str) -> Vec<PastEvent> {
        let (list, mark) = self.locate(client);
        let List { marks, events } = &self.lists[list];
        marks.iter().zip(events).filter(|(other, _)| **other == mark).map(|(_, event)| *event).collect()
    }

    /// Returns the list and the mark of a client id. One look-up in 60 million finds an event of another client.
    fn locate(&self, client: &str) -> (usize, u32) {
        let hash = self.hasher.hash_one(client);
        ((hash >> 32) as usize % self.lists.len(), hash as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(at: u64) -> PastEvent {
        PastEvent { at, what: What::Disconnected(Cause::KeepAlive), address: [127, 0, 0, 1].into() }
    }

    #[test]
    fn each_client_id_has_its_latest_events() {
        let mut history = History::new(OF_NODE_MAX);
        history.note("b", event(0));
        (0..500).for_each(|at| history.note("a", event(at)));
        let times: Vec<u64> = history.of("a").iter().map(|event| event.at).collect();
        assert_eq!(times, (480..500).collect::<Vec<_>>());
        assert_eq!((history.of("b"), history.of("c")), (vec![event(0)], vec![]));
    }

    #[test]
    fn the_oldest_events_are_forgotten() {
        let mut history = History::new(4);
        history.note("early", event(0));
        for number in 0..20_000 {
            history.note(&format!("{number}"), event(number));
            history.note("busy", event(number));
        }
        assert!(history.of("early").is_empty() && history.of("busy").len() == OF_CLIENT_MAX);
        assert_eq!(history.lists.iter().map(|list| list.events.len()).sum::<usize>(), 2_560);
        assert!((19_600..20_000).all(|number| history.of(&format!("{number}")) == [event(number)]));
    }
}
