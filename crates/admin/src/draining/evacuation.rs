//! The machine of an evacuation: it turns the load of this node into orders for this node.

use std::time::Instant;

use super::options::EvacuationOptions;
use super::progress::{Load, Order};
use super::stages::{Stage, Stages};

const STATES: [&str; 5] =
    ["waiting_health_check", "evicting_conns", "waiting_takeover", "evicting_sessions", "prohibiting"];

pub struct Evacuation {
    options: EvacuationOptions,
    stages: Stages,
    recipients: Vec<String>,
}

impl Evacuation {
    pub fn new(options: EvacuationOptions, first: Stage, now: Instant) -> Evacuation {
        Evacuation { stages: Stages::new(options.timing, first, now), options, recipients: Vec::new() }
    }

    pub fn advance(&mut self, load: Load, now: Instant) {
        let left = match self.stages.stage() {
            Stage::Sessions if load.is_stuck => 0,
            Stage::Sessions => load.sessions(),
            _ => load.connections,
        };
        self.stages.advance(left, now);
    }

    /// Takes the nodes that accept sessions now.
    pub fn set_available(&mut self, mut nodes: Vec<String>) {
        let named = &self.options.migrate_to;
        nodes.retain(|node| named.is_empty() || named.contains(node));
        nodes.sort_unstable();
        self.recipients = nodes;
    }

    /// Both evictions go on after their stages, since a slow login may complete and a recipient may appear.
    pub fn order(&self, now: Instant) -> Order {
        let mut order = self.stages.order(STATES, now);
        order.server_reference.clone_from(&self.options.redirect_to);
        order.keep_connections = (self.stages.stage() >= Stage::Connections).then_some(0);
        order.keep_absent = (self.stages.stage() >= Stage::Sessions).then_some(0);
        order.progress.session_recipients.clone_from(&self.recipients);
        order
    }
}
