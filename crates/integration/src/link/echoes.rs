//! An *echo* is a message that this cluster has sent to another broker, and that returns through a subscription of a bridge.
//! The sending node records a hash of the message. The receiving bridge asks the nodes for that hash, and drops the message
//! if one has it (decisions/rules.md#loops-and-echoes). `own_echoes.rs` handles the echoes that return on the connection that sent them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mqtt::topic::{ParsedFilter, matches};
use mqtt::{Message, MessageRef};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::mark;
use super::own_echoes::EchoCounts;

/// A sent message is expected back (as an echo) for one to two periods. A bridge without a query for a period is forgotten.
const PERIOD: Duration = Duration::from_secs(15);
/// Maximum number of distinct expected echoes in one expiry period. At this number the next period starts early.
const PERIOD_ECHOES_MAX: usize = 200_000;

/// The expected echoes of each remote broker, by its key. It is global, because rules and bridges share no other state.
static BROKERS: Mutex<BTreeMap<u64, Arc<ExpectedEchoes>>> = Mutex::new(BTreeMap::new());

/// A bridge of this cluster, with the remote subscriptions through which this cluster's messages may come back.
#[derive(Clone, Serialize, Deserialize)]
pub struct EchoListener {
    /// The name of the bridge, in the form `NODE/BRIDGE`.
    pub name: String,
    pub filters: Vec<String>,
    /// True with MQTT 5.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reads_properties: bool,
}

impl EchoListener {
    /// Returns the name of the subscriber that gets a topic from the remote broker: this bridge, or the filter of its shared
    /// subscription.
    pub(crate) fn receiver_name(&self, topic: &str) -> Option<&str> {
        self.filters.iter().find_map(|text| match ParsedFilter::parse(text, None)? {
            parsed if !matches(parsed.filter(), topic) => None,
            ParsedFilter::Shared { .. } => Some(&**text),
            _ => Some(&*self.name),
        })
    }

    /// The hash under which a received message is registered if it is an echo.
    pub(crate) fn echo_hash(&self, message: &MessageRef<'_>, broker: u64) -> u64 {
        message_fingerprint(
            self.receiver_name(message.topic).unwrap_or(&self.name),
            message,
            mark::has_echo_property(message, broker),
        )
    }
}

fn message_fingerprint(receiver: &str, message: &MessageRef<'_>, is_marked: bool) -> u64 {
    [receiver.as_bytes(), message.topic.as_bytes(), message.payload]
        .iter()
        .fold(is_marked.into(), |seed, part| xxh3_64_with_seed(part, seed))
}

/// A query by which a bridge asks a node which received messages are echoes. It also announces the bridge's subscriptions.
#[derive(Clone, Serialize, Deserialize)]
pub struct EchoQuery {
    pub broker: u64,
    pub listener: EchoListener,
    pub echoes: Vec<u64>,
}

impl EchoQuery {
    /// Tells for each message hash whether this node has sent that message, and removes the matching entry. Returns `None`
    /// if the node has no sink for the broker.
    pub fn answer(&self) -> Option<Vec<bool>> {
        let (echoes, now) = (ExpectedEchoes::for_broker(self.broker), Instant::now());
        let mut state = echoes.0.lock();
        state.expire(now);
        state.listeners.insert(self.listener.name.clone(), (self.listener.clone(), now));
        // `BROKERS` and this function hold one reference each, so any further reference belongs to a sink.
        (Arc::strong_count(&echoes) > 2)
            .then(|| self.echoes.iter().map(|echo| state.take_expected_echo(*echo)).collect())
    }
}

/// The echoes that this node expects from one broker.
pub(crate) struct ExpectedEchoes(Mutex<State>);

struct State {
    broker: u64,
    listeners: BTreeMap<String, (EchoListener, Instant)>,
    /// The number of expected echoes for each message hash, in the previous and the current expiry `PERIOD`.
    periods: [EchoCounts; 2],
    period_began: Instant,
}

