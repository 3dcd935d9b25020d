//! Calculates the cores and the memory of one node for typical installations, from the measured costs of a message and of a client.

use super::curves::{self, Chart, Curve};
use super::markup::{COLOURS, grouped, section};
use crate::results::{Results, SPEED};
use crate::series::short;

/// The node uses half of its cores and memory. Overload protection begins at 56 % of the host's memory by default.
const HEADROOM: f64 = 2.0;

/// A kind of traffic.
struct Profile {
    name: &'static str,
    /// The load that measures the cost of a message.
    messages: &'static str,
    /// The load that measures the memory of an active client.
    clients: &'static str,
    /// Clients and messages a second, for each row of the table.
    examples: &'static [(f64, f64)],
}

const fn single(name: &'static str, load: &'static str, examples: &'static [(f64, f64)]) -> Profile {
    Profile { name, messages: load, clients: load, examples }
}

const fn stream(name: &'static str, load: &'static str, examples: &'static [(f64, f64)]) -> Profile {
    Profile { name, messages: load, clients: "devices-q1", examples }
}

const PROFILES: [Profile; 7] = [
    single("devices, TCP", "devices-q1", &[(1e4, 1e3), (1e5, 1e4), (1e6, 1e5)]),
    single("devices, TLS", "devices-tls-q1", &[(1e5, 1e4), (1e6, 1e5)]),
    single("devices, WebSocket", "devices-ws-q1", &[(1e5, 1e4)]),
    single("devices, durable sessions", "devices-quorum", &[(1e5, 1e4)]),
    stream("streams, small messages", "pairs-q1", &[(100.0, 1e6)]),
    stream("streams, 4 KiB", "pairs-4k", &[(100.0, 1e5)]),
    stream("streams, 256 KiB", "pairs-256k", &[(16.0, 4e3)]),
];

#[derive(Clone, Copy)]
struct Costs {
    per_cpu_second: f64,
    /// The highest resident set during the load.
    base_bytes: f64,
    client_bytes: f64,
    socket_bytes: f64,
}

impl Costs {
    fn of(profile: &Profile, results: &Results) -> Option<Costs> {
        Some(Costs {
            per_cpu_second: results.own(profile.messages, SPEED).median()?,
            base_bytes: results.own(profile.messages, "peak_bytes").range()?.1,
            client_bytes: results.own(profile.clients, "bytes_per_client").median()?,
            socket_bytes: results.own("idle", "kernel_bytes").median()?,
        })
    }

    fn cores(self, rate: f64) -> f64 {
        HEADROOM * rate / self.per_cpu_second
    }

    fn gigabytes(self, clients: f64) -> f64 {
        HEADROOM * (self.base_bytes + clients * (self.client_bytes + self.socket_bytes)) / 1e9
    }
}

/// Returns the profiles whose loads have run, with their colours.
fn measured(results: &Results) -> impl Iterator<Item = (&'static Profile, &'static str, Costs)> {
    PROFILES.iter().zip(COLOURS).filter_map(|(profile, colour)| Some((profile, colour, Costs::of(profile, results)?)))
}

pub(super) fn table(results: &Results) -> String {
    let mut rows = Vec::new();
    for (profile, _, costs) in measured(results) {
        for &(clients, rate) in profile.examples {
            let memory = format!("{:.1} GB", (costs.gigabytes(clients) * 10.0).ceil() / 10.0);
            rows.push(vec![
                profile.name.to_owned(),
                grouped(clients),
                grouped(rate),
                grouped(costs.cores(rate).ceil()),
                memory,
            ]);
        }
    }
    section(
        "How many cores and how much memory do I need?",
        "traffic | clients | messages a second | cores | memory",
        rows,
    )
}

/// Returns the measured figures from which the table is calculated.
pub(super) fn inputs(results: &Results) -> String {
    let rows = measured(results).map(|(profile, _, costs)| {
        vec![
            profile.name.to_owned(),
            format!("`{}`", profile.messages),
            short(costs.per_cpu_second),
            format!("{:.0} MB", costs.base_bytes / 1e6),
            grouped(costs.client_bytes),
            grouped(costs.socket_bytes),
        ]
    });
    let heads = "traffic | load | messages per CPU-second | base memory | bytes of a client | bytes of its socket";
    let table = section("Calculate your own case", heads, rows);
    if table.is_empty() {
        return table;
    }
    format!(
        "{table}\n- cores = {HEADROOM} × messages a second ÷ messages per CPU-second\n\
         - memory = {HEADROOM} × (base memory + clients × (bytes of a client + bytes of its socket))\n"
    )
}

pub(super) fn plot(results: &Results) -> Option<String> {
    let mut cores = Chart {
        title: "Cores, half of them spare",
        x_title: "QoS 1 messages a second",
        x_marks: &[1e3, 1e4, 1e5, 1e6],
        y_marks: &[0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0],
        curves: Vec::new(),
    };
    let mut memory = Chart {
        title: "Memory in GB, half of it spare",
        x_title: "connected clients, with the kernel's sockets",
        x_marks: &[1e3, 1e4, 1e5, 1e6],
        y_marks: &[0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0],
        curves: Vec::new(),
    };
    for (&Profile { name, messages, clients, .. }, colour, costs) in measured(results) {
        cores.curves.push(Curve { name, colour, function: Box::new(move |rate| costs.cores(rate)) });
        if messages == clients {
            memory.curves.push(Curve { name, colour, function: Box::new(move |count| costs.gigabytes(count)) });
        }
    }
    (!cores.curves.is_empty()).then(|| curves::draw(&[cores, memory]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::speeds;
    use crate::tables::named;

    #[test]
    fn sizes_include_headroom_and_sockets_and_are_rounded_up() {
        let mut results = speeds(&[("devices-q1", "ours", &[24_000.0])]);
        results.add("devices-q1", "ours", "peak_bytes", 20e6);
        results.add("devices-q1", "ours", "bytes_per_client", 1_000.0);
        assert_eq!((table(&results), plot(&results)), (String::new(), None), "the sockets are not measured");
        results.add("idle", "ours", "kernel_bytes", 4_000.0);
        assert!(table(&results).ends_with("| devices, TCP | 1,000,000 | 100,000 | 9 | 10.1 GB |\n"));
        assert!(PROFILES.iter().all(|profile| named(profile.messages).is_ok()));
    }
}
