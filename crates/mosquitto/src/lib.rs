//! Converts an installation of Mosquitto 1.6 to 2.1 into settings and records of FlockMQ (decisions/migration.md#mosquitto-is-converted-once). It
//! reads files, and writes none.
#![cfg_attr(not(test), forbid(unsafe_code))]

mod access;
mod bridges;
mod budget;
mod conf;
mod conversion;
mod database;
#[cfg(test)]
mod fuzz;
mod leftovers;
mod limits;
mod listeners;
mod node_wide;
mod sys_topics;
mod version;

use std::path::Path;

use conf::Conf;
pub use conversion::{Conversion, Finding, NewFile, Place, Setting};
use mqtt::Epoch;
pub use version::Version;

/// Converts the installation that a `mosquitto.conf` describes. The result may be used only if it has no [`Conversion::faults`].
pub fn convert(path: &Path, version: Version, now: Epoch) -> Conversion {
    let mut out = Conversion::default();
    let conf = Conf { version, ..Conf::read(path, &mut out) };
    if out.faults.is_empty() {
        listeners::convert(&conf, &mut out);
        limits::convert(&conf, &mut out);
        access::convert(&conf, now, &mut out);
        bridges::convert(&conf, &mut out);
        database::convert(&conf, now, &mut out);
        sys_topics::convert(&conf, &mut out);
        listeners::add_ipv6_loopback(&conf, &mut out);
        node_wide::gather(&conf, &mut out);
        leftovers::report(&conf, &mut out);
    }
    out
}
