//! Files that come from outside: in a request, or as an archive.

use std::io::{self, Write};

use emqx4::{Record, lenient};
use emqx5::data::archive::{self, Archive};
use platform::Clock;
use serde_json::{Map, Value};

use super::exports::{Export, Exports};
use super::json_file::JsonFile;
use super::reader::ExportReader;
use super::spool::{CHUNK_BYTES, Source, Spool, first_bytes, read_up_to};
use super::{Accounts, Job, failed, import_failed, refusal};
use crate::{Refusal, Result};

/// The field `encoding` of an archive.
pub const BASE64: &str = "base64";

/// The JSON of a request about a file. It may have any size.
pub struct Envelope {
    /// The short fields, such as `filename`.
    pub fields: Map<String, Value>,
    /// The decoded content of the field `file`.
    pub file: Option<Source>,
    /// The JSON itself, which may be an export.
    pub body: Source,
}

impl Envelope {
    /// This blocks.
    pub fn read(body: Source, exports: &Exports) -> Result<Envelope> {
        let dir = &exports.data_dir;
        let mut json = JsonFile::open(body, dir)?;
        let mut fields = Map::new();
        for name in ["filename", "node", "encoding", "path", "env", "restore_deleted"] {
            fields.insert(name.to_owned(), json.value(name)?);
        }
        let mut file = json.text("file", dir).map_err(failed)?;
        if let Some(text) = file.as_mut().filter(|_| fields["encoding"] == BASE64) {
            *text = Spool::fill(dir, |out| decode_base64(text, out)).map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => Refusal::bad_parameter("file is not in base64"),
                _ => failed(error),
            })?;
        }
        Ok(Envelope { fields, file, body: json.into_source().map_err(failed)? })
    }
}

/// Decodes like [`lenient::base64`], piece by piece.
fn decode_base64(text: &mut Source, out: &mut Spool) -> io::Result<()> {
    let mut digits = Vec::new();
    loop {
        let more = read_up_to(text, CHUNK_BYTES)?;
        digits.extend(more.iter().filter(|byte| !byte.is_ascii_whitespace()));
        let rest = digits.split_off(if more.is_empty() { digits.len() } else { digits.len() / 4 * 4 });
        let whole = std::mem::replace(&mut digits, rest);
        out.write_all(&str::from_utf8(&whole).ok().and_then(lenient::base64).ok_or(io::ErrorKind::InvalidData)?)?;
        if more.is_empty() {
            return Ok(());
        }
    }
}

impl Job {
    /// Stores the text of an export as a file.
    pub fn save_uploaded_export(&self, filename: Option<&str>, text: Source) -> Result<Export> {
        let (new, at) = self.exports.new_name(Clock::epoch_secs());
        let name = filename.unwrap_or(&new);
        let is_valid = name.ends_with(".json") && self.exports.is_valid_name(name);
        match JsonFile::open(text, &self.exports.data_dir) {
            _ if !is_valid => Err(refusal("bad_filename", "a name that ends in .json is needed, without a directory")),
            Err(why) => Err(refusal("bad_json", why)),
            Ok(json) => {
                self.exports.create(name, at, |out| io::copy(&mut json.into_source()?, out).map(drop)).map_err(failed)
            }
        }
    }

    /// Stores an archive as a file, if it can be read. An existing file stays.
    pub fn save_uploaded_archive(&self, name: &str, mut packed: Source) -> Result<Export> {
        read_archive(&self.exports, &mut packed, &mut io::sink())?;
        if !(name.ends_with(archive::ENDING) && self.exports.is_valid_name(name)) {
            return Err(refusal("bad_filename", "a name that ends in .tar.gz is needed, without a directory"));
        } else if self.exports.find(name).is_some() {
            return Err(refusal("bad_filename", format!("the file {name} exists already")));
        }
        self.exports.create(name, Clock::epoch_secs(), |out| io::copy(&mut packed, out).map(drop)).map_err(failed)
    }
}

pub fn is_archive(source: &mut Source) -> bool {
    first_bytes(source, 2).is_ok_and(|start| archive::is_archive(&start))
}

/// Reads an archive, and leaves it at its start.
fn read_archive(exports: &Exports, packed: &mut Source, export: &mut dyn Write) -> Result<Archive> {
    if !exports.has_archives {
        return Err(import_failed(
            "it is a gzip archive, such as a backup of EMQX 5, which a node with EMQX_COMPAT=5 imports. Unpack a compressed export first",
        ));
    }
    let archive = Archive::read(packed, export).map_err(import_failed)?;
    packed.rewind().map(|()| archive).map_err(failed)
}

/// Reads an archive. The source is the export of one of our own, or the tables of a backup.
pub(super) fn unpack(exports: &Exports, packed: &mut Source) -> Result<(Archive, Source)> {
    let mut export = Spool::new(&exports.data_dir).map_err(failed)?;
    let archive = read_archive(exports, packed, &mut export)?;
    Ok((archive, Box::new(export.finish().map_err(failed)?)))
}

/// True if an archive of our own has no accounts. This blocks.
pub fn lacks_accounts(exports: &Exports, packed: &mut Source) -> bool {
    let Ok((Archive::Own, text)) = unpack(exports, packed) else { return false };
    ExportReader::open(text, Map::new(), &exports.data_dir).is_ok_and(|(_, data, own)| {
        data.accounts.is_empty()
            && !data.more_records.iter().any(Record::is_account)
            && own.settings.keys().all(|key| Accounts::Excluded.allows_setting(key))
    })
}
