//! Starts the generators, tells them which nodes are ready, and enters their reports into the ledger.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::thread::Scope;

use super::progress::{POLL, Progress};
use super::reports::Report;
use crate::Fallible;
use crate::chaos::is_ready;
use crate::durable::Cluster;

/// Returns the ids of the processes. They begin when the workers have subscribed, and end with the run.
pub(super) fn start<'s>(scope: &'s Scope<'s, '_>, progress: &'s Progress<'_>, cluster: &Cluster) -> Fallible<Vec<u32>> {
    let (plan, mut inputs, mut pids) = (progress.plan, Vec::new(), Vec::new());
    let hosts = Vec::from_iter(cluster.addresses().iter().map(SocketAddr::to_string)).join(",");
    for part in 0..plan.generators() {
        let [first, end] = [part, part + 1].map(|part| plan.devices * part / plan.generators());
        let interval = plan.interval.as_secs();
        let line = format!("fleet-part --host {hosts} --part {part} --first {first} --end {end} --interval {interval}");
        let mut command = Command::new(std::env::current_exe()?);
        let mut child = command.args(line.split(' ')).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        inputs.extend(child.stdin.take());
        pids.push(child.id());
        progress.spawn(scope, move || read_reports(progress, child));
    }
    for (index, node) in cluster.nodes.iter().enumerate() {
        let api = SocketAddr::new(node.address().ip(), node.api_port());
        progress.spawn(scope, move || {
            while progress.pause(2 * POLL) {
                let bit = u8::from(is_ready(api)) << index;
                let orders = &mut progress.state().orders;
                orders.ready = orders.ready & !(1 << index) | bit;
            }
            Ok(())
        });
    }
    progress.spawn(scope, move || {
        while progress.pause(POLL / 2) {
            if progress.state().subscribers >= super::services::SUBSCRIBERS {
                let line = progress.state().orders.encode();
                inputs.iter_mut().try_for_each(|input| input.write_all(line.as_bytes()))?;
            }
        }
        Ok(())
    });
    Ok(pids)
}

fn read_reports(progress: &Progress<'_>, mut child: Child) -> Fallible<()> {
    for line in BufReader::new(child.stdout.take().ok_or("a generator has no output")?).lines() {
        let line = line?;
        let (device, report) = Report::decode(&line).ok_or_else(|| format!("a generator says: {line}"))?;
        let mut state = progress.state();
        state.ledger.apply(device, report);
        if matches!(report, Report::Online { .. }) {
            state.returned_at = progress.now();
        }
    }
    let status = child.wait()?;
    if status.success() { Ok(()) } else { Err(format!("a generator has ended: {status}").into()) }
}
