//! The replicated map of the registrations of devices, in memory and on disk (decisions/gateways.md#lwm2m-registrations). Only the control thread
//! writes it. The node interprets the header of a record, and the gateway interprets its body.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use broker::retained::Tombstones;
use cluster::maps::{BucketDigests, Origin, Stamp};
use cluster::{Records, VisitRecords};
use parking_lot::RwLock;
use platform::disk::{Change, Disk, RecordWrite};
use store::{Space, Store, StoreError};

const FORMAT: u8 = 1;
/// Memory overhead of one record in the maps, in bytes. It is counted in addition to the key and the value.
const RECORD_BYTES: usize = 128;

/// The first eight bytes of a key, which are enough to look up its record.
type KeyPrefix = [u8; 8];

/// The value of a registration record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegistrationRecord<'a> {
    /// Expiry time in milliseconds since 1970.
    pub expires_at: u64,
    /// A hash of the name of the node that last received a message from the device.
    pub home: u64,
    /// A hash of the device's address, or 0.
    pub address: u32,
    pub body: &'a [u8],
}

impl<'a> RegistrationRecord<'a> {
    /// The value of a marker record: only its key has a meaning, and it never expires.
    pub const MARK: RegistrationRecord<'static> =
        RegistrationRecord { expires_at: u64::MAX, home: 0, address: 0, body: &[] };

    pub fn encode(&self) -> Vec<u8> {
        let RegistrationRecord { expires_at, home, address, body } = *self;
        [&[FORMAT][..], &expires_at.to_be_bytes(), &home.to_be_bytes(), &address.to_be_bytes(), body].concat()
    }

