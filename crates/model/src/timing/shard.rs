//! All time constants of a shard and its sessions. The name of each gives its unit.

use super::replica;

// Messages in flight.

/// Time within which a message that has reached this node also reaches this shard. A session that moves waits this long for the
/// messages that took its old routes.
pub const SHARD_HOP_MS: u64 = 100;
/// Time for which a slower link may still bring a message that a session has received on its old node.
pub const PAST_MS: u64 = 10_000;
/// Time without a publication from a shard after which none of its messages can still be in flight.
pub const SILENT_SECS: u64 = 60;
/// Time for which the input of a connection has stood still before a PINGREQ overtakes it. It is half of the shortest keep-alive.
pub const PING_WAIT_MS: u64 = 500;
/// Time after a queue has become full in which MQTT 5.0 publishers wait instead of being refused. The replicas need some steps of
/// their sweeps to find the other consumers.
pub const HOLD_MS: u64 = 10 * replica::SWEEP_STEP_MS;
/// Interval between two checks whether held messages may go on.
pub const HOLD_CHECK_MS: u64 = 50;
/// Interval between two searches for members of a shared group whose messages wait.
pub const MEMBER_SEARCH_MS: u64 = 50;
/// The longest delay of a message, whose milliseconds fit into 32 bits. A greater number is a time since 1970, at most that far
/// in the future.
pub(crate) const DELAY_SECS_MAX: u64 = 4_294_967;

const _: () = {
    assert!(PAST_MS <= SILENT_SECS * 1_000, "a shard is remembered while its messages may arrive");
};

// Handoffs. The limits end the wait for a peer that is connected but does not answer.

/// Maximum time by which the claim of a client id is dated later than the arrival of its CONNECT. It also allows for unequal clocks.
pub const LOGIN_MS: u64 = 1_000;
/// Longest wait of a CONNECT that its date in the Raft log shows. A member of a shared group must still count as new there.
pub const CONNECT_AGE_MAX_MS: u64 = replica::NEW_MEMBER_MS / 2;
/// Time that a connection waits for its session, or for the owner of its client id.
pub const FETCH_LIMIT_MS: u64 = 15_000;
/// Maximum time that the old node keeps a session after it has sent it. The new node gives up first.
pub const LEAVING_LIMIT_MS: u64 = 2 * FETCH_LIMIT_MS;
/// Maximum time that the new node waits for the messages that reached the old node late.
pub const ARRIVING_LIMIT_MS: u64 = LEAVING_LIMIT_MS;
/// Time in which a running peer has to deliver the messages that took old routes. A handoff asks it again after that.
pub const DELIVERY_LIMIT_MS: u64 = 25_000;
/// Time after which the new node first tells the old one that it still waits for the other nodes.
pub const SLOW_HANDOFF_MS: u64 = 10_000;
/// Interval at which the new node tells the old one that it still waits.
pub const STORING_NOTICE_MS: u64 = 2_000;
/// Time that a session waits for a handoff request after another node has claimed its client id.
pub const SUPERSEDED_MS: u64 = 60_000;
/// Time after a network split within which two sessions of one client are merged. The older one ends otherwise.
pub const MERGED_MS: u64 = SUPERSEDED_MS;
/// Time that the old node keeps a session after the new node has released its client id. The message that the session has ended
/// there may still be in flight.
pub const RELEASED_MS: u64 = 1_000;
/// Time after which a push counts as failed, so that the next one can begin. The session may still move later.
pub const PUSH_LIMIT_MS: u64 = 10_000;
/// Minimum time before a restored session expires or its will is published. Clients need it to connect.
pub const RESTORE_SETTLE_MS: u64 = 2_000;

const _: () = {
    assert!(FETCH_LIMIT_MS + SLOW_HANDOFF_MS < LEAVING_LIMIT_MS, "the old node hears of a wait in time");
    assert!(FETCH_LIMIT_MS < SUPERSEDED_MS, "a session stays while a connection may wait for it");
    assert!(FETCH_LIMIT_MS < replica::OWNER_MS, "a guest keeps a look-up while its connection waits");
};

// Replicated sessions.

/// Time that a client has to acknowledge a message whose packet identifier the next one needs.
pub const USED_UP_IDS_MS: u64 = 5_000;
/// Time that requests to the Raft log may stay unsent, for batching, if no client waits for them.
pub const LAZY_MS: u64 = 20;
/// Interval at which the deadlines of all waits are checked, so that a wait needs no timer of its own.
pub const SWEEP_MS: u64 = 50;
/// Time for which a CONNECT may retry to take a session from a connection that it did not know of. After that the other
/// connection is probably newer, unless only a slow disk has caused the delay.
pub const ATTACH_RETRY_MS: u64 = 1_000;
/// Time by which a message that has waited for a connection may seem younger than it, by the clock of another node.
pub const CLOCK_SKEW_MS: u64 = 60_000;
/// Time for which a work queue must have had messages before idle members of other session groups take some.
pub const WORK_WAIT_MS: u64 = 1_000;
/// Time without an offer after which a work queue counts as empty.
pub const OFFER_GAP_MS: u64 = 500;
/// Pause between two searches through all slots for sessions that move back into memory.
pub const SWITCH_BACK_PAUSE_MS: u64 = 250;
/// Time limit of the flush before such a move. It needs an answer from every shard of the cluster.
pub const FLUSH_LIMIT_MS: u64 = 5_000;

const _: () = {
    assert!(
        2 * LAZY_MS < replica::SHARD_LAG_MS,
        "a shard proposes the end of a connection as early as the replicas assume"
    );
    assert!(
        replica::PROBE_MS + replica::FEED_STEP_MS < ATTACH_RETRY_MS,
        "a CONNECT may still ask the Raft log after a failed look-up"
    );
    assert!(2 * replica::SWEEP_STEP_MS < OFFER_GAP_MS && OFFER_GAP_MS < WORK_WAIT_MS, "one offer may be late");
    assert!(replica::LAG_MS < FLUSH_LIMIT_MS, "all healthy nodes see a flush in time");
};

// Wills.

/// Maximum time by which the end of a connection may be ahead of a clock. A will stores only the low bits of that time.
pub(crate) const END_AHEAD_MS: u64 = 86_400_000;
/// Age from which a will of the Raft log counts as late. Its client may have connected again since.
pub const LATE_WILL_MS: u64 = 1_000;
/// Time for which a network split or a stalled node may go unnoticed by this node.
pub const UNNOTICED_MS: u64 = 5_000;
/// Time for which a due will waits for a failed back end, which may be restarting.
pub const DUE_WILL_WAIT_MS: u64 = 60_000;
/// Shortest and longest pause between two queries about a due will.
pub const DUE_WILL_PAUSE_MS: (u64, u64) = (250, 2_000);
/// Interval between further queries about due wills. The hanging queries of one device must not hold up the others.
pub const DUE_INTERVAL_MS: u64 = 5;
/// Pause before a failed query about the will of a connected client is repeated. It doubles up to five times.
pub const WILL_RETRY_MS: u64 = 1_000;
/// Maximum time by which the check of a delayed will in the Raft log precedes its publication. A withdrawal has to be committed
/// first.
pub const WILL_CHECK_LEAD_MS: u64 = 1_000;

const _: () = {
    assert!(
        DUE_WILL_PAUSE_MS.0 <= DUE_WILL_PAUSE_MS.1 && DUE_WILL_PAUSE_MS.1 < DUE_WILL_WAIT_MS,
        "a failed query is repeated"
    );
};
