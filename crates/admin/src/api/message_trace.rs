//! Message traces: they show an operator each step of the messages of a topic or a client, on all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use integration::delivery::RecordStep;
use management::Admin;
use management::query::{self, REPLY_BYTES_MAX};
use management::traces::{LastMessageTrace, Wanted};
use node::control::node_key;
use observe::message_trace::{MESSAGES_MAX, MessageTracer, ReportedMessage, ReportedStep, now_us};
use observe::traced_message::{TracedMessage, TracedStep};
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::{Answer, Done, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query_table};

/// Maximum duration of a message trace, in seconds.
const SECONDS_MAX: u64 = 600;
/// Estimated JSON size of a trace step without its text, in bytes.
const STEP_BYTES: usize = 200;
/// The minimum latency between two nodes, in milliseconds, that the correction of clock skew assumes.
const TRAVEL_MS: f64 = 0.001;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/messages/trace" messages, "Returns the traced messages, with their steps on all nodes." -> TracedMessages;
    POST "/api/v4/messages/trace" start, "Starts a message trace. Fields: topic (a filter) or clientid (publisher or receiver), seconds (60, at most 600)." (Wanted) -> TracedMessages;
    DELETE "/api/v4/messages/trace" end, "Ends the message trace. Its messages can still be read." -> Done;
};

query_table! {
    "FollowMessages" Start(wanted: Wanted) -> bool = |admin| start_local_trace(admin, wanted).await;
    "EndFollowing" End -> bool = |admin| { stop_local_trace(admin).await; true };
    "FollowedMessages" ListMessages -> TracedMessages = |admin| local_messages(admin).await;
    "FollowedRecords1" ListRecords(wanted: BTreeSet<u64>) -> Vec<(u64, TracedStep)> = |admin| local_records(admin, &wanted);
    /// The wall clock in milliseconds.
    "ReadClock" ReadClock -> f64 = |_| clock_ms();
}

/// `GET /messages/trace`. Times are milliseconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "FollowedMessages")]
pub struct TracedMessages {
    pub running: bool,
    /// The end; 0 if no messages were traced since the start of the nodes.
    pub until: u64,
    pub topic: Option<String>,
    pub clientid: Option<String>,
    /// The lead of each node's clock over that of the node that answers.
    pub clock_skew_ms: BTreeMap<String, f64>,
    /// Steps that came faster than they could be collected.
    pub lost_steps: u64,
    /// True if older messages may be left out.
    #[serde(default)]
    pub truncated: bool,
    /// The nodes whose steps are missing, because they have restarted or joined since the start of the trace.
    #[serde(default)]
    pub untraced_nodes: Vec<String>,
    /// The oldest first.
    pub messages: Vec<TracedMessage>,
    /// The fingerprints of the records of each message, by its id. Only nodes tell each other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    records: Option<BTreeMap<String, BTreeSet<u64>>>,
}

impl TracedMessages {
    pub(crate) fn has_subject_of(&self, other: &TracedMessages) -> bool {
        self.topic == other.topic && self.clientid == other.clientid
    }
}

async fn messages(admin: &Admin, _: Request) -> Result<Answer> {
    let mut answers = query::ask_scope(admin, Scope::Cluster, ListMessages).await?;
    let mut clock_skew_ms = BTreeMap::new();
    for (node, _) in &answers {
        if let Some(skew) = clock_skew(admin, node).await {
            clock_skew_ms.insert(node.clone(), skew);
        }
    }
    // Sorts this node's reply first, so that its trace settings win over those of nodes that started the trace later.
    answers.sort_by_key(|(node, _)| *node != admin.node.name());
    let nodes = Vec::from_iter(answers.iter().map(|(node, _)| node.clone()));
    let records = BTreeMap::from_iter(answers.iter_mut().filter_map(|(_, answer)| answer.records.take()).flatten());
    let mut all = merge(answers, clock_skew_ms);
    correct_clock_skews(&mut all.clock_skew_ms, admin.node.name(), &all.messages);
    let wanted = BTreeSet::from_iter(records.values().flatten().copied());
    let mut fates = BTreeMap::<u64, Vec<TracedStep>>::new();
    if !wanted.is_empty() {
        let replies = query::ask_nodes(admin, nodes, query::TIMEOUT, ListRecords(wanted)).await;
        for (record, step) in replies.into_iter().flat_map(|(_, steps)| steps) {
            fates.entry(record).or_default().push(step);
        }
    }
    for message in &mut all.messages {
        let own = records.get(&message.id).into_iter().flatten();
        message.steps.extend(own.filter_map(|record| fates.get(record)).flatten().cloned());
        // The sort is stable, so the steps of one node keep their order.
        message.steps.sort_by(|a, b| {
            skew_corrected_time(a, &all.clock_skew_ms).total_cmp(&skew_corrected_time(b, &all.clock_skew_ms))
        });
        order_by_cause(&mut message.steps);
    }
    Answer::data(&all)
}

