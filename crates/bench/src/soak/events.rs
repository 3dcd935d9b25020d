//! The course of a run: the events with their checks, a quiet phase, and the restore of its backup.

use std::time::{Duration, Instant};

use super::clients::Clients;
use super::nodes::Nodes;
use super::run::NODES;
use crate::Fallible;

type Event = fn(&mut Nodes<'_>, &Clients<'_>) -> Fallible<()>;

/// Each event begins at this percentage of the run, or after the checks of the previous one.
const EVENTS: [(&str, u32, Event); 5] = [
    ("first connect", 0, |_, clients| clients.connect()),
    ("upgrade", 8, upgrade),
    ("kill -9", 26, kill_leader),
    ("replacement", 34, replace_fullest),
    ("full restart", 42, restart_all),
];
/// The least percentage for the quiet phase. Slow events make the run longer.
const QUIET_PERCENT: u32 = 40;

/// Returns the megabytes of the stream at the end.
pub(super) fn play(nodes: &mut Nodes<'_>, clients: &Clients<'_>) -> Fallible<f64> {
    let (run, addresses) = (nodes.run, nodes.cluster.addresses());
    for (name, percent, event) in EVENTS {
        run.pause_until(run.plan.length * percent / 100)?;
        run.fleet.steer(|steering| steering.has_sleepers = true)?;
        let begun = run.now();
        run.say(&format!("event: {name}"));
        run.state().timeline.begin_event(name, begun);
        event(nodes, clients)?;
        settle(nodes, clients, name, begun)?;
        run.state().timeline.end_event(run.now());
        clients.check_all(&addresses, name);
    }
    let begun = run.now();
    run.say("the quiet phase begins");
    run.pause_until(run.plan.length.max(begun + run.plan.length * QUIET_PERCENT / 100))?;
    run.state().timeline.quiet = begun.as_secs_f64()..run.now().as_secs_f64();
    run.state().takes_readings = false;
    nodes.await_health()?;
    clients.check_all(&addresses, "end");
    run.record(restore(nodes, clients));
    clients.check_replay();
    nodes.stream_megabytes()
}

/// Waits for the nodes and the devices. The run goes on while at least one of the two waits succeeds.
fn settle(nodes: &mut Nodes<'_>, clients: &Clients<'_>, what: &str, begun: Duration) -> Fallible<()> {
    let run = nodes.run;
    match (nodes.await_health().map(|_| run.now() - begun), clients.await_devices()) {
        (Ok(healthy), Ok(())) => {
            let back = run.fleet.lock().returned_at - (run.begun + begun);
            run.say(&format!("{what}: all devices are back after {back:.1?}, all nodes after {healthy:.1?}"));
        }
        (Err(nodes), Err(devices)) => return Err(format!("{what}: {nodes}; {devices}").into()),
        (Err(e), _) | (_, Err(e)) => run.fail(&format!("{what}: {e}")),
    }
    Ok(())
}

fn upgrade(nodes: &mut Nodes<'_>, clients: &Clients<'_>) -> Fallible<()> {
    for node in 0..NODES {
        let (begun, devices) = (nodes.run.now(), nodes.run.loads()[node]);
        nodes.stop(node..node + 1);
        nodes.cluster.nodes[node].replace_program(&nodes.run.plan.new)?;
        nodes.start(node)?;
        settle(nodes, clients, &format!("node {} with {devices} devices", node + 1), begun)?;
    }
    nodes.declare().map(|()| clients.note_declarations())?;
    nodes.begin_backup()
}

/// Waits until the other nodes have all devices.
fn kill(nodes: &mut Nodes<'_>, clients: &Clients<'_>, node: usize) -> Fallible<()> {
    nodes.run.say(&format!("node {} with {} devices is killed", node + 1, nodes.run.loads()[node]));
    nodes.cluster.nodes[node].kill()?;
    nodes.run.record(clients.await_devices());
    Ok(())
}

fn kill_leader(nodes: &mut Nodes<'_>, clients: &Clients<'_>) -> Fallible<()> {
    let leader = nodes.await_health()?;
    kill(nodes, clients, leader)?;
    nodes.start(leader)
}

fn replace_fullest(nodes: &mut Nodes<'_>, clients: &Clients<'_>) -> Fallible<()> {
    let loads = nodes.run.loads();
    let node = (0..NODES).max_by_key(|node| loads[*node]).unwrap_or(0);
    kill(nodes, clients, node)?;
    nodes.lose_disk(node)?;
    nodes.start(node)?;
    nodes.join(node)
}

fn restart_all(nodes: &mut Nodes<'_>, _: &Clients<'_>) -> Fallible<()> {
    nodes.stop(0..NODES);
    (0..NODES).try_for_each(|node| nodes.start(node))
}

/// All disks are lost while each device is away and has a command in its queue.
fn restore(nodes: &mut Nodes<'_>, clients: &Clients<'_>) -> Fallible<()> {
    let (run, addresses) = (nodes.run, nodes.cluster.addresses());
    run.say("event: restore");
    clients.disconnect()?;
    let (commands, retained) = (clients.send_commands("the commands")?, clients.retained(addresses[0])?);
    nodes.await_backup(Instant::now())?;
    nodes.cluster.nodes.iter_mut().try_for_each(|node| node.kill())?;
    (0..NODES).try_for_each(|node| nodes.lose_disk(node))?;
    let begun = run.now();
    nodes.restore()?;
    run.retry("the retained messages of the backup", || match clients.retained(addresses[NODES - 1])? == retained {
        true => Ok(()),
        false => Err("they differ from those before".into()),
    })?;
    clients.connect()?;
    settle(nodes, clients, "restore", begun)?;
    clients.await_commands("the commands of the backup", &commands)?;
    run.pause_until(run.now() + run.plan.interval)?;
    run.state().takes_readings = false;
    clients.check_all(&addresses, "restore");
    Ok(())
}
