//! Wipes this node when it joins, leaves or was removed from a cluster: its data is copied aside and deleted, then it starts as
//! an empty node.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::{DiscoveryMode, WipeReason};
use mqtt::Now;
use tokio::sync::oneshot;

use super::Control;
use super::message::{ControlCommand, ControlHandle};
use super::wire_ids::{ACCESS, REGISTRATIONS, TABLES};
use crate::events::NodeEvent;
use crate::replica::{self, ReplicaMessage};
use crate::shard::message::ShardCommand;

/// Delay before a failed backup is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Interval of the log lines while the disk delays the deletion.
const REMIND_EVERY: Duration = Duration::from_secs(10);

/// Whether the rule engine's rules have arrived after a join. Until they run, acknowledged messages would miss their sinks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RuleEngineJoinState {
    Missing,
    Arrived(Now),
    Running,
}

/// Describes for the log file how a node that is out of its cluster can return.
fn rejoin_hint(discovery: DiscoveryMode, discovers: bool) -> &'static str {
    match discovery {
        _ if !discovers => "It stays out until `emqx_ctl cluster join`",
        DiscoveryMode::On => {
            "Automatic discovery joins it again as a new member; `emqx_ctl cluster discovery off` prevents that"
        }
        DiscoveryMode::OffUntilStart => {
            "It stays out until its next start, or `emqx_ctl cluster discovery on`; `emqx_ctl cluster discovery off` keeps it out \
             for good"
        }
        DiscoveryMode::Off => "It stays out until `emqx_ctl cluster discovery on`, or a join",
    }
}

fn log_wipe_reason(why: &WipeReason, next: &str) {
    match why {
        WipeReason::Join(name) => {
            tracing::warn!(node = %name, "this node joins a cluster; its data is moved aside, to data/backup");
        }
        WipeReason::Leave => {
            tracing::warn!("this node leaves its cluster; its data is moved aside, to data/backup. {next}");
        }
        WipeReason::ForcedOut { by } => tracing::warn!(
            %by,
            "this node was removed from its cluster; its data is moved aside, to data/backup. {next}"
        ),
    }
}

impl Control {
    /// Decides whether clients are admitted. They are refused while this node waits for a join or for old nodes to stop, and
    /// after a wipe until the users and bans of the new cluster have arrived and its rules are running.
    pub(super) fn update_client_admission(&mut self) {
        let has_waited = std::mem::replace(&mut self.waits_for_join, self.node.replaced_member().is_some());
        if !self.node.awaits_map(ACCESS) {
            self.fx.data.merge_migrated_data();
        }
        if self.node.awaits_map(ACCESS) {
            self.joined_rules = RuleEngineJoinState::Missing;
        } else if self.node.members().nth(1).is_none() {
            self.joined_rules = RuleEngineJoinState::Running;
        } else if self.joined_rules == RuleEngineJoinState::Missing {
            self.joined_rules = RuleEngineJoinState::Arrived(self.fx.clock.now());
            self.fx.watchers.notify(NodeEvent::RecordsReplaced);
        }
        // A forgotten old node that keeps probing must not close the members of a working cluster when they restart.
        let seeks_cluster = self.discovers && self.has_started_alone;
        let belongs = |name: &cluster::NodeName| seeks_cluster || self.node.members().any(|(it, _)| it.name == *name);
        let is_among_old_nodes = self.fx.dialer.bus.old_nodes.any_precedes(self.started, belongs);
        let is_closed = self.waits_for_join || self.joined_rules != RuleEngineJoinState::Running || is_among_old_nodes;
        let was_closed = self.fx.is_closed.swap(is_closed, Ordering::AcqRel);
        if self.waits_for_join && !has_waited {
            self.fx.shards.iter().for_each(|shard| shard.tell(ShardCommand::DisconnectAll));
            self.discovery.start_round();
        }
        if was_closed && !is_closed {
            super::recheck_acl(&self.fx.shards);
        }
        if was_closed && !is_closed && self.node.members().nth(1).is_none() {
            self.fx.data.registrations.restore_installation_marker();
            self.fx.watchers.notify(NodeEvent::LeftCluster);
        }
        self.fx.data.registrations.set_awaiting_cluster_data(self.node.awaits_map(REGISTRATIONS));
    }

