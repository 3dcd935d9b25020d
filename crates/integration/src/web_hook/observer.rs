//! The part of the web hook on each shard.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker::replicated::Records;
use broker::{DropReason, Event, EventKind, Scope, Selector};
use mqtt::Epoch;
use node::{BlockageOf, Observer};

use super::body::Bodies;
use super::hooks::HOOKS;
use crate::delivery::{Queue, Record, order_key};
use crate::events::EventState;
use crate::not_utf8;

/// Bytes of bodies after which a batch leaves before the end of its turn, so that the limit of the buffer applies to them.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// The events of each hook.
pub(super) type Counts = [AtomicU64; HOOKS.len()];

/// Hands the bodies of a turn to the queue.
#[derive(Clone)]
pub(super) struct Poster {
    bodies: Arc<Bodies>,
    /// Some hook needs the publishers of deliveries.
    notes_publishers: bool,
    state: EventState,
    counts: Arc<Counts>,
    queue: Queue,
    replicated: Records,
    batch: Vec<Record>,
    batch_bytes: usize,
    json: Vec<u8>,
}

impl Poster {
    pub(super) fn new(node: &str, bodies: Arc<Bodies>, queue: Queue, counts: Arc<Counts>) -> Poster {
        let (notes_publishers, state) = (has_deliveries(&bodies), EventState::new(node));
        Poster {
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

    pub(super) fn configure(&mut self, bodies: Arc<Bodies>, queue: Queue) {
        self.queue = queue;
        (self.notes_publishers, self.bodies) = (has_deliveries(&bodies), bodies);
    }
}

impl Observer for Poster {
    fn selector(&self) -> Selector {
        self.bodies.hooks.chosen().fold(Selector::new(&[], Scope::All), |selector, (kind, filters)| {
            if kind != EventKind::Published && !is_delivery(kind) {
                return selector.and(&[kind], Scope::All);
            }
            let filters: Option<Vec<String>> = filters.iter().cloned().collect();
            selector.and(&[kind, EventKind::Published], filters.map_or(Scope::All, Scope::Topics))
        })
    }

    fn event(&mut self, event: &Event<'_>, now: Epoch) {
        if self.notes_publishers {
            self.state.note(event);
        }
        self.replicated.trigger = event.into();
        self.bodies.of(event, now, &self.state, |hook, body| {
            self.counts[hook].fetch_add(1, Ordering::Relaxed);
            body.write_json(&mut self.json);
            if not_utf8::was_replaced(&body, &self.json) {
                self.queue.count_not_utf8();
            }
            let record = Record::new(key_of(event), now, &self.json);
            self.batch.extend(self.queue.replicate(record, &mut self.replicated));
            self.batch_bytes += self.json.len();
            self.json.clear();
        });
        if self.batch_bytes > BATCH_BYTES_MAX {
            self.json.shrink_to(BATCH_BYTES_MAX);
            self.end_turn();
        }
    }

    fn has_buffers(&self) -> bool {
        self.queue.buffer().is_some()
    }

    fn blockage(&self, event: &Event<'_>, _: Epoch, of: BlockageOf<'_>) -> Option<DropReason> {
        let is_posted = self.bodies.wants(self.bodies.hooks.of(event)?, event.about().1?);
        self.queue.blockage(key_of(event), of).filter(|_| is_posted)
    }

    fn records(&mut self) -> Option<&mut Records> {
        Some(&mut self.replicated)
    }

    fn end_turn(&mut self) {
        self.queue.push_all(&mut self.batch);
        self.batch_bytes = 0;
    }
}

/// An unload may come in the middle of a turn.
impl Drop for Poster {
    fn drop(&mut self) {
        self.end_turn();
    }
}

fn key_of(event: &Event<'_>) -> u64 {
    let (client, message) = event.about();
    let id =
        client.map(|client| client.client_id.as_bytes()).or(message.map(|message| message.publisher_id()));
    order_key(id.unwrap_or_default())
}

fn has_deliveries(bodies: &Bodies) -> bool {
    bodies.hooks.chosen().any(|(kind, _)| is_delivery(kind))
}

fn is_delivery(kind: EventKind) -> bool {
    matches!(kind, EventKind::Delivered | EventKind::Acknowledged)
}
