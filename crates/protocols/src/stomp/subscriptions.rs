//! The subscriptions of a connection. The broker has one for each destination, which all STOMP ids of that destination share.
//!
//! The MQTT subscription identifier leads from a message back to its destination, even if the topic was rewritten or
//! mounted. Its upper bits are the destination's number. Its lowest byte says whether the destination is shared, and names the
//! id that has subscribed last, which alone gets the retained messages. In a persistent session the number is a hash of the
//! destination, so it is the same for each connection.

use std::collections::BTreeMap;

use mqtt::QoS;
use mqtt::packet::{Publish, RetainHandling, SubscriptionOptions};
use mqtt::topic::ParsedFilter;
use siphasher::sip::SipHasher13;

use super::fault::Fault;

/// Maximum number of subscription ids for one destination. Each id gets its own copy of every message.
const IDS_PER_DESTINATION_MAX: usize = 32;
const BYTES_MAX: usize = 8 << 20;
/// The memory overhead of a subscription in addition to its texts.
const ENTRY_BYTES: usize = 256;
const LEFT_BYTES: usize = 16;
/// The largest destination number. A subscription identifier has 28 bits, of which 7 name the STOMP id.
const NUMBER_MAX: u32 = (1 << 20) - 1;
/// The bit of a subscription identifier that marks a shared destination.
pub(super) const SHARED: u32 = 1 << 7;

/// The `ack` header of a SUBSCRIBE.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AckMode {
    Auto,
    Cumulative,
    Individual,
}

impl AckMode {
    pub fn parse(header: Option<&str>) -> AckMode {
        match header.map(str::trim) {
            Some("client") => AckMode::Cumulative,
            Some("client-individual") => AckMode::Individual,
            _ => AckMode::Auto,
        }
    }
}

pub(super) struct Subscription {
    pub id: Box<str>,
    pub mode: AckMode,
    pub identifier: u32,
}

/// The parameters of the MQTT SUBSCRIBE for a STOMP subscription that was just added.
pub(super) struct AddedSubscription {
    pub identifier: u32,
    pub options: SubscriptionOptions,
    /// True if this is the first subscription id of its destination.
    pub is_first: bool,
}

#[derive(Default)]
pub(super) struct Subscriptions {
    destinations: BTreeMap<u32, Destination>,
    by_filter: BTreeMap<Box<str>, u32>,
    by_id: BTreeMap<Box<str>, u32>,
    /// The last destination number. Numbers are reused only after they wrap, so a late message cannot be misrouted.
    last_number: u32,
    bytes: usize,
    is_persistent: bool,
    /// The destinations that a persistent session has unsubscribed on this connection, and whether each is shared.
    left: BTreeMap<u32, bool>,
}

struct Destination {
    filter: Box<str>,
    is_shared: bool,
    subscriptions: Vec<Subscription>,
    last_tag: u32,
}

impl Destination {
    fn options(&self, retain_handling: RetainHandling) -> SubscriptionOptions {
        let is_auto = self.subscriptions.iter().all(|subscription| subscription.mode == AckMode::Auto);
        let qos = if is_auto { QoS::AtMostOnce } else { QoS::AtLeastOnce };
        SubscriptionOptions { qos, retain_handling, ..SubscriptionOptions::default() }
    }
}

impl Subscriptions {
    pub fn persistent() -> Subscriptions {
        Subscriptions { is_persistent: true, ..Subscriptions::default() }
    }

    /// Returns whether a message is for a destination of an earlier connection that this connection has not (un)subscribed
    /// yet.
    pub fn is_from_earlier_connection(&self, identifier: u32) -> bool {
        let number = identifier >> 8;
        self.is_persistent && !self.destinations.contains_key(&number) && !self.left.contains_key(&number)
    }

    /// Returns whether a message that no subscription wants stays unacknowledged, so that its shared group gets it back.
    pub fn leaves_unacknowledged(&self, identifier: u32) -> bool {
        !self.is_persistent || self.left.get(&(identifier >> 8)) == Some(&true)
    }

