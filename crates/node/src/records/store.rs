//! The records of `auth` and of the features, in memory and on disk. Only the control thread writes it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use auth::{Kind, ListChange, Lists};
use broker::collections::sorted::SortedSet;
use broker::retained::Tombstones;
use cluster::maps::{BucketDigests, Origin, Stamp};
use cluster::{Records, VisitRecords};
use parking_lot::RwLock;
use platform::Clock;
use platform::disk::{self, Disk, RecordWrite};
use store::{Space, Store, StoreError};

use super::{FeatureRecords, RecordKind, RecordMap, split_key};

/// The timestamp of the last write, and the value. A value of `None` is a tombstone.
type Record = (Stamp, Option<Bytes>);

/// A key or a value.
type Bytes = Arc<[u8]>;

/// A snapshot of the records of operators. It shares the records, so taking it copies no data.
pub struct RecordSnapshot(pub(crate) Vec<(Bytes, Bytes)>);

impl RecordSnapshot {
    /// Returns the keys and values, sorted by key.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0.iter().map(|(key, value)| (&**key, &**value))
    }

    /// Returns the keys that begin with `prefix`, in order, with their values.
    pub fn with_prefix(&self, prefix: &[u8]) -> &[(Bytes, Bytes)] {
        let rest = &self.0[self.0.partition_point(|(key, _)| **key < *prefix)..];
        &rest[..rest.partition_point(|(key, _)| key.starts_with(prefix))]
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.entries().flat_map(<[_; 2]>::from).for_each(|part| crate::set_aside::put_part(&mut out, part));
        out
    }

    pub fn records(&self, kind: RecordKind) -> RecordMap {
        let all = self.with_prefix(&kind.key("")).iter();
        Arc::new(all.filter_map(|(key, value)| Some((split_key(key)?.1.into(), value.clone()))).collect())
    }
}

impl From<BTreeMap<Vec<u8>, Vec<u8>>> for RecordSnapshot {
    fn from(records: BTreeMap<Vec<u8>, Vec<u8>>) -> RecordSnapshot {
        RecordSnapshot(records.into_iter().map(|(key, value)| (key.into(), value.into())).collect())
    }
}

/// The changes since the last [`RecordStore::take_changes`].
#[derive(Default)]
pub(crate) struct RecordChanges {
    pub removed_users: Vec<(Kind, String)>,
    pub acl_changed: bool,
    /// The kinds whose records have changed.
    pub kinds: BTreeSet<Box<str>>,
    pub was_wiped: bool,
}

/// The replicated map, and the [`Lists`] and the records of features that are built from it.
pub struct RecordStore {
    records: SortedSet<(Bytes, Record)>,
    /// The tombstones of the records that only operators remove.
    removed: Tombstones,
    /// The tombstones of bans, digests and the records of sessions. Clients can cause many, which must not push out the others.
    removed_by_clients: Tombstones,
    buckets: BucketDigests,
    lists: Arc<RwLock<Lists>>,
    version: Arc<AtomicU32>,
    of_features: Arc<RwLock<FeatureRecords>>,
    /// The beginnings of the keys of the records that clients cause.
    client_keys: Vec<Vec<u8>>,
    /// New bans since the last [`RecordStore::take_banned`].
    banned: Vec<(Kind, String)>,
    changes: RecordChanges,
    disk: Disk,
    space: Space,
    clock: Arc<Clock>,
}

