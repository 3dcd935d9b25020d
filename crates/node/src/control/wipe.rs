//! Wipes this node when it joins, leaves or was removed from a cluster: its data is copied aside and deleted, then it starts as
//! an empty node.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::{Discovery, Wipe};
use mqtt::Now;
use tokio::sync::oneshot;

use super::Control;
use super::message::{ControlCommand, ControlHandle};
use super::wire_ids::{ACCESS, REGISTRATIONS, TABLES};
use crate::events::NodeEvent;
use crate::replica::{self, ReplicaMessage};
use crate::shard::message::ShardCommand;

/// Pause before a failed copy is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Interval of the log lines while the disk delays the deletion.
const REMIND_EVERY: Duration = Duration::from_secs(10);

/// The rules of the cluster that this node has joined last. Without them it would acknowledge messages that no sink gets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JoinedRules {
    Missing,
    Arrived(Now),
    Running,
}

/// Describes for the log file how a node that is out of its cluster can return.
fn next_step(discovery: Discovery, discovers: bool) -> &'static str {
    match discovery {
        _ if !discovers => "It stays out until `emqx_ctl cluster join`",
        Discovery::On => {
            "Automatic discovery joins it again as a new member; `emqx_ctl cluster discovery off` prevents that"
        }
        Discovery::OffUntilStart => {
            "It stays out until its next start, or `emqx_ctl cluster discovery on`; `emqx_ctl cluster discovery off` keeps it out \
             for good"
        }
        Discovery::Off => "It stays out until `emqx_ctl cluster discovery on`, or a join",
    }
}

fn log(why: &Wipe, next: &str) {
    match why {
        Wipe::Join(name) => {
            tracing::warn!(node = %name, "this node joins a cluster; its data is moved aside, to data/backup");
        }
        Wipe::Leave => {
            tracing::warn!("this node leaves its cluster; its data is moved aside, to data/backup. {next}");
        }
        Wipe::ForcedOut { by } => tracing::warn!(
            %by,
            "this node was removed from its cluster; its data is moved aside, to data/backup. {next}"
        ),
    }
}

impl Control {
    /// Refuses clients while this node waits for a join, and from a wipe until the users and bans of the new cluster are known, and its
    /// rules run.
    pub(super) fn open_or_close(&mut self) {
        let has_waited = std::mem::replace(&mut self.waits_for_join, self.node.vacancy().is_some());
        if self.node.awaits_map(ACCESS) {
            self.joined_rules = JoinedRules::Missing;
        } else if self.node.members().nth(1).is_none() {
            self.joined_rules = JoinedRules::Running;
        } else if self.joined_rules == JoinedRules::Missing {
            self.joined_rules = JoinedRules::Arrived(self.fx.clock.now());
            self.fx.watchers.notify(NodeEvent::RulesChanged);
        }
        let is_closed = self.waits_for_join || self.joined_rules != JoinedRules::Running;
        let was_closed = self.fx.is_closed.swap(is_closed, Ordering::AcqRel);
        if self.waits_for_join && !has_waited {
            self.fx.shards.iter().for_each(|shard| shard.tell(ShardCommand::DisconnectAll));
            self.discovery.start_round();
        }
        if was_closed && !is_closed && self.node.members().nth(1).is_none() {
            self.fx.data.registrations.go_on_alone();
            self.fx.watchers.notify(NodeEvent::LeftCluster);
        }
        self.fx.data.registrations.set_awaited(self.node.awaits_map(REGISTRATIONS));
    }

    pub(super) fn rules_arrived_at(&self) -> Option<Now> {
        if let JoinedRules::Arrived(at) = self.joined_rules { Some(at) } else { None }
    }

    /// The time tells the rules of this join from those of an earlier one.
    pub(super) fn note_rules_run(&mut self, arrived_at: Now) {
        if self.joined_rules == JoinedRules::Arrived(arrived_at) {
            self.joined_rules = JoinedRules::Running;
            self.open_or_close();
        }
    }

    /// Ends all clients and sessions, moves the data aside, and then lets the cluster machine go on.
    pub(super) fn begin_wipe(&mut self, why: Wipe) {
        log(&why, next_step(self.node.discovery(), self.discovers));
        // The sessions of a node that leaves stay with its cluster.
        let import = matches!(why, Wipe::Join(_)).then(consensus::Fork::default);
        let shards = self.fx.shards.clone();
        let control = ControlHandle { sender: self.fx.control.clone() };
        tokio::task::spawn_local(async move {
            for shard in &shards {
                let _ = shard.ask(ShardCommand::Wipe).await;
            }
            // The notes that the wipe has caused arrive before the answer to this command.
            for shard in &shards {
                let _ = shard.ask(ShardCommand::Barrier).await;
            }
            let Some(mut deleted) = move_data_aside(&control, &why).await else { return };
            // Sync the deletion first: after a crash old data must not return under the new identity.
            while tokio::time::timeout(REMIND_EVERY, &mut deleted).await.is_err() {
                tracing::error!(
                    "this node changes its cluster as soon as the disk accepts writes: free some disk space"
                );
            }
            replica::ask(&shards, |reply| ReplicaMessage::Wipe(import, reply)).await;
            control.tell(ControlCommand::StartAnew);
        });
    }

    /// Copies all data to the backup directory and deletes it. The receiver is signalled when the deletion is on disk.
    pub(super) fn move_data_aside(&mut self, why: &Wipe) -> io::Result<oneshot::Receiver<()>> {
        self.fx.data.back_up()?;
        self.clear_exclusive();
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

    /// Lets the cluster machine go on as that of an empty node.
    pub(super) fn start_anew(&mut self) {
        let now = self.fx.clock.cluster_now();
        self.node.wiped(now, &mut self.fx);
        if !self.node.awaits_map(ACCESS) {
            // The next round of discovery may be half a minute away.
            self.discovery.start_round();
        }
        // Include entries whose removal is still queued, so that the digest balances.
        for table in TABLES {
            let mut entries: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
            cluster::Effects::own_entries(&mut self.fx, table, None, &mut |key, value| {
                entries.push((key.to_vec(), value.to_vec()));
                true
            });
            for (key, value) in entries {
                self.node.changed(table, &key, None, Some(&value));
            }
        }
    }
}

/// Moves the data aside, and tries again until there is capacity for the copy. `None` if the node is stopping.
async fn move_data_aside(control: &ControlHandle, why: &Wipe) -> Option<oneshot::Receiver<()>> {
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
