//! The state machine of a rebalance: it turns the loads of all its nodes into the instructions for the donors.

use std::time::{Duration, Instant};

use super::options::RebalanceOptions;
use super::progress::{DonorInstructions, Load, Sides, Stats, sum_over_loads};
use super::stages::{Stage, StageTracker};

/// The name of each stage in the API. The stage `Done` has no name of its own, and repeats the previous one.
const STATES: [&str; 5] =
    ["wait_health_check", "evicting_conns", "wait_takeover", "evicting_sessions", "evicting_sessions"];

/// Maximum wait for evicted clients to reconnect elsewhere, before more clients are evicted. No node counts a client that is
/// about to reconnect, so without this pause the overloaded nodes would evict too many.
const RECONNECT_PAUSE: Duration = Duration::from_secs(10);

type LoadSelector = fn(Load) -> u64;
const CONNECTIONS: LoadSelector = |load| load.connections;
const ABSENT: LoadSelector = |load| load.absent;

pub struct Rebalance {
    options: RebalanceOptions,
    coordinator: String,
    stages: StageTracker,
    /// The donor nodes, followed by the recipient nodes. `initial` and `loads` are in the same order.
    nodes: Vec<String>,
    donor_count: usize,
    initial: Vec<Load>,
    loads: Vec<Load>,
    /// Number of connections or offline sessions that each overloaded node (donor) keeps in the current stage.
    keep: u64,
    /// The last time at which a donor had more than `keep` connections or sessions.
    evicted_at: Instant,
}

impl Rebalance {
    /// Plans a rebalance from the loads of the nodes. `None` if there is nothing to balance.
    pub fn new(
        options: RebalanceOptions,
        coordinator: String,
        nodes: Vec<(String, Load)>,
        now: Instant,
    ) -> Option<Rebalance> {
        let mean = average(&nodes.iter().map(|(_, load)| *load).collect::<Vec<_>>(), CONNECTIONS);
        let (donors, recipients): (Vec<_>, Vec<_>) =
            nodes.into_iter().partition(|(_, load)| load.connections as f64 >= mean);
        if recipients.is_empty() {
            return None;
        }
        let donor_count = donors.len();
        let (nodes, loads): (Vec<_>, Vec<_>) = donors.into_iter().chain(recipients).unzip();
        let rebalance = Rebalance {
            stages: StageTracker::new(options.timing, Stage::HealthCheck, now),
            options,
            coordinator,
            nodes,
            donor_count,
            initial: loads.clone(),
            loads,
            keep: 0,
            evicted_at: now,
        };
        (!rebalance.is_balanced()).then_some(rebalance)
    }

    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }

    pub fn donors(&self) -> &[String] {
        &self.nodes[..self.donor_count]
    }

    /// Advances the rebalance with new `loads`, in the order of [`Rebalance::nodes`]. Returns the outcome if it has ended.
    pub fn update_with_loads(&mut self, loads: Vec<Load>, now: Instant) -> Option<Result<(), &'static str>> {
        self.loads = loads;
        let (stage, count) = (self.stages.stage(), self.stage_load_selector());
        let donors = &self.loads[..self.donor_count];
        let busy = || donors.iter().filter(|load| count(**load) > self.keep);
        let is_busy = busy().next().is_some();
        let is_stuck = is_busy && busy().all(|load| load.is_stuck);
        let is_even =
            if stage < Stage::Takeover { self.are_connections_balanced() } else { self.are_sessions_balanced() };
        self.stages.next_stage_if_done(if is_even || is_stuck { 0 } else { sum_over_loads(donors, count) }, now);

        let pause = RECONNECT_PAUSE.min(Duration::from_secs(self.options.timing.wait_takeover.into()));
        if is_busy {
            self.evicted_at = now;
        }
        if self.stages.stage() != stage || now - self.evicted_at >= pause {
            (self.keep, self.evicted_at) = (average(&self.loads, self.stage_load_selector()) as u64, now);
        }
        let outcome = if is_even { Ok(()) } else { Err("the recipients do not take the sessions") };
        (self.stages.stage() == Stage::Done).then_some(outcome)
    }

    pub fn donor_instructions(&self, now: Instant) -> DonorInstructions {
        let (donors, recipients) = self.loads.split_at(self.donor_count);
        let rounded = |loads, count| average(loads, count).round() as u64;
        let (stage, mut order) = (self.stages.stage(), self.stages.base_instructions(STATES, now));
        order.keep_connections = (stage == Stage::Connections && !self.are_connections_balanced()).then_some(self.keep);
        order.keep_absent = (stage == Stage::Sessions && !self.are_sessions_balanced()).then_some(self.keep);
        let progress = &mut order.progress;
        progress.connection_goal = rounded(recipients, CONNECTIONS);
        progress.session_goal = rounded(recipients, Load::sessions);
        progress.session_recipients = self.nodes[self.donor_count..].to_vec();
        progress.stats = Stats::from_loads(&self.initial[..self.donor_count], donors);
        progress.rebalance = Some(Sides {
            coordinator_node: self.coordinator.clone(),
            donors: self.donors().to_vec(),
            recipients: progress.session_recipients.clone(),
            disconnected_session_goal: rounded(recipients, ABSENT),
            donor_conn_avg: rounded(donors, CONNECTIONS),
            donor_sess_avg: rounded(donors, ABSENT),
        });
        order
    }

    /// Selects the number that the current stage balances: connections or offline sessions.
    fn stage_load_selector(&self) -> LoadSelector {
        if self.stages.stage() < Stage::Takeover { CONNECTIONS } else { ABSENT }
    }

    fn is_balanced(&self) -> bool {
        self.are_connections_balanced() && self.are_sessions_balanced()
    }

    fn are_connections_balanced(&self) -> bool {
        self.is_within_thresholds(CONNECTIONS, self.options.abs_conn_threshold, self.options.rel_conn_threshold)
    }

    fn are_sessions_balanced(&self) -> bool {
        self.is_within_thresholds(ABSENT, self.options.abs_sess_threshold, self.options.rel_sess_threshold)
    }

    fn is_within_thresholds(&self, count: LoadSelector, difference: u32, factor: f64) -> bool {
        let (donors, recipients) = self.loads.split_at(self.donor_count);
        let goal = average(recipients, count);
        average(donors, count) <= (goal + f64::from(difference)).max(goal * factor)
    }
}

fn average(loads: &[Load], count: LoadSelector) -> f64 {
    sum_over_loads(loads, count) as f64 / loads.len().max(1) as f64
}
