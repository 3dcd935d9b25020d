//! Checks the reports of a fleet against the guarantees. It has no clock and no sockets.
//!
//! A message without a positive acknowledgement may arrive late or never. All other rules apply to it too.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use super::findings::{Findings, Rule};
use super::lines::{Report, Sequence, Spec, Will};
use super::message::{Message, Presence, Publication};
use crate::histogram::Histogram;
use crate::wire::Packet;

/// A node sends this to a client whose session moves into the Raft log, and publishes no will.
const SERVER_BUSY: Packet<'_> = Packet::Disconnect { reason: 0x89 };

#[derive(Default)]
pub(crate) struct Ledger {
    pub accounts: Vec<Account>,
    pub counts: Counts,
    /// The numbers of ended connections and attempts, by cause.
    pub causes: BTreeMap<String, u64>,
    /// For the messages to timed consumers: the times from the first attempt to the acknowledgement, and to the delivery.
    pub to_puback: Histogram,
    pub to_consumer: Histogram,
    /// The cluster has session groups. A QoS 2 message may then wait in a relay queue after its PUBREC (decisions/replication.md#relay-queues).
    pub is_divided: bool,
    /// Some nodes may not reach each other.
    pub is_split: bool,
    /// These nodes forget a QoS 2 message whose connection ends before its PUBREC, so its repetition may be delivered too.
    pub forgetful_nodes: BTreeSet<usize>,
    flows: Vec<Flow>,
    is_repeating: bool,
    /// Messages that were unacknowledged at some moment while `is_repeating` was set, or when their publisher left a forgetful node.
    repeatable: BTreeSet<Message>,
    /// First deliveries after a newer message, with their evidence. Each is a violation once its message is acknowledged.
    late: Vec<(Message, String)>,
    by_record_id: BTreeMap<u128, Message>,
    violations: Findings,
}

#[derive(Default)]
pub(crate) struct Counts {
    pub published: u64,
    pub acknowledged: u64,
    pub refused: u64,
    pub delivered: u64,
    /// Deliveries after a newer message.
    pub late: u64,
    pub resumed: u64,
    pub changes: u64,
    pub sleeps: u64,
    /// Wills that are no numbered messages, as their subscribers got them.
    pub wills: u64,
    pub failed_connects: u64,
}

/// The last presence on each topic.
pub(crate) type View = HashMap<String, Presence>;

/// The state of a device or of another consumer.
#[derive(Default)]
pub(crate) struct Account {
    pub spec: Spec,
    /// Its node, while it is ready.
    pub node: Option<usize>,
    /// It is unknown while the device tries to connect.
    pub presence: Option<Presence>,
    pub view: View,
    /// Its last connection or attempt has ended.
    pub is_disconnected: bool,
    pub is_subscribed: bool,
    /// A probe has arrived, so the node of its sender knows the subscription.
    pub is_reachable: bool,
    /// It has been told to ping, and has had no answer since.
    pub is_pinged: bool,
    /// Its messages that are neither acknowledged, refused nor given up.
    pub unanswered: usize,
    /// Accepted connections that it has lost.
    pub reconnects: u64,
    /// Further copies of messages, where they are allowed.
    pub repeated: u64,
    /// The nodes have counted so many messages as dropped from its full queue.
    pub may_lack: usize,
    has_session: bool,
    is_stranded: bool,
}

/// The numbered messages of one publisher.
struct Flow {
    /// `None` for wills, each of which comes from a client of its own, in any order.
    publisher: Option<usize>,
    /// The messages have them in turn.
    topics: Vec<String>,
    qos: u8,
    count: usize,
    unacknowledged: BTreeSet<usize>,
    claims: Vec<Claim>,
}

/// The state of one consumer in a flow.
struct Claim {
    consumer: usize,
    /// For the next message.
    duty: Duty,
    /// The matching messages that have not arrived.
    pending: BTreeMap<usize, Duty>,
    /// The highest number that has arrived, by topic.
    newest: Vec<usize>,
}

/// The duty of the cluster to deliver a message to a consumer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Duty {
    Owed,
    Optional,
    Forbidden,
}

/// Some flows, each with the number of its messages at some moment.
pub(crate) struct Mark(Vec<(usize, usize)>);

impl Flow {
    fn topic(&self, number: usize) -> &str {
        &self.topics[number % self.topics.len()]
    }
}

impl Account {
    /// Each level of a filter is a name or `+`.
    fn matches(&self, topic: &str) -> bool {
        let levels = self.spec.subscription.iter().flat_map(|(filter, _)| filter.split('/'));
        levels.zip(topic.split('/')).all(|(wanted, level)| wanted == "+" || wanted == level)
    }
}

