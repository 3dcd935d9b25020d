//! Fills the queue of a bridge on a stopped node with the messages that another broker had not sent.

use config::Settings;
use mqtt::{Epoch, Message};

use super::forwarder::RecordBuilder;
use super::setup::BridgeSetup;
use crate::delivery::{Storage, replace_disk_buffer};

/// Replaces the queue of a bridge. The messages have their local topics.
///
/// # Errors
/// A text for the operator: the bridge has no queue on disk, or that cannot be written.
pub fn import_queue(settings: &Settings, name: &str, messages: &[Message], now: Epoch) -> Result<(), String> {
    let store = || {
        let bridge = settings.bridges.iter().find(|bridge| bridge.name == name).ok_or("it has no settings")?;
        let setup = BridgeSetup::new(bridge, settings)?;
        let Storage::Directory(directory) = &setup.queue.storage else {
            return Err("it has no queue.replayq_dir".into());
        };
        let builder = RecordBuilder::new(&setup);
        let records = messages.iter().filter_map(|message| Some(builder.build(&message.view(), now)?.0));
        replace_disk_buffer(directory, setup.queue.bytes_max.unwrap_or(u64::MAX), records.collect())
            .map_err(|why| format!("{}: {why}", directory.display()))
    };
    store().map_err(|why: String| format!("The unsent messages of the bridge {name} cannot be stored: {why}"))
}
