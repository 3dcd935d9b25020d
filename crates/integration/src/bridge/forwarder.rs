//! The part of a bridge that runs on the shard threads. It turns messages into records for the queue of the bridge.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker::replica::{RecordTrigger, Records};
use broker::{BackpressureLookup, DropReason, Event, EventKind, Selector, SelectorScope};
use mqtt::topic::ParsedFilter;
use mqtt::{Epoch, Message, MessageRef, QoS};
use node::{AckHold, Node, Observer, ObserverHandle, Subscriber};

use super::services::Counters;
use super::setup::{BridgeSetup, Connections};
use crate::delivery::{Queue, Record, order_key};
use crate::link::mark;
use crate::link::target::Mountpoint;
use crate::link::topics::TopicMap;

/// The way in which the forwarder of a bridge receives messages: as a subscriber or as an observer.
pub(super) enum ForwarderRegistration {
    /// The forwarder subscribes, as in EMQ X 4.4, and so gets the messages of all nodes.
    Subscribed(Subscriber<Forwarder>),
    /// With `at_least_once` or one connection, the forwarder usually observes the messages published on this node, before they are
    /// acknowledged.
    Observing(ObserverHandle<Forwarder>),
}

impl ForwarderRegistration {
    /// Replaces the registered forwarder by `new`, without missing a message.
    pub async fn replace_forwarder(place: &mut Option<ForwarderRegistration>, node: &Node, new: Forwarder) {
        match (&*place, new.observes) {
            (Some(ForwarderRegistration::Observing(observation)), true) => observation.update(|old| *old = new),
            (_, true) => {
                // A subscriber stays until the messages on their way between the shards have reached it.
                let _subscriber = place.replace(ForwarderRegistration::Observing(node.add_observer(new)));
                for _ in 0..2 {
                    node.wait_for_shards().await;
                }
            }
            (Some(ForwarderRegistration::Subscribed(subscriber)), false) => {
                subscriber.subscribe(new.clone(), new.filters).await
            }
            (_, false) => {
                let subscriber = node.add_subscriber(new.clone());
                subscriber.subscribe(new.clone(), new.filters).await;
                *place = Some(ForwarderRegistration::Subscribed(subscriber));
            }
        }
        node.query_all_shards(|_| ()).await;
    }
}

/// Turns the messages of this cluster into records for the remote broker.
#[derive(Clone)]
pub(super) struct RecordBuilder {
    name: String,
    broker: u64,
    mountpoint: Mountpoint,
    topics: TopicMap,
    incoming_topics: TopicMap,
    /// 1 with `at_least_once`, as only an acknowledgement shows that the remote broker has a message.
    qos_min: QoS,
    forwards_origin: bool,
    sites: config::Sites,
}

impl RecordBuilder {
    pub fn new(setup: &BridgeSetup) -> RecordBuilder {
        RecordBuilder {
            name: setup.name.clone(),
            broker: setup.broker,
            mountpoint: setup.forward_mountpoint.clone(),
            topics: setup.outgoing_topics.clone(),
            incoming_topics: setup.all_incoming(),
            qos_min: if setup.queue.storage.is_durable() { QoS::AtLeastOnce } else { QoS::AtMostOnce },
            forwards_origin: setup.settings.forwards_origin,
            sites: setup.sites.clone(),
        }
    }

    /// Returns the record of a message, and its QoS within the limit of its topic. `None` if the message would cause a loop.
    pub fn build(&self, message: &MessageRef<'_>, now: Epoch) -> Option<(Record, QoS)> {
        let mounted = || (self.mountpoint.mount(message.topic), QoS::ExactlyOnce);
        let (topic, qos_max) = self.topics.map(message.topic).unwrap_or_else(mounted);
        // If a prefix makes the topic too long, the topic is left empty, and the record later becomes a dead letter.
        let (topic, qos) = (&topic.unwrap_or_default(), message.qos.min(qos_max));
        if mark::would_cause_loop(message, self.broker, Some(&self.name), topic) {
            return None;
        }
        // Records are ordered per publisher. So a denied message delays only the messages of its own publisher, and only
        // that publisher is refused at the dead letter limit.
        let key = order_key(message.publisher_id());
        let mut buffer = Vec::new();
        let properties = self.incoming_topics.request_properties(message, topic, &mut buffer);
        let changed = crate::origin::properties_to_send(message, properties, self.forwards_origin, &self.sites);
        let properties = changed.as_deref().map_or(properties, mqtt::Properties::from_trusted_bytes);
        let sent = MessageRef { topic, properties, qos: qos.max(self.qos_min).min(qos_max), ..*message };
        Some((to_record(&sent, key, now), qos))
    }
}

