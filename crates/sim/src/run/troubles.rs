//! The troubles of a run and their times. They decide whether an allowed violation applies.

use broker::Pressure;
use broker::replica::{DivisionStage, SessionGroup, SessionGroups};
use cluster::ClusterId;
use consensus::{NodeKey, RESEND_MS, Role};

use super::periods::{Periods, WATCH_MS};
use crate::network::Conditions;
use crate::process::Host;
use crate::world::World;

/// A sync of this time or more makes a disk slow. The manual allows up to 2 s.
pub(super) const SLOW_SYNC_MS: u64 = 100;
/// "A node that stalls for a second disconnects no client." The others cannot tell a longer pause from a split.
pub(super) const STALL_MS: u64 = 1_000;
const LONG_DIVISION_MS: u64 = 3_000;
/// Milliseconds by which the wall clocks differ without a fault.
pub(super) const SKEW_MS: u64 = 3;

#[derive(Clone, Default)]
pub(super) struct HostTroubles {
    /// The node has lost its memory: by a crash, or with its data.
    pub lost: Periods,
    /// The node has lost its data, or has changed its cluster.
    pub wiped: Periods,
    /// The node stops or leaves.
    pub departing: Periods,
    pub leaving: Periods,
    /// The node admits no clients.
    pub down: Periods,
    /// The pause of the process is longer than a stall until then.
    pub frozen_until: u64,
    /// The process pauses, for however short a time.
    pub paused: Periods,
    /// By other host: the network is cut between the two, or one of them is frozen.
    pub apart: Vec<Periods>,
    /// By session group: the node does not reach a majority of the voters and their leader, or has no copy.
    pub no_quorum: [Periods; SessionGroup::SUBGROUPS + 1],
    /// The node is the only voter of some group.
    pub only_voter: Periods,
    /// The node cannot commit: it is frozen, knows no running leader of some group, or has not caught up since its start.
    pub no_leader: Periods,
    pub slow_division: Periods,
    /// The history of the other node has replaced its own.
    pub merges: Periods,
    /// An operator has removed the node, which may not have heard of that yet.
    pub is_removed: bool,
    /// Each offset that the wall clock has had, with the time of its end.
    pub former_skews: Vec<(u64, u64)>,
    /// The time by which a run has seen the end of the last slow sync. That may be long after the disk was mended.
    slow_disk_until: Option<u64>,
    dividing_since: Option<u64>,
    cluster: Option<ClusterId>,
}

impl HostTroubles {
    pub fn note_wipe(&mut self, now: u64) {
        self.lost.note(now);
        self.wiped.note(now);
    }

    pub fn is_apart(&self, from: u64, to: u64) -> bool {
        self.apart.iter().any(|periods| periods.affects(from, to))
    }
}

#[derive(Default)]
pub(super) struct Troubles {
    pub hosts: Vec<HostTroubles>,
    /// The cluster has not been whole since the last trouble of a host or of the network.
    pub is_impaired: bool,
    /// Requests may take long: the cluster is impaired, a disk is slow, or the nodes divide their log or apply a broadcast.
    pub slow: Periods,
    /// The same, but not for a node that is only down.
    pub slow_commits: Periods,
    /// Frames between the replicas get lost.
    pub frame_loss: Periods,
    /// Messages between nodes may take long: the network is cut, slow or lossy, or a process pauses.
    pub delay: Periods,
    /// Any two hosts are apart.
    pub split: Periods,
    /// A node is short of memory or disk, or has run out of one.
    pub shortage: Periods,
    pub no_room: Periods,
    /// Also if half of a memory is in use. Broadcasts in flight may have the other half.
    pub half_full: Periods,
    pub full_buffer: Periods,
    pub clocks_differ: Periods,
    /// An operator has removed a running node.
    pub removal: Periods,
}

impl Troubles {
    pub fn new(hosts: usize) -> Troubles {
        let host = HostTroubles { apart: vec![Periods::default(); hosts], ..HostTroubles::default() };
        Troubles { hosts: vec![host; hosts], ..Troubles::default() }
    }

