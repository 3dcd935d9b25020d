//! Measures upgrades, stops, drains and changes of settings in a cluster with clients. `docs/dev/benchmarks/operations.md` has the method.

mod changes;
mod haproxy;
mod nodes;
mod population;
mod stops;

use crate::durable::{Kind, Part};
pub(crate) use population::{Plan, follow_input};
use stops::Steering::{HealthCheck, Weights};

pub(crate) const PARTS: &[(&str, Part)] = &[
    ("upgrade-quorum", |options| stops::upgrade(options, Kind::Quorum, None, Weights)),
    ("upgrade-memory", |options| stops::upgrade(options, Kind::Memory, None, Weights)),
    ("upgrade-earlier", |options| {
        let earlier = options.against.as_deref().ok_or("name the earlier release with --against")?;
        stops::upgrade(options, Kind::Quorum, Some(earlier), Weights)
    }),
    ("upgrade-unweighted", |options| stops::upgrade(options, Kind::Memory, None, HealthCheck)),
    ("hand-over", stops::hand_over),
    ("latency-quorum", |options| changes::latency(options, Kind::Quorum)),
    ("latency-memory", |options| changes::latency(options, Kind::Memory)),
    ("setting", changes::setting),
];