pub(super) fn to_record(message: &MessageRef<'_>, key: u64, now: Epoch) -> Record {
    let message = MessageRef { publisher: b"", ..*message };
    let mut data = Vec::with_capacity(message.encoded_bytes());
    message.encode(&mut data);
    Record { key, created: now, data: data.into(), ..Record::default() }
}

#[derive(Clone)]
pub(super) struct Forwarder {
    builder: RecordBuilder,
    filters: Vec<String>,
    /// See [`ForwarderRegistration`].
    observes: bool,
    offline_qos_min: u8,
    /// True while the connection to the remote broker is known to be down.
    is_down: Arc<AtomicBool>,
    queue: Queue,
    counters: Arc<Counters>,
    /// The records of the current loop iteration of the shard. They are pushed to the queue together.
    records: Vec<Record>,
    replicated: Records,
}

impl Forwarder {
    pub fn new(setup: &BridgeSetup, queue: Queue, counters: Arc<Counters>, is_down: Arc<AtomicBool>) -> Forwarder {
        Forwarder {
            builder: RecordBuilder::new(setup),
            filters: setup.forwards.clone(),
            observes: !setup.hears_peers && (queue.is_durable() || setup.connections != Connections::EachNode),
            offline_qos_min: setup.settings.offline_qos_min,
            is_down,
            queue,
            counters,
            records: Vec::new(),
            replicated: Records::default(),
        }
    }

    fn forward(&mut self, message: &MessageRef<'_>, trigger: RecordTrigger, now: Epoch) {
        let Some((record, qos)) = self.builder.build(message, now) else {
            self.counters.looped.fetch_add(1, Ordering::Relaxed);
            return;
        };
        if (qos as u8) < self.offline_qos_min && self.is_down.load(Ordering::Relaxed) {
            return;
        }
        self.replicated.trigger = trigger;
        self.records.extend(self.queue.try_add_to_raft_batch(record, &mut self.replicated));
        self.counters.queued.fetch_add(1, Ordering::Relaxed);
    }
}

impl Observer for Forwarder {
    fn selector(&self) -> Selector {
        let filters = self.filters.iter().filter_map(|text| Some(ParsedFilter::parse(text, None)?.filter().to_owned()));
        let scope = SelectorScope::Topics(filters.collect());
        Selector::new(self.observes.then_some(EventKind::Published).as_slice(), scope.clone()).and_sink(scope)
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        if let Event::Published { message, .. } = event {
            self.forward(message, event.into(), now);
        }
    }

    fn on_message(&mut self, message: &MessageRef<'_>, now: Epoch) {
        self.forward(message, RecordTrigger::Published(message.qos), now);
    }

    fn has_buffers(&self) -> bool {
        self.queue.is_durable()
    }

    fn preview(&self, event: &Event<'_>, _: Epoch, of: BackpressureLookup<'_>) -> Result<Vec<Message>, DropReason> {
        let message = event.client_and_message().1.filter(|it| it.publisher != broker::routing::linked::PUBLISHER);
        message.and_then(|it| self.queue.backpressure(order_key(it.publisher_id()), of)).map_or(Ok(Vec::new()), Err)
    }

    fn pending_records(&mut self) -> Option<&mut Records> {
        Some(&mut self.replicated)
    }

    fn on_ack_hold(&mut self, hold: &Arc<AckHold>) {
        self.queue.push_all_before_ack(&mut self.records, hold);
    }

    fn end_turn(&mut self) {
        self.queue.push_all(&mut self.records);
    }
}
