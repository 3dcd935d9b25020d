//! The first login of users with their own passwords, at a process that has not seen them yet.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, UNIX_EPOCH};

use super::brokers::{Broker, Brokers, LOGIN_KEY, Side};
use super::figures::{Figures, MEDIAN, P99};
use super::row::{Goal, Row};
use crate::Fallible;
use crate::blocking::BlockingConnection;
use crate::disk::ScratchDir;
use crate::durable::{Cluster, Options, await_packets, retry};
use crate::histogram::Histogram;
use crate::process::{self, Usage};
use crate::scenarios::{Metrics, micros};
use crate::wire::{Connect, Packet, Version};

const USERS: usize = 500;
/// Without the key each login costs a slow hash, so few users are enough.
const USERS_WITHOUT_KEY: usize = 20;
/// One more user, which shows that a node serves. Its logins are not measured.
const PROBE: usize = 0;
const CPU: &str = "cpu_us_per_login";
const TURN: Duration = Duration::from_millis(100);

pub(super) fn run(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    let files = ScratchDir::create(&options.dir, "users")?;
    let mut key = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut key)?;
    write_private(&files.path.join("login.key"), &key.map(|byte| format!("{byte:02x}")).concat())?;
    let start = |broker| UserBase::start(options, broker, &files.path);
    let mut bases = brokers.builds_and(Side::Mosquitto).map(start).collect::<Fallible<Vec<_>>>()?;
    let start = |broker| UserBase::without_key(options, broker);
    let mut samples = brokers.builds().map(start).collect::<Fallible<Vec<_>>>()?;

    let [mut restart, mut failover, mut keyless] = ["after a restart", "after a failover", "without the key"]
        .map(|case| Figures::new(&format!("first login {case}"), &[CPU, MEDIAN, P99]));
    for _ in 0..options.rounds {
        bases.iter_mut().try_for_each(|base| restart.record(base.broker.side, base.after_restart()))?;
        samples.iter_mut().try_for_each(|base| keyless.record(base.broker.side, base.after_restart()))?;
    }
    drop(samples);
    bases.iter_mut().filter(|base| base.broker.side.is_build()).try_for_each(|base| base.grow(options))?;
    for _ in 0..options.rounds {
        for base in &mut bases {
            let side = base.broker.side;
            failover.record(side, if side.is_build() { base.after_failover() } else { base.after_restart() })?;
        }
    }

    let mut rows = Vec::new();
    for figures in [&restart, &failover] {
        rows.push(figures.row_beside(Side::Mosquitto, CPU, "CPU, µs").with_goal(Goal::RatioMax(1.0)));
        rows.push(figures.row_beside(Side::Mosquitto, MEDIAN, "median, µs"));
    }
    for (name, words) in [(CPU, "CPU, µs"), (MEDIAN, "median, µs")] {
        rows.push(keyless.row(name, words).beside(Side::Mosquitto.name(), restart.of(Side::Mosquitto, name)));
    }
    Ok(rows)
}

/// A running broker with its users. They are added once, and serve all rounds.
struct UserBase<'b> {
    broker: &'b Broker,
    cluster: Cluster,
    /// The number of users beside [`PROBE`].
    users: usize,
    /// Settings that each node needs.
    lines: String,
}

impl<'b> UserBase<'b> {
    /// Starts a broker, with the login key if it knows that setting.
    fn start(options: &Options, broker: &'b Broker, files: &Path) -> Fallible<Self> {
        if !broker.side.is_build() {
            UserBase::with_password_file(options, broker, files)
        } else if broker.knows(LOGIN_KEY) {
            UserBase::with_key(options, broker, files)
        } else {
            UserBase::without_key(options, broker)
        }
    }

    fn with_key(options: &Options, broker: &'b Broker, files: &Path) -> Fallible<Self> {
        let (users, table) = (options.scaled(USERS), files.join("users.csv"));
        println!("{}: importing {users} users", broker.side.name());
        fs::write(&table, format!("user_id,password\n{}", user_lines(users, ',')))?;
        let lines = format!("{LOGIN_KEY} = {}\n", files.join("login.key").display());
        let cluster = Cluster::start(options, &broker.setup(&lines))?;
        cluster.nodes[0].control(&["users", "import", &table.to_string_lossy()])?;
        Ok(UserBase { broker, cluster, users, lines })
    }

    fn without_key(options: &Options, broker: &'b Broker) -> Fallible<Self> {
        let (users, cluster) = (options.scaled(USERS_WITHOUT_KEY), Cluster::start(options, &broker.setup(""))?);
        println!("{}: adding {users} users without a key", broker.side.name());
        for user in PROBE..=users {
            cluster.nodes[0].control(&["users", "add", &username(user), &password(user)])?;
        }
        Ok(UserBase { broker, cluster, users, lines: String::new() })
    }