impl Ledger {
    /// Returns the number of a new account.
    pub fn open(&mut self, spec: Spec) -> usize {
        self.accounts.push(Account { spec, ..Account::default() });
        self.accounts.len() - 1
    }

    /// Returns the number of a new flow. Each of the consumers is owed the messages that match its filter, and no other may get any.
    pub fn add_flow(&mut self, publisher: Option<usize>, topics: Vec<String>, qos: u8, consumers: &[usize]) -> usize {
        let claim =
            |&consumer| Claim { consumer, duty: Duty::Owed, pending: BTreeMap::new(), newest: vec![0; topics.len()] };
        let claims = consumers.iter().map(claim).collect();
        self.flows.push(Flow { publisher, topics, qos, count: 0, unacknowledged: BTreeSet::new(), claims });
        self.flows.len() - 1
    }

    /// Sets the duty for the future messages of these flows.
    pub fn promise(&mut self, consumer: usize, flows: Range<usize>, duty: Duty) {
        let claims = self.flows[flows].iter_mut().flat_map(|flow| &mut flow.claims);
        claims.filter(|claim| claim.consumer == consumer).for_each(|claim| claim.duty = duty);
    }

    pub fn publisher(&self, flow: usize) -> Option<usize> {
        self.flows[flow].publisher
    }

    pub fn published(&self, flow: usize) -> usize {
        self.flows[flow].count
    }

    pub fn acknowledged(&self, flow: usize) -> usize {
        self.flows[flow].count - self.flows[flow].unacknowledged.len()
    }

    pub fn repeated(&self) -> u64 {
        self.accounts.iter().map(|account| account.repeated).sum()
    }

    /// Returns whether the publisher of a flow waits for no answer, and no consumer for an acknowledged message.
    pub fn is_idle(&self, flow: usize) -> bool {
        let mut missing = Findings::default();
        self.find_missing(&self.mark(flow..flow + 1), None, &mut missing);
        missing.total() == 0 && self.publisher(flow).is_none_or(|it| self.accounts[it].unanswered == 0)
    }

    /// Enters the next message of a flow, before it is sent.
    pub fn publish(&mut self, index: usize, bytes: usize) -> Publication {
        let flow = &mut self.flows[index];
        let (number, topic) = (flow.count, flow.topic(flow.count).to_owned());
        flow.count += 1;
        flow.unacknowledged.insert(number);
        for claim in flow.claims.iter_mut().filter(|claim| self.accounts[claim.consumer].matches(&topic)) {
            claim.pending.insert(number, claim.duty);
        }
        if let Some(publisher) = flow.publisher {
            self.accounts[publisher].unanswered += 1;
        }
        self.counts.published += 1;
        Publication { message: Message { flow: index, number }, topic, qos: flow.qos, bytes }
    }

    pub fn record(&mut self, index: usize, report: Report) {
        let (account, counts, all) = (&mut self.accounts[index], &mut self.counts, 0..self.flows.len());
        let name = &account.spec.client_id;
        match report {
            Report::Connected(session_present) => {
                if account.has_session && !session_present {
                    self.violations.add(Rule::SessionLost, || format!("{name} got a new session"));
                }
                (account.has_session, account.is_disconnected) = (!account.spec.is_clean, false);
                counts.resumed += u64::from(session_present);
            }
            Report::Ready { node, connection } => {
                (account.node, account.presence, account.is_pinged) =
                    (Some(node), Some(Presence::Online(connection)), false);
            }
            Report::Closed(cause) => {
                *if account.node.is_some() { &mut account.reconnects } else { &mut counts.failed_connects } += 1;
                if self.is_repeating
                    && cause == format!("{SERVER_BUSY:x?}")
                    && let Some(Will::Once(will, _)) = &account.spec.will
                {
                    let Message { flow, number } = will.message;
                    let duties = self.flows[flow].claims.iter_mut().filter_map(|claim| claim.pending.get_mut(&number));
                    duties.filter(|duty| **duty == Duty::Owed).for_each(|duty| *duty = Duty::Optional);
                }
                *self.causes.entry(cause).or_default() += 1;
                self.record(index, Report::Left);
            }
            Report::Left => {
                (account.presence, account.is_disconnected) = (None, true);
                if account.node.take().is_some_and(|node| self.forgetful_nodes.contains(&node)) {
                    self.excuse_repeats(|flow| flow.publisher == Some(index));
                }
            }
            Report::Asleep(connection) => {
                account.presence = Some(Presence::Offline(connection));
                counts.sleeps += 1;
            }
            Report::Stranded => {
                (account.has_session, account.is_subscribed, account.is_stranded) = (false, false, true)
            }
            Report::Changing => self.doubt_subscription(index),
            Report::Subscribed if !account.spec.changes => account.is_subscribed = true,
            Report::Subscribed => {
                (account.is_subscribed, counts.changes) = (true, counts.changes + 1);
                // With session groups both sides of a split go on, and one cannot learn the subscriptions of the other.
                self.promise(index, all, if self.is_divided && self.is_split { Duty::Optional } else { Duty::Owed });
            }
            Report::Unsubscribed => {
                counts.changes += 1;
                self.promise(index, all, Duty::Forbidden);
            }
            Report::Acknowledged { message, micros } => {
                let flow = &mut self.flows[message.flow];
                flow.unacknowledged.remove(&message.number);
                account.unanswered -= usize::from(flow.publisher.is_some());
                counts.acknowledged += 1;
                if flow.claims.iter().any(|claim| self.accounts[claim.consumer].spec.is_timed) {
                    self.to_puback.record(micros * 1_000);
                }
                self.repeatable.extend(self.is_repeating.then_some(message));
            }
            Report::Refused => (account.unanswered, counts.refused) = (account.unanswered - 1, counts.refused + 1),
            Report::Abandoned => account.unanswered -= 1,
            Report::Delivered { message, topic, qos, micros } => self.deliver(index, message, &topic, qos, micros),
            Report::Saw(topic, presence) => {
                counts.wills += u64::from(matches!(presence, Presence::Offline(_)));
                account.view.insert(topic, presence);
            }
            Report::Probed => account.is_reachable = true,
            Report::Pong => account.is_pinged = false,
            Report::Corrupt(what) => self.violations.add(Rule::Corrupt, || format!("{name} got {what}")),
            Report::Note(_) => {}
        }
    }

