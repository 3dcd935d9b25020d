//! The topics under `/ps` with their last values. They belong to one node, and are separate from retained messages.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::Bound;
use std::sync::Arc;

use ciborium::Value as Cbor;
use mqtt::{Epoch, Now};

use super::budget::{Body, Budget};
use crate::seed::{Map, Seed};

const BYTES_MAX: usize = 128 << 20;
const PURGE_INTERVAL_MS: u64 = 5_000;
const FORMAT: u8 = 1;

/// A saved value: its scope, its owner, its topic, its format, its Max-Age, its end in milliseconds since 1970, and its payload.
type SavedValue = (u64, u64, String, u16, u32, u64, Cbor);

/// All topics, by the scope of their owner and their name.
pub struct Values {
    topics: BTreeMap<(u64, String), Value>,
    budget: Budget,
    owner_bytes: Map<u64, usize>,
    purge_at: Now,
    /// The key of the scopes. It is saved with the values, unlike the key that hides the passwords in the ids of owners.
    scope_key: Seed,
    /// The number of changes since the values were loaded.
    version: u64,
}

/// All values at one moment. Another thread can encode them.
pub struct ValuesSnapshot {
    /// A later snapshot has a higher number.
    pub version: u64,
    scope_key: Seed,
    values: Vec<Value>,
}

impl ValuesSnapshot {
    /// Returns a format byte, the key of the scopes, and a CBOR array for each value. `now` and `epoch` are the same moment.
    pub fn encode(self, now: Now, epoch: Epoch) -> Vec<u8> {
        let mut bytes = [&[FORMAT][..], &self.scope_key.0].concat();
        for Value { body, format, max_age, expires_at, owner } in self.values {
            let payload = Cbor::Bytes(if expires_at > now { body.payload.to_vec() } else { Vec::new() });
            let end = epoch.0 + expires_at.since(now);
            let saved: SavedValue = (owner.scope, owner.id, body.topic.to_string(), format, max_age, end, payload);
            ciborium::into_writer(&saved, &mut bytes).expect("a vector takes all bytes");
        }
        bytes
    }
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
    pub expires_at: Now,
    pub owner: ValueOwner,
}

impl Value {
    /// The seconds that remain of the value's Max-Age; `None` if it has expired.
    pub fn seconds_left(&self, now: Now) -> Option<u32> {
        self.expires_at.since(now).div_ceil(1000).try_into().ok().filter(|left| *left > 0)
    }
}

impl Values {
    pub fn new(seed: Seed) -> Values {
        Values {
            topics: BTreeMap::new(),
            budget: Budget::new(BYTES_MAX),
            owner_bytes: Map::with_hasher(seed),
            purge_at: Now(0),
            scope_key: Seed((u128::from(seed.hash_one("high")) << 64 | u128::from(seed.hash_one("low"))).to_be_bytes()),
            version: 0,
        }
    }

    /// Adds the values of [`ValuesSnapshot::encode`] to an empty table. Returns `None` at the first one that cannot be read.
    pub fn load(&mut self, saved: &[u8], now: Now, epoch: Epoch) -> Option<()> {
        let (key, mut rest) = saved.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        self.scope_key = Seed(*key);
        while !rest.is_empty() {
            let (scope, id, topic, format, max_age, end, payload): SavedValue =
                ciborium::from_reader(&mut rest).ok()?;
            let body = Body::restored(&topic, payload.as_bytes()?, &self.budget)?;
            // A clock that was set back must not prolong a value.
            let expires_at = now.plus(end.saturating_sub(epoch.0).min(u64::from(max_age) * 1000));
            self.store(Value { body, format, max_age, expires_at, owner: ValueOwner { id, scope } });
        }
        self.version = 0;
        Some(())
    }

    pub fn snapshot_after(&self, version: u64) -> Option<ValuesSnapshot> {
        let values = (self.version > version).then(|| self.topics.values().cloned().collect())?;
        Some(ValuesSnapshot { version: self.version, scope_key: self.scope_key, values })
    }

    /// The scope of a mount point. A tenant that is created again has another time, and so none of the former values.
    pub fn scope_of(&self, mountpoint: &str, tenant_created_at: Option<u64>) -> u64 {
        let name = [mountpoint.as_bytes(), &tenant_created_at.unwrap_or(0).to_be_bytes()].concat();
        if mountpoint.is_empty() { 0 } else { self.scope_key.build_hasher().hash(&name) | 1 }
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
        self.version += 1;
        *self.owner_bytes.entry(value.owner.id).or_default() += value.body.lease.bytes();
        self.topics.insert((value.owner.scope, value.body.topic.to_string()), value);
        existed
    }

    /// Sets an existing topic's value from an MQTT message. If memory is short, the topic is removed, as its value is
    /// outdated.
    pub fn update(&mut self, user: ValueOwner, topic: &str, payload: &[u8], now: Now) {
        let Some(old) = self.topics.get_mut(&(user.scope, topic.into())) else { return };
        (old.expires_at, self.version) = (now.plus(u64::from(old.max_age) * 1000), self.version + 1);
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
        self.version += 1;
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
