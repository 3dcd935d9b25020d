//! Traces that run on all nodes. All nodes replicate their records, so a trace goes on after a restart, and on nodes that join.

use serde::{Deserialize, Serialize};

use crate::lists::Kind;

/// A trace of a client, a topic or an address on all nodes. Its times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterTrace {
    /// `clientid`, `topic` or `ip_address`.
    pub kind: String,
    /// The traced client id, topic filter or address prefix.
    pub subject: String,
    pub start_at: u64,
    pub end_at: u64,
    /// True if an operator has stopped the trace before its end.
    pub is_stopped: bool,
}

impl ClusterTrace {
    /// Returns the record key of a trace.
    pub fn key(name: &str) -> Vec<u8> {
        format!("{TRACE}\0{}\0{name}", Kind::All.word()).into_bytes()
    }

    /// Returns `waiting`, `running` or `stopped` at `now` (seconds since 1970).
    pub fn status(&self, now: u64) -> &'static str {
        match () {
            () if self.is_stopped || now >= self.end_at => "stopped",
            () if now < self.start_at => "waiting",
            () => "running",
        }
    }
}

/// First word of the record key of every trace.
pub(crate) const TRACE: &str = "trace";
