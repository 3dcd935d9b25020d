//! Durable records in named spaces of key → value, changed in atomic batches that share one journal and one fsync. This
//! crate knows nothing of MQTT or the network; the caller defines the meaning of keys. The storage engine is fjall, an
//! LSM tree with one journal for all spaces.
#![forbid(unsafe_code)]

mod change_log;
mod files;
mod journal;
mod long_keys;
mod names;
mod rebuild;
mod repair;
pub mod segments;
pub mod spool;
mod tree;

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use fjall::config::{FilterPolicy, PartitioningPolicy, PinningPolicy};
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use parking_lot::Mutex;

pub use change_log::ChangeLog;
use repair::CheckScope;
pub use repair::Damage;

/// Size of the block cache in bytes. It is small, because callers keep nearly all records in memory or read them only once.
const CACHE_BYTES: u64 = 512 << 10;
/// Bytes buffered in memory over all spaces before they are flushed to table files. The engine needs about twice as
/// much memory for them.
const WRITE_BUFFER_BYTES: u64 = 1 << 20;
/// Minimum size of a flush while the store is idle, in bytes.
const IDLE_FLUSH_BYTES: u64 = 256 << 10;
/// Bytes of journal on disk over all spaces before old journals are flushed.
const JOURNAL_BYTES: u64 = 128 << 20;

/// Minimum time between two integrity checks of all files. On a full disk the engine can fail several times a second.
const CHECK_PAUSE: Duration = Duration::from_secs(60);

/// A record store in one directory. Clones are cheap and refer to the same store.
///
/// After a disk error the engine refuses all further operations. The store then closes it, and the next call opens it
/// again, so that a disk that was full for a while does not require a restart. Damaged files are repaired before the
/// engine opens them.
#[derive(Clone)]
pub struct Store(Arc<StoreInner>);

struct StoreInner {
    path: PathBuf,
    state: Mutex<EngineState>,
    /// Reports of repaired damage that [`Store::take_damage`] has not returned yet.
    damage: Mutex<Vec<Damage>>,
}

struct EngineState {
    /// The open storage engine; `None` after an error has closed it.
    engine: Option<Arc<Engine>>,
    /// The files to check before the engine opens them again.
    scope: CheckScope,
    /// The time of the last check of all files.
    checked_at: Option<Instant>,
}

/// The open engine.
struct Engine {
    path: PathBuf,
    database: Database,
    spaces: Mutex<Vec<(Space, Keyspace)>>,
    /// Bytes written since the last flush.
    buffered: AtomicU64,
    /// Whether a flush has happened after which the engine has not yet freed its memory.
    has_flushed_buffers: AtomicBool,
}

/// The name of a keyspace: a separate set of keys and values within the store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Space(Arc<str>);

/// A key and its value.
pub type Record = (Box<[u8]>, Box<[u8]>);

/// The durability that a write has when it returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// In the page cache of the operating system: survives a crash of the process, but not a power failure.
    System,
    /// On disk: survives a power failure.
    Disk,
}

/// The store could not be opened, read or written. A batch whose commit failed was applied completely or not at all,
/// and may be committed again. Anything written since the last successful [`Store::sync`] may be missing on disk and
/// must be written again: Linux reports a failed write-back only once and then treats the lost pages as written.
#[derive(Debug)]
pub struct StoreError {
    path: PathBuf,
    cause: fjall::Error,
}

impl StoreError {
    fn new(path: &Path, cause: fjall::Error) -> StoreError {
        StoreError { path: path.to_owned(), cause }
    }
}

impl std::fmt::Display for StoreError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the record store in {} failed: ", self.path.display())?;
        match &self.cause {
            fjall::Error::Io(error) => error.fmt(f),
            error => error.fmt(f),
        }
    }
}

impl std::error::Error for StoreError {}

