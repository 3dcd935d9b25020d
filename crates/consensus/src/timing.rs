//! All time constants of a Raft group. The name of each gives its unit.

use std::ops::Range;

// Ticks and elections.

/// Interval of the Raft timers, and so the precision of all other times.
pub(crate) const TICK_MS: u64 = 50;
/// Ticks between two heartbeats. Several may be lost before the leader counts as gone.
pub(crate) const HEARTBEAT_TICKS: usize = 3;
/// The same in a placed group, whose heartbeats travel with its statuses.
pub(crate) const PLACED_HEARTBEAT_TICKS: usize = (STATUS_MS / TICK_MS) as usize;
/// Ticks without a message after which a leader, or its quorum, counts as gone. Its status is stale by then too.
pub(crate) const SILENT_TICKS: u64 = FRESH_MS / TICK_MS;
/// Election timeout of the chosen successor during a hand-over. It allows for slow syncs. The new term doubles it.
pub(crate) const SUCCESSOR_MS: u64 = 1_000;
/// Election timeouts of the other voters during a hand-over.
pub(crate) const ELECTOR_MS: Range<u64> = 1_200..1_500;
/// Time for which the voters of a new subgroup leave the election to its founder, so that the votes do not split.
pub(crate) const FOUNDER_MS: u64 = 300;
/// Duration of a conflict with a leader's log that proves a divergence. A deposed leader steps down within two checks of its
/// quorum.
pub(crate) const CONTRADICTION_MS: u64 = 2 * SILENT_TICKS * TICK_MS;

const _: () = {
    assert!(STATUS_MS.is_multiple_of(TICK_MS), "statuses leave at a tick");
    assert!(
        HEARTBEAT_TICKS <= PLACED_HEARTBEAT_TICKS && 2 * PLACED_HEARTBEAT_TICKS < SILENT_TICKS as usize,
        "a lost heartbeat causes no election"
    );
    assert!(SUCCESSOR_MS < ELECTOR_MS.start, "the successor asks for votes first");
};

// Statuses, and nodes that are silent.

/// Interval between two statuses while nothing changes.
pub(crate) const STATUS_MS: u64 = 200;
/// The same between two guests, which need little from each other.
pub(crate) const SPARSE_MS: u64 = 4 * STATUS_MS;
/// Maximum age at which a status counts as recent. A few statuses may be lost.
pub(crate) const FRESH_MS: u64 = 5 * STATUS_MS;
/// The same between two guests.
pub(crate) const SPARSE_FRESH_MS: u64 = 2_000;
/// Silence after which a stopping node has probably exited, as a status is overdue.
pub(crate) const STOPPED_MS: u64 = STATUS_MS + 2 * TICK_MS;
/// Silence after which a node is lost if the cluster also counts it as down.
pub(crate) const DOWN_MS: u64 = FRESH_MS;
/// Silence after which any node is lost. That ends the connections of its clients, so a short stall must not cause it.
pub(crate) const SILENT_MS: u64 = 5_000;
/// Silence after which a learner takes the place of a voter. A quick restart changes no membership.
pub(crate) const REPLACE_MS: u64 = 10_000;
/// Wait before a stopping node loses its vote. Nodes that all stop at once stay voters, so any quorum can restart.
pub(crate) const STOPS_MS: u64 = 500;

const _: () = {
    assert!(2 * SPARSE_MS < SPARSE_FRESH_MS, "a status between guests may be lost");
    assert!(
        STOPPED_MS < DOWN_MS && DOWN_MS < SILENT_MS && SILENT_MS < REPLACE_MS,
        "a graver step needs a longer silence"
    );
    assert!(STATUS_MS < STOPS_MS, "the leader hears of all nodes that stop together");
};

// Going on without a quorum.

