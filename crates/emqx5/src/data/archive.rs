//! The backup archives, `NAME.tar.gz`: those of EMQX 5, and our own, which have an export in place of its tables.
//!
//! An archive comes from outside. A backup of EMQX 5 is read within limits, and none of its names becomes a path.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Component, Path};

use config::Settings;
use config::erlang_term::Term;
use emqx4::terms::tuple_elements;
use emqx4::{ImportedData, disk_log};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use mqtt::Epoch;

use super::files::PEM_START;
use super::rows::{Conversion, Parts, TABLES, Table};
use crate::hocon;
use crate::tree::{Tree, Value};

pub const ENDING: &str = ".tar.gz";

/// Maximum size of all members but our own export, in bytes.
const UNPACKED_BYTES_MAX: u64 = 512 << 20;
const MEMBERS_MAX: usize = 1_000;
/// Maximum size of a member in HOCON. Its tree takes many times as much memory.
const HOCON_BYTES_MAX: usize = 16 << 20;
/// Maximum size of the converted rows, in bytes.
const ROWS_BYTES_MAX: usize = 1 << 30;

const META: &str = "META.hocon";
const CONFIGURATION: &str = "cluster.hocon";
const OWN_EXPORT: &str = "flockmq.json";
/// EMQX refuses an archive of this edition, where it would otherwise report a successful import of nothing.
const OWN_EDITION: &str = "flockmq";

pub enum Archive {
    Backup(Backup),
    /// An export in our own form.
    Own,
}

/// A backup of EMQX 5.
pub struct Backup {
    /// Its `cluster.hocon`, with the texts of files in place of their paths.
    configuration: Option<Tree>,
    /// The position of each table's file in the output of [`Archive::read`], by its name.
    tables: BTreeMap<String, Range<u64>>,
}

/// True if the bytes begin like an archive.
pub fn is_archive(bytes: &[u8]) -> bool {
    bytes.starts_with(b"\x1f\x8b")
}

impl Archive {
    /// Reads an archive. The tables of a backup are copied to `export`, and so is an export in our own form, of any size.
    ///
    /// # Errors
    /// The member and the cause.
    pub fn read(packed: &mut dyn Read, export: &mut dyn Write) -> Result<Archive, String> {
        let Members { files: mut members, tables } = unpack(packed, UNPACKED_BYTES_MAX, export)
            .map_err(|error| format!("the archive cannot be read: {error}"))?;
        let mut parse = |name: &str| match members.remove(name) {
            Some(text) if text.len() > HOCON_BYTES_MAX => {
                Err(format!("{name} has more than {} MB", HOCON_BYTES_MAX >> 20))
            }
            text => text.map(|text| hocon::parse_bytes(&text, name).map_err(|problem| problem.to_string())).transpose(),
        };
        let meta = parse(META)?.ok_or_else(|| format!("the archive is no backup: it lacks {META}"))?.to_json();
        let mut configuration = parse(CONFIGURATION)?;
        // EMQX 5 does not import these either. They could close the port of the caller.
        if let Some(Tree { value: Value::Object(roots), .. }) = &mut configuration {
            roots.retain(|name, _| !["dashboard", "api_key", "cluster", "node"].contains(&name));
        }
        if meta["edition"] == OWN_EDITION {
            return members
                .get(OWN_EXPORT)
                .filter(|_| tables.is_empty())
                .map(|_| Archive::Own)
                .ok_or_else(|| format!("the archive has no readable {OWN_EXPORT}"));
        }
        let version = meta["version"].as_str().map_or_else(|| meta["version"].to_string(), str::to_owned);
        let minor = version.strip_prefix("5.").and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
        if minor.is_none_or(|minor| minor > 8) {
            return Err(format!("{META}: the backup is of version {version:.20}, not of 5.0 to 5.8"));
        }
        Ok(Archive::Backup(Backup { configuration, tables }))
    }

