//! The connections of one client. It picks a random node, stays for a random time, and leaves with or without DISCONNECT.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{io, thread};

use super::Run;
use super::balancer::Node;
use super::checker::Event;
use super::workload::Login;
use crate::blocking::BlockingConnection;
use crate::dice::Dice;
use crate::wire::{self, Connect, Packet};

const TURN: Duration = Duration::from_millis(20);
const PING_INTERVAL: Duration = Duration::from_millis(400);
/// Seconds; far more than any jump of a clock.
const SESSION_EXPIRY: u32 = 365 * 24 * 3600;

/// The session state of a client.
pub(super) trait Session {
    /// Handles a packet. The first one of each connection is a positive CONNACK.
    fn receive(&mut self, run: &Run, packet: Packet<'_>, out: &mut Vec<u8>);
    /// Sends the packets that are due.
    fn poll(&mut self, _run: &Run, _out: &mut Vec<u8>) {}
    /// The client answers without delays, because it moves many megabytes.
    fn is_prompt(&self) -> bool {
        false
    }
    /// The client has been told to stay away.
    fn is_away(&self, _run: &Run) -> bool {
        false
    }
}

/// Connects again and again until the run is over.
pub(super) fn run(run: &Run, login: &Login, session: &mut impl Session) {
    let mut dice = Dice::new(run.seed, login.client_id);
    while !run.is_over.load(Ordering::Relaxed) {
        if session.is_away(run) {
            thread::sleep(TURN);
            continue;
        }
        let absence = match connection(run, login, session, &mut dice) {
            Ok(()) => {
                run.history.note(login.client_id, "leaves");
                if dice.roll(0..3) == 0 { dice.millis(0..1000) } else { Duration::ZERO }
            }
            Err(e) => {
                run.history.note(login.client_id, &format!("connection ended: {e}"));
                if e.kind() == io::ErrorKind::InvalidData {
                    run.history.record(login.client_id, Event::Corrupt);
                }
                dice.millis(0..150)
            }
        };
        if login.is_persistent {
            run.history.record(login.client_id, Event::Disconnected);
        }
        thread::sleep(absence);
    }
}

fn connection(run: &Run, login: &Login, session: &mut impl Session, dice: &mut Dice) -> io::Result<()> {
    let node = run.balancer.pick(dice)?;
    let (stay, patience) = (dice.millis(200..10_000), dice.millis(1000..5000));
    let options = Connect {
        clean: !login.is_persistent,
        keep_alive: 60,
        session_expiry: if login.is_persistent { SESSION_EXPIRY } else { 0 },
        ..Connect::new(login.version, login.client_id)
    };
    run.history.note(login.client_id, &format!("connects to {}", node.address));
    let mut connection = BlockingConnection::open(node.address, &options, TURN)?;
    let begun = Instant::now();
    let (mut heard_at, mut pinged_at, mut is_accepted) = (begun, begun, false);
    while !run.is_over.load(Ordering::Relaxed) && !session.is_away(run) && stays_on(run, node, begun + stay) {
        connection.turn(|mut packet, out| {
            if let Packet::ConnAck { session_present, .. } = &mut packet {
                // A drained node may have left its cluster before it read the CONNECT.
                is_accepted = !node.is_drained.load(Ordering::Relaxed);
                if is_accepted {
                    *session_present = accept(run, login, node, *session_present);
                }
            }
            if is_accepted {
                heard_at = Instant::now();
                session.receive(run, packet, out);
            }
        })?;
        if heard_at.elapsed() > patience {
            return Err(io::ErrorKind::TimedOut.into());
        }
        if !is_accepted {
            continue;
        }
        session.poll(run, &mut connection.out);
        if heard_at.max(pinged_at).elapsed() > PING_INTERVAL {
            wire::ping(&mut connection.out);
            pinged_at = Instant::now();
        }
        // Delayed answers let a fault find exchanges in each of their steps.
        if !session.is_prompt() {
            thread::sleep(dice.millis(0..20));
        }
    }
    if dice.roll(0..2) == 0 {
        wire::disconnect(&mut connection.out);
        connection.flush()?;
    }
    Ok(())
}

/// Returns whether a client keeps the connection that it meant to end at `leave_at`.
fn stays_on(run: &Run, node: &Node, leave_at: Instant) -> bool {
    if run.stays.load(Ordering::Relaxed) {
        true
    } else if run.is_settling.load(Ordering::Relaxed) {
        run.balancer.offers(node)
    } else {
        Instant::now() < leave_at
    }
}

/// Records a positive CONNACK. Returns whether the client goes on with the state that it has.
fn accept(run: &Run, login: &Login, node: &Node, session_present: bool) -> bool {
    run.balancer.accepted(login.client_id, node);
    if !login.is_persistent {
        return session_present;
    }
    // After the loss of its node a client may find the empty session of an attempt that it gave up.
    let had_session = run.history.check(|checker| checker.has_session(login.client_id));
    run.history.record(login.client_id, Event::Connected { session_present });
    had_session && session_present
}
