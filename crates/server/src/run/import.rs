//! Stores the data of another broker in the data directory of a node that does not run.
//!
//! Each record keeps the time at which the old cluster wrote it. So later changes on this node stay, an import can be
//! repeated, and a cluster that gets the records from this node keeps its newer records.

use std::fs;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use auth::passwords::LegacyHash;
use broker::{ImportedSession, Stamp};
use cluster::maps::Origin;
use cluster::{NodeId, Records};
use config::Settings;
use emqx4::{Database, ImportedData};
use mqtt::Epoch;
use platform::Clock;
use platform::disk::{self, Disk};
use serde::Serialize;
use store::Store;

use super::own_data;
use super::storage::CLIENT_RECORDS;
use crate::files::write_error;
use node::RecordStore;
use node::delayed::DelayedStore;
use node::log_migration::SessionLogs;
use node::retained::RetainedStore;

/// A marker file in the data directory while an import is running. It keeps a node from starting with only some of its
/// users.
const UNFINISHED: &str = "import-unfinished";

/// The numbers of imported records, by kind.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct RecordCounts {
    pub users: usize,
    pub rights: usize,
    pub bans: usize,
    pub retained_messages: usize,
    pub delayed_messages: usize,
    pub applications: usize,
    pub dashboard_users: usize,
    pub rules: usize,
    pub resources: usize,
}

/// Passes further parts of the data to a function, one by one.
pub type MoreParts<'a> = &'a mut dyn FnMut(&mut dyn FnMut(&ImportedData) -> Result<(), String>) -> Result<(), String>;

impl RecordCounts {
    /// Counts records of this [kind](emqx4::Record::kind).
    pub fn add(&mut self, kind: &str, count: usize) {
        *match kind {
            "users" => &mut self.users,
            "rights" | "ACL lists" => &mut self.rights,
            "rules" => &mut self.rules,
            "resources" => &mut self.resources,
            "bans" => &mut self.bans,
            "applications" => &mut self.applications,
            "dashboard users" => &mut self.dashboard_users,
            _ => return,
        } += count;
    }

