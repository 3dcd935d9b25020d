//! The steps of a stop, and their shares of `node.stop_timeout`.

use std::time::Duration;

use broker::RemainingClientCounts;
use mqtt::Now;

use self::StopProgress::{Text, TimeLimit, WaitsFor};
use super::driver::{LifecycleDriver, NodeFacts};
use super::hand_over::hand_over_clients;
use super::replicas::{Departure, replicate_before_mode_switch};
use crate::NOTICE;

/// Time limit for the last steps of a stop, after the handover of clients. It also applies if the stop never begins.
pub const LAST_STEPS: Duration = Duration::from_secs(9);
/// Time for the links to send the last messages before control ends.
pub const FAREWELL: Duration = Duration::from_millis(100);
/// Time limit for moving sessions into the Raft log at a switch to `quorum`. `FLUSH_LIMIT` is for clients' last reads.
const ADOPT_LIMIT: Duration = Duration::from_secs(4);
const FLUSH_LIMIT: Duration = Duration::from_secs(4);
const STILL_NEEDED: &str = "The node has stopped before other nodes had taken over its session groups, and may have the only copy \
                            of some. Keep its data and start it again. `emqx_ctl cluster leave` waits until its replicas have moved";

/// The steps of a stop that the driver runs, in their order.
#[derive(Clone, Copy, Debug)]
pub enum StopStep {
    /// Tells the service manager, and ends a rebalance.
    Announce,
    StopDiscovery,
    EndAdminTasks,
    /// Ends the monitors and the procedures of delayed messages.
    EndBackgroundTasks,
    /// Closes the last sockets. Messages that still wait for other nodes count as dropped.
    AbandonOutput,
    StopGateways,
    /// Lets rules, web hooks and bridges begin to send their last records.
    CloseSinks,
    AwaitSinks,
    /// Stops the cluster machine, waits for [`FAREWELL`], and closes the API.
    TellMembers,
    /// Ends the shards, and gives the disk time until then.
    CloseDisk(Now),
}

/// Reports to the operator, and to the watchdog that ends a process whose stop hangs.
#[derive(Debug)]
pub enum StopProgress {
    /// The time that the stop may still take.
    TimeLimit(Duration),
    WaitsFor(&'static str),
    Text(String),
}

/// The last texts for the operator.
#[derive(Debug)]
pub struct StopOutcome {
    pub warning: Option<String>,
    pub failure: Option<&'static str>,
}

/// Stops the node: first the health checks and discovery, then the clients and their sessions, the cluster, and the disk last.
pub async fn stop(
    node: &impl LifecycleDriver,
    show: impl Fn(StopProgress),
    mut run: impl AsyncFnMut(StopStep),
) -> StopOutcome {
    let was_serving = node.service().begin_stop();
    let NodeFacts { stop: settings, replicates, .. } = node.facts().await;
    let deadline = node.after(settings.timeout);
    show(TimeLimit(settings.timeout));
    tracing::warn!(target: NOTICE, "the node stops");
    run(StopStep::Announce).await;
    let wait = settings.health_check_wait;
    if was_serving && !wait.is_zero() {
        show(WaitsFor("the load balancer to take this node out"));
        show(Text(format!("Waiting {wait:?} for the load balancer to take this node out")));
        node.sleep(wait).await;
    }

    show(WaitsFor("discovery to take back the entry of this node"));
    node.timeout(node.until(deadline) / 4, run(StopStep::StopDiscovery)).await;
    run(StopStep::EndAdminTasks).await;

    show(WaitsFor("sessions to be replicated"));
    if !replicates {
        replicate_before_mode_switch(node, ADOPT_LIMIT.min(node.until(deadline) / 2)).await;
    }
    // The other Raft replicas prepare while the clients leave.
    Departure::Stop.announce(node).await;

    show(WaitsFor("other nodes to take over clients and sessions"));
    let show_counts = |RemainingClientCounts { connections, sessions, wills }| {
        show(Text(format!("Handing over: {connections} clients, {sessions} sessions and {wills} wills are left")));
    };
    let left = node.until(deadline);
    let warning = hand_over_clients(node, left - LAST_STEPS.min(left / 3), &show_counts).await;
    run(StopStep::EndBackgroundTasks).await;

    let left = LAST_STEPS.min(node.until(deadline));
    show(TimeLimit(left));
    // The last sixth of the time is reserved for telling the other members and for the disk.
    let send_until = node.after(left * 5 / 6);
    show(WaitsFor("clients to take their last messages"));
    drain(node, FLUSH_LIMIT.min(left / 2)).await;
    run(StopStep::AbandonOutput).await;
    node.timeout(node.until(send_until), run(StopStep::StopGateways)).await;
    run(StopStep::CloseSinks).await;
    let NodeFacts { has_delayed_copies, has_peers, delayed_count: count, .. } = node.facts().await;
    if count > 0 && !(has_delayed_copies && has_peers) {
        tracing::warn!(count, "delayed messages stay on this node, and wait until it starts again");
    }

    show(WaitsFor("other nodes to take over the replicated sessions"));
    let mut failure = None;
    if node.timeout(node.until(send_until), Departure::Stop.hand_over(node)).await.is_none() {
        tracing::error!(
            "the other nodes have not taken over the replicated sessions in time. If `emqx_ctl durable status` shows no quorum there, \
             start this node again and wait until they have caught up"
        );
        // Without a division, each other node has a copy even if the votes have not moved.
        failure = node.facts().await.is_divided.then_some(STILL_NEEDED);
    }

    show(WaitsFor("rules, web hooks and bridges to send their last records"));
    if node.timeout(node.until(send_until), run(StopStep::AwaitSinks)).await.is_none() {
        tracing::error!("the stop leaves no more time for buffers: their records in memory are lost");
    }

    show(WaitsFor("the other members to be told"));
    run(StopStep::TellMembers).await;
    show(WaitsFor("the disk"));
    run(StopStep::CloseDisk(send_until)).await;
    StopOutcome { warning, failure }
}

/// Tells all clients that the node stops, and waits up to `limit` for their output to be flushed.
async fn drain(node: &impl LifecycleDriver, limit: Duration) {
    for shard in 0..node.shard_count() {
        node.drain_shard(shard).await;
    }
    let all_are_flushed = async {
        while node.has_unflushed_output().await {
            node.sleep(Duration::from_millis(20)).await;
        }
    };
    if node.timeout(limit, all_are_flushed).await.is_none() {
        tracing::warn!("some clients did not take their last bytes and are cut off");
    }
}
