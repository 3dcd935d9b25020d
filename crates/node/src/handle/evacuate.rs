//! The steps that empty a node: it refuses clients, evicts them, and moves their sessions (ADR 0045). The caller sets the pace.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::routes::Destination;
use broker::{Eviction, Moves, Occupancy};
use tokio::time::MissedTickBehavior;

use super::{Node, answers};
use crate::availability::{Availability, Phase, Stance};
use crate::control::message::{ControlCommand, PeerStance};
use crate::shard::message::ClientCommand;

/// A push offers its sessions in so many steps at this interval. Small batches keep the turns of all shards short.
const STEPS: usize = 250;
const STEP_INTERVAL: Duration = Duration::from_millis(2);
/// Sessions that a node offers in one step, at most.
const BATCH_MAX: usize = 64;

impl Node {
    pub fn availability(&self) -> Availability {
        self.shared.service.read().availability.clone()
    }

    /// Has no effect once the node stops.
    pub fn set_availability(&self, availability: Availability) {
        let mut service = self.shared.service.write();
        if service.phase != Phase::Stopping {
            service.availability = availability;
        }
    }

    pub async fn occupancy(&self) -> Occupancy {
        let of_shards = self.query(|view| view.shard.occupancy()).await;
        of_shards.iter().fold(Occupancy::default(), |sum, shard| Occupancy {
            connections: sum.connections + shard.connections,
            sessions: sum.sessions + shard.sessions,
            wills: sum.wills + shard.wills,
        })
    }

    /// Disconnects up to `count` clients, and returns their number. The will of a client is published unless it connects to any node
    /// within `will_grace`.
    pub async fn evict_clients(&self, count: usize, will_grace: Duration) -> usize {
        let server_reference = self.shared.service.read().server_reference();
        let will_grace_secs = u32::try_from(will_grace.as_millis().div_ceil(1_000)).unwrap_or(u32::MAX);
        let eviction =
            Eviction { is_stop: self.phase() == Phase::Stopping, server_reference, will_grace_secs };
        let shares = self.shares(count, |shard| shard.connections).await;
        let asked = self.shards.iter().zip(shares).map(|(shard, count)| {
            shard.ask(|reply| ClientCommand::SendAway { count, eviction: eviction.clone(), reply })
        });
        let asked = asked.collect();
        answers(asked).await.iter().sum()
    }

    /// The names of the peers that take sessions now.
    pub async fn recipients(&self) -> Vec<String> {
        let peers = self.stances().await.into_iter();
        peers.filter(|peer| peer.stance == Stance::Recipient).map(|peer| peer.name).collect()
    }

    /// Moves up to `count` absent sessions to the recipients among `to`, or to all recipients if `to` is empty. Returns when each attempt
    /// has ended or has reached its time limit. A session that stays is tried again after all others. Calls must not overlap.
    pub async fn move_sessions(&self, count: usize, to: &[String]) -> Moves {
        let mut peers = self.stances().await;
        peers.retain(|peer| peer.stance == Stance::Recipient && (to.is_empty() || to.contains(&peer.name)));
        if peers.is_empty() {
            return Moves { moved: 0, failed: self.occupancy().await.sessions.min(count as u64) };
        }
        let recipients: Vec<_> = peers.iter().map(|peer| peer.destination).collect();
        let mut moves = Moves::default();
        self.push(count, &recipients, &mut moves).await;
        moves
    }

    /// The members that may run. Without the registry no session can move, so none counts.
    pub(crate) async fn stances(&self) -> Vec<PeerStance> {
        if !self.settings().broker.enable_session_registry {
            return Vec::new();
        }
        self.control.ask(ControlCommand::Stances).await.unwrap_or_default()
    }

    /// Runs one push on all shards. `moves` is up to date also if the caller gives up.
    pub(crate) async fn push(&self, count: usize, recipients: &[Destination], moves: &mut Moves) {
        let shares = self.shares(count, |shard| shard.sessions).await;
        for (shard, count) in self.shards.iter().zip(shares) {
            shard.tell(ClientCommand::BeginPush { count, recipients: recipients.to_vec() });
        }
        let batch = count.div_ceil(STEPS).min(BATCH_MAX).div_ceil(self.shards.len());
        let mut steps = tokio::time::interval(STEP_INTERVAL);
        steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            steps.tick().await;
            let ended = self.ask_all(|reply| ClientCommand::ContinuePush { batch, reply }).await;
            if ended.iter().all(Option::is_none) {
                return;
            }
            for of_shard in ended.into_iter().flatten() {
                moves.moved += of_shard.moved;
                moves.failed += of_shard.failed;
            }
        }
    }

    /// Divides `count` among the shards in proportion to what they have. The shards take turns in getting the remainder.
    async fn shares(&self, count: usize, of: fn(Occupancy) -> u64) -> Vec<usize> {
        let mut shares = self.query(move |view| of(view.shard.occupancy()) as usize).await;
        let mut total: usize = shares.iter().sum();
        let mut left = count.min(total);
        let (first, shards) = (self.turns.fetch_add(1, Ordering::Relaxed), shares.len());
        for at in (first..first + shards).map(|at| at % shards) {
            let share = (left * shares[at]).div_ceil(total.max(1));
            (total, left, shares[at]) = (total - shares[at], left - share, share);
        }
        shares
    }
}
