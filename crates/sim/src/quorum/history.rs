//! The record of a run: publications, acknowledgements, deliveries, and the times in which two nodes had histories of their own.

use std::collections::BTreeSet;

use consensus::Event;
use mqtt::QoS;

use crate::rule::Rule;

/// A client, or the members of a shared group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Audience {
    Everything,
    OnePublisher,
    Group,
    /// Stays away until the faults are over, so its wills outlast them in its queue.
    Wills,
    /// Gets delayed messages and delayed wills.
    Late,
    /// Stays away, and its queue has a limit.
    Limited,
    /// One of many clients that stay away.
    Crowd(usize),
    /// A second shared group, whose members are in turn absent and busy at the end of a run.
    Workers,
    /// Comes while another session group has no quorum.
    Bystander,
}

impl Audience {
    pub fn filter(self) -> &'static str {
        match self {
            Audience::Everything => "t/#",
            Audience::OnePublisher => "t/0/+",
            Audience::Group => "$share/g/t/1/+",
            Audience::Wills => "w/+",
            Audience::Late => "late/#",
            Audience::Limited => "q/#",
            Audience::Crowd(_) => "b/#",
            Audience::Workers => "$share/g/j/#",
            Audience::Bystander => "i/#",
        }
    }

    pub fn wants(self, topic: &str) -> bool {
        let filter = self.filter();
        mqtt::topic::matches(filter.strip_prefix("$share/g/").unwrap_or(filter), topic)
    }

    pub fn stays_away(self) -> bool {
        matches!(self, Audience::Wills | Audience::Limited | Audience::Crowd(_))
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
    /// Wills that have arrived, and those among them of clean sessions and with a delay.
    pub wills: u64,
    pub clean_wills: u64,
    pub delayed_wills: u64,
    pub delayed_messages: u64,
    pub expired_sessions: u64,
    /// Acknowledged messages that the queue with a limit has dropped, and messages that were refused for any reason.
    pub overflows: u64,
    pub refusals: u64,
    pub elections: u64,
    pub snapshots: u64,
    pub recoveries: u64,
    pub repairs: u64,
    /// Times that one of two nodes has gone on alone.
    pub alone: u64,
    pub merges: u64,
    /// Nodes that have divided their own log, and replicas that have moved away from their nodes.
    pub divisions: u64,
    pub moves: u64,
    /// Times that clients have gone on beside a session group without a quorum.
    pub outages: u64,
    /// Rows of the sink, and the further copies of a record among them.
    pub rows: u64,
    pub repeated_rows: u64,
    pub dead_letters: u64,
    /// Messages that have met a full buffer.
    pub full_buffers: u64,
}

pub(super) struct Published {
    /// Names the publisher and the QoS.
    pub topic: String,
    pub qos: QoS,
    pub sent_at: u64,
    /// Milliseconds of a delayed message.
    pub delay: Option<u64>,
    pub acknowledged_at: Option<u64>,
    pub receivers: Vec<Audience>,
    /// A node has refused it and kept the connection. A client that misses this answer repeats it behind later messages.
    pub was_refused: bool,
    /// The sink lacks it, and each node that has got it runs the rule.
    pub awaits_row: bool,
    /// The manual does not promise that it arrives.
    pub is_waived: bool,
}

/// The times in which one of two nodes has gone on alone, until the two have one history again.
#[derive(Default)]
pub(super) struct Forks {
    /// The end of the last fork, and that of the last one in which both sides have served clients. `u64::MAX` while it lasts.
    ends: [u64; 2],
    /// The hosts that have had a client during this fork, each as the only voter. An answer is not needed: after a crash the node cannot
    /// know whether it has acknowledged a request that it has committed alone.
    serving: BTreeSet<usize>,
    /// The hosts that have gone on alone during this fork.
    alone: BTreeSet<usize>,
}

impl Forks {
    pub fn is_open(&self) -> bool {
        self.ends[0] == u64::MAX
    }

    pub fn note_service(&mut self, host: usize) {
        self.serving.insert(host);
        if self.is_open() && self.serving.len() > 1 {
            self.ends[1] = u64::MAX;
        }
    }

    /// A node with a gap in the journal of its own history has to assume that it has served clients.
    pub fn note_event(&mut self, host: usize, event: &Event) {
        match event {
            Event::Alone { .. } => _ = self.alone.insert(host),
            Event::Damaged if self.alone.contains(&host) => self.note_service(host),
            _ => {}
        }
    }

    pub fn close(&mut self, now: u64) {
        self.ends = self.ends.map(|end| end.min(now));
        self.serving.clear();
        self.alone.clear();
    }

    /// True if a fork has ended after that time, or still lasts.
    pub fn any_since(&self, time: u64) -> bool {
        self.ends[0] > time
    }

    /// The same for a fork in which both sides have served clients.
    pub fn two_sided_since(&self, time: u64) -> bool {
        self.ends[1] > time
    }
}

#[derive(Default)]
pub(super) struct History {
    pub counts: Counts,
    pub audiences: BTreeSet<Audience>,
    /// By their numbers, which are their payloads.
    pub messages: Vec<Published>,
    pub forks: Forks,
}

impl History {
    /// Returns the number of a new message.
    pub fn publish(&mut self, topic: &str, qos: QoS, delay: Option<u64>, now: u64) -> u64 {
        self.messages.push(Published {
            topic: topic.into(),
            qos,
            sent_at: now,
            delay,
            acknowledged_at: None,
            receivers: Vec::new(),
            was_refused: false,
            awaits_row: Rule::selects(topic),
            is_waived: false,
        });
        self.messages.len() as u64 - 1
    }

    /// The number of acknowledged messages that an audience still has to get, apart from delayed ones.
    pub fn undelivered_count(&self, audience: Audience) -> usize {
        let due = self.acknowledged().map(|(_, it)| it).filter(|it| it.delay.is_none() && !it.is_waived);
        due.filter(|it| audience.wants(&it.topic) && !it.receivers.contains(&audience)).count()
    }

    pub fn message(&self, number: u64) -> &Published {
        &self.messages[number as usize]
    }

    pub fn message_mut(&mut self, payload: &[u8]) -> &mut Published {
        &mut self.messages[number_of(payload) as usize]
    }

    /// The acknowledged messages with their numbers.
    pub fn acknowledged(&self) -> impl Iterator<Item = (u64, &Published)> {
        (0..).zip(&self.messages).filter(|(_, message)| message.acknowledged_at.is_some())
    }

    /// The acknowledged messages that the sink lacks.
    pub fn missing_rows(&self) -> impl Iterator<Item = u64> {
        self.acknowledged().filter(|(_, message)| message.awaits_row).map(|(number, _)| number)
    }

    pub fn count(&mut self, event: &Event) {
        match event {
            Event::Elected { .. } => self.counts.elections += 1,
            Event::Installed { .. } => self.counts.snapshots += 1,
            Event::Recovered { .. } => self.counts.recoveries += 1,
            Event::Diverged => panic!("the log has one history"),
            Event::Alone { .. } => (self.counts.alone, self.forks.ends[0]) = (self.counts.alone + 1, u64::MAX),
            Event::Removed | Event::Outgrown => self.counts.moves += 1,
            Event::Merged => self.counts.merges += 1,
            Event::BlobsDamaged(_) => self.counts.repairs += 1,
            Event::BlobsLost(_) | Event::Discarded | Event::Founded | Event::Damaged | Event::OldCopy => {}
        }
    }
}

/// The payload of a message is its number.
pub(super) fn number_of(payload: &[u8]) -> u64 {
    u64::from_be_bytes(payload.try_into().expect("a number"))
}
