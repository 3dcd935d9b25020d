//! The sizes that the loads share.

use std::time::Duration;

use super::population::Plan;
use crate::load::RunOptions;

pub(super) const NODES: usize = 3;
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// Returns a plan with the scaled numbers of connected devices, absent devices, and messages a second.
pub(super) fn plan(options: &RunOptions, prefix: &str, sizes: [usize; 3]) -> Plan {
    let [connected, absent, rate] = sizes.map(|size| if size == 0 { 0 } else { options.count(size).max(2) });
    println!("{prefix}: {connected} connected, {absent} absent, {rate} messages a second");
    Plan { prefix: prefix.to_owned(), connected, absent, rate, ..Plan::default() }
}
