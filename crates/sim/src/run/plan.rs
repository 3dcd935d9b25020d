//! The kind of a run, which its seed decides: hosts, settings and faults.

use std::sync::Arc;
use std::time::Duration;

use broker::replica::Sessions;
use broker::{SessionDurability, Zone};
use config::OverflowPolicy;
use rand::RngExt;
use rand::rngs::StdRng;

use super::history::Audience;
use crate::memory::Memory;
use crate::process::Host;
use crate::replicated::Replication;
use crate::seeds::*;

/// `mqtt.session_alone_after` as shipped, and a long one.
const SHIPPED_ALONE_MS: [u64; 2] = [3_000, 10_000];
/// Milliseconds that all wall clocks are ahead at first, so that they can jump back.
pub(super) const SKEW: u64 = 300_000;
/// Absent sessions in a run with a crowd. Each stands for thousands, so an item takes milliseconds there.
const CROWD: usize = 40;
const CROWD_ITEM_MICROS: u64 = 2_500;
const CROWD_SLICE: u64 = 8;
const CROWD_MEMORY_BYTES: u64 = 100_000;
/// The numbers of hosts in a small run, and in one of full size with racks. Four hosts have guests and moves already.
const FEW_HOSTS: [usize; 8] = [1, 2, 3, 3, 3, 3, 4, 4];
const MANY_HOSTS: [usize; 8] = [4, 5, 5, 6, 6, 6, 7, 9];
/// One of so many seeds has the full size.
const FULL_SIZE_EVERY: u64 = 16;
const RACKS: [&str; 4] = ["a", "b", "c", "d"];

/// The hosts and session groups of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// One group on up to five hosts, which draw their racks.
    Small,
    OneGroup,
    Divided,
    Dividing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Kill,
    PowerCut,
    PowerCutEverywhere,
    Stop,
    Pause,
    StuckDisk,
    SlowDisk,
    SlowDisksEverywhere,
    ClockJump,
    Isolate,
    Split,
    CutLinks,
    BreakLinks,
    SlowNetwork,
    LoseFrames,
    DamageRecord,
    LoseJournal,
    /// The host loses its whole disk, and joins as a new member.
    Replace,
    /// All hosts of a rack lose their power.
    LoseRack,
    /// The node that serves a guest is killed.
    KillUpstream,
    /// The node leaves its cluster, and joins it again.
    Leave,
    /// The node removes another one by `force-leave`, which joins again.
    Remove,
}

/// Further faults of all layouts but [`Layout::Small`].
const CLUSTER_FAULTS: [Fault; 3] = [Fault::LoseRack, Fault::KillUpstream, Fault::Leave];

/// The faults of `memory`, by kind.
const MEMORY_FAULTS: [&[Fault]; 5] = {
    use Fault::*;
    [
        &[BreakLinks, SlowNetwork],
        &[Isolate, Split, CutLinks],
        &[Kill, PowerCut, Stop],
        &[Pause, ClockJump],
        &[Leave, Remove],
    ]
};

const FAULTS: [Fault; 18] = {
    use Fault::*;
    [
        Kill,
        PowerCut,
        PowerCutEverywhere,
        Stop,
        Pause,
        StuckDisk,
        SlowDisk,
        SlowDisksEverywhere,
        ClockJump,
        Isolate,
        Split,
        CutLinks,
        BreakLinks,
        SlowNetwork,
        LoseFrames,
        DamageRecord,
        LoseJournal,
        Replace,
    ]
};

#[derive(Clone, Copy, Debug)]
pub(super) struct QueueLimit {
    pub len: usize,
    pub overflow: OverflowPolicy,
}

