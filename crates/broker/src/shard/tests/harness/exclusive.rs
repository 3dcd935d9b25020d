//! The exclusive claims of each node, and their way to the other nodes.

use model::Destination;
use mqtt::Now;

use super::driver::ExclusiveEffect;
use super::{Harness, Machine};
use crate::NodeEffects;
use crate::routing::exclusive::{ClaimRequester, Effect, ExclusiveClaims};

impl Harness {
    /// Gives an input to the exclusive claims of a node, and carries out the effects.
    pub fn decide(&mut self, node: usize, input: impl FnOnce(&mut ExclusiveClaims, &mut Vec<Effect>)) {
        let mut out = Vec::new();
        input(&mut self.exclusive[node], &mut out);
        for effect in out {
            let (now, shard) = (Now(self.now), |asker: ClaimRequester| {
                move |m: &&mut Machine| (m.node, m.number) == (node, asker.shard)
            });
            match effect {
                Effect::Entry { filter, is, .. } => self.entries.push_back((node, filter, is)),
                Effect::Round(round) => self.rounds.push_back((node, round)),
                Effect::Answer { asker, granted } => {
                    let m = self.machines.iter_mut().find(shard(asker)).unwrap();
                    m.shard.on_exclusive_answered(asker.ticket, &granted, now, &mut m.driver);
                }
                Effect::End { asker, filter } => {
                    let m = self.machines.iter_mut().find(shard(asker)).unwrap();
                    m.shard.end_exclusive_subscription(asker.ticket, &filter, &mut m.driver);
                }
            }
        }
    }

    /// Exclusive filters with node and client. The shards and the claims of the nodes have to agree.
    pub fn exclusive_filters(&self) -> Vec<(usize, String, String)> {
        let text = |node: usize| move |(f, c): (&str, &str)| (node, f.to_owned(), c.to_owned());
        let mut held: Vec<_> =
            self.exclusive.iter().enumerate().flat_map(|(n, node)| node.held_claims().map(text(n))).collect();
        let mut had: Vec<_> = self
            .machines
            .iter()
            .flat_map(|m| m.shard.subscriptions().exclusive_holders(m.shard.directory()).map(text(m.node)))
            .collect();
        held.sort();
        had.sort();
        assert_eq!(held, had);
        held
    }

    pub(super) fn step_exclusive(&mut self) -> bool {
        let mut moved = false;
        for from in 0..self.machines.len() {
            while let Some(alone) = self.machines[from].driver.exclusive.pop_front() {
                moved = true;
                let m = &mut self.machines[from];
                let (node, shard, stamp) = (m.node, m.number, m.driver.next_stamp());
                self.decide(node, |exclusive, out| match alone {
                    ExclusiveEffect::Ask(client, filters, ticket) => {
                        exclusive.request_filters(ClaimRequester { shard, ticket }, &client, filters, stamp, out);
                    }
                    ExclusiveEffect::GiveBack(filter, ticket) => {
                        exclusive.release_filter(ClaimRequester { shard, ticket }, &filter, out);
                    }
                });
            }
        }
        if self.cut {
            return moved;
        }
        while let Some((from, filter, is)) = self.entries.pop_front() {
            moved = true;
            for to in (0..self.exclusive.len()).filter(|to| *to != from) {
                let peer = Destination::peer(from as u16);
                self.decide(to, |exclusive, out| exclusive.update_peer_claim(peer, &filter, is.as_deref(), out));
            }
        }
        while let Some((node, round)) = self.rounds.pop_front() {
            moved = true;
            self.decide(node, |exclusive, out| exclusive.finish_round(round, true, out));
        }
        moved
    }
}
