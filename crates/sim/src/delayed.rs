//! The delayed messages on the disk of a host.

use std::collections::BTreeMap;
use std::convert::Infallible;

use broker::delayed::Key;
use control::delayed::DueBatch;
use mqtt::{Epoch, Message};

use crate::life::Life;

/// A power cut loses the writes of this time.
const UNSYNCED_MS: u64 = 1_000;

/// Each message has the time from which it survives a power cut.
#[derive(Default)]
pub struct DelayedStore(pub BTreeMap<Key, (Message, u64)>);

impl DelayedStore {
    pub fn insert(&mut self, key: Key, message: Message, now: u64, life: &Life) {
        self.0.insert(key, (message, now + UNSYNCED_MS));
        if key < life.first_key.get() {
            life.first_key.set(key);
            life.earlier_key.take();
        }
    }

    pub fn count(&self) -> u64 {
        self.0.len() as u64
    }

    pub fn read_due(&self, from: Key, now: Epoch) -> (DueBatch, Key) {
        let records = self.0.range(from..).map(|(key, (message, _))| Ok((*key, message.as_bytes())));
        let Ok(read) = DueBatch::read::<Infallible>(records, now);
        read
    }

    pub fn sync(&mut self) {
        self.0.values_mut().for_each(|(_, synced_at)| *synced_at = 0);
    }

    pub fn lose_power(&mut self, now: u64) {
        self.0.retain(|_, (_, synced_at)| *synced_at <= now);
    }
}
