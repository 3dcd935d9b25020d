//! This node as a donor, which gives clients to other nodes: in its own evacuation, or for the coordinator of a rebalance.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use integration::delivery::{Delivery, HandOver};
use node::{Availability, LifecyclePhase, Node};
use observe::metrics::Metric;
use parking_lot::Mutex;
use platform::log::NOTICE;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::evacuation::Evacuation;
use super::evacuation_file::EvacuationFile;
use super::options::EvacuationOptions;
use super::pacing::{Backoff, Pacer};
use super::progress::{DonorInstructions, Load, Progress, Stats};
use super::signals;
use super::stages::Stage;
use crate::losses::local::is_only_here;

/// Interval between two steps of the state machine of an evacuation or a rebalance.
pub const ROUND: Duration = Duration::from_millis(200);
const RECIPIENTS_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between two batches of evictions.
const TICK: Duration = Duration::from_millis(10);
/// Time after which a donor leaves a rebalance if the coordinator has sent no new instructions.
const LEASE: Duration = Duration::from_secs(15);

pub struct Donor {
    node: Arc<Node>,
    duty: Mutex<Option<DrainTask>>,
    has_begun: Notify,
    delivery: Delivery,
    /// Exists during an evacuation.
    hand_over: Mutex<Option<HandOver>>,
    /// The evacuation file. Locked while an evacuation begins or ends, so that the file is consistent with `duty`.
    file: Mutex<EvacuationFile>,
}

struct DrainTask {
    origin: DrainOrigin,
    order: DonorInstructions,
    initial: Load,
    current: Load,
    backoff: Backoff,
}

enum DrainOrigin {
    Evacuation(Evacuation),
    Rebalance { id: u64, renewed_at: Instant },
}

impl Donor {
    /// Creates the donor. If an evacuation was active when the node last stopped, the node refuses clients at once.
    pub fn new(node: Arc<Node>, delivery: Delivery) -> Donor {
        let file = EvacuationFile::in_directory(&node.settings().node.data_dir);
        let stored = file.read();
        let (duty, has_begun, hand_over) = Default::default();
        let donor = Donor { node, duty, has_begun, delivery, hand_over, file: Mutex::new(file) };
        if let Some(options) = stored {
            donor.start_if_idle(DrainTask::evacuation(options, Stage::Connections, Load::default(), Vec::new()));
        }
        donor
    }

    /// Sets the initial counts of a resumed evacuation, after the stored sessions are loaded. Returns `false` if there is
    /// none.
    pub async fn resume_evacuation(&self) -> bool {
        let load = self.measure_load().await;
        self.with_drain_task(|duty| duty.initial = load).is_some()
    }

    /// Starts an evacuation of this node. Returns `false` if the node is a donor already.
    pub async fn start_evacuation(self: &Arc<Self>, options: EvacuationOptions) -> io::Result<bool> {
        let duty = DrainTask::evacuation(
            options.clone(),
            Stage::HealthCheck,
            self.measure_load().await,
            self.node.session_recipients().await,
        );
        self.change_with_evacuation_file(move |donor, file| {
            let has_begun = donor.start_if_idle(duty);
            // A failing disk is a reason to evacuate a node, so a write error must not prevent the evacuation.
            if has_begun && let Err(error) = file.write(&options) {
                tracing::error!(%error, "data/.evacuation cannot be written: a restart ends the evacuation");
            }
            Ok(has_begun)
        })
        .await
    }

    /// Stops the evacuation of this node. Returns `false` if there is none.
    pub async fn stop_evacuation(self: &Arc<Self>) -> io::Result<bool> {
        self.change_with_evacuation_file(|donor, file| {
            file.remove()?;
            Ok(donor.end_drain_task_if("the evacuation was stopped", |duty| {
                matches!(duty.origin, DrainOrigin::Evacuation(_))
            }))
        })
        .await
    }

    /// Makes the node a donor of a rebalance. Returns `false` if it is a donor already.
    pub async fn join_rebalance(&self, id: u64, order: DonorInstructions) -> bool {
        let load = self.measure_load().await;
        self.start_if_idle(DrainTask::new(DrainOrigin::Rebalance { id, renewed_at: Instant::now() }, order, load))
    }

    /// Applies new instructions from the coordinator, and renews the lease. `false` if the node is not in rebalance `id`.
    pub fn renew_rebalance(&self, id: u64, order: DonorInstructions) -> bool {
        self.update_drain_task(|duty| {
            let Some(duty) = duty.as_mut().filter(|duty| duty.belongs_to_rebalance(id)) else { return false };
            duty.origin = DrainOrigin::Rebalance { id, renewed_at: Instant::now() };
            duty.apply_instructions(order);
            true
        })
    }