/// Creates a directory that only the user of this process can read, because the records are private data.
fn create_private_folder(path: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(path)?;
    std::fs::set_permissions(path, Permissions::from_mode(0o700))
}

impl Store {
    /// Opens the store in `path`, and creates it if there is none. Damaged files are repaired; their damaged parts are
    /// moved to the folder `backup` next to `path`, and [`Store::take_damage`] reports them.
    pub fn open(path: &Path) -> Result<Store, StoreError> {
        Store::new(path, CheckScope::All)
    }

    /// Opens a store that was just created or is empty, without a check of all files.
    fn open_new(path: &Path) -> Result<Store, StoreError> {
        Store::new(path, CheckScope::OwnJournal)
    }

    fn new(path: &Path, scope: CheckScope) -> Result<Store, StoreError> {
        let state = Mutex::new(EngineState { engine: None, scope, checked_at: None });
        let store = Store(Arc::new(StoreInner { path: path.to_owned(), state, damage: Mutex::default() }));
        store.engine()?;
        Ok(store)
    }

    /// Returns the damage found and repaired since the last call.
    pub fn take_damage(&self) -> Vec<Damage> {
        std::mem::take(&mut self.0.damage.lock())
    }

    /// Returns the keyspace with this name, and creates it if necessary.
    pub fn space(&self, name: &str) -> Result<Space, StoreError> {
        let space = Space(name.into());
        self.with_engine(|engine| engine.keyspace(&space).map(drop))?;
        Ok(space)
    }