/// Joins the replies of the nodes. The first one that has a trace names its subject.
fn merge(answers: Vec<(String, TracedMessages)>, clock_skew_ms: BTreeMap<String, f64>) -> TracedMessages {
    let first = answers.iter().find(|(_, answer)| answer.until > 0);
    let (topic, clientid) = first.map(|(_, it)| (it.topic.clone(), it.clientid.clone())).unwrap_or_default();
    let mut all = TracedMessages { topic, clientid, ..TracedMessages::default() };
    let began = |message: &TracedMessage| {
        message.steps.iter().map(|step| skew_corrected_time(step, &clock_skew_ms)).fold(f64::INFINITY, f64::min)
    };
    let (mut messages, mut horizons) = (BTreeMap::<String, TracedMessage>::new(), Vec::new());
    for (node, answer) in answers {
        if !answer.has_subject_of(&all) {
            all.untraced_nodes.push(node);
            continue;
        }
        all.until = all.until.max(answer.until);
        all.running |= answer.running;
        all.lost_steps += answer.lost_steps;
        horizons.extend(answer.messages.last().filter(|_| answer.truncated).map(|oldest| (node, began(oldest))));
        for message in answer.messages {
            match messages.get_mut(&message.id) {
                Some(known) => known.steps.extend(message.steps),
                None => drop(messages.insert(message.id.clone(), message)),
            }
        }
    }
    all.truncated = !horizons.is_empty() || messages.len() > MESSAGES_MAX;
    // A node with many steps lists fewer messages than the others. Without its steps the older ones would seem to be stuck.
    for (node, horizon) in horizons {
        messages.retain(|_, message| began(message) >= horizon || message.steps.iter().any(|step| step.node == node));
    }
    all.messages = messages.into_values().collect();
    all.messages.sort_by_key(|message| message.at);
    all.messages.drain(..all.messages.len().saturating_sub(MESSAGES_MAX));
    TracedMessages { clock_skew_ms, ..all }
}

async fn start(admin: &Admin, request: Request) -> Result<Answer> {
    let given: Wanted = request.body()?;
    let wanted = Wanted {
        topic: given.topic.filter(|topic| !topic.is_empty()),
        clientid: given.clientid.filter(|clientid| !clientid.is_empty()),
        ..given
    };
    if wanted.topic.is_some() == wanted.clientid.is_some() {
        return Err(Refusal::bad_parameter("either topic or clientid must be given"));
    }
    if let Some(topic) = wanted.topic.as_ref().filter(|topic| !mqtt::topic::valid_filter(topic, None)) {
        return Err(Refusal::bad_parameter(format!("{topic} is no topic filter")));
    }
    if !(1..=SECONDS_MAX).contains(&wanted.seconds) {
        return Err(Refusal::bad_parameter(format!("seconds must be a number from 1 to {SECONDS_MAX}")));
    }
    if query::ask_cluster(admin, Start(wanted)).await?.contains(&false) {
        query::ask_cluster(admin, End).await?;
        return Err(Refusal::failed("a node cannot start the thread of the trace"));
    }
    messages(admin, request).await
}

async fn end(admin: &Admin, _: Request) -> Result<Answer> {
    query::ask_cluster(admin, End).await?;
    Answer::ok()
}

