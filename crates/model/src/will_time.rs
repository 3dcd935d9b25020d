//! The timestamp of a will, which is always the time at which its connection has ended (`docs/dev/wills.md`).

use cluster::Stamp;
use consensus::{Blob, NodeKey};
use mqtt::{Epoch, Message, MessageRef};

use crate::timing::replica::UNHEARD_MS;
use crate::timing::shard::END_AHEAD_MS;

/// Flags for the kind of [`ConnectionEnd`], in the upper bits of the 48-bit time field of a message.
const SEEN: u64 = 1 << 47;
const SILENT: u64 = 1 << 46;
/// The lowest writer id in the timestamp of a retained will. It is high so that a will wins a tie against a normal message.
const WRITER_MIN: u64 = !(u32::MAX as u64);

/// The time at which the connection of a will has ended, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionEnd {
    /// The node of the connection has seen it end. The value is a stamp's time, of which the lower 47 bits are used.
    Seen(u64),
    /// The connection's node has become unreachable. The connection was still open at this time, or its end would be known.
    Silent(Epoch),
    /// No end of the connection is known; the value is its start time. Such a will is due only after a node loss or restart.
    Open(Epoch),
}

impl ConnectionEnd {
    pub fn from_will(will: &Message) -> ConnectionEnd {
        match will.view().created {
            Epoch(bits) if bits & SEEN != 0 => ConnectionEnd::Seen(bits ^ SEEN),
            Epoch(bits) if bits & SILENT != 0 => ConnectionEnd::Silent(Epoch(bits ^ SILENT)),
            began => ConnectionEnd::Open(began),
        }
    }

    /// The end of a connection whose loss is reported by a Raft log entry with the time `unix`.
    pub fn silent_before(unix: u64) -> ConnectionEnd {
        ConnectionEnd::Silent(Epoch(unix.saturating_sub(UNHEARD_MS)))
    }

    /// A connection end time that is not before `alive`, and lets a will replace the retained message stamped `known`.
    pub fn time_after(known: Option<Stamp>, alive: u64) -> u64 {
        known.map_or(0, |known| known.time.saturating_add(is_will_stamp(known).into())).max(alive)
    }

    /// Writes this connection end time into a retained will that has none yet. Other wills need no end time.
    pub fn store_in_will(self, will: &mut Message) {
        let view = will.view();
        let (ConnectionEnd::Open(began), true) = (ConnectionEnd::from_will(will), view.retain) else {
            return;
        };
        let created = Epoch(match self {
            ConnectionEnd::Seen(time) => SEEN | (time % SEEN),
            ConnectionEnd::Silent(heard) => SILENT | (heard.0.max(began.0) % SILENT),
            ConnectionEnd::Open(_) => return,
        });
        *will = MessageRef { created, ..view }.to_message();
    }

    /// Returns the timestamp with which a will is written to the retained store. `known` is that of the current retained
    /// message. `is_last` means that this message came from the connection's node before the end, whatever its timestamp.
    pub fn retained_will_stamp(self, will: &MessageRef<'_>, known: Option<Stamp>, is_last: bool) -> Stamp {
        let time = match self {
            ConnectionEnd::Seen(lower) => {
                let latest =
                    known.map_or(0, |known| known.time).max(will.created.0 << 16).saturating_add(END_AHEAD_MS << 16);
                latest.saturating_sub(latest.wrapping_sub(lower) % SEEN)
            }
            ConnectionEnd::Silent(alive) | ConnectionEnd::Open(alive) => {
                ConnectionEnd::time_after(known.filter(|_| is_last), alive.0 << 16)
            }
        };
        Stamp { time, node: WRITER_MIN | client_hash(will.publisher) }
    }

    /// True if the connection may still have been open when the retained message with the timestamp `write` was written.
    pub fn may_have_been_open_at(self, write: Stamp) -> bool {
        matches!(self, ConnectionEnd::Silent(alive) if write.unix_millis() <= alive.0 + UNHEARD_MS)
    }
}

pub fn is_will_stamp(stamp: Stamp) -> bool {
    stamp.node >= WRITER_MIN
}

pub fn writer_node(writer: Stamp) -> NodeKey {
    NodeKey::from_uuid((u128::from(writer.node) << 64).to_be_bytes())
}

/// A hash of a client id that is the same on all nodes.
pub fn client_hash(id: &[u8]) -> u64 {
    Blob::new(0, id).sum
}
