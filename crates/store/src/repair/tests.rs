use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;

use super::*;
use crate::{Batch, Durability, Store};

const PAGE: u64 = 4096;

type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// Kinds of damage to a file.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Zeros,
    FlippedBit,
    Cut,
}

impl Fault {
    fn apply(self, path: &Path, at: u64) {
        let file = OpenOptions::new().read(true).write(true).open(path).expect("opens");
        let len = file.metadata().expect("a file").len();
        match self {
            Fault::Zeros => {
                file.write_all_at(&vec![0; PAGE.min(len - at) as usize], at).expect("writes");
            }
            Fault::FlippedBit => {
                let at = (at + 1237 % (len - at)).min(len - 1);
                let mut byte = [0];
                file.read_exact_at(&mut byte, at).expect("reads");
                file.write_all_at(&[byte[0] ^ 1 << (at % 8)], at).expect("writes");
            }
            Fault::Cut => file.set_len(at).expect("cuts"),
        }
    }
}

/// A temporary directory, in memory if possible, because these tests open hundreds of stores.
fn directory() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a directory")
}

/// A store and its records.
struct Sample {
    root: tempfile::TempDir,
    records: Records,
}

impl Sample {
    /// Creates 24 records of 30 bytes to 12 kB in two spaces, each committed separately, and optionally flushes them to
    /// tables.
    fn new(in_tables: bool) -> Sample {
        let root = directory();
        let mut records = Records::new();
        let store = Store::open(&root.path().join("store")).expect("opens");
        for n in 0..24u32 {
            let len = [30, 500, 4_000, 12_000][n as usize % 4];
            let (key, value) = (format!("key {n:03}").into_bytes(), vec![n as u8 + 1; len]);
            let space = store.space(space_of(&key)).expect("a space");
            let put = |batch: &mut Batch<'_>| batch.put(&space, &key, &value);
            store.write(Durability::System, put).expect("writes");
            records.insert(key, value);
        }
        if in_tables {
            let engine = store.engine().expect("open");
            for (_, keyspace) in engine.spaces.lock().iter() {
                keyspace.rotate_memtable_and_wait().expect("flushes");
            }
        }
        drop(store);
        // The engine truncates the unused end of the journal when it opens the store.
        drop(Store::open(&root.path().join("store")).expect("opens"));
        Sample { root, records }
    }

    fn copy(&self) -> SampleCopy {
        let root = directory();
        copy_folder(&self.root.path().join("store"), &root.path().join("store"));
        SampleCopy(root)
    }

    fn files(&self) -> Vec<PathBuf> {
        let mut files = Vec::new();
        let store = self.root.path().join("store");
        let mut folders = vec![store.clone()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).expect("a folder") {
                let path = entry.expect("an entry").path();
                if path.is_dir() {
                    folders.push(path);
                } else {
                    files.push(path.strip_prefix(&store).expect("within").to_owned());
                }
            }
        }
        files.sort();
        files
    }
}

fn space_of(key: &[u8]) -> &'static str {
    if key.last().is_some_and(|last| last % 2 == 0) { "even" } else { "odd" }
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir(to).expect("a folder");
    for entry in fs::read_dir(from).expect("a folder") {
        let path = entry.expect("an entry").path();
        let to = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy_folder(&path, &to);
        } else {
            fs::copy(&path, &to).expect("copies");
        }
    }
}

struct SampleCopy(tempfile::TempDir);

impl SampleCopy {
    fn path(&self) -> PathBuf {
        self.0.path().join("store")
    }

    /// Opens the store and checks that it remains usable: it accepts a record, and is undamaged the next time.
    fn open(&self, why: &str) -> (Records, Vec<Damage>) {
        let store = Store::open(&self.path()).unwrap_or_else(|error| panic!("{why}: {error}"));
        let damage = store.take_damage();
        let records = all(&store);
        let space = store.space("even").expect("a space");
        store.write(Durability::Disk, |batch| batch.put(&space, b"new", b"new")).expect("writes");
        drop(store);
        let store = Store::open(&self.path()).unwrap_or_else(|error| panic!("{why}, again: {error}"));
        assert_eq!(store.take_damage(), [], "{why}: the repaired store is undamaged");
        let mut again = all(&store);
        assert_eq!(again.remove(&b"new"[..]).as_deref(), Some(&b"new"[..]), "{why}");
        assert!(again == records, "{why}: the records differ the next time");
        (records, damage)
    }
}

fn all(store: &Store) -> Records {
    let records = ["even", "odd"].into_iter().flat_map(|space| {
        let space = store.space(space).expect("a space");
        store.scan(&space).expect("scans").map(|record| record.expect("reads")).collect::<Vec<_>>()
    });
    records.map(|(key, value)| (key.into(), value.into())).collect()
}

/// The range of the batch with that record in a journal.
fn batch_of(journal: &[u8], key: &[u8], value: &[u8]) -> std::ops::Range<u64> {
    let at = journal.windows(key.len()).position(|bytes| bytes == key).expect("is there") as u64;
    at - 34..at + (key.len() + value.len()) as u64 + 13
}

