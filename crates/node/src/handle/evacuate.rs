//! The steps that empty a node: it refuses clients, evicts them, and moves their sessions (ADR 0045). The caller sets the pace.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::routing::routes::Destination;
use broker::{EvictionOptions, RemainingClientCounts, SessionMoveCounts};
use tokio::time::MissedTickBehavior;

use super::{Node, collect_answers};
use crate::availability::{Availability, HandoffStatus, LifecyclePhase};
use crate::control::message::{ControlCommand, PeerHandoffStatus};
use crate::shard::message::ClientCommand;

/// Sessions are offered to peers in this many steps, `STEP_INTERVAL` apart. Small batches keep the shards responsive.
const STEPS: usize = 250;
const STEP_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum number of sessions that a node offers to peers in one step.
const BATCH_MAX: usize = 64;

impl Node {
    pub fn availability(&self) -> Availability {
        self.shared.service.read().availability.clone()
    }

    /// Sets whether the node accepts clients and sessions. Has no effect once the node is stopping.
    pub fn set_availability(&self, availability: Availability) {
        let mut service = self.shared.service.write();
        if service.phase != LifecyclePhase::Stopping {
            service.availability = availability;
        }
    }

    pub async fn occupancy(&self) -> RemainingClientCounts {
        let of_shards = self.query_all_shards(|view| view.shard.remaining_client_counts()).await;
        of_shards.iter().fold(RemainingClientCounts::default(), |sum, shard| RemainingClientCounts {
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
            EvictionOptions { is_stop: self.phase() == LifecyclePhase::Stopping, server_reference, will_grace_secs };
        let shares = self.split_among_shards(count, |shard| shard.connections).await;
        let asked = self.shards.iter().zip(shares).map(|(shard, count)| {
            shard.ask(|reply| ClientCommand::SendAway { count, eviction: eviction.clone(), reply })
        });
        let asked = asked.collect();
        collect_answers(asked).await.iter().sum()
    }

    /// Returns the names of the peers that currently accept sessions.
    pub async fn session_recipients(&self) -> Vec<String> {
        let peers = self.handoff_statuses().await.into_iter();
        peers.filter(|peer| peer.handoff_status == HandoffStatus::Recipient).map(|peer| peer.name).collect()
    }

    /// Moves up to `count` offline sessions to the accepting peers in `to`, or to all accepting peers if `to` is empty.
    /// Returns when each attempt has ended or timed out. A session that fails to move is retried after all others. Calls
    /// must not overlap.
    pub async fn move_sessions(&self, count: usize, to: &[String]) -> SessionMoveCounts {
        let mut peers = self.handoff_statuses().await;
        peers.retain(|peer| {
            peer.handoff_status == HandoffStatus::Recipient && (to.is_empty() || to.contains(&peer.name))
        });
        if peers.is_empty() {
            return SessionMoveCounts { moved: 0, failed: self.occupancy().await.sessions.min(count as u64) };
        }
        let recipients: Vec<_> = peers.iter().map(|peer| peer.destination).collect();
        let mut moves = SessionMoveCounts::default();
        self.push_sessions(count, &recipients, &mut moves).await;
        moves
    }

    /// Returns for each peer that may be running whether it accepts sessions. Empty if the session registry is disabled,
    /// because no session can move then.
    pub(crate) async fn handoff_statuses(&self) -> Vec<PeerHandoffStatus> {
        if !self.settings().broker.enable_session_registry {
            return Vec::new();
        }
        self.control.ask(ControlCommand::HandoffStatuses).await.unwrap_or_default()
    }

    /// Offers up to `count` offline sessions of all shards to `recipients`. `moves` is up to date even if the call is
    /// cancelled.
    pub(crate) async fn push_sessions(&self, count: usize, recipients: &[Destination], moves: &mut SessionMoveCounts) {
        let shares = self.split_among_shards(count, |shard| shard.sessions).await;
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

    /// Divides `count` among the shards in proportion to the value that `of` selects. The remainder rotates among the
    /// shards.
    async fn split_among_shards(&self, count: usize, of: fn(RemainingClientCounts) -> u64) -> Vec<usize> {
        let mut shares = self.query_all_shards(move |view| of(view.shard.remaining_client_counts()) as usize).await;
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
