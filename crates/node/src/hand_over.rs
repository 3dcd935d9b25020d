//! A node that stops gives its clients, its sessions and its held wills to the nodes that stay (ADR 0045). Replicated sessions need no
//! move: see [`crate::replica::hand_over`].

use std::time::Duration;

use broker::{Moves, Occupancy};
use platform::log::NOTICE;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::availability::{Availability, Phase, Stance};
use crate::control::message::{ControlCommand, PeerStance};
use crate::handle::Node;
use crate::shard::message::{ClientCommand, ShardCommand};

/// Clients that leave in a second, unless they would then need more than a third of the time.
const CLIENTS_A_SECOND: f64 = 2_000.0;
/// Sessions of one push. The recipients are chosen anew for the next one.
const SESSIONS_A_PUSH: usize = 16_000;
/// The node gives up when nothing has left it for this time and in this number of rounds.
const PATIENCE: Duration = Duration::from_secs(5);
const ROUNDS_MIN: u32 = 3;
/// Time for the handoffs that are under way at the end.
const FINISH_LIMIT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(10);
const STANCES_EVERY: Duration = Duration::from_millis(250);

/// Lets the health checks fail. Returns whether they have passed until now.
pub fn begin_stop(node: &Node) -> bool {
    let mut service = node.shared.service.write();
    let was_serving = service.is_serving();
    service.phase = Phase::Stopping;
    if service.availability == Availability::Serving {
        service.availability = Availability::Unavailable;
    }
    was_serving
}

/// Closes the listeners and empties the node, as far as that is possible within `limit`. `show` gets the progress. Returns a sentence
/// for the operator if sessions are lost although other nodes stay.
pub async fn run(node: &Node, limit: Duration, show: &dyn Fn(Occupancy)) -> Option<String> {
    let began = Instant::now();
    refuse_clients(node).await;
    if node.occupancy().await == Occupancy::default() {
        return None;
    }
    let mut hand_over = HandOver { node, show, peers: Vec::new(), clients: 0, moves: Moves::default() };
    let finish_limit = FINISH_LIMIT.min(limit / 4);
    let is_late = timeout_at(began + limit - finish_limit, hand_over.empty_node(limit / 3)).await.is_err();
    let _ = timeout(finish_limit, finish_handoffs(node)).await;
    let (clients, sessions) = (hand_over.clients, hand_over.moves.moved);
    if clients > 0 || sessions > 0 {
        tracing::warn!(target: NOTICE, clients, sessions, time = ?began.elapsed(), "the node has handed over");
    }
    let cause = if is_late { Some("node.stop_timeout is too short") } else { obstacle(&hand_over.peers) };
    report_rest(node, cause).await
}

struct HandOver<'a> {
    node: &'a Node,
    show: &'a dyn Fn(Occupancy),
    /// The latest answers of the nodes that stay.
    peers: Vec<PeerStance>,
    clients: usize,
    moves: Moves,
}

impl HandOver<'_> {
    async fn empty_node(&mut self, time_for_clients: Duration) {
        let node = self.node;
        self.peers = staying_peers(node).await;
        if self.peers.is_empty() {
            return;
        }
        let all_peers_stop = async {
            while !staying_peers(node).await.is_empty() {
                sleep(STANCES_EVERY).await;
            }
        };
        tokio::select! {
            () = self.evict_all(time_for_clients) => {}
            () = all_peers_stop => {}
        }
        self.move_all().await;
    }

    async fn evict_all(&mut self, time: Duration) {
        let began = Instant::now();
        let rate = CLIENTS_A_SECOND.max(self.occupancy().await.connections as f64 / time.as_secs_f64());
        while self.occupancy().await.connections > 0 {
            sleep(PAUSE).await;
            let due = (rate * began.elapsed().as_secs_f64()) as usize;
            self.evict(due.saturating_sub(self.clients)).await;
        }
    }

    /// Also waits without a recipient: a peer may become one, and clients fetch their sessions from nodes of any release.
    async fn move_all(&mut self) {
        let (mut least, mut progress_at, mut rounds) = (u64::MAX, Instant::now(), 0);
        loop {
            let Occupancy { connections, sessions, wills } = self.occupancy().await;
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
            // These connections were waiting for their sessions when the others left.
            self.evict(usize::MAX).await;
            let recipients = self.peers.iter().filter(|peer| peer.stance == Stance::Recipient);
            let recipients: Vec<_> = recipients.map(|peer| peer.destination).collect();
            self.node
                .shards
                .iter()
                .for_each(|shard| shard.tell(ClientCommand::PassOnWills(recipients.clone())));
            self.node.push(SESSIONS_A_PUSH, &recipients, &mut self.moves).await;
            rounds += 1;
            sleep(PAUSE).await;
        }
    }

    async fn evict(&mut self, count: usize) {
        self.clients += self.node.evict_clients(count, self.node.settings().node.stop_will_delay).await;
    }

    async fn occupancy(&self) -> Occupancy {
        let occupancy = self.node.occupancy().await;
        (self.show)(occupancy);
        occupancy
    }
}

/// Closed ports make a load balancer try another node, where a refusing CONNACK would reach the client.
async fn refuse_clients(node: &Node) {
    let server_reference = node.shared.service.read().server_reference();
    node.shared.service.write().availability = Availability::Refusing { server_reference };
    node.listeners.begin_stop();
    node.ask_all(ShardCommand::UnlistenAll).await;
}

async fn staying_peers(node: &Node) -> Vec<PeerStance> {
    node.stances().await.into_iter().filter(|peer| peer.stance != Stance::Stopping).collect()
}

/// Waits until no session is in transit, and the peers have the last messages about those that have left.
async fn finish_handoffs(node: &Node) {
    while node.query(|view| view.shard.has_handoffs()).await.contains(&true) {
        sleep(PAUSE).await;
    }
    node.ask_all(ShardCommand::Barrier).await;
    while node.control.ask(ControlCommand::HasQueuedHandoffs).await == Ok(true) {
        sleep(PAUSE).await;
    }
    node.stances().await;
}

/// The reason why these nodes have not taken a session; `None` if no node stays.
fn obstacle(peers: &[PeerStance]) -> Option<&'static str> {
    let any = |stance| peers.iter().any(|peer| peer.stance == stance);
    if any(Stance::Recipient) {
        Some("the other nodes have declined them: check their memory and their session_durability")
    } else if any(Stance::NotNow) {
        Some("the other nodes are starting, evacuated, short of memory or silent")
    } else {
        any(Stance::Outdated).then_some("the other nodes run an earlier release")
    }
}

/// Logs the sessions that are still here.
async fn report_rest(node: &Node, cause: Option<&str>) -> Option<String> {
    let stored: u64 = node.query(|view| view.shard.gauges().sessions_stored).await.iter().sum();
    if stored > 0 && cause.is_some() {
        tracing::warn!(
            sessions = stored,
            cause,
            "sessions stay on the disk of this node, and get no messages until it starts again"
        );
    }
    let sessions: usize = node.query(|view| view.shard.sessions_in_memory()).await.iter().sum();
    match cause {
        _ if sessions == 0 => {}
        None => {
            tracing::warn!(sessions, "sessions in memory end with this node: no other node can take them")
        }
        Some(cause) => {
            tracing::error!(
                sessions,
                cause,
                "sessions in memory could not move to another node, and are lost"
            );
            return Some(format!("sessions in memory are lost ({sessions}): {cause}"));
        }
    }
    None
}
