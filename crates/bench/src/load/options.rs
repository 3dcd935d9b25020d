//! The options of a load: the broker to measure, and the sizes.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use crate::connections::{Connections, Target};
use crate::{Fallible, process};

/// The broker, and the sizes of a scenario.
#[derive(Clone)]
pub(crate) struct RunOptions {
    /// The broker, or the nodes of a cluster.
    pub target: Target,
    /// Processes of the broker, whose CPU time and memory are measured.
    pub brokers: Vec<u32>,
    /// Length of the measurement, in scenarios that run for a time.
    pub measure: Duration,
    /// Bytes of a payload.
    pub payload: usize,
    /// Outstanding messages that each publisher may have.
    pub window: u64,
    /// Filters of each client, in scenarios that count subscriptions.
    pub filters: usize,
    /// Factor for the number of clients, subscriptions and messages, in scenarios that have a fixed number of them.
    pub scale: f64,
    /// A directory on the disk of the broker.
    pub dir: PathBuf,
    /// The program of `--ours`, to which a load may upgrade its nodes.
    pub ours: PathBuf,
    /// Each line of standard input requests a round.
    pub is_on_demand: bool,
}

impl RunOptions {
    pub fn count(&self, number: usize) -> usize {
        ((number as f64 * self.scale) as usize).max(1)
    }

    /// Returns a time of rest, which a run with a small scale cuts short.
    pub fn shortened(&self, time: Duration) -> Duration {
        time.mul_f64(self.scale.min(1.0))
    }

    pub fn pause(&self, time: Duration) {
        std::thread::sleep(self.shortened(time));
    }

    /// The same with a measurement of at least so many milliseconds.
    pub fn at_least(&self, millis: u64) -> RunOptions {
        RunOptions { measure: self.measure.max(Duration::from_millis(millis)), ..self.clone() }
    }

    /// The same with twice the clients.
    pub fn doubled(&self) -> RunOptions {
        RunOptions { scale: 2.0 * self.scale, ..self.clone() }
    }

    pub fn connections(&self) -> Fallible<Connections> {
        let mut target = self.target.clone();
        // A port cannot be used again for a minute, and each local address has ports of its own.
        if target.sources.is_empty() && target.addresses.iter().all(|a| a.ip() == Ipv4Addr::LOCALHOST) {
            target.sources = (1..9).map(|n| IpAddr::V4(Ipv4Addr::new(127, 0, 0, n))).collect();
        }
        Ok(Connections::new(target)?)
    }

    pub fn cpu(&self) -> Fallible<Duration> {
        Ok(self.brokers.iter().map(|&pid| process::cpu(pid)).sum::<std::io::Result<Duration>>()?)
    }

    /// Returns the CPU seconds of the broker during some work.
    pub fn cpu_of(&self, work: impl FnOnce() -> Fallible<()>) -> Fallible<f64> {
        let before = self.cpu()?;
        work()?;
        Ok((self.cpu()? - before).as_secs_f64().max(1e-9))
    }

    /// Pauses, and returns the percentage of a core that the broker has used meanwhile.
    pub fn idle_percent(&self, time: Duration) -> Fallible<f64> {
        let before = self.cpu()?;
        self.pause(time);
        Ok(100.0 * (self.cpu()? - before).div_duration_f64(self.shortened(time)))
    }

    pub fn resident(&self) -> Fallible<f64> {
        self.memory(process::resident)
    }

    /// Returns the resident bytes without mapped files.
    pub fn data(&self) -> Fallible<f64> {
        self.memory(process::anonymous)
    }

    /// Returns a function that measures the growth of memory from now on. FlockMQ unmaps unused code, which would hide new
    /// data in the resident set, so the growth of the data counts if it is larger.
    pub fn watch_memory(&self) -> Fallible<impl Fn() -> Fallible<f64>> {
        let (resident, data) = (self.resident()?, self.data()?);
        Ok(move || Ok((self.resident()? - resident).max(self.data()? - data)))
    }

    pub fn peak(&self) -> Fallible<f64> {
        self.memory(process::resident_peak)
    }

    fn memory(&self, of: fn(u32) -> std::io::Result<u64>) -> Fallible<f64> {
        Ok(self.brokers.iter().map(|&pid| of(pid)).sum::<std::io::Result<u64>>()? as f64)
    }
}
