//! The load of this node and of all present and former members in the last 7 days (ADR 0049). Times are milliseconds since 1970.

pub mod file;
pub mod sampler;
#[cfg(test)]
mod tests;
mod timeline;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use timeline::Timeline;
use timeline::{DAY, HOUR, Mean, NONE, Resolution, SERIES, Values, WEEK};

/// Length of the shortest step.
pub const TICK_MS: u64 = 10_000;
/// Age of the oldest step.
pub const SPAN_MS_MAX: u64 = WEEK.span() as u64 * TICK_MS;
/// Nodes whose load is kept: this one, and 128 present or former members.
pub const NODES_MAX: usize = 129;
/// Ticks that wait for the disk. With more, the whole history is written.
const UNSAVED_MAX: usize = 256;

/// The timelines of all nodes. They outlive their nodes, so that a crash does not change the past.
pub struct LoadHistory {
    name: String,
    nodes: BTreeMap<String, Timeline>,
    unsaved: Unsaved,
}

/// The changes that the file lacks.
enum Unsaved {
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
        LoadHistory { name, nodes: BTreeMap::new(), unsaved: Unsaved::Ticks(Vec::new()) }
    }

    /// Ends a step of this node, and forgets the old steps of all nodes.
    pub fn end_step(&mut self, values: Values, now: u64) {
        let (name, now) = (self.name.clone(), tick_at(now));
        self.nodes.retain(|_, timeline| {
            timeline.expire(now);
            timeline.ticks(WEEK, now) > 0
        });
        self.entry(&name).rewind(now);
        self.add(&name, now, values);
    }

    /// Keeps the steps of 10 s that a peer has measured.
    pub fn copy(&mut self, peer: &str, monitor: &NodeMonitor, now: u64) {
        if peer == self.name {
            return;
        }
        let end = tick_at(monitor.end);
        // An answer may be overtaken by the next one. A larger difference means that the peer's clock was set back.
        self.entry(peer).rewind(end.saturating_add(2));
        let columns = SERIES.map(|name| monitor.series.get(name));
        let unexpired = end.saturating_sub(tick_at(now).saturating_sub(HOUR.span()));
        for age in (0..unexpired.min(HOUR.span())).rev() {
            let values = columns.map(|column| *column?.iter().nth_back(age as usize)?);
            if values.iter().any(Option::is_some) {
                self.add(peer, end - age, values.map(|value| value.map_or(NONE, |value| value as f32)));
            }
        }
    }

    /// Completes the timeline of any node by the copy of a peer.
    pub fn merge(&mut self, node: &str, copy: &Timeline) {
        self.entry(node).merge(copy);
        self.unsaved = Unsaved::All;
    }

    /// Forgets all other nodes, so that this node does not bring their load into another cluster.
    pub fn forget_peers(&mut self) {
        self.nodes.retain(|node, _| *node == self.name);
        self.unsaved = Unsaved::All;
    }

    pub fn timeline(&self, node: &str) -> Timeline {
        self.nodes.get(node).cloned().unwrap_or_default()
    }

    /// The number of known ticks of each node. A peer with a higher number has steps that this node lacks.
    pub fn tick_counts(&self, now: u64) -> BTreeMap<String, u32> {
        self.nodes.iter().map(|(node, timeline)| (node.clone(), timeline.ticks(WEEK, tick_at(now)))).collect()
    }

    /// The end of the last copied step of a peer.
    pub fn copied_until(&self, peer: &str) -> u64 {
        self.nodes.get(peer).and_then(Timeline::last).map_or(0, |(tick, _)| u64::from(tick) * TICK_MS)
    }

    /// The steps of this node in the last hour that ended after `since`.
    pub fn own(&self, since: u64, now: u64) -> NodeMonitor {
        let steps = self
            .nodes
            .get(&self.name)
            .and_then(|own| own.read(HOUR, Mean::OfUptime, tick_at(since), tick_at(now)));
        let (end, steps) = steps.unwrap_or((tick_at(now.saturating_sub(TICK_MS / 2)), Vec::new()));
        NodeMonitor::new(&self.name, HOUR, end, &steps)
    }

    /// The steps of one node or all that ended after `since`, in the finest resolution that has all of them. This node is first.
    pub fn read(&self, only: Option<&str>, since: u64, now: u64) -> Vec<NodeMonitor> {
        let is_wanted = |node: &str| only.is_none_or(|only| only == node);
        let wanted = || self.nodes.iter().filter(|(node, _)| is_wanted(node));
        let (first, last) = (tick_at(since), tick_at(now));
        let has_all = |resolution: &Resolution| {
            last.saturating_sub(first) <= resolution.span()
                || wanted().all(|(_, it)| it.ticks(*resolution, last) >= it.ticks(WEEK, last))
        };
        let resolution = [HOUR, DAY].into_iter().find(has_all).unwrap_or(WEEK);
        let mean = if only.is_some() { Mean::OfUptime } else { Mean::OfStep };
        let read = |node: &str| {
            let (end, steps) = self.nodes.get(node)?.read(resolution, mean, first, last)?;
            Some(NodeMonitor::new(node, resolution, end, &steps))
        };
        let unmeasured =
            || NodeMonitor::new(&self.name, resolution, tick_at(now.saturating_sub(TICK_MS / 2)), &[]);
        let own = is_wanted(&self.name).then(|| read(&self.name).unwrap_or_else(unmeasured));
        let peers = wanted().filter(|(node, _)| **node != self.name).filter_map(|(node, _)| read(node));
        own.into_iter().chain(peers).collect()
    }

    /// The last step of 10 s of each node.
    pub fn latest(&self) -> Vec<NodeMonitor> {
        let lasts = self.nodes.iter().filter_map(|(node, timeline)| Some((node, timeline.last()?)));
        lasts.map(|(node, (tick, values))| NodeMonitor::new(node, HOUR, tick, &[values])).collect()
    }

    fn add(&mut self, node: &str, tick: u32, values: Values) {
        if self.entry(node).add(tick, values) {
            match &mut self.unsaved {
                Unsaved::Ticks(ticks) if ticks.len() < UNSAVED_MAX => {
                    ticks.push((node.to_owned(), Timeline::of_tick(tick, values)));
                }
                unsaved => *unsaved = Unsaved::All,
            }
        }
    }

    /// Finds or adds a node. At the limit, it replaces the peer that has been silent for the longest time.
    fn entry(&mut self, node: &str) -> &mut Timeline {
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
    fn new(node: &str, resolution: Resolution, end: u32, steps: &[Values]) -> NodeMonitor {
        // One message in half an hour must not become 0.
        let round = |value: f64| {
            let scale = if value < 0.01 { 10_000.0 } else { 100.0 };
            (value * scale).round() / scale
        };
        let values =
            |at: usize| steps.iter().map(|step| (step[at] >= 0.0).then(|| round(step[at].into()))).collect();
        NodeMonitor {
            node: node.to_owned(),
            step: u64::from(resolution.ticks) * TICK_MS,
            end: u64::from(end) * TICK_MS,
            series: SERIES.iter().enumerate().map(|(at, name)| ((*name).to_owned(), values(at))).collect(),
        }
    }
}

/// The tick whose end is nearest to a time.
fn tick_at(time: u64) -> u32 {
    u32::try_from(time.saturating_add(TICK_MS / 2) / TICK_MS).unwrap_or(u32::MAX)
}
