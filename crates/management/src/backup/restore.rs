//! Unpacks and checks a backup. A restore leaves the result in `data/restore`, and the next start takes it over.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;

use age::pq::Identity;
use broker::replica::SessionGroup;
use futures_util::{StreamExt, stream};
use node::replica::backup::RestoredJournals;
use platform::atomic_file::write_atomically;
use serde::Serialize;

use super::maps::Record;
use super::object::{self, Manifest, Member};
use super::spans::{self, StoredObject};
use super::target::Target;
use super::{LACKS, Result};

/// The directory in `data` with an unpacked backup. It has `replica` as `data` has it, and the files [`MAPS`] and [`RESTORED_FILE`].
pub const STAGED: &str = "restore";
/// Pages of records, each behind its length in four bytes.
const MAPS: &str = "maps";
/// It has the lineage of the backup. From the first start until the end of the pause it is in `data`, and pauses discovery.
pub const RESTORED_FILE: &str = "restored";
/// A marker file that exists from the creation of the store until a node runs on the store, or an import fills it.
pub const UNUSED: &str = "store-unused";
/// A change of a map is in an object that is at most so much later.
const MAPS_LAG_MS: u64 = 60_000;
const READS_AHEAD: usize = 4;

/// The contents of a backup.
#[derive(Debug, Serialize)]
pub struct Contents {
    /// Milliseconds since 1970.
    pub time: u64,
    pub session_groups: u64,
    pub lacks: &'static str,
}

struct Unpacker<'a> {
    to: &'a Path,
    journals: RestoredJournals,
    maps: BufWriter<File>,
    /// The time that is wanted; `None` for the latest one.
    at: Option<u64>,
    /// The time at which the journals end if there are several, as they have to agree.
    common_end: Option<u64>,
    last: Manifest,
    has_open_object: bool,
    /// Gets the number of further bytes that are unpacked.
    progress: &'a mut dyn FnMut(u64),
}

/// True if a data directory has data of this broker. The empty files of a first start that has failed do not count.
pub fn has_data(data_dir: &Path) -> bool {
    // The marker is ignored if there is a cluster state: a backup may have been restored after a failed first start.
    let is_unused = data_dir.join(UNUSED).exists() && !data_dir.join("cluster.state").exists();
    data_dir.join("store").exists() && !is_unused
}

/// Returns the text of a new file with a secret key, and its public key.
pub fn new_key() -> (String, String) {
    let key = Identity::generate();
    let public = key.to_public().to_string();
    (format!("# public key: {public}\n{}\n", age::secrecy::ExposeSecret::expose_secret(&key.to_string())), public)
}

/// Unpacks an archive into an empty directory.
pub fn unpack_archive(archive: &Path, to: &Path, progress: &mut dyn FnMut(u64)) -> Result<Contents> {
    let mut unpacker = Unpacker::new(to, None, None, progress)?;
    let file = File::open(archive).map_err(|why| why.to_string())?;
    match object::read(file, |member| unpacker.take(member)) {
        Err(why) if is_of_disk(&why) => Err(why.to_string()),
        Err(why) if unpacker.last.number == 0 => Err(format!("it is no backup, or its beginning is damaged: {why}")),
        Err(why) => Err(format!("it is damaged or cut off after its object {}: {why}", unpacker.last.number)),
        Ok(()) => unpacker.finish(),
    }
}

