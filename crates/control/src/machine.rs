//! The machine of the control thread. It drives `cluster::Machine`, keeps the tables of this node and of its peers, writes the routing
//! table of the shards, and syncs with the peers. It knows clients only by their ids.
//!
//! A turn of the driver gives it the inputs that have arrived, and then calls [`Control::expire`] and [`Control::finish_turn`].

mod admission;
mod data_lanes;
mod driver;
mod exclusive;
mod handoff_queue;
mod handoff_statuses;
mod holders;
mod notes;
mod own_entries;
mod peer_tables;
mod peers;
mod receipts;
mod replica_view;
mod returns;
mod sync;
mod sys_filters;
mod tables;

use std::hash::BuildHasher;
use std::time::Duration;

use broker::collections::shrink::Shrink;
use cluster::{Effects, Event, Machine, NodeId, Now, Setup, StartError, WipeReason};
use foldhash::fast::FixedState;

use crate::replica::ClusterView;
use admission::Admission;
pub use driver::{Driver, Effect, HandoffStatus, RouteVersions};
pub use handoff_statuses::{CatchUpProgress, PeerHandoffStatus};
pub use peer_tables::RouteOwner;
use tables::Tables;

/// Interval of the periodic work.
const PERIOD_MS: u64 = 500;
/// Maximum time between two turns. The system clock may be adjusted, so it is read again at least this often.
const SLEEP_MAX_MS: u64 = 1_000;

/// The state of the control thread, with its driver.
pub struct Control<D> {
    pub node: Machine,
    fx: Tables<D>,
    admission: Admission,
    /// The view that the replica has. `None` while the node joins or leaves a cluster.
    replica_view: Option<ClusterView>,
    /// Time of the latest periodic work.
    periodic_at: u64,
}

/// The news of a turn, for log lines and alarms.
pub struct Turn {
    pub events: Vec<Event>,
    pub is_periodic: bool,
    pub members_may_differ: bool,
}

impl<D: Driver> Control<D> {
    /// Starts the machine of a node with so many shards.
    ///
    /// # Errors
    /// The stored state of the cluster does not fit this node.
    pub fn new(setup: Setup, shards: usize, driver: D) -> Result<Self, StartError> {
        let (now, discovers) = (driver.now(), setup.discovers);
        let mut fx = Tables::new(driver, shards, FixedState::default().hash_one(setup.seed));
        let node = Machine::new(setup, now, &mut fx)?;
        let admission = Admission::new(discovers);
        let mut control = Control { node, fx, admission, replica_view: None, periodic_at: 0 };
        control.update_admission();
        control.update_replica_view(true);
        control.update_need_of_receipts();
        Ok(control)
    }

    pub fn driver(&self) -> &D {
        &self.fx.driver
    }

    pub fn driver_mut(&mut self) -> &mut D {
        &mut self.fx.driver
    }

    /// Gives an input to the cluster machine.
    pub fn input<T>(&mut self, input: impl FnOnce(&mut Machine, Now, &mut dyn Effects) -> T) -> T {
        input(&mut self.node, self.fx.driver.now(), &mut self.fx)
    }

    /// Sends a request to a peer. `reply` gets the answer, or the cause of its absence.
    pub fn request(&mut self, peer: NodeId, kind: u16, body: &[u8], limit: Duration, reply: tables::Reply) {
        match self.node.request(peer, kind, body, limit, self.fx.driver.now()) {
            Ok(request) => drop(self.fx.requests.insert(request, reply)),
            Err(cause) => reply(Err(cause)),
        }
    }

    /// Returns the time of the next turn if no input arrives.
    pub fn wake_at(&mut self) -> u64 {
        let now = self.fx.driver.now().at;
        // A shard does not report that it sees the latest routes, so the machine polls.
        let latest = now + if self.fx.is_waiting_for_shards() { 1 } else { SLEEP_MAX_MS };
        [self.node.wake_at(), self.fx.holders.wake_at().map(|at| at.0), self.fx.receipts.wake_at(now)]
            .into_iter()
            .flatten()
            .fold(latest, u64::min)
    }

    /// Runs the timers, sends what the inputs have queued, and applies the changes of the members.
    pub fn expire(&mut self) -> Turn {
        let now = self.fx.driver.now();
        let is_periodic = now.at >= self.periodic_at + PERIOD_MS;
        if is_periodic {
            self.periodic_at = now.at;
            self.ask_for_missing_lanes();
        }
        self.advance_receipts(now);
        if self.has_queued_handoffs() {
            // Send pending table changes first: a client id claim must precede the handoff messages about that client id.
            self.node.expire(now, &mut self.fx);
            self.fx.handoffs.send(&mut self.node);
        }
        if self.node.wake_at().is_some_and(|at| at <= now.at) {
            self.node.expire(now, &mut self.fx);
        }
        self.flush_client_moves(now);
        let events = std::mem::take(&mut self.fx.deferred.events);
        events.iter().for_each(|event| self.fx.handle_event(event));
        let is_replaced = self.node.replaced_member().is_some();
        let members_may_differ = is_periodic || !events.is_empty() || self.admission.waits_for_join != is_replaced;
        Turn { events, is_periodic, members_may_differ }
    }

    /// Publishes the routes, and answers shards and peers. Returns a reason if the driver has to start [`crate::wipe::run`].
    #[must_use]
    pub fn finish_turn(&mut self, turn: &Turn) -> Option<WipeReason> {
        self.update_replica_view(turn.members_may_differ);
        if turn.members_may_differ {
            self.update_need_of_receipts();
        }
        self.update_admission();
        let wipe = self.fx.deferred.wipe.take().inspect(|why| self.log_wipe(why));
        self.start_requested_syncs();
        self.finish_syncs();
        self.advance_returns();
        self.finish_exclusive_rounds(self.fx.driver.now());
        self.fx.publish_routes();
        self.answer_peer_syncs();
        for request in std::mem::take(&mut self.fx.deferred.handoff_status_requests) {
            self.node.respond(request, Ok(&self.fx.driver.handoff_status().encode()));
        }
        wipe
    }

    /// True if handoff messages wait for capacity on a link.
    pub fn has_queued_handoffs(&self) -> bool {
        !self.fx.handoffs.is_empty()
    }

    /// Frees the spare memory that was allocated during a load peak.
    pub fn shrink(&mut self) {
        self.node.shrink();
        self.fx.route_waits.shrink();
        self.fx.peers.shrink();
    }
}
