//! Chooses the stored registrations that this node restores before their devices send anything (decisions/gateways.md#lwm2m-registrations).
//!
//! A registration belongs to its home node. While that node's gateway is not serving, another node restores the
//! registration. A restoration never takes a session over: the device may have registered with a node that stores nothing.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use node::registrations::RegistrationRecord;
use node::{Availability, LifecyclePhase, Node};
use platform::Clock;
use protocols::lwm2m::Gateway;
use protocols::lwm2m::store::{name_from_key, stable_hash};
use tokio::sync::{oneshot, watch};

use crate::thread::GatewayHandle;

/// The key prefix of the records that mark a node's gateway as serving. The node's name follows the prefix.
const SERVING: &str = "!serving/";
/// The key at which a scan of registrations starts. Their keys begin with a hexadecimal digit.
const FIRST_KEY: &[u8] = b"0";
/// The delay before other nodes restore the devices of a node that is not serving. A node that restarts quickly keeps its
/// devices.
const STAND_IN_DELAY: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(250);
/// Maximum pause between two scans of the stored registrations. A millisecond is added for each `BYTES_PER_MS` stored.
const PAUSE_MAX: Duration = Duration::from_secs(10);
const BYTES_PER_MS: usize = 3_000;
/// Maximum number of records that one query to the shards checks, and of pending logins before the next query.
const STEP: usize = 512;

/// The task that gives the stored registrations of a running LwM2M gateway their sessions again.
pub struct RegistrationRestorer {
    pub node: Arc<Node>,
    pub gateway: Arc<GatewayHandle<Gateway>>,
    pub bytes_max: usize,
}

/// The nodes whose gateways serve, as hashes of their names.
type ServingNodes = BTreeSet<u64>;

impl RegistrationRestorer {
    /// Scans the stored registrations repeatedly: often after a change of the cluster, because sessions and records catch up
    /// with a delay, and then rarely. `first_pass` is dropped after the first scan.
    pub async fn run(self, mut member_changes: watch::Receiver<()>, first_pass: oneshot::Sender<()>) {
        let (mut status, mut first_pass) = (self.node.cluster_status().await, Some(first_pass));
        let (mut homes, mut changed_at, mut due) = (ServingNodes::new(), Instant::now(), Instant::now());
        loop {
            let are_members_new = member_changes.has_changed().unwrap_or(false);
            if are_members_new {
                member_changes.mark_unchanged();
                status = self.node.cluster_status().await;
            }
            let members = [&status.running_nodes[..], &status.stopped_nodes[..]];
            let present = self.refresh_serving_nodes(members);
            if present != homes || are_members_new {
                (homes, changed_at, due) = (present, Instant::now(), Instant::now());
            }
            if due <= Instant::now() {
                let is_alone = status.running_nodes.len() + status.stopped_nodes.len() <= 1;
                self.scan_records(&homes, is_alone || changed_at.elapsed() >= STAND_IN_DELAY).await;
                let bytes = self.node.registrations().memory_bytes();
                let pause_max = PAUSE_MAX + Duration::from_millis((bytes / BYTES_PER_MS) as u64);
                due = Instant::now() + (changed_at.elapsed() / 4).min(pause_max);
                first_pass.take();
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Returns the nodes whose gateways are serving, and updates the records that mark them.
    fn refresh_serving_nodes(&self, [running, stopped]: [&[String]; 2]) -> ServingNodes {
        let node = &self.node;
        let serves = self.bytes_max > 0
            && node.phase() == LifecyclePhase::Running
            && node.availability() == Availability::Serving;
        set_serving(node, node.name(), serves);
        let listed: Vec<String> = (node.registrations().with_prefix(SERVING.as_bytes()))
            .map(|(key, ..)| key[SERVING.len()..].to_owned())
            .filter(|name| *name != node.name())
            .collect();
        for former in listed.iter().filter(|name| !running.contains(name) && !stopped.contains(name)) {
            set_serving(node, former, false);
        }
        let others = listed.iter().filter(|name| running.contains(name));
        others
            .map(String::as_str)
            .chain(serves.then_some(node.name()))
            .map(|name| stable_hash(name.as_bytes()))
            .collect()
    }

    /// Releases the devices that belong to other nodes, and restores this node's devices. Ends early if the gateway or the
    /// node stops.
    async fn scan_records(&self, homes: &ServingNodes, may_stand_in: bool) -> Option<()> {
        let own = stable_hash(self.node.name().as_bytes());
        let others = homes.iter().copied().filter(|home| *home != own).collect();
        self.gateway.ask(|gateway| gateway.recheck_restored_devices(others)).await?;
        let is_for_this_node = |key: &str, home: u64| {
            home == own || (may_stand_in && !homes.contains(&home) && substitute_node(key, homes) == Some(own))
        };
        let mut next = homes.contains(&own).then(|| FIRST_KEY.to_vec());
        while let Some(first) = next.take() {
            let keys: Vec<String> = {
                let (all, now) = (self.node.registrations(), Clock::epoch().0);
                let mut records = all.iter_from_key(&first);
                let step = records.by_ref().take(STEP);
                let wanted = step.filter(|(key, _, entry)| entry.expires_at > now && is_for_this_node(key, entry.home));
                let keys = wanted.map(|(key, ..)| key.to_owned()).collect();
                next = records.next().map(|(key, ..)| key.into());
                keys
            };
            self.restore(keys).await?;
            tokio::task::yield_now().await;
        }
        self.wait_for_restorations(0).await
    }

    /// Restores each of these registrations for which no node has a session.
    async fn restore(&self, mut keys: Vec<String>) -> Option<()> {
        if keys.is_empty() {
            return Some(());
        }
        let asked: Arc<[String]> = keys.clone().into();
        let answers = self
            .node
            .query_all_shards(move |view| {
                asked.iter().filter(|key| view.knows_session(name_from_key(key))).cloned().collect::<Vec<_>>()
            })
            .await;
        (answers.len() == self.node.shard_count()).then_some(())?;
        let alive: HashSet<&String> = answers.iter().flatten().collect();
        keys.retain(|key| !alive.contains(key));
        if !keys.is_empty() {
            self.gateway.ask(|gateway| gateway.restore(keys)).await?;
            self.wait_for_restorations(STEP).await?;
        }
        Some(())
    }

    /// Waits until at most `left` restorations are pending.
    async fn wait_for_restorations(&self, left: usize) -> Option<()> {
        while self.gateway.ask(|gateway| gateway.pending_restorations()).await? > left {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Some(())
    }
}

/// Returns the node that restores a registration whose home node is not serving. All nodes choose alike (rendezvous
/// hashing).
fn substitute_node(key: &str, homes: &ServingNodes) -> Option<u64> {
    homes.iter().copied().max_by_key(|home| stable_hash(&[key.as_bytes(), &home.to_be_bytes()].concat()))
}

/// Records in the cluster whether the gateway of a node is serving, unless the record is already right.
pub fn set_serving(node: &Node, name: &str, serves: bool) {
    let key = format!("{SERVING}{name}");
    if node.registrations().find(&key).is_some() != serves {
        let value = serves.then(|| RegistrationRecord::MARK.encode());
        drop(node.write_registration(key.into(), value));
    }
}
