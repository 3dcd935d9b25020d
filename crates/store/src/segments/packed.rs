//! Compaction of the journal. A file without live bytes is removed. Adjacent files that are less than half live are merged
//! into one *packed* file, in which the live bytes keep their addresses. A packed file has an index record, the bytes, a
//! copy of the index, and the offset of that copy (8 bytes). The index lists the start and end of each extent.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::catalog::{Catalog, JournalFile, create_new, remove};
use super::reader::{intersection, read_until_full_or_eof, record_at};
use super::{SEGMENT_BYTES, record};

/// The record number that marks the index record of a packed file.
const INDEX: u64 = 1;
/// Bytes that one extent takes in the two copies of the index together.
const EXTENT_BYTES: u64 = 32;
/// A file smaller than this is merged with its neighbours, even if most of it is live.
const SMALL_BYTES: u64 = 256 << 10;
/// Minimum number of packed files that one compaction call may write before it yields to other work.
const FILES_MIN: usize = 8;

/// Says which files are worth a copy of their live bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Packing {
    /// Files that are less than half live.
    Cheap,
    /// For a short disk: also those with an eighth of dead bytes, unless another journal shares them.
    Tight,
}

/// Adjacent journal files that are merged into one packed file.
#[derive(Default)]
struct FilesToMerge {
    files: Vec<JournalFile>,
    extents: Vec<Range<u64>>,
    bytes: u64,
}

impl Catalog {
    /// Frees the bytes below the address `before`, except for the sorted `live` ranges. If `must_yield` returns true, the
    /// remaining copying is left to the next call.
    pub fn compact(
        &self,
        before: u64,
        live: &[Range<u64>],
        packing: Packing,
        mut must_yield: impl FnMut() -> bool,
    ) -> io::Result<()> {
        self.recount_links();
        let before = if packing == Packing::Cheap { self.oldest_followed(before) } else { before };
        let mut files: Vec<JournalFile> = self.files.lock().values().copied().collect();
        // Never compact the last file: at start-up it shows where the journal ends.
        files.pop();
        let (mut runs, mut open, mut last_end) = (Vec::new(), FilesToMerge::default(), 0);
        for entry in files.into_iter().take_while(|entry| entry.end <= before) {
            let later = &live[live.partition_point(|extent| extent.end <= entry.start)..];
            let own = later.iter().take_while(|extent| extent.start < entry.end);
            let own = own.map(|extent| intersection(extent, &(entry.start..entry.end)));
            let bytes: u64 = own.clone().map(|extent| extent.end - extent.start + EXTENT_BYTES).sum();
            if bytes == 0 {
                self.replace_files(&[entry], None)?;
                continue;
            }
            let share = self.share_of(&entry);
            let dead_max = if packing == Packing::Tight && share == entry.bytes { share / 8 } else { share / 2 };
            let stays = bytes + dead_max >= share && entry.bytes >= SMALL_BYTES;
            // Do not merge files across the address range of a lost file with live data: a repair must be able to fill that
            // range.
            let gap = live.partition_point(|extent| extent.end <= last_end);
            let follows_loss = last_end < entry.start && live.get(gap).is_some_and(|extent| extent.start < entry.start);
            last_end = entry.end;
            if stays || follows_loss || open.bytes + bytes > SEGMENT_BYTES / 2 {
                runs.push(std::mem::take(&mut open));
            }
            if !stays {
                open.files.push(entry);
                open.extents.extend(own);
                open.bytes += bytes;
            }
        }
        let pays = |run: &FilesToMerge| run.files.len() > 1 || run.files.iter().any(|file| file.bytes >= SMALL_BYTES);
        let runs = runs.into_iter().chain([open]).filter(pays).enumerate();
        runs.take_while(|(done, _)| *done < FILES_MIN || !must_yield()).try_for_each(|(_, run)| {
            let result = self.write_packed_file(&run);
            self.copied_bytes.store(0, Ordering::Relaxed);
            result
        })
    }

