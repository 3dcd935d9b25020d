//! Messages that an operator follows (ADR 0016). Each shard has a [`Follower`] that recognises them and reports their steps. A
//! thread collects the steps, so that no shard waits.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hasher;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{SystemTime, UNIX_EPOCH};

use broker::Step;
use broker::access::{Operation, Subject as Client};
use broker::routes::Destination;
use mqtt::packet::{Ack, AckKind};
use mqtt::{Epoch, MessageRef};
use parking_lot::Mutex;
use siphasher::sip128::{Hasher128, SipHasher13};

use crate::trace::Subject;

/// Most messages that are kept. The oldest go first.
pub const MESSAGES_MAX: usize = 1_000;
/// Most steps of all messages.
const STEPS_MAX: usize = 20_000;
/// Most steps of one message that a shard reports.
const STEPS_OF_MESSAGE_MAX: u32 = 100;
/// Steps that wait for the collecting thread. Further ones are lost, and counted.
const WAITING_MAX: usize = 10_000;
/// Bytes of a payload that count for the identity of a message.
const PAYLOAD_BYTES_MAX: usize = 1_024;
/// Longest topic or client id that is kept.
const TEXT_BYTES_MAX: usize = 512;
/// Text of the step in which another node has sent the message. The name of that node follows.
pub const CAME_FROM: &str = "it came from ";
/// Largest difference between the time of a message and the clock, see [`Follower::distinct_time`].
const AHEAD_MS_MAX: u64 = 1_000;

/// The choice of an operator: the messages of a topic filter, or those from and to a client.
#[derive(Debug)]
pub struct Following {
    pub subject: Subject,
    /// The end, in milliseconds since 1970.
    pub until: u64,
    steps: SyncSender<Report>,
    lost: Arc<AtomicU64>,
}

/// The messages that a node has seen.
#[derive(Debug, Default)]
pub struct Followed {
    collected: Mutex<Collected>,
    lost: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct Collected {
    /// By the order of their first steps.
    messages: BTreeMap<u64, FollowedMessage>,
    order: HashMap<u128, u64>,
    next: u64,
    steps: usize,
}

#[derive(Debug, Clone)]
pub struct FollowedMessage {
    pub id: u128,
    pub facts: Facts,
    pub steps: Vec<ReportedStep>,
}

#[derive(Debug, Clone)]
pub struct Facts {
    pub topic: String,
    pub publisher: String,
    pub qos: u8,
    /// Bytes of the payload.
    pub size: usize,
    pub created: u64,
}

#[derive(Debug, Clone)]
pub struct ReportedStep {
    /// Microseconds since 1970.
    pub at: u64,
    pub word: &'static str,
    pub client: Option<String>,
    /// A sentence. `{}` stands for the name of `peer`.
    pub text: String,
    /// The key of another node, see [`crate::control::node_key`].
    pub peer: Option<u64>,
}

#[derive(Debug)]
struct Report {
    id: u128,
    /// With the first step that a shard reports of a message.
    facts: Option<Facts>,
    step: ReportedStep,
}

/// Begins to collect steps. The thread ends when the last reference to the [`Following`] is dropped.
pub fn follow(subject: Subject, until: u64) -> io::Result<(Arc<Following>, Arc<Followed>)> {
    let (steps, reports) = sync_channel(WAITING_MAX);
    let followed = Arc::new(Followed::default());
    let following = Following { subject, until, steps, lost: followed.lost.clone() };
    let collecting = followed.clone();
    std::thread::Builder::new().name("follow".to_owned()).spawn(move || collecting.collect(&reports))?;
    Ok((Arc::new(following), followed))
}

impl Followed {
    fn collect(&self, reports: &Receiver<Report>) {
        while let Ok(first) = reports.recv() {
            let mut collected = self.collected.lock();
            collected.add(first);
            reports.try_iter().take(WAITING_MAX).for_each(|report| collected.add(report));
        }
    }

    /// Returns the messages, the latest first.
    pub fn messages(&self) -> Vec<FollowedMessage> {
        self.collected.lock().messages.values().rev().cloned().collect()
    }

