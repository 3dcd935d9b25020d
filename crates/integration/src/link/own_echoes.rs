//! The echoes of the messages that a bridge has sent on its own connection (decisions/rules.md#loops-and-echoes).
//!
//! Before MQTT 5.0, a client cannot control whether the broker sends its own messages back. So an echo is expected only
//! until the broker has sent all pending messages, and no echo is expected from a broker that is known to return none.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use connectors::mqtt::{Client, Status};
use mqtt::Message;
use parking_lot::Mutex;
use pipeline::order_key;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// Extra wait for echoes (own messages sent back) from a broker that returns them, as it may read them from disk.
const GRACE: Duration = Duration::from_millis(500);
/// Maximum time to wait until the broker has sent all its pending messages.
const DRAIN_LIMIT: Duration = Duration::from_secs(15);
/// Pause in echo tracking after each check, for a broker that does not send own messages back. The pause saves pings.
const REST: Duration = Duration::from_secs(1);
/// Maximum number of consecutive checks in which an echo may be missing before the broker counts as returning none.
const CREDIT_MAX: u32 = 32;
/// Number of distinct messages that must return in a row before a broker without echoes is reclassified as echoing.
const RETURNS_MIN: usize = 8;
/// Maximum number of distinct sent messages tracked at a time. Further messages that come back arrive as duplicates.
const ROUND_MAX: usize = 200_000;
/// Maximum number of topics that are tracked individually, and the time until a topic with a missing echo is tracked again.
const TOPICS_MAX: usize = 10_000;
const RETRY_TOPIC: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct OwnEchoes {
    state: Mutex<State>,
    has_sent: Notify,
}

#[derive(Default)]
struct State {
    /// Sent messages that the current check expects back. `sent` is for the next check; `in_flight` is unacknowledged.
    due: EchoCounts,
    sent: EchoCounts,
    in_flight: EchoCounts,
    broker: EchoBehaviour,
    /// The hashes of the topics whose messages have come back on this connection. `missing` has the topics whose messages
    /// have not, perhaps because the broker's ACL drops them.
    returning: HashSet<u32>,
    missing: HashMap<u32, Instant>,
}

/// Whether the remote broker returns the bridge's own messages, as observed on the current connection.
#[derive(Default)]
enum EchoBehaviour {
    #[default]
    Unknown,
    /// The broker returns echoes. Each echo increases `credit`, and each check with a missing echo decreases it.
    Echoing { credit: u32 },
    /// The broker sends no own messages back. `returned` has those that came back anyway, since the last that did not.
    Silent { returned: HashSet<u64>, rests_until: Instant },
}

/// A multiset of message hashes: the number of expected copies of each.
#[derive(Default)]
pub(super) struct EchoCounts(pub HashMap<u64, u32>);

/// The expected echoes of a batch in flight, with the indexes of their messages. Dropping this guard cancels them.
pub(crate) struct InFlightEchoes<'a>(&'a OwnEchoes, Vec<(usize, u64)>);

/// The hash of an echo. Its upper 32 bits are a hash of the topic.
pub(crate) fn own_echo_hash(message: &Message, fingerprint: u64) -> u64 {
    (order_key(message.view().topic.as_bytes()) << 32) | (fingerprint >> 32)
}

fn topic_hash(echo: u64) -> u32 {
    (echo >> 32) as u32
}

impl OwnEchoes {
    pub(crate) fn register_expected(&self, echoes: impl FnOnce() -> Vec<(usize, u64)>) -> InFlightEchoes<'_> {
        let rests = matches!(self.state.lock().broker, EchoBehaviour::Silent { rests_until, .. } if Instant::now() < rests_until);
        let mut echoes = if rests { Vec::new() } else { echoes() };
        let mut state = self.state.lock();
        echoes.retain(|(_, echo)| state.expects_echo_for_topic(topic_hash(*echo)));
        echoes.iter().for_each(|(_, echo)| state.in_flight.add(*echo));
        InFlightEchoes(self, echoes)
    }

    /// Returns true if a received message with this hash is an echo, and consumes the expected copy.
    pub fn take_if_echo(&self, echo: u64) -> bool {
        let State { due, sent, in_flight, broker, returning, missing } = &mut *self.state.lock();
        if !(due.take(echo) || sent.take(echo) || in_flight.take(echo)) {
            return false;
        }
        missing.remove(&topic_hash(echo));
        returning.extend((returning.len() < TOPICS_MAX).then(|| topic_hash(echo)));
        match broker {
            EchoBehaviour::Unknown => *broker = EchoBehaviour::Echoing { credit: 1 },
            EchoBehaviour::Echoing { credit } => *credit = CREDIT_MAX.min(*credit + 1),
            EchoBehaviour::Silent { returned, .. } => {
                returned.insert(echo);
                if returned.len() >= RETURNS_MIN {
                    *broker = EchoBehaviour::Echoing { credit: 1 };
                }
                return false;
            }
        }
        true
    }

    /// Whether the broker returns the messages of this connection. `None` while that is not known yet.
    pub fn returns_own_messages(&self) -> Option<bool> {
        let state = self.state.lock();
        match state.broker {
            EchoBehaviour::Unknown => (!state.missing.is_empty()).then_some(false),
            EchoBehaviour::Echoing { .. } => Some(true),
            EchoBehaviour::Silent { .. } => Some(false),
        }
    }

    /// Runs forever, and discards the expected echoes that the broker has not returned.
    pub async fn expire_missing_echoes(self: Arc<Self>, client: Arc<Client>) {
        let rounds = async {
            loop {
                self.has_sent.notified().await;
                self.state.lock().begin_echo_check();
                if self.returns_own_messages() == Some(true) {
                    sleep(GRACE).await;
                }
                let is_waiting = !self.state.lock().due.0.is_empty();
                if is_waiting {
                    let _ = timeout(DRAIN_LIMIT, client.wait_drained()).await;
                }
                self.state.lock().end_echo_check(Instant::now());
            }
        };
        // The broker may have other settings on the next connection.
        let connections = async {
            let mut status = client.status();
            while status.changed().await.is_ok() {
                if matches!(*status.borrow_and_update(), Status::Down(_)) {
                    let state = &mut *self.state.lock();
                    (state.broker, state.returning, state.missing) = Default::default();
                }
            }
        };
        tokio::join!(rounds, connections);
    }
}

