//! The part of the web hook on each shard.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker::replica::Records;
use broker::{BackpressureLookup, DropReason, Event, EventKind, Selector, SelectorScope};
use mqtt::{Epoch, Message};
use node::{AckHold, Observer};

use super::body::{BodyBuilder, WITHHELD};
use super::hooks::HOOKS;
use crate::delivery::{Queue, Record};
use crate::events::{EventState, event_order_key};
use crate::not_utf8;

/// Above this many bytes a batch is queued before the shard's loop iteration ends, so that the buffer limit applies.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// The number of events for each hook.
pub(super) type Counts = [AtomicU64; HOOKS.len()];

/// The observer that renders events as request bodies, and queues them once per iteration of the shard's loop.
#[derive(Clone)]
pub(super) struct WebHookObserver {
    bodies: Arc<BodyBuilder>,
    /// True if a hook reports deliveries or acknowledgements, and so needs to know the publisher of each message.
    notes_publishers: bool,
    state: EventState,
    counts: Arc<Counts>,
    queue: Queue,
    replicated: Records,
    batch: Vec<Record>,
    batch_bytes: usize,
    json: Vec<u8>,
}

impl WebHookObserver {
    pub(super) fn new(node: &str, bodies: Arc<BodyBuilder>, queue: Queue, counts: Arc<Counts>) -> WebHookObserver {
        let (notes_publishers, state) = (has_delivery_hooks(&bodies), EventState::new(node));
        WebHookObserver {
            bodies,
            notes_publishers,
            state,
            counts,
            queue,
            replicated: Records::default(),
            batch: Vec::new(),
            batch_bytes: 0,
            json: Vec::new(),
        }
    }

    pub(super) fn configure(&mut self, bodies: Arc<BodyBuilder>, queue: Queue) {
        self.queue = queue;
        (self.notes_publishers, self.bodies) = (has_delivery_hooks(&bodies), bodies);
    }
}

impl Observer for WebHookObserver {
    fn selector(&self) -> Selector {
        self.bodies.hooks.configured_kinds().fold(
            Selector::new(&[], SelectorScope::All),
            |selector, (kind, filters)| {
                if kind != EventKind::Published && !is_delivery(kind) {
                    return selector.and(&[kind], SelectorScope::All);
                }
                let filters: Option<Vec<String>> = filters.iter().cloned().collect();
                let scope = filters.map_or(SelectorScope::All, SelectorScope::Topics);
                let selector = if kind == EventKind::Published { selector.and_sink(scope.clone()) } else { selector };
                selector.and(&[kind, EventKind::Published], scope)
            },
        )
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        if self.notes_publishers {
            self.state.record_publisher(event);
        }
        self.replicated.trigger = event.into();
        self.bodies.for_each_body(event, now, &self.state, |hook, body| {
            self.counts[hook].fetch_add(1, Ordering::Relaxed);
            let is_withheld = event.client_and_message().1.is_some_and(|message| self.bodies.withholds(message));
            self.json.extend(is_withheld.then_some(WITHHELD));
            body.write_json(&mut self.json);
            if not_utf8::was_replaced(&body, &self.json) {
                self.queue.count_not_utf8();
            }
            let record = Record::new(event_order_key(event), now, &self.json);
            self.batch.extend(self.queue.try_add_to_raft_batch(record, &mut self.replicated));
            self.batch_bytes += self.json.len();
            self.json.clear();
        });
        if self.batch_bytes > BATCH_BYTES_MAX && !self.replicated.wants_hold {
            self.json.shrink_to(BATCH_BYTES_MAX);
            self.end_turn();
        }
    }

    fn has_buffers(&self) -> bool {
        self.queue.is_durable()
    }

    fn preview(&self, event: &Event<'_>, _: Epoch, of: BackpressureLookup<'_>) -> Result<Vec<Message>, DropReason> {
        let hook = self.bodies.hooks.index_for_event(event).zip(event.client_and_message().1);
        let is_posted = hook.is_some_and(|(hook, message)| self.bodies.wants_message(hook, message));
        self.queue.backpressure(event_order_key(event), of).filter(|_| is_posted).map_or(Ok(Vec::new()), Err)
    }

    fn pending_records(&mut self) -> Option<&mut Records> {
        Some(&mut self.replicated)
    }

    fn on_ack_hold(&mut self, hold: &Arc<AckHold>) {
        self.queue.push_all_before_ack(&mut self.batch, hold);
    }

    fn end_turn(&mut self) {
        self.queue.push_all(&mut self.batch);
        self.batch_bytes = 0;
    }
}

/// Flushes the batch, because the plugin may be unloaded in the middle of a shard's loop iteration.
impl Drop for WebHookObserver {
    fn drop(&mut self) {
        self.end_turn();
    }
}

fn has_delivery_hooks(bodies: &BodyBuilder) -> bool {
    bodies.hooks.configured_kinds().any(|(kind, _)| is_delivery(kind))
}

fn is_delivery(kind: EventKind) -> bool {
    matches!(kind, EventKind::Delivered | EventKind::Acknowledged)
}
