//! The description of a device, and the lines of JSON between the main process and its generators.

use std::io::{self, BufRead};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::balancer::{Choice, Steering};
use super::message::{Message, Presence, Publication};

/// Time between two looks at what is due, and the longest that an order waits.
pub(crate) const TURN: Duration = Duration::from_millis(2);

/// The settings of all generators of a fleet.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Setup {
    pub addresses: Vec<SocketAddr>,
    pub choice: Choice,
    pub seed: u64,
    /// Devices also report each attempt and each packet.
    pub is_traced: bool,
}

/// A device, or a consumer that is no client: a shared group or a table.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Spec {
    pub client_id: String,
    pub speaks_v5: bool,
    /// User name and password.
    pub login: Option<(String, String)>,
    pub is_clean: bool,
    pub session_expiry: u32,
    pub keep_alive: u16,
    pub ping_after: Duration,
    pub will: Option<Will>,
    /// Filter and QoS. The device subscribes once for each session.
    pub subscription: Option<(String, u8)>,
    /// The consumer that its deliveries count for, in place of itself.
    pub group: Option<usize>,
    pub sequence: Sequence,
    /// Its deliveries count for the latency.
    pub is_timed: bool,
    /// Messages that it has in flight at most.
    pub window: usize,
    /// Milliseconds without an answer after which it gives up a connection.
    pub patience: Range<u64>,
    /// Milliseconds before the next attempt. The end doubles with each failure, up to so many times.
    pub pause: Range<u64>,
    pub doublings: u32,
    /// It sends a message again after a refusal, and in a new session.
    pub insists: bool,
    /// It delays its packets, so that a fault finds exchanges in each of their steps.
    pub is_slow: bool,
    /// It ends and renews its subscription at random times, also after a refusal.
    pub changes: bool,
    /// It stays away if it loses its connection while the fleet has sleepers.
    pub is_sleeper: bool,
}

impl Spec {
    /// A persistent client that hardly pings, and reconnects within a second.
    pub fn new(client_id: impl Into<String>) -> Spec {
        Spec {
            client_id: client_id.into(),
            speaks_v5: true,
            session_expiry: 7_200,
            keep_alive: 3_600,
            ping_after: Duration::from_secs(3_600),
            window: 20,
            // This exceeds the longest wait of a node for its quorum.
            patience: 45_000..45_001,
            pause: 100..1_000,
            ..Spec::default()
        }
    }

    pub(super) fn connects_once(&self) -> bool {
        matches!(self.will, Some(Will::Once(..)))
    }

    pub fn subscribing(self, filter: impl Into<String>, qos: u8) -> Spec {
        Spec { subscription: Some((filter.into(), qos)), ..self }
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Will {
    /// [`Presence::Offline`] to this topic.
    Plain(String),
    /// The same, but retained. After each CONNACK the device also publishes [`Presence::Online`] there.
    Announced(String),
    /// A message with its delay in seconds. The device connects only once, and leaves without DISCONNECT.
    Once(Publication, u32),
}

/// The messages of one publisher that have to reach a consumer in order.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Sequence {
    #[default]
    OfTopic,
    All,
    /// For a shared group, because a member may inherit the messages of another. [MQTT-4.6.0-6]
    None,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Input {
    Begin { part: usize, speaks_v5: bool, setup: Setup, steering: Steering },
    Add(usize, Box<Spec>),
    Order(usize, Order),
    Steer(Steering),
    Lose(usize),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Order {
    Come,
    Leave,
    Publish(Publication),
    /// Sends a probe with QoS 0 to this topic.
    Probe(String),
    Ping,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Output {
    Report(usize, Report),
    Steered,
}

/// An observation of a device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Report {
    /// It got a positive CONNACK, which says whether its session is present.
    Connected(bool),
    /// It has its subscription, and its announcement is acknowledged.
    Ready {
        node: usize,
        connection: u64,
    },
    /// Its connection or its attempt has ended for this cause.
    Closed(String),
    /// It has ended its connection of its own accord.
    Left,
    /// It stays away after this connection.
    Asleep(u64),
    /// Its node has died with its session.
    Stranded,
    /// A device that changes its subscription is about to send a SUBSCRIBE or an UNSUBSCRIBE.
    Changing,
    Subscribed,
    Unsubscribed,
    /// By a PUBACK or PUBREC, and a will by its CONNACK. The time counts from the first attempt.
    Acknowledged {
        message: Message,
        micros: u64,
    },
    Refused,
    /// It has given up a message together with its session.
    Abandoned,
    /// The message was passed to its application.
    Delivered {
        message: Message,
        topic: String,
        qos: u8,
        micros: u64,
    },
    /// It got an announcement or a will on this topic.
    Saw(String, Presence),
    Probed,
    Pong,
    /// It got what this describes, which no broker may send.
    Corrupt(String),
    /// A line that only the history needs.
    Note(String),
}

pub(super) fn encode(line: &impl Serialize) -> String {
    serde_json::to_string(line).expect("the lines have no maps") + "\n"
}

pub(super) fn read<T: DeserializeOwned>(input: impl BufRead) -> impl Iterator<Item = io::Result<T>> {
    input.lines().map(|line| Ok(serde_json::from_str(&line?)?))
}