#[derive(Debug)]
pub(super) struct Plan {
    pub layout: Layout,
    pub hosts: usize,
    /// The hosts take turns with so many racks. With 0 each host draws its rack.
    pub racks: usize,
    /// The end of each client id, so that the clients are in other groups in each run.
    pub id_suffix: String,
    /// Clients keep their connections so many times as long. A reconnect would hide a connection that is stuck.
    pub steadiness: u32,
    pub replication: Replication,
    /// Otherwise the times are shorter, so that more refusals and merges fit into a run.
    pub has_shipped_times: bool,
    pub quorum_wait: Option<Duration>,
    /// The limit of the one queue that has one.
    pub queue_limit: QueueLimit,
    pub crowd: usize,
    pub memory_max: Option<u64>,
    /// See the ranges of the seeds.
    pub has_bursts: bool,
    pub has_stories: bool,
    pub has_streams: bool,
    pub is_pair: bool,
    pub is_routine: bool,
    /// A lost record or an absence would bring a snapshot, which replaces the damaged messages before anybody reads them.
    pub damages_only_messages: bool,
    pub uses_exclusive: bool,
    pub has_evacuations: bool,
    pub has_dead_host: bool,
    /// The run has more hosts and stories, all the time for its faults, and a long watch at its end.
    pub is_full_size: bool,
    pub roamers: usize,
    /// The run begins with sessions in memory.
    pub switches: bool,
    pub faults: Vec<Fault>,
    /// The run has few kinds of faults, and they are rare but long. The checks can be stricter then.
    pub is_focused: bool,
}

impl Plan {
    pub fn draw(seed: u64, rng: &mut StdRng) -> Plan {
        if seed >= QUORUM {
            return Plan::with_quorum(seed, rng);
        }
        let plan = Plan::with_quorum(QUORUM + seed % FULL_SIZE_EVERY, rng);
        let (has_evacuations, has_dead_host) = ((EVACUATIONS..OPERATIONS).contains(&seed), seed >= OPERATIONS);
        let faults = match rng.random_range(0..10) {
            0..5 if has_evacuations => MEMORY_FAULTS[0].to_vec(),
            _ if has_evacuations || has_dead_host => Vec::new(),
            kind @ 0..5 => MEMORY_FAULTS[kind].to_vec(),
            5 | 6 => Vec::new(),
            _ => MEMORY_FAULTS.into_iter().filter(|_| rng.random_ratio(2, 3)).flatten().copied().collect(),
        };
        Plan {
            hosts: plan.hosts.max(2),
            replication: Replication { durability: SessionDurability::Memory, autoclean: None, ..plan.replication },
            quorum_wait: None,
            queue_limit: QueueLimit { overflow: OverflowPolicy::DropOldest, ..plan.queue_limit },
            has_bursts: rng.random(),
            is_routine: faults.is_empty() && !has_evacuations && !has_dead_host && rng.random(),
            uses_exclusive: (EXCLUSIVE..OPERATIONS).contains(&seed),
            has_evacuations,
            has_dead_host,
            roamers: rng.random_range(4..8),
            faults,
            is_focused: false,
            ..plan
        }
    }

