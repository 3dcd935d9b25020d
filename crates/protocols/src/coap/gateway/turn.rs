//! The state that all clients share, and the view of one client on it.

use std::sync::Weak;

use mqtt::{Now, QoS};

use super::budget::{Body, Budget};
use super::peers::Peers;
use super::values::Values;
use crate::allowance::Allowance;
use crate::coap::duplicates::Duplicates;
use crate::datagram::Effects;
use crate::seed::{Random, Seed};
use crate::session::{Loss, Request, SessionId};

/// The tables of the gateway, apart from its clients.
pub struct Shared {
    pub seed: Seed,
    pub random: Random,
    pub duplicates: Duplicates,
    pub peers: Peers,
    pub allowance: Allowance,
    pub values: Values,
    /// Requests that wait for a login. An IP address can use only one of these.
    pub strangers: [Budget; 8],
    /// Open requests and unfinished uploads.
    pub incoming: Budget,
    /// Notifications that wait or are being downloaded.
    pub outgoing: Budget,
    pub observations: Budget,
    /// The latest message, so that all its observers share one copy.
    pub latest: Weak<Body>,
    /// Counts messages, to order them across the observations of a client.
    pub arrivals: u64,
}

impl Shared {
    pub fn new(seed: Seed) -> Shared {
        Shared {
            seed,
            random: Random::new(seed),
            duplicates: Duplicates::new(seed),
            peers: Peers::new(seed),
            allowance: Allowance::new(seed),
            values: Values::new(seed),
            strangers: std::array::from_fn(|_| Budget::new(4 << 20)),
            incoming: Budget::new(256 << 20),
            outgoing: Budget::new(256 << 20),
            observations: Budget::new(256 << 20),
            latest: Weak::new(),
            arrivals: 0,
        }
    }
}

/// The world of a client while it handles one input.
pub struct Turn<'a> {
    pub session: SessionId,
    pub now: Now,
    pub shared: &'a mut Shared,
    pub fx: &'a mut dyn Effects,
}

impl Turn<'_> {
    pub fn ask(&mut self, request: Request<'_>) {
        self.fx.request(self.session, request);
    }

    pub fn report(&mut self, topic: &str, loss: Loss) {
        self.ask(Request::Dropped { topic, qos: QoS::AtMostOnce, loss });
    }
}
