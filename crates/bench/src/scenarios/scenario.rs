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
    /// Peers may get larger buffers for it.
    pub has_large_messages: bool,
    /// It may wait for a minute, so the comparison runs it once, and only with FlockMQ.
    pub is_long: bool,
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
    /// An ACL that is checked for each delivery.
    ReadCheck,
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

/// A section of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// Small messages in a row.
    Throughput,
    /// Large messages in a row.
    Large,
    /// Single messages of many devices.
    Single,
    /// Delays of messages.
    Latency,
    /// Clients that connect.
    Connections,
    /// State that a broker holds.
    Memory,
}

impl Topic {
    /// All topics, with their titles.
    pub const ALL: [(Topic, &str); 6] = [
        (Topic::Throughput, "Throughput"),
        (Topic::Large, "Large messages"),
        (Topic::Single, "Single messages"),
        (Topic::Latency, "Latency"),
        (Topic::Connections, "Connections"),
        (Topic::Memory, "Memory"),
    ];
}

impl Scenario {
    /// Returns the topic, which follows from the name.
    pub fn topic(&self) -> Topic {
        match self.name.split_once('-').unwrap_or((self.name, "")) {
            ("devices", _) => Topic::Single,
            ("latency" | "beside", _) => Topic::Latency,
            ("connects" | "storm", _) => Topic::Connections,
            ("idle" | "subs" | "queue" | "return", _) | ("retained", "") => Topic::Memory,
            (_, size) if size.ends_with('k') => Topic::Large,
            _ => Topic::Throughput,
        }
    }

    pub(super) const fn with_large_messages(mut self) -> Scenario {
        self.has_large_messages = true;
        self
    }

    pub(super) const fn long(mut self) -> Scenario {
        self.is_long = true;
        self
    }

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
    Scenario {
        name,
        about,
        needs: Needs::Plain,
        metrics,
        baseline: None,
        suits_relay: false,
        has_large_messages: false,
        is_long: false,
        run,
    }
}
