//! Two clients that exchange one small message at a time, to measure the delay that another load causes.

use std::thread;
use std::time::{Duration, Instant};

use super::clients::{names, one_filter_each};
use crate::connections::Connections;
use crate::fleet::{ClientSpec, connect_all, subscribe_all, turn};
use crate::histogram::Histogram;
use crate::load::RunOptions;
use crate::wire::PublishTemplate;
use crate::{Fallible, process};

/// The pause of the connected client between an answer and its next message.
const PROBE_PAUSE: Duration = Duration::from_micros(300);
const PROBE_TOPIC: &str = "bench/probe";
const PROBE_LIMIT: Duration = Duration::from_secs(10);

/// The two connected clients.
pub(super) struct Probe {
    connections: Connections,
    publisher: usize,
}

impl Probe {
    /// Connects the publisher to the first node, and the subscriber to the node with this index.
    pub fn connect(options: &RunOptions, kind: fn(ClientSpec) -> ClientSpec, node: usize) -> Fallible<Probe> {
        let mut connections = options.connections()?;
        let specs = names("probe", 2).into_iter().zip([0, node]).map(|(name, at)| kind(ClientSpec::clean(name).at(at)));
        let ids = connect_all(&mut connections, &specs.collect::<Vec<_>>(), 1)?;
        subscribe_all(&mut connections, &one_filter_each(&ids[1..], |_| PROBE_TOPIC.to_owned()), 0, 1, 1)?;
        Ok(Probe { connections, publisher: ids[0] })
    }

    /// Publishes until a message arrives. The first node then also knows the routes of earlier subscriptions.
    pub fn await_route(mut self) -> Fallible<()> {
        let begun = Instant::now();
        while !self.exchange(Duration::from_millis(10))? {
            if begun.elapsed() > PROBE_LIMIT {
                return Err("no message crosses from the first node to the second".into());
            }
        }
        Ok(())
    }

    /// Measures the latency without another load, after a warm-up.
    pub fn quiet(&mut self, time: Duration) -> Fallible<Histogram> {
        let begun = Instant::now();
        self.measure(|| begun.elapsed() >= time / 4)?;
        let begun = Instant::now();
        process::run_first(|| self.measure(|| begun.elapsed() >= time))
    }

    /// Measures the latency while another thread runs `load`. Both share a core, so the probe has priority: it would
    /// otherwise wait for that core for milliseconds.
    pub fn beside<T: Send>(&mut self, load: impl FnOnce() -> Fallible<T> + Send) -> Fallible<(Histogram, T)> {
        thread::scope(|scope| {
            let load = scope.spawn(|| {
                process::run_when_idle();
                load().map_err(|error| error.to_string())
            });
            let times = process::run_first(|| self.measure(|| load.is_finished()))?;
            Ok((times, load.join().expect("the clients do not panic")?))
        })
    }

    /// Publishes a message, and returns whether it arrives within `limit`.
    fn exchange(&mut self, limit: Duration) -> Fallible<bool> {
        let (sent, mut has_arrived) = (Instant::now(), false);
        let message = PublishTemplate::new(self.connections.version(), PROBE_TOPIC, 0, false, &[0; 100]);
        message.write(self.connections.out(self.publisher), 0);
        while !has_arrived && sent.elapsed() < limit {
            turn(&mut self.connections, limit, |_, _, _| {
                has_arrived = true;
                Ok(())
            })?;
        }
        Ok(has_arrived)
    }

    /// Returns the times until each message has arrived. One that takes longer than a pause also counts for those that it has held up.
    fn measure(&mut self, is_over: impl Fn() -> bool) -> Fallible<Histogram> {
        let mut times = Histogram::default();
        while !is_over() {
            let sent = Instant::now();
            if !self.exchange(PROBE_LIMIT)? {
                return Err("the connected client did not get its message".into());
            }
            let held_up = std::iter::successors(Some(sent.elapsed()), |time| time.checked_sub(PROBE_PAUSE));
            held_up.for_each(|time| times.record(time.as_nanos() as u64));
            thread::sleep(PROBE_PAUSE);
        }
        Ok(times)
    }
}