#[test]
fn all_intact_batches_survive_damage_to_any_page_of_the_journal() {
    let sample = Sample::new(false);
    let journal = fs::read(sample.root.path().join("store/0.jnl")).expect("reads");
    let batches: Vec<_> =
        sample.records.iter().map(|(key, value)| (key, value, batch_of(&journal, key, value))).collect();
    for fault in [Fault::Zeros, Fault::FlippedBit, Fault::Cut] {
        for at in (0..journal.len() as u64).step_by(PAGE as usize) {
            let why = format!("{fault:?} at {at}");
            let copy = sample.copy();
            fault.apply(&copy.path().join("0.jnl"), at);
            let damaged = if matches!(fault, Fault::Cut) { at..u64::MAX } else { at..at + PAGE };
            let (records, damage) = copy.open(&why);
            for (key, value, batch) in &batches {
                let is_intact = batch.end <= damaged.start || batch.start >= damaged.end;
                let found = records.get(*key);
                assert!(found.is_none_or(|found| found == *value), "{why}: {key:?} has another value");
                assert!(found.is_some() || !is_intact, "{why}: {key:?} is missing");
            }
            if records.len() < sample.records.len() && !matches!(fault, Fault::Cut) {
                assert_eq!(damage.len(), 1, "{why}");
                assert_eq!(damage[0].files, [Path::new("0.jnl")]);
                let backup = damage[0].backup.as_ref().expect("a copy");
                assert!(fs::read_dir(backup).expect("a folder").next().is_some());
            }
        }
    }
}

#[test]
fn damage_to_any_file_loses_only_the_records_in_it() {
    let sample = Sample::new(true);
    for journal in ["with", "without"] {
        for file in sample.files() {
            for fault in [Some(Fault::Zeros), Some(Fault::FlippedBit), Some(Fault::Cut), None] {
                let why = format!("{fault:?} of {} {journal} the journal", file.display());
                let copy = sample.copy();
                let path = copy.path().join(&file);
                let len = fs::metadata(&path).expect("a file").len();
                match fault {
                    Some(fault) if len > 0 => fault.apply(&path, len / 2 / PAGE * PAGE),
                    Some(_) => continue,
                    None => fs::remove_file(&path).expect("removes"),
                }
                // The engine may remove the journal once all records are in tables.
                if journal == "without" && copy.path().join("0.jnl").exists() {
                    Fault::Cut.apply(&copy.path().join("0.jnl"), 0);
                }
                let (records, damage) = copy.open(&why);
                let is_table = file.parent().is_some_and(|folder| folder.ends_with("tables"));
                let missing: Vec<_> =
                    sample.records.iter().filter(|(key, value)| records.get(*key) != Some(value)).collect();
                if journal == "with" || !is_table {
                    assert!(missing.is_empty(), "{why}: {} are missing", missing.len());
                }
                if !missing.is_empty() {
                    let spaces = damage[0].spaces.as_ref().expect("is known");
                    assert!(missing.iter().all(|(key, _)| *spaces == [space_of(key)]), "{why}: {damage:?}");
                    assert!(damage[0].backup.as_ref().is_some_and(|backup| backup.join("store").exists()));
                }
            }
        }
    }
}

/// A client can write the bytes of a batch into a value.
#[test]
fn a_batch_forged_inside_a_damaged_value_is_ignored() {
    let sample = Sample::new(false);
    let journal = fs::read(sample.root.path().join("store/0.jnl")).expect("reads");
    let (key, value) = sample.records.iter().next().expect("some");
    let batch = batch_of(&journal, key, value);
    let mut forged = journal[batch.start as usize..batch.end as usize].to_vec();
    // The checksum does not cover the sequence number.
    forged[5..13].copy_from_slice(&1_000_000u64.to_le_bytes());
    let copy = sample.copy();
    let store = Store::open(&copy.path()).expect("opens");
    let space = store.space("odd").expect("a space");
    store.write(Durability::Disk, |batch| batch.delete(&space, key)).expect("writes");
    let space = store.space("even").expect("a space");
    store.write(Durability::Disk, |batch| batch.delete(&space, key)).expect("writes");
    store.write(Durability::Disk, |batch| batch.put(&space, b"forged", &forged)).expect("writes");
    drop(store);
    let path = copy.path().join("0.jnl");
    let at = fs::read(&path).expect("reads").windows(6).position(|bytes| bytes == b"forged").expect("there");
    // Damages the start of the surrounding batch.
    OpenOptions::new().write(true).open(&path).expect("opens").write_all_at(&[9], at as u64 - 34).expect("writes");
    let (records, damage) = copy.open("a forged batch");
    assert!(!records.contains_key(key) && damage.len() == 1);
}

#[test]
fn a_first_start_interrupted_by_a_power_cut_is_not_damage() {
    for present in [&["lock"][..], &["lock", "0.jnl"], &["lock", "0.jnl", "version"]] {
        let root = directory();
        fs::create_dir_all(root.path().join("store/keyspaces")).expect("a folder");
        for file in present {
            fs::write(root.path().join("store").join(file), b"").expect("writes");
        }
        let (records, damage) = SampleCopy(root).open(&format!("{present:?}"));
        assert!(records.is_empty() && damage.is_empty(), "{present:?}");
    }
}

#[test]
fn an_interrupted_replacement_of_the_store_is_completed() {
    let sample = Sample::new(true);
    let copy = sample.copy();
    fs::rename(copy.path(), replacement_path(&copy.path())).expect("renames");
    let (records, damage) = copy.open("interrupted");
    assert!(records == sample.records && damage.is_empty());
}

#[test]
fn a_store_with_a_later_format_is_not_changed() {
    let sample = Sample::new(false);
    let copy = sample.copy();
    fs::write(copy.path().join(MARKER), b"FJL\x04").expect("writes");
    assert!(Store::open(&copy.path()).is_err());
    assert_eq!(fs::read(copy.path().join(MARKER)).expect("reads"), b"FJL\x04");
}
