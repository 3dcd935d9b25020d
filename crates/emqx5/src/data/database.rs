//! The Mnesia database in the data directory of EMQX 5: `mnesia/NODE/`. Its files are only read.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use config::Settings;
use config::erlang_term::Term;
use emqx4::terms::{term_as_text, term_as_time, tuple_elements};
use emqx4::{Database, ImportedData, TableKind, dets, disk_log};
use mqtt::Epoch;

use super::files::digest;
use super::rows::{Conversion, Parts, TABLES};

/// Every node of version 5 has these tables, and no node of 4.x has one.
const FILES_OF_5: [&str; 2] = ["emqx_authn_mnesia.DCD", "emqx_admin.DCD"];

/// The database of one node.
#[derive(Debug)]
pub struct OldDatabase {
    pub dir: PathBuf,
    /// The latest time at which EMQX 5 began a log in any database of this data directory, in milliseconds since 1970. It grows
    /// with each start of EMQX 5.
    pub last_run: u64,
    /// The databases of other node names, which are not read.
    pub others: Vec<PathBuf>,
}

/// The facts of a database beside its rows.
#[derive(Debug)]
pub struct DatabaseContent {
    /// The identity of the old cluster, which is the same on all its members.
    pub installation: String,
    /// The other members of the old cluster.
    pub members: Vec<String>,
    /// The last sign of life of the old node, in milliseconds since 1970.
    pub written_at: u64,
    /// The files with damage that loses no protection.
    pub warnings: Vec<String>,
}

impl OldDatabase {
    /// Finds the database of a node. If its name has changed, as with the address of a container, the one that ran last counts.
    ///
    /// # Errors
    /// A text for the operator: a directory cannot be read.
    pub fn find(data_dir: &Path, node: &str) -> Result<Option<OldDatabase>, String> {
        let (parent, mut all) = (data_dir.join("mnesia"), Vec::new());
        let unreadable = |dir: &Path, error| format!("{} cannot be read: {error}", dir.display());
        let entries = match fs::read_dir(&parent) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            entries => entries.map_err(|error| unreadable(&parent, error))?,
        };
        for dir in
            entries.flatten().map(|entry| entry.path()).filter(|dir| dir.is_dir() && !dir.ends_with("lost+found"))
        {
            let mut files = fs::read_dir(&dir).map_err(|error| unreadable(&dir, error))?.flatten();
            if files.any(|file| FILES_OF_5.iter().any(|name| file.file_name() == *name)) {
                all.push((dir.ends_with(node), log_start(&dir), dir));
            }
        }
        all.sort();
        let last_run = all.iter().map(|(_, time, _)| *time).max().unwrap_or_default();
        let chosen = all.pop();
        Ok(chosen.map(|(.., dir)| OldDatabase {
            dir,
            last_run,
            others: all.into_iter().map(|(.., dir)| dir).collect(),
        }))
    }

    /// Returns the name of the old node.
    pub fn node(&self) -> String {
        self.dir.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Reads all tables, and gives `take` their rows in parts. `settings` has the chains of the users.
    ///
    /// # Errors
    /// The file or row and the cause, if a user, an ACL rule, a ban or an account could be lost.
    pub fn read(
        &self,
        settings: &Settings,
        now: Epoch,
        take: &mut dyn FnMut(ImportedData),
    ) -> Result<DatabaseContent, String> {
        let (mut parts, mut warnings, conversion) = (Parts::new(take), Vec::new(), Conversion { settings, now });
        for table in &TABLES {
            let (mut files, mut fault) = (self.files(), None);
            let add = |row| fault = fault.take().or_else(|| parts.add(table, row).err());
            files.visit(table.name, |row| table.convert(row, &conversion), add);
            // A node that was killed leaves half an entry in the logs to which it appends. Its tables are written whole.
            let mut lost =
                files.unreadable.iter().chain(files.damaged.iter().filter(|text| text.contains(".DCD has ")));
            if let Some(cause) = lost.next().filter(|_| table.protects) {
                return Err(cause.replace(", which were skipped", ""));
            }
            warnings.extend(files.unreadable.into_iter().chain(files.damaged));
            if let Some(why) = fault {
                return Err(format!("{}, table {}: {why}", self.dir.display(), table.name));
            }
        }
        parts.flush();
        let schema = self.schema().inspect_err(|why| warnings.push(why.clone())).unwrap_or_default();
        let option = |name: &str| {
            schema.iter().find_map(|option| match tuple_elements(option)? {
                [Term::Atom(key), value] if key == name => Some(value),
                _ => None,
            })
        };
        let installation =
            format!("{:.16}", digest(option("cookie").map(Term::to_string).unwrap_or_default().as_bytes()));
        let members = if let Some(Term::List(names)) = option("disc_copies") { names.as_slice() } else { &[] };
        let members = members.iter().filter_map(term_as_text).filter(|name| *name != self.node()).collect();
        warnings.sort();
        warnings.dedup();
        Ok(DatabaseContent { installation, members, written_at: self.written_at().min(now.0), warnings })
    }

    fn files(&self) -> Database {
        Database { dir: self.dir.clone(), ..Database::default() }
    }

    /// Returns the options of the table `schema`, which all members have.
    fn schema(&self) -> Result<Vec<Term>, String> {
        let (file, mut found) = (self.dir.join("schema.DAT"), Vec::new());
        let read = dets::read(&file, |row| {
            if let Some([_, Term::Atom(table), Term::List(options)]) = tuple_elements(&row)
                && table == "schema"
            {
                found.clone_from(options);
            }
        });
        read.map(|_| found)
            .map_err(|error| format!("{} cannot be read, so the old members are unknown: {error}", file.display()))
    }

    /// The dashboard stores a sample every ten seconds. The times of the files would change with a copy of the volume.
    fn written_at(&self) -> u64 {
        let time = |row: &Term| tuple_elements(row)?.get(1).and_then(term_as_time);
        let samples = self.files().read("emqx_dashboard_monitor", TableKind::Unique, time);
        samples.into_iter().flatten().fold(log_start(&self.dir), u64::max)
    }
}

/// Returns the time in the header of the latest log of transactions, in milliseconds since 1970; 0 if it is unknown.
fn log_start(dir: &Path) -> u64 {
    const HEADER_BYTES_MAX: u64 = 1_024;
    let mut start = None;
    let visit = |entry: Term| {
        if let Some([Term::Atom(name), .., Term::Tuple(time)]) = tuple_elements(&entry)
            && let [Term::Integer(mega), Term::Integer(seconds), Term::Integer(micro)] = time.as_slice()
            && name == "log_header"
        {
            let seconds = i128::from(*mega) * 1_000_000 + i128::from(*seconds);
            start = u64::try_from(seconds * 1_000 + i128::from(*micro) / 1_000).ok();
        }
    };
    // The reader of the tables reports a file that cannot be read.
    let _ = File::open(dir.join("LATEST.LOG")).and_then(|file| {
        let length = file.metadata()?.len().min(HEADER_BYTES_MAX);
        disk_log::read_from(file, length, visit)
    });
    start.unwrap_or_default()
}
