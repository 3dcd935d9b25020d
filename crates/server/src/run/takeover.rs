//! Takes the data directory of EMQX 5 over, before the node serves anybody (decisions/migration.md#the-data-of-emqx-5).
//!
//! Everything is checked before anything is stored, and the state file is written last. So a start that has failed is repeated
//! whole, and a finished takeover never is. Both passes read the database in parts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use auth::{Account, AccountKind};
use cluster::{Records, Stamp};
use config::Settings;
use emqx4::{DelayedMessage, ImportedData, Record};
use emqx5::data::files::{self, Files};
use emqx5::data::{DatabaseContent, OldDatabase, TakeoverState, USERS_WITHOUT_CHAIN, account_without_password};
use mqtt::Epoch;
use node::delayed::{DelayedStore, Key};
use node::migration::{MIGRATIONS, MigratedData, Migration, stamp_at};
use node::{Node, RecordKind};
use parking_lot::Mutex;
use platform::Clock;
use platform::disk::Disk;
use platform::log::NOTICE;

use super::{import, own_data};

/// Maximum number of skipped entries of one kind that the log names.
const NAMES_MAX: usize = 20;

/// The data of EMQX 5 that this node has not stored yet.
pub(super) struct Takeover {
    data_dir: PathBuf,
    /// The state before this start. `None` if the node has nothing of the old data.
    before: Option<TakeoverState>,
    database: Option<(OldDatabase, DatabaseContent, Summary)>,
    files: Files,
    now: Epoch,
}

/// The result of the first pass over the rows of a database.
#[derive(Default)]
struct Summary {
    counts: BTreeMap<&'static str, usize>,
    /// The accounts, and the names of the skipped rows.
    data: ImportedData,
}

impl Summary {
    fn add(&mut self, mut part: ImportedData) {
        let messages = [("retained messages", part.retained.len()), ("delayed messages", part.delayed.len())];
        for (kind, count) in part.more_records.iter().map(|record| (record.kind, 1)).chain(messages) {
            *self.counts.entry(kind).or_default() += count;
        }
        part.more_records.retain(Record::is_account);
        self.data.add_missing_from(part);
    }
}