    /// Returns each count with the name of its kind.
    pub fn rows(&self) -> [(&'static str, usize); 9] {
        [
            ("users", self.users),
            ("ACL rules", self.rights),
            ("bans", self.bans),
            ("retained messages", self.retained_messages),
            ("delayed messages", self.delayed_messages),
            ("applications", self.applications),
            ("dashboard users", self.dashboard_users),
            ("rules", self.rules),
            ("resources", self.resources),
        ]
    }
}

/// Refuses a start that would leave out the users and ACL of EMQ X 4.4.
///
/// # Errors
/// A text for the operator.
pub(super) fn check_no_import_pending(settings: &Settings) -> Result<(), String> {
    let data = &settings.node.data_dir;
    if data.join(UNFINISHED).exists() {
        return Err(format!(
            "The import of data from EMQ X 4.4 did not finish. Repeat it: emqx import-4.4 --yes. To go on without the rest, delete {}",
            data.join(UNFINISHED).display()
        ));
    }
    if own_data::has_own_data(data) {
        return Ok(());
    }
    let all = Database::find_all(data);
    if emqx5::is_on(settings) && all.iter().any(Database::is_from_emqx5) {
        // A database of 4.4 beside it is older, and EMQX 5 has not read it either.
    } else if !all.is_empty() && all.iter().all(Database::is_from_emqx5) {
        tracing::warn!(dir = %data.display(), "the node starts without the data of EMQX 5: EMQX_COMPAT=5 takes it over");
    } else if !matches!(Database::find(data, &settings.node.name), Ok(None)) {
        return Err(format!(
            "{} holds the users, rights and messages of EMQ X 4.4. `emqx import-4.4` takes them over. To start without them, move \
             that directory away",
            data.join("mnesia").display()
        ));
    }
    Ok(())
}

/// Stores the data. The caller has locked the data directory.
///
/// # Errors
/// A text for the operator: the store cannot be written. The node then does not start until the import is repeated.
pub fn import(settings: &Settings, data: &ImportedData, more: MoreParts<'_>) -> Result<RecordCounts, String> {
    let dir = &settings.node.data_dir;
    let failed = write_error(dir);
    platform::atomic_file::write_atomically(&dir.join(UNFINISHED), b"").map_err(failed)?;
    let stored = store_all(settings, data, &[], more)?;
    let marker = dir.join(UNFINISHED);
    fs::remove_file(&marker).and_then(|()| platform::atomic_file::sync_parent(&marker)).map_err(failed)?;
    Ok(stored)
}

/// Stores the data, and sessions for a node that has never run. The caller has locked the data directory, and keeps the node
/// from starting unless this succeeds.
///
/// # Errors
/// A text for the operator: the store cannot be written.
pub fn import_with_sessions(
    settings: &Settings,
    data: &ImportedData,
    sessions: &[ImportedSession],
) -> Result<RecordCounts, String> {
    store_all(settings, data, sessions, &mut |_| Ok(()))
}

fn store_all(
    settings: &Settings,
    data: &ImportedData,
    sessions: &[ImportedSession],
    more: MoreParts<'_>,
) -> Result<RecordCounts, String> {
    let text = |error: store::StoreError| error.to_string();
    let (dir, is_new) = (&settings.node.data_dir.join("store"), !own_data::has_own_data(&settings.node.data_dir));
    own_data::mark_as_used(&settings.node.data_dir)?;
    let clock = Arc::new(Clock::new(NodeId::default()));
    let store = Store::open(dir).map_err(text)?;
    let thread = disk::start(store.clone()).map_err(|error| format!("The disk thread: {error}"))?;
    let disk = thread.disk();
    let mut access = RecordStore::open(&store, disk.clone(), clock.clone(), CLIENT_RECORDS, |_| {}).map_err(text)?;
    let retainer = settings.retainer.clone();
    let retained =
        RetainedStore::open(&settings.node.data_dir, &store, disk.clone(), clock, retainer, |_| {}).map_err(text)?;
    let delayed = DelayedStore::open(&store, disk.clone(), settings.modules.max_delayed_messages).map_err(text)?;
    let delayed = Arc::new(delayed);

    let mut stored = RecordCounts::default();
    let mut store_records = |data: &ImportedData| {
        for record in data.records(LegacyHash::from_settings(settings)) {
            stored.add(record.kind, put_if_newer(&mut access, &record.key, record.written_at, &record.value));
        }
        // The wait keeps the queue of the disk short.
        sync(&disk)
    };
    let written = store_records(data).and_then(|()| more(&mut store_records));
    if let Some((key, value)) = management::settings::history::lenient_identity_check(settings)
        .filter(|_| is_new && data.is_of_old_installation)
    {
        put_if_newer(&mut access, &key, 0, &value);
    }
    for message in &data.retained {
        let created = message.view().created.0;
        stored.retained_messages +=
            put_if_newer(&mut *retained.write(), message.topic_bytes(), created, message.as_bytes());
    }
    let now = Clock::epoch();
    for message in &data.delayed {
        // A node that has run before has already published the delayed messages that are due, so they are not imported
        // again.
        let is_wanted = is_new || message.due > now;
        let stamp = Stamp { time: message.id, node: 0 };
        let is_stored = is_wanted && delayed.write(&message.message.view(), message.due, stamp);
        stored.delayed_messages += usize::from(is_stored);
    }
    let logged =
        if sessions.is_empty() { Ok(()) } else { SessionLogs::import(&store, disk.clone(), sessions, now, sync) };
    let synced = written.and(logged).and_then(|()| sync(&disk));
    thread.stop();
    synced.map(|()| stored)
}

/// Writes a record, unless a newer version exists. `written_at` is the time at which the old cluster wrote it, in
/// milliseconds since 1970. Returns the number of records written: 0 or 1.
fn put_if_newer(records: &mut dyn Records, key: &[u8], written_at: u64, value: &[u8]) -> usize {
    let Epoch(now) = Clock::epoch();
    // The stamp has the old write time and node 0, so that a record gets the same stamp on any node that imports it.
    let stamp = Stamp { time: written_at.clamp(1, now) << 16, node: 0 };
    let is_news = records.stamp(key).is_none_or(|known| known < stamp);
    if is_news {
        records.apply(key, stamp, Some(value), Origin::Local);
    }
    usize::from(is_news)
}

/// Waits until everything is on disk.
pub(super) fn sync(disk: &Disk) -> Result<(), String> {
    let (done, synced) = mpsc::channel();
    disk.sync(Box::new(move || {
        // Sending may fail, because the caller stops waiting after a disk error.
        let _ = done.send(());
    }));
    while synced.recv_timeout(Duration::from_millis(100)).is_err() {
        if let Some(error) = disk.write_error().or_else(|| disk.take_sync_error()) {
            return Err(error);
        }
    }
    Ok(())
}