/// Unpacks a continuous backup as it was at a time, or its latest state. `keys` is the text of a file of age.
pub async fn unpack_target(
    target: &Target,
    keys: &str,
    at: Option<u64>,
    to: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<Contents> {
    let keys = Vec::from_iter(keys.lines().filter_map(|line| line.trim().parse::<Identity>().ok()));
    if keys.is_empty() {
        return Err("the key file has no line that begins with AGE-SECRET-KEY-PQ-".into());
    }
    let runs = spans::runs(target.list("").await?);
    let run = spans::choose(&runs, at)?;
    let mut unpacker = Unpacker::new(to, at, Some(run.until()), progress)?;
    let fetch = async |it: &StoredObject| target.read(&it.name, it.size).await;
    let mut fetched = stream::iter(run.unbroken()).map(fetch).buffered(READS_AHEAD);
    for stored in run.unbroken() {
        let until = unpacker.last.until;
        if at.is_some_and(|at| until >= at.saturating_add(MAPS_LAG_MS)) {
            break;
        }
        let sealed = fetched.next().await.unwrap_or(Ok(Vec::new())).map_err(|why| format!("{}: {why}", stored.name))?;
        match open(stored, &sealed, &keys) {
            Ok(members) => members
                .into_iter()
                .try_for_each(|it| unpacker.take(it))
                .map_err(|why| format!("{}: {why}", stored.name))?,
            // Only late changes of the maps were wanted from it.
            Err(_) if at.is_some_and(|at| until >= at) => break,
            Err(why) if until == 0 => return Err(format!("the object {} {why}", stored.name)),
            Err(why) => {
                let time = platform::format::local_time(until);
                return Err(format!("the object {} {why}. --at '{time}' restores the time before it", stored.name));
            }
        }
    }
    unpacker.finish()
}

/// Returns the members of an object that is intact.
fn open(stored: &StoredObject, sealed: &[u8], keys: &[Identity]) -> Result<Vec<Member>> {
    let damaged = |why: &dyn std::fmt::Display| format!("is damaged: {why}");
    let plain = age::Decryptor::new_buffered(sealed).and_then(|it| it.decrypt(keys.iter().map(|key| key as _)));
    let (mut bytes, mut members) = (Vec::new(), Vec::new());
    match plain {
        Err(age::DecryptError::NoMatchingKeys) => return Err("is encrypted to another key, or is damaged".into()),
        plain => plain.map_err(|why| damaged(&why))?.read_to_end(&mut bytes).map_err(|why| damaged(&why))?,
    };
    let keep = |member| {
        members.push(member);
        Ok(())
    };
    object::read(&bytes[..], keep).map_err(|why| damaged(&why))?;
    match members.last() {
        Some(Member::Manifest(it)) if Manifest { groups: 0, lineage: 0, ..*it } == stored.manifest => Ok(members),
        _ => Err("has the contents of another object".into()),
    }
}

fn is_of_disk(error: &io::Error) -> bool {
    error.raw_os_error().is_some()
}

impl<'a> Unpacker<'a> {
    fn new(
        to: &'a Path,
        at: Option<u64>,
        latest: Option<u64>,
        progress: &'a mut dyn FnMut(u64),
    ) -> Result<Unpacker<'a>> {
        let maps = BufWriter::new(File::create(to.join(MAPS)).map_err(|why| format!("{}: {why}", to.display()))?);
        let (journals, last) = (RestoredJournals::new(to), Manifest::default());
        Ok(Unpacker { to, journals, maps, at, common_end: latest, last, has_open_object: false, progress })
    }

    /// The time of the last entry that is restored.
    fn end(&self) -> u64 {
        self.at.or((self.last.groups > 1).then(|| self.common_end.unwrap_or(self.last.from))).unwrap_or(u64::MAX)
    }

    fn take(&mut self, member: Member) -> io::Result<()> {
        let group = |index: u8| {
            SessionGroup::from_index(index.into()).ok_or_else(|| io::Error::other("it has an unknown session group"))
        };
        (self.progress)(member.bytes().len() as u64);
        self.has_open_object = !matches!(member, Member::Manifest(_));
        match member {
            Member::Maps(page) => self.take_page(&page),
            Member::File { group: index, name, offset, bytes } => {
                self.journals.write_file(group(index)?, &name, offset, &bytes)
            }
            Member::Records { group: index, bytes } => self.journals.write_records(group(index)?, &bytes, self.end()),
            Member::Manifest(next) => {
                let last = std::mem::replace(&mut self.last, next);
                let follows = next.number == last.number + 1 && (last.number == 0 || next.run == last.run);
                if follows { Ok(()) } else { Err(io::Error::other("an object is missing")) }
            }
        }
    }

    fn take_page(&mut self, mut page: &[u8]) -> io::Result<()> {
        let (until, mut kept) = (self.at.filter(|_| self.last.from > 0).unwrap_or(u64::MAX), Vec::new());
        while !page.is_empty() {
            let record = Record::take(&mut page).ok_or_else(|| io::Error::other("a record is cut off"))?;
            if record.stamp.time >> 16 <= until {
                record.encode(&mut kept);
            }
        }
        self.maps.write_all(&(kept.len() as u32).to_be_bytes())?;
        self.maps.write_all(&kept)
    }

    fn finish(mut self) -> Result<Contents> {
        if self.last.until == 0 || self.has_open_object {
            return Err("its end is missing".into());
        }
        let time = self.at.unwrap_or(self.end().min(self.last.until));
        let finished = || {
            self.maps.flush()?;
            self.maps.get_ref().sync_all()?;
            write_atomically(&self.to.join(RESTORED_FILE), self.last.lineage.to_string().as_bytes())?;
            self.journals.finish()
        };
        let session_groups = finished().map_err(|why| why.to_string())?;
        if session_groups != self.last.groups {
            return Err("the journal of a session group is missing".into());
        }
        Ok(Contents { time, session_groups, lacks: LACKS })
    }
}

/// Passes on the records of an unpacked backup, a page at a time. A later record of a key may have an earlier stamp.
pub fn read_staged_maps(staged: &Path, mut take: impl FnMut(Vec<Record<'_>>) -> io::Result<()>) -> io::Result<()> {
    let (path, mut done) = (staged.join(MAPS), 0);
    let (size, mut file) = (fs::metadata(&path)?.len(), BufReader::new(File::open(&path)?));
    while done < size {
        let mut length = [0; 4];
        file.read_exact(&mut length)?;
        let mut page = vec![0; u32::from_be_bytes(length) as usize];
        file.read_exact(&mut page)?;
        done += 4 + page.len() as u64;
        let mut rest = &page[..];
        take(std::iter::from_fn(|| Record::take(&mut rest)).collect())?;
    }
    Ok(())
}
