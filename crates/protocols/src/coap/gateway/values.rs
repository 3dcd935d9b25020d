//! The topics under `/ps` with their last values. They are kept in the memory of one node, separate from retained messages.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use mqtt::Now;

use super::budget::{Body, Budget};
use crate::seed::{Map, Seed};

const BYTES_MAX: usize = 128 << 20;
const PURGE_INTERVAL_MS: u64 = 5_000;

/// All topics, by the scope of their owner and their name.
pub struct Values {
    topics: BTreeMap<(u64, String), Value>,
    budget: Budget,
    owner_bytes: Map<u64, usize>,
    purge_at: Now,
}

/// Identifies a client that reads or stores values under `/ps`.
#[derive(Clone, Copy)]
pub struct ValueOwner {
    pub id: u64,
    /// Clients with different mount points have different scopes, and so different topics.
    pub scope: u64,
}

/// The last value of a topic under `/ps`.
#[derive(Clone)]
pub struct Value {
    pub body: Arc<Body>,
    pub format: u16,
    pub max_age: u32,
    pub stored_at: Now,
    pub owner: ValueOwner,
}

impl Value {
    /// The seconds that remain of the value's Max-Age; `None` if it has expired.
    pub fn seconds_left(&self, now: Now) -> Option<u32> {
        self.max_age.checked_sub((now.since(self.stored_at) / 1000).try_into().ok()?).filter(|left| *left > 0)
    }
}

impl Values {
    pub fn new(seed: Seed) -> Values {
        Values {
            topics: BTreeMap::new(),
            budget: Budget::new(BYTES_MAX),
            owner_bytes: Map::with_hasher(seed),
            purge_at: Now(0),
        }
    }

    pub fn find(&self, user: ValueOwner, topic: &str) -> Option<&Value> {
        self.topics.get(&(user.scope, topic.into()))
    }

    /// Reserves memory for a value. If memory is short, topics whose Max-Age has passed are removed.
    pub fn reserve(&mut self, owner: ValueOwner, topic: &str, payload: &[u8], now: Now) -> Option<Arc<Body>> {
        let replaced =
            self.find(owner, topic).filter(|old| old.owner.id == owner.id).map_or(0, |old| old.body.lease.bytes());
        let held = self.owner_bytes.get(&owner.id).map_or(0, |bytes| bytes - replaced);
        let body = Body::new(topic, payload, &self.budget, held);
        if body.is_some() || now < self.purge_at {
            return body;
        }
        self.purge_at = now.plus(PURGE_INTERVAL_MS);
        // Expired topics of other clients are removed only if the shared budget is short, not for one client's own limit.
        let is_short = self.budget.used() > BYTES_MAX / 2;
        let is_spare = |value: &&Value| value.seconds_left(now).is_none() && (is_short || value.owner.id == owner.id);
        for value in self.topics.values().filter(is_spare).cloned().collect::<Vec<_>>() {
            self.remove(value.owner, &value.body.topic);
        }
        self.reserve(owner, topic, payload, now)
    }

    /// Stores the value of a topic. Returns whether the topic existed.
    pub fn store(&mut self, value: Value) -> bool {
        let existed = self.remove(value.owner, &value.body.topic);
        *self.owner_bytes.entry(value.owner.id).or_default() += value.body.lease.bytes();
        self.topics.insert((value.owner.scope, value.body.topic.to_string()), value);
        existed
    }

    /// Sets an existing topic's value from an MQTT message. If memory is short, the topic is removed, as its value is
    /// outdated.
    pub fn update(&mut self, user: ValueOwner, topic: &str, payload: &[u8], now: Now) {
        let Some(old) = self.topics.get_mut(&(user.scope, topic.into())) else { return };
        old.stored_at = now;
        if *old.body.payload != *payload {
            let old = old.clone();
            match self.reserve(old.owner, topic, payload, now) {
                Some(body) => self.store(Value { body, ..old }),
                None => self.remove(user, topic),
            };
        }
    }

    /// Removes a topic. Returns whether the topic existed.
    pub fn remove(&mut self, user: ValueOwner, topic: &str) -> bool {
        let Some(Value { owner, body, .. }) = self.topics.remove(&(user.scope, topic.into())) else {
            return false;
        };
        if let Some(before) = self.owner_bytes.remove(&owner.id).filter(|bytes| *bytes > body.lease.bytes()) {
            self.owner_bytes.insert(owner.id, before - body.lease.bytes());
        }
        true
    }

    /// The first topic name that sorts after `after` and contains `text`.
    pub fn next_containing(&self, user: ValueOwner, text: &str, after: &str) -> Option<String> {
        let later = self.topics.range((Bound::Excluded((user.scope, after.into())), Bound::Unbounded));
        later
            .map_while(|((scope, name), _)| (*scope == user.scope).then_some(name))
            .find(|name| name.contains(text))
            .cloned()
    }
}
