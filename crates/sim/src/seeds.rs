//! The ranges of seeds. Each range selects another kind of run. Seeds from 0 on have their sessions in memory.

/// Default length of the chaos phase, in milliseconds of simulated time.
pub const CHAOS: u64 = 25_000;

/// First seed of the runs in which clients also use exclusive subscriptions.
pub const EXCLUSIVE: u64 = 1 << 32;
/// First seed of those runs with exclusive subscriptions that have evacuations.
pub const EVACUATIONS: u64 = EXCLUSIVE + (1 << 28);
/// First seed of the runs in which sessions are on the disk of their node.
pub const STORED: u64 = 1 << 33;
/// First seed of the runs in which a host with sessions in memory dies for good.
pub const OPERATIONS: u64 = 3 << 32;
/// First seed of the runs of `quorum`.
pub const QUORUM: u64 = 1 << 34;
/// First seed of those runs of `quorum` whose only fault is the damage of stored messages.
pub const QUORUM_DAMAGE: u64 = QUORUM + (1 << 19);
/// First seed of those runs of `quorum` in which a client's messages arrive together, so that they make bursts.
pub const QUORUM_BURSTS: u64 = QUORUM + (1 << 20);
/// First seed of those runs of `quorum` that begin with operator stories.
pub const QUORUM_STORIES: u64 = QUORUM + (1 << 24);
/// First seed of those runs of `quorum` that have only routine, and no fault.
pub const QUORUM_ROUTINE: u64 = QUORUM + (1 << 26);
/// First seed of those runs of `quorum` in which two nodes may go on alone.
pub const QUORUM_PAIRS: u64 = QUORUM + (1 << 28);
/// First seed of those runs of `quorum` with broadcasts to many absent sessions, and a limit of the memory.
pub const QUORUM_CROWDS: u64 = QUORUM + (1 << 29);
/// First seed of those runs of `quorum` that take turns with one node, two that may go on alone, and three. They have no crowd.
pub const QUORUM_SMALL: u64 = QUORUM + (1 << 30);
/// Added to any seed of `quorum`, it gives a run of that kind with a sink and `at_least_once`.
pub const WITH_SINK: u64 = 1 << 32;
/// Added to any seed of `quorum`, it gives a run of that kind with one session group on up to nine hosts in racks.
pub const WITH_RACKS: u64 = 1 << 31;
/// Instead of [`WITH_RACKS`]: the same hosts with twelve groups from the start.
pub const DIVIDED: u64 = 1 << 33;
/// Instead of [`WITH_RACKS`]: the operator divides the one group in the middle of the faults.
pub const DIVIDING: u64 = DIVIDED + WITH_RACKS;
/// First seed of the runs of [`delivery`].
pub const DELIVERY: u64 = 1 << 35;
