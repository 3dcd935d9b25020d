//! All time constants of the replica. The name of each gives its unit.

// Times of the replicated state machine. All replicas must use the same values, so a change needs a new version of it.

/// Minimum time between the loss of a session's node and its will or its expiry. Subscribers of that node need it to reconnect.
pub const NODE_LOSS_SETTLE_MS: u64 = 2_000;
/// Delay of the wills of a lost node's clean sessions. Meanwhile its clients can reconnect, or the node can return.
pub const WILL_GRACE_MS: u64 = 7_000;
/// The minimum of that delay in a two-node cluster. It is short, as the survivor has already waited.
pub const WILL_GRACE_ALONE_MS: u64 = NODE_LOSS_SETTLE_MS;
/// Time for a client to reconnect after a merge of Raft histories has ended its connection.
pub const RETURN_SECS: u32 = 10;
/// Time by which a connection may have outlived the last sign of its node, if that node was only cut off.
pub(crate) const UNHEARD_MS: u64 = 1_000;
/// Time within which the will of an ordinary takeover is committed. The next connection waits for such a will.
pub const OVERTAKEN_MS: u64 = 1_000;
/// Time for which a group remembers a reconnect that a cut-off node has missed.
pub const RECONNECT_MARK_MS: u64 = 3_600_000;
/// Time that a shard may take to propose the end of a connection.
pub const SHARD_LAG_MS: u64 = 50;
/// Time after its CONNECT for which the shards may still count a member of a shared group as absent.
pub const NEW_MEMBER_MS: u64 = 10_000;
/// Period in which the delivery rate of a connection is counted. A connection prefetches the messages of up to two periods.
pub const RATE_PERIOD_MS: u64 = 100;
/// Positions in relay queues follow the wall clock at this rate. Otherwise a source that starts from a volume snapshot would
/// use positions again, which its target skips. It is a prime, as positions also choose members of shared groups.
pub const POSITIONS_PER_MS: u64 = 1_009;

const _: () = {
    assert!(WILL_GRACE_ALONE_MS <= WILL_GRACE_MS, "a node that runs alone publishes wills no later");
};

// Waits for a quorum and for other nodes.

/// Default timeout of a request while there is no quorum. It is short, as another node may be able to serve the client.
pub const SHORT_WAIT_MS: u64 = 5_000;
/// Default timeout of a request during a disk stall, an election or a snapshot. A refusal would not help the client then.
pub const LONG_WAIT_MS: u64 = 30_000;
/// Time for which a quorum must be unreachable before the short timeout applies. The status of a node may just be late.
pub const DOUBT_MS: u64 = 3_000;
/// Time within which every healthy node has applied a request.
pub const LAG_MS: u64 = 3_000;
/// Silence of a publisher after which its recent topics are forgotten. No node lacks those messages by then.
pub const RECENT_PUBLISH_MS: u64 = 10 * LAG_MS;
/// Time that a SUBACK waits for a running node that does not confirm the route.
pub const ROUTES_MS: u64 = LAG_MS;
/// Time that a starting node waits for a Raft leader before it serves clients from its local state.
pub const START_MS: u64 = 3_000;
/// Time that a node may lack another node's subscriptions before it sends all QoS 1 and 2 messages to the Raft log.
pub const BEHIND_MS: u64 = 500;
/// Time after which a node that cannot follow the leader disconnects its clients, so that they use other nodes. A wait for its
/// disk or for a snapshot does not count, up to [`LONG_WAIT_MS`].
pub const LEFT_OUT_MS: u64 = 3_000;
/// Time for which a voter still counts as lagging after it has caught up, so that back-pressure does not flap.
pub const AFTERMATH_MS: u64 = 5_000;
/// Pause before items that are still in a relay queue are offered again, as an offer may be lost.
pub const RELAY_RETRY_MS: u64 = 500;

const _: () = {
    assert!(
        DOUBT_MS < SHORT_WAIT_MS && SHORT_WAIT_MS < LONG_WAIT_MS,
        "a lost quorum is known before the short timeout"
    );
    assert!(
        BEHIND_MS < ROUTES_MS,
        "a lagging node sends all messages to the Raft log before a SUBACK stops waiting for it"
    );
};

