//! The replicated map of access records (bans, users, ACL entries), in memory and on disk. Only the control thread writes it.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use broker::retained::Tombstones;
use cluster::replica::{BucketDigests, Origin, Stamp};
use cluster::{Records, VisitRecords};
use parking_lot::RwLock;
use platform::Clock;
use platform::disk::{self, Disk, Write};
use store::{Space, Store, StoreError};

use crate::lists::{Change, Kind, Lists};
use crate::topic_ids::TopicIds;

/// The timestamp of the last write, and the value. A value of `None` is a tombstone.
type Record = (Stamp, Option<Bytes>);

/// A key or a value.
type Bytes = Arc<[u8]>;

/// A snapshot of the bans, users, ACL entries and accounts. It shares the records, so taking it copies no data.
pub struct Snapshot(Vec<(Bytes, Bytes)>);

impl Snapshot {
    /// Decodes the records into [`Lists`]. This is slow, so call it on a separate thread.
    pub fn into_lists(self) -> Lists {
        let mut lists = Lists::default();
        for (key, value) in self.0 {
            lists.apply(&key, Some(&value));
        }
        lists
    }
}

/// The access records, and the [`Lists`] that are built from them.
pub struct AccessStore {
    records: BTreeMap<Bytes, Record>,
    /// Tombstones of removed records. Their number is limited, because flapping detection keeps creating new bans.
    removed: Tombstones,
    buckets: BucketDigests,
    lists: Arc<RwLock<Lists>>,
    version: Arc<AtomicU32>,
    /// New bans since the last [`AccessStore::take_banned`].
    banned: Vec<(Kind, String)>,
    /// True if ACL entries have changed since the last [`AccessStore::take_acl_changed`].
    acl_changed: bool,
    rules_changed: bool,
    disk: Disk,
    space: Space,
    clock: Arc<Clock>,
}

impl AccessStore {
    /// Loads the records from disk and calls `seen` with the stamp of each.
    pub fn open(
        store: &Store,
        disk: Disk,
        clock: Arc<Clock>,
        mut seen: impl FnMut(Stamp),
    ) -> Result<AccessStore, StoreError> {
        let space = store.space("access")?;
        let mut this = AccessStore {
            records: BTreeMap::new(),
            removed: Tombstones::default(),
            buckets: BucketDigests::default(),
            lists: Arc::default(),
            version: Arc::default(),
            banned: Vec::new(),
            acl_changed: false,
            rules_changed: false,
            disk,
            space,
            clock,
        };
        for record in store.scan(&this.space)? {
            let (key, value) = record?;
            let Some((stamp, body)) = value.split_at_checked(16) else { continue };
            let Some(stamp) = Stamp::decode(stamp) else { continue };
            this.insert(&key, stamp, (!body.is_empty()).then_some(body));
            this.clock.observe(stamp, Clock::epoch());
            seen(stamp);
        }
        this.banned.clear();
        this.acl_changed = false;
        Ok(this)
    }

    /// Returns the lists for readers.
    pub fn lists(&self) -> Arc<RwLock<Lists>> {
        self.lists.clone()
    }

    /// Returns the change counter. Permissions that were checked at a different counter value may be out of date.
    pub fn version(&self) -> Arc<AtomicU32> {
        self.version.clone()
    }

    /// Returns the new bans since the last call that are still in force.
    pub fn take_banned(&mut self) -> Vec<(Kind, String)> {
        let (lists, now) = (self.lists.read(), Clock::epoch().0 / 1_000);
        self.banned.drain(..).filter(|(kind, who)| lists.is_banned_as(*kind, who, now)).collect()
    }

    /// True if ACL entries have changed since the last call.
    pub fn take_acl_changed(&mut self) -> bool {
        std::mem::take(&mut self.acl_changed)
    }

    /// True if rules, resources or settings have changed since the last call.
    pub fn take_rules_changed(&mut self) -> bool {
        std::mem::take(&mut self.rules_changed)
    }

    /// Writes or removes a record with the lowest timestamp above its current one, so that a later write by another node
    /// wins. Returns that timestamp.
    pub fn write_low_priority(&mut self, key: &[u8], value: Option<&[u8]>) -> Stamp {
        let node = self.clock.stamp().node;
        let stamp = Stamp { time: 0, node }.after(self.stamp(key).unwrap_or_default());
        self.apply(key, stamp, value, Origin::Local);
        stamp
    }

    /// Returns whether no command has written any record. Users from the settings do not count, because
    /// [`AccessStore::write_low_priority`] has given them time 0.
    pub fn has_no_operator_writes(&self) -> bool {
        self.operator_records().all(|(_, (stamp, _))| stamp.time == 0)
    }

    /// Deletes all records, on disk too.
    pub fn wipe(&mut self) {
        for key in std::mem::take(&mut self.records).into_keys() {
            self.disk.write(Write {
                space: self.space.clone(),
                change: disk::Change::Remove { key: (*key).into() },
                done: None,
            });
        }
        self.removed = Tombstones::default();
        self.buckets = BucketDigests::default();
        *self.lists.write() = Lists::default();
        self.version.fetch_add(1, Ordering::Release);
        self.acl_changed = true;
        self.rules_changed = true;
    }

    /// Returns all records as they are now.
    pub fn snapshot(&self) -> Snapshot {
        let live = self.operator_records().filter_map(|(key, (_, value))| Some((key.clone(), value.clone()?)));
        Snapshot(live.collect())
    }

