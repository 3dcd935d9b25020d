//! The settings of a node's replicas.

use broker::replica::Sessions;
use config::{SessionDurability, Settings, Zones};
use consensus::Rack;

/// The settings from which each [`consensus::Setup`] of a process is made. That type explains the fields of the same names.
pub struct ReplicaSettings {
    pub is_wanted: bool,
    pub wants_division: bool,
    /// True if node discovery has to rule out an unreachable cluster before this node creates a Raft log.
    pub awaits_discovery: bool,
    pub voters: usize,
    pub rack: Option<Rack>,
    pub is_replicant: bool,
    pub alone_after: Option<u64>,
    pub move_rate: Option<u64>,
    pub log_bytes: u64,
    pub slice: u64,
    pub machine_version: u8,
    pub zones: Zones,
}

impl ReplicaSettings {
    /// Bytes of Raft log entries after which the program writes a checkpoint.
    pub const LOG_BYTES: u64 = 32 << 20;

    pub fn new(all: &Settings) -> ReplicaSettings {
        let is_wanted = is_replication_enabled(all);
        ReplicaSettings {
            is_wanted,
            wants_division: all.broker.session_groups > 1,
            awaits_discovery: is_wanted && all.cluster.discovery.is_automatic(),
            voters: all.broker.session_replicas,
            rack: all.node.rack.as_deref().filter(|name| !name.is_empty()).map(Rack::from_name),
            is_replicant: all.node.is_replicant,
            alone_after: all.broker.session_alone_after.map(|time| time.as_millis() as u64),
            move_rate: all.broker.session_move_rate,
            log_bytes: Self::LOG_BYTES,
            slice: Sessions::SLICE,
            machine_version: Sessions::MACHINE_VERSION,
            zones: all.zones.clone(),
        }
    }
}

/// True if some zone replicates its sessions.
pub fn is_replication_enabled(settings: &Settings) -> bool {
    settings.zones.values().any(|zone| zone.session_durability == SessionDurability::Quorum)
}
