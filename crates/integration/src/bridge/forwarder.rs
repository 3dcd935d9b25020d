//! The part of a bridge on the shard threads. It turns messages into records.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker::replicated::Records;
use broker::{DropReason, Event, EventKind, Scope, Selector};
use mqtt::topic::ParsedFilter;
use mqtt::{Epoch, MessageRef};
use node::{BlockageOf, Node, Observation, Observer, Subscriber};

use super::setup::Setup;
use super::status::Counters;
use crate::delivery::{Queue, Record, order_key};
use crate::sinks::mqtt::mark;
use crate::sinks::mqtt::target::Mountpoint;

/// The place of a forwarder.
pub(super) enum Forwarding {
    /// As in 4.4 it subscribes, and so gets the messages of all nodes.
    Subscribed(Subscriber<Forwarder>),
    /// With `at_least_once` it sees the messages that are published on this node, before they are acknowledged.
    Observing(Observation<Forwarder>),
}

impl Forwarding {
    /// Puts a forwarder in the place of an earlier one, without a gap.
    pub async fn renew(place: &mut Option<Forwarding>, node: &Node, new: Forwarder) {
        match (&*place, new.has_buffers()) {
            (Some(Forwarding::Observing(observation)), true) => observation.update(|old| *old = new),
            (_, true) => *place = Some(Forwarding::Observing(node.observe(new))),
            (Some(Forwarding::Subscribed(subscriber)), false) => {
                subscriber.subscribe(new.clone(), new.filters).await
            }
            (_, false) => {
                let subscriber = node.subscriber(new.clone());
                subscriber.subscribe(new.clone(), new.filters).await;
                *place = Some(Forwarding::Subscribed(subscriber));
            }
        }
        node.query(|_| ()).await;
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
    /// The queue gets the records of a turn together.
    records: Vec<Record>,
    replicated: Records,
}

impl Forwarder {
    pub fn new(setup: &Setup, queue: Queue, counters: Arc<Counters>) -> Forwarder {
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
        let filters =
            self.filters.iter().filter_map(|text| Some(ParsedFilter::parse(text, None)?.filter().to_owned()));
        Selector::new(
            self.has_buffers().then_some(EventKind::Published).as_slice(),
            Scope::Topics(filters.collect()),
        )
    }

    fn event(&mut self, event: &Event<'_>, now: Epoch) {
        if let Event::Published { message, .. } = event {
            self.replicated.trigger = event.into();
            self.message(message, now);
        }
    }

    fn message(&mut self, message: &MessageRef<'_>, now: Epoch) {
        // A topic that is too long becomes an empty one, and so a dead letter.
        let topic = &self.mountpoint.mount(message.topic).unwrap_or_default();
        if mark::would_return(message, self.broker, Some(&self.name), topic) {
            self.counters.looped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        // The key tells whose messages wait behind a denied one, and whose are refused at the limit of the dead letters.
        let key = order_key(message.publisher_id());
        let message = MessageRef { topic, publisher: b"", ..*message };
        let mut data = Vec::with_capacity(message.encoded_bytes());
        message.encode(&mut data);
        let record = Record { key, created: now, data: data.into(), ..Record::default() };
        self.records.extend(self.queue.replicate(record, &mut self.replicated));
        self.counters.queued.fetch_add(1, Ordering::Relaxed);
    }

    fn has_buffers(&self) -> bool {
        self.queue.buffer().is_some()
    }

    fn blockage(&self, event: &Event<'_>, _: Epoch, of: BlockageOf<'_>) -> Option<DropReason> {
        let message = event.about().1.filter(|message| message.publisher != broker::linked::PUBLISHER)?;
        self.queue.blockage(order_key(message.publisher_id()), of)
    }

    fn records(&mut self) -> Option<&mut Records> {
        Some(&mut self.replicated)
    }

    fn end_turn(&mut self) {
        self.queue.push_all(&mut self.records);
    }
}