    fn decode(value: &'a [u8]) -> Option<RegistrationRecord<'a>> {
        let (expires_at, rest) = value.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        let (home, rest) = rest.split_first_chunk()?;
        let (address, body) = rest.split_first_chunk()?;
        Some(RegistrationRecord {
            expires_at: u64::from_be_bytes(*expires_at),
            home: u64::from_be_bytes(*home),
            address: u32::from_be_bytes(*address),
            body,
        })
    }
}

/// The registrations in memory, readable from any thread.
#[derive(Default)]
pub struct Registrations {
    /// A record without a value is a tombstone.
    records: BTreeMap<Box<[u8]>, StampedValue>,
    by_address: BTreeSet<(u32, KeyPrefix)>,
    bytes: usize,
}

type StampedValue = (Stamp, Option<Box<[u8]>>);

impl Registrations {
    /// Iterates over the records from the key `first` on, with the times at which they were written.
    pub fn iter_from_key<'a>(
        &'a self,
        first: &[u8],
    ) -> impl Iterator<Item = (&'a str, u64, RegistrationRecord<'a>)> + use<'a> {
        self.records.range::<[u8], _>((Bound::Included(first), Bound::Unbounded)).filter_map(decode_record)
    }

    /// The records whose keys begin with these bytes.
    pub fn with_prefix<'a>(&'a self, prefix: &[u8]) -> impl Iterator<Item = (&'a str, u64, RegistrationRecord<'a>)> {
        let later = self.records.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        later.take_while(move |(key, _)| key.starts_with(prefix)).filter_map(decode_record)
    }

    /// Iterates over the records whose device address has this hash.
    pub fn with_address_hash(&self, address: u32) -> impl Iterator<Item = (&str, u64, RegistrationRecord<'_>)> {
        let starts = self.by_address.range((address, [0; 8])..=(address, [u8::MAX; 8]));
        starts.flat_map(|(_, start)| self.with_prefix(start)).filter(move |(.., entry)| entry.address == address)
    }

    pub fn find(&self, key: &str) -> Option<(&str, u64, RegistrationRecord<'_>)> {
        decode_record(self.records.get_key_value(key.as_bytes())?)
    }

    /// Returns the memory in bytes that all records use, excluding tombstones.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Replaces or removes a record, and returns the stamp of the value that it had.
    fn replace(&mut self, key: &[u8], new: Option<StampedValue>) -> Option<Stamp> {
        let bytes = |value: &[u8]| RECORD_BYTES + key.len() + value.len();
        let address = |value: &[u8]| {
            Some((RegistrationRecord::decode(value)?.address, *key.first_chunk()?)).filter(|(address, _)| *address != 0)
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
fn decode_record<'a>(
    (key, (stamp, value)): (&'a Box<[u8]>, &'a StampedValue),
) -> Option<(&'a str, u64, RegistrationRecord<'a>)> {
    Some((str::from_utf8(key).ok()?, stamp.time, RegistrationRecord::decode(value.as_deref()?)?))
}

/// Writes the registrations to memory and disk.
pub struct RegistrationStore {
    shared: Arc<RwLock<Registrations>>,
    removed: Tombstones,
    buckets: BucketDigests,
    disk: Disk,
    space: Space,
}

impl RegistrationStore {
    /// Loads the records from disk and calls `seen` with the stamp of each.
    pub fn open(store: &Store, disk: Disk, mut seen: impl FnMut(Stamp)) -> Result<RegistrationStore, StoreError> {
        let mut this = RegistrationStore {
            shared: Arc::default(),
            removed: Tombstones::default(),
            buckets: BucketDigests::default(),
            disk,
            space: store.space("registrations")?,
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

    pub fn shared_registrations(&self) -> Arc<RwLock<Registrations>> {
        self.shared.clone()
    }

    /// Deletes all records, on disk too.
    pub(crate) fn wipe(&mut self) {
        let old = std::mem::take(&mut *self.shared.write());
        (self.removed, self.buckets) = Default::default();
        old.records.into_keys().for_each(|key| self.write(Change::Remove { key }));
    }

    /// Scans a limited number of records after the key `after`. Returns the expired keys, and the key for the next call.
    pub(crate) fn scan_expired(&self, after: Option<&[u8]>, now_ms: u64) -> (Vec<Vec<u8>>, Option<Vec<u8>>) {
        const VISITS_MAX: usize = 4_000;
        let (mut expired, mut visits, mut last) = (Vec::new(), 0, None);
        self.scan(after, &mut |key, _, value| {
            if value.and_then(RegistrationRecord::decode).is_some_and(|entry| entry.expires_at <= now_ms) {
                expired.push(key.to_vec());
            }
            visits += 1;
            last = (visits == VISITS_MAX).then(|| key.to_vec());
            last.is_none()
        });
        (expired, last)
    }

    /// Removes a record, using the lowest timestamp above the record's own, so that a later write by another node wins.
    pub(crate) fn remove_with_minimal_stamp(&mut self, key: &[u8], node: u64) -> Stamp {
        let stamp = Stamp { time: 0, node }.advanced_past(self.stamp(key).unwrap_or_default());
        self.apply(key, stamp, None, Origin::Local);
        stamp
    }

    fn insert(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>) {
        self.replace_in_memory(key, Some((stamp, value.map(Into::into))));
        match value {
            Some(_) => self.buckets.add(key, stamp),
            None => self.removed.insert(str::from_utf8(key).unwrap_or_default(), stamp),
        }
    }

    /// Removes the current record of a key from all in-memory tables, and stores `successor` in its place.
    fn replace_in_memory(&mut self, key: &[u8], successor: Option<StampedValue>) {
        self.removed.remove(str::from_utf8(key).unwrap_or_default());
        if let Some(before) = self.shared.write().replace(key, successor) {
            self.buckets.remove(key, before);
        }
    }

    fn write(&self, change: Change) {
        self.disk.write(RecordWrite { space: self.space.clone(), change, done: None });
    }
}

impl Records for RegistrationStore {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        self.shared.read().records.get(key).map(|(stamp, _)| *stamp)
    }

    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, _: Origin) {
        while let Some(oldest) = self.removed.oldest_if_over_limit() {
            self.purge(oldest.as_bytes());
        }
        self.insert(key, stamp, value);
        let value = [&stamp.encode()[..], value.unwrap_or_default()].concat();
        self.write(Change::Put { key: key.into(), value: value.into() });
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
        self.replace_in_memory(key, None);
        self.write(Change::Remove { key: key.into() });
    }

    fn buckets(&self) -> &BucketDigests {
        &self.buckets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys<'a>(records: impl Iterator<Item = (&'a str, u64, RegistrationRecord<'a>)>) -> Vec<&'a str> {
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
            let value = RegistrationRecord { expires_at, home: 1, address, body: b"x" }.encode();
            first.apply(key.as_bytes(), Stamp { time, node: 1 }, Some(&value), Origin::Peer);
        }
        thread.stop();
        let thread = platform::disk::start(store.clone()).unwrap();
        let mut second = RegistrationStore::open(&store, thread.disk(), |_| {}).unwrap();
        let shared = second.shared_registrations();
        assert_eq!(first.buckets().digest(), second.buckets().digest());
        assert_eq!(
            [7, 8].map(|address| keys(shared.read().with_address_hash(address)).concat()),
            ["00000001b", "00000000a"]
        );
        assert_eq!(second.scan_expired(None, 10), (vec![b"00000000a".to_vec()], None));
        for key in ["00000000a", "00000001b"] {
            assert!(second.remove_with_minimal_stamp(key.as_bytes(), 1).time <= 4);
        }
        assert!(shared.read().memory_bytes() == 0 && shared.read().by_address.is_empty());
        assert_eq!(second.buckets().digest(), BucketDigests::default().digest());
        thread.stop();
    }
}
