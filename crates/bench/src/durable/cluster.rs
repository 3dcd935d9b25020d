//! The running nodes of a setup. They can be killed and started again with their data.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use serde_json::Value;

use super::setup::{Kind, Setup};
use super::{Options, clients};
use crate::Fallible;
use crate::connections::{Connections, Target};
use crate::devices::is_ready;
use crate::disk::place_program;
use crate::ports::{Ports, node_name};
use crate::stream::Layers;
use crate::wire::Version;

const READY_LIMIT: Duration = Duration::from_secs(20);

/// One node or several. Their processes and files are removed when this value is dropped.
pub(crate) struct Cluster {
    pub nodes: Vec<Node>,
}

impl Cluster {
    /// Starts the processes, and neither joins them nor waits for them.
    pub fn spawn(options: &Options, setup: &Setup) -> Fallible<Cluster> {
        let all = (0..setup.nodes).map(|_| Ports::free()).collect::<Fallible<Vec<_>>>()?;
        let mut cluster = Cluster { nodes: Vec::new() };
        for &ports in &all {
            cluster.nodes.push(Node::spawn(options, setup, ports, &all)?);
        }
        Ok(cluster)
    }

    /// Starts the nodes, and waits until each accepts a persistent session.
    pub fn start(options: &Options, setup: &Setup) -> Fallible<Cluster> {
        let cluster = Cluster::spawn(options, setup)?;
        // A start under callgrind is slow.
        let limit = if setup.is_counted { 10 * READY_LIMIT } else { READY_LIMIT };
        if matches!(setup.kind, Kind::Memory | Kind::Quorum) {
            for node in &cluster.nodes[1..] {
                retry(|| node.control(&["cluster", "join", &cluster.nodes[0].name()]))?;
            }
        }
        if setup.kind == Kind::Quorum && !setup.is_counted {
            cluster.await_replicas()?;
        }
        for (index, node) in cluster.nodes.iter().enumerate() {
            clients::resume(node.address(), &format!("probe{index}"), 0, limit)
                .map_err(|e| format!("{e}; its last line: {}", node.last_line()))?;
        }
        Ok(cluster)
    }

    /// Starts one more node, which joins.
    pub fn grow(&mut self, options: &Options, setup: &Setup) -> Fallible<()> {
        let node = Node::spawn(options, setup, Ports::free()?, &[])?;
        retry(|| node.control(&["cluster", "join", &node_name(self.nodes[0].ports)]))?;
        self.nodes.push(node);
        Ok(())
    }

    /// Waits until all nodes vote and have the whole log. Returns the index of the leader.
    pub fn await_leader(&self) -> Fallible<usize> {
        retry(|| {
            let status: Value = serde_json::from_slice(&self.nodes[0].control(&["durable", "status", "--json"])?)?;
            let role = |node: &Node| {
                let name = node_name(node.ports);
                let replica = &status["nodes"].as_array()?.iter().find(|row| row["node"] == name)?["replica"];
                replica["role"].as_str().filter(|_| replica["has_quorum"] == true && replica["lag"] == 0)
            };
            let voters = self.nodes.iter().filter(|node| role(node) == Some("voter")).count();
            let leader = self.nodes.iter().position(|node| role(node) == Some("leader"));
            leader.filter(|_| voters + 1 == self.nodes.len()).ok_or_else(|| format!("not healthy: {status}").into())
        })
    }

    /// Waits until each group has three voters if the nodes allow that, no replica lags, and none has to move.
    pub fn await_replicas(&self) -> Fallible<()> {
        let check = || {
            let status: Value = serde_json::from_slice(&self.nodes[0].control(&["durable", "status", "--json"])?)?;
            let replicas = || status["nodes"].as_array().into_iter().flatten().map(|row| &row["replica"]);
            let are_current = replicas().filter(|it| it["has_quorum"] == true && it["lag"] == 0).count();
            let is_placed = match status["groups"].as_array().filter(|groups| groups.len() > 1) {
                Some(groups) => groups.iter().all(is_at_rest),
                None => replicas().filter(|it| it["role"] == "voter").count() + 1 == self.nodes.len().min(3),
            };
            let is_healthy = is_placed && are_current == self.nodes.len();
            if is_healthy { Ok(()) } else { Err(format!("not healthy: {status}").into()) }
        };
        // Replicas move one at a time.
        (1..self.nodes.len()).fold(retry(check), |outcome, _| outcome.or_else(|_| retry(check)))
    }

    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Node::pid).collect()
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(Node::address).collect()
    }

    /// Returns a load generator for the nodes.
    pub fn connections(&self) -> io::Result<Connections> {
        Connections::new(self.target())
    }

    /// Returns a target with MQTT 3.1.1, the only version of NATS. Its addresses provide ports for a million connections.
    pub fn target(&self) -> Target {
        Target {
            addresses: self.addresses(),
            version: Version::V4,
            layers: Layers::default(),
            sources: (1..200).map(|n| Ipv4Addr::new(127, 0, 0, n).into()).collect(),
        }
    }
}

fn is_at_rest(group: &Value) -> bool {
    let count = |key: &str| group[key].as_array().map_or(0, Vec::len);
    count("voters") == count("wanted") && count("learners") + count("moves") == 0
}

