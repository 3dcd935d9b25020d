//! Tells the shards which messages they may admit, and has the leader shorten queues (ADR 0060).

use std::sync::Arc;

use consensus::Now;

use super::admission::{Allowance, Backlogs, FilterSums, Scarcity};
use super::notice::Notice;
use super::relief::{Need, Relief};
use super::replica::{Replica, Tag};

/// Filters with a weight for which the shards wait a millisecond longer for the next list.
const WEIGHTS_PER_MS: u64 = 100;

/// The facts as the shards have them.
#[derive(Default)]
pub(super) struct Shortages {
    /// `None` before the first turn.
    scarcity: Option<Scarcity>,
    allowance: Option<Allowance>,
    weights_at: u64,
    pub relief: Relief,
    /// Of the last round of this shortage.
    backlogs: Option<Arc<Backlogs>>,
}

impl Shortages {
    pub fn is_short(&self) -> bool {
        self.scarcity.as_ref().is_some_and(Scarcity::is_any)
    }
}

impl Replica {
    pub(super) fn relieve(&mut self, now: Now) {
        let excess = self.group.excess(now).filter(|_| self.sessions().has_rules_3());
        let Some(shortage) = excess.or_else(|| self.group.shortage(now)) else {
            self.shortages.backlogs = None;
            return self.shortages.relief.rest();
        };
        let is_leader = self.group.leader(now) == Some(self.node);
        let may_cut = is_leader && !self.group.unconfirmed().any(|(tag, _)| matches!(tag, Tag::Shorten));
        let (need, mut requests) = (Need { shortage, is_shortening: excess.is_some(), may_cut }, Vec::new());
        if let Some(backlogs) = self.shortages.relief.step(self.group.machine(), need, now, &mut requests) {
            self.shortages.backlogs = Some(Arc::new(backlogs));
        }
        if !requests.is_empty() {
            self.group.propose(Tag::Shorten, requests);
        }
    }

    pub(super) fn tell_shortages(&mut self, now: Now) {
        let scarcity = match &self.shortages.backlogs {
            _ if self.group.shortage(now).is_none() => Scarcity::None,
            _ if self.group.is_exhausted(now) => Scarcity::All,
            backlogs => backlogs.clone().map_or(Scarcity::None, Scarcity::Backlogs),
        };
        let is_known = match (&self.shortages.scarcity, &scarcity) {
            (Some(Scarcity::None), Scarcity::None) | (Some(Scarcity::All), Scarcity::All) => true,
            (Some(Scarcity::Backlogs(told)), Scarcity::Backlogs(new)) => Arc::ptr_eq(told, new),
            _ => false,
        };
        if !is_known {
            self.group.machine_mut().tell_all(|| Notice::Scarcity(scarcity.clone()));
            self.shortages.scarcity = Some(scarcity);
        }
        self.tell_weights(now);
    }

    fn tell_weights(&mut self, now: Now) {
        let filters = &mut self.group.machine_mut().filters;
        let has_weights = !filters.weights.is_empty();
        if now.at >= self.shortages.weights_at && !std::mem::replace(&mut filters.has_told_weights, true) {
            let weights = has_weights.then(|| Arc::new(FilterSums::new(&filters.weights, now.at)));
            self.shortages.weights_at = now.at + filters.weights.len() as u64 / WEIGHTS_PER_MS;
            self.group.machine_mut().tell_all(|| Notice::Weights(weights.clone()));
        }
        if !has_weights {
            return;
        }
        let shards = (1 + self.running.len()) * self.sessions().notices.len();
        let items = self.sessions().items_within(self.group.memory_free(now));
        let allowance = Allowance::new(items, shards as u64, self.group.slice());
        if self.shortages.allowance.replace(allowance) != Some(allowance) {
            self.group.machine_mut().tell_all(|| Notice::Allowance(allowance));
        }
    }
}
