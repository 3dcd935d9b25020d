//! The latest connects, disconnects and refusals of each client id, for operators who ask why a client is gone.
//!
//! A client id has one home shard, so each shard remembers its own. A keyed hash stands for the id: it chooses one of many short
//! lists, and marks the events there. A full list forgets its oldest event.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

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
    events: VecDeque<PackedEvent>,
    /// The addresses of the events that have no IPv4 address, in their order.
    ipv6: VecDeque<Ipv6Addr>,
}

/// A [`PastEvent`] in less than half of its bytes.
#[derive(Clone, Copy)]
struct PackedEvent {
    /// The low bytes of the time, which last for 8,900 years.
    at: [u8; 6],
    what: What,
    ipv4: Option<Ipv4Addr>,
}

impl History {
    pub fn new(shards: usize) -> History {
        let lists = OF_NODE_MAX.div_ceil(OF_LIST_MAX * shards.max(1));
        History { hasher: RandomState::new(), lists: vec![List::default(); lists] }
    }

    pub fn note(&mut self, client: &str, event: PastEvent) {
        let (list, mark) = self.locate(client);
        let List { marks, events, ipv6 } = &mut self.lists[list];
        // A client that connects again and again pushes out only its own events.
        let forgotten = if marks.iter().filter(|other| **other == mark).count() == OF_CLIENT_MAX {
            marks.iter().position(|other| *other == mark)
        } else {
            (marks.len() == OF_LIST_MAX).then_some(0)
        };
        if let Some(at) = forgotten {
            marks.remove(at);
            if events.remove(at).is_some_and(|event| event.ipv4.is_none()) {
                ipv6.remove(events.range(..at).filter(|earlier| earlier.ipv4.is_none()).count());
            }
        }
        marks.reserve_exact(OF_LIST_MAX - marks.len());
        events.reserve_exact(OF_LIST_MAX - events.len());
        marks.push_back(mark);
        let [_, _, at @ ..] = event.at.to_be_bytes();
        let ipv4 = match event.address {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(address) => {
                ipv6.push_back(address);
                None
            }
        };
        events.push_back(PackedEvent { at, what: event.what, ipv4 });
    }

    /// Returns the events of a client id, the oldest first.
    pub fn of(&self, client: &str) -> Vec<PastEvent> {
        let (list, mark) = self.locate(client);
        let List { marks, events, ipv6 } = &self.lists[list];
        let mut ipv6 = ipv6.iter().copied().map(IpAddr::V6);
        let events = events.iter().map_while(|&PackedEvent { at, what, ipv4 }| {
            let at = at.into_iter().fold(0, |time, byte| time << 8 | u64::from(byte));
            Some(PastEvent { at, what, address: ipv4.map(IpAddr::V4).or_else(|| ipv6.next())? })
        });
        marks.iter().zip(events).filter(|(other, _)| **other == mark).map(|(_, event)| event).collect()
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
        let address = if at.is_multiple_of(3) { [at as u16; 8].into() } else { [at as u8; 4].into() };
        PastEvent { at: 1_800_000_000_000 + at, what: What::Disconnected(Cause::KeepAlive), address }
    }

    #[test]
    fn each_client_id_has_its_latest_events() {
        let mut history = History::new(OF_NODE_MAX);
        history.note("b", event(0));
        (0..500).for_each(|at| history.note("a", event(at)));
        assert_eq!(history.of("a"), (480..500).map(event).collect::<Vec<_>>());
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
