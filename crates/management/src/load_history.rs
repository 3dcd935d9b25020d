//! The load of this node and of all present and former members in the last 7 days
//! (decisions/management.md#load-history-and-other-records-for-operators). Times are milliseconds since 1970.

pub mod file;
pub mod sampler;
#[cfg(test)]
mod tests;
mod timeline;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use timeline::Timeline;
use timeline::{AveragingPeriod, DAY, HOUR, NONE, Resolution, SERIES, SampleValues, WEEK};

/// Length of a tick, which is the shortest sampling interval, in milliseconds.
pub const TICK_MS: u64 = 10_000;
/// Time span that the load history covers, in milliseconds.
pub const SPAN_MS_MAX: u64 = WEEK.span() as u64 * TICK_MS;
/// Maximum number of nodes whose load is kept: this node, and 128 present or former members.
pub const NODES_MAX: usize = 129;
/// Maximum number of unsaved samples that are appended to the file. With more, the whole history is rewritten.
const UNSAVED_MAX: usize = 256;

/// The load timelines of all nodes. A timeline is kept after its node has gone, so that a crash does not change the past.
pub struct LoadHistory {
    name: String,
    nodes: BTreeMap<String, Timeline>,
    unsaved: UnsavedChanges,
}

/// The changes of the load history that are not yet written to its file.
enum UnsavedChanges {
    Ticks(Vec<(String, Timeline)>),
    All,
}

/// The load of one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeMonitor {
    pub node: String,
    /// Length of a step in milliseconds.
    pub step: u64,
    /// End of the last step, in milliseconds since 1970. A step of more than 10 s may still be in progress.
    pub end: u64,
    /// The values of each metric, the oldest first; `null` where there is none. All have the same length. Messages, bytes and
    /// connects are per second.
    pub series: BTreeMap<String, Vec<Option<f64>>>,
}

impl LoadHistory {
    pub fn new(name: String) -> LoadHistory {
        LoadHistory { name, nodes: BTreeMap::new(), unsaved: UnsavedChanges::Ticks(Vec::new()) }
    }

    /// Adds a load sample of this node, and removes the expired samples of all nodes.
    pub fn add_own_sample(&mut self, values: SampleValues, now: u64) {
        let (name, now) = (self.name.clone(), tick_at(now));
        self.nodes.retain(|_, timeline| {
            timeline.expire(now);
            timeline.sample_count(WEEK, now) > 0
        });
        self.timeline_or_insert(&name).truncate_after(now);
        self.add(&name, now, values);
    }

    /// Stores the 10 s load samples that a peer has measured.
    pub fn add_peer_samples(&mut self, peer: &str, monitor: &NodeMonitor, now: u64) {
        if peer == self.name {
            return;
        }
        let end = tick_at(monitor.end);
        // Removes samples that are later than the peer's newest sample, which exist only if its clock was set back. Two
        // ticks (20 s) are tolerated, for replies that arrive out of order.
        self.timeline_or_insert(peer).truncate_after(end.saturating_add(2));
        let columns = SERIES.map(|name| monitor.series.get(name));
        let unexpired = end.saturating_sub(tick_at(now).saturating_sub(HOUR.span()));
        for age in (0..unexpired.min(HOUR.span())).rev() {
            let values = columns.map(|column| *column?.iter().nth_back(age as usize)?);
            if values.iter().any(Option::is_some) {
                self.add(peer, end - age, values.map(|value| value.map_or(NONE, |value| value as f32)));
            }
        }
    }

    /// Merges a peer's copy of the timeline of `node` into this node's copy.
    pub fn merge(&mut self, node: &str, copy: &Timeline) {
        self.timeline_or_insert(node).merge(copy);
        self.unsaved = UnsavedChanges::All;
    }

    /// Forgets all other nodes, so that this node does not bring their load into another cluster.
    pub fn forget_peers(&mut self) {
        self.nodes.retain(|node, _| *node == self.name);
        self.unsaved = UnsavedChanges::All;
    }

    pub fn timeline(&self, node: &str) -> Timeline {
        self.nodes.get(node).cloned().unwrap_or_default()
    }

    /// Returns the number of known samples for each node. A peer with a higher number has samples that this node lacks.
    pub fn sample_counts(&self, now: u64) -> BTreeMap<String, u32> {
        self.nodes.iter().map(|(node, timeline)| (node.clone(), timeline.sample_count(WEEK, tick_at(now)))).collect()
    }

    /// Returns the end time of the last sample that was copied from a peer.
    pub fn copied_until(&self, peer: &str) -> u64 {
        self.nodes.get(peer).and_then(Timeline::last).map_or(0, |(tick, _)| u64::from(tick) * TICK_MS)
    }

