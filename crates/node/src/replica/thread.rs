//! The thread on which the replica runs its long turns (processing steps, decisions/replication.md#crowds-of-absent-sessions). The replica moves
//! there and back, so only one thread has it at a time. A short turn stays on shard 0, because the two wake-ups would cost more than the turn.
//! Twelve groups also run here under load, and spread their turns over more threads (`pool.rs`).

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};

use broker::replica::ReplicasOutput;
use cluster::NodeId;
use consensus::{Bytes, Now};

use super::ReplicaHost;
use super::journal::spawn_with_inbox;
use super::pool::TurnPool;
use crate::shard::message::{ShardHandle, ShardMessage};

/// A job for the replica thread: the arguments of [`ReplicaHost::run_turn`].
pub struct ReplicaTurn {
    pub host: Box<ReplicaHost>,
    pub frames: Vec<(NodeId, Bytes)>,
    pub now: Now,
}

pub struct ReplicaThread {
    /// Jobs for the replica thread. `None` asks the thread to return its free memory to the system.
    turns: Sender<Option<ReplicaTurn>>,
    results: Receiver<(Box<ReplicaHost>, ReplicasOutput)>,
}

impl ReplicaThread {
    /// Starts the thread. It sends [`ShardMessage::ReplicaTurnEnded`] to `shard` after each processing step of the replica.
    pub fn start(shard: ShardHandle, shards: usize) -> io::Result<ReplicaThread> {
        let ((done, results), mut pool) = (channel(), TurnPool::new(shards));
        let run = move |job| match job {
            Some(ReplicaTurn { mut host, frames, now }) => {
                let output = host.run_turn(frames, now, Some(&mut pool));
                let _ = done.send((host, output));
                shard.sender.send(ShardMessage::ReplicaTurnEnded);
            }
            None => pool.release_memory(),
        };
        spawn_with_inbox("replica", move |jobs| jobs.into_iter().for_each(run))
            .map(|turns| ReplicaThread { turns, results })
    }

    pub fn submit_turn(&self, turn: ReplicaTurn) {
        self.turns.send(Some(turn)).expect("a panic of the thread ends the process");
    }

    /// Returns the replica and its output once the thread has finished its processing step; `None` until then.
    pub fn try_take_result(&self) -> Option<(Box<ReplicaHost>, ReplicasOutput)> {
        self.results.try_recv().ok()
    }

    pub fn release_memory(&self) {
        let _ = self.turns.send(None);
    }
}
