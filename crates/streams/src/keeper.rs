//! The work of each group's leader beside the Raft log: it makes the log match the declarations, and seals, indexes and trims streams.
//! Each request is checked against the state, so two keepers do no harm, and none needs a lease.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::codec::Raw;
use futures_util::future::join_all;
use model::{SessionGroup, SessionGroups};

use crate::block::{BLOCK_BYTES, BLOCK_MESSAGES, Block, BlockWriter};
use crate::clock::TOLERANCE;
use crate::declaration::{Declaration, Record, StreamTerms, Terms};
use crate::index::{INDEX_BLOCKS, IndexWriter};
use crate::log::{Audience, Change, Condition, Form, Item, ItemId, Log, Status, Wanted};
use crate::page::decode;

const PAUSE_MS: u64 = 1_000;
/// The pause after a round that has sealed or changed something.
const BUSY_PAUSE_MS: u64 = 50;
/// A head that is too small for a block is sealed after this fraction of the stream's maximum age, or after an hour.
const AGE_SHARE: u64 = 16;
const HEAD_AGE_MS_MAX: u64 = 3_600_000;
/// A writer stores its record after the Raft log has the declaration. The keeper leaves it this time for that.
const WRITER_MS: u64 = 5_000;
/// Number of blocks that one read may have.
const READ_BLOCKS: usize = 64;

/// The records of all names, by the id of their session.
pub type Records = Arc<BTreeMap<String, Record>>;

/// The node around a keeper.
pub trait Host {
    fn records(&self) -> Records;

    /// The Raft log has a declaration that the records lack, as after a join. The host writes [`Record::adopting`].
    fn adopt(&self, declaration: &Declaration);

    /// Takes the streams and queues of a group in each round. There are none unless this node leads it.
    fn report(&self, group: SessionGroup, all: &[Status]);
}

/// Never returns. A group without a quorum delays no other.
pub async fn keep(log: &impl Log, host: &impl Host) {
    let keep_group = async |group| {
        loop {
            let is_busy = round(log, host, group).await;
            log.sleep(if is_busy { BUSY_PAUSE_MS } else { PAUSE_MS }).await;
        }
    };
    join_all(SessionGroups::UNDIVIDED.union(SessionGroups::SUBGROUPS).iter().map(keep_group)).await;
}

async fn round(log: &impl Log, host: &impl Host, group: SessionGroup) -> bool {
    let survey = if log.groups().contains(group) { log.survey(group, Audience::Keeper).await } else { None };
    host.report(group, survey.as_ref().map_or(&[], |it| &it.all));
    let Some(survey) = survey else { return false };
    let records = host.records();
    let present = BTreeMap::from_iter(survey.all.iter().map(|it| (it.declaration.id(), it)));
    for (id, record) in records.iter() {
        reconcile(log, group, id, record, present.get(id).copied()).await;
    }
    let unrecorded =
        present.iter().filter(|(id, it)| lacks(records.get(*id).unwrap_or(&Record::default()), it, log.epoch().0));
    unrecorded.for_each(|(_, status)| host.adopt(&status.declaration));
    let mut is_busy = false;
    for status in &survey.all {
        if let Terms::Stream(terms) = status.declaration.terms {
            is_busy |= maintain(log, group, status, terms).await == Some(true);
        }
    }
    is_busy
}

/// True if a record has to follow the Raft log.
fn lacks(record: &Record, status: &Status, now: u64) -> bool {
    let Declaration { created_at, changed_at, .. } = status.declaration;
    if created_at <= record.deleted_at {
        return !record.deletes(status);
    }
    record.declaration.as_ref().is_none_or(|own| own.changed_at < changed_at) && now.abs_diff(changed_at) > WRITER_MS
}

/// Makes a group match the record of one name. Returns `None` if the group has not answered.
pub async fn reconcile(
    log: &impl Log,
    group: SessionGroup,
    id: &str,
    record: &Record,
    mut present: Option<&Status>,
) -> Option<()> {
    if present.take_if(|it| record.deletes(it)).is_some() {
        let condition = Condition { keeps_data: record.keeps_data, ..Condition::default() };
        log.change_if(group, Change::Delete(id, record.deleted_at), condition).await?;
    }
    let is_due = |it: &&Declaration| {
        it.belongs_in(group) && present.is_none_or(|old| old.declaration.changed_at < it.changed_at)
    };
    match record.declaration.as_ref().filter(is_due) {
        Some(declaration) => log.change(group, Change::Declare(declaration.clone())).await,
        None => Some(()),
    }
}