    /// Ends this node's donor role in the rebalance `id`.
    pub fn leave_rebalance(&self, id: u64) {
        self.end_drain_task_if("the rebalance has ended", |duty| duty.belongs_to_rebalance(id));
    }

    /// Returns the id and the coordinator of the rebalance in which this node is a donor.
    pub fn current_rebalance(&self) -> Option<(u64, String)> {
        self.with_drain_task(|duty| match (&duty.origin, &duty.order.progress.rebalance) {
            (DrainOrigin::Rebalance { id, .. }, Some(sides)) => Some((*id, sides.coordinator_node.clone())),
            _ => None,
        })?
    }

    pub async fn measure_load(&self) -> Load {
        let counts = self.node.occupancy().await;
        let mut load = Load { connections: counts.connections, absent: counts.sessions, is_stuck: false };
        self.with_drain_task(|duty| {
            load.is_stuck = duty.backoff.is_stuck();
            duty.current = load;
        });
        load
    }

    /// The progress, with the counts of the last [`Donor::measure_load`]. `None` if the node is not giving clients away.
    pub fn progress(&self) -> Option<Progress> {
        let mut progress = self.with_drain_task(|duty| duty.progress())?;
        if progress.state == "prohibiting" {
            let records = self.delivery.count_records(|_, options, _| is_only_here(options));
            progress.stats.unmoved_records = Some(records).filter(|count| *count > 0);
        }
        Some(progress)
    }

    pub fn metrics(&self) -> Vec<Metric> {
        self.progress().map(signals::metrics).unwrap_or_default()
    }

    /// Runs each evacuation or rebalance in which this node is a donor. No timer runs while the node is not a donor.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.has_begun.notified().await;
            tokio::select! {
                () = self.supervise() => {}
                () = self.refresh_recipients() => {}
                () = self.evict_clients() => {}
                () = self.move_sessions() => {}
            }
        }
    }

    /// Advances an evacuation, or watches the coordinator of a rebalance, until the node is no longer a donor.
    async fn supervise(&self) {
        while self.with_drain_task(|_| ()).is_some() {
            if let Some((id, coordinator)) = self.current_rebalance()
                && !self.node.cluster_status().await.running_nodes.contains(&coordinator)
            {
                self.end_drain_task_if("the coordinator of the rebalance is down", |duty| {
                    duty.belongs_to_rebalance(id)
                });
            }
            self.end_drain_task_if(
                "the coordinator of the rebalance is silent",
                |duty| matches!(duty.origin, DrainOrigin::Rebalance { renewed_at, .. } if renewed_at.elapsed() >= LEASE),
            );
            if self.node.phase() == LifecyclePhase::Running {
                let load = self.measure_load().await;
                if load.sessions() == 0 && self.node.has_peers() && self.hand_over.lock().is_some() {
                    self.delivery.wait_until_handed_over().await;
                }
                self.update_drain_task(|duty| duty.as_mut().map(|duty| duty.advance_evacuation(load)));
            }
            sleep(ROUND).await;
        }
    }

    /// Keeps the list of nodes that can receive evacuated sessions up to date. It runs in its own loop, because an
    /// unresponsive peer delays the query.
    async fn refresh_recipients(&self) {
        loop {
            if self.current_rebalance().is_none() {
                let available = self.node.session_recipients().await;
                if let Some(DrainTask { origin: DrainOrigin::Evacuation(evacuation), .. }) = &mut *self.duty.lock() {
                    evacuation.set_recipients(available);
                }
            }
            sleep(RECIPIENTS_INTERVAL).await;
        }
    }

    async fn evict_clients(&self) {
        let surplus = |duty: &DrainTask| duty.current.connections.checked_sub(duty.order.keep_connections?);
        let mut pacer = Pacer::new(Instant::now());
        loop {
            let (count, order) = self.next_batch(&mut pacer, surplus, |it| it.connection_eviction_rate).await;
            self.node.evict_clients(count, Duration::from_secs(order.will_grace.into())).await;
        }
    }

    async fn move_sessions(&self) {
        let surplus = |duty: &DrainTask| duty.current.absent.checked_sub(duty.order.keep_absent?);
        let mut pacer = Pacer::new(Instant::now());
        loop {
            let (count, order) = self.next_batch(&mut pacer, surplus, |it| it.session_eviction_rate).await;
            let to = &order.progress.session_recipients;
            if !to.is_empty() && self.node.move_sessions(count, to).await.moved > 0 {
                self.with_drain_task(|duty| duty.backoff = Backoff::default());
            } else {
                self.with_drain_task(|duty| duty.backoff.record_failure(Instant::now()));
            }
            while self.with_drain_task(|duty| duty.backoff.is_due(Instant::now())) == Some(false) {
                sleep(ROUND).await;
            }
        }
    }

    /// Waits until the node has more clients or sessions than it should keep, and the rate limit allows a batch. Returns the
    /// size of the batch and the current instructions.
    async fn next_batch(
        &self,
        pacer: &mut Pacer,
        surplus: fn(&DrainTask) -> Option<u64>,
        rate: fn(&Progress) -> u32,
    ) -> (usize, DonorInstructions) {
        loop {
            sleep(TICK).await;
            self.measure_load().await;
            let work = self.with_drain_task(|duty| Some((surplus(duty)?, duty.order.clone()))).flatten();
            let Some((surplus @ 1.., order)) = work else {
                sleep(ROUND).await;
                // Reset the pacer, so that idle time does not lead to a larger batch later.
                *pacer = Pacer::new(Instant::now());
                continue;
            };
            if let count @ 1.. = pacer.take_due_count(rate(&order.progress), Instant::now()).min(surplus) {
                return (count as usize, order);
            }
        }
    }

    /// Changes the drain task. The node's availability and alarms are updated under the same lock, so they always match.
    fn update_drain_task<T>(&self, change: impl FnOnce(&mut Option<DrainTask>) -> T) -> T {
        let mut duty = self.duty.lock();
        let outcome = change(&mut duty);
        self.node.set_availability(duty.as_ref().map_or(Availability::Serving, DrainTask::availability));
        let evacuation = duty.as_ref().map(DrainTask::progress).filter(|it| it.rebalance.is_none());
        signals::set_alarms(&self.node, evacuation.as_ref());
        *self.hand_over.lock() = evacuation.map(|_| self.delivery.begin_hand_over());
        outcome
    }

    /// Runs a change on a thread that may wait for the disk. The change completes even if the caller is cancelled.
    async fn change_with_evacuation_file(
        self: &Arc<Self>,
        change: impl FnOnce(&Donor, &EvacuationFile) -> io::Result<bool> + Send + 'static,
    ) -> io::Result<bool> {
        let donor = self.clone();
        platform::task::spawn_blocking(move || change(&donor, &donor.file.lock())).await?
    }

    fn start_if_idle(&self, duty: DrainTask) -> bool {
        self.update_drain_task(|present| {
            let is_free = present.is_none();
            if is_free {
                present.insert(duty).log_state();
                self.has_begun.notify_one();
            }
            is_free
        })
    }

    fn end_drain_task_if(&self, cause: &str, is_over: impl FnOnce(&mut DrainTask) -> bool) -> bool {
        let has_ended = self.update_drain_task(|duty| duty.take_if(is_over).is_some());
        if has_ended {
            tracing::warn!(target: NOTICE, cause, "the node takes clients again");
        }
        has_ended
    }

    fn with_drain_task<T>(&self, work: impl FnOnce(&mut DrainTask) -> T) -> Option<T> {
        self.duty.lock().as_mut().map(work)
    }
}

