//! A session as its client may expect it. It follows from the packets alone, and not from the state of a node.

use std::collections::BTreeMap;

use broker::routing::routes::split_shared_filter;
use mqtt::QoS;

/// True if a plain or shared filter matches the topic.
pub(super) fn matches(filter: &str, topic: &str) -> bool {
    mqtt::topic::matches(split_shared_filter(filter).map_or(filter, |(_, plain)| plain), topic)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subscription {
    /// A SUBSCRIBE or UNSUBSCRIBE has no answer, so the broker may or may not have the subscription.
    Uncertain,
    /// With the time of the SUBACK.
    Since(u64),
    /// With the time of the UNSUBACK.
    Until(u64),
}

/// A message that a session must get once it is acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Debt {
    pub filter: &'static str,
    pub subscribed_at: u64,
    /// The QoS of the delivery. With QoS 0 the debt ends with the connection.
    pub qos: QoS,
}

#[derive(Default)]
pub(super) struct Session {
    /// The time of the last request that the cluster has confirmed. `None` if the client expects no session.
    pub alive_at: Option<u64>,
    pub subscriptions: BTreeMap<&'static str, Subscription>,
    /// By the numbers of the messages.
    pub debts: BTreeMap<u64, Debt>,
    /// The messages that have come, each with the number of its deliveries by their QoS.
    pub deliveries: BTreeMap<u64, [usize; 3]>,
    /// The latest message by publisher, topic and QoS of the delivery.
    pub latest: BTreeMap<(usize, String, QoS), u64>,
}

impl Session {
    pub fn subscribed_at(&self, filter: &str) -> Option<u64> {
        if let Some(Subscription::Since(time)) = self.subscriptions.get(filter) { Some(*time) } else { None }
    }
}
