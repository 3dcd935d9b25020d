//! Imports the sessions of journals whose Raft log was replaced by another cluster's log. The procedure proposes the contents of
//! a journal, and removes it when all are applied. A crash restarts the import (decisions/replication.md#a-replaced-history-is-imported).

use std::io;
use std::ops::Range;
use std::time::Duration;

use broker::replica::{DivergedState, Import};
use consensus::{Blob, Bytes};

use super::{AskReplica, ImportCounts, ReplicaMessage};
use crate::Reply;

/// Polling interval while the Raft log accepts no import. `RETRY_AFTER` is the delay after an error.
const ASK_EVERY: Duration = Duration::from_millis(50);
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The journals that were set aside for their import.
pub trait ImportDriver: AskReplica {
    type Journal;

    async fn has_journals(&self) -> bool;

    /// Reads the state that the oldest journal besides `open` has got since its fork. The flag is true if records are missing.
    async fn open_next(&self, open: &[Self::Journal]) -> io::Result<(Self::Journal, DivergedState, bool)>;

    fn read_blobs(&self, journal: &Self::Journal, ranges: Vec<Range<u64>>) -> io::Result<Vec<Bytes>>;

    /// Keeps a copy for the operator.
    fn back_up_journal(&self, journal: &Self::Journal) -> io::Result<()>;

    /// Journals are removed in the order of their opening.
    async fn remove_journal(&self, journal: Self::Journal) -> io::Result<()>;
}

/// Imports all waiting journals. The driver runs it at a start, and again when a journal was set aside.
pub async fn import_journals(driver: &impl ImportDriver) {
    while driver.has_journals().await {
        if let Err(error) = import_oldest(driver).await {
            tracing::warn!(%error, "the import of earlier sessions of this node is interrupted, trying again");
            driver.sleep(RETRY_AFTER).await;
        } else if !driver.has_journals().await {
            driver.tell_replica(ReplicaMessage::ImportProgress(None));
        }
    }
}

/// Imports the oldest journal. The journals of subgroups go together, because messages may be in transit between them.
async fn import_oldest(driver: &impl ImportDriver) -> io::Result<()> {
    report_progress(driver, &Import::default());
    let opened = driver.open_next(&[]).await;
    driver.tell_replica(ReplicaMessage::ImportRead);
    let (journal, state, has_gaps) = opened?;
    // After this proposal a wipe has set all its journals aside, and all nodes have the routes of their sessions.
    ask_until_accepted(driver, |reply| ReplicaMessage::Import(Vec::new(), reply)).await?;
    let (mut journals, mut states, mut gaps) = (vec![journal], vec![state], vec![has_gaps]);
    // An unreadable journal reports its error when it is the oldest.
    while states[0].is_of_subgroup()
        && let Ok((journal, state, has_gaps)) = driver.open_next(&journals).await
    {
        driver.tell_replica(ReplicaMessage::ImportRead);
        journals.push(journal);
        states.push(state);
        gaps.push(has_gaps);
    }
    let relayed = Vec::from_iter(states.iter().map(|state| state.import_relayed(&states)));
    let (has_relayed, mut kept) = (relayed.iter().any(|import| import.total > 0), Vec::new());
    for ((journal, state), has_gaps) in journals.into_iter().zip(states).zip(gaps) {
        let scope = state.scope();
        let surviving =
            ask_until_accepted(driver, |reply| ReplicaMessage::BeginImport(Box::new(scope.clone()), reply)).await?;
        propose(driver, &journal, state.into_import(surviving), has_gaps).await?;
        if has_relayed { kept.push(journal) } else { driver.remove_journal(journal).await? }
    }
    for (journal, import) in kept.iter().zip(relayed).filter(|(_, import)| import.total > 0) {
        propose(driver, journal, import, false).await?;
    }
    for journal in kept {
        driver.remove_journal(journal).await?;
    }
    Ok(())
}

fn report_progress(driver: &impl ImportDriver, &Import { done, total, .. }: &Import) {
    driver.tell_replica(ReplicaMessage::ImportProgress(Some(ImportCounts { done, total })));
}

async fn propose<D: ImportDriver>(
    driver: &D,
    journal: &D::Journal,
    mut import: Import,
    has_gaps: bool,
) -> io::Result<()> {
    let (mut messages, mut damaged) = (0, 0);
    while let Some(draft) = import.next() {
        let read = driver.read_blobs(journal, draft.blobs.iter().map(Blob::range).collect())?;
        let contents: Vec<_> =
            draft.blobs.iter().zip(read).map(|(blob, bytes)| blob.matches(&bytes).then_some(bytes)).collect();
        messages += contents.len();
        damaged += contents.iter().filter(|bytes| bytes.is_none()).count();
        let proposal = (draft.finish)(contents);
        ask_until_accepted(driver, |reply| ReplicaMessage::Import(proposal.clone(), reply)).await?;
        report_progress(driver, &import);
    }
    if damaged > 0 || has_gaps {
        driver.back_up_journal(journal)?;
        tracing::error!(
            "earlier sessions of this node are damaged, and not all messages are imported; the files are in data/backup"
        );
        driver.tell_replica(ReplicaMessage::ImportDamaged(damaged));
    }
    tracing::info!(messages = messages - damaged, "the earlier sessions of this node are imported");
    Ok(())
}

/// Repeats an import request until the replica accepts it.
async fn ask_until_accepted<T>(
    driver: &impl AskReplica,
    query: impl Fn(Reply<Option<T>>) -> ReplicaMessage,
) -> io::Result<T> {
    loop {
        match driver.ask_replica(&query).await {
            Some(Some(answer)) => return Ok(answer),
            Some(None) => driver.sleep(ASK_EVERY).await,
            None => return Err(io::Error::other("the node stops or changes its cluster")),
        }
    }
}
