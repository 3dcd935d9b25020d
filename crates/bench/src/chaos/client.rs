//! The connections of one client. It picks a random node, stays for a random time, and leaves with or without DISCONNECT.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{io, thread};

use super::Run;
use super::checker::Event;
use super::dice::Dice;
use super::workload::Login;
use crate::blocking::BlockingConnection;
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
}

/// Connects again and again until the run is over.
pub(super) fn run(run: &Run, login: &Login, session: &mut impl Session) {
    let mut dice = Dice::new(run.seed, login.client_id);
    while !run.is_over.load(Ordering::Relaxed) {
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
        thread::sleep(absence);
    }
}

fn connection(run: &Run, login: &Login, session: &mut impl Session, dice: &mut Dice) -> io::Result<()> {
    let node = run.nodes[dice.roll(0..run.nodes.len() as u64) as usize];
    let (stay, patience) = (dice.millis(200..10_000), dice.millis(1000..5000));
    let options = Connect {
        version: login.version,
        client_id: login.client_id,
        clean: !login.is_persistent,
        keep_alive: 60,
        username: None,
        password: None,
        session_expiry: if login.is_persistent { SESSION_EXPIRY } else { 0 },
        will: None,
    };
    run.history.note(login.client_id, &format!("connects to {node}"));
    let mut connection = BlockingConnection::open(node, &options, TURN)?;
    let begun = Instant::now();
    let (mut heard_at, mut pinged_at, mut is_accepted) = (begun, begun, false);
    while !run.is_over.load(Ordering::Relaxed)
        && (begun.elapsed() < stay || run.is_settling.load(Ordering::Relaxed))
    {
        connection.turn(|packet, out| {
            heard_at = Instant::now();
            if let Packet::ConnAck { session_present, .. } = packet {
                is_accepted = true;
                if login.is_persistent {
                    run.history.record(login.client_id, Event::Connected { session_present });
                }
            }
            session.receive(run, packet, out);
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
        thread::sleep(dice.millis(0..20));
    }
    if dice.roll(0..2) == 0 {
        wire::disconnect(&mut connection.out);
        connection.flush()?;
    }
    Ok(())
}
