//! The steps of a start and a stop that involve the threads of the node. The crate `server` sets their order.

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::StoredSession;
use tokio::task::{JoinHandle, spawn_local};

use super::Node;
use crate::control::message::{CatchUpProgress, ControlCommand};
use crate::listeners::crl;
use crate::ready::StartupReporter;
use crate::settings::broker_settings;
use crate::shard::message::{ShardCommand, ShardMessage, home_shard_index, send_to_all_shards};
use crate::{delayed, downtime, drop_alarms, expiry, reclaim};

/// Maximum time that clients wait at a start for the tables of the members that answer.
const COPY_LIMIT: Duration = Duration::from_secs(30);

impl Node {
    /// Starts the tasks that remove expired records, and that watch the memory, the dropped messages and the edited ACL file.
    pub fn spawn_monitors(self: &Arc<Self>) -> Vec<JoinHandle<()>> {
        let Node { shards, control, drops, .. } = &**self;
        let node = self.clone();
        vec![
            spawn_local(self.clone().follow_acl_file()),
            spawn_local(expiry::sweep_expired_records(control.clone())),
            spawn_local(async move { control::memory::monitor_memory(&*node).await }),
            spawn_local(drop_alarms::run_drop_alarms(drops.clone(), shards.clone(), control.clone())),
        ]
    }

    /// Waits for the routes and the client ids of the other nodes. Without them a client would not find its session, and an acknowledged
    /// message would miss its subscribers. An ACL file that was edited there is in force afterwards.
    pub async fn catch_up_with_peers(&self, connect_until: Instant) {
        self.wait_for_tables_of_peers(connect_until).await;
        self.apply_acl_file().await;
    }

    async fn wait_for_tables_of_peers(&self, connect_until: Instant) {
        let began = Instant::now();
        loop {
            match self.control.ask(ControlCommand::CatchUp).await {
                Ok(CatchUpProgress::Connecting) if Instant::now() < connect_until => {}
                Ok(CatchUpProgress::Copying) if began.elapsed() < COPY_LIMIT => {}
                Ok(CatchUpProgress::Copying) => {
                    return tracing::warn!("the routes of a member are still missing: clients are let in without them");
                }
                _ => return,
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Gives the sessions of the last run to their shards, and waits until they are in the new session logs.
    pub async fn restore_sessions(&self, mut sessions: Vec<StoredSession>) {
        // The wills of these sessions are checked against the ACL.
        self.apply_acl_file().await;
        let are_imported = self.shared.session_logs.has_imported_sessions();
        if are_imported {
            self.skip_adopted_inflight(&mut sessions).await;
        }
        let settings = self.settings();
        let (count, began) = (sessions.len(), Instant::now());
        let mut by_shard: Vec<Vec<_>> = self.shards.iter().map(|_| Vec::new()).collect();
        let unconfirmed = downtime::unconfirmed_downtime_ms(&settings.node.data_dir);
        let of_broker = broker_settings(&settings);
        for mut session in sessions {
            session.discount_offline_time(unconfirmed);
            let zone = of_broker.zone(session.zone());
            by_shard[home_shard_index(session.client_id(), self.shards.len())].push((session, zone));
        }
        for (shard, sessions) in self.shards.iter().zip(by_shard) {
            let _ = shard.ask(|reply| ShardCommand::Restore { sessions, reply }).await;
            // When the barrier is answered, the shard has ended its turn, and so has written the restored sessions.
            let _ = shard.ask(ShardCommand::Barrier).await;
        }
        if are_imported {
            self.wait_for_adoption().await;
        }
        if self.shared.stores_sessions || self.shared.session_logs.has_logs_from_before_restart() {
            self.shared.session_logs.mark_restore_complete().await;
        }
        if count > 0 {
            tracing::info!(count, time = ?began.elapsed(), "the sessions of the last run are back");
        }
    }

    /// Fetches the certificate revocation lists of the listeners. Returns true if all could be fetched.
    pub async fn fetch_crls(&self, pace: config::RevocationPace) -> bool {
        crl::fetch_all_crls(&self.listeners, pace).await
    }

    /// Opens the listeners, and starts the tasks that run while the node serves.
    pub async fn start_serving(self: &Arc<Self>, ready: &StartupReporter, has_all_crls: bool) -> Vec<JoinHandle<()>> {
        let Node { shared, shards, control, listeners, .. } = &**self;
        let all = listeners.clone();
        let refresh = move |pace| crl::refresh_crls_periodically(all.clone(), pace, has_all_crls);
        let mut tasks = vec![spawn_local(self.clone().run_with_settings(|settings| settings.revocation, refresh))];
        if shared.stores_sessions {
            tasks.push(spawn_local(downtime::record_last_run(self.settings().node.data_dir.clone())));
        }
        listeners.open(shards, ready).await;
        let copies = delayed::copies::DelayedCopySynchronizer {
            delayed: shared.delayed.clone(),
            shard: shards[0].clone(),
            clock: shared.clock.clone(),
        };
        tasks.extend([
            spawn_local(listeners.clone().run_background_tasks(shards.clone(), control.clone())),
            spawn_local(delayed::scheduler::run(self.clone())),
            spawn_local(copies.run(self.live_settings())),
            spawn_local(reclaim::run(shared.memory.clone(), control.clone())),
        ]);
        tasks
    }

    /// Closes the listeners, tells all clients that the node stops, and waits up to `limit` for their output to be flushed.
    pub async fn drain(&self, limit: Duration) {
        self.listeners.begin_stop();
        for shard in &self.shards {
            let _ = shard.ask(ShardCommand::Drain).await;
        }
        let all_are_flushed = async {
            while self.ask_all(ShardCommand::Unflushed).await.iter().any(|count| *count > 0) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        if tokio::time::timeout(limit, all_are_flushed).await.is_err() {
            tracing::warn!("some clients did not take their last bytes and are cut off");
        }
        self.listeners.close_quic_connections().await;
        self.listeners.remove_socket_files();
        drop_alarms::report_shutdown_drops(&self.drops, &self.shards, &self.control).await;
    }

    /// Tells the shard threads to end.
    pub fn stop_shards(&self) {
        send_to_all_shards(&self.shards, || ShardMessage::Stop);
    }
}
