//! The filters that a persistent session at a remote broker may have. They are saved in a file, so that a filter that was
//! removed from the settings is also unsubscribed after a restart. If the file is lost, such filters merely stay subscribed.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use connectors::mqtt::{Client, Status, Subscriptions};
use node::Node;
use platform::task::spawn_blocking;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

const FORMAT: u32 = 1;

pub(crate) struct RemoteFilterFile {
    path: PathBuf,
    filters: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
struct SavedFilters {
    format: u32,
    filters: BTreeSet<String>,
}

impl RemoteFilterFile {
    /// Reads the file of a bridge or resource, and adds the filters of its settings.
    pub async fn load(node: &Node, name: &str, wanted: &Subscriptions) -> RemoteFilterFile {
        let file = format!("remote_subscriptions/{:016x}.json", xxh3_64(name.as_bytes()));
        let path = node.settings().node.data_dir.join(file);
        let copy = path.clone();
        let read = spawn_blocking(|| serde_json::from_slice::<SavedFilters>(&fs::read(copy).ok()?).ok());
        let content = read.await.ok().flatten().filter(|content| content.format == FORMAT);
        let mut subscribed = RemoteFilterFile { path, filters: content.map(|it| it.filters).unwrap_or_default() };
        subscribed.store(subscribed.filters.iter().chain(wanted.keys()).cloned().collect()).await;
        subscribed
    }

    /// Makes the client unsubscribe from saved filters that are no longer wanted. The returned future keeps the file up to
    /// date.
    pub fn sync_with_client(mut self, client: &Client) -> impl Future<Output = ()> + use<> {
        client.set_former_filters(self.filters.clone());
        let mut status = client.status();
        async move {
            while status.changed().await.is_ok() {
                let status = status.borrow_and_update().clone();
                if let Status::Connected(grants) = status {
                    self.store(grants.into_keys().collect()).await;
                }
            }
        }
    }

    async fn store(&mut self, filters: BTreeSet<String>) {
        if filters == self.filters {
            return;
        }
        self.filters = filters.clone();
        let path = self.path.clone();
        let write = move || {
            path.parent().map(fs::create_dir_all).transpose()?;
            platform::atomic_file::write_atomically(
                &path,
                &serde_json::to_vec(&SavedFilters { format: FORMAT, filters })?,
            )
        };
        if let Ok(Err(why)) = spawn_blocking(write).await {
            tracing::warn!(file = %self.path.display(), %why, "the subscriptions at another broker cannot be noted");
        }
    }
}
