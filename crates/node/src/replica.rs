//! The node's replica of the sessions on a quorum of disks (ADR 0021), with its journal. Shard 0 drives it
//! (`shard/worker/replicating.rs`), and lends it to a thread of its own for long turns.

pub mod hand_over;
mod imports;
mod journal;
pub(crate) mod message;
mod status;
mod thread;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use broker::replicated::{
    Batch, BufferAnswer, BufferQuery, CopyAnswer, CopyQuery, Output, Replica, Sessions,
};
use cluster::NodeId;
use config::{SessionDurability, Settings, Zones};
use consensus::{
    Bytes, Capacity, Effect, Event, Fork, NodeKey, Now, Rack, Recovery, Setup, Standing, Uptime,
};
use discovery::DiscoveryHandle;
use tokio::sync::oneshot;

pub use journal::{Job, Journal, back_up};
pub use message::{Other, ReplicaMessage, Routes, Tell, View};
pub use status::Alarms;
pub use thread::{ReplicaThread, Turn};

use crate::pressure::Gauge;
use crate::shard::message::{Reply, ShardHandle, ShardMessage};

/// See [`Setup::log_bytes`].
const LOG_BYTES: u64 = 32 << 20;
/// Queues that share their memory may count as so many times the free memory. A checkpoint needs about a tenth of what they count.
const BACKLOG_PER_FREE: u64 = 6;
/// See [`Capacity::memory_reserve`]: half of the way from a shortage to the refusal of all messages.
const RESERVE_PERCENT: u64 = 5;

/// True if some zone replicates its sessions.
pub fn is_wanted(settings: &Settings) -> bool {
    settings.zones.values().any(|zone| zone.session_durability == SessionDurability::Quorum)
}