pub(crate) fn retry<T>(attempt: impl Fn() -> Fallible<T>) -> Fallible<T> {
    let begun = Instant::now();
    loop {
        match attempt() {
            Err(_) if begun.elapsed() < READY_LIMIT => thread::sleep(Duration::from_millis(100)),
            outcome => return outcome,
        }
    }
}

pub(crate) struct Node {
    home: PathBuf,
    ports: Ports,
    command: Command,
    child: Child,
}

impl Node {
    fn spawn(options: &Options, setup: &Setup, ports: Ports, all: &[Ports]) -> Fallible<Node> {
        let home = options.dir.join(format!("emqx_bench-{}-{}", std::process::id(), ports.plain));
        let mut command = setup.install(&home, ports, all)?;
        let log = fs::File::create(home.join("output.txt"))?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        Ok(Node { home, ports, command, child })
    }

    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.plain).into()
    }

    /// See [`Setup::has_api`].
    pub fn api_port(&self) -> u16 {
        self.ports.web
    }

    pub fn await_ready(&self) -> Fallible<()> {
        let api = SocketAddr::new(self.address().ip(), self.api_port());
        retry(|| if is_ready(api) { Ok(()) } else { Err(format!("{} is not ready", self.name()).into()) })
    }

    pub fn name(&self) -> String {
        node_name(self.ports)
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the last line that the process has printed.
    pub fn last_line(&self) -> String {
        let output = fs::read_to_string(self.home.join("output.txt")).unwrap_or_default();
        output.lines().last().unwrap_or_default().to_owned()
    }

    pub fn has_ended(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(Some(_)))
    }

    pub fn home(&self) -> &Path {
        &self.home
    }

    pub fn data_dir(&self) -> PathBuf {
        self.home.join("data")
    }

    /// Returns the instructions that a node under callgrind has run since the last call.
    pub fn take_instructions(&self) -> Fallible<f64> {
        Command::new("callgrind_control").args(["--dump", &self.pid().to_string()]).output()?;
        let mut files = fs::read_dir(&self.home)?.flatten();
        let dump = files.find(|file| file.file_name().to_string_lossy().starts_with("callgrind."));
        let dump = dump.ok_or("callgrind has written no profile")?.path();
        let count =
            instruction_count::instructions::total(&fs::read_to_string(&dump)?).ok_or("callgrind counted nothing")?;
        fs::remove_file(dump)?;
        Ok(count)
    }

    /// Returns the bytes that the open TCP connections of the node have received.
    pub fn received(&self) -> Fallible<u64> {
        let output =
            Command::new("ss").arg("-tinpHO").output().map_err(|e| format!("ss (apt-get install iproute2): {e}"))?;
        let (text, own) = (String::from_utf8_lossy(&output.stdout), format!("pid={},", self.pid()));
        let words = text.lines().filter(|line| line.contains(&own)).flat_map(str::split_whitespace);
        Ok(words.filter_map(|word| word.strip_prefix("bytes_received:")?.parse::<u64>().ok()).sum())
    }

    /// Sends SIGKILL and waits for the end of the process.
    pub fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    /// Runs `emqx stop`, and waits for the end of the process. Fails unless both end with status 0.
    pub fn stop(&mut self) -> Fallible<()> {
        let stop = Command::new(self.home.join("bin/emqx")).arg("stop").output()?;
        if !stop.status.success() {
            return Err(format!("emqx stop: {}", String::from_utf8_lossy(&[stop.stdout, stop.stderr].concat())).into());
        }
        let status = self.child.wait()?;
        if status.success() {
            Ok(())
        } else {
            Err(format!("the stop of {} has ended with {status}", self.home.display()).into())
        }
    }

    /// Sends SIGTERM, after which each broker saves its data, and waits for the end of the process.
    pub fn terminate(&mut self) -> io::Result<()> {
        Command::new("kill").arg(self.pid().to_string()).status()?;
        self.child.wait().map(drop)
    }

    pub fn replace_program(&self, new: &Path) -> Fallible<()> {
        let program = self.home.join("bin/emqx");
        fs::remove_file(&program)?;
        place_program(new, &program)
    }

    /// Sets a line of `emqx.conf`.
    pub fn configure(&self, key: &str, value: &str) -> io::Result<()> {
        let (file, start) = (self.home.join("etc/emqx.conf"), format!("{key} = "));
        let text = fs::read_to_string(&file)?;
        let others: String = text.split_inclusive('\n').filter(|line| !line.starts_with(&start)).collect();
        fs::write(file, format!("{others}{start}{value}\n"))
    }

    /// Starts a node that has ended, and does not wait for it.
    pub fn start(&mut self) -> io::Result<()> {
        self.child = self.command.spawn()?;
        Ok(())
    }

    pub fn control(&self, words: &[&str]) -> Fallible<Vec<u8>> {
        let output = Command::new(self.home.join("bin/emqx_ctl")).args(words).output()?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let said = [output.stdout, output.stderr, fs::read(self.home.join("output.txt"))?].concat();
        Err(format!("emqx_ctl {}: {}", words.join(" "), String::from_utf8_lossy(&said)).into())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.kill();
        let _ = fs::remove_dir_all(&self.home);
    }
}
