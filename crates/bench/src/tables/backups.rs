//! Whole backups: their price for a running cluster, and the time of a restore.

use std::fs;
use std::time::{Duration, Instant};

use super::pairs::{DISTURBANCE, Pairs};
use crate::clients::{create_offline, own_topic, publish, random_message};
use crate::cluster::{Cluster, Setup};
use crate::daemon::{Daemon, retry};
use crate::load::{Load, Metric, Metrics, RunOptions, label, lower, noted, ratio, repeat, table};
use crate::traffic::Pace;
use crate::{Fallible, process};

const CPU: &[Metric] = &[
    noted("without_us", "CPU per message without, µs"),
    noted("with_us", "with the backup, µs"),
    ratio("cpu_growth", "with ÷ without"),
    lower("lag_s", "its lag, s"),
];
const RESTORE: &[Metric] =
    &[lower("seconds", "seconds until the node serves"), lower("command_mb", "memory of the command, MB")];
const CONTINUOUS: Load = table("backups/continuous", Setup::bare(3), CPU);

pub(super) const ROWS: &[Load] = &[
    CONTINUOUS.row("backup-single", "2,000 single messages a second", |it, cluster| {
        price(it, cluster, 500, Pace::Rate(2_000.0))
    }),
    CONTINUOUS
        .row("backup-stream", "a stream of messages", |it, cluster| price(it, cluster, 50, Pace::Window(it.window))),
    table("backups/create", Setup::bare(1), &DISTURBANCE).row("backup-create", "a file of 1 GB is made", create),
    table("backups/restore", Setup::bare(1), RESTORE).once().row(
        "backup-restore",
        "a file of 1 GB is restored",
        restore,
    ),
];

/// Each round measures without the backup, and then with it.
fn price(options: &RunOptions, cluster: &mut Cluster, pairs: usize, pace: Pace) -> Fallible<Metrics> {
    let node = &cluster.nodes[0];
    let key = node.json(&["backup", "key", &node.home.join("key").to_string_lossy()])?;
    node.control(&["conf", "set", "backup.key", key["public_key"].as_str().unwrap_or_default()])?;
    let (mut pairs, vault) = (Pairs::persistent(options, options.count(pairs), pace)?, node.home.join("vault"));
    let mut cpu = || pairs.round().map(|run| run.broker_cpu.as_secs_f64() * 1e6 / run.delivered as f64);
    let lag = || -> Fallible<f64> {
        let status = node.json(&["backup", "list"])?;
        Ok(status["lag_ms"].as_f64().filter(|_| status["spans"][0].is_object()).ok_or("there is no backup")? / 1e3)
    };
    repeat(options, || {
        let without = cpu()?;
        fs::create_dir(&vault)?;
        node.control(&["conf", "set", "backup.target", &vault.to_string_lossy()])?;
        retry(lag)?;
        let (with, lag) = (cpu()?, lag()?);
        node.control(&["conf", "set", "backup.target", "off"])?;
        retry(|| Ok(fs::remove_dir_all(&vault)?))?;
        Ok(label(CPU, [without, with, with / without, lag]))
    })
}

/// Queues 1 GB that no compression shrinks.
fn fill(options: &RunOptions) -> Fallible<()> {
    create_offline(&options.target, 0..1, own_topic)?;
    publish(options.target.addresses[0], 0..options.count(1_000_000), 1_000, |_| random_message(&own_topic(0), 1_000))?;
    Ok(process::await_quiet(&options.brokers)?)
}

fn save(node: &Daemon) -> Fallible<String> {
    let file = node.home.join("all.tar.zst").to_string_lossy().into_owned();
    node.control(&["backup", "create", &file]).map(|_| file)
}

fn create(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    fill(options)?;
    let mut pairs = Pairs::clean(options, None, 1, Pace::Rate(2_000.0))?;
    pairs.round()?;
    repeat(options, || pairs.disturbed_by(|| Ok(fs::remove_file(save(&cluster.nodes[0])?)?)))
}

fn restore(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    fill(options)?;
    let node = &mut cluster.nodes[0];
    let file = save(node)?;
    node.kill()?;
    fs::remove_dir_all(node.home.join("data"))?;
    let (begun, mut peak) = (Instant::now(), 0);
    let mut command = std::process::Command::new(node.home.join("bin/emqx_ctl"));
    let mut child =
        command.args(["backup", "restore", &file, "--no-start"]).stdout(std::process::Stdio::null()).spawn()?;
    while child.try_wait()?.is_none() {
        peak = process::anonymous(child.id()).unwrap_or(0).max(peak);
        std::thread::sleep(Duration::from_millis(20));
    }
    node.start()?;
    node.await_ready()?;
    let seconds = begun.elapsed().as_secs_f64();
    if node.json(&["durable", "status"])?["nodes"][0]["replica"]["queued"] != options.count(1_000_000) {
        return Err("the restored queue lacks messages".into());
    }
    Ok(label(RESTORE, [seconds, peak as f64 / 1e6]))
}