// Guests and their upstreams.

/// Interval of the periodic work of guests and upstreams. It equals the interval of the statuses in `consensus`.
pub const FEED_STEP_MS: u64 = 200;
/// Interval between two frames of each side while nothing happens.
pub const HEARTBEAT_MS: u64 = 2 * FEED_STEP_MS;
/// Time that a guest waits for the first frame. It doubles with each attempt, up to eight times this value.
pub const FIRST_FRAME_MS: u64 = HEARTBEAT_MS;
/// Minimum pause between two subscriptions, so that refusals cause no busy loop.
pub const RESUBSCRIBE_MS: u64 = 50;
/// Silence after which a guest leaves its upstream.
pub const UPSTREAM_SILENCE_MS: u64 = 1_500;
/// Time after which a guest leaves an unhealthy upstream. A single bad status does not suffice.
pub const UPSTREAM_UNFIT_MS: u64 = 2 * FEED_STEP_MS;
/// Time after which a guest leaves an upstream that lags behind another replica.
pub const UPSTREAM_LAG_MS: u64 = 2_000;
/// Time that a guest waits without an upstream for its own replica to catch up.
pub const SWITCH_MS: u64 = 1_000;
/// Silence after which a guest loses its subscription, which frees the memory of its feed.
pub const GUEST_SILENCE_MS: u64 = 5_000;
/// Time without an upstream after which a guest is no longer ready.
pub const UNSERVED_MS: u64 = 1_500;
/// Time without an upstream after which a guest counts as unable to follow the leader.
pub const ABANDONED_MS: u64 = 10_000;
/// Time for which a replica keeps wills and read tasks for guests that change their upstream.
pub const RECENT_MS: u64 = ABANDONED_MS;
/// Minimum time for which shards can still read a message from the journal after it has left its queue.
pub const LOAN_MS: u64 = 30_000;
/// Time after which a CONNECT asks the Raft log instead of the upstream.
pub const PROBE_MS: u64 = 600;
/// Time that a guest waits for the answer to a query about delayed messages or buffers. Its caller then tries again.
pub const QUERY_MS: u64 = 2_000;
/// Time after which a guest forgets a look-up of a session's owner.
pub const OWNER_MS: u64 = 20_000;
/// Pause before an import asks an upstream again for the checksums of its queues, as frames may be lost.
pub const SURVEY_RETRY_MS: u64 = 500;
/// Time after which those checksums are dropped if the importer does not ask for them.
pub const SURVEY_IDLE_MS: u64 = 5_000;

const _: () = {
    assert!(
        2 * HEARTBEAT_MS < UPSTREAM_SILENCE_MS && UPSTREAM_SILENCE_MS < GUEST_SILENCE_MS,
        "a late heartbeat ends no subscription"
    );
    assert!(
        SWITCH_MS < UNSERVED_MS && UNSERVED_MS < ABANDONED_MS,
        "a guest stays ready while it changes to its own replica"
    );
    assert!(UPSTREAM_LAG_MS < LAG_MS, "a guest leaves a lagging upstream before the others stop waiting");
    assert!(RECENT_MS <= LOAN_MS, "the message of a repeated task is still readable");
};

// The division, and the first replicas of a new node.

/// Time that the leader waits for a running node to send `Closed` and to get all entries. Otherwise the clients of that node
/// have to reconnect.
pub const CLOSE_MS: u64 = LAG_MS;
/// Time after which the routes of the undivided group are removed although a subgroup has none yet. That subgroup then gets all
/// QoS 1 and 2 messages.
pub const OLD_ROUTES_MS: u64 = 10_000;
/// Time by which a node may open the subgroups later than another node. It then sends them all QoS 1 and 2 messages, as it lacks
/// their new subscriptions.
pub const LATE_OPENING_MS: u64 = BEHIND_MS;
/// Minimum pause between two frames that tell a node of the division, as each of its frames asks for one.
pub const TELL_MS: u64 = 100;
/// Time without progress after which a new node is ready although it lacks its replicas.
pub const FIRST_COPIES_MS: u64 = 10_000;
/// Time within which the placement chooses this node for a missing copy, if it does so at all. That takes a few statuses.
pub const CHOICE_MS: u64 = 3 * FEED_STEP_MS;