    /// Writes an export of `size` bytes as an archive. `name` is that of its file, and `at` its time in seconds since 1970.
    ///
    /// # Errors
    /// `out` fails.
    pub fn write_own<W: Write>(out: W, name: &str, at: u64, size: u64, export: &mut dyn Read) -> io::Result<W> {
        let meta = format!("edition = {OWN_EDITION}\nversion = \"5.8.9\"\n");
        pack(
            out,
            name.trim_end_matches(ENDING),
            at,
            [(META, meta.len() as u64, &mut meta.as_bytes() as &mut dyn Read), (OWN_EXPORT, size, export)],
        )
    }
}

impl Backup {
    /// Returns the configuration with a path in place of each certificate and key, and their texts.
    pub fn with_certificate_paths(&self, path_of: &dyn Fn(&str) -> String) -> Option<(Tree, Vec<String>)> {
        fn replace(tree: &mut Tree, name: &str, path_of: &dyn Fn(&str) -> String, texts: &mut Vec<String>) {
            match &mut tree.value {
                Value::Text(text) if (name.ends_with("file") || name.ends_with("_pem")) && text.contains(PEM_START) => {
                    let path = path_of(text);
                    texts.push(std::mem::replace(text, path));
                }
                // A resource has its certificates in its own record.
                Value::Object(_) if ["connectors", "bridges"].contains(&name) => {}
                Value::Object(members) => members.iter_mut().for_each(|(name, it)| replace(it, name, path_of, texts)),
                Value::List(items) => items.iter_mut().for_each(|item| replace(item, name, path_of, texts)),
                _ => {}
            }
        }
        let (mut tree, mut texts) = (self.configuration.clone()?, Vec::new());
        replace(&mut tree, "", path_of, &mut texts);
        Some((tree, texts))
    }

    /// Converts the tables, and gives `take` their rows in parts. `copy` has the output of [`Archive::read`], and `settings` the
    /// chains of the users.
    ///
    /// # Errors
    /// The member and the cause.
    pub fn read_tables(
        &self,
        copy: &mut (impl Read + Seek),
        settings: &Settings,
        now: Epoch,
        take: &mut dyn FnMut(ImportedData),
    ) -> Result<(), String> {
        let mut unknown = ImportedData::default();
        for name in self.tables.keys().filter(|name| TABLES.iter().all(|table| table.name != *name)) {
            unknown.others.entry("tables".to_owned()).or_default().insert(format!("{name:.100}"));
        }
        take(unknown);
        let (mut parts, mut bytes_left) = (Parts::new(take), ROWS_BYTES_MAX);
        for table in &TABLES {
            let Some(Range { start, end }) = self.tables.get(table.name) else { continue };
            copy.seek(SeekFrom::Start(*start)).map_err(|error| error.to_string())?;
            let file = (BufReader::new(&mut *copy), end - start);
            read_table(table, file, &Conversion { settings, now }, &mut parts, &mut bytes_left)
                .map_err(|why| format!("mnesia/{}: {why}", table.name))?;
        }
        parts.flush();
        Ok(())
    }
}

fn read_table(
    table: &Table,
    (file, length): (impl Read, u64),
    conversion: &Conversion<'_>,
    parts: &mut Parts<'_>,
    bytes_left: &mut usize,
) -> Result<(), String> {
    let mut outcome: Result<(), String> = Ok(());
    let damaged = disk_log::read_from(file, length, |row| {
        // The file begins with a header and the definition of the table.
        let is_row =
            matches!(tuple_elements(&row), Some([Term::Atom(name), ..]) if name != "log_header" && name != "schema");
        if is_row && outcome.is_ok() {
            outcome = parts.add(table, table.convert(&row, conversion)).and_then(|bytes| {
                *bytes_left = bytes_left.checked_sub(bytes).ok_or("the backup has too many rows")?;
                Ok(())
            });
        }
    });
    match damaged.map_err(|error| error.to_string())? {
        0 => outcome,
        bytes => Err(format!("it has {bytes} damaged bytes")),
    }
}

