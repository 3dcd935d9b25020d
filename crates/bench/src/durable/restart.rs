//! The time until a single node with many sessions serves again after `kill -9`. Its files are still in the page cache.

use std::time::{Duration, Instant};

use super::clients::{client_id, create_offline, own_topic, publish, resume};
use super::cluster::Cluster;
use super::setup::{Kind, Setup};
use super::{Options, disk};
use crate::{Fallible, process};

const LIMIT: Duration = Duration::from_secs(60);

pub(super) fn run(options: &Options) -> Fallible<()> {
    let mut cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 1))?;
    let sessions = options.scaled(1_000_000);
    let empty = process::resident(cluster.nodes[0].pid())?;
    let each = |pid| process::resident(pid).map(|bytes| bytes.saturating_sub(empty) / sessions as u64);
    create_offline(&cluster, 0..sessions, own_topic)?;
    let node = &mut cluster.nodes[0];
    println!("An absent session has {} bytes of memory (goal: 600, also after a restart).", each(node.pid())?);
    println!("From the start of the process until one of {sessions} sessions has its queued message:");
    for number in [sessions - 1, 0, sessions / 2] {
        publish(node.address(), &[own_topic(number)], options.payload_bytes, 1)?;
        node.kill()?;
        let begun = Instant::now();
        node.start()?;
        resume(node.address(), &client_id(number), 1, LIMIT)?;
        let (time, memory) = (begun.elapsed(), process::resident(node.pid())? >> 20);
        println!(
            "- {time:.2?}, with {memory} MiB of memory ({} bytes for each session) and {} MiB of disk",
            each(node.pid())?,
            disk::stored(&node.data_dir()) >> 20
        );
    }
    Ok(())
}