// The buffers of sinks.

/// Delay of the answer to a poll without records if the status has changed. Changes in this time share one answer.
pub const NEWS_MS: u64 = 50;
/// The same if nothing has changed. The next poll shows that the consumer is alive.
pub const POLL_MS: u64 = 1_000;
/// Interval between two renewals of a lease. Each costs an entry in the Raft log.
pub const RENEW_MS: u64 = 500;
/// Time after which a lease ends without a renewal. It outlasts an election.
pub const LEASE_MS: u64 = 6 * RENEW_MS;
/// The same if its owner is known to be down.
pub const LEASE_OF_DOWN_MS: u64 = LEASE_MS / 2;
/// Time for which only the preferred node may take a free lease. Otherwise the leader would get all leases.
pub const PREFERENCE_MS: u64 = 200;

const _: () = {
    assert!(NEWS_MS < POLL_MS && POLL_MS < LEASE_MS, "a consumer polls again before its lease ends");
};

// Copies of wills and delayed messages.

/// Interval between two proposals that cancel wills, so that many reconnects share one.
pub const CANCEL_MS: u64 = 100;
/// Milliseconds by which a delayed message of a lost node must be overdue before the Raft leader takes it over.
pub const INHERIT_MS: u64 = 1_000;
/// The same for any other node, because the leader may have delayed publishing disabled.
pub const INHERIT_ANYWHERE_MS: u64 = 3_000;
/// Time after which another node takes over all delayed messages of a former member. If two clusters are merging, all their
/// nodes have joined by then.
pub const GONE_MS: u64 = 30_000;

const _: () = {
    assert!(CANCEL_MS < WILL_GRACE_ALONE_MS, "a reconnect cancels a will before it is due");
    assert!(INHERIT_MS < INHERIT_ANYWHERE_MS, "the leader takes over first");
};

// Full queues (decisions/memory.md#why-a-full-queue-holds-its-publishers).

/// Time after which a queue stops holding its publishers back, if its consumer has acknowledged nothing meanwhile.
pub const GIVE_WAY_MS: u64 = 3_600_000;
/// Time for which a consumer counts as acknowledging after its last acknowledgement, and a filter as held after its last hold.
pub const ACTIVE_MS: u64 = 5_000;

// Background work. The pauses limit its share of the CPU and the disk.

/// Pause between two steps of a sweep through all queues.
pub const SWEEP_STEP_MS: u64 = 200;
/// Pause between two sweeps that remove expired messages.
pub const EXPIRY_MS: u64 = 5_000;
/// Time before the first scrub of all stored messages, which must not slow down the start.
pub const SCRUB_FIRST_MS: u64 = 60_000;
/// Time between two scrubs.
pub const SCRUB_PAUSE_MS: u64 = 6 * 3_600_000;
/// Pause between two rounds through the queues during a shortage.
pub const TRIM_PAUSE_MS: u64 = 50;
/// Number of queues that add one millisecond to that pause.
pub const QUEUES_PER_MS: u64 = 500;
/// Time after which the growth of a tenant counts half, when the cause of a shortage is sought.
pub const GROWTH_HALF_LIFE_MS: u64 = 1_000;
/// Time until shortened queues show in the use of disk and memory. Meanwhile they are cut again only if they have grown back.
pub const EFFECT_MS: u64 = 5_000;
/// Number of filters that add one millisecond to the pause between two lists of admission weights.
pub const WEIGHTS_PER_MS: u64 = 100;
/// The expiry in seconds of a session whose client a stricter default may have refused (decisions/access.md#a-stricter-default-destroys-nothing). The
/// odd second tells it from the expiry of a zone.
pub const HELD_SECS: u32 = 30 * 86_400 + 1;
