//! The requests to devices that wait for their answers on this node (decisions/speed.md#requests-to-devices).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker::{Event, Selector, SelectorScope};
use mqtt::{Epoch, Message, MessageRef, Property, tenant};
use node::{Node, Observer};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;

/// A reply topic stays subscribed for this time, as a new one has to become known to all nodes first.
const IDLE_TIME: Duration = Duration::from_secs(30);
const IDLE_TOPICS_MAX: usize = 1_000;
/// A tenant may take this part of the limit.
const TENANT_SHARE: usize = 4;

#[derive(Default)]
pub struct Requests {
    table: Arc<Mutex<Table>>,
    has_new_topic: Notify,
    /// The last round whose topics all nodes know.
    routed_round: watch::Sender<u64>,
}

#[derive(Default)]
struct Table {
    topics: HashMap<String, ReplyTopic>,
    /// The number of open requests, in all and of each tenant that has some.
    open: usize,
    of_tenants: HashMap<String, usize>,
    /// The last round in which the topics were subscribed.
    round: u64,
}

struct ReplyTopic {
    /// The round that subscribes to it.
    round: u64,
    open: usize,
    used_at: Instant,
    /// The requests that have been published, the oldest first.
    waiting: Vec<(Expected, oneshot::Sender<Message>)>,
}

/// The marks of the answer to a request.
pub struct Expected {
    pub correlation_data: String,
    /// For an answer without correlation data: a JSON pointer, and the value that its payload has there.
    pub field: Option<(String, Value)>,
}

/// An open request. It counts for the limit, and keeps its reply topic subscribed.
pub struct OpenRequest<'a> {
    requests: &'a Requests,
    topic: String,
    round: u64,
}

/// Too many requests are open.
pub struct AtLimit;

impl Requests {
    /// Opens a request for the stored name of a reply topic.
    pub fn open(&self, topic: String, limit: usize) -> Result<OpenRequest<'_>, AtLimit> {
        let table = &mut *self.table.lock();
        let of_tenant = tenant::of(&topic).and_then(|name| table.of_tenants.get(name));
        if table.open >= limit || of_tenant.is_some_and(|open| *open >= limit / TENANT_SHARE) {
            return Err(AtLimit);
        }
        table.open += 1;
        if let Some(name) = tenant::of(&topic) {
            *table.of_tenants.entry(name.to_owned()).or_default() += 1;
        }
        let known = table.topics.entry(topic.clone()).or_insert_with(|| {
            self.has_new_topic.notify_one();
            ReplyTopic { round: table.round + 1, open: 0, used_at: Instant::now(), waiting: Vec::new() }
        });
        known.open += 1;
        Ok(OpenRequest { requests: self, topic, round: known.round })
    }

    /// Keeps the reply topics subscribed. All that have come meanwhile share one round. Runs until the future is dropped.
    pub async fn run(&self, node: &Node) {
        loop {
            self.has_new_topic.notified().await;
            let listener = ReplyListener(self.table.clone());
            let subscriber = node.add_subscriber(listener.clone());
            while let Some((round, topics)) = self.next_round() {
                subscriber.subscribe(listener.clone(), topics).await;
                self.routed_round.send_replace(round);
                let _ = tokio::time::timeout(IDLE_TIME, self.has_new_topic.notified()).await;
            }
        }
    }

    /// Returns `None` if no topic is left.
    fn next_round(&self) -> Option<(u64, Vec<String>)> {
        let table = &mut *self.table.lock();
        let (now, has_room) = (Instant::now(), table.topics.len() <= table.open + IDLE_TOPICS_MAX);
        table.topics.retain(|_, it| it.open > 0 || (has_room && now < it.used_at + IDLE_TIME));
        table.round += 1;
        (!table.topics.is_empty()).then(|| (table.round, table.topics.keys().cloned().collect()))
    }
}

impl OpenRequest<'_> {
    /// Waits until an answer on any node would arrive here. The request has to be published after that.
    pub async fn listen(&self, expected: Expected) -> oneshot::Receiver<Message> {
        let _ = self.requests.routed_round.subscribe().wait_for(|routed| *routed >= self.round).await;
        let (answer, answered) = oneshot::channel();
        if let Some(topic) = self.requests.table.lock().topics.get_mut(&self.topic) {
            topic.waiting.push((expected, answer));
        }
        answered
    }
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        let table = &mut *self.requests.table.lock();
        table.open -= 1;
        if let Some((name, open)) = tenant::of(&self.topic).and_then(|it| table.of_tenants.remove_entry(it)) {
            table.of_tenants.extend((open > 1).then_some((name, open - 1)));
        }
        if let Some(topic) = table.topics.get_mut(&self.topic) {
            (topic.open, topic.used_at) = (topic.open - 1, Instant::now());
            topic.waiting.retain(|(_, answer)| !answer.is_closed());
        }
    }
}

#[derive(Clone)]
struct ReplyListener(Arc<Mutex<Table>>);

impl Observer for ReplyListener {
    fn selector(&self) -> Selector {
        Selector::new(&[], SelectorScope::Topics(Vec::new()))
    }

    fn on_event(&mut self, _: &Event<'_>, _: Epoch) {}

    fn on_message(&mut self, message: &MessageRef<'_>, _: Epoch) {
        let mut table = self.0.lock();
        let Some(ReplyTopic { waiting, .. }) = table.topics.get_mut(message.topic) else { return };
        let correlation_data = message.properties.iter().find_map(|property| match property {
            Property::CorrelationData(data) => Some(data),
            _ => None,
        });
        let json = std::cell::LazyCell::new(|| serde_json::from_slice::<Value>(message.payload).unwrap_or_default());
        let is_answered = |expected: &Expected| match (correlation_data, &expected.field) {
            (Some(data), _) => data == expected.correlation_data.as_bytes(),
            (None, Some((pointer, value))) => json.pointer(pointer) == Some(value),
            (None, None) => true,
        };
        if let Some(at) = waiting.iter().position(|(expected, answer)| !answer.is_closed() && is_answered(expected)) {
            _ = waiting.remove(at).1.send(message.to_message());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_takes_only_its_share_of_the_limit() {
        let requests = Requests::default();
        let open = |topic: &str| requests.open(topic.into(), 8).ok();
        let mut of_acme = Vec::from_iter(std::iter::from_fn(|| open("$tenants/acme/r")));
        let others = Vec::from_iter(std::iter::from_fn(|| open("r")));
        assert_eq!((of_acme.len(), others.len()), (2, 6));
        of_acme.pop();
        assert!(open("$tenants/acme/other").is_some());
        drop((of_acme, others));
        let table = requests.table.lock();
        assert!(table.open == 0 && table.of_tenants.is_empty());
    }

    #[test]
    fn only_so_many_unused_topics_stay_subscribed() {
        let requests = Requests::default();
        let _open = requests.open("kept".into(), 9).ok();
        let subscribed_after = |numbers: std::ops::Range<usize>| {
            numbers.for_each(|number| drop(requests.open(number.to_string(), 9)));
            requests.next_round().map(|(_, topics)| topics.len())
        };
        assert_eq!(subscribed_after(0..IDLE_TOPICS_MAX), Some(1 + IDLE_TOPICS_MAX));
        assert_eq!(subscribed_after(IDLE_TOPICS_MAX..IDLE_TOPICS_MAX + 1), Some(1));
    }
}
