//! The state that the procedures of one process share with its threads.

use std::cell::{Cell, RefCell};

use broker::delayed::Key;
use broker::replica::LogPosition;
use control::Reply;
use control::lifecycle::ServiceState;
use futures_util::future::AbortHandle;

type Receipt = (usize, Option<LogPosition>, Reply<()>);

#[derive(Default)]
pub struct Life {
    pub shards: usize,
    pub replicates: bool,
    /// The wall clock minus the simulated time, at the start.
    pub clock_offset: u64,
    pub service: RefCell<ServiceState>,
    /// The node stops when this is dropped.
    pub stop_signal: RefCell<Option<Reply<()>>>,
    pub is_leaving: Cell<bool>,
    pub is_evacuating: Cell<bool>,
    pub evacuation: Cell<Option<AbortHandle>>,
    pub is_listening: Cell<bool>,
    pub has_control_ended: Cell<bool>,
    /// The cursor of the delayed messages, and the signal that is dropped when a write lowers it.
    pub first_key: Cell<Key>,
    pub earlier_key: Cell<Option<Reply<()>>>,
    /// Published delayed messages that wait for the Raft log, each with its shard.
    pub receipts: RefCell<Vec<Receipt>>,
}