    /// The largest difference between the offsets that the wall clocks of these hosts have had since that time.
    pub fn clock_spread(&self, world: &World, hosts: impl Iterator<Item = usize> + Clone, since: u64) -> u64 {
        let skews = hosts.flat_map(|n| {
            let former = self.hosts[n].former_skews.iter().filter(|(_, until)| *until >= since);
            former.map(|(skew, _)| *skew).chain([world.hosts[n].skew])
        });
        skews.clone().max().unwrap_or(0) - skews.min().unwrap_or(0)
    }

    pub fn update(&mut self, world: &World) {
        let now = world.now;
        let is_delayed = !world.network.cuts.is_empty()
            || world.network.conditions != Conditions::GOOD
            || world.hosts.iter().any(|host| host.paused_until > now);
        self.delay.note_if(is_delayed, now);
        self.is_impaired |= is_delayed;
        (0..world.hosts.len()).for_each(|n| self.update_host(world, n));
        self.slow.note_if(self.is_impaired, now);
        // A slow disk alone can cost the leader.
        if self.slow.since(now) {
            let groups: SessionGroups =
                world.hosts.iter().flat_map(|host| host.disk.journals.groups().iter()).collect();
            groups.iter().for_each(|group| self.update_quorums(world, group));
        }
    }

    /// The time of the last wipe of a host, even if no update has seen it yet.
    pub fn wiped_at(&self, world: &World, n: usize) -> Option<u64> {
        let cluster = world.hosts[n].process.as_ref().map(|process| process.identity().cluster);
        let is_unseen = cluster.zip(self.hosts[n].cluster).is_some_and(|(present, former)| present != former);
        if is_unseen { Some(world.now) } else { self.hosts[n].wiped.ends().last() }
    }

    fn are_apart(&self, world: &World, a: usize, b: usize) -> bool {
        a != b && (world.network.is_cut(a, b) || [a, b].iter().any(|n| self.hosts[*n].frozen_until > world.now))
    }

    fn update_host(&mut self, world: &World, n: usize) {
        let (host, now) = (&world.hosts[n], world.now);
        for other in 0..world.hosts.len() {
            if self.are_apart(world, n, other) {
                self.hosts[n].apart[other].note(now);
                self.split.note(now);
            }
        }
        let (own, known) = (host.replicated(), &mut self.hosts[n]);
        let is_departing = world.is_departing(n);
        known.departing.note_if(is_departing, now);
        known.down.note_if(!world.admits_clients(n), now);
        known.no_leader.note_if(known.frozen_until > now, now);
        known.paused.note_if(host.paused_until > now, now);
        if let Some(cluster) = host.process.as_ref().map(|process| process.identity().cluster)
            && known.cluster.replace(cluster).is_some_and(|former| former != cluster)
        {
            known.note_wipe(now);
            known.is_removed = false;
            self.is_impaired = true;
        }
        self.is_impaired |= is_departing || !world.admits_clients(n) || host.frame_loss > 0.0;
        let stage = |host: &Host| host.replicas().map(|replicas| replicas.division_stage());
        let divides = |host: &Host| matches!(stage(host), Some(DivisionStage::Closing | DivisionStage::Writing));
        // A node that lags hears of the division later than it has begun.
        let is_behind = stage(host).is_some_and(|own| own < DivisionStage::Opening)
            && world.hosts.iter().any(|other| stage(other) >= Some(DivisionStage::Closing));
        let since = known.dividing_since.or_else(|| world.hosts.iter().any(divides).then_some(now));
        known.dividing_since = since.filter(|_| is_behind);
        known.slow_division.note_if(known.dividing_since.is_some_and(|since| now >= since + LONG_DIVISION_MS), now);
        let busy_until = host.disk.journals.busy_until;
        if host.sync_ms.1 >= SLOW_SYNC_MS || busy_until > now + SLOW_SYNC_MS {
            known.slow_disk_until = Some(busy_until.max(now) + WATCH_MS);
        }
        let is_slow = known.slow_disk_until.is_some_and(|until| now < until);
        let is_slow = is_slow || divides(host) || own.is_some_and(|own| own.turn_ends_at > now + 1);
        self.slow.note_if(is_slow, now);
        self.frame_loss.note_if(host.frame_loss > 0.0 || !world.network.cuts.is_empty(), now);
        let awaits_resend = self.frame_loss.ends().last().is_some_and(|end| now <= end + RESEND_MS);
        self.slow_commits.note_if(is_slow || awaits_resend || self.delay.since(now), now);
        self.clocks_differ.note_if(host.skew.abs_diff(world.hosts[0].skew) > SKEW_MS, now);
        let budget = host.process.as_ref().map(|it| it.memory.budget()).unwrap_or_default();
        let disk = host.disk_space.size.map(|_| host.disk.journals.capacity(host.disk_space));
        let has_less_than = |reserves: u64| disk.is_some_and(|disk| disk.disk_free < reserves * disk.disk_reserve);
        let is_full = host.backlog_limit.is_some() || has_less_than(1) || budget.pressure() >= Pressure::Admission;
        // A shortage may be over before the next look.
        let was_short = host.process.as_ref().is_some_and(|it| it.memory.was_short.take());
        self.shortage.note_if(is_full || was_short || has_less_than(3), now);
        self.no_room.note_if(is_full, now);
        let is_half_full =
            host.memory.limit.zip(host.process.as_ref()).is_some_and(|(limit, it)| 2 * it.memory.used.get() >= limit);
        self.half_full.note_if(is_half_full || self.shortage.since(now), now);
    }

