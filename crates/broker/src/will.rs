//! A will, and its one time: the end of its connection (ADR 0062).

use std::sync::{Arc, OnceLock};

use cluster::Stamp;
use consensus::{Blob, NodeKey};
use mqtt::message::is_forwarded;
use mqtt::{Epoch, Message, MessageRef, Properties, Property};

use crate::access::Verdict;

/// The upper bits of the 48 that a message has for its time.
const SEEN: u64 = 1 << 47;
const SILENT: u64 = 1 << 46;
const UNHEARD: u64 = 1 << 45;
/// The distance by which the end of a connection may be ahead of a clock, as the time of a [`Stamp`]: one day.
const AHEAD: u64 = 86_400_000 << 16;
/// Milliseconds for which a process may have lived after it was last heard.
const UNHEARD_MS: u64 = 1_000;
/// The stamp of a will has a writer from this number on, so it wins against another value with its time.
const WRITER_MIN: u64 = !(u32::MAX as u64);

#[derive(Clone, Debug)]
pub(crate) struct Will {
    /// It has an [`End`] in place of its time.
    pub(crate) message: Message,
    /// Seconds.
    pub(crate) delay: u32,
    /// The answer of back ends that are asked about its topic. Until it is there, the will may not be published.
    pub(crate) verdict: Option<Arc<OnceLock<Verdict>>>,
}

/// The end of a will's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// Its node has seen it. The lower 47 bits of a stamp's time count.
    Seen(u64),
    /// Its node has fallen silent, and was last heard at this time.
    Silent(Epoch),
    /// It has begun at this time, and its node has not been heard since the start of the leader.
    Unheard(Epoch),
    /// It has begun at this time. If the will is due, the process of its node has ended.
    Open(Epoch),
}

impl Will {
    /// The will of a packet, with the client's mountpoint before its topic.
    pub(crate) fn new(will: &mqtt::packet::Will<'_>, mount: &str, client_id: &str, created: Epoch) -> Will {
        let mut properties = Vec::new();
        let (mut delay, mut expiry) = (0, None);
        for property in will.properties.iter() {
            match property {
                Property::WillDelay(secs) => delay = secs,
                Property::MessageExpiry(secs) => expiry = Some(secs),
                other if is_forwarded(&other) => other.write(&mut properties),
                _ => {}
            }
        }
        let message = MessageRef {
            topic: &format!("{mount}{}", will.topic),
            payload: will.payload,
            properties: Properties::trusted(&properties),
            qos: will.qos,
            retain: will.retain,
            created,
            expiry,
            publisher: client_id.as_bytes(),
        };
        Will { message: message.to_message(), delay, verdict: None }
    }

    /// Whether back ends allow it; `None`: they are not asked.
    pub(crate) fn is_allowed(&self) -> Option<bool> {
        self.verdict.as_ref().map(|verdict| verdict.get() == Some(&Verdict::Allow))
    }
}

impl End {
    pub(crate) fn of(will: &Message) -> End {
        match will.view().created {
            Epoch(bits) if bits & SEEN != 0 => End::Seen(bits ^ SEEN),
            Epoch(bits) if bits & SILENT != 0 => End::Silent(Epoch(bits ^ SILENT)),
            Epoch(bits) if bits & UNHEARD != 0 => End::Unheard(Epoch(bits ^ UNHEARD)),
            began => End::Open(began),
        }
    }

    /// The end of a connection of which an entry with this time tells.
    pub(crate) fn before(unix: u64) -> End {
        End::Silent(Epoch(unix.saturating_sub(UNHEARD_MS)))
    }

    /// The end at which a topic has the value with the stamp `known`. The connection has lived at the time `alive`.
    pub(crate) fn after(known: Option<Stamp>, alive: u64) -> u64 {
        known.map_or(0, |known| known.time.saturating_add(is_of_will(known).into())).max(alive)
    }

    /// Ends a retained will that is still open. Others need no time.
    pub(crate) fn set_in(self, will: &mut Message) {
        let view = will.view();
        let (End::Open(began), true) = (End::of(will), view.retain) else { return };
        let created = Epoch(match self {
            End::Seen(time) => SEEN | (time % SEEN),
            End::Silent(heard) => SILENT | (heard.0.max(began.0) % SILENT),
            End::Unheard(_) => UNHEARD | (began.0 % UNHEARD),
            End::Open(_) => return,
        });
        *will = MessageRef { created, ..view }.to_message();
    }

