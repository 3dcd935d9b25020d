//! The replicated maps in a backup: users, rights, settings, rules, retained messages and the like, as nodes exchange them.
//!
//! A *page* is a series of records. Each has the number of its map, its stamp, the lengths of key and value in four bytes each,
//! and then both. The greatest length of a value marks a deleted record.

use std::hash::BuildHasher;

use cluster::{Digest, MapId, Records, Stamp};
use foldhash::quality::FixedState;
use node::{ACCESS, BACKUP, Node, REGISTRATIONS, RETAINED};

use super::Result;

const MAPS: [MapId; 3] = [ACCESS, RETAINED, REGISTRATIONS];
/// Limits of one step, for which the control thread does nothing else.
const STEP_RECORDS: usize = 4_000;
const STEP_BYTES: usize = 512 << 10;

pub struct Record<'a> {
    pub map: MapId,
    pub stamp: Stamp,
    pub key: &'a [u8],
    pub value: Option<&'a [u8]>,
}

impl<'a> Record<'a> {
    pub(super) fn encode(&self, page: &mut Vec<u8>) {
        page.push(self.map.0);
        page.extend([self.stamp.time, self.stamp.node].map(u64::to_be_bytes).as_flattened());
        page.extend(
            [self.key.len() as u32, self.value.map_or(u32::MAX, |it| it.len() as u32)]
                .map(u32::to_be_bytes)
                .as_flattened(),
        );
        page.extend_from_slice(self.key);
        page.extend_from_slice(self.value.unwrap_or_default());
    }

    /// Takes the first record of a page; `None` if it is cut off.
    pub fn take(page: &mut &'a [u8]) -> Option<Record<'a>> {
        let map = MapId(*page.split_off_first()?);
        let mut number = |bytes| Some(page.split_off(..bytes)?.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)));
        let (stamp, key, value) = (Stamp { time: number(8)?, node: number(8)? }, number(4)?, number(4)?);
        let key = page.split_off(..key as usize)?;
        let value = if value == u64::from(u32::MAX) { None } else { Some(page.split_off(..value as usize)?) };
        Some(Record { map, stamp, key, value })
    }
}

/// Scans the maps again and again. The first pass yields all records, and each later one those that have changed.
#[derive(Default)]
pub(super) struct MapScanner {
    /// The position in [`MAPS`], and the state of each.
    at: usize,
    maps: [ScannedMap; 3],
}

#[derive(Default)]
struct ScannedMap {
    /// The digest at the beginning of the last pass. An equal one saves the next pass.
    digest: Option<Digest>,
    /// The sorted hashes of the keys and stamps of the last pass, and those of this one.
    known: Option<Vec<u64>>,
    seen: Vec<u64>,
    /// The last key of this pass.
    after: Option<Vec<u8>>,
}

impl MapScanner {
    /// Appends further records to a page. Returns true at the end of a pass.
    pub async fn step(&mut self, node: &Node, page: &mut Vec<u8>) -> Result<bool> {
        let (id, mut map) = (MAPS[self.at], std::mem::take(&mut self.maps[self.at]));
        let step = node.read_map(id, move |records| (map.step(id, records), map)).await;
        let (found, mut map) = step.ok_or("the node stops")?;
        page.extend(found);
        let has_ended = map.after.is_none();
        if has_ended && (map.known.is_none() || !map.seen.is_empty()) {
            let mut seen = std::mem::take(&mut map.seen);
            let sort = move || {
                seen.sort_unstable();
                seen
            };
            map.known = Some(platform::task::spawn_blocking(sort).await.map_err(|_| "the node stops")?);
        }
        self.maps[self.at] = map;
        self.at = (self.at + usize::from(has_ended)) % MAPS.len();
        Ok(has_ended && self.at == 0)
    }
}

impl ScannedMap {
    fn step(&mut self, map: MapId, records: &dyn Records) -> Vec<u8> {
        let (after, digest) = (self.after.take(), Some(records.buckets().digest()));
        let (mut page, mut count, own) = (Vec::new(), 0, BACKUP.key(""));
        if after.is_none() && std::mem::replace(&mut self.digest, digest) == digest {
            return page;
        }
        records.scan(after.as_deref(), &mut |key, stamp, value| {
            let hash = FixedState::default().hash_one((key, stamp.time, stamp.node));
            self.seen.push(hash);
            let is_new = self.known.as_ref().map_or(value.is_some(), |known| known.binary_search(&hash).is_err());
            if is_new && !(map == ACCESS && key.starts_with(&own)) {
                Record { map, stamp, key, value }.encode(&mut page);
            }
            count += 1;
            self.after = (count == STEP_RECORDS || page.len() >= STEP_BYTES).then(|| key.to_vec());
            self.after.is_none()
        });
        page
    }
}
