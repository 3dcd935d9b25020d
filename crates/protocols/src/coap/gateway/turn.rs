//! The state that all CoAP clients share, and a client's access to that state while it handles an input.

use std::sync::Weak;

use mqtt::{Now, QoS};

use super::budget::{Body, Budget};
use super::peers::Peers;
use super::values::Values;
use crate::allowance::AmplificationLimiter;
use crate::coap::duplicates::Duplicates;
use crate::datagram::Effects;
use crate::seed::{Random, Seed};
use crate::session::{LossReason, Request, SessionId};

/// The tables of the gateway, apart from its clients.
pub struct GatewayTables {
    pub seed: Seed,
    pub random: Random,
    pub duplicates: Duplicates,
    pub peers: Peers,
    pub allowance: AmplificationLimiter,
    pub values: Values,
    /// Memory budgets for requests that wait for a login. Each IP address uses only one of the budgets.
    pub unverified: [Budget; 8],
    /// The memory budget for open requests and unfinished uploads.
    pub incoming: Budget,
    /// The memory budget for notifications that are queued or being downloaded.
    pub outgoing: Budget,
    pub observations: Budget,
    /// The latest message, so that all its observers share one copy.
    pub latest: Weak<Body>,
    /// Counts messages, to order them across the observations of a client.
    pub arrivals: u64,
}

impl GatewayTables {
    pub fn new(seed: Seed) -> GatewayTables {
        GatewayTables {
            seed,
            random: Random::new(seed),
            duplicates: Duplicates::new(seed),
            peers: Peers::new(seed),
            allowance: AmplificationLimiter::new(seed),
            values: Values::new(seed),
            unverified: std::array::from_fn(|_| Budget::new(4 << 20)),
            incoming: Budget::new(256 << 20),
            outgoing: Budget::new(256 << 20),
            observations: Budget::new(256 << 20),
            latest: Weak::new(),
            arrivals: 0,
        }
    }
}

/// Everything that a client needs from outside while it handles one input: its session, the time, shared tables, effects.
pub struct ClientEnvironment<'a> {
    pub session: SessionId,
    pub now: Now,
    pub shared: &'a mut GatewayTables,
    pub fx: &'a mut dyn Effects,
}

impl ClientEnvironment<'_> {
    pub fn send_to_broker(&mut self, request: Request<'_>) {
        self.fx.request(self.session, request);
    }

    pub fn report_dropped(&mut self, topic: &str, loss: LossReason) {
        self.send_to_broker(Request::Dropped { topic, qos: QoS::AtMostOnce, loss });
    }
}
