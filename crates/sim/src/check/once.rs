//! A message that is published and delivered with QoS 0 or 2 reaches a session at most once for each matching subscription. A QoS
//! 0 message reaches at most one member of each shared group.

use std::collections::BTreeSet;

use mqtt::QoS;

use crate::oracle::Oracle;

pub fn delivered(oracle: &mut Oracle, client: usize, message: u64, qos: QoS) {
    let Some(known) = oracle.messages.get_mut(&message) else { return };
    let session = &mut oracle.sessions[client];
    if qos == QoS::AtLeastOnce || known.qos == QoS::AtLeastOnce || session.may_be_stale {
        return;
    }
    let Some(deliveries) = session.deliveries.get_mut(&message) else { return };
    deliveries.not_repeatable += 1;
    let count = deliveries.not_repeatable as usize;
    let shared =
        |filter: &str| broker::routing::routes::split_shared_filter(filter).map(|(_, filter)| filter.to_owned());
    let matches = |filter: &str| {
        let filter = shared(filter).unwrap_or_else(|| filter.to_owned());
        mqtt::topic::matches(&filter, &known.topic)
    };
    let allowed = session.subscriptions.keys().filter(|filter| matches(filter)).count();
    if count > allowed {
        let what = format!("message {message} {known:?} came {count} times to c{client}, for {allowed}");
        return oracle.violate("once", what);
    }
    if known.topic.starts_with("s/") && known.qos == QoS::AtMostOnce {
        known.shared_deliveries += 1;
        let (count, topic) = (known.shared_deliveries, known.topic.clone());
        // A member of a group may have ended its session since.
        let all = oracle.sessions.iter().flat_map(|session| session.past_filters.keys());
        let of_topic = |f: &&String| shared(f).is_some_and(|filter| mqtt::topic::matches(&filter, &topic));
        let groups = all.filter(of_topic).collect::<BTreeSet<_>>().len();
        if count as usize > groups {
            let what = format!("message {message} to {topic} came to {count} members of {groups} groups");
            oracle.violate("once", what);
        }
    }
}
