//! The alarms and metrics of a donor.

use node::{AlarmKind, Node};
use observe::metrics::{Kind, Metric, Values};
use serde_json::json;

use super::progress::Progress;

/// Raises or updates the alarms of an evacuation. With `None` it clears them.
pub fn set_alarms(node: &Node, evacuation: Option<&Progress>) {
    match evacuation {
        Some(progress) => {
            let message = "The node is evacuated, and gets no clients until `flockmq rebalance stop`";
            node.alarms().update(AlarmKind::NodeEvacuated, json!({"state": progress.state}), message.into());
        }
        None => node.alarms().deactivate(AlarmKind::NodeEvacuated),
    }
    match evacuation.filter(|progress| progress.stats.unmoved_sessions > 0) {
        Some(Progress { stats, session_recipients, .. }) => {
            let count = stats.unmoved_sessions;
            let cause = if session_recipients.is_empty() {
                "no recipient is available"
            } else {
                "the recipients do not take them"
            };
            let message = format!("{count} sessions stay on this node, as {cause}");
            node.alarms().update(AlarmKind::SessionsNotMoved, json!({"sessions": count}), message);
        }
        None => node.alarms().deactivate(AlarmKind::SessionsNotMoved),
    }
}

pub fn metrics(progress: Progress) -> Vec<Metric> {
    let (process, Progress { state, stats, .. }) = (progress.process_name(), progress);
    let state = Values::Series(vec![(vec![("process", process.into()), ("state", state)], Values::One(1.0))]);
    let count = |name, help, count: u64| Metric::new(name, Kind::Gauge, help, Values::One(count as f64));
    vec![
        Metric::new("eviction.state", Kind::Gauge, "1 while the node is a donor.", state),
        count("eviction.connections", "Clients that the donor still has.", stats.current_connected),
        count("eviction.sessions", "Sessions that the donor still has.", stats.current_sessions),
        count("eviction.unmoved_sessions", "Sessions that no recipient takes.", stats.unmoved_sessions),
    ]
}
