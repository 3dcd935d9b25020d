//! The start of a shard thread.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use platform::inbox;

use super::SharedNodeState;
use super::message::{ShardHandle, ShardMessage};
use super::worker::{self, Worker};
use crate::replica::ReplicaHost;

/// A shard whose thread has not been started. Its siblings need its handle first.
pub struct UnstartedShard {
    poll: mio::Poll,
    pub(super) inbox: inbox::Inbox<ShardMessage>,
    handle: ShardHandle,
}

/// Creates the poll and the inbox of a shard, without starting its thread.
pub fn prepare_shard() -> io::Result<UnstartedShard> {
    let poll = mio::Poll::new()?;
    let waker = mio::Waker::new(poll.registry(), worker::WAKE)?;
    let (sender, inbox) = inbox::inbox(Box::new(waker));
    Ok(UnstartedShard { poll, inbox, handle: ShardHandle { sender } })
}

impl UnstartedShard {
    /// Returns the handle for other threads.
    pub fn handle(&self) -> ShardHandle {
        self.handle.clone()
    }

    /// Starts the thread. Shard 0 gets the `host` of the replica.
    pub fn start(
        self,
        number: usize,
        config: broker::ShardConfig,
        shared: Arc<SharedNodeState>,
        siblings: Vec<ShardHandle>,
        host: Option<Box<ReplicaHost>>,
    ) -> io::Result<JoinHandle<()>> {
        std::thread::Builder::new().name(format!("shard-{number}")).spawn(move || {
            let _whole = platform::abort_on_panic::AbortOnPanic;
            Worker::new(number, self.poll, self.inbox, config, shared, siblings, host).run();
        })
    }
}