impl RecordStore {
    /// Loads the records from disk and calls `seen` with the stamp of each. The records of `client_kinds` belong to clients instead
    /// of operators: they are in no export or backup, and do not count as data when two clusters meet.
    pub fn open(
        store: &Store,
        disk: Disk,
        clock: Arc<Clock>,
        client_kinds: &[RecordKind],
        mut seen: impl FnMut(Stamp),
    ) -> Result<RecordStore, StoreError> {
        let space = store.space("access")?;
        let mut this = RecordStore {
            records: SortedSet::default(),
            removed: Tombstones::default(),
            removed_by_clients: Tombstones::default(),
            buckets: BucketDigests::default(),
            lists: Arc::default(),
            version: Arc::default(),
            banned: Vec::new(),
            changes: RecordChanges::default(),
            of_features: Arc::default(),
            client_keys: client_kinds.iter().map(|kind| kind.key("")).collect(),

            disk,
            space,
            clock,
        };
        let mut obsolete = Vec::new();
        for record in store.scan(&this.space)? {
            let (key, value) = record?;
            let Some((stamp, body)) = value.split_at_checked(16) else { continue };
            let Some(stamp) = Stamp::decode(stamp) else { continue };
            this.insert(&key, stamp, (!body.is_empty()).then_some(body));
            this.clock.observe(stamp, Clock::epoch());
            seen(stamp);
            obsolete.extend(Lists::is_obsolete_record(&key, body).then(|| key.to_vec()));
        }
        for key in obsolete {
            this.write_low_priority(&key, None);
        }
        this.banned.clear();
        this.changes.acl_changed = false;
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

    pub(crate) fn feature_records(&self) -> Arc<RwLock<FeatureRecords>> {
        self.of_features.clone()
    }

    /// Returns the new bans since the last call that are still in force, each with its [`auth::Ban::keeps_sessions`].
    pub(crate) fn take_banned(&mut self) -> Vec<(bool, Kind, String)> {
        let (lists, now) = (self.lists.read(), Clock::epoch().0 / 1_000);
        self.banned
            .drain(..)
            .filter_map(|(kind, who)| Some((lists.ban(kind, &who, now)?.keeps_sessions, kind, who)))
            .collect()
    }

    pub(crate) fn take_changes(&mut self) -> RecordChanges {
        std::mem::take(&mut self.changes)
    }

    /// Writes or removes a record with the lowest timestamp above its current one, so that a later write by another node
    /// wins. Returns that timestamp.
    pub fn write_low_priority(&mut self, key: &[u8], value: Option<&[u8]>) -> Stamp {
        let node = self.clock.stamp().node;
        let stamp = Stamp { time: 0, node }.advanced_past(self.stamp(key).unwrap_or_default());
        self.apply(key, stamp, value, Origin::Local);
        stamp
    }

    /// Returns whether no command has written any record. Users from the settings do not count, because
    /// [`RecordStore::write_low_priority`] has given them time 0.
    pub(crate) fn has_no_operator_writes(&self) -> bool {
        self.operator_records().all(|(_, (stamp, _))| stamp.time == 0)
    }

    /// Deletes all records, on disk too.
    pub(crate) fn wipe(&mut self) {
        for (key, _) in std::mem::take(&mut self.records).iter() {
            self.write(disk::Change::Remove { key: (**key).into() });
        }
        (self.removed, self.removed_by_clients) = Default::default();
        self.buckets = BucketDigests::default();
        *self.lists.write() = Lists::default();
        self.version.fetch_add(1, Ordering::Release);
        self.changes.acl_changed = true;
        self.of_features.write().clear();
        self.changes.was_wiped = true;
    }

    /// Returns the records of operators as they are now.
    pub(crate) fn snapshot(&self) -> RecordSnapshot {
        let live = self.operator_records().filter_map(|(key, (_, value))| Some((key.clone(), value.clone()?)));
        // A list that grows would need twice its size for a moment.
        let mut all = Vec::with_capacity(self.records.len());
        all.extend(live);
        RecordSnapshot(all)
    }

    /// Returns all records except those that clients cause, and the digests of passwords.
    fn operator_records(&self) -> impl Iterator<Item = &(Bytes, Record)> {
        self.records.iter().filter(|(key, _)| self.has_lasting_tombstone(key))
    }

    fn write(&self, change: disk::Change) {
        self.disk.write(RecordWrite { space: self.space.clone(), change, done: None });
    }

    fn tombstones_of(&mut self, key: &[u8]) -> &mut Tombstones {
        let is_of_operators = self.has_lasting_tombstone(key) && !Lists::is_ban_key(key);
        if is_of_operators { &mut self.removed } else { &mut self.removed_by_clients }
    }

    fn insert(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>) {
        let shared: Option<Bytes> = value.map(Arc::from);
        let position = self.records.find(key);
        let shared_key = self.records.at(position).map_or_else(|| key.into(), |(held, _)| held.clone());
        if let Some((_, (before, Some(_)))) =
            self.records.replace_at(position, (shared_key.clone(), (stamp, shared.clone())))
        {
            self.buckets.remove(key, before);
        }
        let name = std::str::from_utf8(key).unwrap_or_default();
        if value.is_some() {
            self.tombstones_of(key).remove(name);
            self.buckets.add(key, stamp);
        } else {
            self.tombstones_of(key).insert(name, stamp);
        }
        if !Lists::owns_key(key) {
            if let Some((kind, id)) = split_key(key) {
                self.of_features.write().entry(kind.into()).or_default().set(id, shared);
                self.changes.kinds.insert(kind.into());
            }
            return;
        }
        let change = self.lists.write().apply_shared(&shared_key, shared.as_ref());
        if !self.changes.kinds.contains(auth::LATCH) && self.lists.read().latches.has_unstored_latch() {
            self.changes.kinds.insert(auth::LATCH.into());
        }
        match change {
            Some(ListChange::Banned(kind, who)) => self.banned.push((kind, who)),
            Some(ListChange::Acl) => self.changes.acl_changed = true,
            Some(ListChange::UserRemoved(kind, name)) => self.changes.removed_users.push((kind, name)),
            Some(ListChange::Account) => _ = self.changes.kinds.insert(auth::ACCOUNT.into()),
            Some(ListChange::Digest) => return,
            Some(ListChange::Tenant) => {
                self.changes.kinds.insert(auth::TENANT.into());
                return;
            }
            None => {}
        }
        self.version.fetch_add(1, Ordering::Release);
    }
}

impl Records for RecordStore {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        self.records.get(key).map(|(_, (stamp, _))| *stamp)
    }

    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, _: Origin) {
        self.clock.observe(stamp, Clock::epoch());
        while let Some(oldest) = self.tombstones_of(key).oldest_if_over_limit() {
            self.purge(oldest.as_bytes());
        }
        self.insert(key, stamp, value);
        let value = [&stamp.encode()[..], value.unwrap_or_default()].concat();
        self.write(disk::Change::Put { key: key.into(), value: value.into() });
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>)) {
        if let Some((_, (stamp, value))) = self.records.get(key) {
            visit(*stamp, value.as_deref());
        }
    }

    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        for (key, (stamp, value)) in self.records.iter_from(from) {
            if !visit(key, *stamp, value.as_deref()) {
                return;
            }
        }
    }

    fn purge(&mut self, key: &[u8]) {
        self.tombstones_of(key).remove(std::str::from_utf8(key).unwrap_or_default());
        if let Some((_, (stamp, value))) = self.records.take(key) {
            if value.is_some() {
                self.buckets.remove(key, stamp);
            }
            self.write(disk::Change::Remove { key: key.into() });
        }
    }

    fn has_lasting_tombstone(&self, key: &[u8]) -> bool {
        !self.client_keys.iter().any(|start| key.starts_with(start)) && !Lists::is_digest_key(key)
    }

    fn buckets(&self) -> &BucketDigests {
        &self.buckets
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use auth::{Ban, User};

    const RULES: RecordKind = RecordKind("rule");
    const OF_SESSIONS: RecordKind = RecordKind("ids");

    fn open(store: &Store, disk: Disk) -> RecordStore {
        let clock = Arc::new(Clock::new(cluster::NodeId([1; 16])));
        RecordStore::open(store, disk, clock, &[OF_SESSIONS], |_| {}).expect("opens")
    }

    fn ban(until: u64) -> Vec<u8> {
        let ban = Ban { by: "x".into(), reason: String::new(), at: 1, until: Some(until), ..Ban::default() };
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
        assert_eq!(access.take_banned(), [(false, Kind::ClientId, "x".to_owned())]);
        thread.stop();
    }

    #[test]
    fn records_of_features_are_kept_by_kind_and_those_of_sessions_are_in_no_backup() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let mut records = open(&store, thread.disk());
        let (stamp, features) = (Stamp { time: 5 << 16, node: 7 }, records.feature_records());
        records.apply(&OF_SESSIONS.key("c"), stamp, Some(b"12"), Origin::Peer);
        records.apply(&User::digest_key("", Kind::Username, "u"), stamp, Some(b"1 2 3"), Origin::Peer);
        assert!(records.snapshot().encode().is_empty());
        assert!(records.has_no_operator_writes());
        assert_eq!(features.read()["ids"].bytes, 256 + 3);
        for key in [&b"rule\0all\0r"[..], b"rule\0all\0r\0later", b"rule\0someone\0s", b"rule\0all\0\xff"] {
            records.apply(key, stamp, Some(b"{}"), Origin::Peer);
        }
        assert_eq!(records.take_changes().kinds, ["ids".into(), "rule".into()].into());
        assert_eq!(records.version().load(Ordering::Relaxed), 0, "cached permissions stay valid");
        let (rules, snapshot) = (features.read()["rule"].by_id.clone(), records.snapshot());
        assert!(rules.keys().map(|id| &**id).eq(["r"]) && snapshot.records(RULES) == rules);
        assert!(
            snapshot.records(OF_SESSIONS).is_empty()
                && snapshot.encode().starts_with(b"\0\0\0\x0arule\0all\0r\0\0\0\x02{}")
        );
        records.write_low_priority(&RULES.key("r"), None);
        assert_eq!((rules.len(), features.read()["rule"].by_id.len(), features.read()["rule"].bytes), (1, 0, 0));
        records.wipe();
        assert!(records.take_changes().was_wiped && features.read().is_empty());
        thread.stop();
    }

    #[test]
    fn a_start_removes_the_stored_copy_of_a_denial_and_keeps_a_real_one() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let (mut access, stamp) = (open(&store, thread.disk()), Stamp { time: 5 << 16, node: 7 });
        let key = |topic: &str| format!("right\0all\0\0{topic}\0pub").into_bytes();
        for (topic, is_copy) in [("copy", true), ("real", false)] {
            let entry = serde_json::json!({"is_copy": is_copy, "topic": topic, "action": "pub", "allow": false, "created_at": 1});
            access.apply(&key(topic), stamp, Some(entry.to_string().as_bytes()), Origin::Peer);
        }
        thread.stop();
        let thread = platform::disk::start(store.clone()).expect("starts");
        let access = open(&store, thread.disk());
        assert!(access.snapshot().entries().map(|(key, _)| key).eq([&key("real")[..]]));
        assert!(access.stamp(&key("copy")) > Some(stamp), "the tombstone removes it on the other nodes");
        thread.stop();
    }

    #[test]
    fn the_oldest_tombstones_of_bans_are_purged_when_they_need_too_much_memory_and_that_of_a_user_stays() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let mut access = open(&store, thread.disk());
        let key = |n: u64| Ban::key(Kind::ClientId, &format!("{n}{}", "x".repeat(60_000)));
        let user = User::key(Kind::Username, "deleted");
        access.apply(&user, Stamp::default(), None, Origin::Peer);
        // These tombstones need 69 MB.
        (1..1_150).for_each(|n| access.insert(&key(n), Stamp { time: n, node: 1 }, None));
        access.apply(&key(1_150), Stamp { time: 1_150, node: 1 }, Some(&ban(1)), Origin::Peer);
        assert!(access.stamp(&key(1)).is_none() && access.stamp(&key(1_149)).is_some());
        assert!(access.stamp(&user).is_some());
        let before = access.records.len();
        access.write_low_priority(&key(1_150), None);
        assert_eq!(access.records.len(), before);
        thread.stop();
    }
}
