//! This node as a donor: it carries out the orders of its own evacuation, or those of the coordinator of a rebalance.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use node::{Availability, Node, Phase};
use observe::metrics::Metric;
use parking_lot::Mutex;
use platform::log::NOTICE;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::evacuation::Evacuation;
use super::evacuation_file::EvacuationFile;
use super::options::EvacuationOptions;
use super::pacing::{Backoff, Pacer};
use super::progress::{Load, Order, Progress, Stats};
use super::signals;
use super::stages::Stage;

/// Time between two steps of a machine.
pub const ROUND: Duration = Duration::from_millis(200);
const RECIPIENTS_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two batches.
const TICK: Duration = Duration::from_millis(10);
/// Time for which the order of a coordinator is valid.
const LEASE: Duration = Duration::from_secs(15);

pub struct Donor {
    node: Arc<Node>,
    duty: Mutex<Option<Duty>>,
    has_begun: Notify,
    /// Locked while an evacuation begins or ends, so that the file agrees with `duty`.
    file: Mutex<EvacuationFile>,
}

struct Duty {
    origin: Origin,
    order: Order,
    initial: Load,
    current: Load,
    backoff: Backoff,
}

enum Origin {
    Evacuation(Evacuation),
    Rebalance { id: u64, renewed_at: Instant },
}

impl Donor {
    /// Closes the node to clients if its last run has left an evacuation.
    pub fn new(node: Arc<Node>) -> Donor {
        let file = EvacuationFile::in_directory(&node.settings().node.data_dir);
        let stored = file.read();
        let donor = Donor { node, duty: Mutex::default(), has_begun: Notify::new(), file: Mutex::new(file) };
        if let Some(options) = stored {
            donor.begin(Duty::evacuation(options, Stage::Connections, Load::default(), Vec::new()));
        }
        donor
    }

    /// Gives that evacuation its initial counts, once the stored sessions are back. Returns `false` if there is none.
    pub async fn resume(&self) -> bool {
        let load = self.load().await;
        self.with_duty(|duty| duty.initial = load).is_some()
    }

    /// Returns `false` if the node is a donor already.
    pub async fn start_evacuation(self: &Arc<Self>, options: EvacuationOptions) -> io::Result<bool> {
        let duty = Duty::evacuation(
            options.clone(),
            Stage::HealthCheck,
            self.load().await,
            self.node.recipients().await,
        );
        self.change_with_file(move |donor, file| {
            let has_begun = donor.begin(duty);
            // A failing disk is a reason to evacuate a node, so it must not prevent that.
            if has_begun && let Err(error) = file.write(&options) {
                tracing::error!(%error, "data/.evacuation cannot be written: a restart ends the evacuation");
            }
            Ok(has_begun)
        })
        .await
    }

    /// Returns `false` if there is no evacuation.
    pub async fn stop_evacuation(self: &Arc<Self>) -> io::Result<bool> {
        self.change_with_file(|donor, file| {
            file.remove()?;
            Ok(donor
                .end_if("the evacuation was stopped", |duty| matches!(duty.origin, Origin::Evacuation(_))))
        })
        .await
    }

    /// Makes the node a donor of a rebalance. Returns `false` if it is a donor already.
    pub async fn enlist(&self, id: u64, order: Order) -> bool {
        let load = self.load().await;
        self.begin(Duty::new(Origin::Rebalance { id, renewed_at: Instant::now() }, order, load))
    }

    /// Takes the next order of a rebalance. Returns `false` if the node is not its donor.
    pub fn renew(&self, id: u64, order: Order) -> bool {
        self.change(|duty| {
            let Some(duty) = duty.as_mut().filter(|duty| duty.is_for(id)) else { return false };
            duty.origin = Origin::Rebalance { id, renewed_at: Instant::now() };
            duty.follow(order);
            true
        })
    }

