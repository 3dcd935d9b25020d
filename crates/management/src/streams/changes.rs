//! Creates, changes and deletes streams and queues. A record says what is wanted, and the Raft log follows it.

use std::sync::Arc;

use broker::streams::declaration::{Declaration, Kind, Record, Terms};
use broker::streams::keeper::reconcile;
use broker::streams::log::Log;
use futures_util::future::join_all;
use mqtt::tenant;
use node::Node;
use platform::Clock;
use platform::format::size;

use super::log::{NodeLog, Overview, declarations, record_of, record_write};
use crate::access::records;
use crate::refusal::Mistake;
use crate::{Refusal, Result};

/// Maximum number of streams and queues, in the cluster and of one tenant.
const COUNT_MAX: usize = 1_000;
const OF_TENANT_MAX: usize = 100;

/// The limit in bytes, with the present size of `auto`.
pub fn bytes_max(node: &Node, declaration: &Declaration) -> u64 {
    let limit = match declaration.terms {
        Terms::Queue(terms) => terms.max_bytes,
        Terms::Stream(terms) => terms.max_bytes,
    };
    if limit == config::AUTO_BYTES { node.queue_room() } else { limit }
}

/// Checks a new or changed declaration against all that will exist, which may include an earlier one of its name.
pub fn check(node: &Node, new: &Declaration, all: &[Declaration]) -> std::result::Result<(), Mistake> {
    let (id, owner) = (new.id(), tenant::of(&new.name));
    if all.iter().any(|old| old.id() == id && old.filter != new.filter) {
        return Err((
            "filter",
            format!("the filter of a {} cannot change; give the new one another name", new.kind().word()),
        ));
    }
    let others = || all.iter().filter(|it| it.id() != id);
    let of_owner = || others().filter(|it| owner.is_some() && tenant::of(&it.name) == owner);
    if others().count() >= COUNT_MAX || of_owner().count() >= OF_TENANT_MAX {
        return Err((
            "",
            format!("a cluster has at most {COUNT_MAX} streams and queues, and a tenant {OF_TENANT_MAX}"),
        ));
    }
    // At its limit a tenant cannot publish, and a stream that is not full itself would make no room.
    let streams = of_owner().chain([new]).filter(|it| it.kind() == Kind::Stream && new.kind() == Kind::Stream);
    match owner.and_then(|name| crate::tenants::find(node, name)?.limits.max_stored_bytes) {
        Some(limit) if streams.map(|it| bytes_max(node, it)).sum::<u64>() > limit / 2 => Err((
            "max_bytes",
            format!("the streams of this tenant may have {} together: half its max_stored_bytes", size(limit / 2)),
        )),
        _ => Ok(()),
    }
}

/// Returns a warning if all streams and queues together may need more than half of this node's disk.
pub fn disk_warning(node: &Node, all: &[Declaration]) -> Option<String> {
    let (_, disk) = platform::host::disk_space(&node.settings().node.data_dir)?;
    let wanted: u64 = all.iter().map(|it| bytes_max(node, it)).sum();
    (wanted > disk / 2).then(|| {
        format!(
            "all streams and queues may grow to {}, more than half of this node's disk of {}",
            size(wanted),
            size(disk)
        )
    })
}

/// The record that creates or changes a declaration.
pub fn record_for(node: &Node, new: &Declaration) -> Record {
    let (Record { declaration: old, deleted_at, keeps_data }, now) =
        (record_of(node, new.kind(), &new.name), Clock::epoch().0);
    let created_at = old.as_ref().map_or(now.max(deleted_at + 1), |old| old.created_at);
    let changed_at = old.map_or(created_at, |old| now.max(old.changed_at + 1));
    Record { declaration: Some(Declaration { created_at, changed_at, ..new.clone() }), deleted_at, keeps_data }
}

/// Returns once all running nodes store its messages.
pub async fn put(node: &Arc<Node>, new: &Declaration) -> Result<()> {
    let overview = Overview::take(&NodeLog(node.clone())).await;
    overview.obstacle(node).map_or(Ok(()), |why| Err(Refusal::no_quorum(why.to_owned())))?;
    write(node, &new.id(), &record_for(node, new), &overview).await
}

pub async fn delete(node: &Arc<Node>, old: &Declaration) -> Result<()> {
    let (id, overview) = (old.id(), Overview::take(&NodeLog(node.clone())).await);
    let created = overview.by_id.get(&id).into_iter().flatten().map(|(_, it)| it.declaration.created_at);
    let deleted_at = created.fold(Clock::epoch().0.max(old.created_at), u64::max);
    write(node, &id, &Record { declaration: None, deleted_at, keeps_data: false }, &overview).await
}

/// Deletes those of some tenants, without waiting for the Raft log.
pub async fn delete_of_tenants(node: &Arc<Node>, is_deleted: impl Fn(&str) -> bool) -> Result<()> {
    let own = declarations(node).into_iter().filter(|it| tenant::of(&it.name).is_some_and(&is_deleted));
    let gone = |it: &Declaration| Record {
        declaration: None,
        deleted_at: Clock::epoch().0.max(it.created_at),
        keeps_data: false,
    };
    records::write_many(node, own.map(|it| record_write(&it.id(), Some(&gone(&it)))).collect()).await
}

async fn write(node: &Arc<Node>, id: &str, record: &Record, overview: &Overview) -> Result<()> {
    records::write_many(node, vec![record_write(id, Some(record))]).await?;
    let (log, parts) = (&NodeLog(node.clone()), overview.by_id.get(id).map_or(&[][..], Vec::as_slice));
    let present = |group| parts.iter().find(|(own, _)| *own == group).map(|(_, status)| status);
    let groups = Vec::from_iter(log.groups().iter());
    let done = join_all(groups.into_iter().map(|group| reconcile(log, group, id, record, present(group)))).await;
    if done.contains(&None) {
        return Err(Refusal::no_quorum(
            "the change is stored, and takes effect when the Raft log has a quorum again".into(),
        ));
    }
    Ok(())
}
