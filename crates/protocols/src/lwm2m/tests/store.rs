//! A store in memory that several gateways share.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use super::*;
use crate::lwm2m::store::{Query, Record, Store};

#[derive(Default)]
pub struct State {
    pub records: BTreeMap<String, Record>,
    pub writes: u64,
    /// No write ends while this is set.
    pub is_slow: bool,
    /// With this size a record has no room for further commands.
    pub bytes_max: Option<usize>,
    pub mismatches: Vec<String>,
}

#[derive(Clone, Default)]
pub struct Cluster(Arc<Mutex<State>>);

impl Cluster {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Starts the gateway of a node. Its clock and its seed differ from those of each earlier run.
    pub fn start(&self, home: u64, settings: Lwm2m) -> World {
        let run = self.state().writes;
        let gateway = Gateway::new(Arc::new(settings), Arc::new(Objects::standard()), Seed([run as u8; 16]), Now(0));
        let gateway = gateway.with_store(Box::new(Node { cluster: self.clone(), home, unwritten: 0 }));
        World { gateway, now: Now(1 + run * 1000), message_id: run as u16 * 100, ..World::new(Lwm2m::default()) }
    }
}

struct Node {
    cluster: Cluster,
    home: u64,
    unwritten: usize,
}

impl Store for Node {
    fn home(&self) -> u64 {
        self.home
    }

    fn find(&self, query: Query<'_>) -> Vec<Record> {
        let is_wanted = |record: &&Record| match query {
            Query::Key(key) => record.key == key,
            Query::Prefix(prefix) => record.key.starts_with(prefix),
            Query::Address(address) => record.address == address,
        };
        self.cluster.state().records.values().filter(is_wanted).cloned().collect()
    }

    fn write(&mut self, key: String, record: Option<Record>) {
        let state = &mut *self.cluster.state();
        (state.writes, self.unwritten) = (state.writes + 1, self.unwritten + 1);
        state.records.remove(&key);
        state.records.extend(record.map(|record| (key, Record { written: state.writes, ..record })));
    }

    fn has_room_for_commands(&self, record: &Record) -> bool {
        self.cluster.state().bytes_max.is_none_or(|max| record.body.len() <= max)
    }

    fn poll_written(&mut self) -> bool {
        let has_ended = self.unwritten > 0 && !self.cluster.state().is_slow;
        self.unwritten -= usize::from(has_ended);
        has_ended
    }

    fn is_busy(&self) -> bool {
        self.unwritten >= 3
    }

    fn report_identity_mismatch(&mut self, endpoint: &str, identity: &str) {
        self.cluster.state().mismatches.push(format!("{identity} as {endpoint}"));
    }
}

impl World {
    /// Asks for all stored registrations, as the driver does.
    pub fn restore(&mut self, cluster: &Cluster) {
        self.gateway.restore(cluster.state().records.keys().cloned().collect());
        let [] = self.expect();
    }

    /// Makes the peer a new association with a pre-shared key.
    pub fn shake_hands(&mut self, identity: &str) {
        let association = (self.fx.identities.len() as u32 + 1).try_into().unwrap();
        self.fx.identities.insert(association, identity.into());
        self.peer.association = Some(association);
        self.peer.credential = crate::lwm2m::store::stable_hash(identity.as_bytes()).try_into().ok();
        self.gateway.handle_handshake(&self.peer, self.now, &mut self.fx);
    }

    pub fn names(&self) -> Vec<String> {
        self.gateway.registered_devices(0).map(|(_, channel)| channel.endpoint).collect()
    }
}
