//! Keeps the topic ids of persistent MQTT-SN sessions in the records of the cluster, and removes those of ended sessions
//! (decisions/gateways.md#topic-ids-of-mqtt-sn).

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use mqtt::tenant;
use node::{Node, NodeEvent, RecordKind};
use protocols::sn::TopicStore;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The topic ids of a persistent session are one record, whose id is the client id.
pub const TOPIC_IDS: RecordKind = RecordKind("topic_ids");
const BYTES_MAX: usize = 512 << 20;
/// Maximum length of a client id that gets a record. The limit is needed because the key outlives the record as a tombstone.
const CLIENT_ID_BYTES_MAX: usize = 256;
/// Maximum time that a device waits for a disk that hangs. The other nodes have the device's record anyway.
const DISK_WAIT: Duration = Duration::from_secs(5);
/// While a member is stopped, a record without a session is kept this long, as that member may have the session on its disk.
const STOPPED_MEMBER_WAIT: Duration = Duration::from_secs(24 * 3_600);
/// Maximum number of records that one query to the shards checks.
const SWEEP_STEP: usize = 512;

/// Returns a signal for changes of the cluster's members. The watcher behind it stays registered until the node stops.
pub fn watch_member_changes(node: &Node) -> watch::Receiver<()> {
    let (changed, changes) = watch::channel(());
    node.watch_events(move |event| {
        if let NodeEvent::MembersChanged = event {
            changed.send_replace(());
        }
    });
    changes
}

/// The store for the topic ids of a running MQTT-SN gateway. Its tasks end when it is dropped.
pub struct ClusterTopicStore {
    node: Arc<Node>,
    /// Writes that have not reached the disk, each with its deadline.
    writes: VecDeque<(oneshot::Receiver<bool>, Instant)>,
    all_members_run: Arc<AtomicBool>,
    _tasks: JoinSet<()>,
}

impl ClusterTopicStore {
    /// Starts the store and its tasks. A record is removed one to two `sweep_interval`s after its session has ended.
    pub async fn start(
        node: Arc<Node>,
        member_changes: watch::Receiver<()>,
        sweep_interval: Duration,
    ) -> ClusterTopicStore {
        let (all_members_run, mut tasks) =
            (Arc::new(AtomicBool::new(are_all_members_running(&node).await)), JoinSet::new());
        tasks.spawn(watch_members(node.clone(), member_changes, all_members_run.clone()));
        tasks.spawn(remove_orphaned_records(
            node.clone(),
            sweep_interval.max(Duration::from_secs(1)),
            all_members_run.clone(),
        ));
        ClusterTopicStore { node, writes: VecDeque::new(), all_members_run, _tasks: tasks }
    }
}

impl TopicStore for ClusterTopicStore {
    fn read(&self, client_id: &str) -> Option<Arc<[u8]>> {
        self.node.records(TOPIC_IDS).get(client_id)
    }

    fn write(&mut self, client_id: &str, record: Option<Vec<u8>>) {
        let change =
            (tenant::device_name(client_id).len() <= CLIENT_ID_BYTES_MAX).then(|| (TOPIC_IDS.key(client_id), record));
        self.writes.push_back((self.node.write_session_records(Vec::from_iter(change)), Instant::now() + DISK_WAIT));
    }

    fn poll_written(&mut self) -> bool {
        let Some((written, deadline)) = self.writes.front_mut() else { return false };
        let has_ended = written.try_recv() != Err(TryRecvError::Empty) || *deadline <= Instant::now();
        has_ended && self.writes.pop_front().is_some()
    }

    fn has_capacity(&self) -> bool {
        self.node.records(TOPIC_IDS).memory_bytes() < BYTES_MAX
    }

    fn has_tenants(&self) -> bool {
        self.node.records(TOPIC_IDS).ids_after(tenant::PREFIX, 1).iter().any(|id| tenant::is_reserved(id))
    }

    fn is_complete(&self) -> bool {
        self.all_members_run.load(Ordering::Relaxed)
    }
}

async fn are_all_members_running(node: &Node) -> bool {
    let status = node.cluster_status().await;
    // A node that stops has an empty status.
    !status.running_nodes.is_empty() && status.stopped_nodes.is_empty()
}

async fn watch_members(node: Arc<Node>, mut changes: watch::Receiver<()>, all_members_run: Arc<AtomicBool>) {
    while changes.changed().await.is_ok() {
        all_members_run.store(are_all_members_running(&node).await, Ordering::Relaxed);
    }
}

/// Removes each record that has stayed unchanged and without a session for an interval. One check is not enough, as a
/// session that moves between nodes may be missing for a moment.
async fn remove_orphaned_records(node: Arc<Node>, interval: Duration, all_members_run: Arc<AtomicBool>) {
    let mut suspects: HashMap<Arc<str>, (Arc<[u8]>, Instant)> = HashMap::new();
    let mut was_complete = false;
    loop {
        tokio::time::sleep(interval).await;
        let is_complete = all_members_run.load(Ordering::Relaxed);
        let patience = if was_complete && is_complete { interval } else { STOPPED_MEMBER_WAIT };
        was_complete = is_complete;
        let (mut earlier, mut last) = (std::mem::take(&mut suspects), Arc::from(""));
        while let Some(orphans) = next_orphans(&node, &mut last).await {
            let mut ended = Vec::new();
            for client_id in orphans {
                let Some(record) = node.records(TOPIC_IDS).get(&client_id) else { continue };
                match earlier.remove(&client_id).filter(|(seen, _)| Arc::ptr_eq(seen, &record)) {
                    Some((_, since)) if since.elapsed() >= patience => ended.push((TOPIC_IDS.key(&client_id), None)),
                    suspect => drop(suspects.insert(client_id, suspect.unwrap_or((record, Instant::now())))),
                }
            }
            if let sessions @ 1.. = ended.len()
                && node.write_session_records(ended).await.is_ok()
            {
                tracing::debug!(sessions, "the topic ids of ended sessions were removed");
            }
        }
    }
}

/// Checks some records after `last`, and returns the client ids without a session; `None` at the end, or if the node stops.
async fn next_orphans(node: &Node, last: &mut Arc<str>) -> Option<Vec<Arc<str>>> {
    let mut ids = node.records(TOPIC_IDS).ids_after(last, SWEEP_STEP);
    *last = ids.last()?.clone();
    let asked = ids.clone();
    let answers = node
        .query_all_shards(move |view| asked.into_iter().filter(|id| view.knows_session(id)).collect::<Vec<_>>())
        .await;
    let alive: HashSet<&Arc<str>> = answers.iter().flatten().collect();
    ids.retain(|id| !alive.contains(id));
    (answers.len() == node.shard_count()).then_some(ids)
}
