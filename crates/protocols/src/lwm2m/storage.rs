//! The registrations on their way to the store and back. A device learns of a change only when that is on the disk.

use std::collections::{BTreeMap, VecDeque};

use mqtt::Now;

use super::snapshot::Snapshot;
use super::store::{Query, Record, Store, address_hash, key_of, stable_hash};
use crate::datagram::{Effects, Peer};
use crate::session::SessionId;

const POLL_MS: u64 = 1;
/// Datagrams that wait for one write. The device repeats the messages whose replies are dropped.
const HELD_MAX: usize = 256;

/// The store, and the datagrams that wait for it.
#[derive(Default)]
pub struct Storage {
    pub store: Option<Box<dyn Store>>,
    /// The restored devices that this node has not heard yet.
    pub unheard: BTreeMap<SessionId, Source>,
    /// The change of the present turn.
    pub change: Option<Change>,
    /// The writes that have not ended, and the number of the first one.
    writes: VecDeque<(SessionId, Held)>,
    first: u64,
    /// The number of the last write of each device, while that has not ended.
    latest: BTreeMap<SessionId, u64>,
    poll_at: Now,
}

type Held = Vec<(Peer, Box<[u8]>)>;

/// A write that begins at the end of the turn, and the datagrams that wait for it.
#[derive(Default)]
pub struct Change {
    pub is_removal: bool,
    pub held: Held,
}

/// The version of a record that a device was restored from.
#[derive(Clone, Copy, PartialEq)]
pub struct Source {
    pub home: u64,
    body_hash: u64,
}

impl Source {
    pub fn of(record: &Record) -> Source {
        Source { home: record.home, body_hash: stable_hash(&record.body) }
    }
}

impl Storage {
    /// Returns the readable records that a query selects.
    pub fn find(&self, query: Query<'_>) -> impl Iterator<Item = (Record, Snapshot)> + use<> {
        let records = self.store.as_ref().map(|store| store.find(query)).unwrap_or_default();
        records.into_iter().filter_map(|record| Snapshot::decode(&record.body).map(|body| (record, body)))
    }

    pub fn named(&self, name: &str) -> Option<(Record, Snapshot)> {
        self.find(Query::Key(&key_of(name))).next()
    }

    /// Returns the device without DTLS that has last had the address of a peer.
    pub fn at(&self, peer: &Peer) -> Option<(Record, Snapshot)> {
        let all = self.find(Query::Address(address_hash(peer.address())));
        all.filter(|(_, body)| body.peer.address() == peer.address()).max_by_key(|(record, _)| record.written)
    }

    /// Has the device of this turn written at its end. Its datagrams wait from now on.
    pub fn note_change(&mut self) {
        if self.store.is_some() {
            self.change.get_or_insert_default();
        }
    }

    /// The same, but its record is removed.
    pub fn note_removal(&mut self) {
        if self.store.is_some() {
            self.change.get_or_insert_default().is_removal = true;
        }
    }

    /// Has the record of an expired device removed, unless another node or an earlier run may have renewed it.
    pub fn note_expiry(&mut self, session: SessionId, name: &str) {
        let home = self.store.as_ref().map(|store| store.home());
        if !self.unheard.contains_key(&session)
            && self.named(name).is_some_and(|(record, _)| Some(record.home) == home)
        {
            self.note_removal();
        }
    }

    /// Notes the first contact of a restored device, which makes this node its home.
    pub fn note_contact(&mut self, session: SessionId) {
        let home = self.store.as_ref().map(|store| store.home());
        if self.unheard.remove(&session).is_some_and(|source| Some(source.home) != home) {
            self.note_change();
        }
    }

    pub fn is_busy(&self) -> bool {
        self.store.as_ref().is_some_and(|store| store.is_busy())
    }

    /// Sends a datagram, or keeps it until the writes of its device have ended.
    pub fn send(&mut self, session: SessionId, to: &Peer, datagram: &[u8], fx: &mut dyn Effects) {
        let held = match (&mut self.change, self.latest.get(&session)) {
            (Some(change), _) => &mut change.held,
            (None, Some(number)) => &mut self.writes[(number - self.first) as usize].1,
            (None, None) => return fx.send(to, datagram),
        };
        if held.len() < HELD_MAX {
            held.push((*to, datagram.into()));
        }
    }

    /// Begins a write, after which the datagrams are sent.
    pub fn write(&mut self, session: SessionId, key: String, record: Option<Record>, held: Held) {
        let Some(store) = &mut self.store else { return };
        if let Some((source, record)) = self.unheard.get_mut(&session).zip(record.as_ref()) {
            *source = Source::of(record);
        }
        self.latest.insert(session, self.first + self.writes.len() as u64);
        self.writes.push_back((session, held));
        store.write(key, record);
    }

    /// Frees the number of a session that has ended.
    pub fn release(&mut self, session: SessionId) {
        self.latest.remove(&session);
        self.unheard.remove(&session);
    }

    /// Sends the datagrams whose writes have ended.
    pub fn poll(&mut self, now: Now, fx: &mut dyn Effects) {
        self.poll_at = now.plus(POLL_MS);
        while self.store.as_mut().is_some_and(|store| store.poll_written())
            && let Some((session, held)) = self.writes.pop_front()
        {
            if self.latest.get(&session) == Some(&self.first) {
                self.latest.remove(&session);
            }
            self.first += 1;
            held.iter().for_each(|(to, datagram)| fx.send(to, datagram));
        }
    }

    pub fn wake_at(&self) -> Option<Now> {
        (!self.writes.is_empty()).then_some(self.poll_at)
    }
}
