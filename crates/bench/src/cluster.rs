//! Starts brokers on loopback: FlockMQ alone or as a cluster, and its peers. Nodes can be killed, and started again with their data.

mod broker;
mod control;
mod emqx44;
mod install;
mod peers;
mod setup;

use std::fs::File;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::connections::Target;
use crate::daemon::{Daemon, retry, retry_for};
use crate::stream::Layers;
use crate::wire::Version;
use crate::{Fallible, clients, process, tls};
pub(crate) use broker::{Broker, Kind};
pub(crate) use control::{ApiConnection, is_ready};
pub(crate) use setup::{Needs, Profile, Setup};

/// A start under callgrind is slow.
const START_LIMIT: Duration = Duration::from_secs(200);
/// Time for the replicas of one node to move.
const MOVE_LIMIT: Duration = Duration::from_secs(20);

/// The nodes of a broker. Their processes and files are removed when this value is dropped.
pub(crate) struct Cluster {
    pub kind: Kind,
    pub nodes: Vec<Daemon>,
}

impl Cluster {
    /// Starts the processes with their files in `dir`, and neither joins them nor waits for them.
    pub fn spawn(broker: &Broker, setup: Setup<'_>, dir: &Path) -> Fallible<Cluster> {
        let mut nodes = (0..setup.nodes).map(|_| Daemon::create(dir)).collect::<Fallible<Vec<_>>>()?;
        // A known cookie would let other users of the host run code in an Erlang node.
        let mut random = [0; 32];
        File::open("/dev/urandom")?.read_exact(&mut random)?;
        let secret = random.map(|byte| format!("{byte:02x}")).concat();
        for index in 0..nodes.len() {
            let command = install::node(broker, setup, &nodes, index, &secret)?;
            nodes[index].run(command)?;
        }
        Ok(Cluster { kind: broker.kind, nodes })
    }

    /// Starts and joins the nodes, and waits until they serve. One node gets no command, which would map more of its code.
    pub fn start(broker: &Broker, setup: Setup<'_>, dir: &Path) -> Fallible<Cluster> {
        let mut cluster = Cluster::spawn(broker, setup, dir)?;
        for node in &mut cluster.nodes {
            node.await_start(START_LIMIT, |node| match broker.kind {
                // These two open their ports before they serve.
                Kind::FlockMq | Kind::Emqx44 => node.output().contains("is running now"),
                // Its sessions need a leader. Its client ids cannot have dots.
                Kind::Nats => {
                    clients::resume(node.address(), &node.name().replace('.', "-"), 0, Duration::from_secs(5)).is_ok()
                }
                _ => TcpStream::connect(listener(node, setup.needs)).is_ok(),
            })?;
        }
        if broker.kind == Kind::FlockMq && setup.nodes > 1 {
            cluster.join()?;
            if setup.needs != Needs::Memory {
                cluster.await_replicas()?;
            }
        }
        if setup.needs == Needs::Hosts {
            cluster.pids().into_iter().skip(1).try_for_each(process::run_all_when_idle)?;
        }
        Ok(cluster)
    }

    /// Joins the nodes, and waits until each knows all others.
    pub fn join(&self) -> Fallible<()> {
        for node in &self.nodes[1..] {
            retry(|| node.control(&["cluster", "join", &self.nodes[0].name()]))?;
        }
        let knows_all = |node: &Daemon| {
            let status = node.control(&["cluster", "status"])?;
            let is_whole = self.nodes.iter().all(|other| status.contains(&other.name()));
            if is_whole { Ok(()) } else { Err(format!("the nodes did not join: {status}").into()) }
        };
        self.nodes.iter().try_for_each(|node| retry(|| knows_all(node)))
    }

    /// Waits until each group has three voters if the nodes allow that, no replica lags, and none has to move. Returns that status.
    pub fn await_replicas(&self) -> Fallible<Value> {
        // Replicas move one at a time.
        retry_for(MOVE_LIMIT * self.nodes.len() as u32, || {
            let status = self.nodes[0].json(&["durable", "status"])?;
            let replicas = || status["nodes"].as_array().into_iter().flatten().map(|row| &row["replica"]);
            let are_current = replicas().filter(|it| it["has_quorum"] == true && it["lag"] == 0).count();
            let is_placed = match status["groups"].as_array().filter(|groups| groups.len() > 1) {
                Some(groups) => groups.iter().all(is_at_rest),
                None => replicas().filter(|it| it["role"] == "voter").count() + 1 == self.nodes.len().min(3),
            };
            let is_healthy = is_placed && are_current == self.nodes.len();
            if is_healthy { Ok(status) } else { Err(format!("not healthy: {status}").into()) }
        })
    }

    /// The same for one session group. Returns the index of its leader.
    pub fn await_leader(&self) -> Fallible<usize> {
        retry(|| {
            let status = self.await_replicas()?;
            let leader =
                status["nodes"].as_array().into_iter().flatten().find(|row| row["replica"]["role"] == "leader");
            let index = leader.and_then(|row| self.nodes.iter().position(|node| row["node"] == node.name()));
            index.ok_or_else(|| format!("no leader: {status}").into())
        })
    }

    /// Returns the processes that serve the clients. That of EMQ X is started by a script.
    pub fn pids(&self) -> Vec<u32> {
        let served_by =
            |node: &Daemon| (self.kind == Kind::Emqx44).then(|| process::listener(node.ports.plain)).flatten();
        self.nodes.iter().map(|node| served_by(node).unwrap_or(node.pid())).collect()
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(Daemon::address).collect()
    }

    /// Returns the listeners for a load, with MQTT 3.1.1, the only version of NATS. The own addresses provide ports for a million
    /// connections.
    pub fn target(&self, needs: Needs) -> Fallible<Target> {
        let tls = (needs == Needs::Tls).then(|| tls::config(None, None, None)).transpose()?;
        Ok(Target {
            addresses: self.nodes.iter().map(|node| listener(node, needs)).collect(),
            version: Version::V4,
            layers: Layers { tls, web_path: (needs == Needs::WebSocket).then(|| "/mqtt".to_owned()) },
            sources: (1..200).map(|n| Ipv4Addr::new(127, 0, 0, n).into()).collect(),
        })
    }
}

fn listener(node: &Daemon, needs: Needs) -> SocketAddr {
    match needs {
        Needs::Tls => (Ipv4Addr::LOCALHOST, node.ports.tls).into(),
        Needs::WebSocket => (Ipv4Addr::LOCALHOST, node.ports.web).into(),
        _ => node.address(),
    }
}

fn is_at_rest(group: &Value) -> bool {
    let count = |key: &str| group[key].as_array().map_or(0, Vec::len);
    count("voters") == count("wanted") && count("learners") + count("moves") == 0
}
