//! Reports of the world to a run that has clients and a sink of its own.

use broker::ConnectionEndCause;
use broker::replica::{DivisionStage, SessionGroup};

use crate::rule::Row;

pub enum Report {
    /// Bytes have reached the client of a connection; `is_end`: the connection has ended.
    Arrived {
        attempt: u64,
        bytes: Vec<u8>,
        is_end: bool,
    },
    /// A node has read the CONNECT of this connection.
    ConnectRead {
        attempt: u64,
    },
    /// A node has written to a connection that goes on.
    Served {
        host: usize,
    },
    /// A node has ended a connection.
    Closed {
        attempt: u64,
        cause: ConnectionEndCause,
    },
    /// A node has refused the message with this payload, and has kept the connection. The client may never hear of it.
    Refused(Vec<u8>),
    /// A node has seen that a client has ended this connection.
    EndSeen {
        attempt: u64,
    },
    /// A node without the rule has published the message with this payload.
    Unrecorded(Vec<u8>),
    /// A message has met a full buffer.
    BufferFull,
    Group {
        host: usize,
        group: SessionGroup,
        event: consensus::Event,
    },
    /// A node has reached another stage of the division.
    Division {
        host: usize,
        stage: DivisionStage,
    },
    /// A node sends rows to the sink, and waits for the outcomes of the attempt with this number.
    Attempt {
        host: usize,
        number: u64,
        rows: Vec<Row>,
    },
    /// A node checks whether it reaches the sink.
    SinkCheck {
        host: usize,
    },
    /// A node has ended after its orderly stop.
    Stopped {
        host: usize,
    },
}
