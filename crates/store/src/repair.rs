//! Repairs a damaged store, so that the engine can open it and no readable record is lost.
//!
//! Damaged parts of the journal are removed. If a table or a manifest is damaged, all readable records are copied to a
//! new store, which replaces the old one (decisions/sessions.md#a-damaged-record-store-is-repaired-at-the-start).

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::rebuild::{self, NAMES, journal_files, space_folder, space_numbers};
use crate::{StoreError, files, journal, names, tree};

/// The file by which the engine recognises its own store, and its content.
const MARKER: &str = "version";
const FORMAT: &[u8] = b"FJL\x03";
/// Storage engine format versions that are newer than this release. Stores with these formats are never repaired.
const LATER_FORMATS: std::ops::RangeInclusive<u8> = 4..=6;

/// The files to check before the engine opens a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckScope {
    /// All files.
    All,
    /// Check only the journal, after a failed write of this process. The caller already knows about that write.
    OwnJournal,
}

/// Damage that was found in a store and repaired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The damaged files. Paths of the engine are relative to the store.
    pub files: Vec<PathBuf>,
    /// The names of the keyspaces that may have lost records; `None` if any keyspace may be affected.
    pub spaces: Option<Vec<String>>,
    /// Whether only the last write is incomplete, as after a power failure or a kill during the write.
    pub only_last_write: bool,
    /// The folder with the damaged parts; `None` if they could not be copied.
    pub backup: Option<PathBuf>,
}

/// The damage found so far, with the numbers of the spaces.
struct DamageFindings {
    files: Vec<PathBuf>,
    spaces: Option<Vec<u64>>,
    only_last_write: bool,
    backup: PathBuf,
    is_backed_up: bool,
}

impl DamageFindings {
    fn add(&mut self, file: PathBuf, spaces: Option<Vec<u64>>) {
        self.files.push(file);
        self.spaces = self.spaces.take().zip(spaces).map(|(some, more)| [some, more].concat());
    }
}

/// Repairs the store in `path`, if necessary.
pub fn repair(path: &Path, scope: CheckScope) -> Result<Option<Damage>, StoreError> {
    let failed = |error: io::Error| StoreError::new(path, error.into());
    if is_of_later_format(path) || fs::read_dir(path).map_err(failed)?.next().is_none() {
        return Ok(None);
    }
    let mut findings = DamageFindings {
        files: Vec::new(),
        spaces: Some(Vec::new()),
        only_last_write: true,
        backup: new_backup_path(path),
        is_backed_up: true,
    };
    // Read the names before the repair, because a rebuilt store numbers its keyspaces differently.
    let names = names::read(path);
    restore_fixed_files(path, &mut findings).map_err(failed)?;
    repair_journals(path, scope, &mut findings).map_err(failed)?;
    if scope == CheckScope::All {
        let damaged = damaged_spaces(path).map_err(failed)?;
        if !damaged.is_empty() {
            replace_store(path, damaged, &mut findings)?;
        }
    }
    if findings.files.is_empty() {
        return Ok(None);
    }
    let name = |number: u64| names.get(&number).cloned();
    let mut spaces: Option<Vec<String>> = findings.spaces.and_then(|spaces| spaces.into_iter().map(name).collect());
    if let Some(spaces) = &mut spaces {
        spaces.sort();
        spaces.dedup();
    }
    Ok(Some(Damage {
        files: findings.files,
        spaces,
        only_last_write: findings.only_last_write,
        backup: (findings.is_backed_up && findings.backup.exists()).then_some(findings.backup),
    }))
}

/// The path of a new folder for damaged parts: in `backup`, next to the store.
pub fn new_backup_path(store: &Path) -> PathBuf {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    store.with_file_name("backup").join(format!("{now}-store"))
}

fn create_backup(backup: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(backup)
}

/// The path at which a new store is built.
fn replacement_path(store: &Path) -> PathBuf {
    store.with_extension("new")
}

/// Completes an interrupted replacement of a damaged store. If the old store was already moved away, the rebuilt store is
/// complete and takes its place.
pub fn finish_replacement(store: &Path) -> io::Result<()> {
    let new = replacement_path(store);
    if !store.exists() && new.exists() {
        fs::rename(&new, store)?;
        files::sync_parent(store)?;
    }
    Ok(())
}

/// Returns whether the store has a newer format than this release knows. The engine itself then refuses to open it.
fn is_of_later_format(store: &Path) -> bool {
    let marker = fs::read(store.join(MARKER)).unwrap_or_default();
    marker.split_last().is_some_and(|(format, magic)| magic == b"FJL" && LATER_FORMATS.contains(format))
}

