//! The cluster and the sizes that the parts share.

use std::time::Duration;

use super::population::Plan;
use crate::durable::{Kind, Options, Setup};

pub(super) const NODES: usize = 3;
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

pub(super) fn setup(options: &Options, kind: Kind) -> Setup {
    Setup { has_api: true, ..Setup::ours(options, kind, NODES) }
}

/// Returns a plan with the scaled numbers of connected devices, absent devices, and messages a second.
pub(super) fn plan(options: &Options, prefix: &str, sizes: [usize; 3]) -> Plan {
    let [connected, absent, rate] = sizes.map(|size| if size == 0 { 0 } else { options.scaled(size) });
    println!("{prefix}: {connected} connected, {absent} absent, {rate} messages a second");
    Plan { prefix: prefix.to_owned(), connected, absent, rate, ..Plan::default() }
}
