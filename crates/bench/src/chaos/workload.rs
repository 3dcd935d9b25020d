//! The clients of a run, their topics and their messages.

use std::fmt;

use crate::wire::Version::{self, V4, V5};

/// Each publisher uses these last topic levels in turn.
const LEVELS: [&str; 2] = ["even", "odd"];
/// Repetitions of its name in a large message: 32 kB.
const BULK_REPEATS: usize = 4000;

/// The CONNECT options of a client.
pub(super) struct Login {
    pub client_id: &'static str,
    pub version: Version,
    pub is_persistent: bool,
}

pub(super) struct PublisherSpec {
    pub login: Login,
    pub qos: u8,
}

pub(super) struct SubscriberSpec {
    pub login: Login,
    pub qos: u8,
    pub group: Option<&'static str>,
    /// Three levels, each a name or `+`.
    pub filter: &'static str,
}

const fn persistent(client_id: &'static str, version: Version) -> Login {
    Login { client_id, version, is_persistent: true }
}

pub(super) const PUBLISHERS: &[PublisherSpec] = &[
    PublisherSpec { login: persistent("p0-v5-q1", V5), qos: 1 },
    PublisherSpec { login: persistent("p1-v5-q2", V5), qos: 2 },
    PublisherSpec { login: persistent("p2-v4-q1", V4), qos: 1 },
    PublisherSpec { login: persistent("p3-v4-q2", V4), qos: 2 },
    PublisherSpec { login: Login { client_id: "p4-clean-q1", version: V5, is_persistent: false }, qos: 1 },
    PublisherSpec { login: Login { client_id: "p5-clean-q2", version: V5, is_persistent: false }, qos: 2 },
];

/// Stands for the publisher of all wills, each of which comes from a client of its own.
pub(super) const WILLS: usize = PUBLISHERS.len();

/// The publisher of the large messages, which only the archive gets.
pub(super) const BULK: usize = WILLS + 1;
pub(super) const BULK_PUBLISHER: PublisherSpec =
    PublisherSpec { login: Login { client_id: "bulk", version: V5, is_persistent: false }, qos: 1 };

pub(super) const SUBSCRIBERS: &[SubscriberSpec] = &[
    SubscriberSpec { login: persistent("all-v5-q2", V5), qos: 2, group: None, filter: "chaos/+/+" },
    SubscriberSpec { login: persistent("odd-v4-q2", V4), qos: 2, group: None, filter: "chaos/+/odd" },
    SubscriberSpec { login: persistent("even-v5-q1", V5), qos: 1, group: None, filter: "chaos/+/even" },
    SubscriberSpec { login: persistent("one-v4-q1", V4), qos: 1, group: None, filter: "chaos/2/odd" },
    SubscriberSpec { login: persistent("member-v5-q2", V5), qos: 2, group: Some("g"), filter: "chaos/+/odd" },
    SubscriberSpec { login: persistent("member-v4-q2", V4), qos: 2, group: Some("g"), filter: "chaos/+/odd" },
    SubscriberSpec { login: persistent("changing-v5-q2", V5), qos: 2, group: None, filter: "chaos/1/+" },
    SubscriberSpec { login: persistent("archive", V5), qos: 1, group: None, filter: "+/+/+" },
];

/// The subscriber that ends and renews its subscription. Its publisher has QoS 2, so no copy of a message is under way after its
/// acknowledgement.
pub(super) const CHANGING: usize = ARCHIVE - 1;

/// The subscriber that an operator story sends away, so that its queue has to survive the story.
pub(super) const ARCHIVE: usize = SUBSCRIBERS.len() - 1;

/// The name of the database as a consumer. It must get the messages of [`PUBLISHERS`], and may get wills.
pub(super) const SINK: &str = "sink";

pub(super) const BALLAST: Login = persistent("ballast", V5);

/// Returns the client that publishes under this index. The wills have none.
pub(super) fn publisher(index: usize) -> Option<&'static PublisherSpec> {
    if index == BULK { Some(&BULK_PUBLISHER) } else { PUBLISHERS.get(index) }
}

impl SubscriberSpec {
    pub fn matches(&self, topic: &str) -> bool {
        self.filter.split('/').zip(topic.split('/')).all(|(wanted, level)| wanted == "+" || wanted == level)
    }

    /// Returns the name of the party that must get each matching message: the shared group, or the client itself.
    pub fn consumer(&self) -> &'static str {
        self.group.unwrap_or(self.login.client_id)
    }
}

/// The identity of a message. Topic and payload follow from it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Message {
    pub publisher: usize,
    pub number: usize,
}

impl Message {
    pub fn topic(self) -> String {
        let root = if self.publisher == BULK { "bulk" } else { "chaos" };
        format!("{root}/{}/{}", self.publisher, LEVELS[self.number % LEVELS.len()])
    }

    pub fn qos(self) -> u8 {
        publisher(self.publisher).map_or(2, |spec| spec.qos)
    }

    /// Returns the payload. Some payloads span several pages of a disk.
    pub fn payload(self) -> String {
        format!("{self:?} ").repeat(match self {
            Message { publisher: BULK, .. } => BULK_REPEATS,
            Message { number, .. } if number % 101 == 100 => 1500,
            Message { number, .. } => 1 + number % 16,
        })
    }

    /// Returns the message that has exactly this topic and payload.
    pub fn parse(topic: &[u8], payload: &[u8]) -> Option<Message> {
        let text = str::from_utf8(payload).ok()?;
        let (publisher, number) = text.strip_prefix('p')?.split_once(' ')?.0.split_once('#')?;
        let message = Message { publisher: publisher.parse().ok()?, number: number.parse().ok()? };
        (message.topic().as_bytes() == topic && message.payload() == text).then_some(message)
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{}#{}", self.publisher, self.number)
    }
}
