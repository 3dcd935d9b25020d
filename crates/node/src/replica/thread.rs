//! The thread on which the replica takes its long turns (ADR 0061). The replica moves there and back, so only one thread has it at a
//! time. A short turn stays on shard 0, as the two wake-ups would cost more than the turn.

use std::io;
use std::sync::mpsc::Sender;

use cluster::NodeId;
use consensus::{Bytes, Now};
use platform::allocator::release_free_memory;

use super::Host;
use super::journal::spawn;
use crate::shard::message::{ShardHandle, ShardMessage};

/// The arguments of [`Host::turn`].
pub struct Turn {
    pub host: Box<Host>,
    pub frames: Vec<(NodeId, Bytes)>,
    pub now: Now,
}

/// `None` asks it to return its free memory.
pub struct ReplicaThread(Sender<Option<Turn>>);

impl ReplicaThread {
    /// The shard gets a [`ShardMessage::ReplicaBack`] for each turn.
    pub fn start(shard: ShardHandle) -> io::Result<ReplicaThread> {
        let run = move |job| match job {
            Some(Turn { mut host, frames, now }) => {
                let output = host.turn(frames, now);
                shard.sender.send(ShardMessage::ReplicaBack(Box::new((host, output))));
            }
            None => release_free_memory(),
        };
        spawn("replica", move |jobs| jobs.into_iter().for_each(run)).map(ReplicaThread)
    }

    pub fn take(&self, turn: Turn) {
        self.0.send(Some(turn)).expect("a panic of the thread ends the process");
    }

    pub fn release_memory(&self) {
        let _ = self.0.send(None);
    }
}
