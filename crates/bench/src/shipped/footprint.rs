//! The memory and the CPU time of a node that nobody has used yet, and the size of its program.

use std::net::TcpStream;
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::brokers::{Broker, Brokers};
use super::figures::Figures;
use super::row::{Goal, Row};
use crate::durable::{Cluster, Options};
use crate::scenarios::Metrics;
use crate::{Fallible, process};

const IDLE: Duration = Duration::from_secs(15);
/// The longest period of an idle node's timers.
const WATCHED: Duration = Duration::from_secs(5);
const MEBIBYTE: f64 = 1024.0 * 1024.0;

/// The nodes of all rounds idle side by side. They get no client and no command, which would map more of their code.
pub(super) fn run(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    let mut started = Vec::new();
    for broker in (0..options.rounds).flat_map(|_| brokers.builds()) {
        // Each node is measured at the same age.
        thread::sleep(if started.is_empty() { Duration::ZERO } else { WATCHED });
        started.push((broker, Cluster::spawn(options, &broker.setup(""))?, Instant::now()));
    }
    println!("{} nodes idle for {IDLE:?}", started.len());
    let mut figures = Figures::new("footprint", &["resident_mib", "anonymous_mib", "cpu_percent", "program_mb"]);
    for (broker, cluster, begun) in &started {
        thread::sleep(IDLE.saturating_sub(begun.elapsed()));
        figures.record(broker.side, measure(broker, cluster))?;
    }
    Ok(vec![
        figures.row("resident_mib", "resident memory after 15 s, MiB").with_goal(Goal::ValueMax(24.0)),
        figures.row("anonymous_mib", "the same without mapped files"),
        figures.row("cpu_percent", "CPU in the next 5 s, % of a core").with_goal(Goal::ValueMax(0.3)),
        figures.row("program_mb", "size of the program, MB").with_goal(Goal::ValueMax(60.0)),
    ])
}

fn measure(broker: &Broker, cluster: &Cluster) -> Fallible<Metrics> {
    let node = &cluster.nodes[0];
    let (resident, anonymous) = (process::resident(node.pid()), process::anonymous(node.pid()));
    let before = process::cpu(node.pid())?;
    thread::sleep(WATCHED);
    let cpu = process::cpu(node.pid())? - before;
    TcpStream::connect(node.address()).map_err(|e| format!("{e}; its last line: {}", node.last_line()))?;
    Ok(vec![
        ("resident_mib", resident? as f64 / MEBIBYTE),
        ("anonymous_mib", anonymous? as f64 / MEBIBYTE),
        ("cpu_percent", 100.0 * cpu.div_duration_f64(WATCHED)),
        ("program_mb", fs::metadata(&broker.program)?.len() as f64 / 1e6),
    ])
}
