//! The steps that empty a node: it evicts clients, and moves their sessions (decisions/sessions.md#sessions-move-without-their-clients). The caller
//! sets the pace.

use std::time::Duration;

use broker::routing::routes::Destination;
use broker::{EvictionOptions, RemainingClientCounts, SessionMoveCounts, Shard};
use mqtt::Now;

use super::driver::LifecycleDriver;
use super::phase::LifecyclePhase;
use crate::shard_task::ShardTask;
use crate::{HandoffStatus, PeerHandoffStatus};

/// Sessions are offered to peers in this many steps, `STEP_MS` apart. Small batches keep the shards responsive.
const STEPS: usize = 250;
const STEP_MS: u64 = 2;
/// Maximum number of sessions that a node offers to peers in one step.
const BATCH_MAX: usize = 64;

pub async fn occupancy(node: &impl LifecycleDriver) -> RemainingClientCounts {
    let of_shards = node.query_shards(Shard::remaining_client_counts).await;
    of_shards.iter().fold(RemainingClientCounts::default(), |sum, shard| RemainingClientCounts {
        connections: sum.connections + shard.connections,
        sessions: sum.sessions + shard.sessions,
        wills: sum.wills + shard.wills,
    })
}

/// Disconnects up to `count` clients, and returns their number. The will of a client is published unless it connects to any node
/// within `will_grace`.
pub async fn evict_clients(node: &impl LifecycleDriver, count: usize, will_grace: Duration) -> usize {
    let is_stop = node.service().phase() == LifecyclePhase::Stopping;
    let will_grace_secs = u32::try_from(will_grace.as_millis().div_ceil(1_000)).unwrap_or(u32::MAX);
    let eviction = EvictionOptions { is_stop, server_reference: node.service().server_reference(), will_grace_secs };
    let shares = split_among_shards(node, count, |shard| shard.connections).await;
    node.ask_shards(|shard, reply| ShardTask::Evict(shares[shard], eviction.clone(), reply)).await.iter().sum()
}

/// Returns the peers that currently accept sessions.
pub async fn recipients(node: &impl LifecycleDriver) -> impl Iterator<Item = PeerHandoffStatus> {
    node.handoff_statuses().await.into_iter().filter(|peer| peer.handoff_status == HandoffStatus::Recipient)
}

/// Moves up to `count` offline sessions to the accepting peers in `to`, or to all accepting peers if `to` is empty.
/// Returns when each attempt has ended or timed out. A session that fails to move is retried after all others. Calls
/// must not overlap.
pub async fn move_sessions(node: &impl LifecycleDriver, count: usize, to: &[String]) -> SessionMoveCounts {
    let peers = recipients(node).await.filter(|peer| to.is_empty() || to.contains(&peer.name));
    let recipients: Vec<_> = peers.map(|peer| peer.destination).collect();
    let mut moves = SessionMoveCounts::default();
    if recipients.is_empty() {
        moves.failed = occupancy(node).await.sessions.min(count as u64);
    } else {
        push_sessions(node, count, &recipients, &mut moves).await;
    }
    moves
}

/// Offers up to `count` offline sessions of all shards to `recipients`. `moves` is up to date even if the call is cancelled.
pub(super) async fn push_sessions(
    node: &impl LifecycleDriver,
    count: usize,
    recipients: &[Destination],
    moves: &mut SessionMoveCounts,
) {
    for (shard, count) in split_among_shards(node, count, |shard| shard.sessions).await.into_iter().enumerate() {
        node.send_task(shard, ShardTask::BeginPush(count, recipients.to_vec()));
    }
    let batch = count.div_ceil(STEPS).min(BATCH_MAX).div_ceil(node.shard_count());
    let mut step_at = node.now();
    loop {
        let ended = node.ask_shards(|_, reply| ShardTask::ContinuePush(batch, reply)).await;
        if ended.iter().all(Option::is_none) {
            return;
        }
        for of_shard in ended.into_iter().flatten() {
            moves.moved += of_shard.moved;
            moves.failed += of_shard.failed;
        }
        let now = node.now();
        step_at = Now(step_at.0 + STEP_MS).max(now);
        if step_at > now {
            node.sleep(node.until(step_at)).await;
        }
    }
}

/// Divides `count` among the shards in proportion to the value that `of` selects. The remainder rotates among the shards.
async fn split_among_shards(
    node: &impl LifecycleDriver,
    count: usize,
    of: fn(RemainingClientCounts) -> u64,
) -> Vec<usize> {
    let counts = node.query_shards(Shard::remaining_client_counts).await;
    let mut shares: Vec<_> = counts.into_iter().map(|shard| of(shard) as usize).collect();
    let (first, shards) = (node.service().next_turn(), node.shard_count());
    shares.resize(shards, 0);
    let mut total: usize = shares.iter().sum();
    let mut left = count.min(total);
    for at in (first..first + shards).map(|at| at % shards) {
        let share = (left * shares[at]).div_ceil(total.max(1));
        (total, left, shares[at]) = (total - shares[at], left - share, share);
    }
    shares
}
