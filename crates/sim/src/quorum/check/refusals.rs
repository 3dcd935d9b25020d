//! No client is disconnected or refused without a cause that the manual names: its node stops or lacks a quorum, another connection has
//! its client id, other programs fill a disk or a memory, or its own message is for a full queue or buffer. While
//! queues fill a memory, a large one counts as full if it has `refuse`: a shortage falls on the largest queues.
//!
//! A node lacks a quorum only if the network, the node itself or two nodes are in trouble. One of two nodes is a quorum if it may go on
//! alone, which ends with the division. Slow disks, broadcasts and the backlogs of others are no cause.

use crate::quorum::plan::Plan;
use crate::quorum::troubles::Troubles;
use crate::violation::{Verdict, require};

const NAME: &str = "refusals";
/// The other one of two nodes is away.
const BY_SURVIVOR: &str = "refusals-by-survivor";
const FOR_SLOW_DISKS: &str = "refusals-for-slow-disks";
/// The node applies a message to many sessions.
const FOR_BROADCAST: &str = "refusals-for-broadcast";
/// The queues of other clients fill the memory.
const FOR_BACKLOG: &str = "refusals-for-backlog";

/// A refused request, or a connection that a node has ended.
#[derive(Debug)]
pub struct Refusal<'a> {
    pub client: &'a str,
    pub host: usize,
    /// The client is the cause: it publishes to a queue that refuses or to a crowd, or an earlier CONNECT of it may still arrive.
    pub is_own_fault: bool,
    /// The refused message is for one of the largest queues of the cluster, which has `refuse`.
    pub is_for_large_queue: bool,
    pub what: String,
}

pub fn has_cause(refusal: &Refusal<'_>, plan: &Plan, troubles: &Troubles, now: u64) -> Verdict {
    let impaired = troubles.hosts.iter().filter(|seen| seen.is_recent(now)).count();
    // A short `session_quorum_wait` does not outlast an election, a slow sync or the division.
    let is_delayed = impaired > 0 || troubles.slow_disk.is_recent(now) || troubles.division.is_recent(now);
    let is_impatient = !plan.has_shipped_times && is_delayed;
    let may_go_alone = plan.is_pair && !troubles.division.since(0);
    let lacks_quorum = troubles.network.is_recent(now)
        || troubles.hosts[refusal.host].is_recent(now)
        || impaired >= 2
        || (impaired == 1 && plan.hosts == 2 && !may_go_alone)
        || is_impatient;
    let is_full = troubles.shortage.is_recent(now)
        || troubles.full_buffer.is_recent(now)
        || (refusal.is_for_large_queue && troubles.backlog.is_recent(now));
    let circumstances = [
        (impaired == 1 && plan.is_pair, BY_SURVIVOR),
        (troubles.backlog.is_recent(now), FOR_BACKLOG),
        (troubles.slow_disk.is_recent(now), FOR_SLOW_DISKS),
        (troubles.broadcast.is_recent(now), FOR_BROADCAST),
    ];
    let name = circumstances.into_iter().find(|(applies, _)| *applies).map_or(NAME, |(_, name)| name);
    let is_named = refusal.is_own_fault || lacks_quorum || is_full || troubles.memory_mode.is_recent(now);
    require(is_named, name, || format!("{} on n{}: {} without a cause", refusal.client, refusal.host, refusal.what))
}