    fn with_quorum(seed: u64, rng: &mut StdRng) -> Plan {
        let (has_sink, seed) = (seed & WITH_SINK != 0, seed & !WITH_SINK);
        let (has_streams, seed) = (seed & WITH_STREAMS != 0, seed & !WITH_STREAMS);
        let layout = match seed & DIVIDING {
            WITH_RACKS => Layout::OneGroup,
            DIVIDED => Layout::Divided,
            DIVIDING => Layout::Dividing,
            _ => Layout::Small,
        };
        let (seed, is_small) = (seed & !DIVIDING, layout == Layout::Small);
        let few_hosts = seed.checked_sub(QUORUM_SMALL).map(|n| 1 + (n % 3) as usize);
        let is_pair = (QUORUM_PAIRS..QUORUM_CROWDS).contains(&seed) || few_hosts == Some(2);
        let has_crowd = (QUORUM_CROWDS..QUORUM_SMALL).contains(&seed);
        let has_stories = (QUORUM_STORIES..QUORUM_ROUTINE).contains(&seed);
        let damages_only_messages = (QUORUM_DAMAGE..QUORUM_BURSTS).contains(&seed);
        let is_routine = (QUORUM_ROUTINE..QUORUM_PAIRS).contains(&seed);
        let is_full_size = seed % FULL_SIZE_EVERY == FULL_SIZE_EVERY - 1;
        let has_shipped_times = is_routine || rng.random_ratio(if is_pair { 1 } else { 3 }, 4);
        let (quorum_wait, alone_after) = match has_shipped_times {
            true => (None, SHIPPED_ALONE_MS[usize::from(seed.is_multiple_of(3))]),
            false => (Some(Duration::from_millis(rng.random_range(1_000..3_000))), rng.random_range(500..2_500)),
        };
        let replication = Replication {
            alone_after: is_pair.then_some(alone_after),
            autoclean: rng.random_ratio(if is_routine { 3 } else { 1 }, 4).then_some(Duration::from_secs(6)),
            // A short outage of the sink fills the buffer in a third of the runs.
            buffer_bytes_max: has_sink.then_some(if seed.is_multiple_of(3) { 4_000 } else { u64::MAX }),
            item_micros: if has_crowd { CROWD_ITEM_MICROS } else { 1 },
            // Short slices interrupt most entries.
            slice: if has_crowd { CROWD_SLICE } else { [Sessions::SLICE, 24][seed as usize % 2] },
            wants_division: layout == Layout::Divided,
            ..Replication::shipped()
        };
        let all = [&FAULTS[..], if is_small { &[] } else { &CLUSTER_FAULTS }].concat();
        let any = all[rng.random_range(0..all.len())];
        let (faults, is_focused) = match rng.random_range(0..12) {
            _ if is_routine => (Vec::new(), true),
            _ if damages_only_messages => (vec![Fault::DamageRecord], false),
            0 => (vec![Fault::Kill, Fault::PowerCut], true),
            1 => (vec![Fault::SlowDisk, Fault::SlowDisksEverywhere], true),
            2 => (vec![Fault::Isolate], true),
            3 => (vec![any], true),
            4..7 if has_crowd => (Vec::new(), true),
            4 if is_pair => (vec![Fault::Isolate], true),
            5 if is_pair => (vec![Fault::Kill], true),
            7 if !is_pair => (vec![Fault::DamageRecord, Fault::Kill], false),
            8 if !is_small => (CLUSTER_FAULTS.to_vec(), rng.random()),
            _ => (all, false),
        };
        let overflow = if rng.random() { OverflowPolicy::DropOldest } else { OverflowPolicy::Refuse };
        let sizes: &[usize] = match is_full_size {
            false => &FEW_HOSTS,
            true if is_small => &MANY_HOSTS[..3],
            true => &MANY_HOSTS,
        };
        Plan {
            layout,
            hosts: few_hosts.or(is_pair.then_some(2)).unwrap_or_else(|| sizes[rng.random_range(0..sizes.len())]),
            racks: if is_small { 0 } else { [0, 2, 3, 3, 3, 4][rng.random_range(0..6)] },
            id_suffix: if is_small { String::new() } else { format!(".{}", rng.random::<u16>()) },
            steadiness: [1, 1, 4, 20][rng.random_range(0..4)],
            replication,
            has_shipped_times,
            quorum_wait,
            queue_limit: QueueLimit { len: rng.random_range(5..30), overflow },
            crowd: if has_crowd { CROWD } else { usize::from(is_routine) * CROWD / 4 },
            memory_max: (has_crowd && rng.random()).then_some(CROWD_MEMORY_BYTES),
            has_bursts: seed >= QUORUM_BURSTS,
            has_stories,
            has_streams,
            is_pair,
            is_routine,
            uses_exclusive: rng.random_ratio(1, 4),
            damages_only_messages,
            has_evacuations: false,
            has_dead_host: false,
            is_full_size,
            roamers: if is_full_size { 5 } else { 3 },
            switches: has_stories && seed % 4 == 3,
            faults,
            is_focused,
        }
    }