    /// The faults decide whom a node reaches. The nodes only tell which of them vote and lead.
    fn update_quorums(&mut self, world: &World, group: SessionGroup) {
        let (hosts, now) = (0..world.hosts.len(), world.now);
        let keys: Vec<_> = world.hosts.iter().map(Host::key).collect();
        let running = |key: &NodeKey| keys.iter().position(|other| *other == Some(*key));
        let all: Vec<_> = hosts.clone().map(|n| world.metrics(n, group).unwrap_or_default()).collect();
        let voters = |n: usize| {
            all[n]
                .group
                .voters
                .iter()
                .filter_map(running)
                .filter(|it| matches!(all[*it].group.role, Role::Leader | Role::Voter))
        };
        // Only a slow disk may take long to write a snapshot.
        let is_writing = |(host, known): (&Host, &HostTroubles)| {
            known.slow_disk_until.is_some_and(|until| now < until) && host.disk.journals[group].awaits_checkpoint
        };
        let writes_snapshot: Vec<_> = world.hosts.iter().zip(&self.hosts).map(is_writing).collect();
        for n in hosts.filter(|n| world.hosts[*n].disk.journals.groups().contains(group)) {
            let has_majority = |n| {
                let reached = voters(n).filter(|it| !self.are_apart(world, n, *it));
                2 * reached.filter(|it| !writes_snapshot[*it]).count() > all[n].group.voters.len()
            };
            // The voters do not replace a leader for the sake of a node that it does not reach.
            // A cut in one direction may leave it the majority that its voters report.
            let is_followed = |it: usize| {
                let followers = voters(it).filter(|voter| all[*voter].group.leader == keys[it]).count();
                all[n].group.leader.is_none() && 2 * followers > all[it].group.voters.len()
            };
            let is_unreached_leader = |it: usize| {
                self.are_apart(world, n, it)
                    && all[it].group.role == Role::Leader
                    && (has_majority(it) || is_followed(it))
            };
            let lacks_copy = all[n].group.role == Role::Waiting || !all[n].has_routes;
            let is_cut_off = lacks_copy || !has_majority(n) || voters(n).any(is_unreached_leader);
            let (known, lacks_leader) = (&mut self.hosts[n], all[n].group.leader.as_ref().and_then(running).is_none());
            known.only_voter.note_if(all[n].group.voters.len() == 1, now);
            let is_electing = lacks_leader && known.no_quorum[group.index()].since(now);
            known.no_quorum[group.index()].note_if(is_cut_off || is_electing, now);
            // Old frames make a node follow a leader to which it has no link yet.
            let is_unlinked = world.hosts[n].process.as_ref().is_some_and(|process| {
                broker::replica::member_states(&process.control.node).any(|(member, state)| {
                    all[n].group.leader == Some(NodeKey::from_uuid(member.id.0))
                        && state != consensus::MemberState::Running
                })
            });
            let followers = voters(n).filter(|it| all[*it].group.leader == all[n].group.leader).count();
            let is_deposed = 2 * followers <= all[n].group.voters.len();
            known.no_leader.note_if(is_cut_off || lacks_leader || all[n].is_waiting || is_unlinked || is_deposed, now);
        }
    }
}
