//! The progress of new settings through the clients of a shard. `worker/renewing.rs` visits them.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use config::FixedValues;

use super::message::Generation;
use crate::listener::Listener;

/// The last generation of the settings, and the clients that do not have it yet.
#[derive(Default)]
pub(super) struct Renewal {
    pub generation: Arc<Generation>,
    pub conns: Range<u32>,
    /// The next slot of an absent session. These come last, so that a client that leaves meanwhile is not missed.
    pub slot: u32,
    /// Old and new rules, by the address of the old ones. Holding these keeps the address from being used again.
    successors: HashMap<(usize, FixedValues), [Arc<Listener>; 2]>,
}

impl Renewal {
    pub fn new(generation: Arc<Generation>, conns: Range<u32>) -> Renewal {
        Renewal { generation, conns, slot: 0, successors: HashMap::new() }
    }

    /// `None` if the listener was removed.
    pub fn current(&self, before: &Listener) -> Option<Arc<Listener>> {
        self.generation.listeners.iter().find(|listener| listener.is_same_as(before)).cloned()
    }

    /// Returns the new rules of a connection. Connections with the same past share them.
    pub fn successor(&mut self, before: &Arc<Listener>, fixed: FixedValues) -> Option<Arc<Listener>> {
        let current = self.current(before)?;
        let pair = || [before.clone(), Arc::new(current.for_connection(before, fixed))];
        let [_, after] = self.successors.entry((Arc::as_ptr(before).addr(), fixed)).or_insert_with(pair);
        Some(after.clone())
    }
}
