//! The thread on which the replica takes its long turns (ADR 0061). The replica moves there and back, so only one thread has it at a
//! time. A short turn stays on shard 0, as the two wake-ups would cost more than the turn.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};

use broker::replicated::Output;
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

pub struct ReplicaThread {
    /// `None` asks it to return its free memory.
    turns: Sender<Option<Turn>>,
    results: Receiver<(Box<Host>, Output)>,
}

impl ReplicaThread {
    /// The shard gets a [`ShardMessage::ReplicaTurnEnded`] for each turn.
    pub fn start(shard: ShardHandle) -> io::Result<ReplicaThread> {
        let (done, results) = channel();
        let run = move |job| match job {
            Some(Turn { mut host, frames, now }) => {
                let output = host.turn(frames, now);
                let _ = done.send((host, output));
                shard.sender.send(ShardMessage::ReplicaTurnEnded);
            }
            None => release_free_memory(),
        };
        spawn("replica", move |jobs| jobs.into_iter().for_each(run))
            .map(|turns| ReplicaThread { turns, results })
    }

    pub fn take(&self, turn: Turn) {
        self.turns.send(Some(turn)).expect("a panic of the thread ends the process");
    }

    /// `None` until the turn has ended.
    pub fn give_back(&self) -> Option<(Box<Host>, Output)> {
        self.results.try_recv().ok()
    }

    pub fn release_memory(&self) {
        let _ = self.turns.send(None);
    }
}
