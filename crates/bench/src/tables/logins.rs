//! Devices with passwords of their own, at the shipped settings: their first login, their memory, and the start with a million.

use std::net::SocketAddr;
use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::blocking::BlockingConnection;
use crate::clients::{TURN, await_packets};
use crate::cluster::{Cluster, Kind, Needs, Setup};
use crate::daemon::{Daemon, output_of, retry};
use crate::load::{Load, Metric, Metrics, RunOptions, label, lower, micros, table};
use crate::series::median;
use crate::wire::{self, Connect, Packet, PublishTemplate, Version};
use crate::{Fallible, process};

const LOGIN: &[Metric] = &[lower("cpu_us", "CPU, µs"), lower("p50_us", "median, µs")];
const DEVICE: &[Metric] = &[
    lower("device", "user, session, subscription and status, bytes"),
    lower("user", "the user alone"),
    lower("restarted", "all after a restart"),
];
const START: &[Metric] =
    &[lower("seconds", "seconds until a login"), lower("data_mb", "memory without mapped files, MB")];

const NODE: Setup<'_> = Setup::shipped(1).needing(Needs::Login);
const WITH_KEY: Setup<'_> = NODE.with("node.login_key_file = etc/login.key");
/// Argon2id would take a core for an hour. Its hash is 20 bytes longer.
pub(super) const FAST_HASH: Setup<'_> = NODE.with("auth.mnesia.new_passwords = sha256");
const MOSQUITTO: &[Kind] = &[Kind::Mosquitto];
const LOGINS: Load = table("shipped/logins", WITH_KEY, LOGIN).beside(MOSQUITTO);

pub(super) const ROWS: &[Load] = &[
    LOGINS.row("login-restart", "first login after a restart", |options, cluster| after_restart(options, cluster, 500)),
    LOGINS.on_nodes(3).beside(MOSQUITTO).row("login-failover", "the same after a failover", after_failover),
    // Each login costs a slow hash, so few users are enough.
    LOGINS
        .on(NODE)
        .row("login-keyless", "first login without a key", |options, cluster| after_restart(options, cluster, 20)),
    table("shipped/fleet-memory", FAST_HASH, DEVICE).beside(MOSQUITTO).row(
        "fleet-memory",
        "50,000 absent devices",
        memory,
    ),
    table("shipped/fleet-start", FAST_HASH, START).row("fleet-start", "start with 1,000,000 users", start),
];

/// The user that shows that a node serves. Its logins are not measured.
const PROBE: usize = 0;

fn after_restart(options: &RunOptions, cluster: &mut Cluster, users: usize) -> Fallible<Metrics> {
    let users = 1 + options.count(users);
    add_users(cluster, users)?;
    restart(&mut cluster.nodes[0], PROBE)?;
    first_logins(cluster.nodes[0].address(), &cluster.pids(), users)
}

/// Kills the first node, and measures at the second, with the CPU time of both remaining nodes.
fn after_failover(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let users = 1 + options.count(500);
    add_users(cluster, users)?;
    let address = cluster.nodes[1].address();
    // Users reach the other nodes in the background.
    retry(|| announce(address, PROBE..PROBE + 1))?;
    process::await_quiet(&cluster.pids())?;
    cluster.nodes[0].kill()?;
    retry(|| announce(address, PROBE..PROBE + 1))?;
    first_logins(address, &cluster.pids()[1..], users)
}

/// Logs in one user after the other. The CPU time includes the work that the broker does right after the last CONNACK.
fn first_logins(address: SocketAddr, pids: &[u32], users: usize) -> Fallible<Metrics> {
    let connect = |user, password: &str| -> Fallible<_> {
        let mut connection = open_as(address, user, password, true)?;
        await_packets(&mut connection, 1, |packet| matches!(packet, Packet::ConnAck { .. }))?;
        Ok(connection)
    };
    process::await_quiet(pids)?;
    let (before, mut times, mut connected) = (process::Usage::of(pids)?, Vec::new(), Vec::new());
    for user in PROBE + 1..users {
        let begun = Instant::now();
        connected.push(connect(user, &password(user)).map_err(|e| format!("{}: {e}", username(user)))?);
        times.push(micros(begun.elapsed()));
    }
    process::await_quiet(pids)?;
    let cpu = micros(process::Usage::of(pids)?.since(before).cpu) / connected.len() as f64;
    if connect(PROBE, "wrong").is_ok() {
        return Err("a wrong password was accepted".into());
    }
    Ok(label(LOGIN, [cpu, median(times)]))
}