/// Returns false if the trace cannot start on this node.
async fn start_local_trace(admin: &Admin, wanted: Wanted) -> bool {
    let mut traces = admin.traces.lock().await;
    admin.integration.delivery.trace().switch(true);
    let until = Clock::epoch().0 + Duration::from_secs(wanted.seconds).as_millis() as u64;
    let scope = match (&wanted.topic, &wanted.clientid) {
        (Some(topic), _) => broker::SelectorScope::Topics(vec![topic.clone()]),
        (None, client) => broker::SelectorScope::Client(client.clone().unwrap_or_default()),
    };
    let Ok((tracer, trace)) = MessageTracer::start(scope, until) else { return false };
    traces.messages = Some(LastMessageTrace { wanted, until, tracer: Some(admin.node.add_observer(tracer)), trace });
    true
}

/// The traced messages can still be read afterwards.
async fn stop_local_trace(admin: &Admin) {
    let mut traces = admin.traces.lock().await;
    admin.integration.delivery.trace().switch(false);
    if let Some(last) = &mut traces.messages {
        last.until = last.until.min(Clock::epoch().0);
        last.tracer = None;
    }
}

/// Stops the message trace if its time has expired.
pub(super) async fn stop_if_expired(admin: &Admin) {
    let is_over = |last: &LastMessageTrace| last.tracer.is_some() && last.until <= Clock::epoch().0;
    if admin.traces.lock().await.messages.as_ref().is_some_and(is_over) {
        stop_local_trace(admin).await;
    }
}

/// Returns the latest traced messages of this node, as many as fit into a reply.
pub(crate) async fn local_messages(admin: &Admin) -> TracedMessages {
    let (mut answer, trace) = {
        let traces = admin.traces.lock().await;
        let Some(last) = &traces.messages else { return TracedMessages::default() };
        let answer = TracedMessages {
            running: last.tracer.is_some() && last.until > Clock::epoch().0,
            until: last.until,
            topic: last.wanted.topic.clone(),
            clientid: last.wanted.clientid.clone(),
            lost_steps: last.trace.lost_steps(),
            records: Some(BTreeMap::new()),
            ..TracedMessages::default()
        };
        (answer, last.trace.clone())
    };
    let status = admin.node.cluster_status().await;
    let names = status.running_nodes.iter().chain(&status.stopped_nodes);
    let names: BTreeMap<u64, &String> = names.map(|name| (node_key(name), name)).collect();
    let mut bytes = 0;
    for ReportedMessage { id, facts, steps } in trace.messages() {
        let records = BTreeSet::from_iter(steps.iter().flat_map(|step| &step.records).copied());
        let step = |step: ReportedStep| {
            let peer = step.peer.map(|key| names.get(&key).map_or("another node", |name| name.as_str()));
            TracedStep {
                at: step.at as f64 / 1_000.0,
                node: admin.node.name().to_owned(),
                step: step.word.into(),
                client: step.client,
                group: step.group,
                text: peer.map_or(step.text.clone(), |peer| step.text.replacen("{}", peer, 1)),
            }
        };
        let message = TracedMessage {
            id: format!("{id:032x}"),
            topic: facts.topic,
            publisher: facts.publisher,
            qos: facts.qos,
            size: facts.size,
            at: facts.created,
            steps: steps.into_iter().map(step).collect(),
        };
        let texts = message.steps.iter().map(|step| STEP_BYTES + step.text.len());
        bytes += STEP_BYTES + message.topic.len() + texts.sum::<usize>();
        if bytes > REPLY_BYTES_MAX {
            break;
        }
        answer.records.get_or_insert_default().extend((!records.is_empty()).then(|| (message.id.clone(), records)));
        answer.messages.push(message);
    }
    answer.truncated = bytes > REPLY_BYTES_MAX || answer.messages.len() == MESSAGES_MAX;
    answer
}

/// Returns what this node has done with these records, as many as fit into a reply.
fn local_records(admin: &Admin, wanted: &BTreeSet<u64>) -> Vec<(u64, TracedStep)> {
    let step = |record: &u64| {
        let RecordStep { at, word, text } = admin.integration.delivery.trace().step_of(*record)?;
        let at = at.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as f64 / 1_000.0;
        let node = admin.node.name().to_owned();
        Some((*record, TracedStep { at, node, step: word.into(), client: None, group: None, text }))
    };
    query::fitting(wanted.iter().filter_map(step), REPLY_BYTES_MAX, |(_, step)| STEP_BYTES + step.text.len()).collect()
}

