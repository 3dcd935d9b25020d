//! A stopping or leaving node hands off its clients, its sessions and the pending wills of evicted clients to the remaining nodes
//! (decisions/sessions.md#sessions-move-without-their-clients). Replicated sessions need no handoff.

use std::time::Duration;

use broker::{RemainingClientCounts, SessionMoveCounts};

use super::driver::LifecycleDriver;
use super::evacuate::{evict_clients, occupancy, push_sessions};
use crate::shard_task::ShardTask;
use crate::timer::race;
use crate::{HandoffStatus, NOTICE, PeerHandoffStatus};

/// Clients evicted per second. The rate is raised if eviction would otherwise take more than a third of the time limit.
const CLIENTS_A_SECOND: f64 = 2_000.0;
/// Number of sessions that are offered to peers in one round. The recipients are chosen again for each round.
const SESSIONS_A_PUSH: usize = 16_000;
/// The handoff is abandoned when it has made no progress for this long and for at least `ROUNDS_MIN` rounds.
const PATIENCE: Duration = Duration::from_secs(5);
const ROUNDS_MIN: u32 = 3;
/// Time allowed at the end for the handoffs that are still in progress.
const FINISH_LIMIT: Duration = Duration::from_secs(2);
/// Time limit for the last reads of clients.
pub(super) const FLUSH_LIMIT: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(10);
const STATUS_POLL_EVERY: Duration = Duration::from_millis(250);

/// Hands off clients and sessions, as far as possible within `limit`. `show` receives the progress.
/// Returns the reason why sessions may remain although other nodes keep running.
pub(super) async fn hand_over_clients(
    node: &impl LifecycleDriver,
    limit: Duration,
    show: &impl Fn(RemainingClientCounts),
) -> Option<&'static str> {
    let began = node.now();
    if occupancy(node).await == RemainingClientCounts::default() {
        return None;
    }
    let mut hand_over =
        ShutdownHandoff { node, show, peers: Vec::new(), clients: 0, moves: SessionMoveCounts::default() };
    let finish_limit = FINISH_LIMIT.min(limit / 4);
    let left = (limit - finish_limit).saturating_sub(node.since(began));
    let is_late = node.timeout(left, hand_over.evacuate(limit / 3)).await.is_none();
    node.timeout(finish_limit, finish_handoffs(node)).await;
    let (clients, sessions) = (hand_over.clients, hand_over.moves.moved);
    if clients > 0 || sessions > 0 {
        tracing::warn!(target: NOTICE, clients, sessions, time = ?node.since(began), "the node has handed over");
    }
    if is_late { Some("node.stop_timeout is too short") } else { handoff_failure_reason(&hand_over.peers) }
}

struct ShutdownHandoff<'a, D, S> {
    node: &'a D,
    show: &'a S,
    /// The latest handoff status of each peer that is not stopping.
    peers: Vec<PeerHandoffStatus>,
    clients: usize,
    moves: SessionMoveCounts,
}