fn memory(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    /// Devices that connect at the same time. The first ones come before the measurement, so that this leaves out their buffers.
    const BATCH: usize = 100;
    let (address, count) = (cluster.nodes[0].address(), options.count(50_000));
    let at_rest = |cluster: &Cluster| {
        // A node returns free memory every 5 s.
        options.pause(Duration::from_secs(if cluster.kind == Kind::FlockMq { 11 } else { 0 }));
        process::anonymous(cluster.nodes[0].pid()).map(|bytes| bytes as f64 / count as f64)
    };
    add_users(cluster, BATCH)?;
    announce(address, 0..BATCH)?;
    let (empty, all) = (at_rest(cluster)?, BATCH + count);
    add_users(cluster, all)?;
    let user = at_rest(cluster)?;
    (BATCH..all).step_by(BATCH).try_for_each(|first| announce(address, first..all.min(first + BATCH)))?;
    let device = at_rest(cluster)?;
    restart(&mut cluster.nodes[0], PROBE)?;
    Ok(label(DEVICE, [device, user, at_rest(cluster)?].map(|bytes| bytes - empty)))
}

fn start(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let count = options.count(1_000_000);
    add_users(cluster, count)?;
    let seconds = restart(&mut cluster.nodes[0], count - 1)?.as_secs_f64();
    Ok(label(START, [seconds, process::anonymous(cluster.nodes[0].pid())? as f64 / 1e6]))
}

/// FlockMQ imports the users. Each Mosquitto restarts with a file that has the default hash of `mosquitto_passwd`.
pub(super) fn add_users(cluster: &mut Cluster, count: usize) -> Fallible<()> {
    let lines =
        |separator| String::from_iter((0..count).map(|n| format!("{}{separator}{}\n", username(n), password(n))));
    if cluster.kind == Kind::FlockMq {
        let node = &cluster.nodes[0];
        node.write("users.csv", &format!("user_id,password\n{}", lines(',')))?;
        return node.control(&["users", "import", &node.home.join("users.csv").to_string_lossy()]).map(drop);
    }
    for node in &mut cluster.nodes {
        node.write("passwords", &lines(':'))?;
        output_of(Command::new("mosquitto_passwd").arg("-U").arg(node.home.join("passwords")))?;
        restart(node, PROBE)?;
    }
    Ok(())
}

/// Returns the time from the start of the process until this device has logged in.
pub(super) fn restart(node: &mut Daemon, device: usize) -> Fallible<Duration> {
    node.terminate()?;
    let begun = Instant::now();
    node.start()?;
    retry(|| announce(node.address(), device..device + 1))?;
    Ok(begun.elapsed())
}

/// Each device logs in with a persistent session, subscribes to its commands, retains its status, and leaves.
fn announce(address: SocketAddr, devices: Range<usize>) -> Fallible<()> {
    announce_with(address, devices, &[], b"online")
}

/// `common` are further filters.
pub(super) fn announce_with(
    address: SocketAddr,
    devices: Range<usize>,
    common: &[&str],
    status: &[u8],
) -> Fallible<()> {
    let mut connections = Vec::new();
    for device in devices {
        let (name, mut connection) = (username(device), open_as(address, device, &password(device), false)?);
        wire::subscribe(&mut connection.out, Version::V4, 1, &[&[&*format!("commands/{name}")], common].concat(), 1);
        PublishTemplate::new(Version::V4, &format!("status/{name}"), 1, true, status).write(&mut connection.out, 2);
        connection.flush()?;
        connections.push(connection);
    }
    for mut connection in connections {
        await_packets(&mut connection, 2, |packet| matches!(packet, Packet::SubAck { .. } | Packet::Ack { .. }))?;
        wire::disconnect(&mut connection.out);
        connection.flush()?;
    }
    Ok(())
}

pub(super) fn open_as(address: SocketAddr, user: usize, password: &str, clean: bool) -> Fallible<BlockingConnection> {
    let name = username(user);
    let session = Connect { clean, keep_alive: 300, ..Connect::new(Version::V4, &name) };
    Ok(BlockingConnection::open(
        address,
        &Connect { username: Some(&name), password: Some(password), ..session },
        TURN,
    )?)
}

pub(super) fn username(user: usize) -> String {
    format!("device-{user}")
}

pub(super) fn password(user: usize) -> String {
    format!("secret-{user}")
}
