//! The output of one connection, and the reasons for which its input or output waits.

use broker::{Cause, Passing};
use mqtt::Now;
use mqtt::packet::kind;
use mqtt::session::OutputBuffer;

use super::rate_limit::PublishQuota;

/// Packet types that a connection must hold back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InputPause {
    #[default]
    None,
    /// All but these.
    Except(Passing),
    All,
    /// All but PINGREQ, until the review of a message has ended. The machine cannot end this pause.
    Review,
}

impl InputPause {
    /// Returns whether the packet that begins with this byte must wait.
    pub(super) fn applies_to(self, next: Option<&u8>) -> bool {
        let InputPause::Except(passing) = self else {
            return self == InputPause::All
                || (self == InputPause::Review && next.is_some_and(|first| first >> 4 != kind::PINGREQ));
        };
        next.is_some_and(|first| match passing {
            Passing::Subscriptions => first >> 4 != kind::SUBSCRIBE,
            Passing::Messages => {
                !matches!(first >> 4, kind::PUBLISH | kind::PUBACK | kind::PUBREC | kind::PUBCOMP)
            }
        })
    }
}

/// The turn whose changes have to be on disk before an output leaves, by its number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredAfter(pub u32);

impl StoredAfter {
    pub const NOTHING: StoredAfter = StoredAfter(0);
    /// More packets of the connection may be handled in this turn.
    pub const THIS_TURN: StoredAfter = StoredAfter(u32::MAX);

    /// Returns whether the connection waits for an earlier turn. It is not read until then.
    pub fn is_earlier_turn(self) -> bool {
        self != StoredAfter::NOTHING && self != StoredAfter::THIS_TURN
    }
}

/// Output of one connection, and what the shard has decided about the connection.
#[derive(Default)]
pub struct Output {
    pub(super) out: OutputBuffer,
    pub(super) dirty: bool,
    /// Set when the shard has ended the connection.
    pub(super) ended: Option<Cause>,
    /// Packets that the shard does not take now.
    pub(super) pause: InputPause,
    /// Nothing is read before this time, because the client sent too fast or memory is short.
    pub(super) paused_until: Now,
    /// Number of the hold that keeps the output back; 0 if there is none.
    pub(super) hold: u32,
    pub(super) stored_after: StoredAfter,
    /// Limit on the messages that the client may publish, if there is one.
    pub(super) quota: Option<Box<PublishQuota>>,
}

impl Output {
    /// Returns whether the output must not leave yet. The end of the hold marks it as dirty again.
    pub(super) fn is_held(&self) -> bool {
        (self.hold > 0 && self.ended.is_none()) || self.stored_after != StoredAfter::NOTHING
    }
}