    /// Ends the part of this node in a rebalance.
    pub fn release(&self, id: u64) {
        self.end_if("the rebalance has ended", |duty| duty.is_for(id));
    }

    /// The id and the coordinator of the rebalance whose donor this node is.
    pub fn rebalance(&self) -> Option<(u64, String)> {
        self.with_duty(|duty| match (&duty.origin, &duty.order.progress.rebalance) {
            (Origin::Rebalance { id, .. }, Some(sides)) => Some((*id, sides.coordinator_node.clone())),
            _ => None,
        })?
    }

    /// Counts the clients and sessions of the node.
    pub async fn load(&self) -> Load {
        let counts = self.node.occupancy().await;
        let mut load = Load { connections: counts.connections, absent: counts.sessions, is_stuck: false };
        self.with_duty(|duty| {
            load.is_stuck = duty.backoff.is_stuck();
            duty.current = load;
        });
        load
    }

    /// The progress with the counts of the last [`Donor::load`]. `None` if the node is no donor.
    pub fn progress(&self) -> Option<Progress> {
        self.with_duty(|duty| duty.progress())
    }

    pub fn metrics(&self) -> Vec<Metric> {
        self.progress().map(signals::metrics).unwrap_or_default()
    }

    /// Does the work of each duty. No timer runs while the node is no donor.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.has_begun.notified().await;
            tokio::select! {
                () = self.supervise() => {}
                () = self.find_recipients() => {}
                () = self.evict_clients() => {}
                () = self.move_sessions() => {}
            }
        }
    }

    /// Advances an evacuation, or watches the coordinator of a rebalance, until the duty ends.
    async fn supervise(&self) {
        while self.with_duty(|_| ()).is_some() {
            if let Some((id, coordinator)) = self.rebalance()
                && !self.node.status().await.running_nodes.contains(&coordinator)
            {
                self.end_if("the coordinator of the rebalance is down", |duty| duty.is_for(id));
            }
            self.end_if("the coordinator of the rebalance is silent", |duty| {
                matches!(duty.origin, Origin::Rebalance { renewed_at, .. } if renewed_at.elapsed() >= LEASE)
            });
            if self.node.phase() == Phase::Running {
                let load = self.load().await;
                self.change(|duty| duty.as_mut().map(|duty| duty.advance(load)));
            }
            sleep(ROUND).await;
        }
    }

    /// A silent peer delays the answer, so the machine of an evacuation does not wait for it.
    async fn find_recipients(&self) {
        loop {
            if self.rebalance().is_none() {
                let available = self.node.recipients().await;
                if let Some(Duty { origin: Origin::Evacuation(evacuation), .. }) = &mut *self.duty.lock() {
                    evacuation.set_available(available);
                }
            }
            sleep(RECIPIENTS_INTERVAL).await;
        }
    }

    async fn evict_clients(&self) {
        let surplus = |duty: &Duty| duty.current.connections.checked_sub(duty.order.keep_connections?);
        let mut pacer = Pacer::new(Instant::now());
        loop {
            let (count, order) = self.next_batch(&mut pacer, surplus, |it| it.connection_eviction_rate).await;
            self.node.evict_clients(count, Duration::from_secs(order.will_grace.into())).await;
        }
    }

    async fn move_sessions(&self) {
        let surplus = |duty: &Duty| duty.current.absent.checked_sub(duty.order.keep_absent?);
        let mut pacer = Pacer::new(Instant::now());
        loop {
            let (count, order) = self.next_batch(&mut pacer, surplus, |it| it.session_eviction_rate).await;
            let to = &order.progress.session_recipients;
            if !to.is_empty() && self.node.move_sessions(count, to).await.moved > 0 {
                self.with_duty(|duty| duty.backoff = Backoff::default());
            } else {
                self.with_duty(|duty| duty.backoff.fail(Instant::now()));
            }
            while self.with_duty(|duty| duty.backoff.is_due(Instant::now())) == Some(false) {
                sleep(ROUND).await;
            }
        }
    }

    /// Waits until the node has a surplus and the rate allows a batch. Returns its size, and the present order.
    async fn next_batch(
        &self,
        pacer: &mut Pacer,
        surplus: fn(&Duty) -> Option<u64>,
        rate: fn(&Progress) -> u32,
    ) -> (usize, Order) {
        loop {
            sleep(TICK).await;
            self.load().await;
            let work = self.with_duty(|duty| Some((surplus(duty)?, duty.order.clone()))).flatten();
            let Some((surplus @ 1.., order)) = work else {
                sleep(ROUND).await;
                // Time without work is no delay to make up for.
                *pacer = Pacer::new(Instant::now());
                continue;
            };
            if let count @ 1.. = pacer.batch(rate(&order.progress), Instant::now()).min(surplus) {
                return (count as usize, order);
            }
        }
    }

    /// Changes the duty. The node gets its availability and alarms under the same lock, so they always agree.
    fn change<T>(&self, change: impl FnOnce(&mut Option<Duty>) -> T) -> T {
        let mut duty = self.duty.lock();
        let outcome = change(&mut duty);
        self.node.set_availability(duty.as_ref().map_or(Availability::Serving, Duty::availability));
        let evacuation = duty.as_ref().map(Duty::progress).filter(|it| it.rebalance.is_none());
        signals::set_alarms(&self.node, evacuation.as_ref());
        outcome
    }

    /// Runs a change on a thread that may wait for the disk. The change completes even if the caller goes away.
    async fn change_with_file(
        self: &Arc<Self>,
        change: impl FnOnce(&Donor, &EvacuationFile) -> io::Result<bool> + Send + 'static,
    ) -> io::Result<bool> {
        let donor = self.clone();
        tokio::task::spawn_blocking(move || change(&donor, &donor.file.lock())).await?
    }

    fn begin(&self, duty: Duty) -> bool {
        self.change(|present| {
            let is_free = present.is_none();
            if is_free {
                present.insert(duty).log_state();
                self.has_begun.notify_one();
            }
            is_free
        })
    }

    fn end_if(&self, cause: &str, is_over: impl FnOnce(&mut Duty) -> bool) -> bool {
        let has_ended = self.change(|duty| duty.take_if(is_over).is_some());
        if has_ended {
            tracing::warn!(target: NOTICE, cause, "the node takes clients again");
        }
        has_ended
    }

    fn with_duty<T>(&self, work: impl FnOnce(&mut Duty) -> T) -> Option<T> {
        self.duty.lock().as_mut().map(work)
    }
}

impl Duty {
    fn new(origin: Origin, order: Order, load: Load) -> Duty {
        Duty { origin, order, initial: load, current: load, backoff: Backoff::default() }
    }

    fn evacuation(options: EvacuationOptions, first: Stage, load: Load, available: Vec<String>) -> Duty {
        let mut evacuation = Evacuation::new(options, first, Instant::now());
        evacuation.set_available(available);
        let order = evacuation.order(Instant::now());
        Duty::new(Origin::Evacuation(evacuation), order, load)
    }

    fn progress(&self) -> Progress {
        Progress { stats: Stats::of(&[self.initial], &[self.current]), ..self.order.progress.clone() }
    }

    fn is_for(&self, rebalance: u64) -> bool {
        matches!(self.origin, Origin::Rebalance { id, .. } if id == rebalance)
    }

    fn advance(&mut self, load: Load) {
        if let Origin::Evacuation(evacuation) = &mut self.origin {
            evacuation.advance(load, Instant::now());
            let order = evacuation.order(Instant::now());
            self.follow(order);
        }
    }

    fn follow(&mut self, order: Order) {
        let before = std::mem::replace(&mut self.order, order).progress;
        if self.order.progress.session_recipients.iter().any(|node| !before.session_recipients.contains(node))
        {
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
