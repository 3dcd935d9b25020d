//! The replicated map of LwM2M registrations, in memory and on disk (ADR 0071). Only the control thread writes it. The node reads the
//! head of a record, and the gateway its body.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use broker::retained::Removed;
use cluster::replica::{Buckets, Origin, Stamp};
use cluster::{Records, VisitRecords};
use parking_lot::RwLock;
use platform::disk::{Change, Disk, Write};
use store::{Durability, Space, Store, StoreError};

const FORMAT: u8 = 1;
/// A record counts as its key, its value, and these bytes for the maps.
const RECORD_BYTES: usize = 128;
/// The record of a cluster that has begun with release 0.4 or later. All nodes give it the same stamp.
const NEW_INSTALLATION: &str = "!new";
const NEW_INSTALLATION_STAMP: Stamp = Stamp { time: 1, node: 0 };

/// The start of a key, which finds its record.
type KeyStart = [u8; 8];

/// The value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// Milliseconds since 1970.
    pub expires_at: u64,
    /// A hash of the name of the node that has last heard the device.
    pub home: u64,
    /// A hash of the device's address, or 0.
    pub address: u32,
    pub body: &'a [u8],
}

impl<'a> Entry<'a> {
    /// A record that says something by its key alone, and never expires.
    pub const MARK: Entry<'static> = Entry { expires_at: u64::MAX, home: 0, address: 0, body: &[] };

    pub fn encode(&self) -> Vec<u8> {
        let Entry { expires_at, home, address, body } = *self;
        [&[FORMAT][..], &expires_at.to_be_bytes(), &home.to_be_bytes(), &address.to_be_bytes(), body].concat()
    }

    fn decode(value: &'a [u8]) -> Option<Entry<'a>> {
        let (expires_at, rest) = value.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        let (home, rest) = rest.split_first_chunk()?;
        let (address, body) = rest.split_first_chunk()?;
        Some(Entry {
            expires_at: u64::from_be_bytes(*expires_at),
            home: u64::from_be_bytes(*home),
            address: u32::from_be_bytes(*address),
            body,
        })
    }
}

/// The records, for readers on any thread.
#[derive(Default)]
pub struct Registrations {
    /// A record without a value is a tombstone.
    records: BTreeMap<Box<[u8]>, Stamped>,
    by_address: BTreeSet<(u32, KeyStart)>,
    bytes: usize,
    is_awaited: bool,
}

type Stamped = (Stamp, Option<Box<[u8]>>);

impl Registrations {
    /// The records from this key on, with the times of their writes.
    pub fn from_key<'a>(&'a self, first: &[u8]) -> impl Iterator<Item = (&'a str, u64, Entry<'a>)> + use<'a> {
        self.records.range::<[u8], _>((Bound::Included(first), Bound::Unbounded)).filter_map(readable)
    }

    /// The records whose keys begin with these bytes.
    pub fn with_prefix<'a>(&'a self, prefix: &[u8]) -> impl Iterator<Item = (&'a str, u64, Entry<'a>)> {
        let later = self.records.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        later.take_while(move |(key, _)| key.starts_with(prefix)).filter_map(readable)
    }

    /// The records with this hash of an address.
    pub fn at(&self, address: u32) -> impl Iterator<Item = (&str, u64, Entry<'_>)> {
        let starts = self.by_address.range((address, [0; 8])..=(address, [u8::MAX; 8]));
        starts
            .flat_map(|(_, start)| self.with_prefix(start))
            .filter(move |(.., entry)| entry.address == address)
    }

    pub fn find(&self, key: &str) -> Option<(&str, u64, Entry<'_>)> {
        readable(self.records.get_key_value(key.as_bytes())?)
    }

    /// The memory of all records, without tombstones.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether the cluster has begun with release 0.4 or later; `None` while this node joins one and cannot tell yet.
    pub fn is_new_installation(&self) -> Option<bool> {
        let is_new = self.find(NEW_INSTALLATION).is_some();
        (is_new || !self.is_awaited).then_some(is_new)
    }

    /// Replaces or removes a record, and returns the stamp of the value that it had.
    fn replace(&mut self, key: &[u8], new: Option<Stamped>) -> Option<Stamp> {
        let bytes = |value: &[u8]| RECORD_BYTES + key.len() + value.len();
        let address = |value: &[u8]| {
            Some((Entry::decode(value)?.address, *key.first_chunk()?)).filter(|(address, _)| *address != 0)
        };
        let old = self.records.remove(key).and_then(|(stamp, value)| Some((stamp, value?)));
        if let Some((_, value)) = &old {
            self.bytes -= bytes(value);
            if let Some(address) = address(value) {
                self.by_address.remove(&address);
            }
        }
        if let Some((_, Some(value))) = &new {
            self.bytes += bytes(value);
            self.by_address.extend(address(value));
        }
        self.records.extend(new.map(|new| (key.into(), new)));
        old.map(|(stamp, _)| stamp)
    }
}

