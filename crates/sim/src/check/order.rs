//! Messages of one publisher to one topic through one node reach each session with one QoS in the order of publishing. Only the first
//! delivery of a message counts, because QoS 1 may repeat.

use mqtt::QoS;

use crate::oracle::{Oracle, Receipt};

pub fn delivered(oracle: &mut Oracle, client: usize, message: u64, qos: QoS) {
    let Some(known) = oracle.messages.get(&message) else { return };
    let session = &mut oracle.sessions[client];
    let Some(Receipt { host, run, .. }) = known.receipt else { return };
    let is_first = session.deliveries.get(&message).is_some_and(|deliveries| deliveries.all == 1);
    // Members of a shared group get their own messages in order, but messages can move from one member to another.
    if !is_first
        || known.is_repeated
        || session.may_be_stale
        || known.topic.starts_with("s/")
        || known.topic == crate::topics::JOBS
    {
        return;
    }
    let key = (known.publisher, host, run, known.topic.clone(), qos);
    let last = session.last_order.entry(key).or_default();
    if *last > known.order {
        let what = format!("message {message} {known:?} came to c{client} after number {last}");
        return oracle.violate("order", what);
    }
    *last = known.order;
}
