//! Message traces (decisions/management.md#message-traces). Each shard has a [`MessageTracer`] that turns the events of messages into steps. A thread collects
//! the steps, so that no shard waits.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::Hasher;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{SystemTime, UNIX_EPOCH};

use broker::access::Verdict;
use broker::streams::declaration::{Kind, split_id};
use broker::{DropReason, Event, EventKind, NextHop, QueueStep, QueueStepKind, Selector, SelectorScope};
use mqtt::packet::AckKind;
use mqtt::{Epoch, MessageRef};
use node::Observer;
use parking_lot::Mutex;
use siphasher::sip128::{Hasher128, SipHasher13};

/// Maximum number of messages that a trace keeps. The oldest are removed first.
pub const MESSAGES_MAX: usize = 1_000;
/// Maximum number of steps (events such as "queued" or "delivered") that a trace keeps for all its messages.
const STEPS_MAX: usize = 20_000;
/// Maximum number of steps that a shard reports for one message.
const STEPS_OF_MESSAGE_MAX: u32 = 100;
/// Maximum number of steps that a node keeps for one message, so that a broadcast does not displace all other messages.
const KEPT_STEPS_MAX: usize = 500;
/// Maximum number of records of one message that a trace follows.
const RECORDS_MAX: usize = 10;
/// Maximum number of steps that wait for the collecting thread. Further steps are lost, and counted.
const WAITING_MAX: usize = 10_000;
/// The number of payload bytes that are hashed into the id of a traced message.
const PAYLOAD_BYTES_MAX: usize = 1_024;
/// Maximum length in bytes of a topic or client id in a trace. Longer texts are truncated.
const TEXT_BYTES_MAX: usize = 512;
/// The text of the trace step for a message that arrives from another node. The name of that node is appended.
pub(crate) const CAME_FROM: &str = "it came from ";
const HANDED_TO_LOG: &str = "it is handed to the replicated sessions";
const LEFT_OUT: &str = "further steps in this part of the node are left out";

/// The traced messages that a node has seen, with their steps.
#[derive(Debug, Default)]
pub struct MessageTrace {
    collected: Mutex<CollectedMessages>,
    lost: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct CollectedMessages {
    /// The messages, keyed by the order in which their first steps arrived.
    messages: BTreeMap<u64, ReportedMessage>,
    order: HashMap<u128, u64>,
    next: u64,
    steps: usize,
}

#[derive(Debug, Clone)]
pub struct ReportedMessage {
    pub id: u128,
    pub facts: MessageSummary,
    pub steps: Vec<ReportedStep>,
}

#[derive(Debug, Clone)]
pub struct MessageSummary {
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
    pub group: Option<String>,
    /// The step described in a sentence. `{}` stands for the name of `peer`.
    pub text: String,
    /// The key of another node, see [`node::control::node_key`].
    pub peer: Option<u64>,
    /// The fingerprints of the records that rules have made of the message.
    pub records: Vec<u64>,
}

#[derive(Debug)]
struct StepReport {
    id: u128,
    /// The summary of the message. It is sent only with the first step that a shard reports for the message.
    facts: Option<MessageSummary>,
    step: ReportedStep,
}

impl MessageTrace {
    fn collect_step_reports(&self, reports: &Receiver<StepReport>) {
        while let Ok(first) = reports.recv() {
            let mut collected = self.collected.lock();
            collected.add(first);
            reports.try_iter().take(WAITING_MAX).for_each(|report| collected.add(report));
        }
    }

    /// Returns the messages, the latest first.
    pub fn messages(&self) -> Vec<ReportedMessage> {
        self.collected.lock().messages.values().rev().cloned().collect()
    }