impl Takeover {
    /// Returns `None` if there is nothing to do.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn read(settings: &Settings) -> Result<Option<Takeover>, String> {
        if !emqx5::is_on(settings) {
            return Ok(None);
        }
        let (data_dir, now) = (settings.node.data_dir.clone(), Clock::epoch());
        let before = TakeoverState::read(&data_dir)?.filter(|_| own_data::has_own_data(&data_dir));
        let last_run = before.as_ref().and_then(|state| state.last_run);
        let has_users_left = before.as_ref().is_some_and(|state| state.has_users_left);
        let refusal = |why: String| {
            format!(
                "The data of EMQX 5 cannot be taken over, and nothing was changed: {why}. Mend it with EMQX 5, or restore it. To \
                 start without that data, move {} away",
                data_dir.join("mnesia").display()
            )
        };
        let found = OldDatabase::find(&data_dir, &settings.node.name);
        let found = if last_run.is_some() { found.unwrap_or_default() } else { found.map_err(refusal)? };
        // A later run means that the operator has gone back to EMQX 5 for a while.
        let database = match found.filter(|database| last_run < Some(database.last_run) || has_users_left) {
            Some(database) => {
                let mut summary = Summary::default();
                let content = database.read(settings, now, &mut |part| summary.add(part)).map_err(refusal)?;
                lock_shipped_account(settings, &mut summary.data);
                Some((database, content, summary))
            }
            None if before.is_some() => return Ok(None),
            None => None,
        };
        let files = files::read_own(&data_dir)?;
        Ok(Some(Takeover { data_dir, before, database, files, now }))
    }

    /// Stores the data, and waits until it is on disk.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn store(
        self,
        settings: &Settings,
        records: &mut dyn Records,
        retained: &mut dyn Records,
        delayed: &Arc<DelayedStore>,
        disk: &Disk,
    ) -> Result<Option<TakenMessages>, String> {
        let Takeover { data_dir, before, database, files, now } = self;
        let last_run = before.as_ref().and_then(|state| state.last_run);
        // After the first start, the exchange of files with the cluster notices a changed digest.
        let mut state = before.unwrap_or_else(|| TakeoverState {
            files: files.iter().map(|(name, content)| (name.clone(), files::digest(content))).collect(),
            ..TakeoverState::default()
        });
        let (mut id, mut migration) = ("files".to_owned(), Migration { taken_at: now.0, ..Migration::default() });
        let (mut accounts, mut keys) = (ImportedData::default(), Vec::new());
        let unstored = |why: String| format!("The data of EMQX 5 cannot be stored: {why}");
        if let Some((database, content, summary)) = database {
            let DatabaseContent { installation, members, written_at, warnings } = content;
            id = format!("{installation} {} {}", database.node(), database.last_run);
            migration = Migration { installation, members, written_at, ..migration };
            let is_repeated = last_run == Some(database.last_run);
            // Users that were left can follow only while the cluster still knows which of the others it has deleted.
            if is_repeated && stored_migration(records, &id).is_none_or(|known| !known.is_recent(now)) {
                state.has_users_left = false;
                return state.write(&data_dir).map(|()| None);
            }
            log_summary(&database, &summary, &warnings);
            let is_later = |it: &Migration| it.installation == migration.installation && it.stamp() > migration.stamp();
            let (is_outdated, mut fault) = (Migration::all_in(records).iter().any(is_later), None);
            let mut store = |mut part: ImportedData| {
                // An earlier run has published the messages that are due, and knows which of the others were deleted.
                part.delayed.retain(|message| !is_repeated && (last_run.is_none() || message.due > now));
                keys.extend(store_delayed_messages(&part.delayed, delayed));
                // Of several databases of one installation, only the latest has the records that count.
                part.more_records.retain(|record| !is_outdated && !record.is_account());
                migrated_data(&migration, part).merge_into(records, retained, now);
                // The wait keeps the queue of the disk short.
                import::sync(disk)
            };
            let mut take = |part| fault = fault.take().or_else(|| store(part).err());
            database.read(settings, now, &mut take).map_err(unstored)?;
            fault.map_or(Ok(()), Err).map_err(unstored)?;
            state.last_run = Some(database.last_run);
            state.has_users_left = summary.data.others.contains_key(USERS_WITHOUT_CHAIN);
            accounts = summary.data;
        } else if files.is_empty() {
            return state.write(&data_dir).map(|()| None);
        }
        // The record of the takeover comes last, as it removes the records that only an earlier database had.
        let mut last = migrated_data(&migration, accounts);
        for (name, content) in &files {
            let key = RecordKind(files::RECORD_KIND).key(name);
            last.records.insert(key, (migration.stamp(), Some(files::encode(content))));
        }
        last.records.insert(MIGRATIONS.key(&id), (stamp_at(now), Some(migration.encode())));
        last.merge_into(records, retained, now);
        import::sync(disk).map_err(unstored)?;
        state.write(&data_dir)?;
        let taken = stored_migration(records, &id).filter(|_| !keys.is_empty());
        Ok(taken.map(|migration| TakenMessages { id, migration, keys: keys.into(), delayed: delayed.clone() }))
    }
}

/// Keeps `admin` with the shipped password from appearing beside the old accounts, if they do not have that name.
fn lock_shipped_account(settings: &Settings, data: &mut ImportedData) {
    let default = &settings.management.first_user;
    let key = Account::key(AccountKind::User, &default.name);
    let mut users = data.more_records.iter().filter(|record| record.kind == "dashboard users").peekable();
    if default.password.reveal() == "public" && users.peek().is_some() && users.all(|user| user.key != key) {
        data.more_records.extend(account_without_password(&default.name));
    }
}