    fn with_password_file(options: &Options, broker: &'b Broker, files: &Path) -> Fallible<Self> {
        let (users, file) = (options.scaled(USERS), files.join("passwords"));
        write_password_file(&file, users)?;
        let lines = format!("password_file {}\n", file.display());
        Ok(UserBase { broker, cluster: Cluster::start(options, &broker.setup(&lines))?, users, lines })
    }

    fn after_restart(&mut self) -> Fallible<Metrics> {
        let node = &mut self.cluster.nodes[0];
        if self.broker.side.is_build() {
            node.stop()?;
            // A user that the node has lost would otherwise get in as an anonymous client.
            node.configure("allow_anonymous", "false")?;
        } else {
            node.kill()?;
        }
        node.start()?;
        self.measure(0, &self.cluster.pids())
    }

    /// Adds two nodes, which get the users from the first.
    fn grow(&mut self, options: &Options) -> Fallible<()> {
        println!("{}: two more nodes join", self.broker.side.name());
        let setup = self.broker.setup(&format!("{}allow_anonymous = false\n", self.lines));
        (0..2).try_for_each(|_| self.cluster.grow(options, &setup))?;
        self.await_all()
    }

    /// Kills the first node, and measures logins at the second, with the CPU time of both remaining nodes.
    fn after_failover(&mut self) -> Fallible<Metrics> {
        self.cluster.nodes[0].kill()?;
        let metrics = self.measure(1, &self.cluster.pids()[1..])?;
        // The second node restarts too, so that it does not remember these logins in the next round.
        self.cluster.nodes[1].kill()?;
        self.cluster.nodes[..2].iter_mut().try_for_each(|node| node.start())?;
        self.await_all()?;
        Ok(metrics)
    }

    fn await_all(&self) -> Fallible<()> {
        self.cluster.await_replicas()?;
        (0..self.cluster.nodes.len()).try_for_each(|index| self.await_service(index))
    }

    /// Waits until a node accepts a new persistent session, for which its cluster needs a leader.
    fn await_service(&self, index: usize) -> Fallible<()> {
        let node = &self.cluster.nodes[index];
        let client_id = format!("probe-{}", UNIX_EPOCH.elapsed()?.as_micros());
        let session = || Connect { clean: false, ..Connect::new(Version::V4, &client_id) };
        retry(|| log_in(node.address(), session(), PROBE, &password(PROBE)).map(drop))
            .map_err(|e| format!("the node does not serve: {e}; its last line: {}", node.last_line()).into())
    }

    /// Logs in one user after the other. The CPU time includes the work that the broker does right after the last CONNACK.
    fn measure(&self, index: usize, pids: &[u32]) -> Fallible<Metrics> {
        self.await_service(index)?;
        process::await_quiet(pids)?;
        let address = self.cluster.nodes[index].address();
        let connect = |user, password: &str| {
            log_in(address, Connect { clean: true, ..Connect::new(Version::V4, &username(user)) }, user, password)
        };
        let (before, mut times, mut connected) = (Usage::of(pids)?, Histogram::default(), Vec::new());
        for user in 1..=self.users {
            let begun = Instant::now();
            connected.push(connect(user, &password(user)).map_err(|e| format!("{}: {e}", username(user)))?);
            times.record(begun.elapsed().as_nanos() as u64);
        }
        process::await_quiet(pids)?;
        let cpu = micros(Usage::of(pids)?.since(before).cpu) / connected.len() as f64;
        if connect(PROBE, "wrong").is_ok() {
            return Err("a wrong password was accepted".into());
        }
        Ok(vec![(CPU, cpu), (MEDIAN, micros(times.quantile(0.5))), (P99, micros(times.quantile(0.99)))])
    }
}

fn log_in(address: SocketAddr, session: Connect<'_>, user: usize, password: &str) -> Fallible<BlockingConnection> {
    let name = username(user);
    let connect = Connect { keep_alive: 300, username: Some(&name), password: Some(password), ..session };
    let mut connection = BlockingConnection::open(address, &connect, TURN)?;
    await_packets(&mut connection, 1, |packet| matches!(packet, Packet::ConnAck { .. }))?;
    Ok(connection)
}

pub(super) fn username(user: usize) -> String {
    format!("device-{user}")
}

pub(super) fn password(user: usize) -> String {
    format!("secret-{user}")
}

pub(super) fn user_lines(users: usize, separator: char) -> String {
    (PROBE..=users).map(|user| format!("{}{separator}{}\n", username(user), password(user))).collect()
}

/// Writes Mosquitto's file of users, with the default hash of `mosquitto_passwd`.
pub(super) fn write_password_file(file: &Path, users: usize) -> Fallible<()> {
    write_private(file, &user_lines(users, ':'))?;
    let status = Command::new("mosquitto_passwd").arg("-U").arg(file).status();
    if !status.map_err(|e| format!("mosquitto_passwd: {e}"))?.success() {
        return Err("mosquitto_passwd has failed".into());
    }
    Ok(())
}

fn write_private(file: &Path, text: &str) -> io::Result<()> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(file)?.write_all(text.as_bytes())
}
