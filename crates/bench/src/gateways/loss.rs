//! Confirmed messages through a network that loses a fifth of the datagrams in each direction, and reorders the others.

use std::time::{Duration, Instant};

use super::device::{Delivery, PATIENCE, Protocol};
use super::fleet::Fleet;
use crate::Fallible;
use crate::dice::Dice;
use crate::durable::Options;

const DEVICES: usize = 200;
/// A device repeats its message after this time. Delays are longer, so old copies arrive behind later messages.
const REPEAT: Duration = Duration::from_millis(20);
const DELAY_MS_MAX: u64 = 100;
/// Time in which a last duplicate would reach the subscriber.
const QUIET: Duration = Duration::from_millis(500);

pub(super) fn run(options: &Options) -> Fallible<()> {
    let count = options.scaled(20_000);
    println!("{count} confirmed messages with 20 % loss in each direction and reordering (goal: none lost or twice):");
    for protocol in Protocol::UDP {
        let counts = send_all(&mut Fleet::start(options, protocol, DEVICES)?, count)?;
        let [lost, twice] = [0..=0, 2..=u32::MAX].map(|times| counts.iter().filter(|n| times.contains(n)).count());
        println!("- {}: {lost} lost, {twice} published twice", protocol.name());
        if lost + twice > 0 {
            return Err("a confirmed message was lost or published twice".into());
        }
    }
    Ok(())
}

/// Returns how often the subscriber has got each message.
fn send_all(fleet: &mut Fleet, count: usize) -> Fallible<Vec<u32>> {
    let (mut dice, mut numbers, mut counts) = (Dice::new(1, "network"), 0..count as u64, vec![0; count]);
    let mut unconfirmed: Vec<Option<(Vec<u8>, Instant)>> = vec![None; DEVICES];
    let mut delayed: Vec<(Instant, usize, Vec<u8>)> = Vec::new();
    let (mut confirmed, mut received, mut progress) = (0, 0, Instant::now());
    fleet.devices.iter().try_for_each(|device| device.socket.set_nonblocking(true))?;
    while progress.elapsed() < if confirmed.min(received) == count { QUIET } else { PATIENCE } {
        let now = Instant::now();
        for (at, (device, open)) in fleet.devices.iter_mut().zip(&mut unconfirmed).enumerate() {
            while let Ok(answer) = device.read() {
                if dice.roll(0..5) > 0 && device.is_confirmation(&answer) && open.take().is_some() {
                    (confirmed, progress) = (confirmed + 1, now);
                }
            }
            if open.is_none() {
                *open = numbers.next().map(|number| (device.message(Delivery::Confirmed, number), now));
            }
            if let Some((message, due)) = open.as_mut().filter(|(_, due)| *due <= now) {
                if dice.roll(0..5) > 0 {
                    delayed.push((now + dice.millis(0..DELAY_MS_MAX), at, message.clone()));
                }
                device.mark_repeated(message);
                *due = now + REPEAT;
            }
        }
        for (_, at, datagram) in delayed.extract_if(.., |(due, ..)| *due <= now) {
            fleet.devices[at].socket.send(&datagram)?;
        }
        fleet.subscriber.turn(&mut counts, |_| received += 1)?;
    }
    if confirmed == count {
        Ok(counts)
    } else {
        Err(format!("{} messages were never confirmed", count - confirmed).into())
    }
}