    /// Returns this node's samples of the last hour that ended after `since`.
    pub fn own_samples_since(&self, since: u64, now: u64) -> NodeMonitor {
        let steps = self
            .nodes
            .get(&self.name)
            .and_then(|own| own.read(HOUR, AveragingPeriod::OfUptime, tick_at(since), tick_at(now)));
        let (end, steps) = steps.unwrap_or((tick_at(now.saturating_sub(TICK_MS / 2)), Vec::new()));
        NodeMonitor::new(&self.name, HOUR, end, &steps)
    }

    /// Returns the samples after `since` of one node or all (this node first), in the finest resolution that covers them.
    pub fn read(&self, only: Option<&str>, since: u64, now: u64) -> Vec<NodeMonitor> {
        let is_wanted = |node: &str| only.is_none_or(|only| only == node);
        let wanted = || self.nodes.iter().filter(|(node, _)| is_wanted(node));
        let (first, last) = (tick_at(since), tick_at(now));
        let has_all = |resolution: &Resolution| {
            last.saturating_sub(first) <= resolution.span()
                || wanted().all(|(_, it)| it.sample_count(*resolution, last) >= it.sample_count(WEEK, last))
        };
        let resolution = [HOUR, DAY].into_iter().find(has_all).unwrap_or(WEEK);
        let mean = if only.is_some() { AveragingPeriod::OfUptime } else { AveragingPeriod::OfStep };
        let read = |node: &str| {
            let (end, steps) = self.nodes.get(node)?.read(resolution, mean, first, last)?;
            Some(NodeMonitor::new(node, resolution, end, &steps))
        };
        let unmeasured = || NodeMonitor::new(&self.name, resolution, tick_at(now.saturating_sub(TICK_MS / 2)), &[]);
        let own = is_wanted(&self.name).then(|| read(&self.name).unwrap_or_else(unmeasured));
        let peers = wanted().filter(|(node, _)| **node != self.name).filter_map(|(node, _)| read(node));
        own.into_iter().chain(peers).collect()
    }

    /// Returns the last 10 s sample of each node.
    pub fn latest(&self) -> Vec<NodeMonitor> {
        let lasts = self.nodes.iter().filter_map(|(node, timeline)| Some((node, timeline.last()?)));
        lasts.map(|(node, (tick, values))| NodeMonitor::new(node, HOUR, tick, &[values])).collect()
    }

    fn add(&mut self, node: &str, tick: u32, values: SampleValues) {
        if self.timeline_or_insert(node).add(tick, values) {
            match &mut self.unsaved {
                UnsavedChanges::Ticks(ticks) if ticks.len() < UNSAVED_MAX => {
                    ticks.push((node.to_owned(), Timeline::from_sample(tick, values)));
                }
                unsaved => *unsaved = UnsavedChanges::All,
            }
        }
    }

    /// Returns the timeline of a node, or adds one. At the limit it replaces the peer whose last sample is the oldest.
    fn timeline_or_insert(&mut self, node: &str) -> &mut Timeline {
        if self.nodes.len() >= NODES_MAX && !self.nodes.contains_key(node) {
            let peers = self.nodes.keys().filter(|peer| **peer != self.name);
            if let Some(oldest) = peers.min_by_key(|peer| self.copied_until(peer)).cloned() {
                self.nodes.remove(&oldest);
            }
        }
        self.nodes.entry(node.to_owned()).or_default()
    }
}

impl NodeMonitor {
    fn new(node: &str, resolution: Resolution, end: u32, steps: &[SampleValues]) -> NodeMonitor {
        // Small values keep more digits, so that a rate of one message in half an hour is not rounded to 0.
        let round = |value: f64| {
            let scale = if value < 0.01 { 10_000.0 } else { 100.0 };
            (value * scale).round() / scale
        };
        let values = |at: usize| steps.iter().map(|step| (step[at] >= 0.0).then(|| round(step[at].into()))).collect();
        NodeMonitor {
            node: node.to_owned(),
            step: u64::from(resolution.ticks) * TICK_MS,
            end: u64::from(end) * TICK_MS,
            series: SERIES.iter().enumerate().map(|(at, name)| ((*name).to_owned(), values(at))).collect(),
        }
    }
}

/// Returns the number of the 10 s tick whose end is nearest to `time`.
fn tick_at(time: u64) -> u32 {
    u32::try_from(time.saturating_add(TICK_MS / 2) / TICK_MS).unwrap_or(u32::MAX)
}