fn stored_migration(records: &dyn Records, id: &str) -> Option<Migration> {
    let mut found = None;
    records.read(&MIGRATIONS.key(id), &mut |_, value| found = value.and_then(Migration::decode));
    found
}

fn migrated_data(migration: &Migration, data: ImportedData) -> MigratedData {
    let (now, mut migrated) = (Epoch(migration.taken_at), MigratedData::default());
    migrated.records.extend(data.more_records.into_iter().map(|it| (it.key, (migration.stamp(), Some(it.value)))));
    for message in data.retained {
        let stamp = stamp_at(message.view().created.min(now));
        migrated.retained.insert(message.topic_bytes().to_vec(), (stamp, Some(message.as_bytes().to_vec())));
    }
    migrated
}

/// Returns the keys of the stored messages.
fn store_delayed_messages(messages: &[DelayedMessage], delayed: &Arc<DelayedStore>) -> Vec<Key> {
    let store = |DelayedMessage { due, id, message }: &DelayedMessage| {
        let stamp = Stamp { time: *id, node: 0 };
        let key = broker::delayed::key(*due, stamp);
        // A start that has failed may have stored the message, which must not count twice.
        let _ = delayed.delete(key);
        delayed.write(&message.view(), *due, stamp).then_some(key)
    };
    let keys: Vec<Key> = messages.iter().filter_map(store).collect();
    if keys.len() < messages.len() {
        tracing::warn!(
            count = messages.len() - keys.len(),
            "delayed messages of EMQX 5 are beyond the limit, and are lost"
        );
    }
    keys
}

fn log_summary(database: &OldDatabase, Summary { counts, data }: &Summary, warnings: &[String]) {
    let counts = counts.iter().filter(|(kind, count)| !kind.is_empty() && **count > 0);
    let taken = Vec::from_iter(counts.map(|(kind, count)| format!("{kind}: {count}"))).join(", ");
    tracing::warn!(target: NOTICE, dir = %database.dir.display(), taken, "the node takes over the data of EMQX 5");
    for dir in &database.others {
        tracing::warn!(dir = %dir.display(), "the database of another node name is not taken over");
    }
    for cause in warnings {
        tracing::warn!(cause, "a file of EMQX 5 is damaged");
    }
    let skipped = data.others.iter().map(|(kind, names)| (kind.as_str(), Vec::from_iter(names)));
    for (kind, names) in skipped.chain([("entries that are not valid", Vec::from_iter(&data.invalid))]) {
        let first = Vec::from_iter(names.iter().take(NAMES_MAX).map(|name| name.as_str())).join(" ");
        if !names.is_empty() {
            tracing::warn!(kind, count = names.len(), first, "entries of EMQX 5 are not taken over");
        }
    }
}

/// The delayed messages of a database. They belong to one node, but several nodes may have started with copies of one volume.
pub(super) struct TakenMessages {
    id: String,
    migration: Migration,
    keys: Mutex<Vec<Key>>,
    delayed: Arc<DelayedStore>,
}

impl TakenMessages {
    /// Deletes the messages if the cluster has taken the same database over before.
    pub fn drop_if_taken_twice(&self, node: &Node) {
        let first = node.records(MIGRATIONS).get(&self.id).and_then(|record| Migration::decode(&record));
        if first.is_some_and(|first| first != self.migration) {
            for key in std::mem::take(&mut *self.keys.lock()) {
                // An error of the store is reported where the messages are read.
                let _ = self.delayed.delete(key);
            }
        }
    }

    /// Repeats [`TakenMessages::drop_if_taken_twice`] after each join. Runs until the future is dropped.
    pub async fn watch(self: Arc<Self>, node: Arc<Node>) {
        let has_changed = node.watch_records(&[MIGRATIONS]);
        loop {
            has_changed.notified().await;
            self.drop_if_taken_twice(&node);
        }
    }
}
