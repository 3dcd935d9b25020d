//! The mark of a job that has failed, and the way from a job to its queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::routing::groups::{group_tag, stable_hash};

use crate::declaration::{Declaration, QueueTerms, Terms};

/// The `affinity` of a job that has failed is this value, plus its failures times [`WORKERS`], plus a hash of its last worker. That field
/// stays with a job in relay queues and imports. The range ends below that of [`model::routing::groups::PassStep`].
pub const SUSPECT: u32 = 0xff80_0000;
pub const WORKERS: u32 = 1 << 15;

pub fn failures(affinity: u32) -> u8 {
    let count = affinity.saturating_sub(SUSPECT) / WORKERS;
    if count <= QueueTerms::DELIVERIES_MAX.into() { count as u8 } else { 0 }
}

pub fn affinity_after_failure(affinity: u32, worker: u32) -> u32 {
    SUSPECT + u32::from(failures(affinity) + 1) * WORKERS + worker
}

pub fn worker_hash(client_id: &str) -> u32 {
    (stable_hash(client_id.as_bytes()) % u64::from(WORKERS)) as u32
}

/// The declared queues by the keys of their shared groups, each with the slot of its session.
#[derive(Default)]
pub struct Queues {
    by_key: BTreeMap<Arc<str>, (u32, QueueTerms)>,
    tags: BTreeSet<(u32, Arc<str>)>,
}

impl Queues {
    /// It ignores a stream.
    pub fn insert(&mut self, slot: u32, declaration: &Declaration) {
        if let Terms::Queue(terms) = declaration.terms {
            let key: Arc<str> = declaration.subscription().into();
            self.tags.insert((group_tag(&key), key.clone()));
            self.by_key.insert(key, (slot, terms));
        }
    }

    pub fn remove(&mut self, declaration: &Declaration) {
        if let Some((key, _)) = self.by_key.remove_entry(&*declaration.subscription()) {
            self.tags.remove(&(group_tag(&key), key));
        }
    }

    #[inline]
    pub fn get(&self, key: &str) -> Option<(u32, QueueTerms)> {
        if self.is_empty() { None } else { self.by_key.get(key).copied() }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_key.keys()
    }

    pub fn keys_with_tag(&self, tag: u32) -> impl Iterator<Item = &Arc<str>> + Clone {
        self.tags.range((tag, Arc::default())..).take_while(move |it| it.0 == tag).map(|(_, key)| key)
    }
}