    /// Applies the changes that `fill` puts into a batch atomically. When it returns, they have the requested
    /// durability.
    pub fn write(&self, durability: Durability, fill: impl FnOnce(&mut Batch<'_>)) -> Result<(), StoreError> {
        let mode = match durability {
            Durability::System => PersistMode::Buffer,
            Durability::Disk => PersistMode::SyncData,
        };
        self.with_engine(|engine| {
            let changes = engine.database.batch().durability(Some(mode));
            let mut batch = Batch { engine, changes, bytes: 0, fault: None };
            fill(&mut batch);
            let Batch { changes, bytes, fault, .. } = batch;
            fault.map_or(Ok(()), Err)?;
            changes.commit()?;
            if engine.buffered.fetch_add(bytes, Ordering::Relaxed) + bytes < WRITE_BUFFER_BYTES {
                return Ok(());
            }
            engine.flush()
        })
    }

    /// All records of a space in the order of their keys. Records with an empty key, or one of more than 65,535 bytes, come last.
    pub fn scan(&self, space: &Space) -> Result<impl Iterator<Item = Result<Record, StoreError>> + use<>, StoreError> {
        let long = self.with_engine(|engine| {
            let exists = engine.database.keyspace_exists(long_keys::SPACE);
            exists.then(|| Ok(engine.long_keyspace()?.prefix(long_keys::prefix(space)))).transpose()
        })?;
        let store = self.clone();
        let long = long.into_iter().flatten().filter_map(move |guard| {
            guard
                .value()
                .map(|stored| long_keys::decode(&stored))
                .map_err(|cause| store.close_after_error(cause))
                .transpose()
        });
        Ok(self.scan_from(space, b"")?.chain(long))
    }

    /// The records of a space from the key `first` on. This is for spaces whose keys have 1 to 65,535 bytes.
    pub fn scan_from(
        &self,
        space: &Space,
        first: &[u8],
    ) -> Result<impl Iterator<Item = Result<Record, StoreError>> + use<>, StoreError> {
        let records = self.with_engine(|engine| Ok(engine.keyspace(space)?.range(first..)))?;
        let store = self.clone();
        Ok(records.map(move |guard| {
            let (key, value) = guard.into_inner().map_err(|cause| store.close_after_error(cause))?;
            Ok((key.as_ref().into(), value.as_ref().into()))
        }))
    }

    /// Writes everything committed so far to disk.
    pub fn sync(&self) -> Result<(), StoreError> {
        self.with_engine(|engine| engine.database.persist(PersistMode::SyncData))
    }

    /// Flushes buffered records to table files and frees their memory, if enough are buffered. Call it when the store is
    /// idle. Returns `false` if the work is unfinished, so that the caller must call again at the next idle time.
    pub fn flush_when_idle(&self) -> Result<bool, StoreError> {
        self.with_engine(Engine::flush_when_idle)
    }

    /// Runs `work` on the engine. After an error the engine is closed, because it would refuse all further operations.
    fn with_engine<T>(&self, work: impl FnOnce(&Engine) -> fjall::Result<T>) -> Result<T, StoreError> {
        let engine = self.engine()?;
        let done = work(&engine);
        drop(engine);
        done.map_err(|cause| self.close_after_error(cause))
    }

    /// The engine. It is opened again if an error has closed it.
    fn engine(&self) -> Result<Arc<Engine>, StoreError> {
        let path = &self.0.path;
        let mut state = self.0.state.lock();
        if let Some(engine) = &state.engine {
            return Ok(Arc::clone(engine));
        }
        repair::finish_replacement(path)
            .and_then(|()| create_private_folder(path))
            .map_err(|error| StoreError::new(path, error.into()))?;
        self.0.damage.lock().extend(repair::repair(path, state.scope)?);
        if state.scope == CheckScope::All {
            state.checked_at = Some(Instant::now());
        }
        let engine = Engine::open(path).map_err(|cause| StoreError::new(path, cause))?;
        Ok(Arc::clone(state.engine.insert(Arc::new(engine))))
    }

    /// Closes the engine after an error. An I/O error of the journal does not indicate damage to other files; after any
    /// other error all files are checked.
    fn close_after_error(&self, cause: fjall::Error) -> StoreError {
        let mut state = self.0.state.lock();
        let closed = state.engine.take();
        if closed.is_some() {
            let is_recent = state.checked_at.is_some_and(|at| at.elapsed() < CHECK_PAUSE);
            let is_journal = matches!(cause, fjall::Error::Io(_));
            state.scope = if is_journal || is_recent { CheckScope::OwnJournal } else { CheckScope::All };
        }
        drop(state);
        drop(closed);
        StoreError::new(&self.0.path, cause)
    }
}

impl Engine {
    fn open(path: &Path) -> fjall::Result<Engine> {
        let builder = Database::builder(path).cache_size(CACHE_BYTES).max_journaling_size(JOURNAL_BYTES);
        let database = builder.worker_threads(1).open()?;
        // Opening has replayed the journal into the engine's write buffers, so they are not empty.
        let buffered = AtomicU64::new(database.write_buffer_size());
        let (spaces, has_flushed_buffers) = (Mutex::default(), AtomicBool::new(false));
        Ok(Engine { path: path.to_owned(), database, spaces, buffered, has_flushed_buffers })
    }

    fn keyspace(&self, space: &Space) -> fjall::Result<Keyspace> {
        let mut spaces = self.spaces.lock();
        if let Some((_, keyspace)) = spaces.iter().find(|(name, _)| name == space) {
            return Ok(keyspace.clone());
        }
        // Only `Engine::flush` flushes the keyspace. Bloom filters are disabled, because callers never look up keys that do
        // not exist.
        let options = KeyspaceCreateOptions::default()
            .max_memtable_size(u64::MAX)
            .filter_policy(FilterPolicy::disabled())
            // The index holds one key per block, and keys may be long. It is read only once, together with the records.
            .index_block_pinning_policy(PinningPolicy::disabled())
            .index_block_partitioning_policy(PartitioningPolicy::disabled());
        let keyspace = self.database.keyspace(&space.0, || options)?;
        names::save(&self.path, keyspace.id(), &space.0)?;
        spaces.push((space.clone(), keyspace.clone()));
        Ok(keyspace)
    }

