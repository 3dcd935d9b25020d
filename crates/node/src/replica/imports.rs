//! Imports the sessions of a journal whose Raft log was replaced by another cluster's log. The journal waits in
//! `data/replica.import/TIME-INDEX-ADDRESS`, where the last two numbers are its [`Fork`]; a session group adds `-GROUP`. This
//! thread proposes its contents, and removes it when all are applied. A crash restarts the import (ADR 0034).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;
use std::time::Duration;
use std::{io, thread};

use broker::replica::{DivergedState, SessionGroup};
use consensus::{Blob, Bytes, Effect, Fork};
use store::segments::{Catalog, Segments};
use tokio::sync::oneshot;

use super::journal::{create_backup_dir, recover};
use super::message::{ImportCounts, ReplicaMessage, ReplicaSender};
use crate::shard::message::Reply;

const DIR: &str = "replica.import";
/// Polling interval while the Raft log accepts no import. `RETRY_AFTER` is the delay after an error.
const ASK_EVERY: Duration = Duration::from_millis(50);
const RETRY_AFTER: Duration = Duration::from_secs(5);

pub(super) fn set_aside_for_import(data_dir: &Path, journal: &Path, group: SessionGroup, fork: Fork) -> io::Result<()> {
    let (all, Fork { index, address }) = (data_dir.join(DIR), fork);
    let suffix = if group.is_part() { format!("-{group}") } else { String::new() };
    let new = all.join(format!("new{suffix}"));
    if new.exists() {
        fs::remove_dir_all(&new)?;
    }
    store::segments::hard_link_journal(journal, &new)?;
    fs::rename(new, all.join(format!("{}-{index}-{address}{suffix}", platform::Clock::epoch().0)))?;
    all.ancestors().take(2).try_for_each(|dir| File::open(dir)?.sync_all())
}

/// Imports all waiting journals, then waits until `wake` signals a new journal.
pub(super) fn run(data_dir: &Path, wake: &Receiver<()>, tell: &ReplicaSender) {
    loop {
        while let Some((dir, fork)) = pending_journals(data_dir).pop_first() {
            match import_journal(data_dir, &dir, fork, tell) {
                Ok(()) if pending_journals(data_dir).is_empty() => tell(ReplicaMessage::ImportProgress(None)),
                Ok(()) => {}
                Err(error) => {
                    tracing::warn!(%error, "the import of earlier sessions of this node is interrupted, trying again");
                    thread::sleep(RETRY_AFTER);
                }
            }
        }
        if wake.recv().is_err() {
            return;
        }
    }
}

/// The journals that are not imported yet, the oldest first.
pub(super) fn pending_journals(data_dir: &Path) -> BTreeMap<PathBuf, Fork> {
    let journal = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let mut numbers = name.to_str()?.split('-').skip(1).map(|number| number.parse().ok());
        Some((entry.path(), Fork { index: numbers.next()??, address: numbers.next()?? }))
    };
    fs::read_dir(data_dir.join(DIR)).into_iter().flatten().flatten().filter_map(journal).collect()
}

fn import_journal(data_dir: &Path, dir: &Path, fork: Fork, tell: &ReplicaSender) -> io::Result<()> {
    tell(ReplicaMessage::ImportProgress(Some(ImportCounts { done: 0, total: 0 })));
    let keep = || store::segments::hard_link_journal(dir, &create_backup_dir(data_dir)?.join("replica"));
    let read = read_set_aside_journal(dir, fork);
    platform::allocator::release_free_memory();
    tell(ReplicaMessage::ImportRead);
    let (mut segments, remainder, has_gaps) = read?;
    let scope = remainder.scope();
    let surviving = ask_until_accepted(tell, |reply| ReplicaMessage::BeginImport(Box::new(scope.clone()), reply))?;
    let mut import = remainder.into_import(surviving);
    let (mut messages, mut damaged) = (0, 0);
    while let Some(draft) = import.next() {
        let read = segments.catalog.read(&draft.blobs.iter().map(Blob::range).collect::<Vec<_>>())?;
        let contents: Vec<_> = draft
            .blobs
            .iter()
            .zip(read)
            .map(|(blob, bytes)| blob.matches(&bytes).then(|| Bytes::from(bytes)))
            .collect();
        messages += contents.len();
        damaged += contents.iter().filter(|bytes| bytes.is_none()).count();
        let proposal = (draft.finish)(contents);
        ask_until_accepted(tell, |reply| ReplicaMessage::Import(proposal.clone(), reply))?;
        tell(ReplicaMessage::ImportProgress(Some(ImportCounts { done: import.done, total: import.total })));
    }
    if damaged > 0 || has_gaps {
        keep()?;
        tracing::error!(
            "earlier sessions of this node are damaged, and not all messages are imported; the files are in data/backup"
        );
        tell(ReplicaMessage::ImportDamaged(damaged));
    }
    tracing::info!(messages = messages - damaged, "the earlier sessions of this node are imported");
    segments.clear()?;
    fs::remove_dir_all(dir)
}

/// Reads a journal that was set aside for import. The returned flag is true if records are missing.
fn read_set_aside_journal(dir: &Path, fork: Fork) -> io::Result<(Segments, DivergedState, bool)> {
    let (mut segments, mut recovery) = recover(Catalog::open(dir)?, 1, || Ok(()))?;
    let remainder = recovery.final_state().diverged_since(fork);
    for effect in recovery.take_effects() {
        if let Effect::Append(address, record) = effect {
            segments.append(address, &record);
        }
    }
    segments.sync()?;
    Ok((segments, remainder, recovery.is_damaged()))
}

/// Repeats an import request until the replica accepts it.
fn ask_until_accepted<T>(tell: &ReplicaSender, query: impl Fn(Reply<Option<T>>) -> ReplicaMessage) -> io::Result<T> {
    loop {
        let (reply, answer) = oneshot::channel();
        tell(query(reply));
        match answer.blocking_recv().map_err(|_| io::Error::other("the node stops or changes its cluster"))? {
            Some(answer) => return Ok(answer),
            None => thread::sleep(ASK_EVERY),
        }
    }
}
