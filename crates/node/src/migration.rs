//! The data that a node has taken over from another broker, and its way through a join (decisions/migration.md#the-data-of-emqx-5).
//!
//! All nodes of an old cluster take over nearly the same records, and then join each other. A join wipes the joining node, so
//! the node keeps its records aside, and merges them into those of the cluster afterwards.

use std::collections::BTreeMap;

use cluster::Records;
use cluster::maps::{Origin, Stamp, TOMBSTONE_KEEP};
use mqtt::Epoch;
use serde::{Deserialize, Serialize};

use crate::records::RecordKind;

/// One record for each database that a node of the cluster has taken over.
pub const MIGRATIONS: RecordKind = RecordKind("migration");

/// The version of [`Migration`] and of the encoding of [`MigratedData`].
const FORMAT: u8 = 1;

/// The takeover of one node's database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    /// The identity of the old cluster. Empty if the node had only files, and no database.
    pub installation: String,
    /// The last write of the old node, in milliseconds since 1970.
    pub written_at: u64,
    /// The time of the takeover, in milliseconds since 1970.
    pub taken_at: u64,
    /// The other members of the old cluster.
    pub members: Vec<String>,
}

impl Migration {
    pub fn encode(&self) -> Vec<u8> {
        let mut record = serde_json::json!(self);
        record["format"] = FORMAT.into();
        record.to_string().into_bytes()
    }

    /// Returns `None` for a record of another format.
    pub fn decode(record: &[u8]) -> Option<Migration> {
        let record: serde_json::Value = serde_json::from_slice(record).ok()?;
        Migration::deserialize(&record).ok().filter(|_| record["format"] == FORMAT)
    }

    /// Returns the stamp of the records that were taken over. The milliseconds are not shifted, so the stamp orders the
    /// databases by their age, and still lies before each write or deletion by an operator.
    pub fn stamp(&self) -> Stamp {
        Stamp { time: self.written_at.max(1), node: 0 }
    }

    /// True while the cluster still has the tombstones of all records that were deleted since the takeover.
    pub fn is_recent(&self, now: Epoch) -> bool {
        now.0 < self.taken_at.saturating_add(TOMBSTONE_KEEP)
    }

    /// Returns the takeovers that a map knows.
    pub fn all_in(records: &dyn Records) -> Vec<Migration> {
        let (prefix, mut found) = (MIGRATIONS.key(""), Vec::new());
        records.scan(Some(&prefix), &mut |key, _, value| {
            let is_migration = key.starts_with(&prefix);
            found.extend(value.filter(|_| is_migration).and_then(Migration::decode));
            is_migration
        });
        found
    }
}

/// Records by their keys, each with its stamp. A record without a value is a tombstone.
pub type StampedRecords = BTreeMap<Vec<u8>, (Stamp, Option<Vec<u8>>)>;

/// Records and retained messages on their way into the maps of a node.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MigratedData {
    pub records: StampedRecords,
    pub retained: StampedRecords,
}

impl MigratedData {
    /// Copies the maps of a node, if they come from a recent takeover.
    pub(crate) fn copy_if_recent(records: &dyn Records, retained: &dyn Records, now: Epoch) -> Option<MigratedData> {
        let copy = |map: &dyn Records| {
            let mut all = StampedRecords::new();
            map.scan(None, &mut |key, stamp, value| {
                all.insert(key.to_vec(), (stamp, value.map(<[u8]>::to_vec)));
                true
            });
            all
        };
        has_recent_takeover(records, now).then(|| MigratedData { records: copy(records), retained: copy(retained) })
    }

    fn migrations(&self) -> Vec<Migration> {
        let prefix = MIGRATIONS.key("");
        let own = self.records.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        own.filter_map(|(_, (_, value))| Migration::decode(value.as_ref()?)).collect()
    }

    /// Checks that this data belongs into the cluster whose records are `joined`.
    ///
    /// # Errors
    /// The reason why the data stays out.
    pub(crate) fn check_fits(&self, joined: &dyn Records, now: Epoch) -> Result<(), &'static str> {
        let own = self.migrations();
        let mut known = Migration::all_in(joined);
        known.retain(|migration| !migration.installation.is_empty());
        if !known.is_empty() && !known.iter().any(|it| own.iter().any(|own| own.installation == it.installation)) {
            Err("the cluster has taken over another installation")
        } else if known.iter().any(|migration| !migration.is_recent(now)) {
            Err("the cluster took the same installation over long ago, and deleted users could return")
        } else {
            Ok(())
        }
    }

    /// Writes each record unless the map has a later one. Of several databases of one installation the latest counts, so
    /// records that only an earlier one has are removed. The operation can be repeated.
    pub fn merge_into(&self, records: &mut dyn Records, retained: &mut dyn Records, now: Epoch) {
        let own = self.migrations();
        let is_related =
            |it: &Migration| !it.installation.is_empty() && own.iter().any(|own| own.installation == it.installation);
        let all = Migration::all_in(records).into_iter().chain(own.clone());
        let mut outdated: Vec<Stamp> = all.filter(is_related).map(|migration| migration.stamp()).collect();
        let latest = outdated.iter().copied().max();
        outdated.retain(|stamp| Some(*stamp) != latest);

        let prefix = MIGRATIONS.key("");
        for (key, (stamp, value)) in self.records.iter().filter(|(_, (stamp, _))| !outdated.contains(stamp)) {
            // The first takeover of a database stays on record, because its node publishes the delayed messages.
            if records.stamp(key).is_none_or(|held| held < *stamp && !key.starts_with(&prefix)) {
                records.apply(key, *stamp, value.as_deref(), Origin::Local);
            }
        }
        let mut gone = Vec::new();
        records.scan(None, &mut |key, stamp, value| {
            gone.extend((value.is_some() && outdated.contains(&stamp)).then(|| key.to_vec()));
            !outdated.is_empty()
        });
        gone.iter().for_each(|key| records.apply(key, stamp_at(now), None, Origin::Local));
        for (topic, (stamp, message)) in &self.retained {
            if retained.stamp(topic).is_none_or(|held| held < *stamp) {
                retained.apply(topic, *stamp, message.as_deref(), Origin::Local);
            }
        }
    }

    /// Encodes the number of the format, and for each record its map, stamp, key and value. A tombstone has an empty value.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        for (map, records) in [(0, &self.records), (1, &self.retained)] {
            for (key, (stamp, value)) in records {
                out.push(map);
                out.extend(stamp.encode());
                for bytes in [key.as_slice(), value.as_deref().unwrap_or_default()] {
                    out.extend((bytes.len() as u32).to_be_bytes());
                    out.extend(bytes);
                }
            }
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<MigratedData> {
        fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
            let length = u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?);
            rest.split_off(..length as usize)
        }
        let (mut rest, mut data) = (bytes.strip_prefix(&[FORMAT])?, MigratedData::default());
        while let Some(map) = rest.split_off_first() {
            let stamp = Stamp::decode(rest.split_off(..16)?)?;
            let (key, value) = (take(&mut rest)?, take(&mut rest)?);
            let records = if *map == 0 { &mut data.records } else { &mut data.retained };
            records.insert(key.to_vec(), (stamp, (!value.is_empty()).then(|| value.to_vec())));
        }
        Some(data)
    }
}

