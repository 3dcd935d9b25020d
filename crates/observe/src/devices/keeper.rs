//! Publishes the records of devices, and keeps them true.
//!
//! The later stamp of a record wins, and the clocks of two nodes may have them in the wrong order. So a node compares a record with its
//! own connections a moment after each event, and all records after a change of the members.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::{ConnectionEndCause, Event, EventKind, Selector, SelectorScope};
use mqtt::{Epoch, Message, tenant};
use node::{Busy, FullQueuePolicy, LifecyclePhase, Node, NodeEvent, Observer, ObserverHandle, ShardView};
use parking_lot::Mutex;
use platform::Clock;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::{DeviceRecord, client_id_of, scan, topic_of};
use crate::metrics::{Kind, Metric, Metrics, Values};

const TICK: Duration = Duration::from_secs(1);
/// The writes of other nodes have arrived after so many ticks.
const RECHECK_TICKS: usize = 3;
/// The ticks of the sweeps after a change of the members. After a split, the nodes need a while to exchange their records.
const EARLY_SWEEPS: [u64; 3] = [3, 30, 120];
const SWEEP_TICKS_MAX: u64 = 600;
const COUNT_TICKS: u64 = 10;
/// The ids of one tick that wait for their check. The next sweep finds the others.
const RECHECKS_MAX: usize = 200_000;
/// The clients that a shard compares at a time.
const STEP: usize = 500;
const NODE_DOWN: &str = "node_down";

/// The devices that are offline and online, by tenant.
type Counts = Arc<Mutex<BTreeMap<String, [u64; 2]>>>;
type Rechecks = Arc<Mutex<Vec<Arc<str>>>>;

/// Returns the task that follows `broker.last_seen`.
pub fn start(node: &Arc<Node>, metrics: &Metrics) -> impl Future<Output = ()> + use<> {
    let (counts, was_on, own) = (Counts::default(), Rc::new(Cell::new(false)), node.clone());
    let members_changed = node.notify_on_events(|event| matches!(event, NodeEvent::MembersChanged));
    let shown = counts.clone();
    metrics.add_source(move || gauges(&shown.lock()));
    let follow = move |kept: Option<Duration>| {
        let (node, counts, was_on) = (own.clone(), counts.clone(), was_on.replace(kept.is_some()));
        let members_changed = members_changed.clone();
        async move {
            match kept {
                Some(kept) => Keeper { node, members_changed, kept, counts, rechecks: Rechecks::default() }.run().await,
                None if was_on => {
                    counts.lock().clear();
                    delete(&node, |_| true).await;
                }
                None => {}
            }
        }
    };
    node.clone().run_with_settings(|settings| settings.broker.last_seen, follow)
}

fn gauges(counts: &BTreeMap<String, [u64; 2]>) -> Vec<Metric> {
    let gauge = |name, about, at: usize| {
        let series = counts.iter().map(|(tenant, it)| (vec![("tenant", tenant.clone())], Values::One(it[at] as f64)));
        Metric::new(name, Kind::Gauge, about, Values::Series(series.collect()))
    };
    vec![
        gauge("devices.offline", "Devices of the cluster that have left, with `broker.last_seen`.", 0),
        gauge("devices.online", "Devices of the cluster that are connected, with `broker.last_seen`.", 1),
    ]
}

async fn delete(node: &Node, is_obsolete: impl Fn(&Message) -> bool) -> Vec<Arc<str>> {
    let mut found = Vec::new();
    scan(node, None, |record| found.extend(is_obsolete(record).then(|| record.clone()))).await;
    for part in found.chunks(STEP) {
        node.delete_retained(part.iter().map(|it| it.view().topic.to_owned()).collect()).await;
    }
    found.iter().map(|it| client_id_of(it).into()).collect()
}

fn add_rechecks(rechecks: &Rechecks, ids: impl IntoIterator<Item = Arc<str>>) {
    let mut all = rechecks.lock();
    let room = RECHECKS_MAX.saturating_sub(all.len());
    all.extend(ids.into_iter().take(room));
}

