//! The echoes of the messages that a bridge has sent on its own connection (ADR 0067).
//!
//! Before MQTT 5.0 a client cannot ask whether the broker returns them. So an echo is expected only until the broker has sent all that
//! it had for the connection, and not at all from a broker that has shown to return none.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use connectors::mqtt::{Client, Status};
use mqtt::Message;
use parking_lot::Mutex;
use pipeline::order_key;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// Further time for the echoes of a broker that has returned others. It may have to read them from a disk.
const GRACE: Duration = Duration::from_millis(500);
/// The longest wait for a pause in the messages of the broker.
const DRAIN_LIMIT: Duration = Duration::from_secs(15);
/// A broker that returns nothing is not watched for so long after each round, which saves pings.
const REST: Duration = Duration::from_secs(1);
/// Rounds with a missing echo that a broker may have in a row, for example because its ACL drops a topic.
const CREDIT_MAX: u32 = 32;
/// Different messages that have to come back in a row to show that a broker echoes after all.
const RETURNS_MIN: usize = 8;
/// Different messages in one round. The echoes of further ones arrive as copies.
const ROUND_MAX: usize = 200_000;
/// Topics that are judged one by one, and the time after which a broker that echoes gets another chance for one.
const TOPICS_MAX: usize = 10_000;
const RETRY_TOPIC: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct OwnEchoes {
    state: Mutex<State>,
    has_sent: Notify,
}

#[derive(Default)]
struct State {
    /// The expected echoes: of the running round, of the next one, and of messages without an acknowledgement.
    due: Copies,
    sent: Copies,
    in_flight: Copies,
    broker: Behaviour,
    /// The topics that have come back on this connection, and those that never did. The broker's ACL may drop these.
    returning: HashSet<u32>,
    missing: HashMap<u32, Instant>,
}

/// The conduct of the broker on the present connection.
#[derive(Default)]
enum Behaviour {
    #[default]
    Unknown,
    /// Each echo adds to the credit, and each round with a missing one takes from it.
    Echoing { credit: u32 },
    /// It has the messages that have come back since the last missing echo.
    Silent { returned: HashSet<u64>, rests_until: Instant },
}

/// The number of copies of each hash.
#[derive(Default)]
struct Copies(HashMap<u64, u32>);

/// The echoes of a batch in flight, with the positions of their messages. Dropping it withdraws them.
pub(super) struct Sending<'a>(&'a OwnEchoes, Vec<(usize, u64)>);

/// The hash of an echo. Its upper half stands for the topic.
pub(crate) fn echo_of(message: &Message, fingerprint: u64) -> u64 {
    (order_key(message.view().topic.as_bytes()) << 32) | (fingerprint >> 32)
}

fn topic_of(echo: u64) -> u32 {
    (echo >> 32) as u32
}