/// A reader that ends after a number of bytes. Unlike that of [`Read::take`], the number can be raised while it is read.
struct Limited<'a, R>(R, &'a Cell<u64>);

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.by_ref().take(self.1.get()).read(buffer)?;
        self.1.set(self.1.get() - count as u64);
        Ok(count)
    }
}

#[derive(Debug, Default)]
pub(super) struct Members {
    /// The files but the tables, by their paths below the one folder of the archive.
    pub files: BTreeMap<String, Vec<u8>>,
    pub tables: BTreeMap<String, Range<u64>>,
}

/// Returns the members of an archive. The content of the tables and of [`OWN_EXPORT`] goes to `export`.
pub(super) fn unpack(packed: &mut dyn Read, bytes_max: u64, export: &mut dyn Write) -> io::Result<Members> {
    let bytes_left = Cell::new(bytes_max);
    let mut archive = tar::Archive::new(Limited(GzDecoder::new(packed), &bytes_left));
    let members = read_members(&mut archive, &bytes_left, export);
    // The checksum follows the data, so the rest has to be read too.
    let end = io::copy(&mut archive.into_inner(), &mut io::sink());
    if bytes_left.get() == 0 {
        return Err(io::Error::other(format!("it unpacks to more than {} MB", bytes_max >> 20)));
    }
    end.and(members)
}

fn read_members(
    archive: &mut tar::Archive<impl Read>,
    bytes_left: &Cell<u64>,
    export: &mut dyn Write,
) -> io::Result<Members> {
    let (mut members, mut folder, mut exported) = (Members::default(), None, 0);
    for (number, entry) in archive.entries()?.enumerate() {
        let mut entry = entry?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).chars().take(300).collect::<String>();
        let refused = |why: &str| Err(io::Error::other(format!("its member {path:?} {why}")));
        let parts: Vec<_> = Path::new(&path).components().filter(|part| *part != Component::CurDir).collect();
        let kind = entry.header().entry_type();
        if number >= MEMBERS_MAX {
            return refused("is one too many");
        } else if !parts.iter().all(|part| matches!(part, Component::Normal(_))) {
            return refused("leads out of the archive");
        } else if kind.is_dir() || kind.is_pax_global_extensions() {
            continue;
        } else if !kind.is_file() {
            return refused("is a link or a special file");
        }
        let parts: Vec<_> = parts.iter().map(|part| part.as_os_str().to_string_lossy()).collect();
        // macOS adds such files when an archive is packed again.
        if parts.last().is_some_and(|name| name.starts_with("._")) {
            continue;
        }
        if parts.len() < 2 || *folder.get_or_insert_with(|| parts[0].to_string()) != parts[0] {
            return refused("is outside the one folder of a backup");
        }
        let (name, mut content) = (parts[1..].join("/"), Vec::new());
        let (size, table, start) = (entry.size(), name.strip_prefix("mnesia/").map(str::to_owned), exported);
        if name == OWN_EXPORT {
            bytes_left.set(bytes_left.get().saturating_add(size));
        }
        let is_exported = name == OWN_EXPORT || table.is_some();
        let copied = if is_exported { io::copy(&mut entry, export)? } else { io::copy(&mut entry, &mut content)? };
        if copied != size {
            return refused("is cut off");
        }
        exported += if is_exported { size } else { 0 };
        let is_repeated = match table {
            Some(table) => members.tables.insert(table, start..exported).is_some(),
            None => members.files.insert(name, content).is_some(),
        };
        if is_repeated {
            return refused("is there twice");
        }
    }
    Ok(members)
}

pub(super) fn pack<'a, W: Write>(
    out: W,
    folder: &str,
    at: u64,
    members: impl IntoIterator<Item = (&'a str, u64, impl Read)>,
) -> io::Result<W> {
    let mut archive = tar::Builder::new(GzEncoder::new(out, Compression::fast()));
    for (name, size, content) in members {
        let mut header = tar::Header::new_gnu();
        header.set_size(size);
        header.set_mode(0o600);
        header.set_mtime(at);
        archive.append_data(&mut header, format!("{folder}/{name}"), content)?;
    }
    archive.into_inner()?.finish()
}