    /// Returns the number of steps that came faster than they could be collected.
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }
}

impl Collected {
    fn add(&mut self, Report { id, facts, step }: Report) {
        let order = match (self.order.get(&id), facts) {
            (Some(order), _) => *order,
            (None, Some(facts)) => {
                self.next += 1;
                self.order.insert(id, self.next);
                self.messages.insert(self.next, FollowedMessage { id, facts, steps: Vec::new() });
                self.next
            }
            // The message is so old that it has been removed.
            (None, None) => return,
        };
        if let Some(message) = self.messages.get_mut(&order) {
            message.steps.push(step);
            self.steps += 1;
        }
        while self.messages.len() > MESSAGES_MAX || self.steps > STEPS_MAX {
            let Some((_, oldest)) = self.messages.pop_first() else { return };
            self.order.remove(&oldest.id);
            self.steps -= oldest.steps.len();
        }
    }
}

/// Recognises the messages in one shard.
pub struct Follower {
    following: Arc<Following>,
    current: Option<Current>,
    last_time: u64,
}

/// The message of the next steps.
struct Current {
    id: u128,
    facts: Facts,
    /// The operation that its publisher needs the right for.
    operation: Operation,
    /// True if the operator follows the message, whoever gets it. Otherwise only the steps of the followed client count.
    is_followed: bool,
    steps: u32,
}

impl Follower {
    pub fn new(following: Arc<Following>) -> Follower {
        Follower { following, current: None, last_time: 0 }
    }

    /// Returns a time for the next message of a client that no other one has: messages with the same content are told apart by
    /// it. It is up to a second ahead of the clock.
    pub fn distinct_time(&mut self, now: Epoch) -> Epoch {
        let next = now.0.max(self.last_time + 1);
        self.last_time = if next > now.0 + AHEAD_MS_MAX { now.0 } else { next };
        Epoch(self.last_time)
    }

    /// Names the message of the next steps. Returns whether the operator follows it, whoever gets it.
    pub fn follow(&mut self, message: &MessageRef<'_>) -> bool {
        let is_followed = match &self.following.subject {
            Subject::Topic(filter) => message.topic == filter || mqtt::topic::matches(filter, message.topic),
            Subject::Client(id) => message.publisher == id.as_bytes(),
            _ => false,
        };
        let is_for_client = matches!(self.following.subject, Subject::Client(_));
        if (!is_followed && !is_for_client) || now_us() / 1_000 >= self.following.until {
            self.current = None;
            return false;
        }
        let id = identity(message);
        if self.current.as_ref().is_none_or(|current| current.id != id) {
            let facts = Facts {
                topic: cut(message.topic).to_owned(),
                publisher: cut(&String::from_utf8_lossy(message.publisher)).to_owned(),
                qos: message.qos as u8,
                size: message.payload.len(),
                created: message.created.0,
            };
            let operation = Operation::Publish { qos: message.qos, retain: message.retain };
            self.current = Some(Current { id, facts, operation, is_followed, steps: 0 });
        }
        is_followed
    }

