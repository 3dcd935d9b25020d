//! The members' record on disk: the identity of this node, its cluster and the members. It has a checksum and a second copy,
//! so that one damaged or missing file costs nothing (ADR 0025).

use std::hash::Hasher;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use platform::Clock;

use crate::atomic_file::write_atomically;

/// The record and its copy, in the data directory.
pub const STATE_FILE: &str = "cluster.state";
const COPY_FILE: &str = "cluster.copy";

/// The first bytes of a file with a checksum: a field of eight bytes, which earlier releases skip. It comes first, so that a cut
/// file still has it.
const CHECKSUM_FIELD: [u8; 5] = [0xC5, 0, 0, 0, 8];

/// The record that a start has found.
#[derive(Debug, PartialEq, Eq)]
pub enum SavedState {
    /// There is none: this is the first start.
    Absent,
    Intact(Vec<u8>),
    /// The file is damaged or missing, and this is its copy.
    FromCopy(Vec<u8>),
    /// Neither the file nor its copy is readable. The node needs a new identity.
    Lost,
}

impl SavedState {
    /// Reads the record. Damaged files are copied below `backup/`, if there is capacity.
    ///
    /// # Errors
    /// This process may not read a file; a sentence for operators.
    pub fn read(data_dir: &Path) -> Result<SavedState, String> {
        let file = match read_file(data_dir, STATE_FILE)? {
            Content::Intact(state) => return Ok(SavedState::Intact(state)),
            file => file,
        };
        Ok(match (file, read_file(data_dir, COPY_FILE)?) {
            (_, Content::Intact(state)) => SavedState::FromCopy(state),
            (Content::Missing, Content::Missing) => SavedState::Absent,
            _ => SavedState::Lost,
        })
    }

    /// The bytes for the cluster machine.
    pub fn bytes(&self) -> Option<Vec<u8>> {
        match self {
            SavedState::Intact(state) | SavedState::FromCopy(state) => Some(state.clone()),
            SavedState::Absent | SavedState::Lost => None,
        }
    }
}

enum Content {
    Missing,
    Damaged,
    Intact(Vec<u8>),
}

fn read_file(data_dir: &Path, name: &str) -> Result<Content, String> {
    let path = data_dir.join(name);
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Content::Missing),
        Err(error) if matches!(error.raw_os_error(), Some(libc::EIO | libc::EUCLEAN)) => {
            return Ok(Content::Damaged);
        }
        Err(error) => return Err(format!("{} cannot be read: {error}", path.display())),
    };
    if let Some(state) = checked(&bytes).filter(|state| cluster::Setup::can_read(state)) {
        return Ok(Content::Intact(state.to_vec()));
    }
    // The node starts also without this evidence.
    let backup = data_dir.join(format!("backup/{}-cluster", Clock::epoch().0));
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&backup);
    let _ = made.and_then(|()| std::fs::write(backup.join(name), bytes));
    Ok(Content::Damaged)
}

/// Returns the record in a file, unless its checksum is wrong. Files of earlier releases have none.
fn checked(bytes: &[u8]) -> Option<&[u8]> {
    let Some(rest) = bytes.strip_prefix(&CHECKSUM_FIELD) else { return Some(bytes) };
    let (sum, state) = rest.split_first_chunk()?;
    (*sum == checksum(state)).then_some(state)
}

fn checksum(state: &[u8]) -> [u8; 8] {
    let mut hasher = siphasher::sip::SipHasher13::new();
    hasher.write(state);
    hasher.finish().to_be_bytes()
}

/// Replaces the record, and then its copy.
pub(super) fn write(data_dir: &Path, state: &[u8]) -> io::Result<()> {
    let bytes = [&CHECKSUM_FIELD[..], &checksum(state), state].concat();
    let path = data_dir.join(STATE_FILE);
    write_atomically(&path, &bytes)?;
    // The control thread does not wait for a second sync: a power cut leaves the first file intact.
    let (new, mut options) = (path.with_extension("new"), std::fs::OpenOptions::new());
    options.write(true).create(true).truncate(true).mode(0o600).open(&new)?.write_all(&bytes)?;
    std::fs::rename(&new, data_dir.join(COPY_FILE))
}
