//! The counters of a shard, with their names in EMQ X 4.4. The driver reads them and adds up those of all shards.

/// Declares a struct of counters. Each row has the description of a counter, its field, and its metric name.
#[macro_export]
macro_rules! counters {
    ($(#[$about:meta])* $type:ident { $($(#[doc = $help:literal])+ $field:ident = $name:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct $type {
            $($(#[doc = $help])+ pub $field: u64,)*
        }

        impl $type {
            /// Each counter: name, description and value, in the order of the table.
            pub fn named(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
                [$(($name, concat!($($help),+).trim_ascii_start(), self.$field),)*].into_iter()
            }

            /// Adds another shard's counters.
            pub fn add(&mut self, other: &$type) {
                $(self.$field += other.$field;)*
            }
        }
    };
}

counters! {
    /// Counters since the start of the shard.
    Stats {
        /// CONNECT packets.
        client_connect = "client.connect",
        /// CONNACK packets.
        client_connack = "client.connack",
        /// Accepted clients.
        client_connected = "client.connected",
        /// Accepted clients without a login.
        client_auth_anonymous = "client.auth.anonymous",
        /// Clients with a valid login, or without need of one.
        client_auth_success = "client.auth.success",
        /// Clients whose login was refused.
        client_auth_failure = "client.auth.failure",
        /// SUBSCRIBE packets.
        client_subscribe = "client.subscribe",
        /// UNSUBSCRIBE packets.
        client_unsubscribe = "client.unsubscribe",
        /// Connections that have ended.
        client_disconnected = "client.disconnected",
        /// Publications and subscriptions that the rules allow.
        client_acl_allow = "client.acl.allow",
        /// Publications and subscriptions that the rules deny.
        client_acl_deny = "client.acl.deny",
        /// Answers from the ACL cache.
        client_acl_cache_hit = "client.acl.cache_hit",
        /// ACL checks in which a rule allows. Cached answers do not count, and an answer for all topics counts once.
        client_acl_matched_allow = "client.acl.matched.allow",
        /// ACL checks in which a rule denies, counted in the same way.
        client_acl_matched_deny = "client.acl.matched.deny",
        /// ACL checks in which no rule matches, counted in the same way.
        client_acl_nomatch = "client.acl.nomatch",
        /// ACL checks of superusers, counted in the same way.
        client_acl_superuser = "client.acl.superuser",
        /// Messages that a session did not get, for any reason.
        delivery_dropped = "delivery.dropped",
        /// Messages dropped because the client had published them itself.
        delivery_dropped_no_local = "delivery.dropped.no_local",
        /// Messages dropped because they are larger than the client accepts.
        delivery_dropped_too_large = "delivery.dropped.too_large",
        /// QoS 0 messages dropped because the client is not connected or too slow.
        delivery_dropped_qos0 = "delivery.dropped.qos0_msg",
        /// Messages dropped because the queue of the session was full.
        delivery_dropped_queue_full = "delivery.dropped.queue_full",
        /// Messages dropped because they had expired.
        delivery_dropped_expired = "delivery.dropped.expired",
        /// QoS 0 messages dropped because the node is short of memory.
        overload_qos0 = "overload.qos0",
        /// QoS 1 and 2 messages, and subscriptions, refused because the node is short of memory.
        overload_refused = "overload.refused",
        /// Packets that were refused because no quorum of disks has taken them in time.
        durable_refused = "sessions.replicated.refused",
        /// Clients ended because the node is short of memory.
        overload_clients = "overload.clients",
        /// Messages from clients.
        messages_received = "messages.received",
        /// Messages to clients.
        messages_sent = "messages.sent",
        /// QoS 0 messages from clients.
        messages_qos0_received = "messages.qos0.received",
        /// QoS 0 messages to clients.
        messages_qos0_sent = "messages.qos0.sent",
        /// QoS 1 messages from clients.
        messages_qos1_received = "messages.qos1.received",
        /// QoS 1 messages to clients.
        messages_qos1_sent = "messages.qos1.sent",
        /// QoS 2 messages from clients.
        messages_qos2_received = "messages.qos2.received",
        /// QoS 2 messages to clients.
        messages_qos2_sent = "messages.qos2.sent",
        /// Messages published, by clients or by the node.
        messages_publish = "messages.publish",
        /// Messages that reached no subscriber.
        messages_dropped = "messages.dropped",
        /// QoS 2 messages whose PUBREL did not come in time.
        messages_dropped_await_pubrel_timeout = "messages.dropped.await_pubrel_timeout",
        /// Messages whose topic has no subscribers.
        messages_dropped_no_subscribers = "messages.dropped.no_subscribers",
        /// Messages forwarded to peers.
        messages_forward = "messages.forward",
        /// Retained messages published.
        messages_retained = "messages.retained",
        /// Delayed messages accepted.
        messages_delayed = "messages.delayed",
        /// Messages handed to sessions.
        messages_delivered = "messages.delivered",
        /// Messages acknowledged by clients.
        messages_acked = "messages.acked",
        /// MQTT packets from clients.
        packets_received = "packets.received",
        /// MQTT packets to clients.
        packets_sent = "packets.sent",
        /// CONNECT packets from clients.
        packets_connect_received = "packets.connect.received",
        /// CONNACK packets to clients.
        packets_connack_sent = "packets.connack.sent",
        /// CONNACK packets that refuse a client.
        packets_connack_error = "packets.connack.error",
        /// CONNACK packets that refuse a client because of authentication or authorization.
        packets_connack_auth_error = "packets.connack.auth_error",
        /// PUBLISH packets from clients.
        packets_publish_received = "packets.publish.received",
        /// PUBLISH packets to clients.
        packets_publish_sent = "packets.publish.sent",
        /// PUBLISH packets of QoS 2 that repeat a message whose exchange has not ended.
        packets_publish_inuse = "packets.publish.inuse",
        /// PUBACK and PUBREC packets that refuse a message.
        packets_publish_error = "packets.publish.error",
        /// PUBACK and PUBREC packets that refuse a message because of the ACL.
        packets_publish_auth_error = "packets.publish.auth_error",
        /// PUBLISH packets dropped because they exceed a limit of the client.
        packets_publish_dropped = "packets.publish.dropped",
        /// QoS 0 messages dropped because the client is not connected.
        delivery_dropped_offline = "delivery.dropped.offline",
        /// Messages dropped because a gateway or its client has rejected them.
        delivery_dropped_rejected = "delivery.dropped.rejected",
        /// Messages dropped because the ACL denies them to a subscriber.
        delivery_dropped_not_authorized = "delivery.dropped.not_authorized",
        /// Queued and retained messages withheld because their publisher is banned.
        delivery_dropped_banned = "delivery.dropped.banned",
        /// Messages that a hook server has refused.
        messages_dropped_intercepted = "messages.dropped.intercepted",
        /// Wills dropped because of the ACL, a failing ACL back end or a ban.
        messages_dropped_will_denied = "messages.dropped.will_denied",
        /// PUBACK packets from clients.
        packets_puback_received = "packets.puback.received",
        /// PUBACK packets to clients.
        packets_puback_sent = "packets.puback.sent",
        /// PUBACK packets for a message that awaits another answer. Each ends its connection.
        packets_puback_inuse = "packets.puback.inuse",
        /// PUBACK packets with an unknown packet identifier.
        packets_puback_missed = "packets.puback.missed",
        /// PUBREC packets from clients.
        packets_pubrec_received = "packets.pubrec.received",
        /// PUBREC packets to clients.
        packets_pubrec_sent = "packets.pubrec.sent",
        /// PUBREC packets for a message that awaits another answer. Each ends its connection.
        packets_pubrec_inuse = "packets.pubrec.inuse",
        /// PUBREC packets with an unknown packet identifier.
        packets_pubrec_missed = "packets.pubrec.missed",
        /// PUBREL packets from clients.
        packets_pubrel_received = "packets.pubrel.received",
        /// PUBREL packets to clients.
        packets_pubrel_sent = "packets.pubrel.sent",
        /// PUBREL packets with an unknown packet identifier.
        packets_pubrel_missed = "packets.pubrel.missed",
        /// PUBCOMP packets from clients.
        packets_pubcomp_received = "packets.pubcomp.received",
        /// PUBCOMP packets to clients.
        packets_pubcomp_sent = "packets.pubcomp.sent",
        /// PUBCOMP packets for a message that awaits another answer. Each ends its connection.
        packets_pubcomp_inuse = "packets.pubcomp.inuse",
        /// PUBCOMP packets with an unknown packet identifier.
        packets_pubcomp_missed = "packets.pubcomp.missed",
        /// SUBSCRIBE packets from clients.
        packets_subscribe_received = "packets.subscribe.received",
        /// Subscriptions that were refused.
        packets_subscribe_error = "packets.subscribe.error",
        /// Subscriptions that were refused because of the ACL.
        packets_subscribe_auth_error = "packets.subscribe.auth_error",
        /// SUBACK packets to clients.
        packets_suback_sent = "packets.suback.sent",
        /// UNSUBSCRIBE packets from clients.
        packets_unsubscribe_received = "packets.unsubscribe.received",
        /// Filters in UNSUBSCRIBE packets that the client had not subscribed to.
        packets_unsubscribe_error = "packets.unsubscribe.error",
        /// UNSUBACK packets to clients.
        packets_unsuback_sent = "packets.unsuback.sent",
        /// PINGREQ packets from clients.
        packets_pingreq_received = "packets.pingreq.received",
        /// PINGRESP packets to clients.
        packets_pingresp_sent = "packets.pingresp.sent",
        /// DISCONNECT packets from clients.
        packets_disconnect_received = "packets.disconnect.received",
        /// DISCONNECT packets to clients.
        packets_disconnect_sent = "packets.disconnect.sent",
        /// AUTH packets from clients.
        packets_auth_received = "packets.auth.received",
        /// AUTH packets to clients.
        packets_auth_sent = "packets.auth.sent",
        /// New sessions.
        session_created = "session.created",
        /// Sessions that a client has continued.
        session_resumed = "session.resumed",
        /// Sessions that a new connection of the same client has taken over.
        session_takeovered = "session.takeovered",
        /// Sessions deleted because the client wanted a new one.
        session_discarded = "session.discarded",
        /// Sessions that ended for other reasons.
        session_terminated = "session.terminated",
        /// Malformed frames from other nodes or shards.
        frames_bad = "frames.bad",
        /// Picks of group members that had gone.
        shared_missed = "shared.missed",
    }
}

/// The current gauge values of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gauges {
    /// Clients with a connection (`live_connections.count`).
    pub connections: u64,
    /// Sessions, connected or not (`sessions.count`).
    pub sessions: u64,
    /// Subscriptions, shared ones included (`subscriptions.count`).
    pub subscriptions: u64,
    /// Shared subscriptions (`subscriptions.shared.count`).
    pub subscriptions_shared: u64,
    /// Filters with subscribers on this shard (`topics.count`).
    pub filters: u64,
    /// Number of filters in the whole cluster that only replicated sessions subscribe to.
    pub replicated_routes: u64,
    /// Sessions of a stored session log that the Raft log does not have yet (`sessions.stored`).
    pub sessions_stored: u64,
}

impl Gauges {
    /// Adds the gauges of another shard.
    pub fn add(&mut self, other: &Gauges) {
        self.connections += other.connections;
        self.sessions += other.sessions;
        self.subscriptions += other.subscriptions;
        self.subscriptions_shared += other.subscriptions_shared;
        self.filters += other.filters;
        self.replicated_routes += other.replicated_routes;
        self.sessions_stored += other.sessions_stored;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_have_unique_names_and_can_be_added() {
        let mut one = Stats { messages_received: 2, ..Stats::default() };
        one.add(&Stats { messages_received: 3, ..Stats::default() });
        assert!(one.named().any(|n| (n.0, n.2) == ("messages.received", 5)));
        let mut names: Vec<_> = one.named().map(|n| n.0).collect();
        let all = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), all);
    }
}
