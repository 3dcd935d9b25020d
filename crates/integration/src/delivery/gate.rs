//! The order of a client's events across all buffers of one resource, on all nodes (ADR 0065).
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

use parking_lot::Mutex;
use pipeline::{Record, Turns};
use platform::abort_on_panic::AbortOnPanic;

use super::options::Storage;
use super::queue::{Phase, Shared};
pub use firsts::FirstStamps;
pub(super) use peers::Peers;
pub use stamps::Dating;
use stamps::Stamps;
pub(super) use stamps::stamp_of;
use survey::Survey;

/// Keys of one pipeline in a round.
const KEYS_MAX: usize = 2_000;
/// The pause after a round doubles while no record gets its turn.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The least time between two warnings about a pipeline that goes on holding records.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

pub struct Gate {
    resource: String,
    /// `None` without a node.
    peers: Option<Arc<Peers>>,
    /// The queues that have had this gate at some time.
    queues: Mutex<Vec<Weak<Shared>>>,
    stamps: Mutex<Stamps>,
    /// Only the thread `sinks` uses it.
    is_running: AtomicBool,
}

/// A queue has one pipeline for the records of this node, and one for those in the Raft log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Local,
    Log,
}

/// A pipeline, by the name of its queue.
type PipelineId = (String, Side);

/// The state that the task keeps between its rounds.
#[derive(Default)]
struct Rounds {
    /// The key at which the next round begins, if the last one has not reached the end.
    next_keys: BTreeMap<PipelineId, u64>,
    surveys: BTreeMap<String, Survey>,
    warned_at: BTreeMap<PipelineId, Instant>,
}

impl Gate {
    pub(super) fn new(resource: &str, peers: Option<Arc<Peers>>) -> Gate {
        let (queues, stamps, is_running) = Default::default();
        Gate { resource: resource.to_owned(), peers, queues, stamps, is_running }
    }

    pub(super) fn add(&self, queue: &Arc<Shared>) {
        let mut queues = self.queues.lock();
        queues.retain(|other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(queue));
        queues.push(Arc::downgrade(queue));
    }

    /// Stamps a record, and hands it to its buffer. No later stamp reaches a buffer before it.
    pub fn stamp(&self, record: Record, dating: Dating, push: impl FnOnce(Record)) {
        let mut stamps = self.stamps.lock();
        let stamp = stamps.next(record.key, dating);
        push(stamps::with_stamp(record, stamp));
    }

    /// The answer to a peer, which reads the Raft log itself.
    pub(super) async fn first_stamps(&self, keys: &BTreeSet<u64>) -> FirstStamps {
        let mut all = self.in_transit(keys).await;
        self.members().iter().for_each(|queue| all.merge(local_firsts(queue, keys)));
        all
    }

    /// Starts the task, unless it runs. It ends when no record is held.
    pub(super) fn wake(self: &Arc<Gate>) {
        if !self.is_running.swap(true, Ordering::Relaxed) {
            tokio::spawn(self.clone().run());
        }
    }

    async fn run(self: Arc<Gate>) {
        let _guard = AbortOnPanic;
        let (mut rounds, mut pause) = (Rounds::default(), PAUSE_MIN);
        loop {
            let began = Instant::now();
            let Some(has_granted) = self.round(&mut rounds).await else {
                return self.is_running.store(false, Ordering::Relaxed);
            };
            // Long rounds in vain must not take the time of the other buffers and of the replica.
            pause = if has_granted { PAUSE_MIN } else { (2 * pause).max(4 * began.elapsed()).min(PAUSE_MAX) };
            tokio::time::sleep(pause).await;
        }
    }

    /// Returns whether some record has got its turn, or `None` if none is held.
    async fn round(&self, rounds: &mut Rounds) -> Option<bool> {
        let members = self.members();
        // The held records come first: all that precede them have reached their buffers by then.
        let pipelines = members.iter().flat_map(|queue| [Side::Local, Side::Log].map(|side| (queue, side)));
        let held: Vec<_> = pipelines
            .filter_map(|(queue, side)| Some((queue, side, rounds.held_keys(queue, side)?)))
            .collect();
        if held.is_empty() {
            return None;
        }
        let keys = held.iter().flat_map(|(.., keys)| keys).map(|(key, _)| *key).collect();
        let (mut others, mut firsts) = (FirstStamps::default(), Vec::new());
        let peers = self.peers.as_ref().filter(|peers| peers.exist());
        // The Raft log has the records of one node in their order, so among them none waits for one in transit.
        let has_local = held.iter().any(|(_, side, _)| *side == Side::Local);
        if members.iter().any(|queue| has_log(queue)) && (peers.is_some() || has_local) {
            others = self.in_transit(&keys).await;
        }
        if let Some(peers) = peers {
            others.merge(peers.ask(&self.resource, &keys).await);
        }
        for queue in &members {
            firsts.push((queue, Side::Local, local_firsts(queue, &keys)));
            if has_log(queue)
                && held.iter().any(|(other, side, _)| !is_same((queue, Side::Log), (other, *side)))
            {
                let survey = rounds.surveys.entry(queue.name.clone()).or_default();
                firsts.push((queue, Side::Log, survey.ask(&queue.replicated, &keys).await));
            }
        }
        let mut has_granted = false;
        for (queue, side, keys) in &held {
            let foreign = firsts.iter().filter(|(other, its, _)| !is_same((queue, *side), (other, *its)));
            let before: Vec<_> = foreign.map(|(.., firsts)| firsts).chain([&others]).collect();
            has_granted |= grant(queue, *side, keys, &before);
        }
        Some(has_granted)
    }

