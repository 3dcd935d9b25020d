//! The parts of the node that all bridges use, with their alarms and counters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node::{AlarmKind, Node};
use parking_lot::Mutex;
use serde_json::json;

use crate::delivery::Delivery;
use crate::fault_kind::FaultKind;
use crate::source::{SourceChannel, SourceMetrics};

pub(super) struct BridgeServices {
    pub node: Arc<Node>,
    pub delivery: Delivery,
    pub counters: Arc<Counters>,
    /// The filters of each bridge that has a forwarder, and whether that hears the peers.
    pub forwarding: Mutex<BTreeMap<String, (Vec<String>, bool)>>,
    /// The channel of each bridge that has run. It stays, as it counts the incoming messages.
    pub channels: Mutex<BTreeMap<String, Arc<SourceChannel>>>,
}

/// The counters of the outgoing messages of all bridges of a node.
#[derive(Default)]
pub(super) struct Counters {
    pub queued: AtomicU64,
    pub sent: Arc<AtomicU64>,
    pub looped: AtomicU64,
}

impl BridgeServices {
    pub fn channel(&self, bridge: &str) -> Arc<SourceChannel> {
        let new = || Arc::new(SourceChannel::new(&format!("bridge.mqtt.{bridge}"), &self.node, None, Arc::default()));
        self.channels.lock().entry(bridge.to_owned()).or_insert_with(new).clone()
    }

    pub fn set_alarm(&self, bridge: &str, error: Option<&str>) {
        let (alarms, name) = (self.node.alarms(), AlarmKind::BridgeDown.of(bridge));
        let Some(error) = error else { return alarms.deactivate(&name) };
        let details = json!({"bridge": bridge, "error": error, "fault": FaultKind::from_error_text(error)});
        alarms.update(&name, details, format!("The bridge {bridge} does not work: {error}"));
    }

    pub fn named_counts(&self) -> Vec<(String, u64)> {
        let (Counters { queued, sent, looped }, channels) = (&*self.counters, self.channels.lock());
        let incoming =
            |count: fn(&SourceMetrics) -> u64| channels.values().map(|it| count(&it.metrics.lock())).sum::<u64>();
        // In EMQ X 4.4, `received` counts the messages that a bridge gets from the local broker.
        let all = [
            ("received", queued.load(Ordering::Relaxed)),
            ("sent", sent.load(Ordering::Relaxed)),
            ("published", incoming(|it| it.published)),
            ("looped", incoming(|it| it.skipped) + looped.load(Ordering::Relaxed)),
            ("failed", incoming(|it| it.failed)),
        ];
        all.map(|(name, count)| (format!("bridge.mqtt.message_{name}"), count)).into()
    }
}
