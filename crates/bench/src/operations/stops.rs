//! Loads that stop nodes: a rolling upgrade behind HAProxy, and the hand-over of many absent sessions.

use std::thread;
use std::time::{Duration, Instant};

use super::haproxy::HaProxy;
use super::nodes::{NODES, PATIENCE, plan};
use super::population::Population;
use crate::Fallible;
use crate::cluster::Cluster;
use crate::load::{Metric, Metrics, RunOptions, label, lower};

pub(super) const UPGRADE: &[Metric] = &[lower("reconnects_max", "most reconnects of one client")];
pub(super) const HAND_OVER: &[Metric] = &[lower("seconds", "seconds of `emqx stop`")];

const QUEUED: usize = 10;
/// Longer than `node.stop_will_delay`, so that wrong wills of the last stop are counted.
const WILL_WAIT: Duration = Duration::from_secs(11);

/// The way in which the balancer learns where clients should go.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Steering {
    /// The operator sets weights, as in `docs/guide/upgrade-without-loss.md`.
    Weights,
    HealthCheck,
}

/// Replaces the program of each node by that of `--ours`.
pub(super) fn upgrade(options: &RunOptions, cluster: &mut Cluster, steering: Steering) -> Fallible<Metrics> {
    let plan = plan(options, "devices", [10_000, 1_000, 2_000]);
    // Two processes stay below a limit of 20,000 open files.
    let balancer = || HaProxy::start(&options.dir, cluster, plan.connected / 2 + 1_500);
    let balancers = [balancer()?, balancer()?];
    let weigh = |node, weight| match steering {
        Steering::Weights => balancers.iter().try_for_each(|it| it.set_weight(node, weight)),
        Steering::HealthCheck => Ok(()),
    };
    let mut population = Population::new(balancers.iter().map(HaProxy::address).collect(), PATIENCE);
    population.enrol(&plan)?;
    population.during(|| {
        for (index, node) in cluster.nodes.iter_mut().enumerate() {
            thread::sleep(options.measure);
            weigh(index, 0)?;
            let begun = Instant::now();
            node.stop()?;
            let stopped = begun.elapsed();
            node.replace_program(&options.ours)?;
            node.start()?;
            node.await_ready()?;
            weigh(index, 256)?;
            balancers.iter().try_for_each(|it| it.await_up(index))?;
            println!("node {}: stopped after {stopped:.1?}, serves after {:.1?}", index + 1, begun.elapsed());
        }
        thread::sleep(WILL_WAIT);
        Ok(())
    })?;
    let most = population.finish()?.into_iter().max().unwrap_or(0);
    Ok(label(UPGRADE, [most as f64]))
}

pub(super) fn hand_over(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let mut population = Population::new(cluster.addresses(), PATIENCE);
    population.direct(0..1)?;
    population.enrol(&plan(options, "devices", [100, 100_000, 0]))?;
    population.direct(1..NODES)?;
    population.fill(QUEUED)?;
    let begun = Instant::now();
    population.during(|| cluster.nodes[0].stop())?;
    let seconds = begun.elapsed().as_secs_f64();
    population.finish()?;
    Ok(label(HAND_OVER, [seconds]))
}
