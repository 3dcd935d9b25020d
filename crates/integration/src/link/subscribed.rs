//! The filters that a persistent session at a remote broker may have. They are saved in a file, so that a filter that was
//! removed from the settings is also unsubscribed after a restart. If the file is lost, such filters merely stay subscribed.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use connectors::mqtt::{Client, Options, Status, Subscriptions};
use platform::task::spawn_blocking;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::source::SourceChannel;

const FORMAT: u32 = 1;

pub(crate) struct RemoteFilterFile {
    path: PathBuf,
    saved: SavedFilters,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct SavedFilters {
    format: u32,
    filters: BTreeSet<String>,
    /// Release 0.6 has not saved it.
    mode: Option<Mode>,
    /// True if the mode has changed, and the filters have not been subscribed anew.
    #[serde(default)]
    is_outdated: bool,
}

/// The settings from which the broker takes the options of a subscription.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Mode {
    is_v5: bool,
    is_bridge: bool,
    keeps_retain: bool,
}

impl RemoteFilterFile {
    /// Reads the file of a bridge or resource, and adds the filters of its settings. A clean session needs no file.
    ///
    /// A standby node calls this too, because it may be the active node after the next change of the settings.
    pub async fn load(channel: &SourceChannel, options: &Options, wanted: &Subscriptions) -> Option<RemoteFilterFile> {
        (!options.clean_start).then_some(())?;
        let file = format!("remote_subscriptions/{:016x}.json", xxh3_64(channel.id.as_bytes()));
        let path = channel.node.settings().node.data_dir.join(file);
        let copy = path.clone();
        let read = spawn_blocking(|| serde_json::from_slice::<SavedFilters>(&fs::read(copy).ok()?).ok());
        let saved = read.await.ok().flatten().filter(|content| content.format == FORMAT).unwrap_or_default();
        let mode = Mode {
            is_v5: options.version.is_v5(),
            is_bridge: options.bridge_mode,
            keeps_retain: wanted.values().any(|options| options.retain_as_published),
        };
        let present = SavedFilters {
            format: FORMAT,
            filters: saved.filters.iter().chain(wanted.keys()).cloned().collect(),
            mode: Some(mode),
            is_outdated: saved.is_outdated || saved.mode.is_some_and(|former| former != mode),
        };
        let mut file = RemoteFilterFile { path, saved };
        file.store(present).await;
        Some(file)
    }

    /// Makes the client unsubscribe from saved filters that are no longer wanted, and renew those with outdated options. The
    /// returned future keeps the file up to date.
    pub fn sync_with_client(mut self, client: &Client) -> impl Future<Output = ()> + use<> {
        if self.saved.is_outdated {
            client.set_outdated_filters(self.saved.filters.clone());
        } else {
            client.set_former_filters(self.saved.filters.clone());
        }
        let mut status = client.status();
        async move {
            while status.changed().await.is_ok() {
                let status = status.borrow_and_update().clone();
                if let Status::Connected(grants) = status {
                    let filters = grants.into_keys().collect();
                    self.store(SavedFilters { filters, is_outdated: false, ..self.saved }).await;
                }
            }
        }
    }

    async fn store(&mut self, new: SavedFilters) {
        let has_nothing = new.filters.is_empty() && self.saved.filters.is_empty();
        if std::mem::replace(&mut self.saved, new.clone()) == new || has_nothing {
            return;
        }
        let path = self.path.clone();
        let write = move || {
            path.parent().map(fs::create_dir_all).transpose()?;
            platform::atomic_file::write_atomically(&path, &serde_json::to_vec(&new)?)
        };
        if let Ok(Err(why)) = spawn_blocking(write).await {
            tracing::warn!(file = %self.path.display(), %why, "the subscriptions at another broker cannot be noted");
        }
    }
}