    /// Adds a subscription. A repeated one is sent to the broker again, as the broker may have removed it silently.
    pub fn add(&mut self, id: &str, filter: &str, mode: AckMode) -> Result<AddedSubscription, Fault> {
        let parsed =
            ParsedFilter::parse(filter, None).ok_or(Fault::Rule("The destination is not a valid topic filter"))?;
        let known = self.by_filter.get(filter_key(filter)).copied();
        if let Some(destination) = known.and_then(|number| self.destinations.get(&number))
            && let Some(same) = destination.subscriptions.iter().find(|one| *one.id == *id)
        {
            let options = destination.options(RetainHandling::IfNew);
            return Ok(AddedSubscription { identifier: same.identifier, options, is_first: false });
        }
        match self.by_id.get(id) {
            Some(_) => return Err(Fault::IdInUse(id.into())),
            None if self.bytes >= BYTES_MAX => return Err(Fault::Rule("The subscriptions exceed 8 MB")),
            None => {}
        }
        let number = known.unwrap_or_else(|| self.next_free_number(filter));
        self.left.remove(&number);
        let destination = self.destinations.entry(number).or_insert_with(|| {
            self.by_filter.insert(filter_key(filter).into(), number);
            let is_shared = matches!(parsed, ParsedFilter::Shared { .. });
            Destination { filter: filter.into(), is_shared, subscriptions: Vec::new(), last_tag: 0 }
        });
        let Destination { subscriptions, last_tag, is_shared, .. } = destination;
        if subscriptions.len() >= IDS_PER_DESTINATION_MAX {
            return Err(Fault::Rule("The destination has 32 subscriptions already"));
        }
        while subscriptions.iter().any(|other| other.identifier % SHARED == *last_tag) {
            *last_tag = (*last_tag + 1) % SHARED;
        }
        let identifier = number << 8 | if *is_shared { SHARED } else { 0 } | *last_tag;
        subscriptions.push(Subscription { id: id.into(), mode, identifier });
        self.by_id.insert(id.into(), number);
        self.bytes += subscription_bytes(id, filter);
        Ok(AddedSubscription {
            identifier,
            options: destination.options(RetainHandling::Always),
            is_first: known.is_none(),
        })
    }

    fn next_free_number(&mut self, filter: &str) -> u32 {
        if self.is_persistent {
            // Stored sessions have these numbers, so the hash must never change.
            self.last_number = SipHasher13::new().hash(filter_key(filter).as_bytes()) as u32 & NUMBER_MAX;
        }
        loop {
            self.last_number = self.last_number % NUMBER_MAX + 1;
            if !self.destinations.contains_key(&self.last_number) {
                return self.last_number;
            }
        }
    }

    /// Removes a subscription. Returns its filter if no other subscription uses that filter.
    pub fn remove_id(&mut self, id: &str) -> Option<Box<str>> {
        self.remove(*self.by_id.get(id)?, |subscription| *subscription.id == *id)
    }

    /// Removes all subscriptions of a destination, and returns its filter.
    pub fn remove_destination(&mut self, filter: &str) -> Option<Box<str>> {
        if let Some(number) = self.by_filter.get(filter_key(filter)) {
            return self.remove(*number, |_| true);
        }
        // An earlier connection of the persistent session may have subscribed to the destination.
        let parsed = ParsedFilter::parse(filter, None).filter(|_| self.is_persistent)?;
        let number = self.next_free_number(filter);
        self.left.insert(number, matches!(parsed, ParsedFilter::Shared { .. }));
        Some(filter.into())
    }

    fn remove(&mut self, number: u32, is_meant: impl FnMut(&mut Subscription) -> bool) -> Option<Box<str>> {
        let Destination { filter, subscriptions, is_shared, .. } = self.destinations.get_mut(&number)?;
        for Subscription { id, .. } in subscriptions.extract_if(.., is_meant) {
            self.by_id.remove(&id);
            self.bytes -= subscription_bytes(&id, filter);
        }
        if !subscriptions.is_empty() {
            return None;
        }
        self.by_filter.remove(filter_key(filter));
        self.left.extend(self.is_persistent.then_some((number, *is_shared)));
        self.destinations.remove(&number).map(|destination| destination.filter)
    }

    /// Returns the subscriptions that get a message. The ids of a shared destination take turns.
    pub fn subscriptions_for_message(&mut self, identifier: u32, publish: &Publish<'_>) -> &[Subscription] {
        let Some(Destination { subscriptions, is_shared, .. }) = self.destinations.get_mut(&(identifier >> 8)) else {
            return &[];
        };
        if *is_shared {
            subscriptions.rotate_left(1);
            &subscriptions[..1]
        } else if publish.retain {
            subscriptions.iter().find(|one| one.identifier == identifier).map_or(&[], std::slice::from_ref)
        } else {
            subscriptions
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes + self.left.len() * LEFT_BYTES
    }
}

/// Strips the prefix of an exclusive filter, because the broker has one subscription for a filter and its exclusive form.
fn filter_key(filter: &str) -> &str {
    if let Some(ParsedFilter::Exclusive(plain)) = ParsedFilter::parse(filter, None) { plain } else { filter }
}

fn subscription_bytes(id: &str, filter: &str) -> usize {
    ENTRY_BYTES + 2 * (id.len() + filter_key(filter).len())
}
