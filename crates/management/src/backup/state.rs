//! The state of a node's part in backups.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::taps::Taps;

#[derive(Default)]
pub struct BackupState {
    pub(super) taps: Taps,
    pub(super) standing: Mutex<Standing>,
}

/// The part of a node in the continuous backup.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub is_candidate: bool,
    /// If it writes: the latest time that can be restored, or the time at which it began.
    pub safe_until: Option<u64>,
    /// True while its first run is not whole, and has not failed.
    pub is_beginning: bool,
    pub error: Option<String>,
}
