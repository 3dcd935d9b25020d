//! Groups of devices with a thread each, beside the thread of an operator.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{io, thread};

use super::devices::{Devices, Plan};
use super::ledger::Totals;
use crate::Fallible;
use crate::wire::Version;

pub(super) struct Population(pub [Devices; 2]);

/// Runs `emqx_bench devices`. Each line of the input asks for a `ready` when all devices are connected, and its end for the verdict.
pub(crate) fn follow_input(plan: &Plan, addresses: Vec<SocketAddr>) -> Fallible<()> {
    let mut population = Population::halves(plan, [addresses.clone(), addresses])?;
    population.each(Devices::enrol)?;
    loop {
        println!("ready");
        if population.during(|| Ok(io::stdin().read_line(&mut String::new())?))? == 0 {
            return population.finish().map(drop);
        }
        population.each(Devices::settle)?;
    }
}

impl Population {
    /// Divides a plan between MQTT 3.1.1 and 5.0. Each half has its own addresses.
    pub fn halves(plan: &Plan, [first, second]: [Vec<SocketAddr>; 2]) -> Fallible<Population> {
        let half = |round_up: usize| {
            let [connected, absent, rate] = [plan.connected, plan.absent, plan.rate].map(|all| (all + round_up) / 2);
            Plan { connected, absent, rate, ..plan.clone() }
        };
        Ok(Population([Devices::new(half(0), Version::V4, first)?, Devices::new(half(1), Version::V5, second)?]))
    }

    pub fn each(&mut self, step: impl Fn(&mut Devices) -> Fallible<()> + Sync) -> Fallible<()> {
        self.beside(step, || Ok(()))
    }

    /// Runs an operation while the devices publish.
    pub fn during<T>(&mut self, operation: impl FnOnce() -> Fallible<T>) -> Fallible<T> {
        let is_over = AtomicBool::new(false);
        let operate = || {
            let outcome = operation();
            is_over.store(true, Relaxed);
            outcome
        };
        self.beside(|devices| devices.publish_until(|| is_over.load(Relaxed)), operate)
    }

    /// Collects all messages, prints the counts, and fails after a loss.
    pub fn finish(&mut self) -> Fallible<Totals> {
        self.each(Devices::collect)?;
        let mut totals = Totals::default();
        self.0.iter().for_each(|devices| devices.count(&mut totals));
        totals.judge()?;
        Ok(totals)
    }

    fn beside<T>(
        &mut self,
        step: impl Fn(&mut Devices) -> Fallible<()> + Sync,
        operation: impl FnOnce() -> Fallible<T>,
    ) -> Fallible<T> {
        let step = &step;
        thread::scope(|scope| {
            let threads =
                self.0.each_mut().map(|devices| scope.spawn(move || step(devices).map_err(|e| e.to_string())));
            let outcome = operation();
            for thread in threads {
                thread.join().map_err(|_| "a thread of devices has panicked")??;
            }
            outcome
        })
    }
}