    /// Returns the number of steps that came faster than they could be collected.
    pub fn lost_steps(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }
}

impl CollectedMessages {
    fn add(&mut self, StepReport { id, facts, step }: StepReport) {
        let order = match (self.order.get(&id), facts) {
            (Some(order), _) => *order,
            (None, Some(facts)) => {
                self.next += 1;
                self.order.insert(id, self.next);
                self.messages.insert(self.next, ReportedMessage { id, facts, steps: Vec::new() });
                self.next
            }
            // The step belongs to a message that the trace has already removed because of its age.
            (None, None) => return,
        };
        if let Some(message) = self.messages.get_mut(&order).filter(|message| message.steps.len() <= KEPT_STEPS_MAX) {
            let step =
                if message.steps.len() == KEPT_STEPS_MAX { ReportedStep { at: step.at, ..omission() } } else { step };
            // A message is handed to the Raft log once for each session group, and each shard leaves out steps by itself.
            let is_repeated =
                [HANDED_TO_LOG, LEFT_OUT].contains(&&*step.text) && message.steps.iter().any(|it| it.text == step.text);
            if !is_repeated {
                message.steps.push(step);
                self.steps += 1;
            }
        }
        while self.messages.len() > MESSAGES_MAX || self.steps > STEPS_MAX {
            let Some((_, oldest)) = self.messages.pop_first() else { return };
            self.order.remove(&oldest.id);
            self.steps -= oldest.steps.len();
        }
    }
}

/// The observer that reports the steps of traced messages in one shard.
#[derive(Clone)]
pub struct MessageTracer {
    scope: SelectorScope,
    /// The time at which the trace ends, in milliseconds since 1970.
    until: u64,
    /// The steps of the ACL, until their messages are published. A message is known by its time, as a review may change it.
    verdicts: VecDeque<(Epoch, ReportedStep)>,
    reports: SyncSender<StepReport>,
    lost: Arc<AtomicU64>,
    /// The id of the message that was traced last, and the number of steps reported for it.
    current: (u128, u32),
}

impl Observer for MessageTracer {
    fn selector(&self) -> Selector {
        use EventKind::*;
        let kinds = [
            Judged,
            Published,
            RuleRan,
            Delayed,
            Arrived,
            Matched,
            Forwarded,
            Queued,
            Delivered,
            Acknowledged,
            Dropped,
            QueueStep,
        ];
        Selector::new(&kinds, self.scope.clone())
    }

    fn needs_distinct_times(&self) -> bool {
        true
    }

    fn on_event(&mut self, event: &Event<'_>, _: Epoch) {
        let Some(message) = event.client_and_message().1.filter(|_| now_us() / 1_000 < self.until) else {
            return;
        };
        if let Event::Judged { verdict, rule, .. } = *event {
            return self.keep_verdict(message, verdict, rule);
        }
        let id = message_trace_id(message);
        // The replicas limit their own steps, and one shard reports those of all session groups.
        let is_counted = event.kind() != EventKind::QueueStep;
        let mut count = if self.current.0 == id && is_counted { self.current.1 } else { 0 };
        if count > STEPS_OF_MESSAGE_MAX {
            return;
        }
        for mut step in
            self.steps_for_event(event, message).into_iter().take((STEPS_OF_MESSAGE_MAX + 1 - count) as usize)
        {
            if count == STEPS_OF_MESSAGE_MAX {
                step = omission();
            }
            let facts = (count == 0).then(|| MessageSummary {
                topic: truncate_text(message.topic).to_owned(),
                publisher: publisher_client_id(message).unwrap_or_default().to_owned(),
                qos: message.qos as u8,
                size: message.payload.len(),
                created: message.created.0,
            });
            count += 1;
            if self.reports.try_send(StepReport { id, facts, step }).is_err() {
                self.lost.fetch_add(1, Ordering::Relaxed);
            }
        }
        if is_counted {
            self.current = (id, count);
        }
    }
}

impl MessageTracer {
    /// Begins to collect steps. The thread ends when the last copy of the tracer is dropped.
    pub fn start(scope: SelectorScope, until: u64) -> io::Result<(MessageTracer, Arc<MessageTrace>)> {
        let (reports, waiting) = sync_channel(WAITING_MAX);
        let trace = Arc::new(MessageTrace::default());
        let collecting = trace.clone();
        std::thread::Builder::new()
            .name("message-trace".to_owned())
            .spawn(move || collecting.collect_step_reports(&waiting))?;
        let (verdicts, lost) = (VecDeque::new(), trace.lost.clone());
        Ok((MessageTracer { scope, until, verdicts, reports, lost, current: (0, 0) }, trace))
    }

