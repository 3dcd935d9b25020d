//! The description of a load: a row of a table, with its setup and its figures.

mod metrics;
mod options;
mod rounds;

use crate::Fallible;
use crate::cluster::{Cluster, Kind, Needs, Profile, Setup};
pub(crate) use metrics::{
    FAULTS, Goal, Metric, Metrics, faults, figures, higher, label, lower, micros, millis, noted, ratio, throughput,
};
pub(crate) use options::RunOptions;
pub(crate) use rounds::{await_request, repeat};

/// A load for a broker.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    /// Its name on the command line.
    pub name: &'static str,
    /// Description for the report.
    pub about: &'static str,
    /// `PAGE` or `PAGE/PART` of the manual.
    pub table: &'static str,
    pub setup: Setup<'static>,
    /// Values that the report shows.
    pub metrics: &'static [Metric],
    /// A simpler load, to which the report relates the values. Both share their rounds.
    pub baseline: Option<&'static str>,
    /// The other brokers that can run it.
    pub peers: &'static [Kind],
    /// The relay knows enough MQTT for it.
    pub suits_relay: bool,
    /// The usual number of rounds. Without it they go on until the ratios are settled.
    pub rounds: Option<usize>,
    /// The usual length of a round, if that runs for a time.
    pub secs: f64,
    pub work: Work,
}

/// Measures one round on new nodes, or several with [`repeat`].
#[derive(Clone, Copy)]
pub(crate) enum Work {
    /// It has only clients, so `emqx_bench run` can aim it at any broker.
    Clients(fn(&RunOptions) -> Fallible<Metrics>),
    /// It also operates the nodes.
    Nodes(fn(&RunOptions, &mut Cluster) -> Fallible<Metrics>),
}

/// Returns a load of the comparison of brokers.
pub(crate) const fn load(
    name: &'static str,
    about: &'static str,
    metrics: &'static [Metric],
    run: fn(&RunOptions) -> Fallible<Metrics>,
) -> Load {
    let compared = table("compare", Setup::new(Profile::Compared, 1), metrics);
    let peers = &[Kind::Mosquitto, Kind::FlashMq, Kind::Emqx44];
    Load { name, about, peers, rounds: None, secs: 0.15, work: Work::Clients(run), ..compared }
}

/// Returns what the rows of another table have in common. [`Load::row`] makes a load of it.
pub(crate) const fn table(table: &'static str, setup: Setup<'static>, metrics: &'static [Metric]) -> Load {
    let work = Work::Clients(|_| Err("a table is no load".into()));
    Load {
        name: "",
        about: "",
        table,
        setup,
        metrics,
        baseline: None,
        peers: &[],
        suits_relay: false,
        rounds: Some(3),
        secs: 2.0,
        work,
    }
}

impl Load {
    pub const fn row(
        self,
        name: &'static str,
        about: &'static str,
        run: fn(&RunOptions, &mut Cluster) -> Fallible<Metrics>,
    ) -> Load {
        Load { name, about, work: Work::Nodes(run), ..self }
    }

    pub const fn on(self, setup: Setup<'static>) -> Load {
        Load { setup, ..self }
    }

    pub const fn beside(self, peers: &'static [Kind]) -> Load {
        Load { peers, ..self }
    }

    pub const fn in_rounds(self, count: usize, secs: f64) -> Load {
        Load { rounds: Some(count), secs, ..self }
    }

    /// It takes long, so it runs once, and only with FlockMQ.
    pub const fn once(self) -> Load {
        Load { rounds: Some(1), peers: &[], ..self }
    }

    pub const fn on_nodes(self, nodes: usize) -> Load {
        Load { setup: Setup { nodes, ..self.setup }, peers: &[], ..self }
    }

    pub const fn with_needs(self, needs: Needs) -> Load {
        let peers: &[Kind] = match needs {
            Needs::TwoCores => &[Kind::FlashMq, Kind::Emqx44],
            Needs::ReadCheck => &[Kind::Mosquitto],
            Needs::Disk => &[],
            _ => self.peers,
        };
        Load { setup: self.setup.needing(needs), peers, ..self }
    }

    pub const fn with_large_messages(self) -> Load {
        self.on(Setup { has_large_messages: true, ..self.setup })
    }

    pub const fn with_relay(self) -> Load {
        Load { suits_relay: true, ..self }
    }

    pub const fn with_baseline(self, simpler: &'static str) -> Load {
        Load { baseline: Some(simpler), ..self }
    }

    /// True for the loads of the comparison of brokers.
    pub fn is_compared(&self) -> bool {
        self.setup.profile == Profile::Compared
    }

    pub fn suits(&self, kind: Kind) -> bool {
        kind == Kind::FlockMq || self.peers.contains(&kind) || (kind == Kind::Relay && self.suits_relay)
    }

    /// Returns the title of its section in the report. In the comparison that follows from the name.
    pub fn section(&self) -> &'static str {
        match self.name.split_once('-').unwrap_or((self.name, "")) {
            _ if !self.is_compared() => self.table,
            ("devices", _) => "Single messages",
            ("latency" | "beside", _) => "Latency",
            ("connects" | "storm", _) => "Connections",
            ("idle" | "subs" | "queue" | "return", _) | ("retained", "") => "Memory",
            (_, size) if size.ends_with('k') => "Large messages",
            _ => "Throughput",
        }
    }
}
