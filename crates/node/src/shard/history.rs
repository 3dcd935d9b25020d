//! The latest connects, disconnects and refusals of each client id, for operators who ask why a client is gone.
//!
//! A client id has one home shard, so each shard keeps the history of its own ids. Only a keyed hash of the id is stored.
//! The hash selects one of many short event lists, and marks the client's events in that list. A full list drops its oldest
//! event. The latest refusals are also kept with their ids, as an operator does not know who has tried.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use broker::ConnectionEndCause;
use mqtt::Reason;

/// Maximum number of events that are kept for one client id.
const OF_CLIENT_MAX: usize = 20;
/// Maximum number of events in one list. `OF_NODE_MAX` is the maximum for all shards of a node together.
const OF_LIST_MAX: usize = 64;
const OF_NODE_MAX: usize = 10_000;
/// The number of refused clients that a shard keeps with their ids, and the bytes of each id.
const REFUSED_MAX: usize = 10;
const ID_BYTES_MAX: usize = 256;

/// A past connect, disconnect or refusal of a client id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PastEvent {
    /// Milliseconds since 1970.
    pub at: u64,
    pub what: PastEventKind,
    pub address: IpAddr,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PastEventKind {
    Connected,
    Disconnected(ConnectionEndCause),
    Refused(Reason),
    RefusedForTenant(auth::TenantFault),
}

/// The recent connection events of a shard's clients.
pub struct ConnectionHistory {
    hasher: RandomState,
    lists: Vec<EventBucket>,
    /// The latest refusal of each of some clients, the oldest first.
    pub refused: Vec<(String, PastEvent)>,
}

/// Events, oldest first. Their client hashes (`marks`) are stored separately, so that a search reads little memory.
#[derive(Clone, Default)]
struct EventBucket {
    marks: VecDeque<u32>,
    events: VecDeque<PackedEvent>,
    /// The IPv6 addresses of the events that have no IPv4 address, in event order.
    ipv6: VecDeque<Ipv6Addr>,
}

/// A [`PastEvent`] packed into less than half of its size.
#[derive(Clone, Copy)]
struct PackedEvent {
    /// The low six bytes of the time in milliseconds, which are enough for 8,900 years.
    at: [u8; 6],
    what: PastEventKind,
    ipv4: Option<Ipv4Addr>,
}

impl ConnectionHistory {
    pub fn new(shards: usize) -> ConnectionHistory {
        let lists = OF_NODE_MAX.div_ceil(OF_LIST_MAX * shards.max(1));
        ConnectionHistory {
            hasher: RandomState::new(),
            lists: vec![EventBucket::default(); lists],
            refused: Vec::new(),
        }
    }

    pub fn record_event(&mut self, client: &str, event: PastEvent) {
        if matches!(event.what, PastEventKind::Refused(_) | PastEventKind::RefusedForTenant(_)) {
            let id = &client[..client.floor_char_boundary(ID_BYTES_MAX)];
            self.refused.retain(|(other, _)| other != id);
            self.refused.drain(..self.refused.len().saturating_sub(REFUSED_MAX - 1));
            self.refused.push((id.to_owned(), event));
        }
        let (list, mark) = self.locate(client);
        let EventBucket { marks, events, ipv6 } = &mut self.lists[list];
        // A client that reconnects repeatedly evicts only its own events.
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
    pub fn events_of_client(&self, client: &str) -> Vec<PastEvent> {
        let (list, mark) = self.locate(client);
        let EventBucket { marks, events, ipv6 } = &self.lists[list];
        let mut ipv6 = ipv6.iter().copied().map(IpAddr::V6);
        let events = events.iter().map_while(|&PackedEvent { at, what, ipv4 }| {
            let at = at.into_iter().fold(0, |time, byte| time << 8 | u64::from(byte));
            Some(PastEvent { at, what, address: ipv4.map(IpAddr::V4).or_else(|| ipv6.next())? })
        });
        marks.iter().zip(events).filter(|(other, _)| **other == mark).map(|(_, event)| event).collect()
    }

    /// Returns the list index and the hash tag of a client id. Hashes collide in one of 60 million lookups.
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
        PastEvent {
            at: 1_800_000_000_000 + at,
            what: PastEventKind::Disconnected(ConnectionEndCause::KeepAlive),
            address,
        }
    }

    #[test]
    fn each_client_id_has_its_latest_events() {
        let mut history = ConnectionHistory::new(OF_NODE_MAX);
        history.record_event("b", event(0));
        (0..500).for_each(|at| history.record_event("a", event(at)));
        assert_eq!(history.events_of_client("a"), (480..500).map(event).collect::<Vec<_>>());
        assert_eq!((history.events_of_client("b"), history.events_of_client("c")), (vec![event(0)], vec![]));
    }

    #[test]
    fn the_oldest_events_are_forgotten() {
        let mut history = ConnectionHistory::new(4);
        history.record_event("early", event(0));
        for number in 0..20_000 {
            history.record_event(&format!("{number}"), event(number));
            history.record_event("busy", event(number));
        }
        assert!(
            history.events_of_client("early").is_empty() && history.events_of_client("busy").len() == OF_CLIENT_MAX
        );
        assert_eq!(history.lists.iter().map(|list| list.events.len()).sum::<usize>(), 2_560);
        assert!((19_600..20_000).all(|number| history.events_of_client(&format!("{number}")) == [event(number)]));
    }
}
