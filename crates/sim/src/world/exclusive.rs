//! Exclusive subscriptions: executes the effects of the broker's machine that decides about them, as control does in `server`.

use std::time::Duration;

use broker::routing::exclusive::{ClaimRequester, Effect, RoundId};
use cluster::Now;

use super::World;
use crate::control::{EXCLUSIVE, NodeEffect, Round, SYNC, ShardMessage, Waiter};
use crate::process::Process;

/// Time for peers to answer.
const LIMIT: Duration = Duration::from_secs(3);

impl World {
    /// Ends the finished rounds and executes all effects. Returns true if there were any.
    pub(super) fn exclusive_effects(&mut self, host: usize) -> bool {
        let Some((process, now)) = self.process(host) else { return false };
        if process.control.rounds.is_empty() && process.control.exclusive_effects.is_empty() {
            return false;
        }
        let mut any = false;
        loop {
            let finished = process.finished_rounds(now);
            let control = &mut process.control;
            for (round, is_complete) in finished {
                control.rounds.remove(&round);
                control.exclusive.finish_round(round, is_complete, &mut control.exclusive_effects);
            }
            let effects = std::mem::take(&mut control.exclusive_effects);
            if effects.is_empty() {
                return any;
            }
            any = true;
            for effect in effects {
                let control = &mut process.control;
                match effect {
                    Effect::Entry { filter, is, .. } => {
                        process.set_own(EXCLUSIVE, filter.as_bytes(), is.as_deref());
                    }
                    Effect::Round(round) => start_round(process, round, now),
                    Effect::Answer { asker: ClaimRequester { shard, ticket }, granted } => {
                        let message = ShardMessage::Exclusive { ticket, granted };
                        control.effects.push(NodeEffect::ToShard(shard.into(), message));
                    }
                    Effect::End { asker: ClaimRequester { shard, ticket }, filter } => {
                        let message = ShardMessage::ExclusiveEnded { ticket, filter: filter.to_string() };
                        control.effects.push(NodeEffect::ToShard(shard.into(), message));
                    }
                }
            }
        }
    }

    /// Returns node, filter and client id of the exclusive subscriptions of all shards.
    pub fn exclusive_subscriptions(&self) -> Vec<(usize, String, String)> {
        let mut all = Vec::new();
        for (n, host) in self.hosts.iter().enumerate() {
            for worker in host.process.iter().flat_map(|process| &process.workers) {
                all.extend(worker.shard.exclusive_filters().map(|(f, c)| (n, f.to_owned(), c.to_owned())));
            }
        }
        all
    }
}

/// Sends a sync request to every peer that serves.
fn start_round(process: &mut Process, round: RoundId, now: Now) {
    // The changes of the own tables are sent first, so that the request arrives after them.
    process.node_input(now, |node, fx| node.expire(now, fx));
    let peers: Vec<_> = process.control.serving.keys().copied().collect();
    let deadline = now.at + LIMIT.as_millis() as u64;
    let mut state = Round { unanswered: 0, sequences: Vec::new(), silent: Vec::new(), deadline };
    for peer in peers {
        match process.node.request_idempotent(peer, SYNC, &[], LIMIT, now) {
            Ok(request) => {
                state.unanswered += 1;
                process.control.waiters.insert(request, Waiter::Round(round, peer));
            }
            Err(_) => state.silent.push(peer),
        }
    }
    process.control.rounds.insert(round, state);
}
