//! The steps of a stop, and their shares of `node.stop_timeout`.

use std::time::Duration;

use broker::RemainingClientCounts;
use consensus::StopRisk;
use mqtt::Now;

use self::StopProgress::{Text, TimeLimit, WaitsFor};
use super::driver::{LifecycleDriver, NodeFacts};
use super::hand_over::{FLUSH_LIMIT, flush, hand_over_clients, report_remaining_sessions};
use super::replicas::{announce_stop, replicate_before_mode_switch, wait_for_consent, wait_for_copies};
use crate::NOTICE;

/// Time limit for the last waits for other hosts, after the handover of clients and replicas. It also applies if the stop never begins.
pub const LAST_STEPS: Duration = Duration::from_secs(9);
/// Time for the links to send the last messages before control ends.
pub const FAREWELL: Duration = Duration::from_millis(100);
/// Time limit for moving sessions into the Raft log at a switch to `quorum`.
const ADOPT_LIMIT: Duration = Duration::from_secs(4);
const STILL_NEEDED: &str = "The node has stopped before other nodes had taken over its session groups, and may have the only copy \
                            of some. Keep its data and start it again. `flockmq cluster leave` waits until its replicas have moved";
const ONE_COPY: &str = "some session groups go on with one copy, until the other nodes have made more";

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
    /// The hand-over has failed. This comes before the last steps, during which the watchdog may end the process.
    Failed(StopOutcome),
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
    let NodeFacts { stop: settings, replicates, is_divided, .. } = node.facts().await;
    let deadline = node.after(settings.timeout);
    show(TimeLimit(settings.timeout));
    tracing::warn!(target: NOTICE, "the node stops");
    run(StopStep::Announce).await;
    if is_divided {
        // Copies take longest, and need not wait for the load balancer.
        announce_stop(node).await;
    }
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
    announce_stop(node).await;

    show(WaitsFor("other nodes to take over clients and sessions"));
    let show_counts = |RemainingClientCounts { connections, sessions, wills }| {
        show(Text(format!("Handing over: {connections} clients, {sessions} sessions and {wills} wills are left")));
    };
    let left = node.until(deadline);
    let last_steps_at = node.after(left - LAST_STEPS.min(left / 3));
    node.service().refuse_clients();
    // A closed listener makes a load balancer try another node. A CONNACK with an error would instead reach the client.
    node.close_listeners().await;
    let cause = hand_over_clients(node, node.until(last_steps_at), &show_counts).await;
    let warning = report_remaining_sessions(node, cause).await;
    show(WaitsFor("other nodes to copy the replicated sessions"));
    node.timeout(node.until(last_steps_at), wait_for_copies(node)).await;
    run(StopStep::EndBackgroundTasks).await;

    let left = LAST_STEPS.min(node.until(deadline));
    show(TimeLimit(left));
    // At least the last sixth of the time is left for telling the other members and for the disk.
    let send_until = node.after(left * 5 / 6);
    show(WaitsFor("clients to take their last messages"));
    for shard in 0..node.shard_count() {
        node.drain_shard(shard).await;
    }
    flush(node, FLUSH_LIMIT.min(left / 2)).await;
    run(StopStep::AbandonOutput).await;
    node.timeout(node.until(send_until), run(StopStep::StopGateways)).await;
    run(StopStep::CloseSinks).await;
    let NodeFacts { has_delayed_copies, has_peers, delayed_count: count, .. } = node.facts().await;
    if count > 0 && !(has_delayed_copies && has_peers) {
        tracing::warn!(count, "delayed messages stay on this node, and wait until it starts again");
    }

    show(WaitsFor("other nodes to take over the replicated sessions"));
    let risk = wait_for_consent(node, node.until(send_until)).await;
    let failure = (risk >= StopRisk::NoQuorum).then_some(STILL_NEEDED);
    let warning = warning.or_else(|| (risk == StopRisk::OneCopy).then(|| ONE_COPY.to_owned()));
    if failure.is_some() {
        show(StopProgress::Failed(StopOutcome { warning: warning.clone(), failure }));
    }

    show(WaitsFor("rules, web hooks and bridges to send their last records"));
    if node.timeout(node.until(send_until), run(StopStep::AwaitSinks)).await.is_none() {
        tracing::error!("the stop leaves no more time for buffers: their records in memory are lost");
    }

    // No further step waits for another host. To end the process early would only lose what a busy disk has not written yet.
    show(TimeLimit(node.until(deadline)));
    show(WaitsFor("the other members to be told"));
    run(StopStep::TellMembers).await;
    show(WaitsFor("the disk"));
    run(StopStep::CloseDisk(send_until)).await;
    StopOutcome { warning, failure }
}
