//! Measures upgrades, stops, drains and changes of settings in a cluster with clients. `docs/dev/benchmarks/operations.md` has the method.

mod changes;
mod haproxy;
mod nodes;
mod population;
mod stops;

use crate::cluster::Setup;
use crate::load::{Load, table};
use nodes::NODES;
pub(crate) use population::{Plan, follow_input};
use stops::Steering::{HealthCheck, Weights};

const QUORUM: Setup<'_> = Setup::bare(NODES);
const MEMORY: Setup<'_> = QUORUM.in_memory();
const UPGRADE: Load = table("operations/upgrade", QUORUM, stops::UPGRADE).once();
const LATENCY: Load = table("operations/latency", QUORUM, changes::LATENCY).once();

pub(crate) const ROWS: &[Load] = &[
    UPGRADE.row("upgrade-quorum", "`quorum`", |options, cluster| stops::upgrade(options, cluster, Weights)),
    UPGRADE.on(MEMORY).row("upgrade-memory", "`memory`", |options, cluster| stops::upgrade(options, cluster, Weights)),
    UPGRADE.on(MEMORY.with("node.stop_wait_health_check = 2s")).row(
        "upgrade-unweighted",
        "`memory`, without weights",
        |options, cluster| stops::upgrade(options, cluster, HealthCheck),
    ),
    table("operations/hand-over", MEMORY, stops::HAND_OVER).once().row(
        "hand-over",
        "100,000 absent sessions",
        stops::hand_over,
    ),
    LATENCY.row("latency-quorum", "`quorum`", changes::latency),
    LATENCY.on(MEMORY).row("latency-memory", "`memory`", changes::latency),
    table("operations/setting", QUORUM, changes::SETTING).once().row(
        "setting",
        "nine times `conf set`",
        changes::setting,
    ),
];
