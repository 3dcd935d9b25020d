//! The part of a bridge that runs on the shard threads. It turns messages into records for the queue of the bridge.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker::replica::Records;
use broker::{DropReason, Event, EventKind, Selector, SelectorScope};
use mqtt::topic::ParsedFilter;
use mqtt::{Epoch, MessageRef};
use node::{BackpressureLookup, Node, Observer, ObserverHandle, Subscriber};

use super::setup::BridgeSetup;
use super::status::Counters;
use crate::delivery::{Queue, Record, order_key};
use crate::sinks::mqtt::mark;
use crate::sinks::mqtt::target::Mountpoint;

/// The way in which the forwarder of a bridge receives messages: as a subscriber or as an observer.
pub(super) enum ForwarderRegistration {
    /// The forwarder subscribes, as in EMQ X 4.4, and so gets the messages of all nodes.
    Subscribed(Subscriber<Forwarder>),
    /// With `at_least_once`, the forwarder observes the messages published on this node, before they are acknowledged.
    Observing(ObserverHandle<Forwarder>),
}

impl ForwarderRegistration {
    /// Replaces the registered forwarder by `new`, without missing a message.
    pub async fn replace_forwarder(place: &mut Option<ForwarderRegistration>, node: &Node, new: Forwarder) {
        match (&*place, new.has_buffers()) {
            (Some(ForwarderRegistration::Observing(observation)), true) => observation.update(|old| *old = new),
            (_, true) => *place = Some(ForwarderRegistration::Observing(node.add_observer(new))),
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

#[derive(Clone)]
pub(super) struct Forwarder {
    name: String,
    filters: Vec<String>,
    broker: u64,
    mountpoint: Mountpoint,
    queue: Queue,
    counters: Arc<Counters>,
    /// The records of the current loop iteration of the shard. They are pushed to the queue together.
    records: Vec<Record>,
    replicated: Records,
}

impl Forwarder {
    pub fn new(setup: &BridgeSetup, queue: Queue, counters: Arc<Counters>) -> Forwarder {
        let (name, mountpoint) = (setup.name.clone(), setup.forward_mountpoint.clone());
        Forwarder {
            name,
            filters: setup.forwards.clone(),
            broker: setup.broker,
            mountpoint,
            queue,
            counters,
            records: Vec::new(),
            replicated: Records::default(),
        }
    }
}

impl Observer for Forwarder {
    fn selector(&self) -> Selector {
        let filters = self.filters.iter().filter_map(|text| Some(ParsedFilter::parse(text, None)?.filter().to_owned()));
        Selector::new(
            self.has_buffers().then_some(EventKind::Published).as_slice(),
            SelectorScope::Topics(filters.collect()),
        )
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        if let Event::Published { message, .. } = event {
            self.replicated.trigger = event.into();
            self.on_message(message, now);
        }
    }

    fn on_message(&mut self, message: &MessageRef<'_>, now: Epoch) {
        // If the mount point makes the topic too long, the topic is left empty, and the record later becomes a dead letter.
        let topic = &self.mountpoint.mount(message.topic).unwrap_or_default();
        if mark::would_cause_loop(message, self.broker, Some(&self.name), topic) {
            self.counters.looped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        // Records are ordered per publisher. So a denied message delays only the messages of its own publisher, and only
        // that publisher is refused at the dead letter limit.
        let key = order_key(message.publisher_id());
        let message = MessageRef { topic, publisher: b"", ..*message };
        let mut data = Vec::with_capacity(message.encoded_bytes());
        message.encode(&mut data);
        let record = Record { key, created: now, data: data.into(), ..Record::default() };
        self.records.extend(self.queue.try_add_to_raft_batch(record, &mut self.replicated));
        self.counters.queued.fetch_add(1, Ordering::Relaxed);
    }

    fn has_buffers(&self) -> bool {
        self.queue.replicated_buffer().is_some()
    }

    fn backpressure(&self, event: &Event<'_>, _: Epoch, of: BackpressureLookup<'_>) -> Option<DropReason> {
        let message =
            event.client_and_message().1.filter(|message| message.publisher != broker::routing::linked::PUBLISHER)?;
        self.queue.backpressure(order_key(message.publisher_id()), of)
    }

    fn pending_records(&mut self) -> Option<&mut Records> {
        Some(&mut self.replicated)
    }

    fn end_turn(&mut self) {
        self.queue.push_all(&mut self.records);
    }
}