    /// A change of a subscription may come before or after each message that is not acknowledged yet.
    fn doubt_subscription(&mut self, consumer: usize) {
        self.promise(consumer, 0..self.flows.len(), Duty::Optional);
        for Flow { qos, unacknowledged, claims, .. } in &mut self.flows {
            let claims = claims.iter_mut().filter(|claim| claim.consumer == consumer);
            for (number, duty) in claims.flat_map(|claim| &mut claim.pending) {
                let may_come_late = self.is_divided && *qos == 2 && *duty == Duty::Forbidden;
                if unacknowledged.contains(number) || may_come_late {
                    *duty = Duty::Optional;
                }
            }
        }
    }

    fn deliver(&mut self, receiver: usize, message: Message, topic: &str, qos: u8, micros: u64) {
        let (spec, number) = (&self.accounts[receiver].spec, message.number);
        let evidence = || format!("{} got {message:?} with QoS {qos}", spec.client_id);
        let (consumer, violations) = (spec.group.unwrap_or(receiver), &mut self.violations);
        let Spec { sequence, is_timed, .. } = self.accounts[consumer].spec;
        self.counts.delivered += 1;
        let Some(flow) = self.flows.get_mut(message.flow).filter(|it| number < it.count && it.topic(number) == topic)
        else {
            return violations.add(Rule::Corrupt, || format!("{}, which was never published on {topic}", evidence()));
        };
        let is_allowed = |it: &&mut Claim| it.consumer == consumer && it.pending.get(&number) != Some(&Duty::Forbidden);
        let Some(claim) = flow.claims.iter_mut().find(is_allowed).filter(|_| self.accounts[consumer].matches(topic))
        else {
            return violations.add(Rule::NoMatchingFilter, evidence);
        };
        if spec.subscription.as_ref().is_some_and(|(_, granted)| qos != flow.qos.min(*granted)) {
            violations.add(Rule::WrongQos, evidence);
        }
        if claim.pending.remove(&number).is_none() {
            let is_open = self.is_repeating && flow.unacknowledged.contains(&number);
            match qos {
                2 if !is_open && !self.repeatable.contains(&message) => violations.add(Rule::Qos2Duplicate, evidence),
                _ => self.accounts[consumer].repeated += 1,
            }
            return;
        }
        let newest = &mut claim.newest[if sequence == Sequence::OfTopic { number % flow.topics.len() } else { 0 }];
        if number < *newest && sequence != Sequence::None && flow.publisher.is_some() {
            self.late.push((message, format!("{} after {:?}", evidence(), Message { number: *newest, ..message })));
            self.counts.late += 1;
        }
        *newest = number.max(*newest);
        if is_timed {
            self.to_consumer.record(micros * 1_000);
        }
    }

    /// Enters the id that a row with this report has in a table.
    pub fn note_record_id(&mut self, record_id: u128, report: &Report) {
        if let Report::Delivered { message, .. } = *report
            && let Some(other) = self.by_record_id.insert(record_id, message).filter(|other| *other != message)
        {
            self.violations.add(Rule::RecordIdReused, || format!("{other:?} and {message:?} have {record_id:024x}"));
        }
    }

