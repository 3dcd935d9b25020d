//! The clients' view of a run: published, received and acknowledged messages, subscriptions, and the messages that each session
//! must still get. The oracle judges by packets and by the simulated faults, not by the state of the broker. There is one
//! exception: in a cut network it asks the `Interest` of the publisher's node whether that node knew the subscriber's route.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{ClusterId, Stamp};
use mqtt::QoS;

use crate::violation::Violation;

/// The node that received a PUBLISH, in one run of its process.
#[derive(Debug, Clone, Copy)]
pub struct Receipt {
    pub host: usize,
    pub run: u64,
    pub at: u64,
}

/// An application message.
#[derive(Debug, Clone)]
pub struct Message {
    pub publisher: usize,
    pub topic: String,
    pub qos: QoS,
    pub retain: bool,
    pub sent_at: u64,
    /// First receipt by a node.
    pub receipt: Option<Receipt>,
    /// The publisher's session at the first receipt. With QoS 2 the session delivers the message once.
    pub session: u64,
    /// Position among all received messages.
    pub order: u64,
    /// Its publisher has repeated it. A session that has subscribed in between gets it later than its place in the order.
    pub is_repeated: bool,
    pub acknowledged: bool,
    /// Deliveries to members of shared groups.
    pub shared_deliveries: u32,
    /// Cluster and stamp of the write, if the message was retained.
    pub stamp: Option<(ClusterId, Stamp)>,
}

#[derive(Debug, Clone)]
pub struct Subscription {
    /// Highest requested QoS.
    pub qos_max: QoS,
    /// Lowest requested QoS.
    pub qos_min: QoS,
    /// Time of the SUBACK. Without it the broker may or may not have the subscription.
    pub since: Option<u64>,
    /// Time of the UNSUBACK.
    pub until: Option<u64>,
    /// UNSUBSCRIBE was sent.
    pub ending: bool,
}

/// Number of times that a session has received a message.
#[derive(Debug, Default)]
pub struct Deliveries {
    pub all: u32,
    /// Deliveries with QoS 0 or 2, which must not be repeated.
    pub not_repeatable: u32,
}

/// A client's session, as the client may expect it.
#[derive(Debug, Default)]
pub struct Session {
    /// Number of this session among those of the client.
    pub epoch: u64,
    /// The session was confirmed, and nothing has ended it since.
    pub exists: bool,
    /// The node that accepted the client last.
    pub host: usize,
    /// Nodes that may have the session or a part of it, and until when.
    pub nodes: BTreeMap<usize, u64>,
    pub subscriptions: BTreeMap<String, Subscription>,
    /// Highest QoS of every filter that any session of the client had.
    pub past_filters: BTreeMap<String, QoS>,
    /// An older session may be in use. It can remain on a node that was unreachable when the client got a new session.
    pub may_be_stale: bool,
    /// Nodes on both sides of a cut have a session. They merge later, and clocks decide which one is newer. Until then no message
    /// is expected.
    pub forked: bool,
    pub deliveries: BTreeMap<u64, Deliveries>,
    /// Order of the last message by publisher, receiving node, its run, topic, and QoS of the delivery.
    pub last_order: BTreeMap<(usize, usize, u64, String, QoS), u64>,
    /// Messages that the session must still get.
    pub expected: BTreeSet<u64>,
    pub connected_at: u64,
}

/// Time after the last fault until all nodes know everything again, in milliseconds.
pub const SETTLE_TIME: u64 = 15_000;
/// Time after a client has moved for which its old node may have a part of the session, in milliseconds.
pub const HANDOFF_TIME: u64 = 70_000;

#[derive(Default)]
pub struct Oracle {
    pub messages: BTreeMap<u64, Message>,
    pub sessions: Vec<Session>,
    last_message: u64,
    last_order: u64,
    /// Stamp of the last acknowledged retained message, by cluster and topic.
    pub retained: BTreeMap<(ClusterId, String), Stamp>,
    /// Time when a node last deleted all its data.
    pub wiped_at: u64,
    /// Time of the last fault.
    pub disturbed_at: u64,
    /// See [`crate::world::World::keeps_sessions`].
    pub keeps_sessions: bool,
    pub violation: Option<Violation>,
    pub counts: Counts,
}

/// Statistics of a run. Tests use them to make sure that something was tested.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Counts {
    pub published: u64,
    pub acknowledged: u64,
    pub delivered: u64,
    pub expected: u64,
    pub resumed: u64,
    pub moved: u64,
    /// Sessions that have moved without their clients.
    pub pushed: u64,
    pub faults: u64,
    /// Exclusive subscriptions that were granted, and refused.
    pub granted: u64,
    pub refused: u64,
}