    pub fn is_quorum(&self) -> bool {
        self.replication.is_quorum()
    }

    /// Milliseconds of random faults. A second of twelve groups costs several times as much as one of one group.
    pub fn fault_time(&self, longest: u64) -> u64 {
        match self.layout {
            _ if self.is_routine => longest.min(1_000),
            // A journal gives up its records only long after their messages were delivered.
            _ if self.damages_only_messages => 4 * longest,
            Layout::Divided | Layout::Dividing if !self.is_full_size => longest.min(10_000),
            _ => longest,
        }
    }

    pub fn host(&self, n: usize, rng: &mut StdRng) -> Host {
        let zones = [None, Some(Audience::Limited)].map(|audience| self.zone(self.replication.durability, audience));
        let any_rack = [None, Some("a"), Some("a"), Some("b")][rng.random_range(0..4)];
        Host {
            replication: Replication {
                rack: n.checked_rem(self.racks).map(|rack| RACKS[rack]).or(any_rack),
                // Short logs make many checkpoints and snapshots.
                log_bytes: if self.damages_only_messages {
                    20_000
                } else {
                    [2_000, 20_000, 1 << 20][rng.random_range(0..3)]
                },
                move_rate: rng.random_ratio(1, 3).then_some(50_000),
                lends_always: rng.random_ratio(1, 4),
                ..self.replication
            },
            memory: Memory { limit: self.memory_max, ..Memory::default() },
            zones: zones.into_iter().filter(|_| !self.is_quorum()).map(|zone| (zone.name.clone(), zone)).collect(),
            sync_ms: (1, [2, 2, 10, 40][rng.random_range(0..4)]),
            ..Host::new(&format!("n{n}@h"), SKEW + rng.random_range(0..3))
        }
    }

    /// In a run whose memory may be short, all other subscribers have `refuse`. So they must lose nothing.
    pub fn drops_in_shortage(&self, audience: Audience) -> bool {
        match audience {
            Audience::Limited => self.queue_limit.overflow == OverflowPolicy::DropOldest,
            other => matches!(other, Audience::Crowd(_)),
        }
    }

    /// The size of the messages for the limited queue, if that has `auto` and a limit in bytes. Nobody else takes these messages, so it
    /// has to behave as with `refuse`.
    pub fn auto_message_bytes(&self) -> Option<usize> {
        let QueueLimit { len, overflow } = self.queue_limit;
        (overflow == OverflowPolicy::Refuse && len % 2 == 0 && self.crowd == 0 && !self.switches).then_some(4_000)
    }

    /// `audience` is that of a subscriber.
    pub fn zone(&self, session_durability: SessionDurability, audience: Option<Audience>) -> Arc<Zone> {
        let limit = (audience == Some(Audience::Limited)).then_some(self.queue_limit);
        let keeps_all = (self.has_stories || (self.is_routine && self.is_quorum()) || self.memory_max.is_some())
            && !audience.is_some_and(|it| self.drops_in_shortage(it));
        let overflow = if keeps_all { OverflowPolicy::Refuse } else { OverflowPolicy::DropOldest };
        let zone = Zone {
            name: if limit.is_some() { "limited" } else { "external" }.into(),
            session_durability,
            session_quorum_wait: self.quorum_wait,
            max_mqueue_len: limit.map(|limit| limit.len),
            mqueue_overflow: limit.map_or(overflow, |limit| limit.overflow),
            max_inflight: Some(4),
            exclusive_subscription: true,
            ..Zone::default()
        };
        Arc::new(match limit.zip(self.auto_message_bytes()) {
            Some((limit, bytes)) => {
                let max_mqueue_bytes = Some((limit.len * bytes) as u64);
                Zone { max_mqueue_len: None, max_mqueue_bytes, mqueue_overflow: OverflowPolicy::Auto, ..zone }
            }
            None => zone,
        })
    }
}