    fn keep_verdict(&mut self, message: &MessageRef<'_>, verdict: Verdict, rule: &str) {
        if self.verdicts.len() == MESSAGES_MAX {
            self.verdicts.pop_front();
        }
        let word = if verdict == Verdict::Allow { "allowed" } else { "denied" };
        let step = new_step(word, publisher_client_id(message), format!("{word}: {}", truncate_text(rule)));
        self.verdicts.push_back((message.created, step));
    }

    fn take_verdict(&mut self, message: &MessageRef<'_>) -> Option<ReportedStep> {
        let is_own = |(created, step): &(Epoch, ReportedStep)| {
            *created == message.created && step.client.as_deref() == publisher_client_id(message)
        };
        let (_, step) = self.verdicts.remove(self.verdicts.iter().rposition(is_own)?)?;
        Some(ReportedStep { at: now_us(), ..step })
    }

    /// The trace steps for an event. The first event of a message also names its publisher, and the ACL rule that decided.
    fn steps_for_event(&mut self, event: &Event<'_>, message: &MessageRef<'_>) -> Vec<ReportedStep> {
        use DropReason::{MemoryShort, NotAuthorized, Quota};
        let mut steps = Vec::new();
        if let Event::Published { .. }
        | Event::Delayed { .. }
        | Event::Dropped { reason: NotAuthorized | MemoryShort | Quota, .. } = event
        {
            let publisher = publisher_client_id(message);
            steps.push(new_step(
                "received",
                publisher,
                format!("{} has published it", publisher.unwrap_or("this node")),
            ));
            steps.extend(self.take_verdict(message));
        }
        steps.extend(describe_event(event).map(name_for_people));
        steps
    }
}

/// Replaces the id of an internal session, such as that of a stream. Each is U+0000 and then words for people.
fn name_for_people(step: ReportedStep) -> ReportedStep {
    if !step.client.as_ref().is_some_and(|id| id.starts_with('\0')) {
        return step;
    }
    ReportedStep { client: None, text: step.text.replace('\0', "the "), ..step }
}

fn describe_event(event: &Event<'_>) -> Option<ReportedStep> {
    let client = event.client_and_message().0.map(|client| truncate_text(client.client_id));
    let name = client.unwrap_or_default();
    let of_peer = |word, key, text: &str| ReportedStep { peer: Some(key), ..new_step(word, None, text) };
    Some(match *event {
        Event::Published { is_retained: true, .. } => {
            new_step("retained", None, "it is retained for later subscribers")
        }
        Event::RuleRan { text, records, .. } => ReportedStep {
            records: Vec::from_iter(records.iter().copied().take(RECORDS_MAX)),
            ..new_step("rule", None, truncate_text(text))
        },
        Event::Delayed { .. } => new_step("queued", None, "it waits for the time of its publication"),
        Event::Arrived { from, .. } => of_peer("received", from, &format!("{CAME_FROM}{{}}")),
        Event::Matched { filter, targets, .. } => {
            new_step("matched", None, format!("{} matches, with {targets} subscribers here", truncate_text(filter)))
        }
        Event::Forwarded { to, .. } => match to {
            NextHop::RaftLog => new_step("forwarded", None, HANDED_TO_LOG),
            NextHop::Peer(key) => of_peer("forwarded", key, "it goes to {}"),
            NextHop::AbsentPeer(key) => of_peer("queued", key, "it waits for {}, which is out of reach"),
        },
        Event::Queued { .. } => new_step("queued", client, format!("it waits until {name} can take it")),
        Event::QueueStep { message, step } => describe_queue_step(step, message)?,
        Event::Delivered { sent, .. } => {
            let again = if sent.is_dup { " again" } else { "" };
            new_step("delivered", client, format!("it was sent{again} to {name} with QoS {}", sent.qos))
        }
        Event::Acknowledged { ack, .. } if ack.reason.is_error() => {
            new_step("failed", client, format!("{name} has refused it: {}", ack.reason.name()))
        }
        Event::Acknowledged { ack, .. } => {
            let packet = if ack.kind == AckKind::Puback { "PUBACK" } else { "PUBREC" };
            new_step("acknowledged", client, format!("{name} has received it ({packet})"))
        }
        Event::Dropped { reason, peer, message, .. } => {
            ReportedStep { peer, ..describe_drop(reason, name, peer, message?)? }
        }
        _ => return None,
    })
}

fn describe_queue_step(step: &QueueStep, message: &MessageRef<'_>) -> Option<ReportedStep> {
    let (client, group) = (step.client.as_deref().map(truncate_text), step.group.as_deref().map(truncate_text));
    let name = client.or(group).unwrap_or("$share");
    let missed = |why| new_step("dropped", client, format!("{name} does not get it: {why}"));
    let queued = |text| new_step("queued", client, text);
    let described = match (step.kind, client.and(group)) {
        (QueueStepKind::Committed(by), _) if by.is_subgroup() => {
            new_step("committed", None, format!("a quorum of session group {by} has it on disk"))
        }
        (QueueStepKind::Committed(_), _) => new_step("committed", None, "a quorum has it on disk"),
        (QueueStepKind::Relayed(to), _) => new_step("relayed", None, format!("it is relayed to session group {to}")),
        (QueueStepKind::Refused(reason), _) => {
            new_step("dropped", None, format!("the replicated sessions refuse it: {}", refusal_text(reason)?))
        }
        (QueueStepKind::Queued | QueueStepKind::QueuedForAbsent, _) if name.starts_with('\0') => {
            let word = if matches!(split_id(name), Some((Kind::Stream, _))) { "stored" } else { "queued" };
            new_step(word, client, format!("it is stored in {name}"))
        }
        (QueueStepKind::JobFailed(cause), _) => new_step("failed", client, format!("it has failed at {name}: {cause}")),
        (QueueStepKind::DeadLetter(cause), _) => {
            new_step("dead_letter", client, format!("it is a dead letter of {name}: {cause}"))
        }
        (QueueStepKind::Queued, Some(group)) => queued(format!("it is queued for {name} as a member of {group}")),
        (QueueStepKind::Queued, _) if client.is_none() => queued(format!("it waits for a member of {name}")),
        (QueueStepKind::Queued, _) => queued(format!("it is queued for {name}")),
        (QueueStepKind::QueuedForAbsent, _) => queued(format!("it is queued until {name} connects")),
        (QueueStepKind::Unlisted(count), _) => {
            new_step("omitted", None, format!("{count} more subscriptions match, and are not listed"))
        }
        (QueueStepKind::Yielded, _) => new_step("relayed", None, format!("it is offered to other members of {name}")),
        (QueueStepKind::Dropped(reason), _) => {
            ReportedStep { client: client.map(str::to_owned), ..describe_drop(reason, name, None, message)? }
        }
        (QueueStepKind::SessionExpired, _) => missed("its session has expired"),
        (QueueStepKind::SessionDiscarded, _) => missed("it has begun a new session"),
        (QueueStepKind::SessionEnded, _) => missed("its session has ended"),
        (QueueStepKind::GroupEnded, _) => missed("the group has no members"),
    };
    Some(ReportedStep { group: group.map(str::to_owned), ..described })
}

/// The cause for which the message of a publisher is not accepted.
fn refusal_text(reason: DropReason) -> Option<&'static str> {
    Some(match reason {
        DropReason::MemoryShort => "the node is short of memory",
        DropReason::Quota => "the client has used up its quota",
        DropReason::NoQuorum => "there is no quorum",
        DropReason::NoCapacity => "the disk or the memory for replicated sessions is full",
        DropReason::QueueRefuses => "the queue of a subscriber is full (mqueue_overflow)",
        DropReason::BufferFull => "the buffer of a sink is full",
        DropReason::Delayed => "there is no room for more delayed messages",
        DropReason::Intercepted | DropReason::InvalidRevision => "a hook server has stopped it",
        DropReason::WillNotAuthorized => "the ACL denies the will",
        _ => return None,
    })
}

