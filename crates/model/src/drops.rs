//! Dropped and refused messages by reason, with the clients that have most of them. The driver takes them regularly, and turns them into
//! alarms and log lines. Drops that belong to normal operation have no alarm, and are not tallied.

use std::collections::BTreeMap;

use crate::stats::Stats;

/// Maximum number of clients that are tracked for each drop reason.
const CLIENTS_MAX: usize = 8;
/// Maximum number of bytes of a client id that are stored.
const ID_BYTES_MAX: usize = 128;

/// Declares the drop reasons. Each row has the counters of [`Stats`], the alarm name, and the text that follows "12
/// messages". A reason without an alarm has a short name instead, and its last counter is not shared with another reason.
macro_rules! reasons {
    ($($reason:ident [$($counter:ident),*] = $alarm:literal $(as $word:literal)?, $text:literal;)*) => {
        /// The reason why a message was dropped or refused.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum DropReason {
            $(#[doc = $text] $reason,)*
        }

        impl DropReason {
            /// All reasons.
            pub fn all() -> impl Iterator<Item = DropReason> {
                [$(Self::$reason,)*].into_iter()
            }

            /// The reasons that have an alarm.
            pub fn with_alarm() -> impl Iterator<Item = DropReason> {
                Self::all().filter(|reason| !reason.alarm().is_empty())
            }

            #[inline(always)]
            pub fn count(self, stats: &mut Stats, count: u64) {
                match self { $(Self::$reason => { $(stats.$counter += count;)* })* }
            }

            /// The number of messages dropped for this reason, if it has no alarm. [`Drops`] counts the reasons that have an
            /// alarm.
            pub fn count_from_stats(self, stats: &Stats) -> Option<u64> {
                let counts: &[u64] = match self { $(Self::$reason => &[$(stats.$counter),*],)* };
                counts.last().copied().filter(|_| self.alarm().is_empty())
            }

            /// The machine-readable name of the reason, which is the last part of its alarm name.
            pub fn short_name(self) -> &'static str {
                let name = match self { $(Self::$reason => concat!($alarm $(, $word)?),)* };
                name.rsplit('/').next().unwrap_or_default()
            }

            /// The name of the alarm for this reason; empty if there is none.
            #[inline]
            pub fn alarm(self) -> &'static str {
                match self { $(Self::$reason => $alarm,)* }
            }

            /// A text for operators that says what happened to the messages, and why.
            pub fn text(self) -> &'static str {
                match self { $(Self::$reason => $text,)* }
            }
        }
    };
}

