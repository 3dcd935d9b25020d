//! Writes registrations to the store, and reads them back. A device learns of a change only when the change is on disk.

use std::collections::{BTreeMap, VecDeque};

use mqtt::Now;

use super::snapshot::Snapshot;
use super::store::{Query, Record, Store, address_hash, record_key, stable_hash};
use crate::datagram::{Effects, Peer};
use crate::session::SessionId;

const POLL_MS: u64 = 1;
/// Maximum number of datagrams that wait for one write. Further replies are dropped, and the device repeats its messages.
const HELD_MAX: usize = 256;

/// The store, and the datagrams that wait for it.
#[derive(Default)]
pub struct Storage {
    pub store: Option<Box<dyn Store>>,
    /// The restored devices that have not contacted this node yet.
    pub unheard: BTreeMap<SessionId, RecordVersion>,
    /// The change to the registration of the device whose input is being handled.
    pub change: Option<PendingWrite>,
    /// The unfinished writes, oldest first. `first` is the sequence number of the oldest.
    writes: VecDeque<(SessionId, WithheldDatagrams)>,
    first: u64,
    /// The sequence number of each device's latest write, while that write is unfinished.
    latest: BTreeMap<SessionId, u64>,
    poll_at: Now,
}

type WithheldDatagrams = Vec<(Peer, Box<[u8]>)>;

/// A write that begins after the current input is handled, and the datagrams that wait for the write.
#[derive(Default)]
pub struct PendingWrite {
    pub is_removal: bool,
    pub held: WithheldDatagrams,
}

/// The version of a record that a device was restored from.
#[derive(Clone, Copy, PartialEq)]
pub struct RecordVersion {
    pub home: u64,
    body_hash: u64,
}

impl RecordVersion {
    pub fn from_record(record: &Record) -> RecordVersion {
        RecordVersion { home: record.home, body_hash: stable_hash(&record.body) }
    }
}

impl Storage {
    /// Returns the readable records that a query selects.
    pub fn find(&self, query: Query<'_>) -> impl Iterator<Item = (Record, Snapshot)> + use<> {
        let records = self.store.as_ref().map(|store| store.find(query)).unwrap_or_default();
        records.into_iter().filter_map(|record| Snapshot::decode(&record.body).map(|body| (record, body)))
    }

    pub fn find_by_name(&self, name: &str) -> Option<(Record, Snapshot)> {
        self.find(Query::Key(&record_key(name))).next()
    }

    /// Returns the stored device without DTLS that most recently had the address of a peer.
    pub fn find_by_address(&self, peer: &Peer) -> Option<(Record, Snapshot)> {
        let all = self.find(Query::Address(address_hash(peer.address())));
        all.filter(|(_, body)| body.peer.address() == peer.address()).max_by_key(|(record, _)| record.written)
    }

    /// Schedules a write of the current device after its input is handled. From now on its datagrams wait for that write.
    pub fn schedule_write(&mut self) {
        if self.store.is_some() {
            self.change.get_or_insert_default();
        }
    }

    /// Schedules the removal of the current device's record. From now on its datagrams wait for that removal.
    pub fn schedule_removal(&mut self) {
        if self.store.is_some() {
            self.change.get_or_insert_default().is_removal = true;
        }
    }

    /// Schedules the removal of an expired device's record, unless the device last contacted another node or process.
    pub fn remove_expired_record(&mut self, session: SessionId, name: &str) {
        let home = self.store.as_ref().map(|store| store.home());
        if !self.unheard.contains_key(&session)
            && self.find_by_name(name).is_some_and(|(record, _)| Some(record.home) == home)
        {
            self.schedule_removal();
        }
    }

    /// Records the first message from a restored device, which makes this node responsible for it (its home node).
    pub fn record_first_contact(&mut self, session: SessionId) {
        let home = self.store.as_ref().map(|store| store.home());
        if self.unheard.remove(&session).is_some_and(|source| Some(source.home) != home) {
            self.schedule_write();
        }
    }

    pub fn is_busy(&self) -> bool {
        self.store.as_ref().is_some_and(|store| store.is_busy())
    }

    pub fn is_writing(&self, session: SessionId) -> bool {
        self.latest.contains_key(&session)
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

    /// Begins a write to the store. The datagrams in `held` are sent when the write has finished.
    pub fn write(&mut self, session: SessionId, key: String, record: Option<Record>, held: WithheldDatagrams) {
        let Some(store) = &mut self.store else { return };
        if let Some((source, record)) = self.unheard.get_mut(&session).zip(record.as_ref()) {
            *source = RecordVersion::from_record(record);
        }
        self.latest.insert(session, self.first + self.writes.len() as u64);
        self.writes.push_back((session, held));
        store.write(key, record);
    }

    /// Forgets a session that has ended, so that its number can be reused.
    pub fn forget_session(&mut self, session: SessionId) {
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
