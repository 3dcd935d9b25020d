//! Tells the shards which messages they may admit, and has the leader shorten queues (`docs/dev/shortages.md`).

use std::sync::Arc;

use consensus::{Capacity, DiskUse, Machine, Now, Shortage, StateSize};
use model::SessionGroup;
use model::timing::replica::WEIGHTS_PER_MS;

use crate::instance::{ProposalOrigin, Replica};
use crate::notice::Notice;
use crate::shortage::admission::{
    DiskShare, FilterSums, ShortageRefusal, StalledBacklogs, WEIGHT_MIN_OF_SUBGROUP, WeightLimits,
};
use crate::shortage::census::Causes;
use crate::shortage::queue_trimming::{BacklogItems, QueueTrimming, TrimConditions, after_cut, resource_usage};

/// The state of disk and memory shortages, as it was last sent to the shards.
#[derive(Default)]
pub(crate) struct ShortageState {
    /// Says which messages the shards refuse; `None` before the first update.
    pub scarcity: Option<ShortageRefusal>,
    weights: Option<Arc<FilterSums>>,
    /// The greatest of these weights.
    weight_max: u32,
    allowance: Option<WeightLimits>,
    weights_at: u64,
    disk_share: Option<DiskShare>,
    /// The shortage that the last turn has worked on.
    pub current: Option<Shortage>,
    /// The results of the node's censuses, by [`resource_index`].
    pub causes: [Option<Arc<Causes>>; 2],
    pub trimming: QueueTrimming,
    /// A lower bound for the index of the entry with this node's last request to shorten queues.
    cut_index: u64,
    /// The large backlogs that the last round through the queues has found during this shortage.
    backlogs: Option<Arc<StalledBacklogs>>,
    /// The load of all participants of this node; empty with one group.
    node_load: ParticipantLoad,
}

/// The queued messages of one participant, or of several participants of a node.
#[derive(Clone, Copy, Default)]
pub(crate) struct ParticipantLoad {
    size: StateSize,
    delayed: StateSize,
    disk: DiskUse,
    /// The largest [`StateSize::backlog`] of a group.
    group_memory_max: u64,
    /// The largest queue of the last sweep, with its messages in flight.
    largest_queue_bytes: u64,
    /// See [`QueueTrimming::largest_bytes`]. It is an upper bound until the first round of a shortage has ended.
    largest_backlog_bytes: u64,
    items: BacklogItems,
    /// The number of participants that are no guests, and the sum of their [`Replica::broadcast_weight`].
    replicas: u64,
    weight: u64,
}

impl std::ops::Add for ParticipantLoad {
    type Output = ParticipantLoad;

    fn add(self, other: ParticipantLoad) -> ParticipantLoad {
        ParticipantLoad {
            size: self.size + other.size,
            delayed: self.delayed + other.delayed,
            disk: self.disk.combine(other.disk, u64::saturating_add),
            group_memory_max: self.group_memory_max.max(other.group_memory_max),
            largest_queue_bytes: self.largest_queue_bytes.max(other.largest_queue_bytes),
            largest_backlog_bytes: self.largest_backlog_bytes.max(other.largest_backlog_bytes),
            items: self.items + other.items,
            replicas: self.replicas + other.replicas,
            weight: self.weight + other.weight,
        }
    }
}

const MEMORY: usize = 0;

pub(crate) fn resource_index(shortage: Shortage) -> usize {
    if let Shortage::Memory(_) = shortage { MEMORY } else { 1 }
}

impl ShortageState {
    pub fn is_short(&self) -> bool {
        self.scarcity.as_ref().is_some_and(ShortageRefusal::is_active)
    }

    /// The notices that give a new guest the current state.
    pub fn told_notices(&self) -> impl Iterator<Item = Notice> {
        let scarcity = Notice::Scarcity(self.scarcity.clone().unwrap_or_default());
        [scarcity, Notice::Weights(self.weights.clone()), Notice::Allowance(self.allowance.unwrap_or_default())]
            .into_iter()
    }

    /// Makes the next turn tell the shards everything again.
    pub fn forget_told(&mut self) {
        *self =
            ShortageState { node_load: self.node_load, disk_share: self.disk_share.take(), ..ShortageState::default() };
    }
}

impl Replica {
    pub(crate) fn load(&self) -> ParticipantLoad {
        let size = self.sessions().size();
        ParticipantLoad {
            size,
            delayed: self.sessions().delayed.add_to_size(StateSize::default()),
            disk: self.group.disk_use(),
            group_memory_max: size.backlog,
            largest_queue_bytes: self.largest_queue_bytes().min(size.blobs),
            largest_backlog_bytes: self.shortages.trimming.largest_bytes.unwrap_or(size.blobs),
            items: self.shortages.trimming.items,
            replicas: u64::from(!self.is_guest()),
            weight: if self.is_guest() { 0 } else { self.broadcast_weight() },
        }
    }

