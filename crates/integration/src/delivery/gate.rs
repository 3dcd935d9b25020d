//! Keeps the events of a client in order across all buffers of one resource, on all nodes (decisions/rules.md#order-of-events).
//!
//! ```text
//! shard: stamp → buffer → pipeline: held ─ the gate grants its turn ─→ stream → sink
//!                                           ↑ pipelines of this node, peers, Raft log: the first stamp of each key
//! ```

mod firsts;
mod peers;
mod stamps;
mod survey;
mod transit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use broker::replica::Buffer;
use parking_lot::Mutex;
use pipeline::{CrossBufferOrder, Record};
use platform::abort_on_panic::AbortOnPanic;

use super::options::Storage;
use super::queue::{Phase, SharedQueue};
pub use firsts::OldestStamps;
pub(super) use peers::Peers;
use stamps::StampGenerator;
pub use stamps::StampTiming;
pub(super) use stamps::stamp_of;
use survey::LogStampCache;

/// Maximum number of order keys (such as client ids) per pipeline that the ordering gate checks in one pass.
const KEYS_MAX: usize = 2_000;
/// Minimum pause between two passes of the ordering gate. The pause doubles while no waiting record can be released.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// Minimum time between two warnings about a pipeline that is still holding records back.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

pub struct OrderingGate {
    resource: String,
    /// The access to the peer nodes. `None` in tests that run without a node.
    peers: Option<Arc<Peers>>,
    /// All queues that this ordering gate keeps in order, now or earlier.
    queues: Mutex<Vec<Weak<SharedQueue>>>,
    stamps: Mutex<StampGenerator>,
    /// Whether the task of the gate is running. Only the thread `sinks` uses this flag.
    is_running: AtomicBool,
}

/// A queue has one pipeline for the records of this node, and one for those in the Raft log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PipelineKind {
    Local,
    Log,
}

/// Identifies a pipeline by the name of its queue and its kind.
type PipelineId = (String, PipelineKind);

/// The state that the task of the ordering gate keeps between its passes over the queues.
#[derive(Default)]
struct RoundState {
    /// For each pipeline, the order key at which the next pass continues, if the last pass did not check all keys.
    next_keys: BTreeMap<PipelineId, u64>,
    surveys: BTreeMap<String, LogStampCache>,
    warned_at: BTreeMap<PipelineId, Instant>,
}

impl OrderingGate {
    pub(super) fn new(resource: &str, peers: Option<Arc<Peers>>) -> OrderingGate {
        let (queues, stamps, is_running) = Default::default();
        OrderingGate { resource: resource.to_owned(), peers, queues, stamps, is_running }
    }

    pub(super) fn add_queue(&self, queue: &Arc<SharedQueue>) {
        let mut queues = self.queues.lock();
        queues.retain(|other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(queue));
        queues.push(Arc::downgrade(queue));
    }

    /// Gives a record its ordering timestamp and pushes it under one lock, so that no later record reaches a buffer first.
    pub fn stamp_and_push(&self, record: Record, dating: StampTiming, push: impl FnOnce(Record)) {
        let mut stamps = self.stamps.lock();
        let stamp = stamps.next(record.key, dating);
        push(stamps::with_stamp(record, stamp));
    }

    /// Returns the timestamp of each key's oldest undelivered record, for a peer. The peer reads the Raft log itself.
    pub(super) async fn oldest_pending_stamps(&self, keys: &BTreeSet<u64>) -> OldestStamps {
        let mut all = self.stamps_in_transit(keys).await;
        self.attached_queues().iter().for_each(|queue| all.merge(oldest_local_stamps(queue, keys)));
        all
    }

    /// Starts the task of the gate unless it is running. The task ends when no record is held back.
    pub(super) fn wake(self: &Arc<OrderingGate>) {
        if !self.is_running.swap(true, Ordering::Relaxed) {
            platform::task::spawn(self.clone().run());
        }
    }

