//! Reader of a Mnesia directory. A table's content is its own files plus the transactions in the logs.
//!
//! | file | contents |
//! |---|---|
//! | `TABLE.DCD`, `TABLE.DCL` | the records of a table that is in memory and on disk, and later changes |
//! | `TABLE.DAT` | the records of a table that is on disk only |
//! | `PREVIOUS.LOG`, `LATEST.LOG` | the last transactions, which are not in the other files yet, even after a clean stop |

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use config::erlang_term::Term;

use crate::{dets, disk_log};

/// The tables of EMQX 5 that hold users or ACL rules. Every EMQX 5 node has the first one, and no 4.4 node has it.
const ACCESS_TABLES_OF_5: [(&str, &str); 4] = [
    ("emqx_authn_mnesia", "users for authentication"),
    ("emqx_authn_scram_mnesia", "users for authentication"),
    ("emqx_psk", "pre-shared keys"),
    ("emqx_acl", "ACL rules"),
];

/// The database of a node.
#[derive(Debug, Default)]
pub struct Database {
    /// The directory of the Mnesia database.
    pub dir: PathBuf,
    /// One message for each file in which damaged entries were skipped.
    pub damaged: BTreeSet<String>,
    /// One message for each file that could not be read at all.
    pub unreadable: BTreeSet<String>,
}

/// Whether a Mnesia table has one record per key (`set`) or several (`bag`).
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TableKind {
    /// One record for each key.
    Unique,
    /// Several records may have the same key.
    Shared,
}

