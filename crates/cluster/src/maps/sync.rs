//! Anti-entropy of the replicated maps with one peer, sent in chunks that fit its lane.

use super::{BucketBitmap, Stamp, bucket_of, contains_bucket};
use crate::effects::{MapId, Records};
use crate::machine::frame;
use crate::wire::{ByteReader, put_bytes};

/// Approximate size of a chunk.
pub(crate) const CHUNK_BYTES: usize = 64 * 1024;
/// Maximum number of records examined for one chunk.
const VISITS_MAX: usize = 20_000;

/// A transfer to one peer, sent chunk by chunk.
#[derive(Debug)]
pub(crate) enum MapTransfer {
    /// All records of the map, and a marker at the end.
    Full { map: MapId, after: Option<Vec<u8>> },
    /// Keys and stamps of the buckets that differ.
    Summary { map: MapId, buckets: BucketBitmap, after: Option<Vec<u8>> },
    /// Records of a key range that the peer lacks or holds in an older version, according to its summary.
    Newer {
        map: MapId,
        buckets: BucketBitmap,
        after: Option<Vec<u8>>,
        upto: Option<Vec<u8>>,
        theirs: Vec<(Vec<u8>, Stamp)>,
    },
    /// Records that the peer has requested. The last key is sent next.
    Wanted { map: MapId, keys: Vec<Vec<u8>> },
}

impl MapTransfer {
    pub fn map(&self) -> MapId {
        match self {
            Self::Full { map, .. } | Self::Summary { map, .. } | Self::Newer { map, .. } | Self::Wanted { map, .. } => {
                *map
            }
        }
    }

    /// Writes the next chunk and returns the kind of its frame (`None`: there is nothing to send), and whether it was
    /// the last one.
    pub fn next_chunk(&mut self, records: &dyn Records, out: &mut Vec<u8>) -> (Option<u8>, bool) {
        out.clear();
        out.push(self.map().0);
        let empty = out.len();
        match self {
            Self::Full { after, .. } => {
                let (last, done) = scan_chunk(records, after.as_deref(), |key, stamp, value| {
                    put_entry(out, key, stamp, value);
                    out.len() < CHUNK_BYTES
                });
                *after = last;
                // The peer waits for the end marker, even if the map is empty.
                (Some(if done { frame::MAP_LAST } else { frame::MAP_WRITE }), done)
            }
            Self::Newer { buckets, after, upto, theirs, .. } => {
                let mut beyond = false;
                let (last, done) = scan_chunk(records, after.as_deref(), |key, stamp, value| {
                    beyond = upto.as_deref().is_some_and(|upto| key > upto);
                    if beyond {
                        return false;
                    }
                    let held = theirs.binary_search_by(|(k, _)| k.as_slice().cmp(key)).ok().map(|i| theirs[i].1);
                    if contains_bucket(buckets, bucket_of(key)) && held.is_none_or(|held| held < stamp) {
                        put_entry(out, key, stamp, value);
                    }
                    out.len() < CHUNK_BYTES
                });
                *after = last;
                ((out.len() > empty).then_some(frame::MAP_WRITE), done || beyond)
            }
            Self::Wanted { keys, .. } => {
                while let Some(key) = keys.pop() {
                    records.read(&key, &mut |stamp, value| put_entry(out, &key, stamp, value));
                    if out.len() >= CHUNK_BYTES {
                        break;
                    }
                }
                ((out.len() > empty).then_some(frame::MAP_WRITE), keys.is_empty())
            }
            Self::Summary { buckets, after, .. } => {
                let mut list = Vec::new();
                let (last, done) = scan_chunk(records, after.as_deref(), |key, stamp, _| {
                    if contains_bucket(buckets, bucket_of(key)) {
                        put_bytes(&mut list, key);
                        list.extend_from_slice(&stamp.encode());
                    }
                    list.len() < CHUNK_BYTES
                });
                out.extend_from_slice(buckets);
                put_option(out, after.as_deref());
                put_option(out, last.as_deref().filter(|_| !done));
                out.extend_from_slice(&list);
                *after = last;
                (Some(frame::MAP_SUMMARY), done)
            }
        }
    }

    /// Compares a summary of the peer with the records held here. Returns the keys to request from the peer, and the
    /// transfer of the records that it lacks. `None` if the summary is malformed.
    pub fn compare_summary(map: MapId, records: &dyn Records, body: &[u8]) -> Option<(Vec<Vec<u8>>, MapTransfer)> {
        let mut reader = ByteReader(body);
        let buckets: BucketBitmap = reader.take(size_of::<BucketBitmap>())?.try_into().ok()?;
        let after = read_option(&mut reader)?;
        let upto = read_option(&mut reader)?;
        let (mut wanted, mut theirs) = (Vec::new(), Vec::<(Vec<u8>, Stamp)>::new());
        while !reader.is_empty() {
            let key = reader.varint_bytes()?;
            let stamp = Stamp::decode(reader.take(16)?)?;
            if records.stamp(key).is_none_or(|held| held < stamp) {
                wanted.push(key.to_vec());
            }
            theirs.push((key.to_vec(), stamp));
        }
        // Senders use ascending keys, but sort anyway: the binary search must not rely on the peer.
        theirs.sort();
        Some((wanted, MapTransfer::Newer { map, buckets, after, upto, theirs }))
    }
}

/// Scans from after the key `after`. Returns the key at which to continue, and whether the end was reached.
fn scan_chunk(
    records: &dyn Records,
    after: Option<&[u8]>,
    mut visit: impl FnMut(&[u8], Stamp, Option<&[u8]>) -> bool,
) -> (Option<Vec<u8>>, bool) {
    let (mut last, mut visits, mut done) = (after.map(<[u8]>::to_vec), 0, true);
    records.scan(after, &mut |key, stamp, value| {
        visits += 1;
        if visit(key, stamp, value) && visits < VISITS_MAX {
            return true;
        }
        last = Some(key.to_vec());
        done = false;
        false
    });
    (last, done)
}

pub(crate) fn put_entry(out: &mut Vec<u8>, key: &[u8], stamp: Stamp, value: Option<&[u8]>) {
    put_bytes(out, key);
    out.extend_from_slice(&stamp.encode());
    put_option(out, value);
}

fn put_option(out: &mut Vec<u8>, value: Option<&[u8]>) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        put_bytes(out, value);
    }
}

fn read_option(reader: &mut ByteReader<'_>) -> Option<Option<Vec<u8>>> {
    match reader.byte()? {
        0 => Some(None),
        _ => Some(Some(reader.varint_bytes()?.to_vec())),
    }
}

/// Decodes entries written by [`put_entry`]. Returns whether all of them were well-formed.
pub(crate) fn read_entries(body: &[u8], mut each: impl FnMut(&[u8], Stamp, Option<&[u8]>)) -> bool {
    let mut reader = ByteReader(body);
    while !reader.is_empty() {
        let mut one = || {
            let key = reader.varint_bytes()?;
            let stamp = Stamp::decode(reader.take(16)?)?;
            let value = if reader.byte()? == 0 { None } else { Some(reader.varint_bytes()?) };
            Some((key, stamp, value))
        };
        let Some((key, stamp, value)) = one() else { return false };
        each(key, stamp, value);
    }
    true
}
