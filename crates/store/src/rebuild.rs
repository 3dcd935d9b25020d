//! Creates a new store from the intact parts of a damaged one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::tree::{self, RecordVersion, TableReader};
use crate::{Durability, Record, Store, StoreError, journal, names};

/// Maximum number of records, and approximate number of bytes, that are written together.
const BATCH_RECORDS: usize = 1_000;
const BATCH_BYTES: usize = 1 << 20;

/// The number of the keyspace in which the engine stores the names of all other keyspaces.
pub const NAMES: u64 = 0;

/// Copies every readable record from the store in `old` to a new one in `new`. Returns the numbers of the spaces that
/// cannot be copied because their names are lost.
pub fn rebuild(old: &Path, new: &Path) -> Result<Vec<u64>, StoreError> {
    let failed = |error: io::Error| StoreError::new(old, error.into());
    let store = Store::open_new(new)?;
    let mut names = names::read(old);
    for record in MergedRecords::new(&space_folder(old, NAMES), Vec::new()).map_err(failed)? {
        let (key, name) = record.map_err(failed)?;
        let number = key.strip_prefix(b"n").and_then(|number| number.try_into().ok());
        if let (Some(number), Ok(name)) = (number, std::str::from_utf8(&name)) {
            names.insert(u64::from_be_bytes(number), name.to_owned());
        }
    }
    let mut journal_versions = journal_versions(old).map_err(failed)?;
    let mut unnamed = Vec::new();
    for number in space_numbers(old).map_err(failed)? {
        let Some(name) = names.get(&number) else {
            unnamed.push(number);
            continue;
        };
        let space = store.space(name)?;
        let newest = journal_versions.remove(&number).unwrap_or_default();
        let mut records = MergedRecords::new(&space_folder(old, number), newest).map_err(failed)?;
        loop {
            let chunk = next_batch(&mut records).map_err(failed)?;
            if chunk.is_empty() {
                break;
            }
            store.write(Durability::System, |batch| {
                chunk.iter().for_each(|(key, value)| batch.put(&space, key, value));
            })?;
        }
    }
    store.sync()?;
    Ok(unnamed)
}

/// Returns the folder of a keyspace.
pub fn space_folder(store: &Path, number: u64) -> PathBuf {
    store.join("keyspaces").join(number.to_string())
}

/// Returns the numbers of all keyspaces that have a folder, except the keyspace that stores the names.
pub fn space_numbers(store: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for folder in fs::read_dir(store.join("keyspaces"))? {
        numbers.extend(folder?.file_name().to_str().and_then(|name| name.parse::<u64>().ok()));
    }
    numbers.retain(|number| *number != NAMES);
    numbers.sort_unstable();
    Ok(numbers)
}

/// The journal files, oldest first.
pub fn journal_files(store: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for file in fs::read_dir(store)? {
        let path = file?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        if path.extension().is_some_and(|extension| extension == "jnl") {
            files.extend(number.map(|number| (number, path)));
        }
    }
    files.sort();
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

/// The last change of each record of a keyspace, by key: its sequence number, and the value (`None` if removed).
type Changes = BTreeMap<Vec<u8>, (u64, Option<Vec<u8>>)>;

/// The last change of each record in the journals, by space and in the order of the keys.
fn journal_versions(store: &Path) -> io::Result<BTreeMap<u64, Vec<RecordVersion>>> {
    let mut spaces: BTreeMap<u64, Changes> = BTreeMap::new();
    let mut sequence = None;
    for file in journal_files(store)? {
        journal::scan(&file, &mut sequence, |batch| {
            for change in batch.changes {
                let space = spaces.entry(change.space).or_default();
                space.insert(change.key, (batch.sequence, change.value));
            }
        })?;
    }
    let versions = |records: Changes| {
        let version = |(key, (sequence, value))| RecordVersion { key, sequence: Reverse(sequence), value };
        records.into_iter().map(version).collect()
    };
    Ok(spaces.into_iter().map(|(space, records)| (space, versions(records))).collect())
}

fn next_batch(records: &mut MergedRecords) -> io::Result<Vec<Record>> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while batch.len() < BATCH_RECORDS && bytes < BATCH_BYTES {
        let Some(record) = records.next().transpose()? else { break };
        bytes += record.0.len() + record.1.len();
        batch.push(record);
    }
    Ok(batch)
}

/// Merges several sources, each in the order of its keys, into the current records of a space.
struct MergedRecords {
    sources: Vec<Box<dyn Iterator<Item = io::Result<RecordVersion>>>>,
    /// The next version of each source, with the number of the source.
    heads: BinaryHeap<Reverse<(RecordVersion, usize)>>,
    last_key: Option<Vec<u8>>,
}

impl MergedRecords {
    /// Merges the tables in a folder with the versions from the journals.
    fn new(folder: &Path, journal_versions: Vec<RecordVersion>) -> io::Result<MergedRecords> {
        let mut sources: Vec<Box<dyn Iterator<Item = io::Result<RecordVersion>>>> =
            vec![Box::new(journal_versions.into_iter().map(Ok))];
        for table in tree::check_files(folder)?.tables {
            match TableReader::open(&table) {
                Ok(table) => sources.push(Box::new(table)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let count = sources.len();
        let mut merged = MergedRecords { sources, heads: BinaryHeap::new(), last_key: None };
        (0..count).try_for_each(|source| merged.load_next_from_source(source))?;
        Ok(merged)
    }

    fn load_next_from_source(&mut self, source: usize) -> io::Result<()> {
        if let Some(version) = self.sources[source].next().transpose()? {
            self.heads.push(Reverse((version, source)));
        }
        Ok(())
    }
}

impl Iterator for MergedRecords {
    type Item = io::Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        while let Some(Reverse((version, source))) = self.heads.pop() {
            if let Err(error) = self.load_next_from_source(source) {
                return Some(Err(error));
            }
            if self.last_key.as_ref() == Some(&version.key) {
                continue;
            }
            self.last_key = Some(version.key.clone());
            if let Some(value) = version.value {
                return Some(Ok((version.key.into(), value.into())));
            }
        }
        None
    }
}
