//! An *echo* is a message that this cluster has sent to another broker, and that a subscription of a bridge brings back. The sending
//! node expects it, and the receiving bridge claims it there and drops it (ADR 0041). `own_echoes.rs` has the echoes that return on the
//! connection that has sent them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mqtt::topic::{ParsedFilter, matches};
use mqtt::{Message, MessageRef};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// An echo is expected for one to two periods. A listener is forgotten after one period without a claim.
const PERIOD: Duration = Duration::from_secs(15);
/// A period also ends with so many different echoes.
const PERIOD_ECHOES_MAX: usize = 200_000;

/// By the key of the broker. Rules and bridges know nothing of each other, and meet here.
static BROKERS: Mutex<BTreeMap<u64, Arc<Echoes>>> = Mutex::new(BTreeMap::new());

/// A bridge of this cluster with its subscriptions at the other broker.
#[derive(Clone, Serialize, Deserialize)]
pub struct Listener {
    /// `NODE/BRIDGE`.
    pub name: String,
    pub filters: Vec<String>,
}

impl Listener {
    /// Names the receiver of a topic: this bridge, or a shared group at the other broker.
    fn receiver(&self, topic: &str) -> Option<&str> {
        self.filters.iter().find_map(|text| match ParsedFilter::parse(text, None)? {
            parsed if !matches(parsed.filter(), topic) => None,
            ParsedFilter::Shared { .. } => Some(&**text),
            _ => Some(&*self.name),
        })
    }

    /// The hash under which a received message would be expected.
    pub(crate) fn echo_of(&self, message: &MessageRef<'_>) -> u64 {
        fingerprint(self.receiver(message.topic).unwrap_or(&self.name), message)
    }
}

fn fingerprint(receiver: &str, message: &MessageRef<'_>) -> u64 {
    [receiver.as_bytes(), message.topic.as_bytes(), message.payload]
        .iter()
        .fold(0, |seed, part| xxh3_64_with_seed(part, seed))
}

/// The query of a bridge to a node. It also announces the bridge's subscriptions.
#[derive(Clone, Serialize, Deserialize)]
pub struct Claim {
    pub broker: u64,
    pub listener: Listener,
    pub echoes: Vec<u64>,
}

impl Claim {
    /// Says of each hash whether this node has expected it. `None` if this node has no sink for the broker.
    pub fn answer(&self) -> Option<Vec<bool>> {
        let (echoes, now) = (Echoes::of(self.broker), Instant::now());
        let mut state = echoes.0.lock();
        state.expire(now);
        state.listeners.insert(self.listener.name.clone(), (self.listener.clone(), now));
        // The table and this function have one reference each.
        (Arc::strong_count(&echoes) > 2).then(|| self.echoes.iter().map(|echo| state.take(*echo)).collect())
    }
}

/// The echoes that this node expects from one broker.
pub(crate) struct Echoes(Mutex<State>);

struct State {
    listeners: BTreeMap<String, (Listener, Instant)>,
    /// The number of copies of each hash, in the last period and in the present one.
    periods: [HashMap<u64, u32>; 2],
    period_began: Instant,
}

impl Echoes {
    pub fn of(broker: u64) -> Arc<Echoes> {
        let (mut all, now) = (BROKERS.lock(), Instant::now());
        all.retain(|_, echoes| {
            let mut state = echoes.0.lock();
            state.expire(now);
            Arc::strong_count(echoes) > 1 || !state.listeners.is_empty()
        });
        let new = || State { listeners: BTreeMap::new(), periods: Default::default(), period_began: now };
        all.entry(broker).or_insert_with(|| Arc::new(Echoes(Mutex::new(new())))).clone()
    }

    /// Expects the messages at each receiver but `no_local`. Returns the hashes with the positions of their messages.
    pub fn expect(&self, messages: &[Message], no_local: Option<&str>) -> Vec<(usize, u64)> {
        let (mut state, mut expected) = (self.0.lock(), Vec::new());
        state.expire(Instant::now());
        for (at, message) in messages.iter().map(Message::view).enumerate() {
            let receivers =
                state.listeners.values().filter_map(|(listener, _)| listener.receiver(message.topic));
            let receivers: BTreeSet<_> = receivers.filter(|receiver| Some(*receiver) != no_local).collect();
            expected.extend(receivers.into_iter().map(|receiver| (at, fingerprint(receiver, &message))));
        }
        expected.iter().for_each(|(_, echo)| *state.periods[1].entry(*echo).or_default() += 1);
        expected
    }

    /// Returns the hashes under which the own subscriptions of a bridge would bring the messages back, with their positions.
    pub fn at_bridge(&self, messages: &[Message], name: &str) -> Vec<(usize, u64)> {
        let state = self.0.lock();
        let Some((listener, _)) = state.listeners.get(name) else { return Vec::new() };
        let own = messages
            .iter()
            .map(Message::view)
            .enumerate()
            .filter(|(_, message)| listener.receiver(message.topic) == Some(name));
        own.map(|(at, message)| (at, fingerprint(name, &message))).collect()
    }

    pub fn withdraw(&self, echoes: impl Iterator<Item = u64>) {
        let mut state = self.0.lock();
        for echo in echoes {
            state.take(echo);
        }
    }
}

impl State {
    fn expire(&mut self, now: Instant) {
        self.listeners.retain(|_, (_, heard)| now - *heard < PERIOD);
        let age = now - self.period_began;
        if age >= 2 * PERIOD {
            (self.periods, self.period_began) = (Default::default(), now);
        } else if age >= PERIOD || self.periods[1].len() >= PERIOD_ECHOES_MAX {
            self.periods[0] = std::mem::take(&mut self.periods[1]);
            self.period_began += age.min(PERIOD);
        }
    }

    fn take(&mut self, echo: u64) -> bool {
        self.periods.iter_mut().any(|period| {
            let copies = period.remove(&echo).unwrap_or(0);
            period.extend((copies > 1).then(|| (echo, copies - 1)));
            copies > 0
        })
    }
}

#[cfg(test)]
mod tests {
    use mqtt::{Epoch, Properties, QoS};

    use super::*;

    #[test]
    fn each_receiver_claims_each_copy_once_and_only_for_a_while() {
        let (properties, qos) = (Properties::NONE, QoS::AtMostOnce);
        let message = MessageRef {
            topic: "t",
            payload: b"x",
            properties,
            qos,
            retain: false,
            created: Epoch(0),
            expiry: None,
            publisher: b"",
        };
        let claims = [("own", "t"), ("plain", "#"), ("a", "$share/g/t"), ("b", "$share/g/t"), ("other", "u")]
            .map(|(name, filter)| {
                let listener = Listener { name: name.into(), filters: vec![filter.into()] };
                Claim { broker: 1, echoes: vec![listener.echo_of(&message); 3], listener }
            });
        let claimed =
            || claims.each_ref().map(|claim| Some(claim.answer()?.into_iter().filter(|it| *it).count()));
        assert_eq!(claimed(), [None; 5]);
        let (echoes, twice) = (Echoes::of(1), vec![message.to_message(); 2]);
        echoes.expect(&twice, Some("own"));
        assert_eq!(claimed(), [0, 2, 2, 0, 0].map(Some));
        echoes.expect(&twice, None);
        echoes.0.lock().expire(Instant::now() + 2 * PERIOD);
        assert_eq!(claimed(), [Some(0); 5]);
    }
}
