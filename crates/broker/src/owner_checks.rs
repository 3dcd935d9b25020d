//! Logins that wait to learn the owner of their client id. `shard/ownership.rs` has their steps.

use std::collections::BTreeMap;

use cluster::Stamp;
use mqtt::Now;

use crate::client::ConnId;
use crate::ownership::Admission;
use crate::pending_conn::WaitingConn;
use crate::routes::Destination;

/// The connections that wait to learn the owner of their client id. They are not in the directory, so they hold up nobody.
#[derive(Default)]
pub(crate) struct OwnerChecks {
    /// By serial number, which is also the order of their deadlines.
    pub(crate) waiting: BTreeMap<u64, OwnerCheck>,
    serials: BTreeMap<ConnId, u64>,
    /// See [`crate::Shard::take_checked_logins`].
    pub(crate) passed: Vec<String>,
}

pub(crate) struct OwnerCheck {
    pub(crate) waiting: WaitingConn,
    pub(crate) give_up_at: Now,
    /// The outcome so far.
    pub(crate) admission: Admission,
    /// The claim whose node was asked last.
    pub(crate) asked_claim: Option<(Destination, Stamp)>,
    pub(crate) has_asked_replica: bool,
    /// `None` until the first query has left.
    pub(crate) awaited: Option<Source>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Peer(Destination),
    Replica,
}

impl OwnerChecks {
    #[inline]
    pub(crate) fn wake_at(&self) -> Option<Now> {
        self.waiting.first_key_value().map(|(_, check)| check.give_up_at)
    }

    pub(crate) fn has(&self, serial: u64) -> bool {
        self.waiting.contains_key(&serial)
    }

    pub(crate) fn insert(&mut self, serial: u64, check: OwnerCheck) {
        self.serials.insert(check.waiting.pending.conn, serial);
        self.waiting.insert(serial, check);
    }

    /// The connection has ended.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        if let Some(serial) = self.serials.remove(&conn) {
            self.waiting.remove(&serial);
        }
    }

    pub(crate) fn take(&mut self, serial: u64) -> Option<OwnerCheck> {
        self.waiting.remove(&serial).inspect(|check| _ = self.serials.remove(&check.waiting.pending.conn))
    }

    pub(crate) fn select(&self, is_wanted: impl Fn(&OwnerCheck) -> bool) -> Vec<u64> {
        self.waiting.iter().filter(|(_, check)| is_wanted(check)).map(|(serial, _)| *serial).collect()
    }
}
