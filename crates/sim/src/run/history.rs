//! The record of a run: publications, acknowledgements, deliveries, and the times in which two nodes had histories of their own.

use std::collections::{BTreeMap, BTreeSet};

use broker::ConnectionEndCause;
use broker::replica::SessionGroup;
use cluster::Stamp;
use consensus::Event;
use mqtt::QoS;

use super::troubles::Troubles;
use crate::allowed::{self, Quote, first_of};
use crate::violation::Verdict;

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
    /// Stays connected with a clean session.
    Live,
    /// Gets the announcements and wills of the devices that show their presence.
    States,
    /// Stays connected, and gets the messages of the crowd.
    Readings,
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
            Audience::Crowd(_) | Audience::Readings => "b/#",
            Audience::Live => "t/1/+",
            Audience::States => "p/+",
            Audience::Workers => "$share/g/j/#",
            Audience::Bystander => "i/#",
        }
    }

    pub fn wants(self, topic: &str) -> bool {
        super::session::matches(self.filter(), topic)
    }

    pub fn is_shared(self) -> bool {
        matches!(self, Audience::Group | Audience::Workers)
    }

    pub fn stays_away(self) -> bool {
        matches!(self, Audience::Wills | Audience::Limited | Audience::Crowd(_))
    }
}

/// The things that have happened in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The uses of each allowed violation.
    pub explained: BTreeMap<Quote, u64>,
    pub simulated_ms: u64,
    pub faults: u64,
    pub connects: u64,
    /// Connections that a node has ended for the sake of the log while their clients used them.
    pub dismissed: u64,
    /// Connections that have ended by DISCONNECT, and by their keep-alive.
    pub disconnects: u64,
    pub timeouts: u64,
    pub resumed: u64,
    /// Sessions that have moved without their clients.
    pub pushed: u64,
    pub subscribed_in_faults: u64,
    pub unsubscribed: u64,
    pub exclusive_granted: u64,
    pub exclusive_refused: u64,
    pub restarts: u64,
    /// Restarts of a cluster whose memory and disks are nearly full.
    pub tight_restarts: u64,
    pub restores: u64,
    pub acknowledged: u64,
    pub delivered: u64,
    pub delivered_with_qos_0: u64,
    pub delivered_to_clean: u64,
    /// Wills that have arrived, and those among them of clean sessions and with a delay.
    pub wills: u64,
    pub clean_wills: u64,
    pub delayed_wills: u64,
    /// Devices with a presence that are gone for good.
    pub deaths: u64,
    pub delayed_messages: u64,
    pub expired_sessions: u64,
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
    /// Messages of a stream that have told their reader of a gap.
    pub gaps: u64,
}

#[derive(Default)]
pub(super) struct Published {
    pub publisher: usize,
    /// The connection of its first copy, and the host of each copy.
    pub attempt: u64,
    pub hosts: Vec<usize>,
    pub topic: String,
    pub qos: QoS,
    pub is_retained: bool,
    pub sent_at: u64,
    /// Milliseconds of a delayed message.
    pub delay: Option<u64>,
    /// With QoS 0 this is the time of the PINGRESP behind it.
    pub acknowledged_at: Option<u64>,
    pub receivers: Vec<Audience>,
    /// Its deliveries with QoS 0 or 2.
    pub deliveries: usize,
    /// A node has refused it and kept the connection. A client that misses this answer repeats it behind later messages.
    pub was_refused: bool,
    /// A node has refused it, or another request of that time, by the end of the connection.
    pub has_ended_connection: bool,
    /// The sink lacks it, and each node that has got it runs the rule.
    pub awaits_row: bool,
    /// Violations of the order, which count once it is acknowledged.
    pub late: Vec<Verdict>,
}

#[derive(Default)]
pub(super) struct Connection {
    pub device: usize,
    pub host: usize,
    /// The subgroup of its client id.
    pub group: SessionGroup,
    pub is_clean: bool,
    /// The times at which the device has sent the CONNECT, the node has read it, and the CONNACK has come.
    pub sent_at: u64,
    pub read_at: Option<u64>,
    pub accepted_at: Option<u64>,
    /// The times of the end for the device, and for the node.
    pub left_at: Option<u64>,
    pub ended_at: Option<u64>,
    /// Set if the node has closed the connection.
    pub cause: Option<ConnectionEndCause>,
    pub has_disconnected: bool,
    pub will_delay: u64,
    /// The packet identifier with which its will has arrived.
    pub will_packet_id: Option<u16>,
}

