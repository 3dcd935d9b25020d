//! A stopping node hands off its clients, its sessions and the pending wills of evicted clients to the remaining nodes (ADR
//! 0045). Replicated sessions need no handoff: see [`crate::replica::hand_over`].

use std::time::Duration;

use broker::{RemainingClientCounts, SessionMoveCounts};
use platform::log::NOTICE;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::availability::{Availability, HandoffStatus, LifecyclePhase};
use crate::control::message::{ControlCommand, PeerHandoffStatus};
use crate::handle::Node;
use crate::shard::message::{ClientCommand, ShardCommand};

/// Clients evicted per second. The rate is raised if eviction would otherwise take more than a third of the time limit.
const CLIENTS_A_SECOND: f64 = 2_000.0;
/// Number of sessions that are offered to peers in one round. The recipients are chosen again for each round.
const SESSIONS_A_PUSH: usize = 16_000;
/// The handoff is abandoned when it has made no progress for this long and for at least `ROUNDS_MIN` rounds.
const PATIENCE: Duration = Duration::from_secs(5);
const ROUNDS_MIN: u32 = 3;
/// Time allowed at the end for the handoffs that are still in progress.
const FINISH_LIMIT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(10);
const STATUS_POLL_EVERY: Duration = Duration::from_millis(250);

/// Marks the node as stopping, so that health checks fail. Returns whether the node was serving until now.
pub fn begin_stop(node: &Node) -> bool {
    let mut service = node.shared.service.write();
    let was_serving = service.is_serving();
    service.phase = LifecyclePhase::Stopping;
    if service.availability == Availability::Serving {
        service.availability = Availability::Unavailable;
    }
    was_serving
}

/// Closes the listeners and hands off clients and sessions, as far as possible within `limit`. `show` receives the progress.
/// Returns a message for the operator if sessions are lost although other nodes keep running.
pub async fn run(node: &Node, limit: Duration, show: &dyn Fn(RemainingClientCounts)) -> Option<String> {
    let began = Instant::now();
    refuse_clients(node).await;
    if node.occupancy().await == RemainingClientCounts::default() {
        return None;
    }
    let mut hand_over =
        ShutdownHandoff { node, show, peers: Vec::new(), clients: 0, moves: SessionMoveCounts::default() };
    let finish_limit = FINISH_LIMIT.min(limit / 4);
    let is_late = timeout_at(began + limit - finish_limit, hand_over.evacuate(limit / 3)).await.is_err();
    let _ = timeout(finish_limit, finish_handoffs(node)).await;
    let (clients, sessions) = (hand_over.clients, hand_over.moves.moved);
    if clients > 0 || sessions > 0 {
        tracing::warn!(target: NOTICE, clients, sessions, time = ?began.elapsed(), "the node has handed over");
    }
    let cause = if is_late { Some("node.stop_timeout is too short") } else { handoff_failure_reason(&hand_over.peers) };
    report_remaining_sessions(node, cause).await
}

struct ShutdownHandoff<'a> {
    node: &'a Node,
    show: &'a dyn Fn(RemainingClientCounts),
    /// The latest handoff status of each peer that is not stopping.
    peers: Vec<PeerHandoffStatus>,
    clients: usize,
    moves: SessionMoveCounts,
}

impl ShutdownHandoff<'_> {
    async fn evacuate(&mut self, time_for_clients: Duration) {
        let node = self.node;
        self.peers = staying_peers(node).await;
        if self.peers.is_empty() {
            return;
        }
        let all_peers_stop = async {
            while !staying_peers(node).await.is_empty() {
                sleep(STATUS_POLL_EVERY).await;
            }
        };
        tokio::select! {
            () = self.evict_all_clients(time_for_clients) => {}
            () = all_peers_stop => {}
        }
        self.move_all_sessions().await;
    }

    async fn evict_all_clients(&mut self, time: Duration) {
        let began = Instant::now();
        let rate =
            CLIENTS_A_SECOND.max(self.measure_and_show_occupancy().await.connections as f64 / time.as_secs_f64());
        while self.measure_and_show_occupancy().await.connections > 0 {
            sleep(PAUSE).await;
            let due = (rate * began.elapsed().as_secs_f64()) as usize;
            self.evict_clients(due.saturating_sub(self.clients)).await;
        }
    }

    /// Moves all sessions to peers. Keeps waiting even if no peer accepts sessions: a peer may accept later, and a client
    /// that reconnects elsewhere fetches its own session.
    async fn move_all_sessions(&mut self) {
        let (mut least, mut progress_at, mut rounds) = (u64::MAX, Instant::now(), 0);
        loop {
            let RemainingClientCounts { connections, sessions, wills } = self.measure_and_show_occupancy().await;
            let left = connections + sessions + wills;
            if left < least {
                (least, progress_at, rounds) = (left, Instant::now(), 0);
            }
            if left == 0 || (rounds >= ROUNDS_MIN && progress_at.elapsed() >= PATIENCE) {
                return;
            }
            self.peers = staying_peers(self.node).await;
            if self.peers.is_empty() {
                return;
            }
            // Evict the connections that were still waiting for their sessions during the first eviction.
            self.evict_clients(usize::MAX).await;
            let recipients = self.peers.iter().filter(|peer| peer.handoff_status == HandoffStatus::Recipient);
            let recipients: Vec<_> = recipients.map(|peer| peer.destination).collect();
            self.node.shards.iter().for_each(|shard| shard.tell(ClientCommand::PassOnWills(recipients.clone())));
            self.node.push_sessions(SESSIONS_A_PUSH, &recipients, &mut self.moves).await;
            rounds += 1;
            sleep(PAUSE).await;
        }
    }

    async fn evict_clients(&mut self, count: usize) {
        self.clients += self.node.evict_clients(count, self.node.settings().node.stop_will_delay).await;
    }

    async fn measure_and_show_occupancy(&self) -> RemainingClientCounts {
        let occupancy = self.node.occupancy().await;
        (self.show)(occupancy);
        occupancy
    }
}

/// Closes the listeners, so that a load balancer tries another node. A CONNACK with an error would instead reach the client.
async fn refuse_clients(node: &Node) {
    let server_reference = node.shared.service.read().server_reference();
    node.shared.service.write().availability = Availability::Refusing { server_reference };
    node.listeners.begin_stop();
    node.ask_all(ShardCommand::UnlistenAll).await;
}

async fn staying_peers(node: &Node) -> Vec<PeerHandoffStatus> {
    node.handoff_statuses().await.into_iter().filter(|peer| peer.handoff_status != HandoffStatus::Stopping).collect()
}

/// Waits until no session is being transferred, and the peers have received the last handoff messages.
async fn finish_handoffs(node: &Node) {
    while node.query_all_shards(|view| view.shard.has_handoffs()).await.contains(&true) {
        sleep(PAUSE).await;
    }
    node.ask_all(ShardCommand::Barrier).await;
    while node.control.ask(ControlCommand::HasQueuedHandoffs).await == Ok(true) {
        sleep(PAUSE).await;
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
async fn report_remaining_sessions(node: &Node, cause: Option<&str>) -> Option<String> {
    let stored: u64 = node.query_all_shards(|view| view.shard.gauges().sessions_stored).await.iter().sum();
    if stored > 0 && cause.is_some() {
        tracing::warn!(
            sessions = stored,
            cause,
            "sessions stay on the disk of this node, and get no messages until it starts again"
        );
    }
    let sessions: usize = node.query_all_shards(|view| view.shard.sessions_in_memory()).await.iter().sum();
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