/// Restores the lock file, the version marker and the `keyspaces` folder, which the engine requires. They are missing if a
/// power failure interrupted the first start.
fn restore_fixed_files(store: &Path, findings: &mut DamageFindings) -> io::Result<()> {
    fs::create_dir_all(store.join("keyspaces"))?;
    OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(store.join("lock"))?;
    let marker = store.join(MARKER);
    if fs::read(&marker).is_ok_and(|content| content == FORMAT) {
        return Ok(());
    }
    if !space_numbers(store)?.is_empty() {
        findings.only_last_write = false;
        findings.add(MARKER.into(), Some(Vec::new()));
    }
    let mut file = fs::File::create(&marker)?;
    file.write_all(FORMAT)?;
    file.sync_all()?;
    files::sync_parent(&marker)
}

fn repair_journals(store: &Path, scope: CheckScope, findings: &mut DamageFindings) -> io::Result<()> {
    let mut sequence = None;
    let mut journals = journal_files(store)?;
    if journals.is_empty() {
        // Without a journal the engine would restart its sequence numbers, and treat new writes as older than existing
        // ones.
        let journal = store.join("0.jnl");
        fs::File::create_new(&journal)?.sync_all()?;
        files::sync_parent(&journal)?;
        if !space_numbers(store)?.is_empty() {
            findings.only_last_write = false;
            findings.add("0.jnl".into(), None);
        }
        journals.push(journal);
    }
    for (number, file) in journals.iter().enumerate() {
        let scan = journal::scan(file, &mut sequence, |_| ())?;
        let Some(last) = scan.damaged.last() else { continue };
        let is_last_write = number + 1 == journals.len()
            && scan.damaged.len() == 1
            && scan.is_cut_off
            && scan.intact.last().is_none_or(|intact| intact.end == last.start);
        if !(is_last_write && scope == CheckScope::OwnJournal) {
            findings.only_last_write &= is_last_write;
            findings.is_backed_up &= back_up_damaged_parts(file, &scan, &findings.backup).is_ok();
            findings.add(file.strip_prefix(store).unwrap_or(file).to_owned(), scan.spaces.clone());
        }
        journal::remove_damage(file, &scan)?;
    }
    Ok(())
}

/// Copies the damaged parts of a journal to the backup, in files named by their position.
pub fn back_up_damaged_parts(journal: &Path, scan: &journal::JournalScan, backup: &Path) -> io::Result<()> {
    create_backup(backup)?;
    let name = journal.file_name().unwrap_or_default().to_string_lossy();
    for part in &scan.damaged {
        let copy = backup.join(format!("{name}.{}-{}", part.start, part.end));
        let mut copy = OpenOptions::new().write(true).create_new(true).mode(0o600).open(copy)?;
        journal::copy_parts(journal, std::slice::from_ref(part), &mut copy)?;
        copy.sync_all()?;
    }
    Ok(())
}

/// Returns the damaged files, grouped by keyspace number.
fn damaged_spaces(store: &Path) -> io::Result<Vec<(u64, Vec<PathBuf>)>> {
    let mut damaged = Vec::new();
    let spaces = space_numbers(store)?;
    for number in [NAMES].into_iter().chain(spaces.iter().copied()) {
        let folder = space_folder(store, number);
        let mut files = tree::check_files(&folder)?;
        // The keyspace that stores the keyspace names must not be empty: the engine would treat all keyspaces as deleted.
        if number == NAMES && files.tables.is_empty() && files.damaged.is_empty() {
            let has_tables = |number: &u64| {
                tree::check_files(&self::space_folder(store, *number)).is_ok_and(|files| !files.tables.is_empty())
            };
            if spaces.iter().any(has_tables) {
                files.damaged.push(folder);
            }
        }
        if !files.damaged.is_empty() {
            damaged.push((number, files.damaged));
        }
    }
    Ok(damaged)
}

/// Replaces a damaged store by a new one with all readable records. The old one is moved to the backup.
fn replace_store(
    store: &Path,
    damaged: Vec<(u64, Vec<PathBuf>)>,
    findings: &mut DamageFindings,
) -> Result<(), StoreError> {
    let failed = |error: io::Error| StoreError::new(store, error.into());
    let new = replacement_path(store);
    match fs::remove_dir_all(&new) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    let unnamed = rebuild::rebuild(store, &new)?;
    findings.only_last_write = false;
    for (number, files) in damaged {
        for file in files {
            let lacks = if number == NAMES { Vec::new() } else { vec![number] };
            findings.add(file.strip_prefix(store).unwrap_or(&file).to_owned(), Some(lacks));
        }
    }
    if !unnamed.is_empty() {
        findings.spaces = None;
    }
    create_backup(&findings.backup).map_err(failed)?;
    fs::rename(store, findings.backup.join("store")).map_err(failed)?;
    fs::rename(&new, store).map_err(failed)?;
    files::sync_parent(store).map_err(failed)
}

#[cfg(test)]
mod tests;