/// True while further nodes of an old cluster may come. Even a node that is alone has to keep its tombstones so long.
pub(crate) fn has_recent_takeover(records: &dyn Records, now: Epoch) -> bool {
    Migration::all_in(records).iter().any(|migration| migration.is_recent(now))
}

/// Returns the stamp of an ordinary write at that time, by no node in particular.
pub fn stamp_at(time: Epoch) -> Stamp {
    Stamp { time: time.0 << 16, node: 0 }
}

#[cfg(test)]
mod tests {
    use cluster::VisitRecords;
    use cluster::maps::BucketDigests;

    use super::*;

    const NOW: Epoch = Epoch(1_800_000_000_000);

    #[derive(Default)]
    struct Map(StampedRecords, BucketDigests);

    impl Records for Map {
        fn stamp(&self, key: &[u8]) -> Option<Stamp> {
            self.0.get(key).map(|(stamp, _)| *stamp)
        }
        fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, _: Origin) {
            self.0.insert(key.to_vec(), (stamp, value.map(<[u8]>::to_vec)));
        }
        fn read(&self, _: &[u8], _: &mut dyn FnMut(Stamp, Option<&[u8]>)) {}
        fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
            let mut later = self.0.iter().filter(|(key, _)| Some(key.as_slice()) > after);
            later.all(|(key, (stamp, value))| visit(key, *stamp, value.as_deref()));
        }
        fn purge(&mut self, _: &[u8]) {}
        fn buckets(&self) -> &BucketDigests {
            &self.1
        }
    }

    impl Map {
        fn merge(&mut self, data: &MigratedData) -> Result<String, &'static str> {
            data.check_fits(self, NOW)?;
            data.merge_into(self, &mut Map::default(), NOW);
            let live = self.0.iter().filter(|(key, (_, value))| key.len() == 1 && value.is_some());
            Ok(live.map(|(key, _)| char::from(key[0])).collect())
        }
    }

    /// Returns the data of a database that has one user for each letter.
    fn database(installation: &str, written_at: u64, taken_at: u64, users: &str) -> MigratedData {
        let migration = Migration { installation: installation.into(), written_at, taken_at, ..Migration::default() };
        let user = |name| (vec![name], (migration.stamp(), Some(b"{}".to_vec())));
        let mut records: StampedRecords = users.bytes().map(user).collect();
        records.insert(MIGRATIONS.key(&written_at.to_string()), (stamp_at(NOW), Some(migration.encode())));
        MigratedData { records, ..MigratedData::default() }
    }

    #[test]
    fn the_latest_database_counts_in_any_order_and_an_operator_wins_over_all() {
        let [early, late] = [(NOW.0 - 9, "abc"), (NOW.0 - 5, "bcd")].map(|(at, users)| database("i", at, NOW.0, users));
        for [first, second] in [[&early, &late], [&late, &early]] {
            let mut map = Map::default();
            map.merge(first).unwrap();
            map.apply(b"b", stamp_at(Epoch(NOW.0 - 7)), None, Origin::Local);
            assert_eq!(map.merge(second).unwrap(), "cd");
            assert_eq!(map.merge(first).unwrap(), "cd");
        }
    }

    #[test]
    fn data_stays_out_of_another_installation_and_of_one_that_has_forgotten_its_deletions() {
        let mut map = Map::default();
        assert_eq!(map.merge(&database("", 1, NOW.0, "f")).unwrap(), "f");
        assert_eq!(map.merge(&database("i", 5, NOW.0 - TOMBSTONE_KEEP, "a")).unwrap(), "af");
        assert!(map.merge(&database("other", 6, NOW.0, "b")).unwrap_err().contains("another installation"));
        assert!(map.merge(&database("i", 6, NOW.0, "b")).unwrap_err().contains("long ago"));
    }

    #[test]
    fn the_encoding_keeps_tombstones_and_refuses_a_cut_file() {
        let mut data = database("i", 5, 6, "ab");
        data.retained.insert(b"t".to_vec(), (stamp_at(NOW), None));
        let bytes = data.encode();
        assert_eq!(MigratedData::decode(&bytes[..bytes.len() - 1]), None);
        assert_eq!(MigratedData::decode(&bytes), Some(data));
    }
}