    /// Reports a step of the broker. `rule` names the rule that decides about a client, `key` the node of a destination.
    pub fn step(
        &mut self,
        step: Step<'_>,
        rule: impl Fn(&Client<'_>, Operation, &str) -> String,
        key: impl Fn(Destination) -> u64,
    ) {
        let Some(current) = &self.current else { return };
        let publisher = Some(&*current.facts.publisher).filter(|publisher| !publisher.is_empty());
        let rule = |who: &Client<'_>| rule(who, current.operation, &current.facts.topic);
        let (word, client, peer, text) = match step {
            Step::Published => {
                let text = publisher.map_or("this node has published it".to_owned(), |publisher| {
                    format!("{publisher} has published it")
                });
                ("received", publisher, None, text)
            }
            Step::Allowed(Some(who)) => ("allowed", publisher, None, format!("allowed: {}", rule(&who))),
            Step::Allowed(None) => ("allowed", publisher, None, "its zone has no access control".to_owned()),
            Step::Denied(who) => ("denied", publisher, None, format!("denied: {}", rule(&who))),
            Step::Delayed => ("queued", None, None, "it waits for the time of its publication".to_owned()),
            Step::Arrived(from) => ("received", None, Some(key(from)), format!("{CAME_FROM}{{}}")),
            Step::Retained => ("retained", None, None, "it is retained for later subscribers".to_owned()),
            Step::Matched { filter, targets } => {
                ("matched", None, None, format!("{} matches, with {targets} subscribers here", cut(filter)))
            }
            Step::Unwanted => ("no_subscribers", None, None, "no client subscribes to its topic".to_owned()),
            Step::Forwarded { to, .. } if to.is_log() => {
                ("forwarded", None, None, "it is handed to the replicated sessions".to_owned())
            }
            Step::Forwarded { to, is_absent: false } => {
                ("forwarded", None, Some(key(to)), "it goes to {}".to_owned())
            }
            Step::Forwarded { to, is_absent: true } => {
                ("queued", None, Some(key(to)), "it waits for {}, which is out of reach".to_owned())
            }
            Step::Queued(client) => {
                ("queued", Some(client), None, format!("it waits until {} can take it", cut(client)))
            }
            Step::Delivered { client, qos } => {
                ("delivered", Some(client), None, format!("it was sent to {} with QoS {qos}", cut(client)))
            }
            Step::Expired(client) => {
                ("expired", Some(client), None, format!("it expired before {} could take it", cut(client)))
            }
            Step::Dropped { client: Some(client), why } => {
                ("dropped", Some(client), None, format!("{} does not get it: {why}", cut(client)))
            }
            Step::Dropped { client: None, why } => ("dropped", None, None, format!("nobody gets it: {why}")),
        };
        let client = client.map(str::to_owned);
        self.report(word, client.as_deref(), peer, text);
    }

    /// Reports that a client has acknowledged a message.
    pub fn acknowledged(&mut self, client: &str, message: &MessageRef<'_>, ack: &Ack<'_>) {
        self.follow(message);
        let packet = if ack.kind == AckKind::Puback { "PUBACK" } else { "PUBREC" };
        let text = match ack.reason.is_error() {
            false => format!("{} has received it ({packet})", cut(client)),
            true => format!("{} has refused it: {}", cut(client), ack.reason.name()),
        };
        self.report("acknowledged", Some(client), None, text);
    }

    /// Reports that a destination does not get the current message.
    pub fn lost(&mut self, peer: Option<u64>) {
        let to = if peer.is_some() { "{}" } else { "another thread of this node" };
        let text = format!("{to} does not get it: too many messages wait for it");
        self.report("dropped", None, peer, text);
    }

    fn report(&mut self, word: &'static str, client: Option<&str>, peer: Option<u64>, mut text: String) {
        let Some(current) = &mut self.current else { return };
        let is_own = matches!(&self.following.subject, Subject::Client(id) if Some(&**id) == client);
        if (!current.is_followed && !is_own) || current.steps > STEPS_OF_MESSAGE_MAX {
            return;
        }
        if current.steps == STEPS_OF_MESSAGE_MAX {
            text = "further steps in this part of the node are left out".to_owned();
        }
        let facts = (current.steps == 0).then(|| current.facts.clone());
        current.steps += 1;
        let client = client.map(|client| cut(client).to_owned());
        let step = ReportedStep { at: now_us(), word, client, text, peer };
        if self.following.steps.try_send(Report { id: current.id, facts, step }).is_err() {
            self.following.lost.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Returns the number of a message, the same on every node: its encoding does not change on the way (ADR 0003).
fn identity(message: &MessageRef<'_>) -> u128 {
    let mut hasher = SipHasher13::new();
    hasher.write(&message.created.0.to_be_bytes());
    for part in [message.topic.as_bytes(), message.publisher] {
        hasher.write(&(part.len() as u64).to_be_bytes());
        hasher.write(part);
    }
    hasher.write(&(message.payload.len() as u64).to_be_bytes());
    hasher.write(&message.payload[..message.payload.len().min(PAYLOAD_BYTES_MAX)]);
    hasher.finish128().as_u128()
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Returns the microseconds since 1970.
pub fn now_us() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64)
}

#[cfg(test)]
mod tests {
    use mqtt::{Properties, QoS};

    use super::*;

    fn message(topic: &'static str, publisher: &'static str, created: u64) -> MessageRef<'static> {
        MessageRef {
            topic,
            payload: b"on",
            properties: Properties::NONE,
            qos: QoS::AtLeastOnce,
            retain: false,
            created: Epoch(created),
            expiry: None,
            publisher: publisher.as_bytes(),
        }
    }

    fn report(follower: &mut Follower, message: &MessageRef<'_>, step: Step<'_>) {
        follower.follow(message);
        follower.step(step, |_, _, _| "a rule".into(), |_| 7);
    }

    /// Waits until so many steps are collected. Returns their words by message, the latest message first.
    fn collected(followed: &Followed, steps: usize) -> Vec<Vec<&'static str>> {
        let start = std::time::Instant::now();
        loop {
            let all = followed.messages();
            if all.iter().map(|message| message.steps.len()).sum::<usize>() == steps {
                return all.iter().map(|m| m.steps.iter().map(|step| step.word).collect()).collect();
            }
            assert!(start.elapsed().as_secs() < 10, "{all:?}");
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_filter_selects_messages_and_a_client_also_selects_those_that_it_gets() {
        let (following, by_topic) = follow(Subject::Topic("a/#".into()), u64::MAX).unwrap();
        let mut follower = Follower::new(following);
        report(&mut follower, &message("b", "p", 1), Step::Published);
        report(&mut follower, &message("a/b", "p", 1), Step::Published);
        report(&mut follower, &message("a/b", "p", 2), Step::Published);
        report(&mut follower, &message("a/b", "p", 1), Step::Queued("c"));
        assert_eq!(collected(&by_topic, 3), [vec!["received"], vec!["received", "queued"]]);

        let (following, by_client) = follow(Subject::Client("c".into()), u64::MAX).unwrap();
        let mut follower = Follower::new(following);
        report(&mut follower, &message("b", "p", 1), Step::Queued("d"));
        report(&mut follower, &message("b", "p", 1), Step::Delivered { client: "c", qos: 1 });
        report(&mut follower, &message("b", "c", 1), Step::Queued("d"));
        assert_eq!(collected(&by_client, 2), [["queued"], ["delivered"]]);
    }

    #[test]
    fn messages_and_steps_are_limited_and_an_ended_one_reports_nothing() {
        let (following, followed) = follow(Subject::Topic("#".into()), u64::MAX).unwrap();
        let mut follower = Follower::new(following.clone());
        let wide = message("wide", "p", 1);
        (0..500).for_each(|_| report(&mut follower, &wide, Step::Unwanted));
        assert_eq!(collected(&followed, 101)[0].len(), 101);
        for created in 0..2_000 {
            report(&mut follower, &message("a", "p", created), Step::Published);
        }
        assert_eq!(collected(&followed, MESSAGES_MAX).len(), MESSAGES_MAX);
        assert_eq!(followed.lost(), 0);
        let (ended, _) = follow(Subject::Topic("#".into()), 1).unwrap();
        assert!(!Follower::new(ended).follow(&wide));
    }

    #[test]
    fn equal_messages_of_one_moment_get_different_times() {
        let (following, _) = follow(Subject::Topic("#".into()), u64::MAX).unwrap();
        let mut follower = Follower::new(following);
        let times = [10, 10, 11, 20].map(|now| follower.distinct_time(Epoch(now)).0);
        assert_eq!(times, [10, 11, 12, 20]);
        let last = (0..5_000).map(|_| follower.distinct_time(Epoch(20)).0).max();
        assert!(last.is_some_and(|last| last <= 20 + AHEAD_MS_MAX), "{last:?}");
    }
}
