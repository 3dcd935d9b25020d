//! The alarms about data lanes that are disconnected or slow.

use std::collections::BTreeMap;

use broker::routing::routes::Destination;
use cluster::NodeName;

use super::Control;
use crate::alarms::AlarmKind;

/// Milliseconds that a data lane is disconnected before the alarm is activated.
const ALARM_AFTER_MS: u64 = 8_000;
/// The alarm about delayed delivery to a peer is activated at a lag of this many milliseconds, and deactivated below half of that.
const LAG_MS: u64 = 5_000;

impl Control {
    pub(super) fn update_lane_alarm(&mut self) {
        let unreached = self.machine.peers_with_missing_lanes(ALARM_AFTER_MS);
        let Some(first) = unreached.first() else {
            self.alarms.deactivate(AlarmKind::DataLaneDown);
            return;
        };
        let names: Vec<String> = unreached.iter().map(NodeName::to_string).collect();
        let message = format!(
            "Messages for {first} wait: neither this node nor that one can connect to the other. `flockmq cluster doctor {first}` says why"
        );
        self.alarms.activate(AlarmKind::DataLaneDown, serde_json::json!({ "nodes": names }), message);
    }

    /// Updates the alarm about running members whose data lanes lag.
    pub(super) fn update_lag_alarm(&mut self, lags: &[(Destination, u64)]) {
        let up: BTreeMap<Destination, &NodeName> = self.machine.running_peers().collect();
        let lags = lags.iter().filter_map(|(destination, ms)| Some((*ms, *up.get(destination)?)));
        let Some((ms, name)) = lags.max().filter(|(ms, _)| *ms >= LAG_MS / 2) else {
            self.alarms.deactivate(AlarmKind::DataLaneLag);
            return;
        };
        if ms >= LAG_MS {
            let message = format!(
                "Messages for {name} wait for {} s: that node or the network is too slow. `flockmq cluster doctor {name}` says more",
                ms / 1_000
            );
            let details = serde_json::json!({ "node": name.to_string(), "milliseconds": ms });
            self.alarms.activate(AlarmKind::DataLaneLag, details, message);
        }
    }
}
