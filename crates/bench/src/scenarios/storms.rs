//! A fleet that connects: the cost of a connect, and the delay for a client that is connected already.

use std::thread;

use super::*;
use crate::histogram::Histogram;

/// The pause of the connected client between an answer and its next message.
const PROBE_PAUSE: Duration = Duration::from_micros(300);
const PROBE_TOPIC: &str = "bench/probe";
const PROBE_LIMIT: Duration = Duration::from_secs(10);

/// So many clients connect and disconnect, each as `kind` changes it.
pub(super) fn connects(
    options: &RunOptions,
    count: usize,
    kind: fn(ClientSpec) -> ClientSpec,
) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let count = options.count(count);
    let [warm, specs] =
        [("w", 100), ("c", count)].map(|(what, count)| spread(what, count).into_iter().map(kind));
    connect_and_disconnect(&mut connections, &warm.collect::<Vec<_>>(), AT_ONCE)?;
    let before = options.cpu()?;
    connect_and_disconnect(&mut connections, &specs.collect::<Vec<_>>(), AT_ONCE)?;
    let cpu = (options.cpu()? - before).as_secs_f64();
    Ok(vec![("per_cpu_second", count as f64 / cpu.max(1e-9)), ("cpu_us_each", cpu * 1e6 / count as f64)])
}

/// A client publishes to another: first they are alone, then 2,000 clients connect at once.
pub(super) fn noticed(options: &RunOptions, kind: fn(ClientSpec) -> ClientSpec) -> Fallible<Metrics> {
    let mut probe = Probe::connect(options, kind)?;
    // A broker that has just started has other work too.
    wait_idle(&mut probe.connections, SETTLE / 2)?;
    let begun = Instant::now();
    // The connected clients share a core with the storm and with others. Without a priority they would wait for it for milliseconds.
    let quiet = process::run_first(|| probe.measure(|| begun.elapsed() >= options.measure / 2))?;
    let specs: Vec<ClientSpec> = spread("c", options.count(2_000)).into_iter().map(kind).collect();
    let storm = || -> Fallible<(Connections, Duration)> {
        process::run_when_idle();
        let (mut connections, begun) = (options.connections()?, Instant::now());
        connect_all(&mut connections, &specs, specs.len())?;
        Ok((connections, begun.elapsed()))
    };
    let (during, stormed) = thread::scope(|scope| {
        let storm = scope.spawn(|| storm().map_err(|error| error.to_string()));
        (
            process::run_first(|| probe.measure(|| storm.is_finished())),
            storm.join().expect("the clients do not panic"),
        )
    });
    let (during, (_connections, time)) = (during?, stormed?);
    Ok(vec![
        ("quiet_p99_us", micros(quiet.quantile(0.99))),
        ("storm_p50_us", micros(during.quantile(0.5))),
        ("storm_p99_us", micros(during.quantile(0.99))),
        ("all_connected_ms", micros(time) / 1e3),
    ])
}

/// The two connected clients.
struct Probe {
    connections: Connections,
    publisher: usize,
}

impl Probe {
    fn connect(options: &RunOptions, kind: fn(ClientSpec) -> ClientSpec) -> Fallible<Probe> {
        let mut connections = options.connections()?;
        let on_one_node = spread("probe", 2).into_iter().map(|spec| kind(spec.at(0)));
        let ids = connect_all(&mut connections, &on_one_node.collect::<Vec<_>>(), 1)?;
        subscribe_all(&mut connections, &one_filter_each(&ids[1..], |_| PROBE_TOPIC.to_owned()), 0, 1, 1)?;
        Ok(Probe { connections, publisher: ids[0] })
    }

    /// Returns the times until each message has arrived. One that takes longer than a pause also counts for those that it has held up.
    fn measure(&mut self, is_over: impl Fn() -> bool) -> Fallible<Histogram> {
        let message = PublishTemplate::new(self.connections.version(), PROBE_TOPIC, 0, false, &[0; 100]);
        let (mut times, mut events) = (Histogram::default(), Events::with_capacity(8));
        while !is_over() {
            let (sent, mut echo) = (Instant::now(), Echo::Awaited);
            message.write(self.connections.out(self.publisher), 0);
            while echo == Echo::Awaited && sent.elapsed() < PROBE_LIMIT {
                self.connections.turn(&mut events, PROBE_LIMIT, &mut echo)?;
            }
            if echo != Echo::Arrived {
                return Err("the connected client did not get its message".into());
            }
            let held_up = std::iter::successors(Some(sent.elapsed()), |time| time.checked_sub(PROBE_PAUSE));
            held_up.for_each(|time| times.record(time.as_nanos() as u64));
            thread::sleep(PROBE_PAUSE);
        }
        Ok(times)
    }
}

#[derive(PartialEq, Eq)]
enum Echo {
    Awaited,
    Arrived,
    Lost,
}

impl Callbacks for Echo {
    fn opened(&mut self, _: &mut Connections, _: usize) {}

    fn packet(&mut self, _: &mut Connections, _: usize, _: Packet<'_>) {
        *self = Echo::Arrived;
    }

    fn closed(&mut self, _: &mut Connections, _: usize, _: &str) {
        *self = Echo::Lost;
    }
}