impl State {
    fn begin_echo_check(&mut self) {
        self.due = std::mem::take(&mut self.sent);
    }

    fn expects_echo_for_topic(&self, topic: u32) -> bool {
        self.missing.get(&topic).is_none_or(|since| match self.broker {
            EchoBehaviour::Unknown => false,
            EchoBehaviour::Echoing { .. } => since.elapsed() >= RETRY_TOPIC,
            EchoBehaviour::Silent { .. } => true,
        })
    }

    /// Ends a check for missing echoes. If a topic has never returned an echo, only that topic is marked as having none. But
    /// with two such topics and no returning topic, the missing echoes count against the whole broker.
    fn end_echo_check(&mut self, now: Instant) {
        let mut blames_broker = false;
        for topic in std::mem::take(&mut self.due).0.into_keys().map(topic_hash) {
            let is_alone = !self.returning.contains(&topic) && self.missing.len() < TOPICS_MAX;
            self.missing.extend(is_alone.then_some((topic, now)));
            blames_broker |= !is_alone || (self.returning.is_empty() && self.missing.len() > 1);
        }
        if blames_broker {
            self.broker = match self.broker {
                EchoBehaviour::Echoing { credit: credit @ 1.. } => EchoBehaviour::Echoing { credit: credit - 1 },
                _ => EchoBehaviour::Silent { returned: HashSet::new(), rests_until: now + REST },
            };
        }
    }
}

impl EchoCounts {
    fn add(&mut self, echo: u64) {
        if self.0.len() < ROUND_MAX {
            *self.0.entry(echo).or_default() += 1;
        }
    }

    pub fn take(&mut self, echo: u64) -> bool {
        let copies = self.0.remove(&echo).unwrap_or(0);
        self.0.extend((copies > 1).then(|| (echo, copies - 1)));
        copies > 0
    }
}

impl InFlightEchoes<'_> {
    /// Passes the messages that the broker has accepted on to the next check, which expects their echoes.
    pub fn finish(mut self, is_taken: impl Fn(usize) -> bool) {
        let mut state = self.0.state.lock();
        for (at, echo) in self.1.drain(..) {
            if state.in_flight.take(echo) && is_taken(at) {
                state.sent.add(echo);
            }
        }
        if !state.sent.0.is_empty() {
            self.0.has_sent.notify_one();
        }
    }
}

impl Drop for InFlightEchoes<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        self.1.iter().for_each(|(_, echo)| _ = state.in_flight.take(*echo));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends a message, and returns whether an equal one within its round is dropped.
    fn round(own: &OwnEchoes, echo: u64, comes_back: bool) -> bool {
        own.register_expected(|| vec![(0, echo)]).finish(|_| true);
        own.state.lock().begin_echo_check();
        let is_dropped = comes_back && own.take_if_echo(echo);
        own.state.lock().end_echo_check(Instant::now() - REST);
        is_dropped
    }

    #[test]
    fn an_echo_is_dropped_once_and_only_within_its_round() {
        let own = OwnEchoes::default();
        assert_eq!([round(&own, 1, true), own.take_if_echo(1)], [true, false]);
        assert_eq!([round(&own, 2, false), own.take_if_echo(2), round(&own, 3, true)], [false, false, true]);
        own.register_expected(|| vec![(0, 4)]).finish(|_| false);
        drop(own.register_expected(|| vec![(0, 5)]));
        assert_eq!([own.take_if_echo(4), own.take_if_echo(5)], [false; 2]);
    }

    #[test]
    fn nothing_is_dropped_from_a_silent_broker_until_many_different_messages_return() {
        let own = OwnEchoes::default();
        [0, 1 << 32].into_iter().for_each(|echo| _ = round(&own, echo, false));
        assert!((0..100).all(|number| !round(&own, number % 2, true)));
        assert_eq!(own.returns_own_messages(), Some(false));
        assert!((2..8).all(|number| !round(&own, number, true)));
        assert!(round(&own, 8, true));
    }

    #[test]
    fn a_topic_that_never_returns_says_nothing_about_the_others() {
        let (own, denied) = (OwnEchoes::default(), 1 << 32);
        round(&own, denied, false);
        assert_eq!((own.returns_own_messages(), round(&own, denied, true)), (Some(false), false));
        for number in 0..100 {
            assert!(round(&own, number % 2, true));
            (2..5).for_each(|topic| _ = round(&own, (topic << 32) + number, false));
        }
    }
}