/// Returns true if it has sealed messages.
async fn maintain(log: &impl Log, group: SessionGroup, status: &Status, terms: StreamTerms) -> Option<bool> {
    let (id, now, age_max) = (status.declaration.id(), log.epoch().0, u64::from(terms.max_age_secs) * 1_000);
    let is_older = |position: Option<u64>, ms: u64| position.is_some_and(|at| (at / 1_000).saturating_add(ms) < now);
    if age_max > 0 && is_older(status.first_block, age_max) {
        log.change(group, Change::Trim(&id)).await?;
    }
    if status.extent.unindexed_blocks >= INDEX_BLOCKS as u64 {
        build_index(log, group, &id, status.extent.indexed_until).await?;
    }
    let head_age_max = if age_max == 0 { HEAD_AGE_MS_MAX } else { HEAD_AGE_MS_MAX.min(age_max / AGE_SHARE) };
    // A message that a wrong clock has dated would never be old enough.
    let takes_rest =
        is_older(status.first_in_head, head_age_max) || status.first_in_head > Some(now * 1_000 + TOLERANCE);
    let has_block = status.head.count >= BLOCK_MESSAGES as u64 || status.head.bytes >= BLOCK_BYTES as u64;
    let (mut from, mut has_sealed) = (status.extent.sealed_until, false);
    // Each stream gets its turn, however fast another one grows.
    for _ in (0..READ_BLOCKS).take_while(|_| takes_rest || has_block) {
        let Some((next, has_more)) = seal(log, group, &id, from, takes_rest).await else { break };
        (from, has_sealed) = (next, true);
        if !has_more {
            break;
        }
    }
    Some(has_sealed)
}

/// Seals the first messages of the head. Returns the position after them, and whether the head has many more.
async fn seal(log: &impl Log, group: SessionGroup, id: &str, from: u64, takes_rest: bool) -> Option<(u64, bool)> {
    let excerpt = log.read(group, id, Wanted::From(from, READ_BLOCKS * BLOCK_MESSAGES)).await??;
    let items = Some(&excerpt.items).filter(|all| all.iter().all(|item| item.form == Form::Message))?;
    let (mut writer, mut blocks, mut items) = (BlockWriter::default(), Vec::new(), items.iter().peekable());
    while let Some(Item { id, bytes, .. }) = items.next() {
        let message = bytes.as_ref().and_then(|bytes| decode(&bytes.0));
        message.inspect(|message| writer.push(id.position, message));
        let is_lost = |item: &&Item| item.bytes.as_ref().is_none_or(|bytes| decode(&bytes.0).is_none());
        if message.is_none() {
            // A block that cannot be opened tells its readers of the gap.
            blocks.extend((!items.peek().is_some_and(is_lost)).then(|| (*id, 0, vec![0])));
        } else if writer.is_full()
            || items.peek().map_or(takes_rest || (excerpt.has_more && blocks.is_empty()), is_lost)
        {
            blocks.push((*id, writer.count as u16, std::mem::take(&mut writer).finish()));
        }
    }
    let (first, last) = (excerpt.items.first()?.id, blocks.last()?.0);
    let blocks = blocks.iter().map(|(id, count, bytes)| (id.position, *count, Raw(bytes))).collect();
    log.change(group, Change::Seal { id, first, last, blocks }).await?;
    Some((last.position + 1, excerpt.has_more))
}

async fn build_index(log: &impl Log, group: SessionGroup, id: &str, from: u64) -> Option<()> {
    let (mut writer, mut last, mut history) = (IndexWriter::new(log.now().0 ^ log.epoch().0), None, None);
    'blocks: loop {
        let next = last.map_or(from, |last: ItemId| last.position + 1);
        let excerpt = log.read(group, id, Wanted::From(next, READ_BLOCKS * BLOCK_MESSAGES)).await??;
        (*history.get_or_insert(excerpt.horizon.history) == excerpt.horizon.history).then_some(())?;
        for item in &excerpt.items {
            if writer.is_full() || item.form == Form::Message {
                break 'blocks;
            }
            writer.push(item.id.position, item.bytes.as_ref().and_then(|bytes| Block::open(&bytes.0)).as_ref());
            last = Some(item.id);
        }
        if !excerpt.has_more {
            break;
        }
    }
    log.change(group, Change::Index { id, from, last: last?, index: Raw(&writer.finish()) }).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{Amount, Extent};

    fn status(created_at: u64, changed_at: u64, count: u64) -> Status {
        let terms = Terms::Stream(StreamTerms { max_age_secs: 0, max_bytes: 1, refuses: false });
        Status {
            declaration: Declaration { name: "m".into(), filter: "#".into(), terms, created_at, changed_at },
            extent: Extent::default(),
            head: Amount { count, bytes: count },
            first_in_head: None,
            first_block: None,
            is_full: false,
            waiting: Amount::default(),
            waiting_since: None,
            working: 0,
            workers: 0,
        }
    }

    #[test]
    fn a_deletion_without_consent_is_undone_if_it_meets_data() {
        let (deletion, full) =
            (|keeps_data| Record { declaration: None, deleted_at: 20, keeps_data }, status(10, 10, 3));
        assert!(deletion(false).deletes(&full) && !lacks(&deletion(false), &full, 30));
        assert!(deletion(true).deletes(&status(10, 10, 0)) && !lacks(&deletion(true), &status(10, 10, 0), 30));
        assert!(!deletion(true).deletes(&full) && lacks(&deletion(true), &full, 30));
        let restored = deletion(true).adopting(&full.declaration);
        assert!(!restored.deletes(&status(10, 10, 0)) && !lacks(&restored, &full, u64::MAX));
    }

    #[test]
    fn a_record_follows_a_later_declaration_that_its_writer_has_not_stored() {
        let (old, new) = (status(10, 10, 0), status(10, 20, 0));
        for record in [Record::default(), Record::default().adopting(&old.declaration)] {
            assert!(!lacks(&record, &new, 21) && lacks(&record, &new, 21 + WRITER_MS));
        }
        assert!(!lacks(&Record::default().adopting(&new.declaration), &old, u64::MAX));
    }
}