    /// The weight of the filter with the most subscriptions. A filter without a weight may have a few too.
    fn broadcast_weight(&self) -> u64 {
        u64::from(self.shortages.weight_max).max(WEIGHT_MIN_OF_SUBGROUP - 1)
    }

    /// Gives a subgroup its share of the node's capacity. `all` is the load of all subgroups, to which the limits for queued
    /// messages apply. For the disk the largest backlogs have to shrink, in whichever subgroup they are. For the memory the
    /// largest subgroups have to, or those with most of a tenant that is the victim. The others stop growing when it is used up.
    pub(crate) fn share_capacity(&mut self, mut capacity: Capacity, all: ParticipantLoad, position: usize) {
        let causes = self.shortages.causes[MEMORY].as_ref().filter(|causes| causes.has_choice);
        let has_victim = causes.map(|causes| causes.has_much_of_victim(position));
        capacity.has_grown_in_memory &= has_victim != Some(false);
        let size = self.sessions().size();
        let others = all.size.backlog.saturating_sub(size.backlog);
        capacity.is_crowded_out =
            capacity.memory_free == 0 && capacity.backlog_max.is_some_and(|max| all.size.backlog > max);
        // A guest needs the limit to decide whether a replica fits.
        let is_limited =
            2 * size.backlog >= all.group_memory_max.max(1) || has_victim == Some(true) || self.group.is_guest();
        capacity.backlog_max = capacity.backlog_max.filter(|_| is_limited).map(|max| max.saturating_sub(others));
        capacity.other_groups = all.disk.combine(self.group.disk_use(), u64::saturating_sub);
        capacity.has_grown_on_disk &=
            self.shortages.trimming.largest_bytes >= Some(after_cut(all.largest_backlog_bytes));
        self.shortages.node_load = all;
        self.group.set_capacity(capacity);
    }

    pub(crate) fn trim_queues(&mut self, now: Now) {
        let excess = self.group.backlog_shortage(now);
        // Limit `cut_index` to the applied index, as a new generation of the Raft log may have fewer entries.
        let overflow =
            excess.and_then(|_| self.group.overflow(self.shortages.cut_index.min(self.group.applied_index()), now));
        let Some(shortage) = overflow
            .or(excess)
            .or_else(|| self.group.shortage(now))
            .or_else(|| self.group.coming_shortage())
            .filter(|_| !self.is_guest())
        else {
            (self.shortages.backlogs, self.shortages.current) = (None, None);
            self.holds.set_stalled(self.group.machine_mut(), Default::default());
            return self.shortages.trimming.cancel_round();
        };
        self.shortages.current = Some(shortage);
        let is_leader = self.group.leader(now) == Some(self.node);
        let is_cutting = self.group.unconfirmed_proposals().any(|(tag, _)| matches!(tag, ProposalOrigin::Shorten));
        let may_cut = overflow.is_some() && is_leader && !is_cutting;
        let (node, mut requests) = (self.shortages.node_load, Vec::new());
        let need = TrimConditions {
            shortage,
            is_shortening: excess.is_some(),
            may_cut,
            largest_bytes: node.largest_queue_bytes,
            room: self.room_for_backlogs(shortage, now),
            node_usage: resource_usage(node.size, shortage),
            node_delayed_usage: resource_usage(node.delayed, shortage),
            node_items: node.items,
            has_free_memory: self.group.memory_free(now) > 0,
            has_other_view: !matches!(shortage, Shortage::Disk(it) | Shortage::Memory(it) if it == self.node)
                && (1..SessionGroup::SUBGROUPS as u64).contains(&node.replicas),
        };
        let causes = self.shortages.causes[resource_index(shortage)].as_deref();
        if let Some(backlogs) = self.shortages.trimming.step(self.group.machine(), need, causes, now, &mut requests) {
            self.shortages.backlogs = Some(Arc::new(backlogs));
            self.holds.set_stalled(self.group.machine_mut(), std::mem::take(&mut self.shortages.trimming.holding));
        }
        if !requests.is_empty() {
            self.shortages.cut_index = self.group.applied_index() + 1;
            self.group.propose(ProposalOrigin::Shorten, requests);
        }
    }

    /// See [`TrimConditions::room`].
    fn room_for_backlogs(&mut self, shortage: Shortage, now: Now) -> Option<u64> {
        match shortage {
            Shortage::Disk(_) if matches!(self.group.shortage(now), Some(Shortage::Memory(_))) => None,
            // The shards refuse only at the reserve or beyond their share of the room, and cuts begin two reserves earlier.
            Shortage::Disk(_) => Some(self.group.disk_room().unwrap_or(0)),
            Shortage::Memory(_) => {
                let overflows = self.group.overflow(0, now).is_some();
                let is_regrown = self.shortages.trimming.overflows_again(overflows, now);
                (is_regrown && self.group.memory_free(now) == 0).then_some(u64::MAX)
            }
        }
    }