#[allow(clippy::borrowed_box, reason = "this is the item of the map's iterators")]
fn readable<'a>((key, (stamp, value)): (&'a Box<[u8]>, &'a Stamped)) -> Option<(&'a str, u64, Entry<'a>)> {
    Some((str::from_utf8(key).ok()?, stamp.time, Entry::decode(value.as_deref()?)?))
}

/// The writer of the records.
pub struct RegistrationStore {
    shared: Arc<RwLock<Registrations>>,
    removed: Removed,
    buckets: Buckets,
    /// The node was part of a new installation before its last wipe.
    was_new_installation: bool,
    disk: Disk,
    space: Space,
}

impl RegistrationStore {
    /// Loads the records from disk and calls `seen` with the stamp of each.
    pub fn open(
        store: &Store,
        disk: Disk,
        mut seen: impl FnMut(Stamp),
    ) -> Result<RegistrationStore, StoreError> {
        let mut this = RegistrationStore {
            shared: Arc::default(),
            removed: Removed::default(),
            buckets: Buckets::default(),
            was_new_installation: false,
            disk,
            space: space(store)?,
        };
        for record in store.scan(&this.space)? {
            let (key, value) = record?;
            let Some((stamp, value)) = value.split_at_checked(16) else { continue };
            let Some(stamp) = Stamp::decode(stamp) else { continue };
            this.insert(&key, stamp, (!value.is_empty()).then_some(value));
            seen(stamp);
        }
        Ok(this)
    }

    /// Marks a store that has just been created, before it is opened.
    pub fn mark_as_new(store: &Store) -> Result<(), StoreError> {
        let (space, value) = (space(store)?, on_disk(NEW_INSTALLATION_STAMP, Some(&Entry::MARK.encode())));
        store.write(Durability::System, |batch| batch.put(&space, NEW_INSTALLATION.as_bytes(), &value))
    }

    pub fn shared(&self) -> Arc<RwLock<Registrations>> {
        self.shared.clone()
    }

    pub(crate) fn set_awaited(&self, is_awaited: bool) {
        if self.shared.read().is_awaited != is_awaited {
            self.shared.write().is_awaited = is_awaited;
        }
    }

    /// Deletes all records, on disk too. A node that joins a cluster gets the mark of a new installation from there, or none.
    pub(crate) fn wipe(&mut self) {
        let old = std::mem::replace(
            &mut *self.shared.write(),
            Registrations { is_awaited: true, ..Default::default() },
        );
        self.was_new_installation = old.find(NEW_INSTALLATION).is_some();
        (self.removed, self.buckets) = Default::default();
        old.records.into_keys().for_each(|key| self.write(Change::Remove { key }));
    }

    /// Notes that the node is alone after a wipe.
    pub(crate) fn go_on_alone(&mut self) {
        if self.was_new_installation {
            let value = Entry::MARK.encode();
            self.apply(NEW_INSTALLATION.as_bytes(), NEW_INSTALLATION_STAMP, Some(&value), Origin::Local);
        }
    }

    /// Looks at some records after a key. Returns those that have expired, and the key for the next call.
    pub(crate) fn expired(&self, after: Option<&[u8]>, now_ms: u64) -> (Vec<Vec<u8>>, Option<Vec<u8>>) {
        const VISITS_MAX: usize = 4_000;
        let (mut expired, mut visits, mut last) = (Vec::new(), 0, None);
        self.scan(after, &mut |key, _, value| {
            if value.and_then(Entry::decode).is_some_and(|entry| entry.expires_at <= now_ms) {
                expired.push(key.to_vec());
            }
            visits += 1;
            last = (visits == VISITS_MAX).then(|| key.to_vec());
            last.is_none()
        });
        (expired, last)
    }

    /// Removes a record with the lowest stamp above its present one, so that a later write by another node wins.
    pub(crate) fn remove_yielding(&mut self, key: &[u8], node: u64) -> Stamp {
        let stamp = Stamp { time: 0, node }.after(self.stamp(key).unwrap_or_default());
        self.apply(key, stamp, None, Origin::Local);
        stamp
    }

