//! The threads and files of a wipe. [`control::wipe`] has its steps.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use cluster::WipeReason;
use control::replica::{AskReplica, ReplicaMessage};
use tokio::sync::oneshot;

use super::Control;
use super::message::ControlCommand;
use crate::events::NodeEvent;
use crate::shard::SharedNodeState;
use crate::shard::message::{ShardCommand, ShardHandle, ShardMessage};

impl Control {
    pub(super) fn begin_wipe(&self, why: WipeReason) {
        let threads = Threads { shared: self.shared.clone(), shards: self.io().shards.clone() };
        platform::task::spawn_local(control::wipe::run(threads, why));
    }

    /// Copies all data to the backup directory and deletes it. The receiver is signalled when the deletion is on disk.
    pub(super) fn move_data_aside(&mut self, why: &WipeReason) -> io::Result<oneshot::Receiver<()>> {
        self.data().back_up()?;
        if matches!(why, WipeReason::Join(_)) {
            self.data().set_migrated_data_aside()?;
        }
        self.has_stored_sessions = false;
        self.data().wipe(why);
        self.shared.watchers.notify(NodeEvent::Wiped);
        self.machine.forget_cluster();
        let (done, deleted) = oneshot::channel();
        self.shared.disk.sync(Box::new(move || _ = done.send(())));
        Ok(deleted)
    }
}

struct Threads {
    shared: Arc<SharedNodeState>,
    shards: Vec<ShardHandle>,
}

impl control::Timer for Threads {
    fn now(&self) -> mqtt::Now {
        self.shared.clock.now()
    }

    fn epoch(&self) -> mqtt::Epoch {
        platform::Clock::epoch()
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

impl AskReplica for Threads {
    fn tell_replica(&self, message: ReplicaMessage) {
        self.shards[0].tell(ShardMessage::Replica(message));
    }
}

impl control::wipe::Driver for Threads {
    async fn wipe_shards(&self) {
        for command in [ShardCommand::Wipe, ShardCommand::Barrier] {
            for shard in &self.shards {
                let _ = shard.ask(command).await;
            }
        }
    }

    async fn move_data_aside(&self, why: &WipeReason) -> io::Result<impl Future> {
        match self.shared.control.ask(|reply| ControlCommand::MoveDataAside(why.clone(), reply)).await {
            Ok(outcome) => outcome,
            // The node stops. No later step may run without the backup.
            Err(_) => std::future::pending().await,
        }
    }

    async fn start_anew(&self) {
        self.shared.control.tell(ControlCommand::StartAnew);
    }
}
