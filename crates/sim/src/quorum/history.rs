//! Publications, acknowledgements and deliveries, and the properties that they must have.

use std::collections::{BTreeMap, BTreeSet};

use consensus::Event;
use mqtt::QoS;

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
    pub acknowledged: u64,
    pub wills: u64,
    pub elections: u64,
    pub snapshots: u64,
    pub recoveries: u64,
}

struct Published {
    /// Names the publisher and the QoS.
    topic: String,
    qos: QoS,
    is_acknowledged: bool,
    receivers: Vec<Audience>,
    /// It has reached somebody after a later one.
    is_late: bool,
}

#[derive(Default)]
pub(super) struct History {
    pub counts: Counts,
    messages: Vec<Published>,
    latest: BTreeMap<(Audience, String), u64>,
    wills_expected: BTreeSet<String>,
    wills_delivered: BTreeSet<String>,
    /// The wills of the present connection. One may come again on the next, as its PUBACK may be lost.
    pub wills_of_connection: BTreeSet<String>,
}

impl History {
    /// Returns the number and the topic of a new message.
    pub fn publish(&mut self, publisher: usize, qos: QoS) -> (u64, String) {
        let topic = format!("t/{publisher}/{}", qos as u8);
        self.messages.push(Published {
            topic: topic.clone(),
            qos,
            is_acknowledged: false,
            receivers: Vec::new(),
            is_late: false,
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

    pub fn deliver(&mut self, audience: Audience, topic: &str, payload: &[u8]) {
        assert!(audience.wants(topic), "{audience:?} has a filter for {topic}");
        if audience == Audience::Wills {
            self.counts.wills += 1;
            self.wills_delivered.insert(topic.into());
            return assert!(self.wills_of_connection.insert(topic.into()), "the will {topic} comes once");
        }
        let number = u64::from_be_bytes(payload.try_into().expect("a number"));
        let message = &mut self.messages[number as usize];
        assert_eq!(message.topic, topic);
        if message.receivers.contains(&audience) {
            return assert!(
                message.qos == QoS::AtLeastOnce,
                "{audience:?} gets the QoS 2 message {number} once"
            );
        }
        message.receivers.push(audience);
        let latest = self.latest.entry((audience, topic.into())).or_default();
        message.is_late |= number < *latest && audience != Audience::Group;
        *latest = number.max(*latest);
        assert!(
            !(message.is_late && message.is_acknowledged),
            "message {number} keeps the order for {audience:?}"
        );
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
        message.or_else(|| self.wills_expected.difference(&self.wills_delivered).next().cloned())
    }

    pub fn count(&mut self, event: &Event) {
        match event {
            Event::Elected { .. } => self.counts.elections += 1,
            Event::Installed { .. } => self.counts.snapshots += 1,
            Event::Recovered { .. } => self.counts.recoveries += 1,
            Event::Founded | Event::Damaged => {}
        }
    }
}