    fn long_keyspace(&self) -> fjall::Result<Keyspace> {
        self.keyspace(&Space(long_keys::SPACE.into()))
    }

    /// Starts flushing the buffered records to table files.
    ///
    /// The engine could do this by itself, but it would send its worker thread one request per batch, and it deadlocks
    /// once a thousand of them are queued (fjall 3.1, its issue 257). `rotate_memtable` is not part of its documented API.
    fn flush(&self) -> fjall::Result<()> {
        self.buffered.store(0, Ordering::Relaxed);
        self.has_flushed_buffers.store(true, Ordering::Relaxed);
        self.spaces.lock().iter().try_for_each(|(_, keyspace)| keyspace.rotate_memtable().map(drop))
    }

    /// See [`Store::flush_when_idle`].
    fn flush_when_idle(&self) -> fjall::Result<bool> {
        if self.buffered.load(Ordering::Relaxed) >= IDLE_FLUSH_BYTES {
            self.flush()?;
            return Ok(false);
        }
        if self.has_flushed_buffers.swap(false, Ordering::Relaxed) {
            // The engine frees flushed buffers only when the next flush of any keyspace begins, so trigger a tiny flush.
            let mark = self.keyspace(&Space("rest".into()))?;
            mark.insert(b"rest", b"")?;
            mark.rotate_memtable()?;
        }
        Ok(true)
    }
}

/// Changes that are committed atomically.
pub struct Batch<'a> {
    engine: &'a Engine,
    changes: fjall::OwnedWriteBatch,
    bytes: u64,
    /// The error that prevents the commit.
    fault: Option<fjall::Error>,
}