    /// Begins or ends a time in which the cluster may route an unacknowledged QoS 2 message again, and drop a will by [`SERVER_BUSY`].
    pub fn allow_repeats(&mut self, is_repeating: bool) {
        self.is_repeating = is_repeating;
        self.excuse_repeats(|_| true);
    }

    /// The unacknowledged messages of these flows may come twice.
    fn excuse_repeats(&mut self, is_meant: impl Fn(&Flow) -> bool) {
        for (flow, it) in self.flows.iter().enumerate().filter(|(_, it)| is_meant(it)) {
            self.repeatable.extend(it.unacknowledged.iter().map(|&number| Message { flow, number }));
        }
    }

    /// All stranded devices work again. The messages from and to them until now may be lost.
    pub fn excuse_stranded(&mut self) {
        let mut stranded = BTreeSet::new();
        for (index, account) in self.accounts.iter_mut().enumerate() {
            if std::mem::take(&mut account.is_stranded) {
                stranded.extend([index, account.spec.group.unwrap_or(index)]);
            }
        }
        for Flow { publisher, claims, .. } in &mut self.flows {
            let is_from_stranded = publisher.is_some_and(|publisher| stranded.contains(&publisher));
            let excused = claims.iter_mut().filter(|claim| is_from_stranded || stranded.contains(&claim.consumer));
            for duty in excused.flat_map(|claim| claim.pending.values_mut()).filter(|duty| **duty == Duty::Owed) {
                *duty = Duty::Optional;
            }
        }
    }

    pub fn mark(&self, flows: Range<usize>) -> Mark {
        Mark(flows.map(|flow| (flow, self.flows[flow].count)).collect())
    }

    /// Returns the violations that no later event can undo.
    pub fn violations(&self) -> Findings {
        let mut findings = self.violations.clone();
        for (message, evidence) in &self.late {
            if !self.flows[message.flow].unacknowledged.contains(&message.number) {
                findings.add(Rule::Reordered, || evidence.clone());
            }
        }
        findings
    }

    /// Finds the acknowledged messages from before the mark that a consumer lacks. The `absent` one cannot have them yet.
    pub fn find_missing(&self, mark: &Mark, absent: Option<usize>, findings: &mut Findings) {
        let mut lacking = HashMap::<usize, usize>::new();
        for &(flow, end) in &mark.0 {
            let Flow { unacknowledged, claims, .. } = &self.flows[flow];
            for claim in claims.iter().filter(|claim| Some(claim.consumer) != absent) {
                let Account { spec: Spec { client_id: name, .. }, is_disconnected, may_lack, .. } =
                    &self.accounts[claim.consumer];
                let owed = claim.pending.range(..end).filter(|(_, duty)| **duty == Duty::Owed);
                for (&number, _) in owed.filter(|(number, _)| !unacknowledged.contains(number)) {
                    let (message, lacks) = (Message { flow, number }, lacking.entry(claim.consumer).or_default());
                    *lacks += 1;
                    match is_disconnected {
                        _ if *lacks <= *may_lack => {}
                        true => findings.stall(|| format!("{name} gets no connection to fetch {message:?}")),
                        false => findings.add(Rule::MessageLost, || format!("{name} did not get {message:?}")),
                    }
                }
            }
        }
    }

    /// Finds the messages from before the mark that have no positive acknowledgement.
    pub fn find_unacknowledged(&self, mark: &Mark, findings: &mut Findings) {
        for &(flow, end) in &mark.0 {
            for &number in self.flows[flow].unacknowledged.range(..end) {
                findings.stall(|| format!("{:?} has no PUBACK", Message { flow, number }));
            }
        }
    }

    /// Finds the flows that have no acknowledgement for a message from after the mark.
    pub fn find_stalled(&self, mark: &Mark, findings: &mut Findings) {
        for &(flow, start) in &mark.0 {
            let Flow { count, unacknowledged, .. } = &self.flows[flow];
            if unacknowledged.range(start..).count() == count - start {
                findings.stall(|| format!("p{flow} gets no acknowledgement"));
            }
        }
    }

    /// Finds the devices for which a viewer has anything but the announcement or the will of the last connection.
    pub fn find_wrong_presence(&self, viewer: &str, view: &View, findings: &mut Findings) {
        for Account { spec, presence, .. } in &self.accounts {
            let Some(Will::Announced(topic)) = &spec.will else { continue };
            let (name, seen) = (&spec.client_id, view.get(topic));
            if presence.is_none() || presence.as_ref() != seen {
                findings.add(Rule::WrongPresence, || format!("{name} is {presence:?}, but {viewer} has {seen:?}"));
            }
        }
    }
}

#[cfg(test)]
mod tests;