    pub(super) fn rules_arrived_at(&self) -> Option<Now> {
        if let RuleEngineJoinState::Arrived(at) = self.joined_rules { Some(at) } else { None }
    }

    /// Records that the rules are running. `arrived_at` distinguishes the rules of this join from those of an earlier join.
    pub(super) fn record_rules_running(&mut self, arrived_at: Now) {
        if self.joined_rules == RuleEngineJoinState::Arrived(arrived_at) {
            self.joined_rules = RuleEngineJoinState::Running;
            self.update_client_admission();
        }
    }

    /// Ends all clients and sessions, backs up and deletes the data, and then resumes the cluster state machine.
    pub(super) fn begin_wipe(&mut self, why: WipeReason) {
        log_wipe_reason(&why, rejoin_hint(self.node.discovery_mode(), self.discovers));
        // The sessions of a node that leaves stay with its cluster.
        let import = matches!(why, WipeReason::Join(_)).then(consensus::Fork::default);
        let shards = self.fx.shards.clone();
        let control = ControlHandle { sender: self.fx.control.clone() };
        tokio::task::spawn_local(async move {
            for shard in &shards {
                let _ = shard.ask(ShardCommand::Wipe).await;
            }
            // The barrier ensures that all notifications caused by the wipe reach the control thread before the next step.
            for shard in &shards {
                let _ = shard.ask(ShardCommand::Barrier).await;
            }
            let Some(mut deleted) = move_data_aside(&control, &why).await else { return };
            // Wait until the deletion is on disk: after a crash, old data must not reappear under the new identity.
            while tokio::time::timeout(REMIND_EVERY, &mut deleted).await.is_err() {
                tracing::error!(
                    "this node changes its cluster as soon as the disk accepts writes: free some disk space"
                );
            }
            replica::ask_replica(&shards, |reply| ReplicaMessage::Wipe(import, reply)).await;
            control.tell(ControlCommand::StartAnew);
        });
    }

    /// Copies all data to the backup directory and deletes it. The receiver is signalled when the deletion is on disk.
    pub(super) fn move_data_aside(&mut self, why: &WipeReason) -> io::Result<oneshot::Receiver<()>> {
        self.fx.data.back_up()?;
        if matches!(why, WipeReason::Join(_)) {
            self.fx.data.set_migrated_data_aside()?;
        }
        self.clear_exclusive_filters();
        self.has_stored_sessions = false;
        self.fx.data.wipe(why);
        self.fx.watchers.notify(NodeEvent::Wiped);
        for node in self.fx.peers.ids() {
            self.fx.forget_node(node);
        }
        let (done, deleted) = oneshot::channel();
        self.fx.data.disk.sync(Box::new(move || {
            let _ = done.send(());
        }));
        Ok(deleted)
    }

    /// Resumes the cluster state machine as an empty node after a wipe.
    pub(super) fn resume_after_wipe(&mut self) {
        let now = self.fx.clock.cluster_now();
        self.node.finish_wipe(now, &mut self.fx);
        if !self.node.awaits_map(ACCESS) {
            // Start discovery now, because the next regular round may be half a minute away.
            self.discovery.start_round();
        }
        // Announce all entries of this node's tables, even those whose removal is still queued, so that the table digest is
        // correct after that removal.
        for table in TABLES {
            let mut entries: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
            cluster::Effects::own_entries(&mut self.fx, table, None, &mut |key, value| {
                entries.push((key.to_vec(), value.to_vec()));
                true
            });
            for (key, value) in entries {
                self.node.record_table_change(table, &key, None, Some(&value));
            }
        }
    }
}

/// Backs up and deletes the data, retrying until the backup succeeds. Returns `None` if the node is stopping.
async fn move_data_aside(control: &ControlHandle, why: &WipeReason) -> Option<oneshot::Receiver<()>> {
    loop {
        match control.ask(|reply| ControlCommand::MoveDataAside(why.clone(), reply)).await {
            Ok(Ok(deleted)) => return Some(deleted),
            Ok(Err(error)) => {
                tracing::error!(%error, "the data of this node cannot be copied to data/backup, and is not deleted before that: trying again");
                tokio::time::sleep(RETRY_AFTER).await;
            }
            Err(_) => return None,
        }
    }
}
