//! The troubles of a run and their times. They are the possible causes of a refusal, and the limits of some promises.

use broker::replica::DivisionStage;

use crate::network::Conditions;
use crate::world::World;

/// Milliseconds for which a trouble may still have effects: a request waits for 5 s, and the will of a lost node for 7 s.
const AFTERMATH_MS: u64 = 10_000;
/// A sync of this time or more makes a disk slow. The manual allows up to 2 s.
pub(super) const SLOW_SYNC_MS: u64 = 100;
const STUCK_MS: u64 = 2_000;
/// The manual allows refusals on a node whose division takes seconds.
const LONG_DIVISION_MS: u64 = 3_000;
/// Only the queues of a crowd keep a replica busy for this time.
const STALL_MS: u64 = 100;

/// The last time at which a trouble was seen.
#[derive(Clone, Copy, Default)]
pub(super) struct Seen(Option<u64>);

impl Seen {
    pub fn note(&mut self, now: u64) {
        self.0 = self.0.max(Some(now));
    }

    pub fn since(self, time: u64) -> bool {
        self.0.is_some_and(|at| at >= time)
    }

    pub fn is_recent(self, now: u64) -> bool {
        self.since(now.saturating_sub(AFTERMATH_MS))
    }
}

#[derive(Default)]
pub(super) struct Troubles {
    /// A host is down, paused, stopping or changing its cluster, or its disk hangs or holds up its division.
    /// That lasts until the group is whole again.
    pub hosts: Vec<Seen>,
    is_impaired: Vec<bool>,
    dividing_since: Vec<Option<u64>>,
    /// The network is cut, slow or lossy. That too lasts until the group is whole again.
    pub network: Seen,
    is_network_impaired: bool,
    pub slow_disk: Seen,
    /// Other programs fill a disk or a memory.
    pub shortage: Seen,
    /// The queues of absent sessions fill the memory of a node.
    pub backlog: Seen,
    had_backlog: bool,
    /// A node applies a broadcast.
    pub broadcast: Seen,
    pub full_buffer: Seen,
    pub clock_jump: Seen,
    /// A node keeps its sessions in memory.
    pub memory_mode: Seen,
    /// A node takes a step of the division.
    pub division: Seen,
}

impl Troubles {
    pub fn new(hosts: usize) -> Troubles {
        let (is_impaired, dividing_since) = (vec![false; hosts], vec![None; hosts]);
        Troubles { hosts: vec![Seen::default(); hosts], is_impaired, dividing_since, ..Troubles::default() }
    }

    pub fn impair(&mut self, host: usize, now: u64) {
        self.is_impaired[host] = true;
        self.hosts[host].note(now);
    }

    pub fn impair_network(&mut self, now: u64) {
        self.is_network_impaired = true;
        self.network.note(now);
    }

    pub fn update(&mut self, world: &World, is_whole: bool) {
        let now = world.now;
        let is_bad = !world.network.cuts.is_empty()
            || world.network.conditions != Conditions::GOOD
            || world.hosts.iter().any(|host| host.frame_loss > 0.0);
        self.is_network_impaired = is_bad || (self.is_network_impaired && !is_whole);
        if self.is_network_impaired {
            self.network.note(now);
        }
        // Once the whole has ended on some node, the others wait only for their own disks.
        let has_ended =
            world.hosts.iter().filter_map(|host| host.replicated()).any(|own| own.stage >= DivisionStage::Writing);
        for (n, host) in world.hosts.iter().enumerate() {
            let own = host.replicated();
            let is_dividing =
                own.is_some_and(|own| matches!(own.stage, DivisionStage::Closing | DivisionStage::Writing));
            self.dividing_since[n] = is_dividing.then(|| self.dividing_since[n].unwrap_or(now));
            let is_held_up = host.sync_ms.1 >= SLOW_SYNC_MS
                && has_ended
                && self.dividing_since[n].is_some_and(|since| now >= since + LONG_DIVISION_MS);
            let is_bad = !world.admits_clients(n)
                || host.paused_until > now
                || host.disk.journals.busy_until > now + STUCK_MS
                || is_held_up;
            self.is_impaired[n] = is_bad || (self.is_impaired[n] && !is_whole);
            let is_short = host.process.as_ref().is_some_and(|it| it.memory.budget().limits_queues());
            self.had_backlog |= host.process.as_ref().is_some_and(|it| it.memory.was_short());
            let is_in_memory =
                host.replication.iter().chain(own.map(|own| &own.settings)).any(|settings| !settings.is_quorum());
            let seen = [
                (self.is_impaired[n], &mut self.hosts[n]),
                (host.sync_ms.1 >= SLOW_SYNC_MS, &mut self.slow_disk),
                (own.is_some_and(|own| own.turn_ends_at >= now + STALL_MS), &mut self.broadcast),
                (is_short, &mut self.backlog),
                (is_in_memory, &mut self.memory_mode),
            ];
            seen.into_iter().filter(|(is, _)| *is).for_each(|(_, seen)| seen.note(now));
        }
    }

    pub fn has_impairment(&self) -> bool {
        self.is_network_impaired || self.is_impaired.contains(&true)
    }

    /// The number of hosts that have been impaired since that time.
    pub fn hosts_since(&self, time: u64) -> usize {
        self.hosts.iter().filter(|seen| seen.since(time)).count()
    }

    pub fn was_short(&self) -> bool {
        self.shortage.since(0) || self.had_backlog
    }

    /// True if a node may have lacked a quorum, or the space for a request, since that time.
    pub fn any_since(&self, time: u64) -> bool {
        let others = [
            self.network,
            self.slow_disk,
            self.shortage,
            self.backlog,
            self.broadcast,
            self.memory_mode,
            self.division,
        ];
        self.hosts.iter().chain(&others).any(|seen| seen.since(time))
    }
}
