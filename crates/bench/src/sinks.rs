//! Measures sinks with real servers: their cost, their rate, and their recovery from faults. `docs/dev/benchmarks/sinks.md` has the method.

mod bad_devices;
mod faults;
mod publishers;
mod rates;
mod rule;
mod server;
mod subscriber;
mod table;

use crate::durable::Part;
pub(crate) use rule::AT_LEAST_ONCE;
pub(crate) use server::{Server, System};

pub(crate) const PARTS: &[(&str, Part)] = &[
    ("kafka", |options| rates::best_effort(options, System::Kafka)),
    ("postgres", |options| rates::best_effort(options, System::Postgres)),
    ("mysql", |options| rates::best_effort(options, System::MySql)),
    ("redis", |options| rates::best_effort(options, System::Redis)),
    ("quorum", rates::at_least_once),
    ("delivery", rates::price_of_delivery),
    ("mosquitto", rates::beside_mosquitto),
    ("pgbench", rates::beside_pgbench),
    ("outage", faults::outage),
    ("return", faults::returns),
    ("fail-over", faults::fail_over),
    ("bad-devices", bad_devices::delay),
];
