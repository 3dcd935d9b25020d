//! Keeps the shared files of this node's data directory equal to those of its cluster (decisions/migration.md#the-data-of-emqx-5).
//!
//! `cluster.hocon` may have the authentication, so a node admits no clients before it has loaded the files that it got.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use emqx5::data::TakeoverState;
use emqx5::data::files::{self, Files, Placed};
use node::{NodeEvent, RecordMap, RecordWrite};

use crate::plugins::handle::{ApplyMode, SettingsJob};
use crate::query::{self};
use crate::refusal::run_blocking;
use crate::settings::report::fault_lines;
use crate::transfer::setting_files::{self, FILES};
use crate::{Admin, query_table};

/// Pause before the files are applied again after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Time limit for a record to reach another node. It is below that of a query.
const ARRIVAL_LIMIT: Duration = Duration::from_secs(4);
const FILES_MAX: usize = 1_000;

query_table! {
    /// Waits for the records of these files, and writes them.
    "PlaceFiles" PlaceFiles(names: Vec<String>) -> Result<(), String> = |admin| place_on_arrival(admin, &names).await;
}

/// Stores a certificate or key as a file on all nodes. Returns its path for a setting.
///
/// # Errors
/// A text for the operator.
pub async fn store_pem(admin: &Admin, pem: &str) -> Result<String, String> {
    store(admin, &[pem.to_owned()]).await.map(|()| setting_files::path_of(pem, &admin.node.settings()))
}

/// Stores texts as files at their [`setting_files::path_of`], and returns when all running nodes have them.
///
/// # Errors
/// A text for the operator.
pub async fn store(admin: &Admin, texts: &[String]) -> Result<(), String> {
    if texts.is_empty() {
        return Ok(());
    }
    let (names, known): (Vec<_>, _) =
        (texts.iter().map(|text| files::upload_name(text)).collect(), admin.node.records(FILES).all());
    let new: Vec<_> = names.iter().zip(texts).filter(|(name, _)| !known.contains_key(name.as_str())).collect();
    if known.len() + new.len() > FILES_MAX || texts.iter().any(|text| text.len() > files::BYTES_MAX) {
        return Err(format!("a cluster keeps at most {FILES_MAX} files of {} MB each", files::BYTES_MAX >> 20));
    }
    let writes = new.into_iter().map(|(name, text)| (FILES.key(name), Some(files::encode(text.as_bytes()))));
    if !admin.node.write_records(writes.collect()).await.unwrap_or(false) {
        return Err("the disk does not take the files".to_owned());
    }
    query::ask_cluster(admin, PlaceFiles(names)).await.map_err(|refusal| refusal.message)?.into_iter().collect()
}