    fn members(&self) -> Vec<Arc<Shared>> {
        let mut queues: Vec<_> = self.queues.lock().iter().filter_map(Weak::upgrade).collect();
        queues.retain(|queue| {
            queue.state.lock().phase != Phase::Deleted
                && queue.setup().options.gate.as_deref().is_some_and(|gate| std::ptr::eq(gate, self))
        });
        queues
    }

    /// The recent stamps. Older records have reached their buffers when it returns.
    async fn in_transit(&self, keys: &BTreeSet<u64>) -> FirstStamps {
        let recent = self.recent(keys);
        if let Some(peers) = &self.peers
            && self.members().iter().any(|queue| has_log(queue))
        {
            transit::wait_for_log(&peers.node).await;
        }
        recent
    }

    fn recent(&self, keys: &BTreeSet<u64>) -> FirstStamps {
        let (mut firsts, mut stamps) = (FirstStamps::default(), self.stamps.lock());
        stamps.expire();
        for key in keys {
            stamps.of_key(*key).take(1).for_each(|stamp| firsts.add(*key, stamp));
        }
        firsts
    }
}

impl Rounds {
    /// The next keys of a pipeline with their highest stamps, if it holds records.
    fn held_keys(&mut self, queue: &Shared, side: Side) -> Option<Vec<(u64, u64)>> {
        let id = (queue.name.clone(), side);
        let from = self.next_keys.remove(&id).unwrap_or(0);
        let may_warn = self.warned_at.get(&id).is_none_or(|at| at.elapsed() >= WARNING_PAUSE);
        let (keys, overdue) = with_turns(queue, side, |turns| {
            let keys = || Vec::from_iter(turns.held_keys(from).take(KEYS_MAX));
            let keys = turns.has_held().then(keys);
            let overdue = if may_warn || keys.is_none() { turns.take_overdue() } else { 0 };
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

/// Lets the records go that have nothing before them, and returns whether there are any.
fn grant(queue: &Shared, side: Side, keys: &[(u64, u64)], before: &[&FirstStamps]) -> bool {
    let horizon = before.iter().filter_map(|firsts| firsts.horizon).min();
    let has_granted = with_turns(queue, side, |turns| {
        turns.ignores_horizons &= horizon.is_some();
        let horizon = horizon.filter(|_| !turns.ignores_horizons).unwrap_or(u64::MAX);
        turns.is_beyond_horizon = keys.iter().any(|(_, newest)| *newest > horizon);
        let limit =
            |key, newest| before.iter().map(|firsts| firsts.limit(key)).fold(horizon.min(newest), u64::min);
        keys.iter().filter(|(key, newest)| turns.grant(*key, limit(*key, *newest))).count() > 0
    });
    match side {
        _ if !has_granted => {}
        Side::Local => queue.wake.notify_one(),
        Side::Log => queue.replicated.wake.notify_one(),
    }
    has_granted
}

fn with_turns<T>(queue: &Shared, side: Side, step: impl FnOnce(&mut Turns) -> T) -> T {
    match side {
        Side::Local => step(&mut queue.state.lock().machine.turns),
        Side::Log => step(&mut queue.replicated.consumer.lock().pipeline.turns),
    }
}

fn is_same(one: (&Arc<Shared>, Side), other: (&Arc<Shared>, Side)) -> bool {
    Arc::ptr_eq(one.0, other.0) && one.1 == other.1
}

fn has_log(queue: &Shared) -> bool {
    queue.setup().options.storage == Storage::Replicated
        || queue.replicated.consumer.lock().status().records > 0
}

/// The records that a queue has in the memory and on the disk of this node.
fn local_firsts(queue: &Shared, keys: &BTreeSet<u64>) -> FirstStamps {
    let (mut firsts, state) = (FirstStamps::default(), queue.state.lock());
    let turns = &state.machine.turns;
    keys.iter()
        .filter_map(|key| Some((*key, turns.first(*key)?)))
        .for_each(|(key, stamp)| firsts.add(key, stamp));
    let has_unread = state.unread > 0 || !queue.inbox.lock().records.is_empty();
    firsts.horizon = if state.is_loaded { has_unread.then(|| turns.horizon()) } else { Some(0) };
    firsts
}
