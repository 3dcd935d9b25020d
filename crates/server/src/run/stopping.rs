//! The steps of a stop, and their shares of `node.stop_timeout`.

use std::time::Duration;

use node::{RemainingClientCounts, hand_over, service_manager};
use platform::log::NOTICE;
use tokio::task::spawn_local;
use tokio::time::Instant;

use super::RunningNode;
use crate::stop;
use crate::stop_progress::ProgressWriter;

/// Time limit for moving sessions into the Raft log at a switch to `quorum`. `FLUSH_LIMIT` is for clients' last reads.
const ADOPT_LIMIT: Duration = Duration::from_secs(4);
const FLUSH_LIMIT: Duration = Duration::from_secs(4);
const STILL_NEEDED: &str = "The node has stopped before other nodes had taken over its session groups, and may have the only copy \
                            of some. Keep its data and start it again. `emqx_ctl cluster leave` waits until its replicas have moved";

impl RunningNode {
    /// Stops the node: first the health checks and discovery, then the clients and their sessions, the cluster, and the disk last.
    pub(super) async fn stop(mut self) {
        let settings = self.node.settings();
        let limit = settings.node.stop_timeout;
        let deadline = Instant::now() + limit;
        let time_left = || deadline.saturating_duration_since(Instant::now());
        stop::set_time_limit(limit);
        let was_serving = hand_over::begin_stop(&self.node);
        tracing::warn!(target: NOTICE, "the node stops");
        service_manager::notify_stopping(limit);
        self.admin.end_rebalance();
        let progress = ProgressWriter::start(&settings.node.data_dir, limit);
        let wait = settings.node.stop_wait_health_check;
        if was_serving && !wait.is_zero() {
            stop::set_current_step("the load balancer to take this node out");
            progress.set_text(format!("Waiting {wait:?} for the load balancer to take this node out"));
            tokio::time::sleep(wait).await;
        }

        stop::set_current_step("discovery to take back the entry of this node");
        if let Some(discovering) = self.discovering {
            let _ = tokio::time::timeout(time_left() / 4, discovering.stop()).await;
        }
        self.admin.abort_tasks();

        stop::set_current_step("sessions to be replicated");
        let adopt_until = Instant::now() + ADOPT_LIMIT.min(time_left() / 2);
        self.node.replicate_before_mode_switch(&settings, adopt_until).await;
        // Tell the other Raft replicas about the stop now, so that they prepare while the clients leave.
        self.node.set_replica_stopping(true).await;

        stop::set_current_step("other nodes to take over clients and sessions");
        let show = |RemainingClientCounts { connections, sessions, wills }| {
            progress.set_text(format!(
                "Handing over: {connections} clients, {sessions} sessions and {wills} wills are left"
            ));
        };
        let left = time_left();
        let loss = hand_over::run(&self.node, left - stop::LAST_STEPS.min(left / 3), &show).await;
        for task in self.background {
            task.abort();
        }

        let left = stop::LAST_STEPS.min(time_left());
        stop::set_time_limit(left);
        // The last sixth of the time is reserved for telling the other members and for the disk.
        let send_until = Instant::now() + left * 5 / 6;
        stop::set_current_step("clients to take their last messages");
        self.node.drain(FLUSH_LIMIT.min(left / 2)).await;
        let _ = tokio::time::timeout_at(send_until, self.gateways.stop()).await;
        let sending = spawn_local(async move { self.integration.stop().await });
        let has_heirs = self.node.has_delayed_copies() && self.node.has_peers();
        if !has_heirs && let count @ 1.. = self.node.delayed_count() {
            tracing::warn!(count, "delayed messages stay on this node, and wait until it starts again");
        }

        stop::set_current_step("other nodes to take over the replicated sessions");
        // Without a division, each other node has a copy even if the votes have not moved.
        let is_still_needed = !self.node.hand_over_vote(send_until).await && self.node.is_divided();

        stop::set_current_step("rules, web hooks and bridges to send their last records");
        if tokio::time::timeout_at(send_until, sending).await.is_err() {
            tracing::error!("the stop leaves no more time for buffers: their records in memory are lost");
        }

        self.accepting_peers.abort();
        stop::set_current_step("the other members to be told");
        let _ = self.control.stop.send(());
        let _ = self.control.task.await;
        self.admin.stop().await;

        stop::set_current_step("the disk");
        self.node.stop_shards();
        for thread in self.shard_threads {
            if thread.join().is_err() {
                tracing::error!("a shard's thread has panicked");
            }
        }
        self.disk.stop_by(send_until.into_std());
        progress.end(loss, is_still_needed.then_some(STILL_NEEDED));
        tracing::warn!(target: NOTICE, "the node has stopped");
    }
}
