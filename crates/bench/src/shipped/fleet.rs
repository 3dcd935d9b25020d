//! The memory that each node needs for an absent device, and the start of a node with many users.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::brokers::{Broker, Brokers, Side};
use super::figures::Figures;
use super::logins::{password, user_lines, username, write_password_file};
use super::row::{Goal, Row};
use crate::blocking::BlockingConnection;
use crate::disk::ScratchDir;
use crate::durable::{Cluster, Options, await_packets, retry};
use crate::scenarios::Metrics;
use crate::wire::{self, Connect, Packet, PublishTemplate, Version};
use crate::{Fallible, process};

const DEVICES: usize = 50_000;
const USERS: usize = 1_000_000;
/// Devices that connect at the same time. The first batch comes before the measurement, so that this leaves out their buffers.
const BATCH: usize = 100;
/// A node returns free memory every 5 s.
const REST: Duration = Duration::from_secs(11);
/// Argon2id would take a core for an hour. Its hash is 20 bytes longer.
const FAST_HASH: &str = "auth.mnesia.new_passwords = sha256\n";
const USER: &str = "bytes_per_user";
const DEVICE: &str = "bytes_per_device";
const RESTARTED: &str = "bytes_per_device_after_restart";

pub(super) fn memory(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    let (files, count) = (ScratchDir::create(&options.dir, "fleet")?, options.scaled(DEVICES));
    let mut figures = Figures::new("memory of a device", &[DEVICE, USER, RESTARTED]);
    for broker in (0..options.rounds).flat_map(|_| brokers.builds_and(Side::Mosquitto)) {
        figures.record(broker.side, measure_devices(options, broker, &files.path, count))?;
    }
    let row = |name, words| figures.row_beside(Side::Mosquitto, name, words);
    Ok(vec![
        row(DEVICE, "user, session, subscription and status, bytes").with_goal(Goal::RatioMax(0.6)),
        row(USER, "the user alone"),
        row(RESTARTED, "all after a restart"),
    ])
}

pub(super) fn start(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    let (files, count) = (ScratchDir::create(&options.dir, "users")?, options.scaled(USERS));
    let mut figures = Figures::new(&format!("start with {count} users"), &["seconds", "anonymous_mb"]);
    let mut clusters = Vec::new();
    for broker in brokers.builds() {
        let cluster = Cluster::start(options, &broker.setup(FAST_HASH))?;
        import_users(&cluster, &files.path, count)?;
        clusters.push((broker.side, cluster));
    }
    for _ in 0..options.rounds {
        for (side, cluster) in &mut clusters {
            let seconds = restart(cluster, count - 1)?.as_secs_f64();
            let megabytes = process::anonymous(cluster.nodes[0].pid())? as f64 / 1e6;
            figures.record(*side, Ok(vec![("seconds", seconds), ("anonymous_mb", megabytes)]))?;
        }
    }
    Ok(vec![
        figures.row("seconds", "seconds until a login").with_goal(Goal::ValueMax(10.0)),
        figures.row("anonymous_mb", "memory without mapped files, MB"),
    ])
}

fn measure_devices(options: &Options, broker: &Broker, files: &Path, count: usize) -> Fallible<Metrics> {
    let passwords = files.join("passwords");
    let (is_build, all) = (broker.side.is_build(), BATCH + count);
    let add_users = |cluster: &mut Cluster, count| {
        if is_build {
            return import_users(cluster, files, count);
        }
        write_password_file(&passwords, count)?;
        restart(cluster, 0).map(drop)
    };
    write_password_file(&passwords, 1)?;
    let lines = if is_build { FAST_HASH.to_owned() } else { format!("password_file {}\n", passwords.display()) };
    let mut cluster = Cluster::start(options, &broker.setup(&lines))?;
    add_users(&mut cluster, BATCH)?;
    announce(cluster.nodes[0].address(), 0..BATCH)?;
    let at_rest = |cluster: &Cluster| {
        thread::sleep(if is_build { REST } else { Duration::ZERO });
        process::anonymous(cluster.nodes[0].pid()).map(|bytes| bytes as f64 / count as f64)
    };
    let empty = at_rest(&cluster)?;
    add_users(&mut cluster, all)?;
    let user = at_rest(&cluster)? - empty;
    let address = cluster.nodes[0].address();
    (BATCH..all).step_by(BATCH).try_for_each(|first| announce(address, first..all.min(first + BATCH)))?;
    let device = at_rest(&cluster)? - empty;
    restart(&mut cluster, 0)?;
    Ok(vec![(DEVICE, device), (USER, user), (RESTARTED, at_rest(&cluster)? - empty)])
}

fn import_users(cluster: &Cluster, files: &Path, count: usize) -> Fallible<()> {
    let table = files.join("users.csv");
    fs::write(&table, format!("user_id,password\n{}", user_lines(count - 1, ',')))?;
    cluster.nodes[0].control(&["users", "import", &table.to_string_lossy()]).map(drop)
}

/// Returns the time from the start of the process until this device has logged in.
fn restart(cluster: &mut Cluster, device: usize) -> Fallible<Duration> {
    let node = &mut cluster.nodes[0];
    node.terminate()?;
    let begun = Instant::now();
    node.start()?;
    retry(|| announce(node.address(), device..device + 1))?;
    Ok(begun.elapsed())
}

/// Each device logs in with a persistent session, subscribes to its commands, retains its status, and leaves.
fn announce(address: SocketAddr, devices: Range<usize>) -> Fallible<()> {
    let mut connections = Vec::new();
    for device in devices {
        let (name, password) = (username(device), password(device));
        let session = Connect { clean: false, keep_alive: 300, ..Connect::new(Version::V4, &name) };
        let login = Connect { username: Some(&name), password: Some(&password), ..session };
        let mut connection = BlockingConnection::open(address, &login, Duration::from_millis(100))?;
        wire::subscribe(&mut connection.out, Version::V4, 1, &[&format!("commands/{name}")], 1);
        PublishTemplate::new(Version::V4, &format!("status/{name}"), 1, true, b"online").write(&mut connection.out, 2);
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
