//! A client gets a message only if a filter of its session matches the topic and the UNSUBACK of that filter was not before the
//! message. Topic and payload are as published, and the QoS is at most that of the message and of the subscription.

use mqtt::QoS;

use crate::oracle::Oracle;

/// Time after an UNSUBACK in which other nodes may still forward messages, in milliseconds.
const ROUTE_TIME: u64 = 1_000;

pub fn delivered(oracle: &mut Oracle, client: usize, message: u64, topic: &str, qos: QoS, retain: bool) {
    let Some(known) = oracle.messages.get(&message) else {
        let what = format!("c{client} got a message {message} on {topic} that nobody published");
        return oracle.violate("matching", what);
    };
    let Some(receipt) = known.receipt.filter(|_| known.topic == topic) else {
        return oracle.violate("matching", format!("message {message} {known:?} came on {topic} to c{client}"));
    };
    let matches = |filter: &str| {
        let plain = broker::routing::routes::split_shared_filter(filter).map_or(filter, |(_, filter)| filter);
        mqtt::topic::matches(plain, topic)
    };
    let session = &oracle.sessions[client];
    let granted = if session.may_be_stale {
        session.past_filters.iter().filter(|(filter, _)| matches(filter)).map(|(_, qos)| *qos).max()
    } else {
        let has_ended = |until: u64| !retain && receipt.at > until + ROUTE_TIME;
        let current = session.subscriptions.iter().filter(|(_, s)| !s.until.is_some_and(has_ended));
        current.filter(|(filter, _)| matches(filter)).map(|(_, s)| s.qos_max).max()
    };
    let Some(granted) = granted else {
        let what = format!("message {message} {known:?} came to c{client}: {:?}", session.subscriptions);
        return oracle.violate("matching", what);
    };
    if qos > granted.min(known.qos) {
        let what = format!("message {message} {known:?} came to c{client} with {qos:?}, granted {granted:?}");
        oracle.violate("matching", what);
    }
}
