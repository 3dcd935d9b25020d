//! The state machine of an evacuation: it turns the load of this node into instructions for this node.

use std::time::Instant;

use super::options::EvacuationOptions;
use super::progress::{DonorInstructions, Load};
use super::stages::{Stage, StageTracker};

const STATES: [&str; 5] =
    ["waiting_health_check", "evicting_conns", "waiting_takeover", "evicting_sessions", "prohibiting"];

pub struct Evacuation {
    options: EvacuationOptions,
    stages: StageTracker,
    recipients: Vec<String>,
}

impl Evacuation {
    pub fn new(options: EvacuationOptions, first: Stage, now: Instant) -> Evacuation {
        Evacuation { stages: StageTracker::new(options.timing, first, now), options, recipients: Vec::new() }
    }

    pub fn update_stage(&mut self, load: Load, now: Instant) {
        let left = match self.stages.stage() {
            Stage::Sessions if load.is_stuck => 0,
            Stage::Sessions => load.sessions(),
            _ => load.connections,
        };
        self.stages.next_stage_if_done(left, now);
    }

    /// Sets the nodes that currently accept sessions. Only nodes that `migrate_to` allows are kept.
    pub fn set_recipients(&mut self, mut nodes: Vec<String>) {
        let named = &self.options.migrate_to;
        nodes.retain(|node| named.is_empty() || named.contains(node));
        nodes.sort_unstable();
        self.recipients = nodes;
    }

    /// Returns the current instructions. Evicting continues in later stages, because a slow login may still complete, or a
    /// node that accepts sessions may appear later.
    pub fn donor_instructions(&self, now: Instant) -> DonorInstructions {
        let mut order = self.stages.base_instructions(STATES, now);
        order.server_reference.clone_from(&self.options.redirect_to);
        order.keep_connections = (self.stages.stage() >= Stage::Connections).then_some(0);
        order.keep_absent = (self.stages.stage() >= Stage::Sessions).then_some(0);
        order.progress.session_recipients.clone_from(&self.recipients);
        order
    }
}