impl Batch<'_> {
    /// Sets a key, which may have any length.
    pub fn put(&mut self, space: &Space, key: &[u8], value: &[u8]) {
        self.bytes += (key.len() + value.len()) as u64;
        match self.locate(space, key) {
            Ok((keyspace, None)) => self.changes.insert(&keyspace, key, value),
            Ok((keyspace, Some(digest))) => self.changes.insert(&keyspace, digest, long_keys::stored_value(key, value)),
            Err(fault) => self.fault = Some(fault),
        }
    }

    /// Removes a key. It need not exist.
    pub fn delete(&mut self, space: &Space, key: &[u8]) {
        self.bytes += key.len() as u64;
        match self.locate(space, key) {
            Ok((keyspace, digest)) => self.changes.remove(&keyspace, digest.as_deref().unwrap_or(key)),
            Err(fault) => self.fault = Some(fault),
        }
    }

    /// Returns the keyspace of a record, and the key that replaces a long one.
    fn locate(&self, space: &Space, key: &[u8]) -> fjall::Result<(Keyspace, Option<Vec<u8>>)> {
        if long_keys::is_long(key) {
            Ok((self.engine.long_keyspace()?, Some(long_keys::stored_key(space, key))))
        } else {
            Ok((self.engine.keyspace(space)?, None))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    fn record(key: &str, value: &str) -> (Box<[u8]>, Box<[u8]>) {
        (key.as_bytes().into(), value.as_bytes().into())
    }

    /// Waits until the buffered records are in table files, except for a remainder too small for a flush.
    fn flush_fully(store: &Store) {
        let until = Instant::now() + Duration::from_secs(20);
        let waiting = || store.engine().expect("open").database.write_buffer_size();
        while !store.flush_when_idle().expect("rests") || waiting() > WRITE_BUFFER_BYTES {
            assert!(Instant::now() < until, "{} bytes wait", waiting());
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_key_of_any_length_is_stored_replaced_and_removed() {
        let (dir, copy) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
        let keys = [0, 1, 65_535, 65_536, 65_537, 200_000].map(|length| "k".repeat(length));
        {
            let store = Store::open(dir.path()).expect("opens");
            let [one, other] = ["one", "one more"].map(|name| store.space(name).expect("a space"));
            for (space, value) in [(&one, b"old"), (&one, b"new"), (&other, b"its")] {
                let all = |batch: &mut Batch<'_>| keys.iter().for_each(|key| batch.put(space, key.as_bytes(), value));
                store.write(Durability::System, all).expect("writes");
            }
            store.write(Durability::Disk, |batch| batch.delete(&one, keys[3].as_bytes())).expect("writes");
        }
        rebuild::rebuild(dir.path(), copy.path()).expect("a repair copies the records");
        for path in [dir.path(), copy.path()] {
            let store = Store::open(path).expect("opens");
            let stored = |name| {
                let all = store.scan(&store.space(name).expect("a space")).expect("scans");
                std::collections::BTreeSet::from_iter(all.map(|record| record.expect("a record")))
            };
            assert!(stored("one") == [0, 1, 2, 4, 5].map(|at| record(&keys[at], "new")).into());
            assert!(stored("one more") == keys.each_ref().map(|key| record(key, "its")).into());
        }
    }

    #[test]
    fn committed_records_survive_reopening() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        {
            let store = Store::open(dir.path()).expect("opens");
            let space = store.space("retained").expect("a space");
            let both = |batch: &mut Batch<'_>| {
                batch.put(&space, b"a", b"1");
                batch.put(&space, b"b", b"2");
            };
            store.write(Durability::System, both).expect("writes");
            let other = |batch: &mut Batch<'_>| {
                batch.delete(&space, b"a");
                batch.put(&space, b"c", b"3");
            };
            store.write(Durability::Disk, other).expect("writes");
        }
        let store = Store::open(dir.path()).expect("opens again");
        let space = store.space("retained").expect("the space");
        let records: Vec<_> = store.scan(&space).expect("scans").map(|r| r.expect("reads")).collect();
        assert_eq!(records, [record("b", "2"), record("c", "3")]);
        assert_eq!(store.scan_from(&space, b"bb").expect("scans").count(), 1);
    }

    /// Small batches arrive faster than the engine flushes them.
    #[test]
    fn many_small_batches_are_flushed_from_memory() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = Store::open(dir.path()).expect("opens");
        let space = store.space("retained").expect("a space");
        for n in 0..60_000u32 {
            let one = |batch: &mut Batch<'_>| batch.put(&space, &n.to_be_bytes(), &[7; 200]);
            store.write(Durability::System, one).expect("writes");
        }
        flush_fully(&store);
        assert_eq!(store.scan(&space).expect("scans").count(), 60_000);
    }

    #[test]
    fn the_index_of_long_keys_is_not_kept_in_memory() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = Store::open(dir.path()).expect("opens");
        let space = store.space("retained").expect("a space");
        let key = |n: u32| [&n.to_be_bytes()[..], &[7; 60_000]].concat();
        for n in 0..200 {
            store.write(Durability::System, |batch| batch.put(&space, &key(n), b"v")).expect("writes");
        }
        flush_fully(&store);
        let keyspace = store.engine().expect("open").keyspace(&space).expect("the space");
        assert_eq!(fjall::AbstractTree::pinned_block_index_size(&keyspace.tree), 0);
        let keys = store.scan(&space).expect("scans").map(|record| record.expect("reads").0);
        assert!(keys.eq((0..200).map(|n| Box::from(key(n)))));
    }

    #[test]
    fn spaces_are_separate() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = Store::open(dir.path()).expect("opens");
        let (one, two) = (store.space("one").expect("one"), store.space("two").expect("two"));
        store.write(Durability::System, |batch| batch.put(&one, b"k", b"v")).expect("writes");
        assert_eq!(store.scan(&two).expect("scans").count(), 0);
    }

    #[test]
    fn opening_a_file_as_a_store_reports_its_path() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("file");
        std::fs::write(&path, b"x").expect("writes");
        let error = Store::open(&path).err().expect("refused").to_string();
        assert!(error.contains("file"), "{error}");
    }
}