impl Database {
    /// Finds the database of a node in the data directory of EMQ X: `data/mnesia/NODE`. If there is only one database, the
    /// node name is ignored. `data` may also be the directory of the database itself.
    ///
    /// # Errors
    /// A text for the operator: a directory cannot be read, or there are several databases and none has that name.
    pub fn find(data: &Path, node: &str) -> Result<Option<Database>, String> {
        let is_database = |dir: &PathBuf| Database::exists_in(dir);
        let parent = data.join("mnesia");
        let all: Vec<PathBuf> = match std::fs::read_dir(&parent) {
            Ok(entries) => entries.flatten().map(|entry| entry.path()).filter(is_database).collect(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => vec![data.to_owned()],
            Err(error) => return Err(format!("{} cannot be read: {error}", parent.display())),
        };
        let dir = match all.as_slice() {
            [] => return Ok(None),
            [dir] => dir,
            several => several.iter().find(|dir| file_name(dir) == node).ok_or_else(|| {
                let mut names: Vec<String> = several.iter().map(|dir| file_name(dir)).collect();
                names.sort();
                format!(
                    "{} has the databases of several nodes and none of {node}. Name one of these directories: {}",
                    parent.display(),
                    names.join(", ")
                )
            })?,
        };
        Ok(is_database(dir).then(|| Database { dir: dir.clone(), ..Database::default() }))
    }

    /// True if a directory has the files of a database.
    pub fn exists_in(dir: &Path) -> bool {
        dir.join("schema.DAT").exists()
    }

    /// Returns the databases of all nodes in a data directory. `data` may also be the directory of a database itself.
    pub fn find_all(data: &Path) -> Vec<Database> {
        let entries = std::fs::read_dir(data.join("mnesia")).into_iter().flatten().flatten();
        let dirs = entries.map(|entry| entry.path()).chain([data.to_owned()]);
        dirs.filter(|dir| Database::exists_in(dir)).map(|dir| Database { dir, ..Database::default() }).collect()
    }

    /// Returns whether EMQX 5 has written this database.
    pub fn is_from_emqx5(&self) -> bool {
        self.tables().contains(ACCESS_TABLES_OF_5[0].0)
    }

    /// Returns name and description of each EMQX 5 table with users or ACL rules. Unreadable tables are included too.
    pub fn emqx5_access_tables(&mut self) -> Vec<(&'static str, &'static str)> {
        if !self.is_from_emqx5() {
            return Vec::new();
        }
        let may_have_rows = |(table, _): &(&str, &str)| {
            self.unreadable.clear();
            !self.read(table, TableKind::Unique, |_| ()).is_empty() || !self.unreadable.is_empty()
        };
        ACCESS_TABLES_OF_5.into_iter().filter(may_have_rows).collect()
    }

    /// Returns the names of the tables that have a file, except the schema table.
    pub(crate) fn tables(&self) -> BTreeSet<String> {
        let entries = std::fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let names = entries.map(|entry| file_name(&entry.path()));
        let tables = names.filter_map(|name| {
            let (table, ending) = name.rsplit_once('.')?;
            (["DCD", "DCL", "DAT"].contains(&ending) && table != "schema").then(|| table.to_owned())
        });
        tables.collect()
    }

    /// Reads a table. `read` converts a record. The result is in the order of the keys.
    pub fn read<T: PartialEq>(&mut self, table: &str, keys: TableKind, read: impl Fn(&Term) -> T) -> Vec<T> {
        let mut rows = Rows { keys, read, rows: BTreeMap::new() };
        self.replay(table, |entry| rows.apply(table, entry));
        rows.rows.into_values().flatten().collect()
    }

    /// Gives `take` the converted records of a table with unique keys. Only those that a log changes are held in memory.
    pub fn visit<T: PartialEq>(&mut self, table: &str, read: impl Fn(&Term) -> T, mut take: impl FnMut(T)) {
        let (mut changed, mut is_cleared) = (BTreeSet::new(), false);
        let mut note = |change: &Term| {
            if let Some((key, _, operation)) = parse_change(table, change) {
                is_cleared |= operation == "clear_table";
                changed.insert(key.to_string());
            }
        };
        self.read_log_file(&format!("{table}.DCL"), |term| note(&term));
        self.read_transactions(note);
        let is_unchanged = |record: &Term| !is_cleared && key_of(record).is_some_and(|key| !changed.contains(&key));
        let mut rows = Rows { keys: TableKind::Unique, read: &read, rows: BTreeMap::new() };
        self.replay(table, |entry| match entry {
            Entry::Record(record) if is_unchanged(record) => take(read(record)),
            other => rows.apply(table, other),
        });
        rows.rows.into_values().flatten().for_each(take);
    }

    fn replay(&mut self, table: &str, mut visit: impl FnMut(Entry<'_>)) {
        self.read_log_file(&format!("{table}.DCD"), |term| visit(Entry::Record(&term)));
        self.read_log_file(&format!("{table}.DCL"), |term| visit(Entry::Change(&term)));
        let dets = self.dir.join(format!("{table}.DAT"));
        let was_closed = dets::read(&dets, |term| visit(Entry::Record(&term)));
        self.record_file_problem(
            &dets,
            was_closed
                .map(|closed| if closed { "" } else { "was not closed; its last changes may be missing" }.to_owned()),
        );
        self.read_transactions(|change| visit(Entry::Change(change)));
    }

    /// Calls `visit` with the changes of all tables that are only in the logs of transactions.
    fn read_transactions(&mut self, mut visit: impl FnMut(&Term)) {
        for log in ["PREVIOUS.LOG", "LATEST.LOG"] {
            self.read_log_file(log, |term| {
                // {commit, Node, Decision, RamCopies, DiscCopies, DiscOnlyCopies, …}
                if let Term::Tuple(parts) = &term
                    && let [Term::Atom(commit), _, _, _, Term::List(disc), Term::List(disc_only), ..] = parts.as_slice()
                    && commit == "commit"
                {
                    disc.iter().chain(disc_only).for_each(&mut visit);
                }
            });
        }
    }

    fn read_log_file(&mut self, name: &str, visit: impl FnMut(Term)) {
        let path = self.dir.join(name);
        // A power cut may leave a new log of transactions without its first bytes.
        if name.ends_with(".LOG") && path.metadata().is_ok_and(|found| found.len() == 0) {
            return;
        }
        let damaged = disk_log::read(&path, visit);
        let text = |bytes| {
            if bytes == 0 { String::new() } else { format!("has {bytes} damaged bytes, which were skipped") }
        };
        self.record_file_problem(&path, damaged.map(text));
    }

    /// Records a file as damaged or unreadable. A missing file is ignored: most tables have only some of the files.
    fn record_file_problem(&mut self, path: &Path, fault: io::Result<String>) {
        match fault {
            Ok(fault) if fault.is_empty() => {}
            Ok(fault) => drop(self.damaged.insert(format!("{} {fault}", path.display()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => drop(self.unreadable.insert(format!("{} cannot be read: {error}", path.display()))),
        }
    }
}

/// A term in the files of a table.
enum Entry<'a> {
    Record(&'a Term),
    Change(&'a Term),
}

/// The rows of a table by the text of their key.
struct Rows<T, F> {
    keys: TableKind,
    read: F,
    rows: BTreeMap<String, Vec<T>>,
}

impl<T: PartialEq, F: Fn(&Term) -> T> Rows<T, F> {
    fn apply(&mut self, table: &str, entry: Entry<'_>) {
        match entry {
            Entry::Record(record) => self.write(record),
            Entry::Change(change) => self.apply_change(table, change),
        }
    }

    fn apply_change(&mut self, table: &str, change: &Term) {
        let Some((key, record, operation)) = parse_change(table, change) else { return };
        match operation {
            "write" => self.write(record),
            "delete" => drop(self.rows.remove(&key.to_string())),
            "delete_object" => {
                let deleted = (self.read)(record);
                if let Some(rows) = self.rows.get_mut(&key.to_string()) {
                    rows.retain(|row| *row != deleted);
                }
            }
            "clear_table" => self.rows.clear(),
            _ => {}
        }
    }

    fn write(&mut self, record: &Term) {
        let Some(key) = key_of(record) else { return };
        let row = (self.read)(record);
        let rows = self.rows.entry(key).or_default();
        if self.keys == TableKind::Unique {
            rows.clear();
        }
        if !rows.contains(&row) {
            rows.push(row);
        }
    }
}

/// Returns the parts of a change `{{Table, Key}, Record, Operation}`, if it is about this table.
fn parse_change<'a>(table: &str, change: &'a Term) -> Option<(&'a Term, &'a Term, &'a str)> {
    let Term::Tuple(change) = change else { return None };
    let [Term::Tuple(id), record, Term::Atom(operation)] = change.as_slice() else { return None };
    let [Term::Atom(of), key] = id.as_slice() else { return None };
    (of == table).then_some((key, record, operation.as_str()))
}

/// The text of a record's second element. `None` for other entries, such as the header at the start of each file.
fn key_of(record: &Term) -> Option<String> {
    let Term::Tuple(parts) = record else { return None };
    let [Term::Atom(name), key, ..] = parts.as_slice() else { return None };
    (name != "log_header").then(|| key.to_string())
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