reasons! {
    // The client is the subscriber.
    QueueFull [delivery_dropped, delivery_dropped_queue_full] = "messages_dropped/queue_full",
        "dropped, as the queue of a subscriber is full (max_mqueue_len, max_mqueue_bytes)";
    Shortened [delivery_dropped, delivery_dropped_queue_full] = "messages_dropped/shortage",
        "dropped from the largest queues, as the disk or the memory for replicated sessions is nearly full";
    SlowReader [delivery_dropped, delivery_dropped_qos0] = "messages_dropped/slow_reader",
        "of QoS 0 dropped, as a subscriber reads too slowly";
    TooLarge [delivery_dropped, delivery_dropped_too_large] = "messages_dropped/too_large",
        "dropped, as a subscriber does not accept packets of that size";
    ForceShutdown [] = "messages_dropped/force_shutdown", "dropped with a session that force_shutdown_policy has ended";
    Evicted [] = "messages_dropped/evicted", "dropped with a session that was evicted, as the node is short of memory";
    NodeLost [delivery_dropped] = "messages_dropped/node_lost", "dropped, as the node that was to get them has ended";
    InDoubt [] = "messages_dropped/in_doubt", "of QoS 2 dropped with a member of a shared group that may have got them";
    Damaged [delivery_dropped] = "messages_dropped/damaged", "dropped, as no disk has an intact copy";
    NodeStopped [] = "messages_dropped/node_stopped", "dropped from memory, as this node has stopped or changed its cluster";
    NoLocal [delivery_dropped, delivery_dropped_no_local] = "" as "no_local",
        "dropped, as a subscription leaves out own messages";
    Offline [delivery_dropped, delivery_dropped_qos0, delivery_dropped_offline] = "" as "offline",
        "of QoS 0 dropped, as a subscriber is not connected (mqueue_store_qos0)";
    Expired [delivery_dropped, delivery_dropped_expired] = "" as "expired", "dropped, as they have expired";
    Rejected [delivery_dropped, delivery_dropped_rejected] = "" as "rejected", "dropped, as a gateway or its client has rejected them";
    DeliveryNotAuthorized [delivery_dropped, delivery_dropped_not_authorized] = "" as "delivery_not_authorized",
        "dropped, as the ACL denies them to a subscriber";
    PublisherBanned [delivery_dropped, delivery_dropped_banned] = "" as "publisher_banned",
        "dropped, as their publisher is banned (recheck_publishers)";
    // A user name stands for the client, see `abandoned.rs`.
    Abandoned [] = "messages_dropped/abandoned",
        "dropped with sessions that were never resumed, as disk or memory is short. An empty session counts as one";
    // A node stands for the client, see `DropReason::is_counted_by_node`.
    NodeQueueFull [] = "messages_dropped/node_queue_full", "dropped, as the queue for a node that cannot be reached is full";
    NodeGone [] = "messages_dropped/node_gone", "dropped, as the silent node for which they waited has ended or was removed";
    // The client is the publisher.
    LaneFull [] = "messages_dropped/lane_full", "of a publisher dropped, as too many wait for another node or thread";
    MemoryShort [messages_dropped] = "messages_refused/memory",
        "of a publisher refused, as the node is short of memory (node.max_memory), or its tenant may store no more";
    Quota [messages_dropped] = "messages_refused/quota", "refused, as a publisher has used up its quota";
    NoQuorum [durable_refused] = "messages_refused/no_quorum",
        "of a publisher refused, as no quorum of disks has confirmed them in time";
    NoCapacity [durable_refused] = "messages_refused/no_room",
        "of a publisher refused, as the disk or the memory for replicated sessions is full";
    QueueRefuses [durable_refused] = "messages_refused/subscriber_full",
        "of a publisher refused, as the queue of a subscriber is full (mqueue_overflow)";
    BufferFull [durable_refused] = "messages_refused/buffer_full",
        "of a publisher refused, as a sink is at its limit of records (max_buffer_bytes) or of dead letters (max_dead_letter_bytes)";
    Busy [] = "messages_refused/busy", "of the HTTP API refused, as the node is busy";
    PacketTooLarge [] = "messages_refused/max_packet_size", "refused, as a publisher exceeds max_packet_size";
    InvalidTopic [messages_dropped] = "messages_refused/invalid_topic",
        "of a publisher refused, as the delay is invalid or the mount point makes the topic too long";
    InvalidRevision [messages_dropped] = "messages_refused/hook_server",
        "of a publisher refused, as a hook server has given them an invalid topic, QoS or size";
    Delayed [messages_dropped] = "messages_refused/delayed", "of a publisher refused, as there is no room for more delayed messages";
    Retained [] = "messages_refused/retained", "of a publisher not retained, as a limit of the retainer is reached";
    NoSubscribers [messages_dropped, messages_dropped_no_subscribers] = "" as "no_subscribers",
        "dropped, as their topic has no subscribers";
    NotAuthorized [packets_publish_auth_error] = "" as "not_authorized", "refused, as the ACL denies them";
    Intercepted [messages_dropped, messages_dropped_intercepted] = "" as "intercepted", "refused by an interceptor";
    WillNotAuthorized [messages_dropped, messages_dropped_will_denied] = "" as "will_not_authorized",
        "dropped, as the ACL denies a will";
    Duplicate [packets_publish_inuse] = "" as "duplicate", "of QoS 2 dropped, as their packet identifier is in use";
    ReceiveMaximum [packets_publish_dropped] = "" as "receive_maximum",
        "refused, as a publisher has too many without an answer or a PUBREL (max_awaiting_rel)";
    NotReleased [messages_dropped_await_pubrel_timeout] = "" as "not_released",
        "of QoS 2 given up, as their PUBREL has not come in time";
}

