//! The course of a run: the events with their checks, and then a quiet phase.

use std::fs;
use std::time::Duration;

use super::checks::{check_all, check_replay};
use super::nodes::Nodes;
use super::plan::NODES;
use super::progress::Progress;
use crate::Fallible;

type Event = fn(&Progress<'_>, &mut Nodes<'_>) -> Fallible<()>;

/// Each event begins at this percentage of the run, or after the checks of the previous one.
const EVENTS: [(&str, u32, Event); 5] = [
    ("first connect", 0, connect),
    ("upgrade", 8, upgrade),
    ("kill -9", 26, kill_leader),
    ("replacement", 34, replace_fullest),
    ("full restart", 42, restart_all),
];
/// The least percentage for the quiet phase. Slow events make the run longer.
const QUIET_PERCENT: u32 = 40;
/// Time for an order to reach the generators, and for their reports to return.
const ROUND_TRIP: Duration = Duration::from_secs(1);

pub(super) fn play(progress: &Progress<'_>, nodes: &mut Nodes<'_>) -> Fallible<()> {
    let (length, addresses) = (progress.plan.length, nodes.cluster.addresses());
    for ((name, percent, event), round) in EVENTS.into_iter().zip(1..) {
        progress.pause((length * percent / 100).saturating_sub(progress.now()));
        progress.state().orders.has_sleepers = true;
        progress.pause(ROUND_TRIP).then_some(()).ok_or("the run has ended early")?;
        let begun = progress.now();
        progress.say(&format!("event: {name}"));
        progress.state().timeline.begin_event(name, begun);
        event(progress, nodes)?;
        settle(progress, nodes, name, begun)?;
        progress.state().timeline.end_event(progress.now());
        check_all(progress, &addresses, name, round);
        say_causes(progress);
    }
    let begun = progress.now();
    progress.say("the quiet phase begins");
    progress.pause(length.saturating_sub(begun).max(length * QUIET_PERCENT / 100));
    progress.state().timeline.quiet = begun.as_secs_f64()..progress.now().as_secs_f64();
    progress.state().orders.takes_readings = false;
    progress.pause(ROUND_TRIP).then_some(()).ok_or("the run has ended early")?;
    nodes.await_health()?;
    check_all(progress, &addresses, "end", EVENTS.len() as u64 + 1);
    say_causes(progress);
    progress.state().stream_megabytes = nodes.stream_megabytes()?;
    check_replay(progress, addresses[NODES - 1])
}

fn say_causes(progress: &Progress<'_>) {
    let causes = std::mem::take(&mut progress.state().ledger.causes);
    progress.say(&format!("ended connections and attempts: {causes:?}"));
}

fn await_devices(progress: &Progress<'_>) -> Fallible<()> {
    progress.pause(ROUND_TRIP);
    progress.await_none("devices that are away", |gaps| {
        progress.state().ledger.away().for_each(|device| gaps.add(|| device.to_string()));
    })
}

/// Waits for the nodes and the devices. The run goes on while at least one of the two waits succeeds.
fn settle(progress: &Progress<'_>, nodes: &mut Nodes<'_>, what: &str, begun: Duration) -> Fallible<()> {
    let health = nodes.await_health().map(|_| progress.now() - begun);
    match (health, await_devices(progress)) {
        (Ok(healthy), Ok(())) => {
            let back = progress.state().returned_at.saturating_sub(begun);
            progress.say(&format!("{what}: all devices are back after {back:.1?}, all nodes after {healthy:.1?}"));
        }
        (Err(nodes), Err(devices)) => return Err(format!("{what}: {nodes}; {devices}").into()),
        (Err(e), _) | (_, Err(e)) => progress.fail(&format!("{what}: {e}")),
    }
    Ok(())
}

fn connect(progress: &Progress<'_>, _: &mut Nodes<'_>) -> Fallible<()> {
    await_devices(progress)?;
    progress.state().orders.takes_readings = true;
    Ok(())
}

fn upgrade(progress: &Progress<'_>, nodes: &mut Nodes<'_>) -> Fallible<()> {
    for node in 0..NODES {
        let (begun, devices) = (progress.now(), progress.state().ledger.loads()[node]);
        nodes.stop(node..node + 1);
        nodes.cluster.nodes[node].replace_program(&progress.plan.new)?;
        nodes.start(node)?;
        settle(progress, nodes, &format!("node {} with {devices} devices", node + 1), begun)?;
    }
    nodes.declare()
}

/// Waits until the other nodes have all devices.
fn kill(progress: &Progress<'_>, nodes: &mut Nodes<'_>, node: usize) -> Fallible<()> {
    let devices = progress.state().ledger.loads()[node];
    progress.say(&format!("node {} with {devices} devices is killed", node + 1));
    nodes.cluster.nodes[node].kill()?;
    progress.record(await_devices(progress));
    Ok(())
}

fn kill_leader(progress: &Progress<'_>, nodes: &mut Nodes<'_>) -> Fallible<()> {
    let leader = nodes.await_health()?;
    kill(progress, nodes, leader)?;
    nodes.start(leader)
}

fn replace_fullest(progress: &Progress<'_>, nodes: &mut Nodes<'_>) -> Fallible<()> {
    let loads = progress.state().ledger.loads();
    let node = (0..NODES).max_by_key(|node| loads[*node]).unwrap_or(0);
    kill(progress, nodes, node)?;
    let data = nodes.cluster.nodes[node].data_dir();
    fs::remove_dir_all(&data)?;
    fs::create_dir(&data)?;
    nodes.start(node)?;
    nodes.join(node)
}

fn restart_all(_: &Progress<'_>, nodes: &mut Nodes<'_>) -> Fallible<()> {
    nodes.stop(0..NODES);
    (0..NODES).try_for_each(|node| nodes.start(node))
}