/// The situation in which a node accepts a client.
pub struct Acceptance {
    pub host: usize,
    pub session_present: bool,
    /// The network of this run may be cut, or its processes pause.
    pub may_partition: bool,
    /// The node is in the cluster of the node that accepted the client last.
    pub same_cluster: bool,
    /// Another node has a session of the client too.
    pub is_forked: bool,
}

impl Oracle {
    pub fn new(clients: usize) -> Self {
        Self { sessions: (0..clients).map(|_| Session::default()).collect(), ..Self::default() }
    }

    /// Records the first violation of a check.
    pub fn violate(&mut self, check: &'static str, what: String) {
        self.violation.get_or_insert(Violation { check, what });
    }

    /// True if the last fault is so long ago that all nodes know everything again.
    pub fn is_settled(&self, now: u64) -> bool {
        now.saturating_sub(self.disturbed_at) > SETTLE_TIME
    }

    /// A client sends a PUBLISH. Returns the number of the message.
    pub fn published(&mut self, publisher: usize, topic: &str, qos: QoS, retain: bool, now: u64) -> u64 {
        self.last_message += 1;
        self.counts.published += 1;
        let message = Message {
            publisher,
            topic: topic.to_owned(),
            qos,
            retain,
            sent_at: now,
            receipt: None,
            session: 0,
            order: 0,
            is_repeated: false,
            acknowledged: false,
            shared_deliveries: 0,
            stamp: None,
        };
        self.messages.insert(self.last_message, message);
        self.last_message
    }

    /// A node receives a message, which the sessions of `subscribers` must get.
    pub fn received(&mut self, message: u64, receipt: Receipt, subscribers: &[usize]) {
        self.last_order += 1;
        let order = self.last_order;
        let Some(known) = self.messages.get_mut(&message) else { return };
        let session = self.sessions[known.publisher].epoch;
        known.is_repeated = known.receipt.is_some();
        if known.receipt.is_none() {
            known.receipt = Some(receipt);
            known.order = order;
            known.session = session;
        } else if known.qos == QoS::ExactlyOnce && known.session == session {
            return;
        }
        for client in subscribers {
            self.counts.expected += 1;
            let session = &mut self.sessions[*client];
            if !session.forked && !session.deliveries.contains_key(&message) {
                session.expected.insert(message);
            }
        }
    }

    /// A client receives a message.
    pub fn delivered(&mut self, client: usize, message: u64) {
        let session = &mut self.sessions[client];
        session.deliveries.entry(message).or_default().all += 1;
        session.expected.remove(&message);
    }

    /// The publisher receives PUBACK or PUBREC.
    pub fn acknowledged(&mut self, message: u64) {
        self.counts.acknowledged += 1;
        let Some(known) = self.messages.get_mut(&message) else { return };
        known.acknowledged = true;
        // A node that has deleted its data since has deleted the retained message with it.
        let is_kept = known.receipt.is_some_and(|receipt| receipt.at > self.wiped_at);
        if let Some((cluster, stamp)) = known.stamp.filter(|_| is_kept) {
            let last = self.retained.entry((cluster, known.topic.clone())).or_default();
            *last = stamp.max(*last);
        }
    }

    /// A client receives a CONNACK that accepts it.
    pub fn connected(&mut self, client: usize, acceptance: &Acceptance, now: u64) {
        let Acceptance { host, session_present, may_partition, same_cluster, is_forked } = *acceptance;
        let is_settled = self.is_settled(now);
        let session = &mut self.sessions[client];
        if is_forked && !is_settled {
            session.forked = true;
        } else if std::mem::take(&mut session.forked) {
            // One of the two sessions has remained.
            session.suspect_stale();
            session.last_order.clear();
        }
        if !same_cluster {
            // Each cluster has a session of its own, and the client may come back to either.
            session.suspect_stale();
            session.last_order.clear();
        }
        if session_present {
            self.counts.resumed += 1;
            self.counts.moved += u64::from(session.host != host);
            if session.host != host && !is_settled {
                // Messages that a cut delays reach the former node after the session has left it, or has come back.
                session.last_order.clear();
                if may_partition {
                    session.expected.retain(|message| self.messages[message].is_received_by(host));
                }
            }
            if session.may_be_stale && !is_settled {
                // The node asks the others for the client's session, and clocks that differ decide which is the newest.
                session.suspect_stale();
            }
        } else {
            *session = Session {
                epoch: session.epoch + 1,
                nodes: std::mem::take(&mut session.nodes),
                past_filters: std::mem::take(&mut session.past_filters),
                may_be_stale: !self.keeps_sessions && (session.may_be_stale || !is_settled),
                forked: session.forked,
                ..Session::default()
            };
        }
        session.exists = true;
        for (node, until) in &mut session.nodes {
            if *node != host {
                *until = (*until).min(now + HANDOFF_TIME);
            }
        }
        session.nodes.insert(host, u64::MAX);
        session.host = host;
        session.connected_at = now;
    }