    async fn run(self: Arc<OrderingGate>) {
        let _guard = AbortOnPanic;
        let (mut rounds, mut pause) = (RoundState::default(), PAUSE_MIN);
        loop {
            let began = Instant::now();
            let Some(has_granted) = self.run_round(&mut rounds).await else {
                return self.is_running.store(false, Ordering::Relaxed);
            };
            // Pauses longer after a slow pass that released nothing, to leave CPU time to other buffers and the replica.
            pause = if has_granted { PAUSE_MIN } else { (2 * pause).max(4 * began.elapsed()).min(PAUSE_MAX) };
            tokio::time::sleep(pause).await;
        }
    }

    /// Releases the held records that are next in order. Returns whether any was released, or `None` if no record is held.
    async fn run_round(&self, rounds: &mut RoundState) -> Option<bool> {
        let members = self.attached_queues();
        // Reads the waiting records first: every earlier record is then already in its buffer, and cannot be missed.
        let pipelines =
            members.iter().flat_map(|queue| [PipelineKind::Local, PipelineKind::Log].map(|side| (queue, side)));
        let held: Vec<_> =
            pipelines.filter_map(|(queue, side)| Some((queue, side, rounds.held_keys(queue, side)?))).collect();
        if held.is_empty() {
            return None;
        }
        let keys = held.iter().flat_map(|(.., keys)| keys).map(|(key, _)| *key).collect();
        let (mut others, mut firsts) = (OldestStamps::default(), Vec::new());
        let peers = self.peers.as_ref().filter(|peers| peers.node.has_peers());
        // The Raft log keeps one node's records in order, so these need not wait for records that are still in transit.
        let has_local = held.iter().any(|(_, side, _)| *side == PipelineKind::Local);
        if members.iter().any(|queue| uses_raft_log(queue)) && (peers.is_some() || has_local) {
            others = self.stamps_in_transit(&keys).await;
        }
        if let Some(peers) = peers {
            others.merge(peers.query_oldest_stamps(&self.resource, &keys).await);
        }
        for queue in &members {
            firsts.push((queue, PipelineKind::Local, oldest_local_stamps(queue, &keys)));
            if uses_raft_log(queue)
                && held.iter().any(|(other, side, _)| !is_same_pipeline((queue, PipelineKind::Log), (other, *side)))
            {
                let survey = rounds.surveys.entry(queue.name.clone()).or_default();
                firsts.push((queue, PipelineKind::Log, survey.oldest_pending_stamps(&queue.replicated, &keys).await));
            }
        }
        let mut has_granted = false;
        for (queue, side, keys) in &held {
            let foreign = firsts.iter().filter(|(other, its, _)| !is_same_pipeline((queue, *side), (other, *its)));
            let before: Vec<_> = foreign.map(|(.., firsts)| firsts).chain([&others]).collect();
            has_granted |= release_held_records(queue, *side, keys, &before);
        }
        Some(has_granted)
    }

    fn attached_queues(&self) -> Vec<Arc<SharedQueue>> {
        let mut queues: Vec<_> = self.queues.lock().iter().filter_map(Weak::upgrade).collect();
        queues.retain(|queue| {
            queue.state.lock().phase != Phase::Deleted
                && queue.setup().options.gate.as_deref().is_some_and(|gate| std::ptr::eq(gate, self))
        });
        queues
    }

    /// Returns the timestamps of recent records, which may still be in transit. Waits until older records are in their
    /// buffers.
    async fn stamps_in_transit(&self, keys: &BTreeSet<u64>) -> OldestStamps {
        let recent = self.recent_stamps(keys);
        if let Some(peers) = &self.peers
            && self.attached_queues().iter().any(|queue| uses_raft_log(queue))
        {
            transit::wait_for_log(&peers.node, keys.iter().map(|key| Buffer::group_for(*key, true)).collect()).await;
        }
        recent
    }

    fn recent_stamps(&self, keys: &BTreeSet<u64>) -> OldestStamps {
        let (mut firsts, mut stamps) = (OldestStamps::default(), self.stamps.lock());
        stamps.expire();
        for key in keys {
            stamps.recent_for_key(*key).take(1).for_each(|stamp| firsts.add(*key, stamp));
        }
        firsts
    }
}

