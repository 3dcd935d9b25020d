//! The steps of an operator on the seven nodes.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::clients::{self, QUEUE, READINGS, SERVICE, STREAM};
use super::run::{NODES, Plan, Run};
use crate::cluster::{Broker, Cluster, Setup, is_ready};
use crate::daemon::Daemon;
use crate::disk::copy_tree;
use crate::{Fallible, servers};

/// The nodes share the cores of one host. The rate is the shipped one, which other benchmarks lift.
const SETTINGS: &str = "allow_anonymous = false\n\
                        auth.mnesia.new_passwords = sha256\n\
                        node.shards = 1\n\
                        listener.tcp.external.max_conn_rate = 1000\n";
const USERS_PER_IMPORT: usize = 5_000;
/// Entries by which a healthy replica may lag under load.
const LAG_MAX: u64 = 500;
/// The target of the continuous backup and its secret key, in the directory of the run.
const VAULT: &str = "vault";
const KEY: &str = "backup.key";

pub(super) struct Nodes<'a> {
    pub cluster: Cluster,
    pub run: &'a Run<'a>,
}

pub(super) fn spawn(plan: &Plan) -> Fallible<Cluster> {
    let settings = SETTINGS.to_owned() + &plan.settings.join("\n");
    Cluster::spawn(&Broker::ours(&plan.old)?, Setup::shipped(NODES).with(&settings), &plan.dir)
}

