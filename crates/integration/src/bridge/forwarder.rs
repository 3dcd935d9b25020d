//! The subscriber of a bridge on a shard thread. It turns messages into records.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker::{Event, Scope, Selector};
use mqtt::{Epoch, MessageRef};
use node::Observer;

use super::setup::Setup;
use super::status::Counters;
use crate::delivery::{Queue, Record};
use crate::sinks::mqtt::mark;
use crate::sinks::mqtt::target::Mountpoint;

#[derive(Clone)]
pub(super) struct Forwarder {
    name: String,
    broker: u64,
    mountpoint: Mountpoint,
    queue: Queue,
    counters: Arc<Counters>,
    /// The queue gets the records of a turn together.
    records: Vec<Record>,
}

impl Forwarder {
    pub fn new(setup: &Setup, queue: Queue, counters: Arc<Counters>) -> Forwarder {
        let (name, mountpoint) = (setup.name.clone(), setup.forward_mountpoint.clone());
        Forwarder { name, broker: setup.broker, mountpoint, queue, counters, records: Vec::new() }
    }
}

impl Observer for Forwarder {
    fn selector(&self) -> Selector {
        Selector::new(&[], Scope::All)
    }

    fn event(&mut self, _: &Event<'_>, _: Epoch) {}

    fn message(&mut self, message: &MessageRef<'_>, now: Epoch) {
        // A topic that is too long becomes an empty one, and so a dead letter.
        let topic = &self.mountpoint.mount(message.topic).unwrap_or_default();
        if mark::would_return(message, self.broker, Some(&self.name), topic) {
            self.counters.looped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let message = MessageRef { topic, publisher: b"", ..*message };
        let mut data = Vec::with_capacity(message.encoded_bytes());
        message.encode(&mut data);
        self.records.push(Record { created: now, data: data.into(), ..Record::default() });
    }

    fn end_turn(&mut self) {
        if !self.records.is_empty() {
            self.counters.queued.fetch_add(self.records.len() as u64, Ordering::Relaxed);
            self.queue.push_all(&mut self.records);
        }
    }
}
