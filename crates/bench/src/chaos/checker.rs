//! Checks the events of a run against the guarantees. It has no clock and no sockets.
//!
//! A message without a positive acknowledgement may arrive late or never. All other rules apply to it too.

use std::collections::{BTreeMap, BTreeSet};

use super::workload::{self, ARCHIVE, BULK, CHANGING, Message, PUBLISHERS, SINK, SUBSCRIBERS, SubscriberSpec, WILLS};

/// An observation of a client, or of the script.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// A persistent client got a positive CONNACK.
    Connected {
        session_present: bool,
    },
    /// The connection of a client has ended, or an attempt has failed.
    Disconnected,
    Subscribed,
    /// The changing subscriber is about to send a SUBSCRIBE or an UNSUBSCRIBE.
    Changing,
    Unsubscribed,
    /// From now on a QoS 2 message may wait in a relay queue after its PUBREC (ADR 0090).
    Divided,
    /// A time begins or ends in which some nodes may not reach each other.
    Split(bool),
    /// The message is about to be sent for the first time.
    Published(Message),
    /// By a PUBACK or PUBREC, and a will by its CONNACK.
    Acknowledged(Message),
    Refused,
    /// The message was passed to the application of a subscriber.
    Delivered {
        subscriber: usize,
        message: Message,
        qos: u8,
    },
    /// The sink has a row with the message.
    Inserted {
        message: Message,
        record_id: u128,
    },
    /// The broker sent bytes that are not MQTT, or a changed topic or payload.
    Corrupt,
    /// The nodes have counted so many messages as dropped from the full queue of the archive.
    Dropped(usize),
    /// A time begins or ends in which the broker may route an unacknowledged QoS 2 message again.
    Repeats(bool),
    /// The node of the client has died with its sessions. Messages from and to the client may be lost until `Recovered`.
    Stranded,
    /// All stranded clients work again.
    Recovered,
}

/// The kinds of violations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    SessionLost,
    MessageLost,
    Qos2Duplicate,
    Reordered,
    NoMatchingFilter,
    WrongQos,
    Corrupt,
    RecordIdReused,
    NoProgress,
}

#[derive(Clone, Debug)]
pub(super) struct Violation {
    pub rule: Rule,
    pub evidence: String,
}

/// The number of messages that each publisher had sent at some moment.
pub(super) struct Mark {
    published: [usize; BULK + 1],
    /// The consumer that cannot have its messages yet.
    absent: Option<&'static str>,
}

impl Mark {
    pub fn without_wills(mut self) -> Mark {
        self.published[WILLS] = 0;
        self
    }

    pub fn without_archive(self) -> Mark {
        Mark { absent: Some(SUBSCRIBERS[ARCHIVE].consumer()), ..self }
    }
}

/// The state of the changing subscription, as far as its client knows.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Subscription {
    InForce,
    Ended,
    #[default]
    Uncertain,
}

