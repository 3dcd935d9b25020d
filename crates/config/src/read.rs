//! Converts the texts of the configuration to the typed [`Settings`]. Only the files here know the key of each field.

mod access;
mod alarms;
mod back_ends;
mod cluster;
mod listeners;
mod management;
mod modules;
mod node;
mod opentelemetry;
mod reader;
mod zones;

use std::path::Path;

pub use back_ends::{BackEndSource, ShippedLine};

use super::input::Environment;
use super::problem::Problem;
use super::settings::{Modules, Settings};
use super::values::Values;
use super::warnings;
use reader::Reader;

/// Makes the typed settings. Errors are added to `problems`; the result then has defaults in their place.
pub(super) fn settings(
    root: &Path,
    files: Vec<String>,
    values: &Values,
    environment: &Environment,
    running: Option<&Modules>,
    problems: &mut Vec<Problem>,
) -> Settings {
    read(&mut Reader::new(root, values, problems), files, environment, running)
}

fn read(
    reader: &mut Reader,
    files: Vec<String>,
    environment: &Environment,
    running: Option<&Modules>,
) -> Settings {
    let zones = zones::zones(reader);
    let mut listeners = listeners::listeners(reader, &zones);
    let modules = modules::modules(reader, environment, running);
    for psk in listeners.iter_mut().filter_map(|listener| listener.tls.as_mut()?.psk.as_mut()) {
        psk.is_loaded = modules.plugins.is_on("emqx_psk_file");
    }
    Settings {
        root: reader.root.to_owned(),
        files,
        node: node::node(reader, environment),
        cluster: cluster::cluster(reader),
        log: node::log(reader),
        backups: node::backups(reader),
        listeners,
        revocation: listeners::revocation(reader),
        broker: node::broker(reader),
        access: access::access(reader),
        back_ends: back_ends::back_ends(reader, &modules, &zones),
        alarms: alarms::alarms(reader),
        host_alarms: alarms::host_alarms(reader),
        retainer: modules::retainer(reader, &modules),
        management: management::management(reader, &modules),
        opentelemetry: opentelemetry::opentelemetry(reader),
        modules,
        zones,
        warnings: warnings::warnings(reader.values, environment),
        values: reader.values.clone(),
    }
}

/// Returns the keys of the rows that fill a field, so that a test can compare them with the rows that should work.
#[cfg(test)]
pub(super) fn used_keys(root: &Path, values: &Values) -> std::collections::BTreeSet<&'static str> {
    let mut problems = Vec::new();
    let mut reader = Reader::new(root, values, &mut problems);
    read(&mut reader, Vec::new(), &Environment::default(), None);
    reader.used
}
