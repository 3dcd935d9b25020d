//! The membership state on disk: the identity of this node, its cluster and the members. The file has a checksum and a
//! second copy, so that one damaged or missing file loses nothing (decisions/cluster.md#replaced-nodes).

use std::hash::Hasher;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use platform::Clock;
use platform::atomic_file::write_atomically;

/// File names of the membership state and of its copy, in the data directory.
pub const STATE_FILE: &str = "cluster.state";
const COPY_FILE: &str = "cluster.copy";

/// Header of the eight-byte checksum field, which earlier releases skip. The field is at the start of the file, so that a
/// truncated file still has it.
const CHECKSUM_FIELD: [u8; 5] = [0xC5, 0, 0, 0, 8];
/// The field after the checksum, with the release that has written the file. Releases before 0.5 write none.
const RELEASE_FIELD: [u8; 7] = [0xC6, 0, 0, 0, 2, 0, 7];

/// The membership state as it was found on disk at startup.
#[derive(Debug, PartialEq, Eq)]
pub enum SavedState {
    /// No state file exists: this is the first start.
    Absent,
    Intact(Vec<u8>),
    /// The main file is damaged or missing, and the state was read from its copy.
    FromCopy(Vec<u8>),
    /// Neither the file nor its copy is readable. The node needs a new identity.
    Lost,
}

impl SavedState {
    /// Reads the membership state. Damaged files are copied to `backup/` if there is disk space.
    ///
    /// # Errors
    /// Returns a message for operators if a file cannot be read, for example for lack of permission.
    pub fn read(data_dir: &Path) -> Result<SavedState, String> {
        let file = match read_file(data_dir, STATE_FILE)? {
            StateFileContent::Intact(state) => return Ok(SavedState::Intact(state)),
            file => file,
        };
        Ok(match (file, read_file(data_dir, COPY_FILE)?) {
            (_, StateFileContent::Intact(state)) => SavedState::FromCopy(state),
            (StateFileContent::Missing, StateFileContent::Missing) => SavedState::Absent,
            _ => SavedState::Lost,
        })
    }

    /// Returns the encoded membership state for the cluster state machine.
    pub fn bytes(&self) -> Option<Vec<u8>> {
        match self {
            SavedState::Intact(state) | SavedState::FromCopy(state) => Some(state.clone()),
            SavedState::Absent | SavedState::Lost => None,
        }
    }
}

/// Returns the membership state if an earlier release has written it. The cluster of such a node may have members that this release refuses.
pub(super) fn read_if_of_earlier_release(data_dir: &Path) -> Option<Vec<u8>> {
    let bytes = std::fs::read(data_dir.join(STATE_FILE)).ok()?;
    verify_checksum(&bytes).filter(|state| !state.starts_with(&RELEASE_FIELD)).map(<[u8]>::to_vec)
}

/// True until the first start of this release on the data of an earlier one has written the membership state.
pub fn is_of_earlier_release(data_dir: &Path) -> bool {
    read_if_of_earlier_release(data_dir).is_some_and(|state| cluster::Setup::can_read(&state))
}

enum StateFileContent {
    Missing,
    Damaged,
    Intact(Vec<u8>),
}

fn read_file(data_dir: &Path, name: &str) -> Result<StateFileContent, String> {
    let path = data_dir.join(name);
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(StateFileContent::Missing),
        Err(error) if matches!(error.raw_os_error(), Some(libc::EIO | libc::EUCLEAN)) => {
            return Ok(StateFileContent::Damaged);
        }
        Err(error) => return Err(format!("{} cannot be read: {error}", path.display())),
    };
    if let Some(state) = verify_checksum(&bytes).filter(|state| cluster::Setup::can_read(state)) {
        return Ok(StateFileContent::Intact(state.to_vec()));
    }
    // Back up the damaged file for diagnosis. The node starts even if the backup fails.
    let backup = data_dir.join(format!("backup/{}-cluster", Clock::epoch().0));
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&backup);
    let _ = made.and_then(|()| std::fs::write(backup.join(name), bytes));
    Ok(StateFileContent::Damaged)
}

/// Returns the state in a file, or `None` if its checksum is wrong. Files of earlier releases have no checksum.
fn verify_checksum(bytes: &[u8]) -> Option<&[u8]> {
    let Some(rest) = bytes.strip_prefix(&CHECKSUM_FIELD) else { return Some(bytes) };
    let (sum, state) = rest.split_first_chunk()?;
    (*sum == checksum(state)).then_some(state)
}

fn checksum(state: &[u8]) -> [u8; 8] {
    let mut hasher = siphasher::sip::SipHasher13::new();
    hasher.write(state);
    hasher.finish().to_be_bytes()
}

/// Replaces the state file, and then its copy.
pub(super) fn write(data_dir: &Path, state: &[u8]) -> io::Result<()> {
    let state = [&RELEASE_FIELD[..], state].concat();
    let bytes = [&CHECKSUM_FIELD[..], &checksum(&state), &state].concat();
    let path = data_dir.join(STATE_FILE);
    write_atomically(&path, &bytes)?;
    // The copy is not synced to disk, to save time: after a power cut the main file is still intact.
    let (new, mut options) = (path.with_extension("new"), std::fs::OpenOptions::new());
    options.write(true).create(true).truncate(true).mode(0o600).open(&new)?.write_all(&bytes)?;
    std::fs::rename(&new, data_dir.join(COPY_FILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_0_4_and_0_5_are_of_an_earlier_release() {
        let data = tempfile::tempdir().unwrap();
        for release_field in [&[][..], &[0xC6, 0, 0, 0, 2, 0, 5]] {
            let state = [release_field, b"members"].concat();
            let bytes = [&CHECKSUM_FIELD[..], &checksum(&state), &state].concat();
            std::fs::write(data.path().join(STATE_FILE), bytes).unwrap();
            assert_eq!(read_if_of_earlier_release(data.path()), Some(state));
        }
        write(data.path(), b"members").unwrap();
        assert_eq!(read_if_of_earlier_release(data.path()), None);
    }
}
