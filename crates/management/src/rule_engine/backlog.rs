//! Counts the records and dead letters that a change would delete, and ends the buffers of removed actions (decisions/rules.md#removed-rules).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use integration::delivery::{Backlog, Contents};
use tokio::time::{Instant, sleep};

use super::records::Definition;
use super::risk::{AtRisk, Threat};
use super::tables::{KINDS, Retired};
use crate::access::records;
use crate::{Admin, Losses, Refusal, Result, Scope, query, query_table};

/// Time in which a working receiver takes the records that wait when a change begins.
const FLOW_WAIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(100);
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
const NAMES_IN_QUERY: usize = 200;
/// The pause between two looks at the buffers of removed actions doubles from the first value to the second.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(8)];
/// An upper bound of the memory that a record needs beside its data.
const RECORD_BYTES: u64 = 256;

query_table! {
    /// Each buffer with a flag that is true if it belongs to a removed action. `None` without a quorum.
    "BufferContents1" Count(names: Vec<String>) -> Option<Vec<(Contents, bool)>> = |admin| count_here(admin, &names).await;
}

impl AtRisk {
    /// Describes the harm. `waited` is the time since the first count.
    fn describe(&self, census: &Census, waited: Duration) -> Vec<String> {
        let (name, mut parts, (records, letters)) =
            (&self.buffer, census.parts(&self.buffer), census.totals(&self.buffer));
        let is_stuck = |it: &Contents| u128::from(it.own.oldest_ms.max(it.replicated.oldest_ms)) >= waited.as_millis();
        // A buffer drops records by whole files, and a little before its limit.
        let exceeds = |it: &Contents, limit| it.own.bytes + it.own.records * RECORD_BYTES > limit / 2;
        let (before, records, letters) = match self.threat {
            Threat::Deletion => ("", records, letters),
            Threat::DeletionOfLetters => ("", 0, letters),
            Threat::Age if parts.any(is_stuck) => ("up to ", records, 0),
            Threat::Size(limit) if parts.any(|it| exceeds(it, limit)) => ("up to ", records, 0),
            Threat::LetterSize(limit) if parts.any(|it| it.replicated.letter_bytes > limit) => ("up to ", 0, letters),
            Threat::NoReceiver if records > 0 => {
                return vec![format!("the buffer {name} stops sending, with waiting records: {records}")];
            }
            _ => return Vec::new(),
        };
        let losses = Losses::default().count(records, &format!("record(s) of the buffer {name}"));
        let losses = losses.count(letters, &format!("dead letter(s) of the buffer {name}"));
        losses.0.iter().map(|sentence| format!("{before}{sentence}")).collect()
    }
}

/// Buffers as the members have counted them.
#[derive(Default)]
pub struct Census {
    by_name: BTreeMap<String, Vec<(Contents, bool)>>,
    /// The members without an answer.
    silent: BTreeSet<String>,
}

impl Census {
    /// Fails without a quorum. The caller must not hold the lock of the tables.
    pub async fn take(admin: &Admin, names: &[String]) -> Result<Census> {
        let silent = admin.node.cluster_status().await.stopped_nodes.into_iter().collect();
        let mut census = Census { silent, ..Census::default() };
        for part in names.chunks(NAMES_IN_QUERY) {
            for (node, reply) in
                query::query_scope_outcomes(admin, Scope::Cluster, ANSWER_LIMIT, Count(part.to_vec())).await?
            {
                let Ok(Some(counts)) = reply else {
                    census.silent.insert(node);
                    continue;
                };
                part.iter().zip(counts).for_each(|(name, it)| census.by_name.entry(name.clone()).or_default().push(it));
            }
            let is_minority = !admin.node.has_raft_log() && census.parts(&part[0]).count() < census.silent.len();
            if is_minority || census.silent.contains(admin.node.name()) {
                return Err(crate::losses::no_quorum());
            }
        }
        Ok(census)
    }

    fn parts(&self, name: &str) -> impl Iterator<Item = &Contents> {
        self.by_name.get(name).into_iter().flatten().map(|(contents, _)| contents)
    }

    /// Returns the numbers of records and of dead letters.
    pub fn totals(&self, name: &str) -> (u64, u64) {
        let total = |of: fn(&Backlog) -> u64| {
            let replicated = self.parts(name).map(|it| of(&it.replicated)).max().unwrap_or(0);
            replicated + self.parts(name).map(|it| of(&it.own)).sum::<u64>()
        };
        (total(|it| it.records), total(|it| it.dead_letters))
    }
}