    fn insert(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>) {
        self.forget(key, Some((stamp, value.map(Into::into))));
        match value {
            Some(_) => self.buckets.add(key, stamp),
            None => self.removed.insert(str::from_utf8(key).unwrap_or_default(), stamp),
        }
    }

    /// Takes the present record of a key out of all tables.
    fn forget(&mut self, key: &[u8], successor: Option<Stamped>) {
        self.removed.remove(str::from_utf8(key).unwrap_or_default());
        if let Some(before) = self.shared.write().replace(key, successor) {
            self.buckets.remove(key, before);
        }
    }

    fn write(&self, change: Change) {
        self.disk.write(Write { space: self.space.clone(), change, done: None });
    }
}

impl Records for RegistrationStore {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        self.shared.read().records.get(key).map(|(stamp, _)| *stamp)
    }

    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, _: Origin) {
        while let Some(oldest) = self.removed.one_too_many() {
            self.purge(oldest.as_bytes());
        }
        self.insert(key, stamp, value);
        self.write(Change::Put { key: key.into(), value: on_disk(stamp, value).into() });
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>)) {
        if let Some((stamp, value)) = self.shared.read().records.get(key) {
            visit(*stamp, value.as_deref());
        }
    }

    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
        let (shared, from) = (self.shared.read(), after.map_or(Bound::Unbounded, Bound::Excluded));
        for (key, (stamp, value)) in shared.records.range::<[u8], _>((from, Bound::Unbounded)) {
            if !visit(key, *stamp, value.as_deref()) {
                return;
            }
        }
    }

    fn purge(&mut self, key: &[u8]) {
        self.forget(key, None);
        self.write(Change::Remove { key: key.into() });
    }

    fn buckets(&self) -> &Buckets {
        &self.buckets
    }
}

fn space(store: &Store) -> Result<Space, StoreError> {
    store.space("registrations")
}

fn on_disk(stamp: Stamp, value: Option<&[u8]>) -> Vec<u8> {
    [&stamp.encode()[..], value.unwrap_or_default()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys<'a>(records: impl Iterator<Item = (&'a str, u64, Entry<'a>)>) -> Vec<&'a str> {
        records.map(|(key, ..)| key).collect()
    }

    #[test]
    fn records_are_found_by_address_return_from_disk_and_expire() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let thread = platform::disk::start(store.clone()).unwrap();
        let mut first = RegistrationStore::open(&store, thread.disk(), |_| {}).unwrap();
        for (time, key, expires_at, address) in
            [(1, "00000000a", 9, 7), (2, "00000001b", 20, 7), (3, "00000000a", 10, 8)]
        {
            let value = Entry { expires_at, home: 1, address, body: b"x" }.encode();
            first.apply(key.as_bytes(), Stamp { time, node: 1 }, Some(&value), Origin::Peer);
        }
        thread.stop();
        let thread = platform::disk::start(store.clone()).unwrap();
        let mut second = RegistrationStore::open(&store, thread.disk(), |_| {}).unwrap();
        let shared = second.shared();
        assert_eq!(first.buckets().digest(), second.buckets().digest());
        assert_eq!(
            [7, 8].map(|address| keys(shared.read().at(address)).concat()),
            ["00000001b", "00000000a"]
        );
        assert_eq!(second.expired(None, 10), (vec![b"00000000a".to_vec()], None));
        for key in ["00000000a", "00000001b"] {
            assert!(second.remove_yielding(key.as_bytes(), 1).time <= 4);
        }
        assert!(shared.read().bytes() == 0 && shared.read().by_address.is_empty());
        assert_eq!(second.buckets().digest(), Buckets::default().digest());
        thread.stop();
    }

    #[test]
    fn the_mark_of_a_new_installation_ends_with_a_join_and_outlasts_a_leave() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let thread = platform::disk::start(store.clone()).unwrap();
        RegistrationStore::mark_as_new(&store).unwrap();
        let mut records = RegistrationStore::open(&store, thread.disk(), |_| {}).unwrap();
        let shared = records.shared();
        for (is_alone, expected) in [(true, true), (false, false), (true, false)] {
            records.wipe();
            assert_eq!(shared.read().is_new_installation(), None);
            if is_alone {
                records.go_on_alone();
            }
            records.set_awaited(false);
            assert_eq!(shared.read().is_new_installation(), Some(expected));
        }
        thread.stop();
    }
}