    pub(crate) fn notify_shortages(&mut self, now: Now) {
        self.notify_disk_share(now);
        if self.is_guest() {
            return;
        }
        let scarcity = match &self.shortages.backlogs {
            _ if self.group.is_capacity_exhausted(now) => ShortageRefusal::All,
            _ if self.group.is_crowded_out(now) => ShortageRefusal::AllNew,
            _ if self.group.shortage(now).is_none() => ShortageRefusal::None,
            backlogs => backlogs.clone().map_or(ShortageRefusal::None, ShortageRefusal::Backlogs),
        };
        let is_known = match (&self.shortages.scarcity, &scarcity) {
            (Some(ShortageRefusal::None), ShortageRefusal::None)
            | (Some(ShortageRefusal::AllNew), ShortageRefusal::AllNew)
            | (Some(ShortageRefusal::All), ShortageRefusal::All) => true,
            (Some(ShortageRefusal::Backlogs(told)), ShortageRefusal::Backlogs(new)) => Arc::ptr_eq(told, new),
            _ => false,
        };
        if !is_known {
            self.group.machine_mut().notify_everyone(|| Notice::Scarcity(scarcity.clone()));
            self.shortages.scarcity = Some(scarcity);
        }
        self.notify_weights(now);
    }

    /// A guest does this too, by the statuses of the replicas.
    fn notify_disk_share(&mut self, now: Now) {
        let backlogs = self.shortages.backlogs.as_ref();
        let free = self.group.disk_above_reserve(now);
        let share = DiskShare::new(free, self.group.disk_reserve(), self.shards_in_cluster(), backlogs);
        if self.shortages.disk_share != share {
            self.group.machine_mut().notify_all_shards(|| Notice::DiskShare(share.clone()));
            self.shortages.disk_share = share;
        }
    }

    fn shards_in_cluster(&self) -> u64 {
        ((1 + self.running.len()) * self.sessions().notices.len()) as u64
    }

    fn notify_weights(&mut self, now: Now) {
        let filters = &mut self.group.machine_mut().filters;
        let has_weights = !filters.weights.is_empty();
        if now.at >= self.shortages.weights_at && !std::mem::replace(&mut filters.has_told_weights, true) {
            let weights = has_weights.then(|| Arc::new(FilterSums::new(&filters.weights, now.at)));
            self.shortages.weight_max = filters.weights.values().copied().max().unwrap_or(0);
            self.shortages.weights_at = now.at + filters.weights.len() as u64 / WEIGHTS_PER_MS;
            self.group.machine_mut().notify_everyone(|| Notice::Weights(weights.clone()));
            self.shortages.weights = weights;
        }
        if !has_weights {
            return;
        }
        // A broadcast fills all replicas of a node at once, each by its weight there.
        let replicas = if self.session_group.is_subgroup() { self.subgroups_per_node() } else { 1 };
        let (free, node) = (self.group.memory_free(now), self.shortages.node_load);
        let percent = (100 * self.broadcast_weight() * node.replicas).checked_div(node.weight);
        // Without a limit the allowance must not change with each new weight.
        let share =
            percent.filter(|_| free < u64::MAX / 2).map(|percent| (free / replicas).saturating_mul(percent) / 100);
        let items = self.sessions().items_fitting_in(share.map_or(free / replicas, |share| share.min(free)));
        let allowance = WeightLimits::new(items, self.shards_in_cluster(), self.group.work_per_turn(), replicas);
        if self.shortages.allowance.replace(allowance) != Some(allowance) {
            self.group.machine_mut().notify_everyone(|| Notice::Allowance(allowance));
        }
    }

    /// The number of replicas that a node has once the twelve groups are placed.
    fn subgroups_per_node(&self) -> u64 {
        let (nodes, voters) = (1 + self.copying.members.len(), self.group.voter_nodes().count().max(1));
        (SessionGroup::SUBGROUPS * voters).div_ceil(nodes.max(voters)) as u64
    }

    /// True if the disk is too small for the division. Each subgroup will store its own copy of a message for many subscribers.
    pub(crate) fn lacks_disk_for_subgroups(&self) -> bool {
        let (subgroups, stored) = (SessionGroup::SUBGROUPS as u64, self.group.live_bytes_max());
        let in_all_subgroups = self.sessions().size().blobs.min(subgroups * stored);
        !self.group.fits_more_blobs((in_all_subgroups / subgroups * self.subgroups_per_node()).saturating_sub(stored))
    }
}
