//! The file in which a node notes what it has taken from the data directory of EMQX 5.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::files::write_atomically;

/// The name must not end in `.json`: operators would find it among the exports, and delete it with the old ones.
const FILE: &str = "takeover.state";
const FORMAT: u32 = 1;

/// It exists from the first start in the mode on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeoverState {
    pub format: u32,
    /// [`super::OldDatabase::last_run`] at the takeover. `None` if there was no database.
    pub last_run: Option<u64>,
    /// True if users were left in the database, because no authenticator has named their hash.
    pub has_users_left: bool,
    /// The digests of this node's own shared files, by name. A file with another digest was edited.
    pub files: BTreeMap<String, String>,
}

impl Default for TakeoverState {
    fn default() -> TakeoverState {
        TakeoverState { format: FORMAT, last_run: None, has_users_left: false, files: BTreeMap::new() }
    }
}

impl TakeoverState {
    /// Returns `None` before the first start in the mode.
    ///
    /// # Errors
    /// A text for the operator. A new takeover could bring deleted users back, so a damaged file is not ignored.
    pub fn read(data_dir: &Path) -> Result<Option<TakeoverState>, String> {
        let file = data_dir.join(FILE);
        let state = match std::fs::read(&file) {
            Ok(bytes) => serde_json::from_slice::<TakeoverState>(&bytes).ok().filter(|state| state.format == FORMAT),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("{} cannot be read: {error}", file.display())),
        };
        let advice = "Without it the node takes the data of EMQX 5 over again";
        state.map(Some).ok_or_else(|| format!("{} is damaged, or of a later release. {advice}", file.display()))
    }

    /// # Errors
    /// A text for the operator.
    pub fn write(&self, data_dir: &Path) -> Result<(), String> {
        write_atomically(&data_dir.join(FILE), format!("{:#}\n", serde_json::json!(self)).as_bytes())
    }
}