fn describe_drop(
    reason: DropReason,
    client: &str,
    peer: Option<u64>,
    message: &MessageRef<'_>,
) -> Option<ReportedStep> {
    let missed = |why| new_step("dropped", Some(client), format!("{client} does not get it: {why}"));
    let refused = |why| new_step("dropped", None, format!("nobody gets it: {why}"));
    Some(match reason {
        DropReason::NoSubscribers => new_step("no_subscribers", None, "no client subscribes to its topic"),
        DropReason::Expired => new_step("expired", Some(client), format!("it expired before {client} could take it")),
        DropReason::NoLocal => missed("its subscription leaves out own messages"),
        DropReason::DeliveryNotAuthorized => missed("the ACL denies it the topic"),
        DropReason::SlowReader => missed("it reads too slowly for messages of QoS 0"),
        DropReason::Offline => missed("it is not connected, and its queue takes no messages of QoS 0"),
        DropReason::QueueFull => missed("its queue was full, and a newer message came"),
        DropReason::TooLarge => missed("it is larger than the client accepts"),
        DropReason::Shortened => missed("its queue was cut, as the disk or the memory is nearly full"),
        DropReason::InDoubt => missed("a member that may have got it has lost its session"),
        DropReason::PublisherBanned => missed("the publisher is banned (recheck_publishers)"),
        DropReason::Rejected => missed("the gateway or its client has rejected it"),
        DropReason::InvalidTopic if message.topic.len() > u16::MAX.into() => {
            refused("the mountpoint makes its topic too long")
        }
        DropReason::LaneFull => {
            let to = if peer.is_some() { "{}" } else { "another thread of this node" };
            new_step("dropped", None, format!("{to} does not get it: too many messages wait for it"))
        }
        _ => refused(refusal_text(reason)?),
    })
}