/// Returns how far the clock of `node` is ahead of this node's clock, in milliseconds.
async fn clock_skew(admin: &Admin, node: &str) -> Option<f64> {
    if node == admin.node.name() {
        return Some(0.0);
    }
    let asked = clock_ms();
    let clock = query::ask_one(admin, Scope::Node(node.to_owned()), ReadClock).await.ok()?;
    // Assume that the other node read its clock halfway between sending the query and receiving the answer.
    Some(((clock - (asked + clock_ms()) / 2.0) * 1_000.0).round() / 1_000.0)
}

fn clock_ms() -> f64 {
    now_us() as f64 / 1_000.0
}

/// Corrects the measured clock skews, which are only accurate to a fraction of a round trip, so that no message reaches a
/// node before another node has sent it there. The clock of the node `own` is the reference.
fn correct_clock_skews(skew: &mut BTreeMap<String, f64>, own: &str, messages: &[TracedMessage]) {
    for TracedMessage { steps, .. } in messages {
        let Some(sent) = steps.iter().find(|step| step.step == "forwarded") else { continue };
        for step in steps.iter().filter(|step| step.node != sent.node) {
            let missing = skew_corrected_time(sent, skew) - skew_corrected_time(step, skew) + TRAVEL_MS;
            if missing > 0.0 && step.node != own {
                *skew.entry(step.node.clone()).or_default() -= missing;
            } else if missing > 0.0 {
                *skew.entry(sent.node.clone()).or_default() += missing;
            }
        }
    }
}

/// Moves the step that queues a message for a client before its delivery, and the commit with it. A follower may apply an entry
/// and deliver its message before the leader has reported that entry.
fn order_by_cause(steps: &mut [TracedStep]) {
    let mut queued = BTreeSet::new();
    for at in 0..steps.len() {
        let step = &steps[at];
        if step.step != "queued" || step.client.is_none() || !queued.insert(step.client.clone()) {
            continue;
        }
        let is_delivery = |other: &TracedStep| other.step == "delivered" && other.client == step.client;
        if let Some(delivery) = steps[..at].iter().position(is_delivery) {
            let node = step.node.clone();
            let is_cause = |other: &TracedStep| other.node == node && ["committed", "queued"].contains(&&*other.step);
            steps[delivery..=at].sort_by_key(|other| !is_cause(other));
        }
    }
}

/// Returns the time of a trace step, converted to the clock of the node that answers.
fn skew_corrected_time(step: &TracedStep, skew: &BTreeMap<String, f64>) -> f64 {
    step.at - skew.get(&step.node).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_on_a_follower_comes_after_the_steps_of_the_leader() {
        let reported =
            [("a", "forwarded"), ("b", "delivered"), ("c", "committed"), ("b", "acknowledged"), ("c", "queued")];
        let mut steps = reported.map(|(node, step)| TracedStep {
            at: 0.0,
            node: node.into(),
            step: step.into(),
            client: (node == "b" || step == "queued").then(|| "taker".into()),
            group: None,
            text: String::new(),
        });
        order_by_cause(&mut steps);
        assert_eq!(steps.map(|it| it.step), ["forwarded", "committed", "queued", "delivered", "acknowledged"]);
    }

    #[test]
    fn no_message_arrives_before_it_was_sent() {
        let step = |at: f64, node: &str, step: &str| TracedStep {
            at,
            node: node.into(),
            step: step.into(),
            client: None,
            group: None,
            text: String::new(),
        };
        let message = |steps: Vec<TracedStep>| TracedMessage {
            id: String::new(),
            topic: String::new(),
            publisher: String::new(),
            qos: 0,
            size: 0,
            at: 0,
            steps,
        };
        let there = message(vec![step(10.25, "a", "forwarded"), step(1_010.0, "b", "received")]);
        let back = message(vec![step(1_020.0, "b", "forwarded"), step(20.5, "a", "received")]);
        let mut skew = [("a".to_owned(), 0.0), ("b".to_owned(), 1_000.0)].into();
        correct_clock_skews(&mut skew, "a", &[there, back]);
        assert!((skew["b"] - 999.75).abs() < 0.01, "{skew:?}");
        let late = message(vec![step(1_030.0, "b", "forwarded"), step(30.0, "a", "received")]);
        correct_clock_skews(&mut skew, "a", &[late]);
        assert!((skew["b"] - 1_000.0).abs() < 0.01, "{skew:?}");
    }
}
