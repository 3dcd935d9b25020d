//! The node's replicas of the Raft-replicated sessions (decisions/replication.md#one-raft-log, decisions/replication.md#twelve-session-groups), with
//! their journals. Shard 0 drives the replicas (`shard/worker/replicating.rs`), and moves them to other threads for long processing steps and under load.

pub mod backup;
mod imports;
mod journal;
mod pool;
mod route_count;
mod status;
mod thread;

use std::sync::Arc;
use std::time::Instant;

use broker::replica::{Recoveries, ReplicasOutput, SessionGroup};
use cluster::NodeId;
use config::Settings;
use consensus::{Bytes, Capacity, Now, Uptime};
pub(crate) use control::replica::{ClusterView, ReplicaMessage};
use control::replica::{JournalState, ReplicaDriver, ReplicaSettings, Resources};
pub use control::replica::{Routes, disk_capacity, is_replication_enabled};
use discovery::DiscoveryHandle;

pub use journal::{Journal, OpenedSubgroups, back_up, restore_ballast};
use pool::TurnPool;
pub(crate) use route_count::RouteCount;
use status::ReplicaAlarmState;
pub use thread::{ReplicaThread, ReplicaTurn};

use crate::pressure::MemoryGauge;

/// The replicas with their journals and alarms. They move between threads together.
pub struct ReplicaHost {
    pub driver: ReplicaDriver,
    pub journal: Journal,
    discovery: Arc<DiscoveryHandle>,
    alarms: ReplicaAlarmState,
}

impl ReplicaHost {
    pub fn new(journal: Journal, recovery: Recoveries, all: &Settings, discovery: Arc<DiscoveryHandle>) -> ReplicaHost {
        let driver = ReplicaDriver::new(ReplicaSettings::new(all), recovery);
        ReplicaHost { driver, journal, discovery, alarms: ReplicaAlarmState::default() }
    }

    /// The driver, with the measurements that its inputs need.
    pub(crate) fn with_resources<'a>(&'a mut self, memory: &'a MemoryGauge) -> (&'a mut ReplicaDriver, Gauges<'a>) {
        (&mut self.driver, Gauges { journal: &self.journal, discovery: &self.discovery, memory })
    }

    /// Calls [`ReplicaDriver::run_turn`], and measures its time.
    pub fn run_turn(&mut self, frames: Vec<(NodeId, Bytes)>, now: Now, pool: Option<&mut TurnPool>) -> ReplicasOutput {
        let began = self.driver.replicas().is_some_and(|replicas| replicas.is_divided()).then(Instant::now);
        let output = self.driver.run_turn(frames, now, pool.map(|pool| |turns| pool.run(turns)));
        if let Some(began) = began {
            self.driver.record_turn_time(began.elapsed(), now);
        }
        output
    }
}

pub(crate) struct Gauges<'a> {
    journal: &'a Journal,
    discovery: &'a DiscoveryHandle,
    memory: &'a MemoryGauge,
}

impl Resources for Gauges<'_> {
    fn capacity(&self) -> Capacity {
        let disk = self.journal.state();
        self.memory.budget().capacity(Capacity { is_writable: disk.error.is_none(), ..disk.capacity })
    }

    fn journals(&self) -> [JournalState; SessionGroup::SUBGROUPS + 1] {
        self.journal.journal_states()
    }

    fn may_found(&self) -> bool {
        self.discovery.may_found_cluster()
    }

    fn seed_and_uptime(&mut self) -> (u64, Uptime) {
        (u64::from_ne_bytes(platform::random::bytes()), crate::downtime::host_uptime())
    }
}