    fn write_packed_file(&self, FilesToMerge { files, extents, .. }: &FilesToMerge) -> io::Result<()> {
        let path = self.dir.join("new-packed");
        let read = |some: &[Range<u64>]| {
            let bytes = some.iter().map(|extent| extent.end - extent.start).sum();
            self.read(some).inspect(|_| _ = self.copied_bytes.fetch_add(bytes, Ordering::Relaxed))
        };
        let write = |file| write_extents(&file, extents, read).and_then(|bytes| file.sync_data().map(|()| bytes));
        let bytes = create_new(&path).and_then(write).inspect_err(|_| drop(remove(&path)))?;
        let entry = JournalFile { start: files[0].start, end: files[files.len() - 1].end, salt: None, bytes };
        fs::rename(&path, self.path(entry))?;
        self.sync_directories()?;
        self.replace_files(files, Some(entry))
    }

    /// Stores repaired bytes as a new file in the address gap between two files. The next compaction merges such files.
    pub(super) fn fill_gap(&self, start: u64, bytes: &[u8]) -> io::Result<()> {
        let range = start..start + bytes.len() as u64;
        let is_before = |entry: &JournalFile| entry.salt.is_some() && entry.start < start;
        if self.files_overlapping(&range).iter().all(is_before) && self.files.lock().range(range.end..).next().is_some()
        {
            let (entry, path) = (JournalFile { start, end: range.end, salt: None, bytes: 0 }, self.dir.join("new-gap"));
            let bytes = write_extents(&create_new(&path)?, &[range], |_| Ok(vec![Bytes::copy_from_slice(bytes)]))?;
            fs::rename(path, self.path(entry))?;
            self.push(JournalFile { bytes, ..entry });
        }
        Ok(())
    }

    fn replace_files(&self, old: &[JournalFile], new: Option<JournalFile>) -> io::Result<()> {
        {
            let (_no_readers, mut files) = (self.reading.write(), self.files.lock());
            old.iter().for_each(|entry| _ = files.remove(&entry.start));
            // Forget the files that a repair has added in this range during the compaction. The next start deletes them from
            // disk.
            new.iter().for_each(|new| files.retain(|start, _| !(new.start..new.end).contains(start)));
            files.extend(new.map(|new| (new.start, new)));
        }
        let new = new.map(|new| self.path(new));
        old.iter().filter(|entry| Some(self.path(**entry)) != new).try_for_each(|entry| self.recycle_or_remove(*entry))
    }
}

/// Writes the index and the extents of a packed file. Returns the size of the file.
fn write_extents(
    file: &File,
    extents: &[Range<u64>],
    read: impl Fn(&[Range<u64>]) -> io::Result<Vec<Bytes>>,
) -> io::Result<u64> {
    let numbers: Vec<_> = extents.iter().flat_map(|e| [e.start, e.end]).map(u64::to_be_bytes).collect();
    let (mut index, mut out) = (Vec::new(), BufWriter::new(file));
    record::encode(&mut index, 0, INDEX, &numbers);
    out.write_all(&index)?;
    let mut offset = index.len() as u64;
    for some in extents.chunks(256) {
        for bytes in read(some)? {
            out.write_all(&bytes)?;
            offset += bytes.len() as u64;
        }
    }
    out.write_all(&[&index[..], &offset.to_be_bytes()].concat())?;
    out.flush()?;
    Ok(file.metadata()?.len())
}

/// The extents of a packed file, with their offsets.
pub(super) fn read_index(file: &File) -> io::Result<Vec<(Range<u64>, u64)>> {
    let mut index = record_at(file, 0, INDEX)?;
    if index.is_none() {
        let (mut offset, size) = ([0; 8], file.metadata()?.len());
        read_until_full_or_eof(file, &mut offset, size.saturating_sub(8))?;
        index = record_at(file, u64::from_be_bytes(offset).min(size), INDEX)?;
    }
    let index = index.unwrap_or_default();
    let mut offset = (record::HEADER_BYTES + index.len()) as u64;
    let extent = |pair: &[[u8; 8]; 2]| {
        let [start, end] = pair.map(u64::from_be_bytes);
        offset += end - start;
        (start..end, offset - (end - start))
    };
    Ok(index.as_chunks().0.as_chunks().0.iter().map(extent).collect())
}
