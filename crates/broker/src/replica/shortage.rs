//! Tells the shards which messages they may admit, and has the leader shorten queues (ADR 0060).

use std::sync::Arc;

use consensus::Now;

use super::admission::{FilterSums, ShortageRefusal, StalledBacklogs, WeightLimits};
use super::notice::Notice;
use super::relief::{ReliefConditions, ShortageRelief};
use crate::replica::instance::{ProposalOrigin, Replica};

/// Number of filters that add one millisecond to the pause before the shards get the next list of admission weights.
const WEIGHTS_PER_MS: u64 = 100;

/// The state of disk and memory shortages, as it was last sent to the shards.
#[derive(Default)]
pub(super) struct ShortageState {
    /// Says which messages the shards refuse; `None` before the first update.
    scarcity: Option<ShortageRefusal>,
    allowance: Option<WeightLimits>,
    weights_at: u64,
    pub relief: ShortageRelief,
    /// The large backlogs that the last round through the queues has found during this shortage.
    backlogs: Option<Arc<StalledBacklogs>>,
}

impl ShortageState {
    pub fn is_short(&self) -> bool {
        self.scarcity.as_ref().is_some_and(ShortageRefusal::is_active)
    }
}

impl Replica {
    pub(super) fn relieve_shortage(&mut self, now: Now) {
        let excess = self.group.backlog_shortage(now).filter(|_| self.sessions().has_rules_3());
        let Some(shortage) = excess.or_else(|| self.group.shortage(now)) else {
            self.shortages.backlogs = None;
            return self.shortages.relief.cancel_round();
        };
        let is_leader = self.group.leader(now) == Some(self.node);
        let may_cut =
            is_leader && !self.group.unconfirmed_proposals().any(|(tag, _)| matches!(tag, ProposalOrigin::Shorten));
        let (need, mut requests) =
            (ReliefConditions { shortage, is_shortening: excess.is_some(), may_cut }, Vec::new());
        if let Some(backlogs) = self.shortages.relief.step(self.group.machine(), need, now, &mut requests) {
            self.shortages.backlogs = Some(Arc::new(backlogs));
        }
        if !requests.is_empty() {
            self.group.propose(ProposalOrigin::Shorten, requests);
        }
    }

    pub(super) fn notify_shortages(&mut self, now: Now) {
        let scarcity = match &self.shortages.backlogs {
            _ if self.group.shortage(now).is_none() => ShortageRefusal::None,
            _ if self.group.is_capacity_exhausted(now) => ShortageRefusal::All,
            backlogs => backlogs.clone().map_or(ShortageRefusal::None, ShortageRefusal::Backlogs),
        };
        let is_known = match (&self.shortages.scarcity, &scarcity) {
            (Some(ShortageRefusal::None), ShortageRefusal::None)
            | (Some(ShortageRefusal::All), ShortageRefusal::All) => true,
            (Some(ShortageRefusal::Backlogs(told)), ShortageRefusal::Backlogs(new)) => Arc::ptr_eq(told, new),
            _ => false,
        };
        if !is_known {
            self.group.machine_mut().notify_all_shards(|| Notice::Scarcity(scarcity.clone()));
            self.shortages.scarcity = Some(scarcity);
        }
        self.notify_weights(now);
    }

    fn notify_weights(&mut self, now: Now) {
        let filters = &mut self.group.machine_mut().filters;
        let has_weights = !filters.weights.is_empty();
        if now.at >= self.shortages.weights_at && !std::mem::replace(&mut filters.has_told_weights, true) {
            let weights = has_weights.then(|| Arc::new(FilterSums::new(&filters.weights, now.at)));
            self.shortages.weights_at = now.at + filters.weights.len() as u64 / WEIGHTS_PER_MS;
            self.group.machine_mut().notify_all_shards(|| Notice::Weights(weights.clone()));
        }
        if !has_weights {
            return;
        }
        let shards = (1 + self.running.len()) * self.sessions().notices.len();
        let items = self.sessions().items_fitting_in(self.group.memory_free(now));
        let allowance = WeightLimits::new(items, shards as u64, self.group.work_per_turn());
        if self.shortages.allowance.replace(allowance) != Some(allowance) {
            self.group.machine_mut().notify_all_shards(|| Notice::Allowance(allowance));
        }
    }
}
