//! Writes the topic ids of persistent sessions to disk (decisions/gateways.md#topic-ids-of-mqtt-sn). A device learns an id only after that write.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use mqtt::Now;

use crate::session::SessionId;

const POLL_MS: u64 = 2;
/// Maximum number of datagrams that wait for a write to disk. New requests of the device also wait for that write, so only
/// answers to its earlier requests accumulate.
const HELD_MAX: usize = 256;

/// The store of topic ids, with one record for each client id. All nodes share it.
pub trait TopicStore: Send {
    /// Returns this node's copy of a record.
    fn read(&self, client_id: &str) -> Option<Arc<[u8]>>;

    /// Begins to replace or remove a record.
    fn write(&mut self, client_id: &str, record: Option<Vec<u8>>);

    /// Returns true once for each finished write, in the order of the writes.
    fn poll_written(&mut self) -> bool;

    /// Returns whether records may be added or grow.
    fn has_capacity(&self) -> bool;

    /// Returns false if another node may have records that this node lacks.
    fn is_complete(&self) -> bool;

    /// Returns whether some records have the qualified client ids of tenants.
    fn has_tenants(&self) -> bool {
        false
    }
}

/// The store, and the sessions that wait for it.
#[derive(Default)]
pub struct Storage {
    pub store: Option<Box<dyn TopicStore>>,
    waiting: BTreeMap<SessionId, PendingSave>,
    writes: VecDeque<SessionId>,
    /// The sequence number of the first write in `writes`.
    written: u64,
    poll_at: Now,
}

#[derive(Default)]
struct PendingSave {
    /// The sequence number of the write that has the latest change; `None` until that write begins.
    write: Option<u64>,
    held: Vec<Vec<u8>>,
}

impl Storage {
    pub fn schedule_write(&mut self, session: SessionId) {
        if self.store.is_some() {
            self.waiting.entry(session).or_default().write = None;
        }
    }

    pub fn is_waiting(&self, session: SessionId) -> bool {
        self.waiting.contains_key(&session)
    }

    /// Withholds a datagram until the session's write has finished. Returns false if the session waits for no write.
    pub fn withhold_datagram(&mut self, session: SessionId, datagram: &[u8]) -> bool {
        let Some(waiting) = self.waiting.get_mut(&session) else { return false };
        if waiting.held.len() < HELD_MAX {
            waiting.held.push(datagram.into());
        }
        true
    }

    /// Begins the write of a session that has changed.
    pub fn save(&mut self, session: SessionId, client_id: &str, record: impl FnOnce() -> Option<Vec<u8>>) {
        if let Some(PendingSave { write: write @ None, .. }) = self.waiting.get_mut(&session)
            && let Some(store) = &mut self.store
        {
            *write = Some(self.written + self.writes.len() as u64);
            self.writes.push_back(session);
            store.write(client_id, record());
        }
    }

    /// Returns a session whose write has finished, with its withheld datagrams.
    pub fn next_finished_write(&mut self, now: Now) -> Option<(SessionId, Vec<Vec<u8>>)> {
        self.poll_at = now.plus(POLL_MS);
        while self.store.as_mut()?.poll_written() {
            let (session, number) = (self.writes.pop_front()?, self.written);
            self.written += 1;
            if self.waiting.get(&session).is_some_and(|waiting| waiting.write == Some(number)) {
                return Some((session, self.waiting.remove(&session)?.held));
            }
        }
        None
    }

    pub fn forget(&mut self, session: SessionId) {
        self.waiting.remove(&session);
    }

    pub fn wake_at(&self) -> Option<Now> {
        (!self.writes.is_empty()).then_some(self.poll_at)
    }
}
