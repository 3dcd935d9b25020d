//! A gateway whose devices hold all its memory.

use super::*;
use crate::sn::io::GATEWAY_BYTES_MAX;

/// More than the grant of a device.
const LONG: &[u8] = &[7; 3_000];

#[test]
fn a_full_gateway_serves_a_new_device_and_recovers() {
    let (mut world, filler) = (World::connected(), vec![0; 60_000]);
    world.send(sleep(600)).gets(&[BYE]);
    // No limit drops QoS 1, so one sleeper stands for many.
    for id in 0..=GATEWAY_BYTES_MAX / filler.len() {
        world.deliver("ab", 1, 1 + id as u16, &filler);
    }
    world.at(2, 1).send(connect("new", Flags::CLEAN)).admit().gets(&[ACCEPTED]);

    // A reply that cannot wait for the confirmation leaves at once.
    world.send(publish(0x22, AB, 1, b"x")).deliver("ab", 0, 0, b"short").gets(&[]).published(&["ab x"]);
    world.deliver("ab", 0, 0, LONG).gets(&[publish(2, AB, 0, b"short"), publish(2, AB, 0, LONG)]);
    world.ack(AckKind::Puback, 1).send(sleep(600)).gets(&[puback(AB, 1, 0), BYE]);

    // A sleeper loses only QoS 0, also if the topic needs an id.
    world.deliver("ab", 0, 0, LONG).deliver("a/new", 1, 5, LONG);
    world.send(connect("new", 0)).calls(&[dropped("ab", LossReason::QueueFull)]);
    world.gets(&[ACCEPTED, register(3, 5, "a/new")]).send(regack(3, 5, 0)).gets(&[publish(0x20, 3, 5, LONG)]);

    let name = "x".repeat(LONG.len());
    world.send(register(0, 2, &name)).gets(&[regack(0, 2, 3)]);
    world.at(1, 1).send(BYE).gets(&[BYE]);
    world.at(2, 1).send(register(0, 3, &name)).gets(&[regack(4, 3, 0)]);
}