impl ExpectedEchoes {
    pub fn for_broker(broker: u64) -> Arc<ExpectedEchoes> {
        let (mut all, now) = (BROKERS.lock(), Instant::now());
        all.retain(|_, echoes| {
            let mut state = echoes.0.lock();
            state.expire(now);
            Arc::strong_count(echoes) > 1 || !state.listeners.is_empty()
        });
        let new = || State { broker, listeners: BTreeMap::new(), periods: Default::default(), period_began: now };
        all.entry(broker).or_insert_with(|| Arc::new(ExpectedEchoes(Mutex::new(new())))).clone()
    }

    /// Records that the messages may come back (as echoes) to each subscribed bridge except `no_local`. Returns the index
    /// and the hash of each such message. It gets the echo property if the sender and all these bridges have MQTT 5.0.
    pub fn register_expected(
        &self,
        messages: &mut [Message],
        no_local: Option<&str>,
        is_v5: bool,
    ) -> Vec<(usize, u64)> {
        let (mut state, mut expected) = (self.0.lock(), Vec::new());
        state.expire(Instant::now());
        for (at, message) in messages.iter_mut().enumerate() {
            let (view, mut receivers, mut is_marked) = (message.view(), BTreeSet::new(), is_v5);
            for (listener, _) in state.listeners.values() {
                if let Some(receiver) = listener.receiver_name(view.topic).filter(|it| Some(*it) != no_local) {
                    receivers.insert(receiver);
                    is_marked &= listener.reads_properties;
                }
            }
            expected.extend(receivers.iter().map(|receiver| (at, message_fingerprint(receiver, &view, is_marked))));
            if is_marked && !receivers.is_empty() {
                *message = mark::with_echo_property(&view, state.broker);
            }
        }
        expected.iter().for_each(|(_, echo)| *state.periods[1].0.entry(*echo).or_default() += 1);
        expected
    }

    /// Returns the index and hash of each message that the bridge `name` would get back through its own subscriptions.
    pub fn hashes_for_bridge(&self, messages: &[Message], name: &str) -> Vec<(usize, u64)> {
        let state = self.0.lock();
        let Some((listener, _)) = state.listeners.get(name) else { return Vec::new() };
        let own = messages
            .iter()
            .map(Message::view)
            .enumerate()
            .filter(|(_, message)| listener.receiver_name(message.topic) == Some(name));
        own.map(|(at, message)| (at, message_fingerprint(name, &message, false))).collect()
    }

    pub fn cancel_expected(&self, echoes: impl Iterator<Item = u64>) {
        let mut state = self.0.lock();
        for echo in echoes {
            state.take_expected_echo(echo);
        }
    }
}

impl State {
    fn expire(&mut self, now: Instant) {
        self.listeners.retain(|_, (_, heard)| now - *heard < PERIOD);
        let age = now - self.period_began;
        if age >= 2 * PERIOD {
            (self.periods, self.period_began) = (Default::default(), now);
        } else if age >= PERIOD || self.periods[1].0.len() >= PERIOD_ECHOES_MAX {
            self.periods[0] = std::mem::take(&mut self.periods[1]);
            self.period_began += age.min(PERIOD);
        }
    }

    fn take_expected_echo(&mut self, echo: u64) -> bool {
        self.periods.iter_mut().any(|period| period.take(echo))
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
        let claims = [("own", "t"), ("plain", "#"), ("a", "$share/g/t"), ("b", "$share/g/t"), ("other", "u")].map(
            |(name, filter)| {
                let listener =
                    EchoListener { name: name.into(), filters: vec![filter.into()], reads_properties: name != "b" };
                EchoQuery { broker: 1, echoes: vec![listener.echo_hash(&message, 1); 3], listener }
            },
        );
        let claimed = || claims.each_ref().map(|claim| Some(claim.answer()?.into_iter().filter(|it| *it).count()));
        assert_eq!(claimed(), [None; 5]);
        let (echoes, mut twice) = (ExpectedEchoes::for_broker(1), vec![message.to_message(); 2]);
        echoes.register_expected(&mut twice, Some("own"), true);
        assert_eq!(claimed(), [0, 2, 2, 0, 0].map(Some));
        echoes.register_expected(&mut twice, None, false);
        echoes.0.lock().expire(Instant::now() + 2 * PERIOD);
        assert_eq!(claimed(), [Some(0); 5]);
    }
}
