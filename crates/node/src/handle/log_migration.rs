//! The step of a start that moves the sessions of stored session logs into the Raft log. A session stays in its log until that
//! is committed, so a crash loses none (decisions/replication.md#one-durable-engine).

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::{MigrationProgress, StoredSession};
use platform::task::spawn_local;
use tokio::sync::oneshot;

use super::Node;
use crate::downtime::unconfirmed_downtime_ms;
use crate::log_migration::SessionLogs;
use crate::replica::is_replication_enabled;
use crate::settings::broker_settings;
use crate::shard::message::{ShardCommand, home_shard_index};

/// Time without progress after which the log says why the start waits.
const WARN_AFTER: Duration = Duration::from_secs(15);
const POLL_EVERY: Duration = Duration::from_millis(10);
/// Number of sessions for which the replica is asked at once.
const SESSIONS_A_QUERY: usize = 10_000;

impl Node {
    /// Returns when clients may connect. That has no time limit, as a session must not go on while the disk has an older state of it.
    pub async fn migrate_session_logs(self: &Arc<Self>, mut logs: SessionLogs) {
        let mut sessions = std::mem::take(&mut logs.sessions);
        let (count, began) = (sessions.len(), Instant::now());
        if count == 0 {
            return logs.delete();
        }
        // The wills of these sessions are checked against the ACL.
        self.apply_acl_file().await;
        if is_replication_enabled(&self.settings()) {
            sessions = self.without_replicated_state(sessions, logs.has_begun()).await;
        }
        Wait::new().during(count, logs.record_finished(&[])).await;
        self.restore_sessions(sessions).await;
        // A task of its own goes on during a stop, and for the sessions that are too large.
        let (ready, is_ready) = oneshot::channel();
        spawn_local(self.clone().follow_migration(logs, ready));
        _ = is_ready.await;
        tracing::info!(count, time = ?began.elapsed(), "the sessions of the last run are back");
    }

    /// Removes what an interrupted start has already moved, and what a newer session of the same client has replaced.
    async fn without_replicated_state(
        &self,
        mut sessions: Vec<StoredSession>,
        is_repeated: bool,
    ) -> Vec<StoredSession> {
        self.wait_for_replica().await;
        // A replica without a leader may not know all sessions yet.
        let mut wait = Wait::new();
        while self
            .query_shard(0, |view| view.shard.raft_log().has_raft_log() && !view.shard.raft_log().can_adopt())
            .await
            == Ok(true)
        {
            wait.pause(sessions.len()).await;
        }
        let mut left = Vec::new();
        while !sessions.is_empty() {
            let part = sessions.split_off(sessions.len().saturating_sub(SESSIONS_A_QUERY));
            let ids = Vec::from_iter(part.iter().map(|session| session.client_id().to_owned()));
            let asked = self.query_shard(0, move |view| {
                Vec::from_iter(ids.iter().map(|id| view.replica.filter(|it| it.is_adopted(id))?.client(id)))
            });
            let mut replicated = asked.await.unwrap_or_default().into_iter();
            for mut session in part {
                if replicated.next().flatten().is_none_or(|newer| session.yield_to(&newer, is_repeated)) {
                    left.push(session);
                }
            }
        }
        left
    }

    async fn restore_sessions(&self, sessions: Vec<StoredSession>) {
        let settings = self.settings();
        let mut by_shard: Vec<Vec<_>> = self.shards.iter().map(|_| Vec::new()).collect();
        let unconfirmed = unconfirmed_downtime_ms(&settings.node.data_dir, &self.shared.clock);
        let of_broker = broker_settings(&settings);
        for mut session in sessions {
            session.discount_offline_time(unconfirmed);
            let zone = of_broker.zone(session.zone());
            by_shard[home_shard_index(session.client_id(), self.shards.len())].push((session, zone));
        }
        for (shard, sessions) in self.shards.iter().zip(by_shard) {
            _ = shard.ask(|reply| ShardCommand::Restore { sessions, reply }).await;
        }
    }

    /// Records the sessions that are finished, and deletes the logs after the last one. Drops `ready` when none waits any more.
    /// Returns `None` if the logs have to stay for the next start.
    async fn follow_migration(self: Arc<Self>, mut logs: SessionLogs, ready: oneshot::Sender<()>) -> Option<()> {
        let (mut ready, mut wait) = (Some(ready), Wait::new());
        loop {
            let (mut waiting, mut too_large) = (0, 0);
            for shard in 0..self.shards.len() {
                let progress = self.committed_progress(shard, &mut wait).await?;
                if !progress.finished.is_empty() {
                    wait.during(progress.waiting, logs.record_finished(&progress.finished)).await;
                    wait = Wait::new();
                }
                (waiting, too_large) = (waiting + progress.waiting, too_large + progress.too_large);
            }
            if waiting + too_large == 0 {
                logs.delete();
                return Some(());
            }
            if ready.take_if(|_| waiting == 0).is_some() {
                tracing::warn!(
                    sessions = too_large,
                    "stored sessions are too large to replicate until their clients take messages"
                );
            }
            if ready.is_some() { wait.pause(waiting).await } else { tokio::time::sleep(Duration::from_secs(1)).await }
        }
    }

    /// Takes the progress of a shard, and waits until the Raft log has committed it.
    async fn committed_progress(&self, shard: usize, wait: &mut Wait) -> Option<MigrationProgress> {
        let progress = self.shards[shard].ask(ShardCommand::MigrationProgress).await.ok()?;
        let at = progress.position;
        loop {
            let asked = self.query_shard(shard, move |view| {
                (view.shard.raft_log().is_committed_for_all(at), view.shard.raft_log().is_lost(at))
            });
            match asked.await.ok()? {
                (true, _) => return Some(progress),
                (_, true) => {
                    tracing::error!("the Raft log has not confirmed the stored sessions: the next start tries again");
                    return None;
                }
                _ => wait.pause(progress.finished.len() + progress.waiting).await,
            }
        }
    }
}

/// A wait of the start, with the time of its last progress or warning.
struct Wait(Instant);

impl Wait {
    fn new() -> Wait {
        Wait(Instant::now())
    }

    /// Waits for a write, which a full disk holds up.
    async fn during(&mut self, sessions: usize, write: impl Future<Output = ()>) {
        let mut write = std::pin::pin!(write);
        loop {
            tokio::select! {
                () = &mut write => return,
                () = self.pause(sessions) => {}
            }
        }
    }

    async fn pause(&mut self, sessions: usize) {
        if self.0.elapsed() > WARN_AFTER {
            tracing::warn!(
                sessions,
                "the start waits until the stored sessions are replicated: start or remove all members, and check disk and memory"
            );
            self.0 = Instant::now();
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}