impl DropReason {
    /// True if the messages are counted by the name of the node for which they waited, and not by client.
    pub fn is_counted_by_node(self) -> bool {
        matches!(self, DropReason::NodeQueueFull | DropReason::NodeGone)
    }
}

/// Dropped and refused messages by reason. Its size does not depend on the number of clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drops(BTreeMap<DropReason, DropTally>);

impl Drops {
    /// Counts messages of a client or for it. An empty id stands for the node itself, or for an unknown client.
    #[cold]
    #[inline(never)]
    pub fn add(&mut self, client: &str, reason: DropReason, count: u64) {
        if count > 0 {
            let tally = self.0.entry(reason).or_default();
            tally.total += count;
            tally.count_for_client(&client[..client.floor_char_boundary(ID_BYTES_MAX)], count);
        }
    }

    /// Adds the counts of another part of the node.
    pub fn merge(&mut self, other: &Drops) {
        other.iter().for_each(|(reason, tally)| self.0.entry(reason).or_default().merge(tally));
    }

    /// The reasons that have occurred.
    pub fn iter(&self) -> impl Iterator<Item = (DropReason, &DropTally)> {
        self.0.iter().map(|(reason, tally)| (*reason, tally))
    }
}

/// The drop counts for one reason, with the top clients. The space-saving algorithm chooses the clients, so a client that
/// has more than an eighth of the dropped messages is always among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DropTally {
    total: u64,
    clients: Vec<ClientDropCount>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ClientDropCount {
    client: String,
    /// Number of dropped messages of this client since it entered the list of top clients.
    count: u64,
    /// The weight for the space-saving algorithm: `count` plus the counts of the clients that this entry has replaced.
    weight: u64,
}

impl DropTally {
    /// The number of dropped messages of all clients.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The clients with the most dropped messages, in descending order. A count may be too low if there are more than eight
    /// clients.
    pub fn top_clients(&self) -> Vec<(&str, u64)> {
        let mut all: Vec<_> = self.clients.iter().map(|entry| (&*entry.client, entry.count)).collect();
        all.sort_by_key(|(client, count)| (std::cmp::Reverse(*count), *client));
        all
    }

    /// Adds the counts of another part of the node, or of a later time.
    pub fn merge(&mut self, other: &DropTally) {
        self.total += other.total;
        other.clients.iter().for_each(|entry| self.count_for_client(&entry.client, entry.count));
    }

    fn count_for_client(&mut self, client: &str, count: u64) {
        if client.is_empty() {
            return;
        }
        if let Some(entry) = self.clients.iter_mut().find(|entry| entry.client == client) {
            entry.count += count;
            entry.weight += count;
            return;
        }
        if self.clients.len() < CLIENTS_MAX {
            self.clients.push(ClientDropCount::default());
        }
        if let Some(least) = self.clients.iter_mut().min_by_key(|entry| entry.weight) {
            client.clone_into(&mut least.client);
            (least.count, least.weight) = (count, least.weight + count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_client_is_found_among_many_in_bounded_memory() {
        let (mut shard, mut node) = (Drops::default(), Drops::default());
        for n in 0..100_000 {
            shard.add(&format!("device-{n}"), DropReason::QueueFull, 1);
            shard.add("slow", DropReason::QueueFull, u64::from(n % 4 == 0));
        }
        node.merge(&shard);
        node.merge(&shard);
        let (reason, tally) = node.iter().next().unwrap();
        assert_eq!((reason, tally.total()), (DropReason::QueueFull, 250_000));
        assert_eq!((tally.top_clients()[0], tally.top_clients().len()), (("slow", 50_000), CLIENTS_MAX));
    }

    #[test]
    fn a_long_client_id_is_cut_between_characters_and_an_empty_one_is_left_out() {
        let mut drops = Drops::default();
        drops.add(&"€".repeat(20_000), DropReason::Quota, 2);
        drops.add("", DropReason::Quota, 3);
        let (_, tally) = drops.iter().next().unwrap();
        assert_eq!((tally.total(), tally.top_clients()), (5, vec![(&*"€".repeat(42), 2)]));
    }
}
