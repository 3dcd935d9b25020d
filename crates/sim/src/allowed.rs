//! The only reasons for which a run goes on after a violation. An *allowed violation* quotes the rule or the limit of the manual that allows the
//! violation. A test finds each quote in its page.

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Quote {
    pub name: &'static str,
    /// A path below `docs/`.
    pub page: &'static str,
    /// Without the targets of links.
    pub sentence: &'static str,
}

impl std::fmt::Debug for Quote {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

/// Returns the first quote whose condition holds.
pub(crate) fn first_of<const N: usize>(cases: [(bool, Quote); N]) -> Option<Quote> {
    cases.into_iter().find(|(applies, _)| *applies).map(|(_, quote)| quote)
}

macro_rules! quotes {
    ($($page:literal { $($name:ident: $sentence:literal,)+ })+) => {
        $($(pub const $name: $crate::allowed::Quote =
            $crate::allowed::Quote { name: stringify!($name), page: $page, sentence: $sentence };)+)+
        pub const ALL: &[$crate::allowed::Quote] = &[$($($name,)+)+];
    };
}

quotes! {
    "guarantees.md" {
        NO_ANSWER: "If a node fails, stalls or is cut off, a packet that it has not answered may take effect late or never.",
        CLOCKS_DECIDE: "Nodes that have not yet heard from each other order connections, wills and retained messages by their clocks.",
        UNSAFE_WILL: "Their will is safe after 0.1 s and one commit.",
        UNKNOWN_SESSION: "A clean start ends only a session that its node knows.",
        LATE_WILL: "After a fault, a will can follow the next announcement of its device. The broker then disconnects the device",
    }
    "dev/promises.md" {
        NO_QUORUM: "A node without a quorum refuses the requests that need one",
        BROADCAST: "A publisher of messages to many sessions is slowed, or refused before the commit if they do not fit into the memory of each node.",
        FALSE_WILL: "If a will was published while its client is connected behind a split, that client is disconnected (0x89)",
        LAST_CONNECTION: "If one client id connects to several nodes, the last connection gets the session",
        FULL_QUEUE_DROPS: "With `drop_oldest`, a full queue drops acknowledged messages.",
        SHORTAGE_DROPS: "So do the largest queues when new messages fill a memory or a disk.",
        REFUSED_ORDER: "A refused message loses its place in the order.",
        UNKNOWN_SUBSCRIPTION: "In a network split, a node may not know a new subscription of the other side. It acknowledges messages that then miss this subscriber.",
        SPLIT_EXPIRY: "After a split in a cluster of two, sessions may have expired on one side",
        CLEAN_TWICE: "Around a failure, wills of clean sessions, events and delayed messages may arrive twice. So may QoS 2 messages for clean sessions.",
        MERGE_REPEATS: "Messages and wills may then arrive twice and out of order, even with QoS 2.",
        SECOND_SESSION: "If a client got a second session during a network split, only the newer session remains afterwards.",
        SESSION_ENDS: "Its sessions in memory end.",
        WILL_AT_END: "All others end, and the node publishes their wills, even those with a delay.",
        WILL_AT_LEAVE: "The other sessions of a node that leaves end, and it publishes their wills.",
        IN_TRANSIT: "Messages in transit to or from the node are lost.",
        SPLIT_EXCLUSIVE: "Without a network split, at most one client holds an exclusive subscription",
    }
    "reference/details/failures.md" {
        SPLIT_SESSIONS: "When a cluster of two splits, each side keeps messages only for the sessions and subscriptions that it knows.",
        SILENT_NODE: "After that, only QoS 1 and 2 messages wait, for persistent sessions that may still need them",
        UNNOTICED_END: "So the will of a silent connection replaces the value that its device has meanwhile published with another client id.",
        RETAINED_ALONE: "A node that is alone by right, or has no `quorum`, acknowledges a retained message from one disk. The message is lost with that disk.",
        DELAYED_ALONE: "Without `quorum`, only one node stores a delayed message. The message is lost with that disk, and a power cut can lose the messages of the last second.",
    }
    "guide/sessions.md" {
        FULL_QUEUE_REFUSES: "`refuse` answers 0x97 to all publishers to the session's filters.",
        BEYOND_LIMIT: "In-flight messages, wills and delayed messages may exceed the limit. So may QoS 2 messages that have waited in other session groups.",
        LARGE_BACKLOG: "With `refuse`, and for the buffers of `at_least_once`, messages for a large backlog are refused with 0x97.",
        NO_ROOM: "If memory or disk still run out, the cluster refuses all messages for replicated sessions.",
        SWITCH: "During the switch each client is disconnected once, without its will, and a message may arrive twice.",
        MERGED_SESSION: "It has the later expiry, and the subscriptions and messages of both.",
        STOP: "The node disconnects 2,000 clients a second",
        NO_TAKER: "If no other node takes the sessions, they end.",
        ALONE_IN_TURN: "Two nodes that fail in turn each continue alone too, and can repeat and reorder messages, even with QoS 2.",
        OVERTAKING: "A session in memory, and any subscription with QoS 0, gets a publisher's messages in order within each connection of that publisher.",
        UNCOMMITTED_TWICE: "If a publisher repeats a QoS 2 message after a failure, subscriptions with QoS 0 and shared ones with a clean member may get it twice.",
        QOS_0_TWICE: "After a split, a resumed session may get a QoS 0 message again.",
    }
    "reference/details/sessions.md" {
        MERGE_RECONNECTS: "Its persistent clients must reconnect, and so must clients whose will was published.",
        SLOW_DIVISION: "A node that lags by over 3 s misses the end of a division, and its clients have to reconnect.",
    }
    "guide/session-recovery.md" {
        REFUSED_ARRIVES: "A refused message has already reached subscribers whose sessions are not replicated.",
        START_WITHOUT_QUORUM: "A node that starts without a quorum may acknowledge messages that miss subscriptions made while it was down.",
        NOT_CAUGHT_UP: "a node refuses all QoS 1 and 2 messages if its copy is missing, damaged, restored or known to lack a subscription. So may one that starts with replicated sessions, until it has caught up.",
        SHORT_WAIT: "A request that needs a quorum waits, and is then refused. `mqtt.session_quorum_wait` limits the wait.",
    }
    "guide/delivery.md" {
        FULL_BUFFER: "A full buffer refuses publishers",
        RECORDS_OF_TWO: "After one of two nodes has gone on alone, records may come twice and out of order.",
    }
    "guide/mqtt-features.md" {
        EARLY_DELAYED: "A delayed message can come early if a clock is ahead while its node restarts or fails.",
    }
    "guide/session-groups.md" {
        RELAYED_WILL: "If a fault holds it up on its way to another group, it can stay the last message about a device that is back.",
    }
    "guide/cluster.md" {
        NEW_CLUSTER: "A joining node disconnects its clients and replaces its data with the cluster's data.",
    }
    "guide/draining.md" {
        EVACUATION: "refuses new clients, and disconnects the others",
    }
    "limits.md" {
        MEMORY_ADMISSION: "new clients are refused, unless they have queued messages",
    }
}
