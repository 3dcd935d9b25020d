//! The will of a client, and its right to be published.

use std::borrow::Cow;

use model::Settings;
use model::access::{Operation, Verdict};
use mqtt::message::is_forwarded;
use mqtt::{Epoch, Message, MessageRef, Properties, Property};

#[derive(Clone, Debug)]
pub(crate) struct Will {
    /// The will message. Its creation time field holds a [`model::will_time::ConnectionEnd`] instead.
    pub(crate) message: Message,
    /// The will delay in seconds.
    pub(crate) delay: u32,
    pub(crate) permission: WillPermission,
    /// True if a change of the rules has taken the will out of its replicated session.
    pub(crate) is_withdrawn: bool,
    /// The number of the only question to back ends whose answer counts; 0 if there is none.
    pub(crate) query: u64,
}

/// The known part of a will's right to be published (decisions/sessions.md#the-right-to-publish-a-will).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WillPermission {
    /// No back end had to be asked so far.
    Unasked,
    /// Back ends decide, and have not answered yet. A failure is no answer.
    Open,
    /// A later source has allowed the will while a back end failed. That counts only where nobody can be asked again.
    Provisional,
    Answered(Verdict),
    /// The will comes from a disk or a peer, where no back end objected.
    Restored,
    /// The whole ACL has allowed the will, while the login of its client was known.
    Granted,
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
            properties: Properties::from_trusted_bytes(&properties),
            qos: will.qos,
            retain: will.retain,
            created,
            expiry,
            publisher: client_id.as_bytes(),
        };
        Will::from_parts(message.to_message(), delay, WillPermission::Unasked)
    }

    pub(crate) fn from_parts(message: Message, delay: u32, permission: WillPermission) -> Will {
        Will { message, delay, permission, is_withdrawn: false, query: 0 }
    }

    /// True if back ends decide about the will, and have not allowed it.
    pub(crate) fn lacks_consent(&self) -> bool {
        matches!(
            self.permission,
            WillPermission::Open | WillPermission::Provisional | WillPermission::Answered(Verdict::Deny)
        )
    }

    /// The operations that the ACL has to allow.
    pub(crate) fn acl_checks<'a>(
        &'a self,
        mount: &str,
        settings: &Settings,
    ) -> impl Iterator<Item = (Operation, Cow<'a, str>)> + use<'a> {
        let MessageRef { topic, qos, retain, .. } = self.message.view();
        let topic = topic.strip_prefix(mount).unwrap_or(topic);
        settings.acl_topics(topic).map(move |topic| (Operation::Publish { qos, retain }, topic))
    }
}

#[cfg(test)]
mod tests {
    use cluster::Stamp;
    use mqtt::QoS;

    use super::*;
    use model::will_time::ConnectionEnd;

    const NOW: u64 = 1_800_000_000_000;
    const DAY: u64 = 86_400_000;

    /// Whether a will with this end replaces a value with this time. Its connection has begun a day ago.
    fn replaces(end: ConnectionEnd, time: u64, is_last: bool) -> bool {
        let packet = mqtt::packet::Will {
            topic: "state",
            payload: b"offline",
            qos: QoS::AtLeastOnce,
            retain: true,
            properties: Properties::NONE,
        };
        let mut will = Will::new(&packet, "", "device", Epoch(NOW - DAY)).message;
        end.store_in_will(&mut will);
        let (known, published) = (Stamp { time, node: 1 }, MessageRef { created: Epoch(NOW), ..will.view() });
        ConnectionEnd::from_will(&will).retained_will_stamp(&published, Some(known), is_last) > known
    }

    #[test]
    fn a_will_replaces_the_value_at_its_end_and_no_later_one_whatever_the_clocks_say() {
        for ms in [NOW, NOW - 20 * DAY, NOW + 4_000 * DAY] {
            let time = (ms << 16) + 7;
            assert!(replaces(ConnectionEnd::Seen(time), time, false), "{ms}");
            assert!(!replaces(ConnectionEnd::Seen(time), time + 1, true), "{ms}");
        }
    }

    #[test]
    fn the_will_of_a_lost_node_replaces_earlier_values_and_the_last_one_of_that_node() {
        for (end, alive) in
            [(ConnectionEnd::Silent(Epoch(NOW - 5_000)), NOW - 5_000), (ConnectionEnd::Open(Epoch(0)), NOW - DAY)]
        {
            assert!(replaces(end, (alive - 1) << 16, false), "{end:?}");
            assert!(!replaces(end, (alive + 1) << 16, false), "{end:?}");
            assert!(replaces(end, (alive + 1) << 16, true), "{end:?}");
        }
    }
}
