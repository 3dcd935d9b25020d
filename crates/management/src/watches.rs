//! The watches of live traffic on this node (decisions/management.md#the-topic-tree). Each read renews the lease of its watch.

pub mod traffic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use integration::schemas::Schemas;
use node::{Node, ObserverHandle};
use observe::traffic_sample::TrafficSampler;
use parking_lot::Mutex;
use platform::Clock;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::Namespace;
use traffic::Traffic;

/// A watch ends this long after its last read.
const LEASE: Duration = Duration::from_secs(10);
/// An earlier read gets nothing. This limits the traffic between nodes.
const READ_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// Maximum number of watches of the platform, of one tenant, and of all tenants together.
const OF_PLATFORM_MAX: usize = 8;
const OF_TENANT_MAX: usize = 3;
const OF_ALL_TENANTS_MAX: usize = 16;

/// The definition of a watch. Each read carries it, so a node that has restarted takes part again.
#[derive(Clone, Serialize, Deserialize)]
pub struct Watch {
    pub id: String,
    pub namespace: Namespace,
    /// As the request has named it.
    pub filter: String,
}

impl Watch {
    pub fn stored_filter(&self) -> String {
        // `#` also matches its parent level, which is outside the tenant.
        self.namespace.qualify(if self.filter == "#" { "+/#" } else { &self.filter })
    }
}

/// The running watches by their ids.
#[derive(Clone, Default)]
pub struct Watches(Arc<Mutex<BTreeMap<String, RunningWatch>>>);

struct RunningWatch {
    watch: Watch,
    focus: Option<String>,
    read_at: Instant,
    samplers: Arc<ObserverHandle<TrafficSampler>>,
}

impl Watches {
    /// Starts a watch unless it runs. Returns false if there are too many.
    pub fn start(&self, node: &Node, watch: &Watch) -> bool {
        let mut all = self.0.lock();
        if all.contains_key(&watch.id) {
            return true;
        }
        if !has_capacity(all.values().map(|it| &it.watch.namespace), &watch.namespace) {
            return false;
        }
        let pauses_changed = Arc::new(Notify::new());
        let sampler = TrafficSampler::new(watch.stored_filter(), pauses_changed.clone(), Clock::epoch());
        let (read_at, samplers) = (Instant::now(), Arc::new(node.add_observer(sampler)));
        all.insert(watch.id.clone(), RunningWatch { watch: watch.clone(), focus: None, read_at, samplers });
        platform::task::spawn(self.clone().maintain(watch.id.clone(), pauses_changed));
        true
    }

    /// Applies the pauses of a watch's samplers, and ends the watch with its lease.
    async fn maintain(self, id: String, pauses_changed: Arc<Notify>) {
        let mut deadline = Instant::now() + LEASE;
        while deadline > Instant::now() {
            let has_changed = timeout_at(deadline, pauses_changed.notified()).await.is_ok();
            let all = self.0.lock();
            let Some(running) = all.get(&id) else { return };
            if has_changed {
                running.samplers.update(|sampler| sampler.apply_pauses(Clock::epoch()));
            }
            deadline = running.read_at + LEASE;
        }
        self.end(&id);
    }

    /// Takes the traffic since the last read, and sets the focus, a stored topic. Returns `None` if there are too many watches.
    pub async fn read(&self, node: &Node, schemas: &Schemas, watch: &Watch, focus: Option<String>) -> Option<Traffic> {
        self.start(node, watch);
        let samplers = {
            let mut all = self.0.lock();
            let running = all.get_mut(&watch.id)?;
            if running.focus != focus {
                running.focus.clone_from(&focus);
                running.samplers.update(|sampler| sampler.set_focus(focus));
            }
            if running.read_at.elapsed() < READ_INTERVAL_MIN {
                return Some(Traffic::default());
            }
            running.read_at = Instant::now();
            running.samplers.clone()
        };
        Some(Traffic::of_shards(samplers.ask(|sampler| sampler.take(Clock::epoch())).await, &watch.namespace, schemas))
    }

    pub fn end(&self, id: &str) {
        self.0.lock().remove(id);
    }

    pub fn list(&self) -> Vec<Watch> {
        self.0.lock().values().map(|running| running.watch.clone()).collect()
    }
}

fn has_capacity<'a>(running: impl Iterator<Item = &'a Namespace> + Clone, new: &Namespace) -> bool {
    let own = running.clone().filter(|it| *it == new).count();
    if new.is_platform() {
        return own < OF_PLATFORM_MAX;
    }
    own < OF_TENANT_MAX && running.filter(|it| !it.is_platform()).count() < OF_ALL_TENANTS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenants_cannot_use_up_the_watches_of_the_platform() {
        let mut running = Vec::new();
        let mut fill = |new: Namespace| {
            let before = running.len();
            while has_capacity(running.iter(), &new) {
                running.push(new.clone());
            }
            running.len() - before
        };
        let tenants = ["a", "b", "c", "d", "e", "f", "g"].map(|name| fill(Namespace::new(Some(name))));
        assert_eq!((tenants, fill(Namespace::PLATFORM)), ([3, 3, 3, 3, 3, 1, 0], 8));
    }

    #[test]
    fn the_watches_of_a_tenant_count_whoever_has_started_them() {
        let of_a_peer = vec![Namespace::new(Some("a")); OF_TENANT_MAX];
        assert!(!has_capacity(of_a_peer.iter(), &Namespace::of_account("a")));
    }
}