impl OwnEchoes {
    pub(super) fn expect(&self, echoes: impl FnOnce() -> Vec<(usize, u64)>) -> Sending<'_> {
        let rests = matches!(self.state.lock().broker, Behaviour::Silent { rests_until, .. } if Instant::now() < rests_until);
        let mut echoes = if rests { Vec::new() } else { echoes() };
        let mut state = self.state.lock();
        echoes.retain(|(_, echo)| state.may_return(topic_of(*echo)));
        echoes.iter().for_each(|(_, echo)| state.in_flight.add(*echo));
        Sending(self, echoes)
    }

    /// True if a received message with this hash is an echo.
    pub fn claim(&self, echo: u64) -> bool {
        let State { due, sent, in_flight, broker, returning, missing } = &mut *self.state.lock();
        if !(due.take(echo) || sent.take(echo) || in_flight.take(echo)) {
            return false;
        }
        missing.remove(&topic_of(echo));
        returning.extend((returning.len() < TOPICS_MAX).then(|| topic_of(echo)));
        match broker {
            Behaviour::Unknown => *broker = Behaviour::Echoing { credit: 1 },
            Behaviour::Echoing { credit } => *credit = CREDIT_MAX.min(*credit + 1),
            Behaviour::Silent { returned, .. } => {
                returned.insert(echo);
                if returned.len() >= RETURNS_MIN {
                    *broker = Behaviour::Echoing { credit: 1 };
                }
                return false;
            }
        }
        true
    }

    /// Whether the broker returns the messages of this connection, if it has shown that.
    pub fn broker_echoes(&self) -> Option<bool> {
        let state = self.state.lock();
        match state.broker {
            Behaviour::Unknown => (!state.missing.is_empty()).then_some(false),
            Behaviour::Echoing { .. } => Some(true),
            Behaviour::Silent { .. } => Some(false),
        }
    }

    /// Ends the expectations that the broker has not met, for as long as it is polled.
    pub async fn watch(self: Arc<Self>, client: Arc<Client>) {
        let rounds = async {
            loop {
                self.has_sent.notified().await;
                self.state.lock().begin_round();
                if self.broker_echoes() == Some(true) {
                    sleep(GRACE).await;
                }
                let is_waiting = !self.state.lock().due.0.is_empty();
                if is_waiting {
                    let _ = timeout(DRAIN_LIMIT, client.drained()).await;
                }
                self.state.lock().end_round(Instant::now());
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
    fn begin_round(&mut self) {
        self.due = std::mem::take(&mut self.sent);
    }

    fn may_return(&self, topic: u32) -> bool {
        self.missing.get(&topic).is_none_or(|since| match self.broker {
            Behaviour::Unknown => false,
            Behaviour::Echoing { .. } => since.elapsed() >= RETRY_TOPIC,
            Behaviour::Silent { .. } => true,
        })
    }

    /// A topic that has never come back says nothing about the others, unless it is the second one of a broker that has returned none.
    fn end_round(&mut self, now: Instant) {
        let mut blames_broker = false;
        for topic in std::mem::take(&mut self.due).0.into_keys().map(topic_of) {
            let is_alone = !self.returning.contains(&topic) && self.missing.len() < TOPICS_MAX;
            self.missing.extend(is_alone.then_some((topic, now)));
            blames_broker |= !is_alone || (self.returning.is_empty() && self.missing.len() > 1);
        }
        if blames_broker {
            self.broker = match self.broker {
                Behaviour::Echoing { credit: credit @ 1.. } => Behaviour::Echoing { credit: credit - 1 },
                _ => Behaviour::Silent { returned: HashSet::new(), rests_until: now + REST },
            };
        }
    }
}

impl Copies {
    fn add(&mut self, echo: u64) {
        if self.0.len() < ROUND_MAX {
            *self.0.entry(echo).or_default() += 1;
        }
    }

    fn take(&mut self, echo: u64) -> bool {
        let copies = self.0.remove(&echo).unwrap_or(0);
        self.0.extend((copies > 1).then(|| (echo, copies - 1)));
        copies > 0
    }
}

impl Sending<'_> {
    /// The echoes of the messages that the broker has taken join the next round.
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

impl Drop for Sending<'_> {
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
        own.expect(|| vec![(0, echo)]).finish(|_| true);
        own.state.lock().begin_round();
        let is_dropped = comes_back && own.claim(echo);
        own.state.lock().end_round(Instant::now() - REST);
        is_dropped
    }

    #[test]
    fn an_echo_is_dropped_once_and_only_within_its_round() {
        let own = OwnEchoes::default();
        assert_eq!([round(&own, 1, true), own.claim(1)], [true, false]);
        assert_eq!([round(&own, 2, false), own.claim(2), round(&own, 3, true)], [false, false, true]);
        own.expect(|| vec![(0, 4)]).finish(|_| false);
        drop(own.expect(|| vec![(0, 5)]));
        assert_eq!([own.claim(4), own.claim(5)], [false; 2]);
    }

    #[test]
    fn nothing_is_dropped_from_a_silent_broker_until_many_different_messages_return() {
        let own = OwnEchoes::default();
        [0, 1 << 32].into_iter().for_each(|echo| _ = round(&own, echo, false));
        assert!((0..100).all(|number| !round(&own, number % 2, true)));
        assert_eq!(own.broker_echoes(), Some(false));
        assert!((2..8).all(|number| !round(&own, number, true)));
        assert!(round(&own, 8, true));
    }

    #[test]
    fn a_topic_that_never_returns_says_nothing_about_the_others() {
        let (own, denied) = (OwnEchoes::default(), 1 << 32);
        round(&own, denied, false);
        assert_eq!((own.broker_echoes(), round(&own, denied, true)), (Some(false), false));
        for number in 0..100 {
            assert!(round(&own, number % 2, true));
            (2..5).for_each(|topic| _ = round(&own, (topic << 32) + number, false));
        }
    }
}