#[derive(Clone)]
struct Recorder {
    node: Arc<Node>,
    rechecks: Rechecks,
    records: VecDeque<Message>,
    seen: Vec<Arc<str>>,
}

impl Observer for Recorder {
    fn selector(&self) -> Selector {
        Selector::new(&[EventKind::Connected, EventKind::Disconnected], SelectorScope::All)
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        let (Event::Connected { client, .. } | Event::Disconnected { client, .. }) = *event else { return };
        let Some(topic) = topic_of(client.id(), client.grant()) else { return };
        let who = client.identity();
        let online = DeviceRecord::online(self.node.name(), who.username, who.peer.ip(), client.grant(), now.0);
        let record = match *event {
            // The newer connection writes the record.
            Event::Disconnected { cause: ConnectionEndCause::TakenOver | ConnectionEndCause::Discarded, .. } => None,
            Event::Disconnected { cause, packet, .. } => {
                Some(online.into_offline(cause.name_with_reason_code(packet), now))
            }
            _ => Some(online),
        };
        self.seen.extend((record.is_none() || self.node.has_peers()).then(|| client.id().into()));
        self.records.extend(record.map(|it| it.to_message(&topic, now)));
    }

    fn next_follow_up(&mut self) -> Option<Message> {
        self.records.pop_front()
    }

    fn end_turn(&mut self) {
        if !self.seen.is_empty() {
            add_rechecks(&self.rechecks, self.seen.drain(..));
        }
    }
}

/// A stop ends this task before the connections. So the recorder stays unless the setting has changed.
struct Recording<'a>(Option<ObserverHandle<Recorder>>, &'a Node);

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        self.0
            .take()
            .filter(|_| self.1.phase() == LifecyclePhase::Stopping)
            .into_iter()
            .for_each(ObserverHandle::detach);
    }
}

struct Keeper {
    node: Arc<Node>,
    members_changed: Arc<Notify>,
    kept: Duration,
    counts: Counts,
    rechecks: Rechecks,
}

impl Keeper {
    async fn run(self) {
        let (node, rechecks) = (self.node.clone(), self.rechecks.clone());
        let recorder = Recorder { node, rechecks, records: VecDeque::new(), seen: Vec::new() };
        let _recording = Recording(Some(self.node.add_observer(recorder)), &self.node);
        let recheck = async {
            let mut waiting = VecDeque::from(vec![Vec::new(); RECHECK_TICKS]);
            loop {
                sleep(TICK).await;
                waiting.push_back(std::mem::take(&mut *self.rechecks.lock()));
                let due = waiting.pop_front().unwrap_or_default();
                self.correct(due, ConnectionEndCause::TakenOver.name(), Arc::default()).await;
            }
        };
        tokio::join!(recheck, self.sweep_and_count());
    }

    async fn sweep_and_count(&self) {
        let (period, mut tick) = (self.kept.as_secs().clamp(1, SWEEP_TICKS_MAX), 0);
        loop {
            let is_serving = self.node.phase() == LifecyclePhase::Running && !self.node.is_joining();
            let is_settled = timeout(TICK, self.members_changed.notified()).await.is_err() && is_serving;
            tick = if is_settled { tick + 1 } else { 0 };
            let is_due = EARLY_SWEEPS.contains(&tick) || (tick > EARLY_SWEEPS[0] && tick.is_multiple_of(period));
            if is_due {
                self.sweep().await;
            }
            if is_due || tick % COUNT_TICKS == 1 {
                self.count().await;
            }
        }
    }

    async fn count(&self) {
        let mut counts = BTreeMap::from([(String::new(), [0; 2])]);
        scan(&self.node, None, |record| {
            let owner = tenant::of(record.view().topic).unwrap_or_default();
            if !counts.contains_key(owner) {
                counts.insert(owner.to_owned(), [0; 2]);
            }
            let is_online = DeviceRecord::left_at(record).is_none();
            counts.get_mut(owner).into_iter().for_each(|it| it[usize::from(is_online)] += 1);
        })
        .await;
        *self.counts.lock() = counts;
    }

