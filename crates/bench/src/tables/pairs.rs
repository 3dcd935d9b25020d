//! Publishers that each have a subscriber of their own: the traffic of several tables.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use crate::Fallible;
use crate::connections::Connections;
use crate::fleet::{ClientSpec, Subscriptions, connect_all, subscribe_all, wait_idle};
use crate::load::{Metric, Metrics, RunOptions, label, millis, noted, ratio};
use crate::series::median;
use crate::traffic::{Measurement, Pace, Traffic};

/// The figures of [`Pairs::disturbed_by`].
pub(super) const DISTURBANCE: [Metric; 3] = [
    noted("quiet_p99_ms", "p99 of other clients before, ms"),
    noted("beside_p99_ms", "their p99 meanwhile, ms"),
    ratio("p99_growth", "p99 meanwhile ÷ p99 before"),
];
const CLEAN_PAIRS: usize = 20;

pub(super) struct Pairs<'o> {
    options: &'o RunOptions,
    pub connections: Connections,
    pub traffic: Traffic,
    /// The connections of the publishers.
    pub senders: Vec<usize>,
}

impl<'o> Pairs<'o> {
    /// Connects publishers to the nodes in turn, each with a persistent subscriber on the next node.
    pub fn persistent(options: &'o RunOptions, count: usize, pace: Pace) -> Fallible<Self> {
        let pair = |n| [ClientSpec::clean(format!("p{n}")).at(n), ClientSpec::persistent(format!("s{n}")).at(n + 1)];
        Pairs::connect(options, (0..count).map(pair), 1, pace)
    }

    /// Connects a few clean pairs to the first node.
    pub fn clean(options: &'o RunOptions, user: Option<&'static str>, qos: u8, pace: Pace) -> Fallible<Self> {
        let pair = |n| ["p", "s"].map(|role| ClientSpec { user, ..ClientSpec::clean(format!("{role}{n}")) });
        Pairs::connect(options, (0..CLEAN_PAIRS).map(pair), qos, pace)
    }

    fn connect(
        options: &'o RunOptions,
        pairs: impl Iterator<Item = [ClientSpec; 2]>,
        qos: u8,
        pace: Pace,
    ) -> Fallible<Self> {
        let (publishers, subscribers): (Vec<_>, Vec<_>) = pairs.map(<(_, _)>::from).unzip();
        let (mut connections, mut traffic) = (options.connections()?, Traffic::new(options.payload, qos, 1, pace));
        // Each password costs a slow hash.
        let at_once = if publishers[0].user.is_some() { 1 } else { 100 };
        let receivers = connect_all(&mut connections, &subscribers, at_once)?;
        let filters: Vec<_> =
            (0..).zip(&receivers).map(|(n, &id)| Subscriptions { id, filters: vec![topic(n)] }).collect();
        subscribe_all(&mut connections, &filters, 1, 1, 1)?;
        let senders = connect_all(&mut connections, &publishers, at_once)?;
        for (n, (&sender, receiver)) in senders.iter().zip(receivers).enumerate() {
            traffic.add_sender(&connections, sender, &topic(n), false);
            traffic.add_receiver(receiver, n.try_into()?, 1);
        }
        // Other nodes may learn a route shortly after its SUBACK.
        wait_idle(&mut connections, Duration::from_millis(200))?;
        Ok(Pairs { options, connections, traffic, senders })
    }

    /// Measures a round. Fails after a faulty delivery or a refused message.
    pub fn round(&mut self) -> Fallible<Measurement> {
        let run = self.traffic.round(&mut self.connections, &self.options.brokers, self.options.measure)?;
        if run.faults.total() + run.refused > 0 {
            return Err(format!("{:?}, {} refused; very late messages count as lost", run.faults, run.refused).into());
        }
        Ok(run)
    }

    /// Measures the p99 alone, and while another thread repeats `work`. That takes as many rounds as the first `work` needs.
    pub fn disturbed_by(&mut self, mut work: impl FnMut() -> Fallible<()> + Send) -> Fallible<Metrics> {
        let mut p99 = || self.round().map(|run| millis(run.latency.quantile(0.99)));
        let (quiet, has_worked, is_over) = (p99()?, AtomicBool::new(false), AtomicBool::new(false));
        let beside = thread::scope(|scope| -> Fallible<_> {
            let worker = scope.spawn(|| -> Result<(), String> {
                while !is_over.load(Relaxed) {
                    work().map_err(|error| error.to_string())?;
                    has_worked.store(true, Relaxed);
                }
                Ok(())
            });
            let mut rounds = vec![p99()];
            while rounds.iter().all(Result::is_ok) && !has_worked.load(Relaxed) && !worker.is_finished() {
                rounds.push(p99());
            }
            is_over.store(true, Relaxed);
            worker.join().map_err(|_| "the other thread has panicked")??;
            Ok(median(rounds.into_iter().collect::<Fallible<Vec<_>>>()?))
        })?;
        Ok(label(&DISTURBANCE, [quiet, beside, beside / quiet]))
    }
}

pub(super) fn topic(pair: usize) -> String {
    format!("pairs/{pair:07}")
}
