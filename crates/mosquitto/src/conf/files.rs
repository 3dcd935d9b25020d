//! The files that a configuration names. They may have been copied from another host, or be the volumes of a container.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::{fs, io};

use config::text_file::{self, Comments};

use super::{Conf, Line};
use crate::conversion::{Conversion, NewFile};

/// The directories in which packages and images have `mosquitto.conf`.
const CONFIG_DIRS: [&str; 5] = [
    "/mosquitto/config",
    "/etc/mosquitto",
    "/usr/local/etc/mosquitto",
    "/opt/homebrew/etc/mosquitto",
    "/var/snap/mosquitto/common",
];
/// Maximum size of the main file with its included files, and of the wanted files of a directory.
pub(super) const CONF_BYTES_MAX: usize = 4 << 20;
/// Maximum size of all other files, without the database.
pub(super) const NAMED_BYTES_MAX: usize = 128 << 20;
/// Maximum number of their lines and JSON objects.
pub(super) const NAMED_ENTRIES_MAX: usize = 2_000_000;
const DIRECTORY_ENTRIES_MAX: usize = 10_000;
const CERTIFICATE_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const CERTIFICATE_END: &str = "-----END CERTIFICATE-----";

impl Conf {
    /// Returns the file or directory that a line names.
    pub fn path(&self, line: &Line) -> PathBuf {
        self.locate(&line.value)
    }

    /// Returns a path as it is written if it exists, else its counterpart near the main file if that exists. In a copy of a
    /// whole file system, which has the main file in `ROOT/etc/mosquitto`, the file below `ROOT` comes first.
    pub fn locate(&self, path: &str) -> PathBuf {
        let written = Path::new(path);
        let counterpart = if exists(written) { self.below_copied_root(written) } else { self.counterpart(written) };
        counterpart.unwrap_or_else(|| written.to_owned())
    }

    fn below_copied_root(&self, written: &Path) -> Option<PathBuf> {
        let main = std::path::absolute(&self.place.file).ok()?;
        let dir =
            main.parent().filter(|dir| dir.ends_with("etc/mosquitto") && !CONFIG_DIRS.map(Path::new).contains(dir))?;
        Some(dir.ancestors().nth(2)?.join(written.strip_prefix("/").ok()?)).filter(|path| exists(path))
    }

    /// Returns the file near the main file that may stand for a written path.
    pub fn counterpart(&self, written: &Path) -> Option<PathBuf> {
        let main = std::path::absolute(&self.place.file).ok()?;
        let dir = main.parent()?;
        let in_config_dir = CONFIG_DIRS.iter().filter_map(|known| written.strip_prefix(known).ok());
        let mut candidates: Vec<PathBuf> = in_config_dir.map(|rest| dir.join(rest)).collect();
        if let Some(rest) = written.strip_prefix("/mosquitto").ok().or(written.is_relative().then_some(written)) {
            candidates.push(dir.join(rest));
            // The volumes `config` and `data` of a container are usually side by side.
            candidates
                .extend(dir.parent().filter(|_| rest.iter().count() > 1 || written.has_root()).map(|it| it.join(rest)));
        }
        self.below_copied_root(written).or_else(|| candidates.into_iter().find(|path| exists(path)))
    }

    /// Reads the file or directory of a line with `read`. If both the written path and its counterpart exist, they must have
    /// the same contents: this host may have a Mosquitto of its own beside the copy that is imported.
    fn read_unambiguous<T: PartialEq>(
        &self,
        line: &Line,
        read: fn(&Path) -> io::Result<T>,
        out: &mut Conversion,
    ) -> Option<(PathBuf, T)> {
        let (path, name) = (self.path(line), &line.name);
        let contents = match read(&path) {
            Ok(contents) => contents,
            Err(why) => {
                let hint = if line.value.contains(" #") {
                    ". Mosquitto takes a comment behind a path as a part of it"
                } else {
                    ""
                };
                out.refuse(&line.place, format!("{name}: {} cannot be read: {why}{hint}", path.display()));
                return None;
            }
        };
        let other = self.counterpart(Path::new(&line.value)).filter(|other| *other != path);
        if let Some(other) = other.filter(|other| read(other).ok().as_ref() != Some(&contents)) {
            let (path, other) = (path.display(), other.display());
            let advice = "write the full path of the right one, or import the mosquitto.conf beside it";
            out.refuse(&line.place, format!("{name}: {path} and {other} both exist and differ; {advice}"));
            return None;
        }
        Some((path, contents))
    }

    /// Reads the file that a line names. A failure stops the import.
    pub fn read_file(&self, line: &Line, out: &mut Conversion) -> Option<(PathBuf, Vec<u8>)> {
        self.charge(line, &[], out)?;
        let (path, bytes) = self.read_unambiguous(line, |path| read_regular_file(path, NAMED_BYTES_MAX), out)?;
        self.charge(line, &bytes, out)?;
        Some((path, bytes))
    }

    /// Counts the contents of a file against the limits of all files. Without contents it tests whether one more may be read.
    fn charge(&self, line: &Line, bytes: &[u8], out: &mut Conversion) -> Option<()> {
        let mark = if line.name == "plugin_opt_config_file" { b'{' } else { b'\n' };
        let entries = bytes.split(|byte| *byte == mark).take(NAMED_ENTRIES_MAX + 1).count();
        let spent = self.file_bytes.spend(bytes.len()).and(self.file_entries.spend(entries));
        spent.map_err(|why| out.refuse(&line.place, format!("{}: {why}", line.name))).ok()
    }