async fn place_on_arrival(admin: &Admin, names: &[String]) -> Result<(), String> {
    let arrival = async {
        while names.iter().any(|name| admin.node.records(FILES).get(name).is_none()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(ARRIVAL_LIMIT, arrival).await.map_err(|_| format!("{} lacks the files", admin.node.name()))?;
    apply(admin).await
}

/// Gives the cluster the files that were edited while this node was down, and takes all others from it.
///
/// # Errors
/// A text for the operator.
pub async fn catch_up(admin: &Admin) -> Result<(), String> {
    if emqx5::is_on(&admin.node.settings()) {
        publish_own_files(admin).await?;
    }
    apply(admin).await
}

/// Returns when the node has loaded the files of the cluster that it has joined.
pub async fn wait_until_applied(admin: &Admin) {
    let mut logged = None;
    while let Err(why) = apply(admin).await {
        if logged.as_ref() != Some(&why) {
            tracing::error!(why, "the node does not use the files of its cluster, and tries again");
        }
        logged = Some(why);
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// Follows the changes of the files after the start. Runs until the future is dropped.
pub async fn run(admin: Arc<Admin>) {
    let has_changed = admin.node.watch_records(&[FILES]);
    let has_left = admin.node.notify_on_events(|event| matches!(event, NodeEvent::LeftCluster));
    loop {
        tokio::select! {
            () = has_changed.notified() => {}
            // The node keeps its configuration, and needs the records again for the nodes that join it.
            () = has_left.notified() => {
                if let Err(why) = catch_up(&admin).await {
                    tracing::error!(why, "nodes that join this one do not get its files");
                }
            }
        }
        // The start and a join apply the files themselves, when all have arrived.
        while admin.node.phase() == node::LifecyclePhase::Starting || admin.node.is_joining() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        wait_until_applied(&admin).await;
    }
}

/// Writes the files that the records have, and loads the configuration again if that has changed it.
async fn apply(admin: &Admin) -> Result<(), String> {
    let mut has_unread_files = admin.transfer.has_unread_files.lock().await;
    let (settings, records) = (admin.node.settings(), admin.node.records(FILES).all());
    if !records.is_empty() {
        let placed = run_blocking(move || place_all(&settings.node.data_dir, &records, emqx5::is_on(&settings))).await;
        let (has_changed, outcome) = placed.map_err(|refusal| refusal.message)?;
        *has_unread_files |= has_changed;
        outcome?;
    }
    if *has_unread_files {
        reload(admin).await.map_err(|why| format!("The configuration of the cluster cannot be used: {why}"))?;
        tracing::info!("the node uses the files of its cluster");
        *has_unread_files = false;
    }
    Ok(())
}

async fn reload(admin: &Admin) -> Result<(), String> {
    let outcome = admin.plugins.run_settings_job(SettingsJob::Reload(ApplyMode::Apply)).await;
    outcome.map(drop).map_err(|faults| fault_lines(&faults).join("; "))
}

/// Returns whether the configuration has changed, which it may have even after a failure.
fn place_all(data_dir: &Path, records: &RecordMap, is_in_mode: bool) -> (bool, Result<(), String>) {
    let mut has_changed = false;
    let place = |(name, record): (&Arc<str>, &Arc<[u8]>)| -> Result<(), String> {
        let content = files::decode(record).ok_or_else(|| format!("The cluster has {name} in a later format"))?;
        let placed = files::place(data_dir, name, &content)?;
        // An upload has no effect until a setting names it.
        has_changed |= placed != Placed::Unchanged && !files::is_upload(name);
        if placed == Placed::Created && !files::is_upload(name) {
            let mut state = TakeoverState::read(data_dir)?.unwrap_or_default();
            state.files.insert(name.to_string(), files::digest(&content));
            state.write(data_dir)?;
        }
        Ok(())
    };
    let outcome = records.iter().filter(|(name, _)| is_in_mode || files::is_upload(name)).try_for_each(place);
    (has_changed, outcome)
}

async fn publish_own_files(admin: &Admin) -> Result<(), String> {
    let _turn = admin.transfer.has_unread_files.lock().await;
    let status = admin.node.cluster_status().await;
    let is_alone = status.running_nodes.len() + status.stopped_nodes.len() < 2;
    let (data_dir, records) = (admin.node.settings().node.data_dir.clone(), admin.node.records(FILES).all());
    let dir = data_dir.clone();
    let edits = run_blocking(move || OwnEdits::find(&dir, &records, is_alone)).await;
    let OwnEdits { writes, state, needs_reload } = edits.map_err(|refusal| refusal.message)??;
    // A file that this node cannot load must not reach the others.
    if needs_reload {
        reload(admin).await?;
    }
    if !writes.is_empty() && !admin.node.write_records(writes).await.unwrap_or(false) {
        return Err("The disk does not take the edited files of the configuration".to_owned());
    }
    run_blocking(move || state.map_or(Ok(()), |state| state.write(&data_dir)))
        .await
        .map_err(|refusal| refusal.message)?
}

/// The changes of this node's own files since its last start.
#[derive(Default)]
struct OwnEdits {
    writes: Vec<RecordWrite>,
    /// The state with the new digests, if any has changed.
    state: Option<TakeoverState>,
    /// True if an edited file was hidden by the cluster's text of it.
    needs_reload: bool,
}

impl OwnEdits {
    fn find(data_dir: &Path, records: &RecordMap, is_alone: bool) -> Result<OwnEdits, String> {
        let (before, own): (_, Files) =
            (TakeoverState::read(data_dir)?.unwrap_or_default(), files::read_own(data_dir)?);
        let (mut edits, mut state) = (OwnEdits::default(), before.clone());
        for (name, content) in &own {
            let (path, digest) = (data_dir.join(name), files::digest(content));
            let is_edited = state.files.insert(name.clone(), digest.clone()) != Some(digest);
            if is_edited {
                edits.needs_reload |= files::prefer_own(&path)? == Placed::Replaced;
            }
            if is_edited || (is_alone && !records.contains_key(name.as_str())) {
                let record = files::read(&files::file_in_force(&path))?.map(|content| files::encode(&content));
                if record.as_deref() != records.get(name.as_str()).map(|record| &**record) {
                    edits.writes.push((FILES.key(name), record));
                }
            }
        }
        // A member gets a deleted file back from its cluster.
        for name in before.files.keys().filter(|name| is_alone && !data_dir.join(name).exists()) {
            edits.needs_reload |= files::prefer_own(&data_dir.join(name))? == Placed::Replaced;
            edits.writes.push((FILES.key(name), None));
            state.files.remove(name);
        }
        Ok(OwnEdits { state: (state != before).then_some(state), ..edits })
    }
}
