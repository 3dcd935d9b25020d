//! The checks after each event. A failed one does not end the run.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::ledger::{Gaps, Receiver};
use super::messages::{self, COMMANDS, PRESENCE, Presence, SERVICE, STREAM};
use super::progress::{POLL, Progress};
use super::services::note_presence;
use crate::Fallible;
use crate::blocking::BlockingConnection;
use crate::wire::{self, Connect, Packet, PublishTemplate, Version};

const SILENCE_LIMIT: Duration = Duration::from_secs(30);
const COMMANDS_IN_FLIGHT: usize = 500;

pub(super) fn check_all(progress: &Progress<'_>, nodes: &[SocketAddr], event: &str, round: u64) {
    let check = |what: &str, work: &dyn Fn(&str) -> Fallible<()>| {
        let (what, begun) = (format!("{what} ({event})"), Instant::now());
        progress.record(work(&what).map(|()| progress.say(&format!("ok: {what}, in {:.1?}", begun.elapsed()))));
    };
    check("presence", &|what| check_presence(progress, nodes, what));
    check("commands", &|what| {
        let (mut unsent, mut attempts) = (0..progress.plan.devices, round as usize);
        let sent = progress.retry(what, || {
            attempts += 1;
            send_commands(nodes[attempts % nodes.len()], round, &mut unsent)
        });
        // The sleepers find their commands in their queues.
        progress.state().orders.has_sleepers = false;
        sent.and_then(|()| progress.await_none(what, |gaps| progress.state().ledger.check_commands(round, gaps)))
    });
    check("readings", &|what| {
        let measured = progress.state().ledger.measured();
        progress.await_none(what, |gaps| progress.state().ledger.check_readings(&measured, gaps))
    });
}

/// A new reader has to find each reading since the upgrade in the stream.
pub(super) fn check_replay(progress: &Progress<'_>, address: SocketAddr) -> Fallible<()> {
    let (mut connection, mut gaps) = (connect(address)?, Gaps::default());
    wire::subscribe(&mut connection.out, Version::V4, 1, &[&format!("$stream/{STREAM}@earliest")], 0);
    // The stream also has repeats of the devices, so only its silence marks its end.
    await_count(&mut connection, usize::MAX, |packet| {
        let Packet::Publish { topic, payload, .. } = packet else { return false };
        progress.state().ledger.receive(Receiver::Replay, topic, payload);
        true
    })?;
    let count = {
        let ledger = &mut progress.state().ledger;
        ledger.receivers.push(Receiver::Replay);
        ledger.check_readings(&ledger.measured(), &mut gaps);
        ledger.declared_readings()
    };
    if gaps.count > 0 || count == 0 {
        return Err(format!("the replay of {count} readings lacks {gaps}").into());
    }
    progress.say(&format!("ok: the replay of {count} readings"));
    Ok(())
}

/// The monitor, and the retained messages of each node, have to agree with the devices.
fn check_presence(progress: &Progress<'_>, nodes: &[SocketAddr], what: &str) -> Fallible<()> {
    let mut open = Vec::from_iter(nodes.iter().zip(1..));
    progress.await_none(what, |gaps| {
        open.retain(|(address, number)| {
            let (before, node) = (gaps.count, format!("node {number}"));
            match read_retained(**address, progress.plan.devices) {
                Ok(view) => progress.state().ledger.check_presence(&node, &view, gaps),
                Err(e) => gaps.add(|| format!("{node}: {e}")),
            }
            gaps.count > before
        });
        let state = progress.state();
        state.ledger.check_presence("the monitor", &state.monitored, gaps);
    })
}

/// Version 5.0 would limit the messages in flight, and 3.1.1 reports a refusal by the end of the connection.
fn connect(address: SocketAddr) -> Fallible<BlockingConnection> {
    let (name, password) = (format!("checker-{}", messages::unix_micros()), messages::password(SERVICE));
    let login = Connect { clean: true, ..messages::login(Version::V4, &name, SERVICE, &password) };
    Ok(BlockingConnection::open(address, &login, POLL)?)
}

/// Reads until so many packets have counted. Returns false if no more of them come.
fn await_count(
    connection: &mut BlockingConnection,
    mut missing: usize,
    mut counts: impl FnMut(Packet<'_>) -> bool,
) -> Fallible<bool> {
    let mut since = Instant::now();
    while missing > 0 && since.elapsed() < SILENCE_LIMIT {
        connection.turn(|packet, _| {
            if counts(packet) {
                (missing, since) = (missing.saturating_sub(1), Instant::now());
            }
        })?;
    }
    Ok(missing == 0)
}

fn read_retained(address: SocketAddr, devices: usize) -> Fallible<Vec<Option<Presence>>> {
    let (mut connection, mut view) = (connect(address)?, vec![None; devices]);
    wire::subscribe(&mut connection.out, Version::V4, 1, &[&format!("{PRESENCE}/+")], 0);
    await_count(&mut connection, devices, |packet| {
        let Packet::Publish { topic, payload, .. } = packet else { return false };
        // A new message may take the place of a retained one that was not sent yet.
        let is_first = messages::device_of(topic).and_then(|device| view.get(device)) == Some(&None);
        note_presence(&mut view, topic, payload);
        is_first
    })?;
    Ok(view)
}

/// Removes the devices whose commands are acknowledged from `unsent`.
fn send_commands(address: SocketAddr, round: u64, unsent: &mut Range<usize>) -> Fallible<()> {
    let (mut connection, payload) = (connect(address)?, round.to_string());
    while let count @ 1.. = unsent.len().min(COMMANDS_IN_FLIGHT) {
        for (device, id) in unsent.clone().take(count).zip(1..) {
            let topic = messages::topic(COMMANDS, device);
            PublishTemplate::new(Version::V4, &topic, 1, false, payload.as_bytes()).write(&mut connection.out, id);
        }
        if !await_count(&mut connection, count, |packet| matches!(packet, Packet::Ack { .. }))? {
            return Err("a command gets no PUBACK".into());
        }
        unsent.start += count;
    }
    Ok(())
}