/// Asks the replica until it says yes, or the node ends.
pub async fn until(shards: &[ShardHandle], query: impl Fn(Reply<bool>) -> ReplicaMessage) {
    while ask(shards, &query).await == Some(false) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// `None` if the node ends.
pub async fn ask<T>(shards: &[ShardHandle], query: impl FnOnce(Reply<T>) -> ReplicaMessage) -> Option<T> {
    let (reply, answer) = oneshot::channel();
    shards[0].sender.send(ShardMessage::Replica(query(reply)));
    answer.await.ok()
}

/// A replica, or what it will be made of when the node knows its identity.
pub struct Host {
    pub journal: Journal,
    pub running: Option<(Replica, View)>,
    /// Until then: the contents of the journal, and batches.
    recovery: Option<Recovery<Sessions>>,
    early: Vec<Batch>,
    is_wanted: bool,
    voters: usize,
    rack: Option<Rack>,
    alone_after: Option<Duration>,
    move_rate: Option<u64>,
    zones: Zones,
    /// See [`Capacity::holds_old_state`].
    pub holds_old_state: bool,
    /// Waiting for the proposals of an import.
    pub importers: VecDeque<Reply<Option<()>>>,
    pub import: Option<message::Progress>,
    /// Knows whether a cluster may be out of reach. `None` without automatic discovery, if this node serves without a Raft log, or if an
    /// operator has said that there is none.
    discovery: Option<Arc<DiscoveryHandle>>,
    copy_queries: Queries<CopyAnswer>,
    buffer_queries: Queries<BufferAnswer>,
    /// The time of the next turn.
    pub wake_at: Option<u64>,
    pub alarms: Alarms,
}

impl Host {
    pub fn new(
        journal: Journal,
        recovery: Recovery<Sessions>,
        all: &Settings,
        discovery: Arc<DiscoveryHandle>,
    ) -> Host {
        Host {
            journal,
            running: None,
            recovery: Some(recovery),
            early: Vec::new(),
            is_wanted: is_wanted(all),
            discovery: (all.cluster.discovery.is_automatic() && is_wanted(all)).then_some(discovery),
            voters: all.broker.session_replicas,
            rack: all.node.rack.as_deref().filter(|name| !name.is_empty()).map(Rack::named),
            alone_after: all.broker.session_alone_after,
            move_rate: all.broker.session_move_rate,
            zones: all.zones.clone(),
            holds_old_state: false,
            importers: VecDeque::new(),
            copy_queries: Queries(BTreeMap::new()),
            buffer_queries: Queries(BTreeMap::new()),
            import: None,
            wake_at: None,
            alarms: Alarms::default(),
        }
    }

    pub fn replica(&self) -> Option<&Replica> {
        self.running.as_ref().map(|(replica, _)| replica)
    }

    /// See [`Replica::routes`]. This node stands in for those that do not run.
    pub fn routes(&self) -> Option<Routes> {
        let (routes, view) = self.running.as_ref().map(|(replica, view)| (replica.routes(), view.clone()))?;
        Some(Box::new(routes.map(move |(filter, node)| {
            let other =
                view.others.iter().find(|other| other.key == node && other.standing == Standing::Running);
            (filter, other.map_or(&view.name, |other| &other.name).clone())
        })))
    }

    /// An import pauses before it costs the capacity that publishers need.
    pub fn may_import(&self) -> bool {
        let Capacity { disk_free, disk_reserve, .. } = self.journal.state().capacity;
        disk_free >= 2 * disk_reserve && self.replica().is_some_and(Replica::may_import)
    }

    /// For an input. A turn follows.
    pub fn replica_mut(&mut self) -> Option<&mut Replica> {
        let (replica, _) = self.running.as_mut()?;
        self.wake_at = Some(0);
        Some(replica)
    }

    pub fn submit(&mut self, batch: Batch, now: Now) {
        match self.replica_mut() {
            Some(replica) => replica.submit(batch, now),
            None => self.early.push(batch),
        }
    }

    pub fn query_copies(&mut self, query: CopyQuery, reply: Reply<CopyAnswer>, now: Now) {
        if let Some((replica, _)) = &mut self.running {
            replica.query_copies(self.copy_queries.add(reply), query, now);
            self.wake_at = Some(0);
        }
    }

    pub fn query_buffer(&mut self, query: BufferQuery, reply: Reply<BufferAnswer>, now: Now) {
        if let Some((replica, _)) = &mut self.running {
            replica.query_buffer(self.buffer_queries.add(reply), query, now);
            self.wake_at = Some(0);
        }
    }

    pub fn set_zones(&mut self, zones: &Zones) {
        self.zones.clone_from(zones);
        self.replica_mut().into_iter().for_each(|replica| replica.set_zones(zones));
    }

    /// Gives the replica the frames of other nodes, and its turn.
    pub fn turn(&mut self, frames: Vec<(NodeId, Bytes)>, now: Now) -> Output {
        let Some((replica, _)) = &mut self.running else { return Output::default() };
        for (from, frame) in frames {
            replica.receive(NodeKey::of(from.0), &frame, now);
        }
        let output = replica.turn(now);
        self.wake_at = replica.wake_at(now);
        self.copy_queries.answer(replica.take_copy_answers());
        self.buffer_queries.answer(replica.take_buffer_answers());
        self.holds_old_state |= output.effects.iter().any(|it| matches!(it, Effect::Event(Event::Discarded)))
            && output.effects.iter().any(|it| matches!(it, Effect::SetAside(_)));
        output
    }

    pub fn set_view(&mut self, view: View, now: Now) {
        let start = |recovery| {
            let (seed, is_wanted, voters) =
                (u64::from_ne_bytes(platform::random::bytes()), self.is_wanted, self.voters);
            let uptime = crate::downtime::uptime();
            let setup = Setup {
                uptime: Uptime { ms: uptime.ms.saturating_sub(now.at), ..uptime },
                node: view.own,
                run: view.incarnation,
                seed,
                is_wanted,
                voters,
                rack: self.rack,
                log_bytes: LOG_BYTES,
                slice: Sessions::SLICE,
                move_rate: self.move_rate,
                alone_after: self.alone_after.map(|time| time.as_millis() as u64),
                rules: Sessions::RULES,
            };
            let mut replica = Replica::new(setup, recovery, now);
            replica.set_zones(&self.zones);
            replica
        };
        let running = self.running.take().map(|(replica, _)| replica);
        let Some(mut replica) = running.or(self.recovery.take().map(start)) else { return };
        replica
            .set_nodes(&view.others.iter().map(|other| (other.key, other.standing)).collect::<Vec<_>>(), now);
        replica.set_old_member(view.others.iter().any(|other| other.is_old));
        self.early.drain(..).for_each(|batch| replica.submit(batch, now));
        (self.running, self.wake_at) = (Some((replica, view)), Some(0));
    }

    /// Tells the replica what has changed around it. A turn follows.
    pub fn look_around(&mut self, memory: &Gauge) {
        let Some((replica, _)) = &mut self.running else { return };
        let (disk, short) = (self.journal.state(), memory.replicated_queues_max().map(|bytes| bytes as u64));
        replica.set_capacity(Capacity {
            backlog_max: short.or(Some(memory.free().saturating_mul(BACKLOG_PER_FREE))),
            holds_old_state: self.holds_old_state,
            memory_free: memory.free(),
            memory_reserve: memory.limit().unwrap_or(0) / 100 * RESERVE_PERCENT,
            is_writable: disk.error.is_none(),
            ..disk.capacity
        });
        replica.set_may_found(self.discovery.as_ref().is_none_or(|handle| handle.may_found()));
    }

    /// A node that has served without a Raft log is in its cluster already.
    pub fn want(&mut self) {
        (self.is_wanted, self.discovery) = (true, None);
        if let Some(replica) = self.replica_mut() {
            replica.want();
        }
    }

    /// See [`ReplicaMessage::Found`].
    pub fn found(&mut self, now: Now) -> bool {
        let metrics = self.replica_mut().and_then(|replica| replica.metrics(now));
        self.discovery.take_if(|_| metrics.is_some_and(|metrics| metrics.group.is_held_back)).is_some()
    }

    /// Ends the replica. The next view begins an empty one.
    pub fn wipe(&mut self, import: Option<Fork>) -> Output {
        let Some((replica, _)) = self.running.take() else { return Output::default() };
        let (recovery, output) = replica.wipe(import);
        self.importers.clear();
        self.copy_queries.0.clear();
        self.buffer_queries.0.clear();
        (self.recovery, self.wake_at) = (Some(recovery), None);
        output
    }
}

/// The callers that wait for answers of the replica, by the numbers of their queries.
struct Queries<T>(BTreeMap<u64, Reply<T>>);

impl<T> Queries<T> {
    fn add(&mut self, reply: Reply<T>) -> u64 {
        let number = self.0.last_key_value().map_or(0, |(last, _)| last + 1);
        self.0.insert(number, reply);
        number
    }

    fn answer(&mut self, answers: Vec<(u64, T)>) {
        for (number, answer) in answers {
            if let Some(reply) = self.0.remove(&number) {
                crate::shard::message::answer(reply, answer);
            }
        }
    }
}
