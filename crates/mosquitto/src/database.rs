//! `mosquitto.db`: retained messages, and persistent sessions with their subscriptions and messages.

mod file;
mod filters;
#[cfg(test)]
mod fuzz;
mod listeners;
mod messages;
mod publishers;
mod sessions;
#[cfg(test)]
mod tests;

use std::fs;
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::path::{Path, PathBuf};

use mqtt::Epoch;

use crate::conf::{Conf, Plugin};
use crate::conversion::{Conversion, Place};
use file::{Contents, survey};
use sessions::Sessions;

/// Mosquitto refuses to start with both kinds of persistence, but accepts the second one in a reload.
const SQLITE_ADVICE: &str = "the database of the SQLite plugin cannot be read. To get a mosquitto.db: while Mosquitto runs, add the \
    line `persistence true`, send it SIGHUP, and stop it. Then remove the lines of this plugin, and repeat the import";
const DAMAGE_ADVICE: &str = "To import without sessions and retained messages, move the file away";

/// Returns whether the plugin keeps the sessions in place of `mosquitto.db`.
pub(crate) fn is_persistence_plugin(plugin: &Plugin) -> bool {
    let name = Path::new(&plugin.block.head.value).file_name();
    name.is_some_and(|name| name.to_string_lossy().replace('-', "_").contains("persist_sqlite"))
}

pub(crate) fn convert(conf: &Conf, now: Epoch, out: &mut Conversion) {
    for Plugin { block, .. } in conf.plugins.iter().filter(|plugin| is_persistence_plugin(plugin)) {
        for line in block.options.lines.iter().chain([&block.head]) {
            line.take();
        }
        out.refuse(&block.head.place, SQLITE_ADVICE);
    }
    for line in ["autosave_interval", "autosave_on_changes"].into_iter().filter_map(|name| conf.global.take(name)) {
        out.ignore(&line.place, format!("{}: each change is on disk before it is acknowledged", line.name));
    }
    let written = written_path(conf);
    let path = conf.locate(&written);
    let Some(line) = conf.global.take("persistence").filter(|line| line.flag(out) == Some(true)) else { return };
    let place = Place { file: path.clone(), line: None };
    match read(&path, conf.counterpart(Path::new(&written))) {
        Ok(bytes) if bytes.is_empty() => out.note(&place, "the database is empty: no sessions or retained messages are imported"),
        Ok(bytes) => convert_bytes(conf, &bytes, &place, now, out),
        Err(error) if error.kind() == ErrorKind::NotFound => out.note(
            &line.place,
            format!(
                "there is no {}: no sessions or retained messages are imported. Mosquitto writes the file when it stops. If the file \
                 is elsewhere, set persistence_location",
                path.display()
            ),
        ),
        Err(error) if error.kind() == ErrorKind::InvalidData => out.refuse(&place, format!("{error}. {DAMAGE_ADVICE}")),
        Err(error) => out.refuse(&place, format!("the database cannot be read: {error}")),
    }
    out.database = Some(path);
}

/// Returns the path of the database as the configuration has it.
fn written_path(conf: &Conf) -> String {
    let value = |name| conf.global.take(name).map(|line| line.value.as_str()).filter(|value| !value.is_empty());
    let name = value("persistence_file").unwrap_or("mosquitto.db");
    let Some(location) = value("persistence_location") else { return name.to_owned() };
    // Mosquitto 1.6 puts no slash between the two.
    let (path, joined) = (format!("{}/{name}", location.trim_end_matches('/')), format!("{location}{name}"));
    if !conf.locate(&path).exists() && conf.locate(&joined).exists() { joined } else { path }
}

/// Reads the database. `counterpart` is the one beside a copied configuration: this host may have a Mosquitto of its own.
fn read(path: &Path, counterpart: Option<PathBuf>) -> io::Result<Vec<u8>> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    survey::check(open(path)?, fs::metadata(path)?.len()).map_err(|why| io::Error::new(ErrorKind::InvalidData, why))?;
    match counterpart.filter(|other| other != path && !have_same_bytes(path, other).unwrap_or(false)) {
        Some(other) => Err(io::Error::other(format!(
            "{} exists too, and differs. Write the full path of the right directory as persistence_location",
            other.display()
        ))),
        None => fs::read(path),
    }
}

fn open(path: &Path) -> io::Result<BufReader<fs::File>> {
    Ok(BufReader::with_capacity(1 << 16, fs::File::open(path)?))
}

fn have_same_bytes(path: &Path, other: &Path) -> io::Result<bool> {
    if !other.is_file() {
        return Ok(false);
    }
    let (mut first, mut second) = (open(path)?, open(other)?);
    loop {
        let (ours, theirs) = (first.fill_buf()?, second.fill_buf()?);
        let length = ours.len().min(theirs.len());
        if length == 0 || ours[..length] != theirs[..length] {
            return Ok(ours.is_empty() && theirs.is_empty());
        }
        first.consume(length);
        second.consume(length);
    }
}

fn convert_bytes(conf: &Conf, bytes: &[u8], place: &Place, now: Epoch, out: &mut Conversion) {
    let mut contents = match Contents::read(bytes) {
        Ok(contents) => contents,
        Err(cause) => return out.refuse(place, format!("{cause}. {DAMAGE_ADVICE}")),
    };
    if !contents.is_from_stop {
        out.note(
            place,
            "Mosquitto wrote the database while it ran, so later changes are missing. Stop Mosquitto before the import: it then \
             writes the file again",
        );
    }
    publishers::remove_hidden(conf, &mut contents, place, out);
    match Sessions::new(conf, &contents, now) {
        Ok(sessions) => sessions.finish(place, out),
        Err(cause) => out.refuse(place, cause),
    }
}