    /// A client abandons a connection before the CONNACK. The node may accept it nevertheless, and the client never learns which
    /// session it has then. Without faults, and if CONNECT did not ask for a new session, that is the same one.
    pub fn connect_abandoned(&mut self, client: usize, clean: bool, now: u64) {
        if clean || !self.is_settled(now) {
            self.sessions[client].suspect_stale();
        }
    }

    /// The session has ended, or may end at any time.
    pub fn session_ended(&mut self, client: usize) {
        let session = &mut self.sessions[client];
        session.exists = false;
        session.expected.clear();
    }

    /// A node has lost everything in its memory, and with `is_wiped` also its disk.
    pub fn node_lost(&mut self, host: usize, now: u64, is_wiped: bool) {
        self.disturbed_at = now;
        for client in 0..self.sessions.len() {
            if self.keeps_sessions && !is_wiped && self.sessions[client].is_only_at(host, now) {
                // Messages from other nodes may have been in flight.
                let (messages, session) = (&self.messages, &mut self.sessions[client]);
                session.expected.retain(|message| messages[message].is_received_by(host));
                continue;
            }
            if self.sessions[client].nodes.remove(&host).is_some_and(|until| until > now) {
                self.session_ended(client);
            }
            let messages = &self.messages;
            self.sessions[client].expected.retain(|message| !messages[message].is_received_by(host));
        }
    }

    /// A client sends SUBSCRIBE.
    pub fn subscribing(&mut self, client: usize, filter: &str, qos: QoS) {
        let new = Subscription { qos_max: qos, qos_min: qos, since: None, until: None, ending: false };
        let past = self.sessions[client].past_filters.entry(filter.to_owned()).or_default();
        *past = qos.max(*past);
        let known = self.sessions[client].subscriptions.entry(filter.to_owned()).or_insert(new);
        known.qos_max = known.qos_max.max(qos);
        known.qos_min = known.qos_min.min(qos);
        if known.until.is_some() || known.ending {
            (known.since, known.until, known.ending) = (None, None, false);
        }
    }

    /// A client receives SUBACK.
    pub fn subscribed(&mut self, client: usize, filter: &str, now: u64) {
        if let Some(known) = self.sessions[client].subscriptions.get_mut(filter)
            && !known.ending
        {
            known.since.get_or_insert(now);
        }
    }

    /// A client sends UNSUBSCRIBE. From now on no message of the filter is expected.
    pub fn unsubscribing(&mut self, client: usize, filter: &str) {
        let session = &mut self.sessions[client];
        if let Some(known) = session.subscriptions.get_mut(filter) {
            known.ending = true;
        }
        let messages = &self.messages;
        session.expected.retain(|m| !mqtt::topic::matches(filter, &messages[m].topic));
    }

    /// A client receives UNSUBACK.
    pub fn unsubscribed(&mut self, client: usize, filter: &str, now: u64) {
        if let Some(known) = self.sessions[client].subscriptions.get_mut(filter)
            && known.ending
        {
            known.until = Some(now);
        }
    }
}

impl Message {
    fn is_received_by(&self, host: usize) -> bool {
        self.receipt.is_some_and(|receipt| receipt.host == host)
    }
}

impl Session {
    /// True if no other node has a part of the session.
    fn is_only_at(&self, host: usize, now: u64) -> bool {
        let others = self.nodes.iter().any(|(node, until)| *node != host && *until > now);
        self.host == host && !others && !self.may_be_stale && !self.forked
    }

    /// Notes that an older session may be in use. Its subscriptions are not known, so no message is expected.
    fn suspect_stale(&mut self) {
        self.may_be_stale = true;
        self.expected.clear();
        self.subscriptions.values_mut().for_each(|subscription| subscription.since = None);
    }

    /// Returns the confirmed subscriptions that match a topic, without shared ones.
    pub fn matching<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = (&'a String, &'a Subscription)> {
        self.subscriptions.iter().filter(move |(filter, subscription)| {
            subscription.since.is_some()
                && !subscription.ending
                && broker::routing::routes::split_shared_filter(filter).is_none()
                && mqtt::topic::matches(filter, topic)
        })
    }
}