impl<D: LifecycleDriver, S: Fn(RemainingClientCounts)> ShutdownHandoff<'_, D, S> {
    async fn evacuate(&mut self, time_for_clients: Duration) {
        let node = self.node;
        self.peers = staying_peers(node).await;
        if self.peers.is_empty() {
            return;
        }
        let all_peers_stop = async {
            while !staying_peers(node).await.is_empty() {
                node.sleep(STATUS_POLL_EVERY).await;
            }
        };
        race(self.evict_all_clients(time_for_clients), all_peers_stop).await;
        self.move_all_sessions().await;
    }

    async fn evict_all_clients(&mut self, time: Duration) {
        let node = self.node;
        let began = node.now();
        let rate =
            CLIENTS_A_SECOND.max(self.measure_and_show_occupancy().await.connections as f64 / time.as_secs_f64());
        while self.measure_and_show_occupancy().await.connections > 0 {
            node.sleep(PAUSE).await;
            let due = (rate * node.since(began).as_secs_f64()) as usize;
            self.evict_clients(due.saturating_sub(self.clients)).await;
        }
    }

    /// Moves all sessions to peers. Keeps waiting even if no peer accepts sessions: a peer may accept later, and a client
    /// that reconnects elsewhere fetches its own session.
    async fn move_all_sessions(&mut self) {
        let node = self.node;
        let (mut least, mut progress_at, mut rounds) = (u64::MAX, node.now(), 0);
        loop {
            let RemainingClientCounts { connections, sessions, wills } = self.measure_and_show_occupancy().await;
            let left = connections + sessions + wills;
            if left < least {
                (least, progress_at, rounds) = (left, node.now(), 0);
            }
            if left == 0 || (rounds >= ROUNDS_MIN && node.since(progress_at) >= PATIENCE) {
                return;
            }
            self.peers = staying_peers(node).await;
            if self.peers.is_empty() {
                return;
            }
            // Evict the connections that were still waiting for their sessions during the first eviction.
            self.evict_clients(usize::MAX).await;
            let recipients = self.peers.iter().filter(|peer| peer.handoff_status == HandoffStatus::Recipient);
            let recipients: Vec<_> = recipients.map(|peer| peer.destination).collect();
            (0..node.shard_count()).for_each(|shard| node.send_task(shard, ShardTask::PassOnWills(recipients.clone())));
            push_sessions(node, SESSIONS_A_PUSH, &recipients, &mut self.moves).await;
            rounds += 1;
            node.sleep(PAUSE).await;
        }
    }

    async fn evict_clients(&mut self, count: usize) {
        self.clients += evict_clients(self.node, count, self.node.facts().await.stop.will_delay).await;
    }

    async fn measure_and_show_occupancy(&self) -> RemainingClientCounts {
        let occupancy = occupancy(self.node).await;
        (self.show)(occupancy);
        occupancy
    }
}

async fn staying_peers(node: &impl LifecycleDriver) -> Vec<PeerHandoffStatus> {
    node.handoff_statuses().await.into_iter().filter(|peer| peer.handoff_status != HandoffStatus::Stopping).collect()
}

/// Waits until no session is being transferred, and the peers have received the last handoff messages.
async fn finish_handoffs(node: &impl LifecycleDriver) {
    while node.query_shards(|shard| shard.directory().has_handoffs()).await.contains(&true) {
        node.sleep(PAUSE).await;
    }
    // A shard that answers again has passed the messages of its last turn to control.
    node.query_shards(|_| ()).await;
    while node.has_queued_handoffs().await {
        node.sleep(PAUSE).await;
    }
    node.handoff_statuses().await;
}

/// Returns the reason why the peers have not accepted the sessions; `None` if no peer keeps running.
fn handoff_failure_reason(peers: &[PeerHandoffStatus]) -> Option<&'static str> {
    let any = |handoff_status| peers.iter().any(|peer| peer.handoff_status == handoff_status);
    if any(HandoffStatus::Recipient) {
        Some("the other nodes have declined them: check their memory and their session_durability")
    } else {
        any(HandoffStatus::NotNow).then_some("the other nodes are starting, evacuated, short of memory or silent")
    }
}

/// Logs the sessions that remain on this node. Returns a message for the operator if the handoff has lost sessions.
pub(super) async fn report_remaining_sessions(node: &impl LifecycleDriver, cause: Option<&str>) -> Option<String> {
    let stored: u64 = node.query_shards(|shard| shard.gauges().sessions_stored).await.iter().sum();
    if stored > 0 {
        tracing::warn!(
            sessions = stored,
            cause,
            "sessions stay on the disk of this node, and get no messages until it starts again"
        );
    }
    let sessions: usize = node.query_shards(|shard| shard.directory().sessions_in_memory()).await.iter().sum();
    let sessions = sessions.saturating_sub(stored as usize);
    match cause {
        _ if sessions == 0 => {}
        None => {
            tracing::warn!(sessions, "sessions in memory end with this node: no other node can take them")
        }
        Some(cause) => {
            tracing::error!(sessions, cause, "sessions in memory could not move to another node, and are lost");
            return Some(format!("sessions in memory are lost ({sessions}): {cause}"));
        }
    }
    None
}

/// Waits up to `limit` until closing connections and peers have taken their last messages.
pub(super) async fn flush(node: &impl LifecycleDriver, limit: Duration) {
    let all_are_flushed = async {
        while node.has_unflushed_output().await {
            node.sleep(Duration::from_millis(20)).await;
        }
    };
    if node.timeout(limit, all_are_flushed).await.is_none() {
        tracing::warn!("some clients did not take their last bytes and are cut off");
    }
}
