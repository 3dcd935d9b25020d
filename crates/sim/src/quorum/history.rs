//! Publications, acknowledgements and deliveries, and the properties that they must have.

use std::collections::{BTreeMap, BTreeSet};

use consensus::Event;
use mqtt::QoS;

use super::rows::Row;

/// A client, or the members of a shared group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Audience {
    Everything,
    OnePublisher,
    Group,
    Wills,
}

impl Audience {
    pub const ALL: [Audience; 4] =
        [Audience::Everything, Audience::OnePublisher, Audience::Group, Audience::Wills];

    pub fn filter(self) -> &'static str {
        match self {
            Audience::Everything => "t/#",
            Audience::OnePublisher => "t/0/+",
            Audience::Group => "$share/g/t/1/+",
            Audience::Wills => "w/+",
        }
    }

    fn wants(self, topic: &str) -> bool {
        let filter = self.filter();
        mqtt::topic::matches(filter.strip_prefix("$share/g/").unwrap_or(filter), topic)
    }
}

/// The things that have happened in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub faults: u64,
    pub connects: u64,
    /// Connections that a node has ended for the sake of the log while their clients used them.
    pub dismissed: u64,
    pub acknowledged: u64,
    pub wills: u64,
    pub elections: u64,
    pub snapshots: u64,
    pub recoveries: u64,
    pub repairs: u64,
    /// Times that one of two nodes has gone on alone, after which messages may come twice and out of order.
    pub alone: u64,
    pub merges: u64,
    /// Rows of the sink, and the further copies of a record among them.
    pub rows: u64,
    pub repeated_rows: u64,
    pub dead_letters: u64,
    /// Messages that have met a full buffer.
    pub full_buffers: u64,
}

struct Published {
    /// Names the publisher and the QoS.
    topic: String,
    qos: QoS,
    is_acknowledged: bool,
    receivers: Vec<Audience>,
    /// It has reached somebody after a later one.
    is_late: bool,
    /// A node has refused it and kept the connection. A client that misses this answer repeats it behind later messages.
    was_refused: bool,
    /// The sink lacks it, and each node that has got it runs the rule.
    awaits_row: bool,
}

#[derive(Default)]
pub(super) struct History {
    pub counts: Counts,
    messages: Vec<Published>,
    latest: BTreeMap<(Audience, String), u64>,
    /// The latest message of each client in the sink.
    latest_rows: BTreeMap<u64, u64>,
    wills_expected: BTreeSet<String>,
    /// With their packet identifiers.
    wills_delivered: BTreeMap<String, u16>,
}

impl History {
    /// Returns the number and the topic of a new message. Only the root `t` has subscribers.
    pub fn publish(&mut self, root: char, publisher: usize, qos: QoS) -> (u64, String) {
        let topic = format!("{root}/{publisher}/{}", qos as u8);
        self.messages.push(Published {
            topic: topic.clone(),
            qos,
            is_acknowledged: false,
            receivers: Vec::new(),
            is_late: false,
            was_refused: false,
            awaits_row: true,
        });
        (self.messages.len() as u64 - 1, topic)
    }

    pub fn acknowledge(&mut self, number: u64) {
        self.counts.acknowledged += 1;
        let message = &mut self.messages[number as usize];
        message.is_acknowledged = true;
        assert!(!message.is_late, "message {number} keeps the order");
    }

    pub fn expect_will(&mut self, client: &str) {
        self.wills_expected.insert(format!("w/{client}"));
    }

    /// A will comes again if its PUBACK is lost, with the same packet identifier. With another one it was published twice.
    pub fn deliver_will(&mut self, topic: &str, packet_id: u16) {
        assert!(Audience::Wills.wants(topic), "the subscriber of wills has a filter for {topic}");
        self.counts.wills += 1;
        let first = *self.wills_delivered.entry(topic.into()).or_insert(packet_id);
        assert!(packet_id == first || self.counts.alone > 0, "the will {topic} is published once");
    }

    pub fn deliver(&mut self, audience: Audience, topic: &str, payload: &[u8]) {
        assert!(audience.wants(topic), "{audience:?} has a filter for {topic}");
        let number = number_of(payload);
        let message = &mut self.messages[number as usize];
        assert_eq!(message.topic, topic);
        if message.receivers.contains(&audience) {
            return assert!(
                message.qos == QoS::AtLeastOnce || self.counts.alone > 0,
                "{audience:?} gets the QoS 2 message {number} once"
            );
        }
        message.receivers.push(audience);
        let latest = self.latest.entry((audience, topic.into())).or_default();
        message.is_late |=
            number < *latest && audience != Audience::Group && !message.was_refused && self.counts.alone == 0;
        *latest = number.max(*latest);
        assert!(
            !(message.is_late && message.is_acknowledged),
            "message {number} keeps the order for {audience:?}"
        );
    }

    pub fn refuse(&mut self, payload: &[u8]) {
        self.messages[number_of(payload) as usize].was_refused = true;
    }

    pub fn pass_without_rule(&mut self, payload: &[u8]) {
        self.messages[number_of(payload) as usize].awaits_row = false;
    }

    /// First copies keep the order of their client across its topics, except dead letters that are sent again.
    pub fn insert(&mut self, row: Row) {
        self.counts.rows += 1;
        let (number, latest) = (row.message, self.latest_rows.entry(row.client).or_default());
        let message = &mut self.messages[number as usize];
        let is_ordered = std::mem::take(&mut message.awaits_row) && !row.is_bad() && !message.was_refused;
        message.is_late |= is_ordered && number < *latest && self.counts.alone == 0;
        *latest = number.max(*latest);
        assert!(
            !(message.is_late && message.is_acknowledged),
            "message {number} keeps the order for the sink"
        );
    }

    /// The acknowledged messages that the sink lacks.
    pub fn missing_rows(&self) -> impl Iterator<Item = u64> {
        (0..)
            .zip(&self.messages)
            .filter(|(_, message)| message.is_acknowledged && message.awaits_row)
            .map(|(number, _)| number)
    }

    /// An acknowledged message or a will that has not arrived.
    pub fn missing(&self) -> Option<String> {
        let mut acknowledged =
            self.messages.iter().enumerate().filter(|(_, message)| message.is_acknowledged);
        let message = acknowledged.find_map(|(number, message)| {
            let audience = Audience::ALL
                .into_iter()
                .find(|a| !message.receivers.contains(a) && a.wants(&message.topic))?;
            Some(format!("message {number} for {audience:?}"))
        });
        let will = || self.wills_expected.iter().find(|topic| !self.wills_delivered.contains_key(*topic));
        message.or_else(|| will().cloned())
    }

    pub fn count(&mut self, event: &Event) {
        match event {
            Event::Elected { .. } => self.counts.elections += 1,
            Event::Installed { .. } => self.counts.snapshots += 1,
            Event::Recovered { .. } => self.counts.recoveries += 1,
            Event::Diverged => panic!("the log has one history"),
            Event::Alone { .. } => self.counts.alone += 1,
            Event::Merged => self.counts.merges += 1,
            Event::BlobsDamaged(_) => self.counts.repairs += 1,
            Event::BlobsLost(_) | Event::Discarded | Event::Founded | Event::Damaged | Event::OldCopy => {}
        }
    }
}

fn number_of(payload: &[u8]) -> u64 {
    u64::from_be_bytes(payload.try_into().expect("a number"))
}