    /// Returns all records as lines of key and JSON, for the backup before a wipe. The text includes the secrets of
    /// resources and settings.
    pub fn dump(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (key, value) in self.operator_records().filter_map(|(k, (_, v))| Some((k, v.as_ref()?))) {
            out.extend_from_slice(String::from_utf8_lossy(key).replace('\0', " ").as_bytes());
            out.push(b' ');
            out.extend_from_slice(value);
            out.push(b'\n');
        }
        out
    }

    /// Returns all records except the MQTT-SN topic ids, which belong to sessions instead of operators.
    fn operator_records(&self) -> impl Iterator<Item = (&Bytes, &Record)> {
        let Range { start, end } = TopicIds::KEYS;
        let before = self.records.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start)));
        before.chain(self.records.range::<[u8], _>((Bound::Included(end), Bound::Unbounded)))
    }

    fn insert(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>) {
        let shared: Option<Bytes> = value.map(Arc::from);
        if let Some((before, Some(_))) = self.records.insert(key.into(), (stamp, shared.clone())) {
            self.buckets.remove(key, before);
        }
        let name = std::str::from_utf8(key).unwrap_or_default();
        if value.is_some() {
            self.removed.remove(name);
            self.buckets.add(key, stamp);
        } else {
            self.removed.insert(name, stamp);
        }
        if let Some(client_id) = TopicIds::client_id_in_key(key) {
            return self.lists.write().topic_ids.set(client_id, shared);
        }
        match self.lists.write().apply(key, value) {
            Some(Change::Banned(kind, who)) => self.banned.push((kind, who)),
            Some(Change::Acl) => self.acl_changed = true,
            Some(Change::Rules) => {
                // The cached permissions of clients stay valid.
                self.rules_changed = true;
                return;
            }
            None => {}
        }
        self.version.fetch_add(1, Ordering::Release);
    }
}

impl Records for AccessStore {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        self.records.get(key).map(|(stamp, _)| *stamp)
    }

    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, _: Origin) {
        self.clock.observe(stamp, Clock::epoch());
        while let Some(oldest) = self.removed.oldest_if_over_limit() {
            self.purge(oldest.as_bytes());
        }
        self.insert(key, stamp, value);
        let value = [&stamp.encode()[..], value.unwrap_or_default()].concat();
        let change = disk::Change::Put { key: key.into(), value: value.into() };
        self.disk.write(Write { space: self.space.clone(), change, done: None });
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>)) {
        if let Some((stamp, value)) = self.records.get(key) {
            visit(*stamp, value.as_deref());
        }
    }

    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        for (key, (stamp, value)) in self.records.range::<[u8], _>((from, Bound::Unbounded)) {
            if !visit(key, *stamp, value.as_deref()) {
                return;
            }
        }
    }

    fn purge(&mut self, key: &[u8]) {
        self.removed.remove(std::str::from_utf8(key).unwrap_or_default());
        if let Some((stamp, value)) = self.records.remove(key) {
            if value.is_some() {
                self.buckets.remove(key, stamp);
            }
            let change = disk::Change::Remove { key: key.into() };
            self.disk.write(Write { space: self.space.clone(), change, done: None });
        }
    }

    fn buckets(&self) -> &BucketDigests {
        &self.buckets
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ban, User};

    fn open(store: &Store, disk: Disk) -> AccessStore {
        let clock = Arc::new(Clock::new(cluster::NodeId([1; 16])));
        AccessStore::open(store, disk, clock, |_| {}).expect("opens")
    }

    fn ban(until: u64) -> Vec<u8> {
        let ban = Ban { by: "x".into(), reason: String::new(), at: 1, until: Some(until) };
        serde_json::to_vec(&ban).expect("JSON")
    }

    #[test]
    fn an_ended_ban_disconnects_nobody_and_its_removal_keeps_a_newer_ban() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let mut access = open(&store, thread.disk());
        let key = Ban::key(Kind::ClientId, "x");
        let (first, second) = (Stamp { time: 5 << 16, node: 7 }, Stamp { time: 6 << 16, node: 7 });
        access.write_low_priority(&User::key(Kind::Username, "from the settings"), Some(b"{}"));
        assert!(access.has_no_operator_writes());
        access.apply(&key, first, Some(&ban(1)), Origin::Peer);
        assert!(!access.has_no_operator_writes() && access.take_banned().is_empty());
        let removed = access.write_low_priority(&key, None);
        assert!(first < removed && removed < second, "another node may have written the second ban meanwhile");
        access.apply(&key, second, Some(&ban(u64::MAX)), Origin::Peer);
        assert_eq!(access.take_banned(), [(Kind::ClientId, "x".to_owned())]);
        thread.stop();
    }

    #[test]
    fn the_oldest_tombstones_are_purged_when_they_need_too_much_memory() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let mut access = open(&store, thread.disk());
        let key = |n: u64| Ban::key(Kind::ClientId, &format!("{n}{}", "x".repeat(60_000)));
        // These tombstones need 69 MB.
        (1..1_150).for_each(|n| access.insert(&key(n), Stamp { time: n, node: 1 }, None));
        access.apply(&key(1_150), Stamp { time: 1_150, node: 1 }, Some(&ban(1)), Origin::Peer);
        assert!(access.stamp(&key(1)).is_none() && access.stamp(&key(1_149)).is_some());
        let before = access.records.len();
        access.write_low_priority(&key(1_150), None);
        assert_eq!(access.records.len(), before);
        thread.stop();
    }
}