fn omission() -> ReportedStep {
    new_step("omitted", None, LEFT_OUT)
}

fn new_step(word: &'static str, client: Option<&str>, text: impl Into<String>) -> ReportedStep {
    ReportedStep {
        at: now_us(),
        word,
        client: client.map(str::to_owned),
        group: None,
        text: text.into(),
        peer: None,
        records: Vec::new(),
    }
}

/// Returns the client id of a message's publisher; `None` if the node itself has published it.
fn publisher_client_id<'a>(message: &MessageRef<'a>) -> Option<&'a str> {
    str::from_utf8(message.publisher_id()).ok().filter(|id| !id.is_empty()).map(truncate_text)
}

/// Returns the trace id of a message. It is the same on every node, because forwarding does not change the encoding
/// (decisions/speed.md#one-encoding-of-a-message).
fn message_trace_id(message: &MessageRef<'_>) -> u128 {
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

fn truncate_text(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Returns the microseconds since 1970.
pub fn now_us() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{self, client, delivered, profile, published, report, unwanted};

    fn message(topic: &'static str, publisher: &'static str, created: u64) -> MessageRef<'static> {
        MessageRef { publisher: publisher.as_bytes(), ..tests::message(topic, mqtt::QoS::AtLeastOnce, created) }
    }

    fn start(scope: SelectorScope, until: u64) -> (MessageTracer, Arc<MessageTrace>) {
        MessageTracer::start(scope, until).unwrap()
    }

    /// Waits until so many steps are collected. Returns their words by message, the latest message first.
    fn collected(trace: &MessageTrace, steps: usize) -> Vec<Vec<&'static str>> {
        let start = std::time::Instant::now();
        loop {
            let all = trace.messages();
            if all.iter().map(|message| message.steps.len()).sum::<usize>() == steps {
                return all.iter().map(|m| m.steps.iter().map(|step| step.word).collect()).collect();
            }
            assert!(start.elapsed().as_secs() < 10, "{all:?}");
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_filter_selects_messages_and_a_client_also_selects_those_that_it_gets() {
        let (mut tracer, by_topic) = start(SelectorScope::Topics(vec!["a/#".into()]), u64::MAX);
        report(&mut tracer, published(&message("b", "p", 1)));
        report(&mut tracer, published(&message("a/b", "p", 1)));
        report(&mut tracer, published(&message("a/b", "p", 2)));
        report(&mut tracer, Event::Queued { client: client("c"), message: &message("a/b", "p", 1) });
        assert_eq!(collected(&by_topic, 3), [vec!["received"], vec!["received", "queued"]]);

        let (mut tracer, by_client) = start(SelectorScope::Client("c".into()), u64::MAX);
        report(&mut tracer, Event::Queued { client: client("d"), message: &message("b", "p", 1) });
        report(&mut tracer, delivered(&profile("c"), &message("b", "p", 1)));
        report(&mut tracer, Event::Queued { client: client("d"), message: &message("b", "c", 1) });
        assert_eq!(collected(&by_client, 2), [["queued"], ["delivered"]]);
    }

    #[test]
    fn a_verdict_goes_with_its_own_message_also_if_others_overtake_it() {
        let (mut tracer, trace) = start(SelectorScope::Topics(vec!["#".into()]), u64::MAX);
        for (message, rule) in [(&message("slow", "p", 1), "first"), (&message("fast", "q", 1), "second")] {
            report(&mut tracer, Event::Judged { message, verdict: Verdict::Allow, rule });
        }
        for message in [message("will", "p", 2), message("fast", "q", 1), message("revised", "p", 1)] {
            report(&mut tracer, published(&message));
        }
        collected(&trace, 5);
        let last = Vec::from_iter(trace.messages().into_iter().filter_map(|mut it| Some(it.steps.pop()?.text)));
        assert_eq!(last, ["allowed: first", "allowed: second", "p has published it"]);
    }

    #[test]
    fn each_internal_session_has_a_name_for_people() {
        let (stream, queue) = (Kind::Stream.id("m"), Kind::Queue.id("q"));
        for (id, kind, word, text) in [
            (&*stream, QueueStepKind::QueuedForAbsent, "stored", "it is stored in the stream m"),
            (&queue, QueueStepKind::DeadLetter("why"), "dead_letter", "it is a dead letter of the queue q: why"),
            ("\0relay to group 2", QueueStepKind::Queued, "queued", "it is stored in the relay to group 2"),
            (
                "\0buffer b",
                QueueStepKind::SessionEnded,
                "dropped",
                "the buffer b does not get it: its session has ended",
            ),
        ] {
            let event =
                Event::QueueStep { message: &message("t", "p", 1), step: &QueueStep::new(kind, Some(id), None) };
            let step = describe_event(&event).map(name_for_people).unwrap();
            assert_eq!((step.word, &*step.text, step.client), (word, text, None));
        }
    }

    #[test]
    fn two_broadcasts_whose_steps_alternate_are_limited_too() {
        let (mut tracer, trace) = start(SelectorScope::Topics(vec!["#".into()]), u64::MAX);
        for created in 0..4_000 {
            report(&mut tracer, delivered(&profile("c"), &message("wide", "p", created % 2)));
        }
        report(&mut tracer, published(&message("last", "p", 2)));
        let all = collected(&trace, 2 * (KEPT_STEPS_MAX + 1) + 1);
        assert_eq!(Vec::from_iter(all.iter().map(|steps| steps[steps.len() - 1])), ["received", "omitted", "omitted"]);
    }

    #[test]
    fn messages_and_steps_are_limited_and_an_ended_one_reports_nothing() {
        let (mut tracer, trace) = start(SelectorScope::Topics(vec!["#".into()]), u64::MAX);
        let wide = message("wide", "p", 1);
        (0..500).for_each(|_| _ = report(&mut tracer, unwanted(&wide)));
        assert_eq!(collected(&trace, 101)[0].len(), 101);
        for created in 0..2_000 {
            report(&mut tracer, published(&message("a", "p", created)));
        }
        assert_eq!(collected(&trace, MESSAGES_MAX).len(), MESSAGES_MAX);
        assert_eq!(trace.lost_steps(), 0);
        let (reports, waiting) = sync_channel(1);
        report(&mut MessageTracer { until: 1, reports, ..tracer }, published(&wide));
        assert!(waiting.try_recv().is_err());
    }
}
