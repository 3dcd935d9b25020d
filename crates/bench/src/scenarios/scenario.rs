//! The description of a load.

use super::metrics::{Metric, Metrics};
use super::options::RunOptions;
use crate::Fallible;

/// A load for a broker.
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// Description for the report.
    pub about: &'static str,
    /// Requirements on the broker.
    pub needs: Needs,
    /// Values that the comparison shows.
    pub metrics: &'static [Metric],
    /// The same load on one core and one node. This scenario should cost little more.
    pub baseline: Option<&'static str>,
    /// The relay knows enough MQTT for it.
    pub suits_relay: bool,
    /// Runs it.
    pub run: fn(&RunOptions) -> Fallible<Metrics>,
}

/// Requirements of a scenario on the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// None.
    Plain,
    /// A TLS listener.
    Tls,
    /// A WebSocket listener.
    WebSocket,
    /// The user of [`crate::fleet::LOGIN`].
    Login,
    /// Persistent sessions that are kept in memory.
    Memory,
    /// Persistent sessions with the durability `quorum`.
    Quorum,
    /// A cluster of two nodes.
    TwoNodes,
    /// A cluster of three nodes.
    Cluster,
    /// The same, but the first node has its core to itself. The others get the time that the load generator leaves of its core.
    Hosts,
    /// A broker that may also use the core of the load generator.
    TwoCores,
}

impl Needs {
    /// Returns the number of nodes.
    pub fn nodes(self) -> usize {
        match self {
            Needs::TwoNodes => 2,
            Needs::Cluster | Needs::Hosts => 3,
            _ => 1,
        }
    }
}

impl Scenario {
    pub(super) const fn with_relay(mut self) -> Scenario {
        self.suits_relay = true;
        self
    }

    pub(super) const fn with_needs(mut self, needs: Needs) -> Scenario {
        self.needs = needs;
        self
    }

    pub(super) const fn with_baseline(mut self, simpler: &'static str) -> Scenario {
        self.baseline = Some(simpler);
        self
    }
}

pub(super) const fn load(
    name: &'static str,
    about: &'static str,
    metrics: &'static [Metric],
    run: fn(&RunOptions) -> Fallible<Metrics>,
) -> Scenario {
    Scenario { name, about, needs: Needs::Plain, metrics, baseline: None, suits_relay: false, run }
}
