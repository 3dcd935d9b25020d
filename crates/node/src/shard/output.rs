//! The output of one connection, and the reasons for which its input or output waits.

use std::ops::{Index, IndexMut};

use broker::collections::shrink::Shrink;
use broker::{AllowedPackets, ConnectionEndCause};
use mqtt::Now;
use mqtt::packet::kind;
use mqtt::session::OutputBuffer;

use super::rate_limit::PublishQuota;

/// The kinds of received packets whose handling is paused on a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InputPause {
    #[default]
    None,
    /// All packets wait, except the given kinds.
    Except(AllowedPackets),
    All,
    /// All packets except PINGREQ wait until an external hook has checked a message. The state machine cannot end this
    /// pause.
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
            AllowedPackets::Subscriptions => first >> 4 != kind::SUBSCRIBE,
            AllowedPackets::Messages => {
                !matches!(first >> 4, kind::PUBLISH | kind::PUBACK | kind::PUBREC | kind::PUBCOMP)
            }
        })
    }
}

/// Output of one connection, and what the shard has decided about the connection.
#[derive(Default)]
pub struct ConnectionOutput {
    pub(super) out: OutputBuffer,
    pub(super) dirty: bool,
    /// Set when the shard has ended the connection.
    pub(super) ended: Option<ConnectionEndCause>,
    /// The kinds of packets from this connection that the shard does not handle at present.
    pub(super) pause: InputPause,
    /// Nothing is read before this time, because the client sent too fast or memory is short.
    pub(super) paused_until: Now,
    /// Id of the wait for route propagation that holds back the output; 0 if the output does not wait for routes.
    pub(super) hold: u32,
    /// Limit on the messages that the client may publish, if there is one.
    pub(super) quota: Option<Box<PublishQuota>>,
}

impl ConnectionOutput {
    /// Returns whether the output must not be sent yet. When the wait ends, the output is marked as dirty again.
    pub(super) fn is_held(&self) -> bool {
        self.hold > 0 && self.ended.is_none()
    }

    /// Returns whether this output is equivalent to a new one, so that it can be freed.
    fn is_idle(&self, now: Now) -> bool {
        let ConnectionOutput {
            out,
            dirty: false,
            ended: None,
            pause: InputPause::None,
            paused_until,
            hold: 0,
            quota: None,
        } = self
        else {
            return false;
        };
        out.is_empty() && out.close_cause().is_none() && *paused_until <= now
    }
}

/// The outputs of a shard, by connection. An output is allocated when it is first changed, and an idle connection has none.
#[derive(Default)]
pub struct Outputs {
    all: Vec<Option<Box<ConnectionOutput>>>,
    /// The default value that readers get for a connection without an allocated output.
    idle: ConnectionOutput,
}

impl Outputs {
    /// Frees the outputs of connections that are idle or have gone.
    pub(super) fn shrink(&mut self, now: Now, has_connection: impl Fn(usize) -> bool) {
        for (at, output) in self.all.iter_mut().enumerate() {
            output.take_if(|output| output.is_idle(now) || !has_connection(at));
        }
        self.all.truncate(self.all.iter().rposition(Option::is_some).map_or(0, |last| last + 1));
        self.all.shrink();
    }

    #[cold]
    #[inline(never)]
    fn allocate(&mut self, at: usize) -> &mut ConnectionOutput {
        if self.all.len() <= at {
            self.all.resize_with(at + 1, || None);
        }
        self.all[at].insert(Box::default())
    }
}

impl Index<usize> for Outputs {
    type Output = ConnectionOutput;

    #[inline]
    fn index(&self, at: usize) -> &ConnectionOutput {
        self.all.get(at).and_then(Option::as_deref).unwrap_or(&self.idle)
    }
}

impl IndexMut<usize> for Outputs {
    #[inline]
    fn index_mut(&mut self, at: usize) -> &mut ConnectionOutput {
        if self.all.get(at).is_none_or(Option::is_none) {
            return self.allocate(at);
        }
        self.all[at].as_mut().expect("the output exists")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outputs_without_any_state_are_freed() {
        let changes: [fn(&mut ConnectionOutput); 6] = [
            |output| output.out.append_packet(|bytes| bytes.push(1)),
            |output| output.dirty = true,
            |output| output.ended = Some(ConnectionEndCause::Kicked),
            |output| output.pause = InputPause::Review,
            |output| output.paused_until = Now(11),
            |output| output.hold = 1,
        ];
        let mut outputs = Outputs::default();
        changes.iter().enumerate().for_each(|(at, change)| change(&mut outputs[at]));
        outputs[6].paused_until = Now(10);
        outputs[7].ended = Some(ConnectionEndCause::Normal);
        outputs.shrink(Now(10), |at| at != 7);
        assert_eq!(outputs.all.len(), 6);
        assert!((0..8).all(|at| outputs[at].is_idle(Now(10)) == (at >= 6)));
    }
}
