//! Exclusive subscriptions: filters that only one client in the cluster may hold. The state machine in [`broker::routing::exclusive`]
//! grants them for the whole node, on the control thread. This file executes its effects, and fetches from the peers the
//! state that a decision needs.

use std::sync::Arc;

use broker::Ticket;
use broker::routing::exclusive::{ClaimRequester, Effect, ExclusiveClaims, RoundId};
use cluster::NodeId;

use super::sync::SyncWaiter;
use super::{Control, Driver};
use crate::messages::ShardInput;
use crate::wire_ids::EXCLUSIVE;

/// The state machine of the exclusive filters, and its pending work.
#[derive(Default)]
pub(super) struct ExclusiveFilters {
    pub claims: ExclusiveClaims,
    /// Effects that are queued but not yet executed.
    pub effects: Vec<Effect>,
    /// Rounds of sync requests for which every peer has answered or failed.
    pub answered: Vec<AnsweredSyncRound>,
}

/// A finished exchange of sync requests with all peers. It waits until the local copies of their tables have caught up.
pub(super) struct AnsweredSyncRound {
    pub round: RoundId,
    /// Sequence number of each peer's tables when it answered.
    pub sequences: Vec<(NodeId, u64)>,
    /// Peers that did not answer.
    pub silent: Vec<NodeId>,
    /// Time at which the round ends even if it is incomplete.
    pub deadline: u64,
}

impl<D: Driver> Control<D> {
    pub fn exclusive_claims(&self) -> &ExclusiveClaims {
        &self.fx.exclusive.claims
    }

    /// Requests exclusive filters on behalf of a client.
    pub(super) fn request_exclusive_filters(
        &mut self,
        shard: usize,
        client: &Arc<str>,
        filters: Vec<Arc<str>>,
        ticket: Ticket,
    ) {
        let stamp = self.fx.driver.stamp();
        let ExclusiveFilters { claims, effects, .. } = &mut self.fx.exclusive;
        claims.request_filters(ClaimRequester { shard: shard as u16, ticket }, client, filters, stamp, effects);
        self.execute_exclusive_effects();
    }

    /// Releases an exclusive filter of a client.
    pub(super) fn release_exclusive_filter(&mut self, shard: usize, filter: &str, ticket: Ticket) {
        let ExclusiveFilters { claims, effects, .. } = &mut self.fx.exclusive;
        claims.release_filter(ClaimRequester { shard: shard as u16, ticket }, filter, effects);
        self.execute_exclusive_effects();
    }

    /// Releases all exclusive filters of this node.
    pub(super) fn clear_exclusive_filters(&mut self) {
        let ExclusiveFilters { claims, effects, answered } = &mut self.fx.exclusive;
        claims.clear(effects);
        answered.clear();
        self.execute_exclusive_effects();
    }

    /// Executes the effects that messages of peers have caused, and ends the sync rounds that are complete or timed out.
    pub(super) fn finish_exclusive_rounds(&mut self, now: cluster::Now) {
        self.execute_exclusive_effects();
        let node = &self.node;
        let is_running = |peer: &NodeId| node.is_running(*peer);
        // Do not wait for a peer that is down, because its claims on exclusive filters are ignored.
        let is_complete = |round: &AnsweredSyncRound| {
            let is_held = |(peer, sequence): &(NodeId, u64)| {
                node.copied_table_sequence(*peer).is_some_and(|held| held >= *sequence)
            };
            !round.silent.iter().any(is_running)
                && round.sequences.iter().all(|answer| !is_running(&answer.0) || is_held(answer))
        };
        let has_ended = |round: &mut AnsweredSyncRound| is_complete(round) || round.deadline <= now.at;
        let ended = self.fx.exclusive.answered.extract_if(.., has_ended);
        let ended: Vec<(RoundId, bool)> = ended.map(|round| (round.round, is_complete(&round))).collect();
        for (round, is_complete) in ended {
            let ExclusiveFilters { claims, effects, .. } = &mut self.fx.exclusive;
            claims.finish_round(round, is_complete, effects);
            self.execute_exclusive_effects();
        }
    }

    fn execute_exclusive_effects(&mut self) {
        for effect in std::mem::take(&mut self.fx.exclusive.effects) {
            match effect {
                Effect::Entry { filter, was, is } => {
                    self.node.record_table_change(EXCLUSIVE, filter.as_bytes(), was.as_deref(), is.as_deref());
                }
                // Any effects that the sync causes are executed at the end of the loop iteration.
                Effect::Round(round) => self.sync_peers(SyncWaiter::Exclusive(round)),
                Effect::Answer { asker: ClaimRequester { shard, ticket }, granted } => {
                    let message = ShardInput::Exclusive { ticket, granted };
                    self.fx.tell_shard(usize::from(shard), message);
                }
                Effect::End { asker: ClaimRequester { shard, ticket }, filter } => {
                    let message = ShardInput::ExclusiveEnded { ticket, filter };
                    self.fx.tell_shard(usize::from(shard), message);
                }
            }
        }
    }
}