impl DrainTask {
    fn new(origin: DrainOrigin, order: DonorInstructions, load: Load) -> DrainTask {
        DrainTask { origin, order, initial: load, current: load, backoff: Backoff::default() }
    }

    fn evacuation(options: EvacuationOptions, first: Stage, load: Load, available: Vec<String>) -> DrainTask {
        let mut evacuation = Evacuation::new(options, first, Instant::now());
        evacuation.set_recipients(available);
        let order = evacuation.donor_instructions(Instant::now());
        DrainTask::new(DrainOrigin::Evacuation(evacuation), order, load)
    }

    fn progress(&self) -> Progress {
        Progress { stats: Stats::from_loads(&[self.initial], &[self.current]), ..self.order.progress.clone() }
    }

    fn belongs_to_rebalance(&self, rebalance: u64) -> bool {
        matches!(self.origin, DrainOrigin::Rebalance { id, .. } if id == rebalance)
    }

    fn advance_evacuation(&mut self, load: Load) {
        if let DrainOrigin::Evacuation(evacuation) = &mut self.origin {
            evacuation.update_stage(load, Instant::now());
            let order = evacuation.donor_instructions(Instant::now());
            self.apply_instructions(order);
        }
    }

    fn apply_instructions(&mut self, order: DonorInstructions) {
        let before = std::mem::replace(&mut self.order, order).progress;
        if self.order.progress.session_recipients.iter().any(|node| !before.session_recipients.contains(node)) {
            self.backoff = Backoff::default();
        }
        if before.state != self.order.progress.state {
            self.log_state();
        }
    }

    fn log_state(&self) {
        let (state, Load { connections, absent, .. }) = (self.order.progress.state.as_str(), self.current);
        tracing::warn!(target: NOTICE, state, connections, absent, "the node gives clients to other nodes");
    }

    fn availability(&self) -> Availability {
        if self.order.refuses_clients {
            Availability::Refusing { server_reference: self.order.server_reference.as_deref().map(Arc::from) }
        } else {
            Availability::Unavailable
        }
    }
}