/// The time from which one of two nodes goes on alone until the two have one history again.
struct Fork {
    from: u64,
    /// `u64::MAX` while it lasts.
    to: u64,
    /// Both nodes have served clients.
    is_two_sided: bool,
    is_merged: bool,
}

#[derive(Default)]
pub(super) struct Forks {
    all: Vec<Fork>,
    /// The hosts that have read a request during this fork, each as the only voter. An answer is not needed: after a crash the node cannot
    /// know whether it has acknowledged a request that it has committed alone.
    serving: BTreeSet<usize>,
    /// The hosts that have gone on alone during this fork.
    alone: BTreeSet<usize>,
}

impl Forks {
    pub fn note_service(&mut self, host: usize) {
        self.serving.insert(host);
        if let Some(fork) = self.all.last_mut().filter(|fork| fork.to == u64::MAX) {
            fork.is_two_sided = self.serving.len() > 1;
        }
    }

    /// A node with a gap in the journal of its own history has to assume that it has served clients.
    pub fn note_event(&mut self, host: usize, event: &Event, now: u64) {
        match event {
            Event::Alone { .. } => {
                self.all.extend(self.alone.is_empty().then_some(Fork {
                    from: now,
                    to: u64::MAX,
                    is_two_sided: false,
                    is_merged: false,
                }));
                self.alone.insert(host);
            }
            Event::Merged => self.all.last_mut().into_iter().for_each(|fork| fork.is_merged = true),
            Event::Damaged if self.alone.contains(&host) => self.note_service(host),
            _ => {}
        }
    }

    pub fn close(&mut self, now: u64) {
        self.all.iter_mut().for_each(|fork| fork.to = fork.to.min(now));
        self.serving.clear();
        self.alone.clear();
    }

    /// True if a fork has ended after that time, or still lasts.
    pub fn any_since(&self, time: u64) -> bool {
        self.all.last().is_some_and(|fork| fork.to > time)
    }

    /// The end of the fork around that time.
    pub fn over_at(&self, time: u64) -> u64 {
        self.all.iter().find(|fork| (fork.from..fork.to).contains(&time)).map_or(time, |fork| fork.to)
    }

    /// Returns the allowed violation if both sides of a split had a used history in that time. A fork without a split has an allowed violation of its own.
    pub fn explain(&self, from: u64, to: u64, troubles: &Troubles, allowance: Quote) -> Option<Quote> {
        let forks = || self.all.iter().filter(|fork| fork.from <= to && from < fork.to);
        first_of([
            (forks().any(|it| (it.is_two_sided || it.is_merged) && troubles.split.affects(it.from, it.to)), allowance),
            (forks().any(|it| it.is_two_sided), allowed::ALONE_IN_TURN),
        ])
    }
}

#[derive(Default)]
pub(super) struct History {
    pub counts: Counts,
    /// By their numbers, with which their payloads begin.
    pub messages: Vec<Published>,
    /// By their attempts.
    pub connections: BTreeMap<u64, Connection>,
    /// The stamp and the number of the last acknowledged retained message of each topic.
    pub retained: BTreeMap<String, (Stamp, u64)>,
    /// For each device: the attempt whose will is the last message about it that [`Audience::States`] has got, and that subscriber.
    pub last_words: BTreeMap<usize, (Option<u64>, usize)>,
    /// The latest message of each client in the sink.
    pub latest_rows: BTreeMap<u64, u64>,
    /// The time at which [`Audience::Limited`] has first tried to return.
    pub limited_returns_at: Option<u64>,
    pub forks: Forks,
}

impl History {
    pub fn connection_mut(&mut self, attempt: u64) -> &mut Connection {
        self.connections.get_mut(&attempt).expect("a device has made the attempt")
    }

    pub fn note_end(&mut self, attempt: u64, now: u64) {
        self.connection_mut(attempt).ended_at.get_or_insert(now);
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
            Event::Alone { .. } => self.counts.alone += 1,
            Event::Removed | Event::Outgrown => self.counts.moves += 1,
            Event::Merged => self.counts.merges += 1,
            Event::BlobsDamaged(_) => self.counts.repairs += 1,
            Event::BlobsLost(_) | Event::Discarded | Event::Founded | Event::Damaged | Event::OldCopy => {}
        }
    }
}

pub(super) fn number_of(payload: &[u8]) -> u64 {
    payload.first_chunk().map_or(u64::MAX, |bytes| u64::from_be_bytes(*bytes))
}

/// The attempt whose will has this payload.
pub(super) fn will_of(payload: &[u8]) -> Option<u64> {
    std::str::from_utf8(payload.strip_prefix(b"will ")?).ok()?.parse().ok()
}