impl Nodes<'_> {
    pub fn apis(&self) -> impl Iterator<Item = SocketAddr> {
        self.cluster.nodes.iter().map(Daemon::api)
    }

    /// Makes a cluster with the rule and the users.
    pub fn form(&mut self, database: &Daemon) -> Fallible<()> {
        (1..NODES).try_for_each(|node| self.join(node))?;
        self.await_health()?;
        servers::create_sink(&self.cluster.nodes[0], database, "at_least_once")?;
        self.run.say(&format!("{NODES} nodes run {}", self.run.plan.old.display()));
        let users = Vec::from_iter((0..self.run.plan.devices).map(clients::name).chain([SERVICE.to_owned()]));
        let node = &self.cluster.nodes[0];
        let file = node.home.join("users.csv");
        for some in users.chunks(USERS_PER_IMPORT) {
            let rows = Vec::from_iter(some.iter().map(|user| format!("{user},{}\n", clients::password(user))));
            fs::write(&file, "user_id,password\n".to_owned() + &rows.concat())?;
            self.run.retry("an import", || node.control(&["users", "import", &file.to_string_lossy()]).map(drop))?;
        }
        self.run.say(&format!("{} users are imported", users.len()));
        Ok(())
    }

    /// Creates the stream and the queue. That is refused until all nodes know that none is old.
    pub fn declare(&self) -> Fallible<()> {
        for (kind, name) in [("streams", STREAM), ("queues", QUEUE)] {
            self.run.retry(kind, || match self.cluster.nodes[0].control(&[kind, "create", name, READINGS]) {
                Err(e) if !e.to_string().contains("exists") => Err(e),
                _ => Ok(()),
            })?;
        }
        Ok(())
    }

    fn backup_path(&self, name: &str) -> String {
        self.run.plan.dir.join(name).to_string_lossy().into_owned()
    }

    pub fn begin_backup(&self) -> Fallible<()> {
        let (node, vault) = (&self.cluster.nodes[0], self.backup_path(VAULT));
        let key = node.json(&["backup", "key", &self.backup_path(KEY)])?;
        node.control(&["conf", "set", "backup.key", key["public_key"].as_str().unwrap_or_default()])?;
        fs::create_dir(&vault)?;
        node.control(&["conf", "set", "backup.target", &vault])?;
        self.await_backup(Instant::now())
    }

    /// Waits until the continuous backup has all up to that time.
    pub fn await_backup(&self, until: Instant) -> Fallible<()> {
        self.run.retry("the backup", || {
            let (asked, status) = (Instant::now(), self.cluster.nodes[0].json(&["backup", "list"])?);
            match status["lag_ms"].as_u64().filter(|_| status["error"].is_null() && status["spans"][0].is_object()) {
                Some(lag) if until + Duration::from_millis(lag) <= asked => Ok(()),
                _ => Err(format!("it trails: {status}").into()),
            }
        })
    }

    /// Empties the data directory of a node that has ended.
    pub fn lose_disk(&self, node: usize) -> Fallible<()> {
        let data = self.cluster.nodes[node].data_dir();
        fs::remove_dir_all(&data)?;
        Ok(fs::create_dir(&data)?)
    }

    /// Makes a cluster of empty nodes from the backup.
    pub fn restore(&mut self) -> Fallible<()> {
        let (vault, key) = (self.backup_path(VAULT), self.backup_path(KEY));
        let said = self.cluster.nodes[0].control(&["backup", "restore", &vault, "--key", &key, "--no-start"])?;
        self.run.say(said.trim_end());
        (0..NODES).try_for_each(|node| self.start(node))?;
        self.cluster.nodes[0].await_ready()?;
        (1..NODES).try_for_each(|node| self.join(node))?;
        self.await_health()?;
        self.cluster.nodes[0].control(&["backup", "resume"]).map(drop)
    }

    pub fn stream_megabytes(&self) -> Fallible<f64> {
        let stream = self.cluster.nodes[0].json(&["streams", "show", STREAM])?;
        Ok(stream["bytes"].as_f64().ok_or("the stream has no size")? / 1e6)
    }

    pub fn join(&self, node: usize) -> Fallible<()> {
        let (member, node) = (self.cluster.nodes[usize::from(node == 0)].name(), &self.cluster.nodes[node]);
        // A join goes on after its command has timed out.
        self.run.retry("a join", || match node.control(&["cluster", "join", &member]) {
            Err(e) if !e.to_string().contains("already_in_cluster") => Err(e),
            _ => Ok(()),
        })
    }

    /// Stops these nodes at once.
    pub fn stop(&mut self, nodes: Range<usize>) {
        let run = self.run;
        thread::scope(|scope| {
            for node in &mut self.cluster.nodes[nodes] {
                scope.spawn(move || run.record(node.stop().inspect_err(|_| drop(node.kill()))));
            }
        });
    }

    pub fn start(&mut self, node: usize) -> Fallible<()> {
        self.cluster.nodes[node].start()?;
        self.run.state().pids = self.cluster.pids();
        Ok(())
    }

    /// Waits until all nodes are ready and follow one leader, which it returns. A node that has ended is a fault, and starts again.
    pub fn await_health(&mut self) -> Fallible<usize> {
        let (run, mut leader, mut is_revived) = (self.run, 0, [false; NODES]);
        run.retry("a healthy cluster", || {
            for (index, is_revived) in is_revived.iter_mut().enumerate() {
                let node = &mut self.cluster.nodes[index];
                if node.has_ended() && !std::mem::replace(is_revived, true) {
                    run.fail(&format!("node {} has ended: {}", index + 1, node.last_line()));
                    self.start(index)?;
                }
            }
            leader = self.find_leader()?;
            Ok(())
        })?;
        Ok(leader)
    }

    fn find_leader(&self) -> Fallible<usize> {
        let nodes = &self.cluster.nodes;
        if let Some(index) = self.apis().position(|api| !is_ready(api)) {
            return Err(format!("node {} is not ready", index + 1).into());
        }
        let status = nodes[0].json(&["durable", "status"])?;
        let role = |name: String| {
            let replica = &status["nodes"].as_array()?.iter().find(|row| row["node"] == name)?["replica"];
            (replica["has_quorum"] == true && replica["lag"].as_u64()? <= LAG_MAX).then_some(replica["role"].as_str()?)
        };
        let roles = Vec::from_iter(nodes.iter().map(|node| role(node.name())));
        let is_healthy = !roles.contains(&None) && roles.iter().filter(|role| **role == Some("voter")).count() >= 2;
        let leader = roles.iter().position(|role| is_healthy && *role == Some("leader"));
        leader.ok_or_else(|| format!("the roles of the current replicas are {roles:?}").into())
    }

    /// Copies the logs to the results. A panic in one of them is a fault.
    pub fn save_logs(&self) -> Fallible<()> {
        for (node, number) in self.cluster.nodes.iter().zip(1..) {
            let to = self.run.plan.out.join(format!("node-{number}"));
            fs::copy(node.home.join("output.txt"), node.home.join("log/output.txt"))?;
            copy_tree(&node.home.join("log"), &to)?;
            for file in fs::read_dir(node.home.join("log"))?.flatten() {
                let text = fs::read_to_string(file.path()).unwrap_or_default();
                if let Some(line) = text.lines().find(|line| line.contains("panicked")) {
                    self.run.fail(&format!("node {number}: {line}"));
                }
            }
        }
        Ok(())
    }
}
