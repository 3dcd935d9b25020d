//! The settings of a node in a story.

use std::sync::Arc;
use std::time::Duration;

use ::config::{SessionDurability, Zone};
use broker::access::rules::Rules;
use broker::replica::SessionGroup;
use broker::settings::Settings;
use sim::process::Host;
use sim::replicated::Replication;

#[derive(Clone)]
pub struct Config {
    /// The zone of all clients that name no other one.
    pub zone: Zone,
    pub settings: Settings,
    /// The ACL; `None` allows everything.
    pub rules: Option<Rules>,
    /// `node.shards`. It is the same for all nodes, and does not change.
    pub shards: usize,
    /// `mqtt.session_replicas`.
    pub voters: usize,
    /// `mqtt.session_groups`. The variable `SESSION_GROUPS` sets it.
    pub session_groups: usize,
    /// `node.rack`.
    pub rack: Option<&'static str>,
    /// `node.role`.
    pub is_replicant: bool,
    /// `mqtt.session_alone_after`.
    pub alone_after_ms: Option<u64>,
    /// `cluster.autoclean`.
    pub autoclean_ms: Option<u64>,
    /// `mqtt.session_move_rate`.
    pub move_rate: Option<u64>,
    /// `node.stop_will_delay`.
    pub stop_will_delay_secs: u64,
    /// See [`consensus::Setup::log_bytes`]. A small value brings checkpoints and snapshots after few messages.
    pub log_bytes: u64,
    /// See [`consensus::Setup::slice`]. A slice takes a millisecond here.
    pub slice: u64,
    pub machine_version: u8,
    /// Decides elections and random strategies. The variable `SEED` sets it, and a story has to hold for any value.
    pub seed: u64,
}

impl Config {
    /// The values of `release/etc/emqx.conf`, with two shards and delayed messages.
    pub fn shipped() -> Config {
        let zone = Zone {
            name: "external".into(),
            session_durability: SessionDurability::Quorum,
            enable_ban: true,
            ignore_loop_deliver: false,
            max_inflight: Some(32),
            max_awaiting_rel: Some(100),
            max_mqueue_len: None,
            max_mqueue_bytes: Some(1 << 30),
            ..Zone::default()
        };
        let Replication { voters, alone_after, move_rate, log_bytes, slice, machine_version, .. } =
            Replication::shipped();
        Config {
            zone,
            settings: Settings { delayed: true, ..Settings::default() },
            rules: None,
            shards: 2,
            voters,
            session_groups: std::env::var("SESSION_GROUPS").map_or(1, |count| count.parse().expect("1 or 12")),
            rack: None,
            is_replicant: false,
            alone_after_ms: alone_after,
            autoclean_ms: None,
            move_rate,
            stop_will_delay_secs: 10,
            log_bytes,
            slice,
            machine_version,
            seed: std::env::var("SEED").map_or(0, |seed| seed.parse::<u64>().expect("a number") << 20),
        }
    }

    /// Keeps sessions as EMQ X 4.4 does.
    pub fn in_memory(&mut self) {
        self.zone.session_durability = SessionDurability::Memory;
        (self.zone.max_mqueue_len, self.zone.max_mqueue_bytes, self.alone_after_ms) = (Some(1_000), None, None);
    }

    /// Keeps one session group in any case, for a story about the undivided group.
    pub fn undivided(&mut self) {
        self.session_groups = 1;
    }

    /// Has twelve session groups in any case.
    pub fn divided(&mut self) {
        self.session_groups = SessionGroup::SUBGROUPS;
    }

    /// Removes a member that has been absent for 3 s.
    pub fn cleaning(&mut self) {
        self.autoclean_ms = Some(3_000);
    }

    pub fn is_divided(&self) -> bool {
        self.session_groups > 1
    }

    pub(super) fn is_quorum(&self) -> bool {
        self.zone.session_durability == SessionDurability::Quorum
    }

    /// Makes these the settings of a host.
    pub(super) fn install(&self, host: &mut Host, number: usize) {
        let Config { voters, log_bytes, move_rate, slice, machine_version, rack, .. } = *self;
        host.replication = Replication {
            durability: self.zone.session_durability,
            alone_after: self.alone_after_ms,
            autoclean: self.autoclean_ms.map(Duration::from_millis),
            lends_always: number % 2 == 1,
            wants_division: self.is_divided(),
            voters,
            log_bytes,
            move_rate,
            slice,
            machine_version,
            rack,
            is_replicant: self.is_replicant,
            ..Replication::shipped()
        };
        host.zones = [String::new(), self.zone.name.clone()].map(|name| (name, Arc::new(self.zone.clone()))).into();
        host.settings =
            Some(Settings { replicates: self.is_quorum(), zones: host.zones.clone(), ..self.settings.clone() });
        host.acl.clone_from(&self.rules);
        host.stop.will_delay = Duration::from_secs(self.stop_will_delay_secs);
    }
}