impl RoundState {
    /// The next order keys for which a pipeline holds records back, each with its highest timestamp. `None` if nothing is
    /// held.
    fn held_keys(&mut self, queue: &SharedQueue, side: PipelineKind) -> Option<Vec<(u64, u64)>> {
        let id = (queue.name.clone(), side);
        let from = self.next_keys.remove(&id).unwrap_or(0);
        let may_warn = self.warned_at.get(&id).is_none_or(|at| at.elapsed() >= WARNING_PAUSE);
        let (keys, overdue) = with_cross_buffer_order(queue, side, |turns| {
            let keys = || Vec::from_iter(turns.held_keys(from).take(KEYS_MAX));
            let keys = turns.has_held().then(keys);
            let overdue = if may_warn || keys.is_none() { turns.take_overdue_count() } else { 0 };
            (keys, overdue)
        });
        if overdue > 0 {
            self.warned_at.insert(id.clone(), Instant::now());
            tracing::warn!(
                buffer = queue.name,
                records = overdue,
                "Events are sent before earlier ones of their clients, as another buffer of the resource is stuck or a client is too fast"
            );
        }
        self.next_keys.extend(keys.as_ref()?.get(KEYS_MAX - 1).map(|(last, _)| (id, last.wrapping_add(1))));
        keys
    }
}

/// Releases each waiting record unless another buffer has an earlier record of its key. Returns true if any was.
fn release_held_records(
    queue: &SharedQueue,
    side: PipelineKind,
    keys: &[(u64, u64)],
    before: &[&OldestStamps],
) -> bool {
    let horizon = before.iter().filter_map(|firsts| firsts.horizon).min();
    let has_granted = with_cross_buffer_order(queue, side, |turns| {
        turns.ignores_horizons &= horizon.is_some();
        let horizon = horizon.filter(|_| !turns.ignores_horizons).unwrap_or(u64::MAX);
        turns.is_beyond_horizon = keys.iter().any(|(_, newest)| *newest > horizon);
        let limit =
            |key, newest| before.iter().map(|firsts| firsts.release_limit(key)).fold(horizon.min(newest), u64::min);
        keys.iter().filter(|(key, newest)| turns.allow_release_until(*key, limit(*key, *newest))).count() > 0
    });
    match side {
        _ if !has_granted => {}
        PipelineKind::Local => queue.wake.notify_one(),
        PipelineKind::Log => queue.replicated.wake.notify_one(),
    }
    has_granted
}

fn with_cross_buffer_order<T>(
    queue: &SharedQueue,
    side: PipelineKind,
    step: impl FnOnce(&mut CrossBufferOrder) -> T,
) -> T {
    match side {
        PipelineKind::Local => step(&mut queue.state.lock().machine.turns),
        PipelineKind::Log => step(&mut queue.replicated.consumer.lock().pipeline.turns),
    }
}

fn is_same_pipeline(one: (&Arc<SharedQueue>, PipelineKind), other: (&Arc<SharedQueue>, PipelineKind)) -> bool {
    Arc::ptr_eq(one.0, other.0) && one.1 == other.1
}

fn uses_raft_log(queue: &SharedQueue) -> bool {
    queue.setup().options.storage == Storage::Replicated || queue.replicated.consumer.lock().status().records > 0
}

/// The oldest timestamp of each key among the records that a queue has in the memory and on the disk of this node.
fn oldest_local_stamps(queue: &SharedQueue, keys: &BTreeSet<u64>) -> OldestStamps {
    let (mut firsts, state) = (OldestStamps::default(), queue.state.lock());
    let turns = &state.machine.turns;
    keys.iter()
        .filter_map(|key| Some((*key, turns.first_unfinished_stamp(*key)?)))
        .for_each(|(key, stamp)| firsts.add(key, stamp));
    let has_unread = state.unread > 0 || !queue.inbox.lock().records.is_empty();
    firsts.horizon = if state.is_loaded { has_unread.then(|| turns.newest_stamp()) } else { Some(0) };
    firsts
}