/// Time for which a survivor must have the longest log before it restarts the group. All statuses are newer than that.
pub(crate) const HEIR_MS: u64 = FRESH_MS + STATUS_MS;
/// Time for which no node must have a replica before a placed group begins anew. All statuses are newer than that.
pub(crate) const VACANT_MS: u64 = SPARSE_FRESH_MS + 2 * STATUS_MS;
/// Wait for the restart of a peer whose process seems to have ended. A firewall that rejects connections looks the same, so the
/// Raft histories are still merged as after any network split.
pub(crate) const ENDED_MS: u64 = 1_500;
/// A [`crate::Setup::alone_after`] above this limit is used as it is, and not adapted to the state of the other node.
pub(crate) const ADAPTED_MS_MAX: u64 = 10_000;
/// Time for which a replica waits for the last entry of an ended log, which may be in flight.
pub(crate) const LAST_ENTRY_MS: u64 = 1_000;

// Proposals.

/// The shipped value of [`crate::Setup::pace_ms`]. The proposals of this time share an entry and its sync.
pub const PACE_MS: u64 = 2;
/// Time without progress after which a node sends its proposals again, as frames may be lost.
pub const RESEND_MS: u64 = 500;

// Moves and snapshots.

/// Time without a change of the nodes, the leader or the target before a leader begins optional moves. All nodes have computed
/// the same target by then.
pub(crate) const SETTLE_MS: u64 = FRESH_MS;
/// Time for which a stop that would cost the quorum waits for a copy, before the voters become fewer. The stop itself has a
/// time limit.
pub(crate) const STOP_COPY_MS: u64 = 3_000;
/// Pause before an optional transfer of the leadership is tried again. A failed one holds up all proposals.
pub(crate) const HAND_OVER_MS: u64 = 10_000;
/// Time without progress after which a snapshot ends, if its other side is down, has given up, or cannot report a loss.
pub(crate) const SNAPSHOT_TIMEOUT_MS: u64 = 3_000;
/// Interval at which each side of a snapshot shows that it only waits for its disk.
pub(crate) const SNAPSHOT_KEEPALIVE_MS: u64 = SNAPSHOT_TIMEOUT_MS / 3;
/// Pause after a failed snapshot, in which other groups of the node may send. In a placed group, timeouts in a row double it.
pub(crate) const SNAPSHOT_PAUSE_MS: u64 = 250;
/// Time for which a node without space for a snapshot leaves its sender to the other receivers.
pub(crate) const DECLINE_MS: u64 = 5_000;
/// Longest time for which the placement passes over a node that has declined a snapshot.
pub(crate) const UNFIT_MS: u64 = 600_000;

const _: () = {
    assert!(STOPS_MS < STOP_COPY_MS, "a copy can begin before the voters become fewer");
};

// The disk.

/// Shorter syncs fit into the usual timeouts of an election.
pub(crate) const NOTABLE_SYNC_MS: u64 = 100;
/// A disk with shorter syncs never counts as slow, however fast the others are.
pub(crate) const SLOW_SYNC_MS: u64 = 250;
/// A disk counts as stuck when a sync takes this long. A sync may first wait as long for the previous one.
pub(crate) const STUCK_MS: u64 = 2_000;
/// Time without a sync after which a journal counts as quiet.
pub(crate) const QUIET_MS: u64 = 5_000;
/// Time after the last sync for which the measured durations stay valid. An idle disk may have recovered since.
pub(crate) const TIMES_FRESH_MS: u64 = 60_000;
/// Time without a new entry after which a checkpoint is written even if it frees little space.
pub(crate) const CHECKPOINT_IDLE_MS: u64 = 2_000;
/// Pause after a failed checkpoint, so that a full disk causes no busy loop.
pub(crate) const CHECKPOINT_RETRY_MS: u64 = 1_000;
/// Maximum wait for the unapplied entries to become few, because a checkpoint has to copy them.
pub(crate) const CHECKPOINT_WAIT_MS: u64 = 100;
/// Pause before a request for blobs is repeated to the nodes that have not answered.
pub(crate) const BLOB_RETRY_MS: u64 = 1_000;

const _: () = {
    assert!(NOTABLE_SYNC_MS < SLOW_SYNC_MS && SLOW_SYNC_MS < STUCK_MS, "a disk is slow before it is stuck");
};
