//! The files in the data directory that keep a node from starting with only a part of an import.

use std::fs;
use std::path::Path;

use super::super::installation::Installation;

/// Exists from the first change of an import to its last. It contains the command that repeats the import.
pub(super) const UNFINISHED: &str = "mosquitto-import-unfinished";
/// The name of the same file after the import.
pub(super) const FINISHED: &str = "imported-from-mosquitto";

pub(super) fn is_unfinished(data_dir: &Path) -> bool {
    data_dir.join(UNFINISHED).exists()
}

/// Refuses a start after an interrupted import, and one with imported data but the shipped settings.
///
/// # Errors
/// A text for the operator.
pub fn check_start(install: &Installation) -> Result<(), String> {
    let data_dir = &install.data_dir;
    if is_unfinished(data_dir) {
        let command = fs::read_to_string(data_dir.join(UNFINISHED)).ok().filter(|text| !text.is_empty());
        let command = command.as_deref().unwrap_or("emqx import-mosquitto --yes PATH/mosquitto.conf");
        return Err(format!("The import from Mosquitto has not finished. Repeat it: {command}"));
    }
    // A container loses the imported settings if only its data directory is a volume.
    let is_shipped = |settings: config::Settings| {
        settings.values.is_as_shipped("listener.tcp.external.zone")
            && settings.values.text("uniform_login_refusal").is_none()
    };
    let marker = data_dir.join(FINISHED);
    if marker.exists() && install.load_settings().is_ok_and(is_shipped) {
        return Err(format!(
            "The data of this node was imported from Mosquitto, but {} has the shipped settings, without its listeners and rules. Restore the \
             directory that the import wrote; in a container it must be a volume. To start without it, delete {}",
            install.root.join("etc").display(),
            marker.display()
        ));
    }
    Ok(())
}
