//! The dead letters that a queue keeps on the disk of its node (decisions/rules.md#dead-letters). They are a spool, which is made for the first one.
//!
//! A stored dead letter has the creation time of its record (8 bytes, big endian), and then record format 1.

use std::io;
use std::mem::take;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mqtt::Epoch;
use parking_lot::Mutex;
use pipeline::{DeadLetter, Record, format};
use store::spool::Spool;
use tokio::task::spawn_blocking;

use super::disk::await_job;
use super::refused_keys::RefusedKeys;

/// A page ends with the segment that takes it beyond this size.
const PAGE_BYTES_MAX: usize = 2 << 20;

pub(super) struct StoredLetters {
    directory: PathBuf,
    /// Only threads for blocking work take this lock.
    spool: Mutex<Option<Spool>>,
    state: Mutex<State>,
    /// The order keys that have added a dead letter at the limit.
    pub refused: RefusedKeys,
}

#[derive(Default)]
struct State {
    /// The encoded dead letters that the spool has not got.
    new: Vec<Vec<u8>>,
    /// The number and the bytes of all dead letters.
    count: u64,
    bytes: u64,
    /// The bytes that the disk has not taken.
    unwritten_bytes: u64,
}

impl StoredLetters {
    pub fn new(buffer_directory: &Path) -> Arc<StoredLetters> {
        let (spool, state, refused) = Default::default();
        Arc::new(StoredLetters { directory: StoredLetters::directory(buffer_directory), spool, state, refused })
    }

    pub fn directory(buffer_directory: &Path) -> PathBuf {
        buffer_directory.with_added_extension("dead")
    }

    /// Counts the dead letters that an earlier queue has left.
    pub async fn open(self: &Arc<Self>) -> Result<(), String> {
        if !self.directory.exists() {
            return Ok(());
        }
        let this = self.clone();
        await_job(spawn_blocking(move || this.run(|_| Ok(())).map_err(|why| this.describe(&why)))).await
    }

    /// Adds a dead letter. The next work on the disk writes it.
    pub fn add(&self, record: &Record, time: Epoch, error: &str) {
        let letter = [&record.created.0.to_be_bytes(), &format::encode_dead_letter(record, time, error)[..]].concat();
        let (state, bytes) = (&mut *self.state.lock(), letter.len() as u64);
        (state.count, state.bytes) = (state.count + 1, state.bytes + bytes);
        state.unwritten_bytes += bytes;
        state.new.push(letter);
    }

    pub fn count(&self) -> u64 {
        self.state.lock().count
    }

    pub fn bytes(&self) -> u64 {
        self.state.lock().bytes
    }

    pub fn unwritten_bytes(&self) -> u64 {
        self.state.lock().unwritten_bytes
    }

    /// Writes the new dead letters, and drops the oldest beyond `bytes_max`. Returns the number of dropped and damaged ones.
    pub async fn write(self: &Arc<Self>, bytes_max: u64) -> Result<u64, String> {
        self.with_spool(move |spool| {
            let before = spool.unread_count();
            spool.bytes_max = bytes_max;
            spool.write()?;
            spool.evict(|_| ())?;
            Ok((before - spool.unread_count()).max(take(&mut spool.damaged)))
        })
        .await
    }

    pub async fn sync(self: &Arc<Self>) -> Result<(), String> {
        self.with_spool(Spool::sync).await
    }

    /// The number that the next dead letter gets.
    pub async fn next_number(self: &Arc<Self>) -> Result<u64, String> {
        self.with_spool(|spool| Ok(spool.new_numbers().end)).await
    }

    /// Returns a page of dead letters, the newest first. It is shorter if they are large.
    pub async fn page(self: &Arc<Self>, skip: usize, limit: usize) -> Result<Vec<DeadLetter>, String> {
        self.with_spool(move |spool| {
            let (all, mut page, mut bytes) = (spool.new_numbers(), Vec::new(), 0);
            let end = all.end.saturating_sub(skip as u64);
            let start = end.saturating_sub(limit as u64).max(all.start);
            for segment in spool.segment_numbers().rev() {
                let letters = read(spool, segment.start.max(start)..segment.end.min(end))?;
                bytes += letters.iter().map(|letter| letter.record.data.len()).sum::<usize>();
                page.extend(letters.into_iter().rev());
                if bytes > PAGE_BYTES_MAX {
                    break;
                }
            }
            Ok(page)
        })
        .await
    }

    /// Returns the dead letters of the oldest segment that has some below the number `end`, and the number that follows them.
    pub async fn oldest(self: &Arc<Self>, end: u64) -> Result<Option<(Vec<DeadLetter>, u64)>, String> {
        self.with_spool(move |spool| {
            let start = spool.new_numbers().start;
            let mut parts = spool.segment_numbers().map(|segment| segment.start.max(start)..segment.end.min(end));
            parts.find(|part| !part.is_empty()).map(|part| Ok((read(spool, part.clone())?, part.end))).transpose()
        })
        .await
    }

    /// Deletes the dead letters below a number, and returns how many they were.
    pub async fn delete_before(self: &Arc<Self>, number: u64) -> Result<u64, String> {
        self.with_spool(move |spool| {
            let before = spool.unread_count();
            spool.finish_before(number);
            spool.sync().map(|()| before - spool.unread_count())
        })
        .await
    }

    /// Releases the directory for a later queue. It is removed if it has no dead letters.
    pub async fn close(self: &Arc<Self>) -> Result<(), String> {
        let synced = self.sync().await;
        let this = self.clone();
        *self.state.lock() = State::default();
        let close = move || {
            let empty = this.spool.lock().take().filter(|spool| spool.unread_count() == 0);
            empty.map_or(Ok(()), |mut spool| spool.remove().map_err(|why| this.describe(&why)))
        };
        synced.and(await_job(spawn_blocking(close)).await)
    }

    /// Runs `work` on a thread for blocking work, after the spool has got the new dead letters. It does not run without any.
    async fn with_spool<T: Default + Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Spool) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        if self.count() == 0 {
            return Ok(T::default());
        }
        let this = self.clone();
        await_job(spawn_blocking(move || this.run(work).map_err(|why| this.describe(&why)))).await
    }

    fn run<T>(&self, work: impl FnOnce(&mut Spool) -> io::Result<T>) -> io::Result<T> {
        let mut slot = self.spool.lock();
        let spool = match &mut *slot {
            Some(spool) => spool,
            none => none.insert(Spool::open(&self.directory, u64::MAX, u64::from_ne_bytes(platform::random::bytes()))?),
        };
        let new = take(&mut self.state.lock().new);
        new.iter().for_each(|letter| spool.append(&[letter]));
        let result = work(spool);
        let state = &mut *self.state.lock();
        let new_bytes: u64 = state.new.iter().map(|letter| letter.len() as u64).sum();
        state.count = spool.unread_count() + state.new.len() as u64;
        state.bytes = spool.used_bytes() + new_bytes;
        state.unwritten_bytes = spool.unwritten_bytes() as u64 + new_bytes;
        result
    }

    fn describe(&self, error: &io::Error) -> String {
        format!("{}: {error}", self.directory.display())
    }
}

fn read(spool: &Spool, numbers: Range<u64>) -> io::Result<Vec<DeadLetter>> {
    let mut letters = Vec::new();
    let decode = |number: u64, bytes: &[u8]| {
        let (created, rest) = bytes.split_first_chunk()?;
        format::decode_dead_letter(number + 1, Epoch(u64::from_be_bytes(*created)), rest)
    };
    spool.peek(numbers, |number, bytes| letters.extend(decode(number, bytes)))?;
    Ok(letters)
}