async fn count_here(admin: &Admin, names: &[String]) -> Option<Vec<(Contents, bool)>> {
    // The order matters: the shards stop writing to a removed action, their last records are committed, and the count follows.
    let tables = admin.rules.lock().await.ok()?.clone();
    admin.node.read_through_quorum().await.then_some(())?;
    let mut counts = Vec::new();
    for name in names {
        counts.push((admin.integration.delivery.contents(name).await?, tables.find_retired(name).is_some()));
    }
    Some(counts)
}

/// Names the records and dead letters that are at risk, after working receivers had the time to take theirs.
///
/// # Errors
/// A buffer is at risk, and there is no quorum.
pub async fn losses(admin: &Admin, at_risk: &[AtRisk]) -> Result<Losses> {
    let names = Vec::from_iter(BTreeSet::from_iter(at_risk.iter().map(|it| it.buffer.clone())));
    let (began, mut waited) = (Instant::now(), Duration::ZERO);
    loop {
        let census = Census::take(admin, &names).await?;
        let mut sentences = Vec::from_iter(at_risk.iter().flat_map(|it| it.describe(&census, waited)));
        let may_pass = |it: &AtRisk| it.threat != Threat::DeletionOfLetters && census.totals(&it.buffer).0 > 0;
        if !sentences.is_empty() && at_risk.iter().any(may_pass) && waited < FLOW_WAIT {
            sleep(POLL).await;
            waited = began.elapsed();
            continue;
        }
        let reaches_absent = |it: &&AtRisk| {
            matches!(it.threat, Threat::Deletion | Threat::Age | Threat::Size(_))
                && !(it.is_replicated && admin.node.has_raft_log())
        };
        for AtRisk { buffer, .. } in at_risk.iter().filter(reaches_absent) {
            let unknown = |node| format!("{node} does not answer, and may have records of the buffer {buffer}");
            sentences.extend(census.silent.iter().map(unknown));
        }
        sentences.dedup();
        return Ok(Losses(sentences));
    }
}

/// Deletes those of these buffers that belong to removed actions, with all that they hold. Each node follows when it gets the change.
pub async fn delete_retired(admin: &Admin, names: &[String]) -> Result<()> {
    let tables = admin.rules.lock().await?;
    let ended = Vec::from_iter(names.iter().filter_map(|name| tables.find_retired(name)));
    if ended.is_empty() {
        return Ok(());
    }
    let buffers = BTreeSet::from_iter(ended.iter().flat_map(|retired| tables.buffers_of(retired)));
    let deleted = admin.integration.delivery.delete_replicated(move |name| buffers.contains(name)).await;
    if let records @ 1.. = deleted.map_err(Refusal::no_quorum)? {
        tracing::warn!(buffer = ended[0].id, records, "A buffer is deleted with its records");
    }
    records::write(&admin.node, ended.iter().map(|it| (Retired::KIND.key(&it.id), None)).collect()).await
}

/// Ends those of these removed actions whose buffers are empty on all members.
pub(super) async fn end_if_empty(admin: &Admin, names: Vec<String>) -> Result<()> {
    // An absent member may have records on its disk.
    if names.is_empty() || !admin.node.cluster_status().await.stopped_nodes.is_empty() {
        return Ok(());
    }
    let tables = admin.rules.lock().await?.clone();
    let buffers = |name: &str| tables.find_retired(name).map(|it| tables.buffers_of(it)).unwrap_or_default();
    let census =
        Census::take(admin, &Vec::from_iter(BTreeSet::from_iter(names.iter().flat_map(|it| buffers(it))))).await?;
    let has_ended = |name: &String| {
        let is_retired_everywhere =
            census.by_name.get(name).is_some_and(|all| all.iter().all(|(_, is_retired)| *is_retired));
        census.silent.is_empty() && is_retired_everywhere && buffers(name).iter().all(|it| census.totals(it) == (0, 0))
    };
    delete_retired(admin, &Vec::from_iter(names.into_iter().filter(has_ended))).await
}

/// Ends each removed action once its buffer is empty. One node does that for the cluster. Runs until the future is dropped.
pub async fn end_empty_buffers(admin: Arc<Admin>) {
    let (has_changed, mut pause) = (admin.node.watch_records(&KINDS), PAUSES[0]);
    while let Ok(tables) = admin.rules.lock().await.map(|tables| tables.clone()) {
        let names = Vec::from_iter(tables.retired().map(|it| it.id.clone()));
        if names.is_empty() {
            pause = PAUSES[0];
            has_changed.notified().await;
            continue;
        }
        sleep(pause).await;
        pause = PAUSES[1].min(2 * pause);
        if admin.node.cluster_status().await.running_nodes.iter().min().is_some_and(|first| first == admin.node.name())
        {
            // Without a quorum the next round tries again.
            drop(end_if_empty(&admin, names).await);
        }
    }
}