    /// Returns the files of an `include_dir` in the order in which Mosquitto reads them.
    pub(super) fn included_files(&self, line: &Line, out: &mut Conversion) -> Vec<PathBuf> {
        let is_included = |name: &str| name.strip_suffix(".conf").is_some_and(|stem| !stem.is_empty());
        let found = self.read_unambiguous(line, |dir| read_dir(dir, |name| name.ends_with(".conf")), out);
        let Some((dir, files)) = found else { return Vec::new() };
        files.iter().filter(|(name, _)| is_included(name)).map(|(name, _)| dir.join(name)).collect()
    }

    /// Copies the file of a line into the new installation, and returns its path there.
    pub fn copy_file(&self, line: &Line, is_secret: bool, out: &mut Conversion) -> Option<String> {
        let (_, bytes) = self.read_file(line, out)?;
        // One file often has both the certificate and its key.
        let is_secret = is_secret || String::from_utf8_lossy(&bytes).contains("PRIVATE KEY");
        Some(add_file(&line.value, NewFile { bytes, is_secret }, out))
    }

    /// Copies the certificates of a file and a directory into one file of the new installation, and returns its path there.
    pub fn copy_authorities(
        &self,
        cafile: Option<&Line>,
        capath: Option<&Line>,
        out: &mut Conversion,
    ) -> Option<String> {
        let first = cafile.or(capath)?;
        let mut bundle = String::new();
        if let Some(line) = cafile {
            append_certificates(&self.read_file(line, out)?.1, &mut bundle);
        }
        if let Some(line) = capath {
            self.charge(line, &[], out)?;
            for (_, bytes) in self.read_unambiguous(line, |dir| read_dir(dir, is_hashed_name), out)?.1 {
                self.charge(line, &bytes, out)?;
                append_certificates(&bytes, &mut bundle);
            }
        }
        if bundle.is_empty() {
            let missing = if cafile.is_some() { "in PEM form" } else { "under a name that `openssl rehash` has made" };
            out.refuse(
                &first.place,
                format!("{}: {} has no certificate {missing}", first.name, self.path(first).display()),
            );
            return None;
        }
        let name = cafile.map_or("authorities.pem", |line| &line.value);
        Some(add_file(name, NewFile { bytes: bundle.into_bytes(), is_secret: false }, out))
    }
}

/// A path behind a closed directory counts as existing, so that the user hears of the permission.
fn exists(path: &Path) -> bool {
    path.try_exists().unwrap_or(true)
}

/// Reads a file. A pipe or a device could block or never end.
pub(super) fn read_regular_file(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    match fs::metadata(path)? {
        kind if kind.is_file() && kind.len() > bytes_max as u64 => Err(too_large(bytes_max)),
        kind if kind.is_file() => {
            // The file may grow meanwhile.
            let mut bytes = Vec::with_capacity(kind.len() as usize);
            fs::File::open(path)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
            if bytes.len() > bytes_max { Err(too_large(bytes_max)) } else { Ok(bytes) }
        }
        kind if kind.is_dir() => Err(io::Error::other("it is a directory")),
        _ if path == Path::new("/dev/null") => Ok(Vec::new()),
        _ => Err(io::Error::other("it is not a regular file")),
    }
}

fn too_large(bytes_max: usize) -> io::Error {
    io::Error::other(format!("it is larger than {} MB", bytes_max >> 20))
}

/// Returns the names and contents of the wanted files of a directory, in the order A, a, B, b. A file that cannot be read
/// is empty.
fn read_dir(dir: &Path, is_wanted: fn(&str) -> bool) -> io::Result<Vec<(String, Vec<u8>)>> {
    let (mut files, mut bytes_left) = (Vec::new(), CONF_BYTES_MAX);
    for (number, entry) in fs::read_dir(dir)?.enumerate() {
        if number == DIRECTORY_ENTRIES_MAX {
            return Err(io::Error::other(format!("it has more than {DIRECTORY_ENTRIES_MAX} entries")));
        }
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if is_wanted(&name) {
            let bytes = read_regular_file(&entry.path(), CONF_BYTES_MAX).unwrap_or_default();
            bytes_left = bytes_left.checked_sub(bytes.len()).ok_or_else(|| too_large(CONF_BYTES_MAX))?;
            files.push((name, bytes));
        }
    }
    files
        .sort_by_cached_key(|(name, _)| name.bytes().map(|byte| (byte.to_ascii_uppercase(), byte)).collect::<Vec<_>>());
    Ok(files)
}

/// Returns true for a name such as `1a2b3c4d.0`. OpenSSL trusts no other file of a directory.
fn is_hashed_name(name: &str) -> bool {
    name.split_once('.').is_some_and(|(hash, number)| {
        hash.len() == 8
            && hash.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
            && number.parse::<u8>().is_ok()
    })
}

fn append_certificates(file: &[u8], bundle: &mut String) {
    let text = text_file::decode(file, Comments::Pem).unwrap_or_default();
    let mut is_inside = false;
    // A certificate whose first line is commented out is not trusted.
    for line in text.lines().map(str::trim_end) {
        is_inside |= line == CERTIFICATE_BEGIN;
        if is_inside {
            bundle.extend([line, "\n"]);
        }
        is_inside &= line != CERTIFICATE_END;
    }
}

/// Adds a file under the last part of `path`, with a number if another file has that name.
fn add_file(path: &str, file: NewFile, out: &mut Conversion) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    let name = path.rsplit('/').next().unwrap_or(path).replace(|it| !is_plain(it), "_");
    let mut target = format!("certs/imported/{name}");
    let mut number = 1;
    while out.files.get(&target).is_some_and(|other| other.bytes != file.bytes) {
        number += 1;
        target = format!("certs/imported/{number}-{name}");
    }
    let is_secret = file.is_secret;
    out.files.entry(target.clone()).or_insert(file).is_secret |= is_secret;
    format!("etc/{target}")
}
