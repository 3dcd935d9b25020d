//! The options that all parts of the measurement share.

use std::path::PathBuf;
use std::time::Duration;

/// The arguments of a measurement.
#[derive(Default)]
pub(crate) struct Options {
    /// The program `emqx`.
    pub ours: PathBuf,
    /// Another build of it, to compare with.
    pub against: Option<PathBuf>,
    /// Turns of each side of a comparison.
    pub rounds: u64,
    /// Size of a queue that exceeds the memory.
    pub backlog_bytes: u64,
    /// Other brokers: `NAME` or `NAME=PROGRAM`.
    pub peers: Vec<String>,
    /// A directory on the disk to measure.
    pub dir: PathBuf,
    pub measure: Duration,
    pub payload_bytes: usize,
    /// Outstanding messages of each publisher; one run for each value.
    pub windows: Vec<u64>,
    /// Multiplies the numbers of sessions, messages and kills.
    pub scale: f64,
}

impl Options {
    pub fn scaled(&self, count: usize) -> usize {
        ((count as f64 * self.scale) as usize).max(2)
    }
}
