//! Connections that wait to learn which user owns the session of their client id. `ownership.rs` has the steps.

use std::collections::BTreeMap;

use cluster::Stamp;
use model::ownership::{OwnedSubscriptions, TakeoverDecision};
use model::{ConnId, Destination, LoginCondition};
use mqtt::Now;

use crate::clients::pending_conn::WaitingConn;

/// The connections that wait to learn the owner of their client id. They are not in the directory, so they block no other
/// client.
#[derive(Default)]
pub(crate) struct OwnerChecks {
    /// The open checks by serial number, which is also the order of their deadlines.
    pub(crate) waiting: BTreeMap<u64, OwnerCheck>,
    serials: BTreeMap<ConnId, u64>,
    /// See [`crate::Shard::take_checked_logins`].
    pub(crate) passed: Vec<String>,
}

pub(crate) struct OwnerCheck {
    pub(crate) waiting: WaitingConn,
    pub(crate) give_up_at: Now,
    /// Whether the client may take over the session, according to the answers received so far.
    pub(crate) admission: TakeoverDecision,
    /// The claims of the peers that were asked.
    pub(crate) asked_claims: Vec<(Destination, Stamp)>,
    pub(crate) has_asked_replica: bool,
    /// True if the replica has reported a session.
    pub(crate) is_in_replica: bool,
    /// See [`model::ownership::Claimant::is_admitted_by_proof`].
    pub(crate) is_admitted_by_proof: bool,
    pub(crate) condition: LoginCondition,
    /// The subscriptions that peers and the replica have reported.
    pub(crate) subscriptions: Vec<OwnedSubscriptions>,
    /// The peer or replica whose answer is awaited; `None` until the first query is sent.
    pub(crate) awaited: Option<OwnerQueryTarget>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnerQueryTarget {
    Peer(Destination),
    Replica,
    /// The ACL back ends, which are asked last: see `resumed_rights.rs`.
    BackEnds,
}

impl OwnerChecks {
    #[inline]
    pub(crate) fn wake_at(&self) -> Option<Now> {
        self.waiting.first_key_value().map(|(_, check)| check.give_up_at)
    }

    pub(crate) fn add_subscriptions(&mut self, serial: u64, mut encoded: &[u8]) {
        if let Some(check) = self.waiting.get_mut(&serial) {
            check.subscriptions.extend(consensus::codec::take::<OwnedSubscriptions>(&mut encoded));
        }
    }

    pub(crate) fn insert(&mut self, serial: u64, check: OwnerCheck) {
        self.serials.insert(check.waiting.pending.conn, serial);
        self.waiting.insert(serial, check);
        debug_assert!(self.serials.len() == self.waiting.len(), "a connection has one check at a time");
    }

    /// Removes the check of a connection that has ended.
    pub(crate) fn remove_conn(&mut self, conn: ConnId) {
        if let Some(serial) = self.serials.remove(&conn) {
            self.waiting.remove(&serial);
        }
    }

    pub(crate) fn take(&mut self, serial: u64) -> Option<OwnerCheck> {
        self.waiting.remove(&serial).inspect(|check| _ = self.serials.remove(&check.waiting.pending.conn))
    }

    pub(crate) fn matching_serials(&self, is_wanted: impl Fn(&OwnerCheck) -> bool) -> Vec<u64> {
        self.waiting.iter().filter(|(_, check)| is_wanted(check)).map(|(serial, _)| *serial).collect()
    }
}