#[derive(Default)]
pub(super) struct Checker {
    has_archive: bool,
    sink: Option<Rows>,
    /// For each publisher and message number: the message is acknowledged.
    acknowledged: [Vec<bool>; BULK + 1],
    /// Published messages that a matching consumer has not received yet.
    undelivered: BTreeSet<(Message, &'static str)>,
    /// The part of `undelivered` that a dead node may have taken with it.
    excused: BTreeSet<(Message, &'static str)>,
    stranded: BTreeSet<String>,
    is_repeating: bool,
    /// Messages that were unacknowledged at some moment while `is_repeating` was set.
    repeatable: BTreeSet<Message>,
    /// The archive may lack so many messages.
    dropped: usize,
    /// The newest delivered message, by subscriber and topic.
    newest: BTreeMap<(usize, String), Message>,
    /// First deliveries after a newer message. Each counts as a violation once its message is acknowledged.
    late: Vec<(Message, Violation)>,
    sessions: BTreeSet<String>,
    /// The persistent clients that have no accepted connection.
    disconnected: BTreeSet<String>,
    subscribed: BTreeSet<String>,
    changing: Subscription,
    is_divided: bool,
    is_split: bool,
    /// Its state from the PUBLISH of each matching message until the acknowledgement.
    changing_for: BTreeMap<Message, Subscription>,
    violations: Vec<Violation>,
    counts: Counts,
}

/// The rows of the sink.
#[derive(Default)]
struct Rows {
    count: usize,
    by_record_id: BTreeMap<u128, Message>,
    /// The newest message of each publisher, on any topic.
    newest: BTreeMap<usize, Message>,
}

#[derive(Default)]
struct Counts {
    acknowledged: u64,
    refused: u64,
    delivered: u64,
    repeated: u64,
    resumed: u64,
    changes: u64,
}

impl Checker {
    pub fn with_archive() -> Checker {
        Checker { has_archive: true, ..Checker::default() }
    }

    pub fn with_sink(self) -> Checker {
        Checker { sink: Some(Rows::default()), ..self }
    }

    fn subscribers(&self) -> &'static [SubscriberSpec] {
        if self.has_archive { SUBSCRIBERS } else { &SUBSCRIBERS[..ARCHIVE] }
    }

    pub fn record(&mut self, client_id: &str, event: Event) {
        match event {
            Event::Connected { session_present } => {
                let is_first = self.sessions.insert(client_id.to_owned());
                self.disconnected.remove(client_id);
                self.counts.resumed += u64::from(session_present);
                if !is_first && !session_present {
                    self.report(Rule::SessionLost, format!("{client_id} got a new session"));
                }
            }
            Event::Disconnected => _ = self.disconnected.insert(client_id.to_owned()),
            Event::Subscribed => {
                self.subscribed.insert(client_id.to_owned());
                if client_id == SUBSCRIBERS[CHANGING].login.client_id {
                    // With session groups both sides of a split go on, and one cannot learn the subscriptions of the other.
                    let may_be_unknown = self.is_divided && self.is_split;
                    self.changed(if may_be_unknown { Subscription::Uncertain } else { Subscription::InForce });
                }
            }
            Event::Changing => {
                self.changing = Subscription::Uncertain;
                self.changing_for.retain(|message, state| {
                    let may_come_late = self.is_divided && message.qos() == 2 && *state == Subscription::Ended;
                    self.acknowledged[message.publisher][message.number] && !may_come_late
                });
            }
            Event::Divided => self.is_divided = true,
            Event::Split(is_split) => self.is_split = is_split,
            Event::Unsubscribed => self.changed(Subscription::Ended),
            Event::Published(message) => {
                self.acknowledged[message.publisher].push(false);
                let topic = message.topic();
                let matching = self.subscribers().iter().filter(|spec| spec.matches(&topic));
                self.undelivered.extend(matching.map(|spec| (message, spec.consumer())));
                if self.sink.is_some() && message.publisher < PUBLISHERS.len() {
                    self.undelivered.insert((message, SINK));
                }
                if SUBSCRIBERS[CHANGING].matches(&topic) {
                    self.changing_for.insert(message, self.changing);
                }
            }
            Event::Acknowledged(message) => {
                self.acknowledged[message.publisher][message.number] = true;
                self.counts.acknowledged += 1;
                if self.is_repeating {
                    self.repeatable.insert(message);
                }
            }
            Event::Refused => self.counts.refused += 1,
            Event::Delivered { subscriber, message, qos } => self.deliver(subscriber, message, qos),
            Event::Inserted { message, record_id } => self.insert(message, record_id),
            Event::Corrupt => self.report(Rule::Corrupt, format!("{client_id} got damaged bytes")),
            Event::Dropped(count) => self.dropped = count,
            Event::Repeats(true) => self.is_repeating = true,
            Event::Repeats(false) => self.end_repeats(),
            Event::Stranded => {
                self.sessions.remove(client_id);
                self.subscribed.remove(client_id);
                self.stranded.insert(client_id.to_owned());
            }
            Event::Recovered => self.excuse_stranded(),
        }
    }

    fn end_repeats(&mut self) {
        self.is_repeating = false;
        for (publisher, sent) in self.acknowledged.iter().enumerate() {
            let open = (0..sent.len()).filter(|&number| !sent[number]);
            self.repeatable.extend(open.map(|number| Message { publisher, number }));
        }
    }

    fn may_repeat(&self, message: Message) -> bool {
        self.repeatable.contains(&message) || (self.is_repeating && !self.is_acknowledged(message))
    }

    fn excuse_stranded(&mut self) {
        let stranded = std::mem::take(&mut self.stranded);
        let is_excused = |(message, consumer): &&(Message, &str)| {
            let publisher = workload::publisher(message.publisher).map(|spec| &spec.login);
            let members = SUBSCRIBERS.iter().filter(|spec| spec.consumer() == *consumer);
            members.map(|spec| &spec.login).chain(publisher).any(|login| stranded.contains(login.client_id))
        };
        self.excused.extend(self.undelivered.iter().filter(is_excused));
    }

    pub fn has_session(&self, client_id: &str) -> bool {
        self.sessions.contains(client_id)
    }

    fn changed(&mut self, to: Subscription) {
        self.changing = to;
        self.counts.changes += 1;
    }

    /// The state of a consumer's subscription while a message was published.
    fn subscription(&self, consumer: &str, message: Message) -> Subscription {
        if consumer != SUBSCRIBERS[CHANGING].consumer() {
            return Subscription::InForce;
        }
        self.changing_for.get(&message).copied().unwrap_or_default()
    }

    fn deliver(&mut self, subscriber: usize, message: Message, qos: u8) {
        let (spec, topic) = (&SUBSCRIBERS[subscriber], message.topic());
        let evidence = format!("{} got {message:?} with QoS {qos}", spec.login.client_id);
        self.counts.delivered += 1;
        if !self.is_published(message) {
            return self.report(Rule::Corrupt, format!("{evidence}, which was never published"));
        }
        if !spec.matches(&topic) || self.subscription(spec.consumer(), message) == Subscription::Ended {
            return self.report(Rule::NoMatchingFilter, evidence);
        }
        if qos != spec.qos.min(message.qos()) {
            self.report(Rule::WrongQos, evidence.clone());
        }
        if !self.undelivered.remove(&(message, spec.consumer())) {
            match qos {
                2 if !self.may_repeat(message) => self.report(Rule::Qos2Duplicate, evidence),
                _ => self.counts.repeated += 1,
            }
            return;
        }
        // A shared group has no order, because a member may inherit the messages of another. [MQTT-4.6.0-6]
        let newest = self.newest.entry((subscriber, topic)).or_insert(message);
        if message < *newest && spec.group.is_none() && message.publisher != WILLS {
            let evidence = format!("{evidence} after {newest:?}");
            self.late.push((message, Violation { rule: Rule::Reordered, evidence }));
        }
        *newest = message.max(*newest);
    }

    fn insert(&mut self, message: Message, record_id: u128) {
        let evidence = format!("{SINK} got {message:?} as {record_id:024x}");
        if !self.is_published(message) {
            return self.report(Rule::Corrupt, format!("{evidence}, which was never published"));
        }
        let Some(rows) = &mut self.sink else { return };
        rows.count += 1;
        let newest = rows.newest.entry(message.publisher).or_insert(message);
        if self.undelivered.remove(&(message, SINK)) && message < *newest {
            let evidence = format!("{evidence} after {newest:?}");
            self.late.push((message, Violation { rule: Rule::Reordered, evidence }));
        }
        *newest = message.max(*newest);
        if let Some(other) = rows.by_record_id.insert(record_id, message).filter(|other| *other != message) {
            self.report(Rule::RecordIdReused, format!("{evidence}, the id of {other:?}"));
        }
    }

    fn is_published(&self, message: Message) -> bool {
        self.acknowledged.get(message.publisher).is_some_and(|sent| message.number < sent.len())
    }

    fn report(&mut self, rule: Rule, evidence: String) {
        self.violations.push(Violation { rule, evidence });
    }

    fn is_acknowledged(&self, message: Message) -> bool {
        self.acknowledged[message.publisher][message.number]
    }

    pub fn mark(&self) -> Mark {
        Mark { published: self.acknowledged.each_ref().map(Vec::len), absent: None }
    }

    /// Returns the violations that no later event can undo.
    pub fn violations(&self) -> Vec<Violation> {
        let late = self.late.iter().filter(|(message, _)| self.is_acknowledged(*message));
        self.violations.iter().chain(late.map(|(_, violation)| violation)).cloned().collect()
    }

    /// Reports the acknowledged messages from before the mark that a consumer has not received.
    pub fn missing(&self, mark: &Mark) -> Vec<Violation> {
        let mut dropped = 0..self.dropped;
        self.undelivered
            .difference(&self.excused)
            .filter(|(_, consumer)| mark.absent != Some(*consumer))
            .filter(|(message, _)| message.number < mark.published[message.publisher] && self.is_acknowledged(*message))
            .filter(|(message, consumer)| self.subscription(consumer, *message) == Subscription::InForce)
            .filter(|(_, consumer)| *consumer != SUBSCRIBERS[ARCHIVE].consumer() || dropped.next().is_none())
            .map(|(message, consumer)| match self.disconnected.contains(*consumer) {
                true => (Rule::NoProgress, format!("{consumer} gets no connection to fetch {message:?}")),
                false => (Rule::MessageLost, format!("{consumer} did not get {message:?}")),
            })
            .map(|(rule, evidence)| Violation { rule, evidence })
            .collect()
    }

    /// Reports the publishers that have no acknowledgement for a message from after the mark.
    pub fn stalled(&self, mark: &Mark) -> Vec<Violation> {
        (0..PUBLISHERS.len())
            .filter(|&index| !self.acknowledged[index][mark.published[index]..].contains(&true))
            .map(|index| format!("{} gets no acknowledgement", PUBLISHERS[index].login.client_id))
            .map(|evidence| Violation { rule: Rule::NoProgress, evidence })
            .collect()
    }

    /// Reports the subscribers that have no positive SUBACK.
    pub fn unsubscribed(&self) -> Vec<Violation> {
        self.subscribers()
            .iter()
            .filter(|spec| !self.subscribed.contains(spec.login.client_id))
            .map(|spec| format!("{} gets no SUBACK", spec.login.client_id))
            .map(|evidence| Violation { rule: Rule::NoProgress, evidence })
            .collect()
    }

    pub fn summary(&self) -> String {
        let Counts { acknowledged, refused, delivered, repeated, resumed, changes } = self.counts;
        let (published, late) = (self.mark().published.iter().sum::<usize>(), self.late.len());
        let wills = self.acknowledged[WILLS].iter().filter(|is_acknowledged| **is_acknowledged).count();
        let rows = self.sink.as_ref().map_or(String::new(), |rows| {
            format!("; {} rows in the sink ({} repeated)", rows.count, rows.count - rows.by_record_id.len())
        });
        format!(
            "{acknowledged} acknowledged, {wills} of them wills, {refused} refused, {published} published; \
             {delivered} deliveries ({repeated} repeated with QoS 1, {late} late); {resumed} sessions resumed; \
             {changes} changes of a subscription{rows}"
        )
    }
}

#[cfg(test)]
mod tests;
