//! The packet traces and the message trace that are open on this node, and the records of traces on all nodes.

pub mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node::{ObserverHandle, RecordKind};
use observe::message_trace::{MessageTrace, MessageTracer};
use observe::packet_trace::Trace;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The records of the traces, by name. The trace of a tenant has a qualified name, and a subject that is not qualified.
pub const TRACES: RecordKind = RecordKind("trace");

/// A trace of a client, a topic or an address on all nodes. All nodes replicate its record, so the trace goes on after a restart,
/// and on nodes that join. Its times are seconds since 1970.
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
    /// Returns `waiting`, `running` or `stopped` at `now` (seconds since 1970).
    pub fn status(&self, now: u64) -> &'static str {
        match () {
            () if self.is_stopped || now >= self.end_at => "stopped",
            () if now < self.start_at => "waiting",
            () => "running",
        }
    }
}

/// The traces that this node writes.
#[derive(Default)]
pub struct OpenTraces {
    /// The traces that were started on this node only.
    pub own: Vec<(Trace, ObserverHandle<Trace>)>,
    /// The traces that were started on all nodes.
    pub cluster: AppliedTraces,
    /// The running message trace, or the last one.
    pub messages: Option<LastMessageTrace>,
}

/// The cluster-wide traces that this node has opened, and the names of their files.
#[derive(Default)]
pub struct AppliedTraces {
    /// The running traces, by name. The [`Trace`] is `None` if its file cannot be opened.
    pub running: BTreeMap<String, (ClusterTrace, Option<ObserverHandle<Trace>>)>,
    /// The file names of all existing traces. Other trace files are deleted.
    pub files: Option<BTreeSet<String>>,
}

/// The running message trace, or the last one.
pub struct LastMessageTrace {
    pub wanted: Wanted,
    pub until: u64,
    /// The observer that records the messages; `None` after the trace has ended.
    pub tracer: Option<ObserverHandle<MessageTracer>>,
    pub trace: Arc<MessageTrace>,
}

/// The messages that an operator wants to trace: those of a topic filter, or those from and to a client.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Wanted {
    pub topic: Option<String>,
    pub clientid: Option<String>,
    #[serde(default = "seconds_default")]
    pub seconds: u64,
}

fn seconds_default() -> u64 {
    60
}
