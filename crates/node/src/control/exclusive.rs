//! Exclusive filters, which one client of the cluster has for itself. [`broker::exclusive`] decides about them in the control
//! thread, once for the whole node. This file carries out its effects, and asks the peers for the state that a decision
//! needs.

use std::sync::Arc;

use broker::Ticket;
use broker::exclusive::{Asker, Effect, Exclusive, RoundId};
use cluster::NodeId;

use super::Control;
use super::sync::SyncWaiter;
use super::wire_ids::EXCLUSIVE;
use crate::shard::message::ShardMessage;

/// The state machine of the exclusive filters, and its pending work.
#[derive(Default)]
pub(super) struct ExclusiveFilters {
    pub claims: Exclusive,
    /// Effects that are queued but not yet executed.
    pub effects: Vec<Effect>,
    /// Rounds that all peers have answered, or failed to answer.
    pub answered: Vec<AnsweredRound>,
}

/// A round of requests to all peers. It ends when this node holds the tables that the peers had when they answered.
pub(super) struct AnsweredRound {
    pub round: RoundId,
    /// Sequence number of each peer's tables when it answered.
    pub sequences: Vec<(NodeId, u64)>,
    /// Peers that did not answer.
    pub silent: Vec<NodeId>,
    /// Latest end of the round.
    pub deadline: u64,
}

impl Control {
    /// Asks for exclusive filters for a client.
    pub(super) fn ask_exclusive(
        &mut self,
        shard: usize,
        client: &Arc<str>,
        filters: Vec<Arc<str>>,
        ticket: Ticket,
    ) {
        let stamp = self.fx.clock.stamp();
        let ExclusiveFilters { claims, effects, .. } = &mut self.fx.exclusive;
        claims.ask(Asker { shard: shard as u16, ticket }, client, filters, stamp, effects);
        self.run_exclusive();
    }

    /// Releases an exclusive filter of a client.
    pub(super) fn release_exclusive(&mut self, shard: usize, filter: &str, ticket: Ticket) {
        let ExclusiveFilters { claims, effects, .. } = &mut self.fx.exclusive;
        claims.give_back(Asker { shard: shard as u16, ticket }, filter, effects);
        self.run_exclusive();
    }

    /// Releases all exclusive filters of this node.
    pub(super) fn clear_exclusive(&mut self) {
        let ExclusiveFilters { claims, effects, answered } = &mut self.fx.exclusive;
        claims.clear(effects);
        answered.clear();
        self.run_exclusive();
    }

    /// Executes the effects that messages of peers have caused, and ends the rounds that are complete or over time.
    pub(super) fn finish_exclusive_rounds(&mut self, now: cluster::Now) {
        self.run_exclusive();
        let node = &self.node;
        let is_running = |peer: &NodeId| node.is_running(*peer);
        // The claims of a peer that is down do not count.
        let is_complete = |round: &AnsweredRound| {
            let is_held = |(peer, sequence): &(NodeId, u64)| {
                node.held_sequence(*peer).is_some_and(|held| held >= *sequence)
            };
            !round.silent.iter().any(is_running)
                && round.sequences.iter().all(|answer| !is_running(&answer.0) || is_held(answer))
        };
        let has_ended = |round: &mut AnsweredRound| is_complete(round) || round.deadline <= now.at;
        let ended = self.fx.exclusive.answered.extract_if(.., has_ended);
        let ended: Vec<(RoundId, bool)> = ended.map(|round| (round.round, is_complete(&round))).collect();
        for (round, is_complete) in ended {
            let ExclusiveFilters { claims, effects, .. } = &mut self.fx.exclusive;
            claims.known(round, is_complete, effects);
            self.run_exclusive();
        }
    }

    fn run_exclusive(&mut self) {
        for effect in std::mem::take(&mut self.fx.exclusive.effects) {
            match effect {
                Effect::Entry { filter, was, is } => {
                    self.node.changed(EXCLUSIVE, filter.as_bytes(), was.as_deref(), is.as_deref());
                }
                // Effects that this causes are executed at the end of the turn.
                Effect::Round(round) => self.sync_peers(SyncWaiter::Exclusive(round)),
                Effect::Answer { asker: Asker { shard, ticket }, granted } => {
                    let message = ShardMessage::Exclusive { ticket, granted };
                    self.fx.shards[usize::from(shard)].sender.send(message);
                }
                Effect::End { asker: Asker { shard, ticket }, filter } => {
                    let message = ShardMessage::ExclusiveEnded { ticket, filter };
                    self.fx.shards[usize::from(shard)].sender.send(message);
                }
            }
        }
    }
}