    async fn sweep(&self) {
        let (node, status) = (&self.node, self.node.cluster_status().await);
        let running = Arc::<[String]>::from(status.running_nodes);
        // On the smaller side of a split, the other nodes are likely to run.
        let speaks_for_all =
            running.first().is_some_and(|it| it == node.name()) && running.len() >= status.stopped_nodes.len();
        let mut unsure = Vec::new();
        scan(node, None, |message| {
            let is_lost = |it: &DeviceRecord<'_>| speaks_for_all && !running.iter().any(|name| *name == it.node);
            let record = DeviceRecord::of(message).filter(|it| it.online && (it.node == node.name() || is_lost(it)));
            unsure.extend(record.map(|_| client_id_of(message).into()));
        })
        .await;
        self.correct(unsure, NODE_DOWN, if speaks_for_all { running } else { Arc::default() }).await;
        for shard in 0..node.shard_count() {
            for first in (0..).step_by(STEP) {
                let connected = node.query_shard(shard, move |view| {
                    let (clients, has_more) = view.shard.directory().profiles(first..first + STEP as u32);
                    (Vec::from_iter(clients.filter(|it| it.is_connected()).map(|it| it.id().into())), has_more)
                });
                let (ids, has_more) = connected.await.unwrap_or_default();
                self.correct(ids, NODE_DOWN, Arc::default()).await;
                if !has_more {
                    break;
                }
            }
        }
        if speaks_for_all {
            let oldest = Clock::epoch().0.saturating_sub(self.kept.as_millis() as u64);
            let deleted =
                delete(node, |it| DeviceRecord::of(it).is_none_or(|it| !it.online && it.since < oldest)).await;
            // A device may have come back meanwhile.
            add_rechecks(&self.rechecks, deleted);
        }
    }

    /// Publishes the true records of those clients whose stored ones are wrong. Unless `running` is empty, the connections of all other
    /// nodes have ended.
    async fn correct(&self, ids: Vec<Arc<str>>, reason: &'static str, running: Arc<[String]>) {
        let mut by_home = vec![Vec::new(); self.node.shard_count()];
        ids.into_iter().for_each(|id| by_home[self.node.home_shard_index(&id)].push(id));
        for (shard, ids) in
            by_home.iter().enumerate().flat_map(|(shard, ids)| ids.chunks(STEP).map(move |it| (shard, it)))
        {
            let deadline = Instant::now() + 60 * TICK;
            while Instant::now() < deadline {
                let (node, own, running) = (self.node.clone(), ids.to_vec(), running.clone());
                let found = self.node.query_shard(shard, move |view| {
                    Vec::from_iter(own.iter().filter_map(|id| correction(view, &node, id, reason, &running)))
                });
                let records = found.await.unwrap_or_default();
                // An event between the comparison and the write would be undone.
                add_rechecks(&self.rechecks, records.iter().map(|it| client_id_of(it).into()));
                let publisher = self.node.publisher_about(&ids[0]);
                if records.is_empty()
                    || !matches!(publisher.publish(records, FullQueuePolicy::Accepted).await, Err(Busy))
                {
                    break;
                }
                sleep(TICK / 10).await;
            }
        }
    }
}

fn correction(view: ShardView<'_>, node: &Node, id: &str, reason: &'static str, running: &[String]) -> Option<Message> {
    let (topic, directory, now) = (topic_of(id, None)?, view.shard.directory(), Clock::epoch());
    let stored = node.retained().find(&topic).map(|(message, _)| message);
    let online = stored.as_ref().and_then(DeviceRecord::of).filter(|it| it.online);
    if directory.connection(id).is_none() {
        let is_lost = |name: &str| name == node.name() || !(running.is_empty() || running.iter().any(|it| it == name));
        return Some(online.filter(|it| is_lost(&it.node))?.into_offline(reason, now).to_message(&topic, now));
    } else if online.is_some_and(|it| it.node == node.name()) || !node.retained().in_memory().rules().enabled {
        return None;
    }
    let client = directory.client(id)?;
    let (username, grant) = (client.username.as_deref(), client.grant.as_deref());
    let record = DeviceRecord::online(node.name(), username, client.peer.ip(), grant, client.connected_at);
    Some(record.to_message(&topic_of(id, grant)?, now))
}