    /// The stamp with which a will is retained over the value with the stamp `known`. The connection was on `node`. `started` is
    /// a stamp from the start of this process.
    pub(crate) fn stamp(
        self,
        will: &MessageRef<'_>,
        known: Option<Stamp>,
        node: NodeKey,
        started: Stamp,
    ) -> Stamp {
        let of_node = known.filter(|known| node_of(*known) == node);
        let is_of_former_process = |known: &Stamp| known.node == started.node && *known < started;
        let time = match self {
            End::Seen(lower) => {
                let latest =
                    known.map_or(0, |known| known.time).max(will.created.0 << 16).saturating_add(AHEAD);
                latest.saturating_sub(latest.wrapping_sub(lower) % SEEN)
            }
            End::Silent(heard) => {
                let is_late = |known: &Stamp| known.unix_millis() <= heard.0 + UNHEARD_MS;
                let is_own = node == node_of(started) && heard.0 < started.unix_millis();
                End::after(
                    of_node.filter(|it| if is_own { is_of_former_process(it) } else { is_late(it) }),
                    heard.0 << 16,
                )
            }
            End::Unheard(began) => End::after(of_node.filter(|known| *known < started), began.0 << 16),
            End::Open(began) => End::after(of_node.filter(is_of_former_process), began.0 << 16),
        };
        Stamp { time, node: WRITER_MIN | client_hash(will.publisher) }
    }
}

pub(crate) fn is_of_will(stamp: Stamp) -> bool {
    stamp.node >= WRITER_MIN
}

pub(crate) fn node_of(writer: Stamp) -> NodeKey {
    NodeKey::of((u128::from(writer.node) << 64).to_be_bytes())
}

/// The same on all nodes.
pub(crate) fn client_hash(id: &[u8]) -> u64 {
    Blob::new(0, id).sum
}

#[cfg(test)]
mod tests {
    use mqtt::QoS;

    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const DAY: u64 = 86_400_000;

    /// Whether a will with this end replaces the value that the node `writer` has written at `written`. The connection was on node 1,
    /// and the process of the node `own` has started a second ago.
    fn replaces(end: End, (writer, written): (u64, u64), own: u64) -> bool {
        let packet = mqtt::packet::Will {
            topic: "state",
            payload: b"offline",
            qos: QoS::AtLeastOnce,
            retain: true,
            properties: Properties::NONE,
        };
        let mut will = Will::new(&packet, "", "device", Epoch(NOW - DAY)).message;
        end.set_in(&mut will);
        let stamp = |node: u64, time: u64| Stamp { time, node: node << 32 };
        let (known, started) = (stamp(writer, written), stamp(own, (NOW - 1_000) << 16));
        let published = MessageRef { created: Epoch(NOW), ..will.view() };
        End::of(&will).stamp(&published, Some(known), node_of(stamp(1, 0)), started) > known
    }

    #[test]
    fn a_will_replaces_the_value_at_its_end_and_no_later_one_whatever_the_clocks_say() {
        for ms in [NOW, NOW - 20 * DAY, NOW + 4_000 * DAY] {
            let time = (ms << 16) + 7;
            assert!(replaces(End::Seen(time), (2, time), 3), "{ms}");
            assert!(!replaces(End::Seen(time), (2, time + 1), 3), "{ms}");
        }
    }

    #[test]
    fn the_will_of_a_lost_node_replaces_the_last_values_of_that_process_only() {
        let (heard, ago) = (End::Silent(Epoch(NOW - 5_000)), |ms: u64| (NOW - ms) << 16);
        let cases = [
            (heard, (2, ago(5_001)), 3, true),
            (heard, (2, ago(4_999)), 3, false),
            (heard, (1, ago(4_900)), 3, true),
            (heard, (1, ago(500)), 3, false),
            (heard, (1, ago(2_000)), 1, true),
            (heard, (1, ago(500)), 1, false),
            (End::Unheard(Epoch(0)), (1, ago(1_001)), 3, true),
            (End::Unheard(Epoch(0)), (1, ago(999)), 3, false),
            (End::Unheard(Epoch(0)), (2, ago(1_001)), 3, false),
            (End::Open(Epoch(0)), (1, ago(1_001)), 1, true),
            (End::Open(Epoch(0)), (1, ago(999)), 1, false),
            (End::Open(Epoch(0)), (1, ago(1_001)), 3, false),
            (End::Open(Epoch(0)), (2, ago(DAY + 1)), 3, true),
        ];
        for (end, value, own, expected) in cases {
            assert_eq!(replaces(end, value, own), expected, "{end:?} {value:?} on node {own}");
        }
    }
}
