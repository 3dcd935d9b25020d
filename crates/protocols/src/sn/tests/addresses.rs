//! The bytes for addresses that have not shown that they receive them.

use super::*;
use crate::allowance::BURST_BYTES;

const PAYLOAD: &[u8] = &[7; 1_000];

impl World {
    fn flood(&mut self, messages: usize) -> &mut World {
        (0..messages).for_each(|_| _ = self.deliver("ab", 0, 0, PAYLOAD));
        self
    }

    /// Takes the datagrams so far. Returns their bytes, the number of messages, and the message id of the last packet.
    fn take(&mut self) -> (u64, usize, u16) {
        let sent = take(&mut self.fx.sent);
        let packets = Vec::from_iter(sent.iter().filter_map(|(_, datagram)| Packet::decode(datagram)));
        let id = if let Some(Register { id, .. } | Publish { id, .. }) = packets.last() { *id } else { 0 };
        let messages = packets.iter().filter(|packet| matches!(packet, Publish { .. })).count();
        (sent.iter().map(|(_, datagram)| datagram.len() as u64).sum(), messages, id)
    }
}

#[test]
fn silent_addresses_of_one_network_share_an_allowance_whatever_is_forged() {
    let mut world = World::new();
    for host in 1..=10 {
        world.at(host, 1).send(connect(&host.to_string(), Flags::CLEAN)).admit().flood(300);
        world.deliver("ab", 1, 1, PAYLOAD).deliver(&"t".repeat(60_000), 0, 0, b"");
        world.send(Pingresp).send(puback(AB, 1, 0)).send(regack(0xFFFE, 1, 0));
    }
    assert!(world.wait(60_000).take().0 <= BURST_BYTES + 60_000);
}

#[test]
fn a_quiet_subscriber_answers_one_register_and_gets_everything() {
    let mut world = World::connected();
    let (_, first, id) = world.flood(600).take();
    assert!(first < 600);
    assert_eq!(world.send(regack(0xFFFE, id, 3)).flood(2_000).take().1, 2_600 - first);
    world.calls(&[]);

    // The allowance of the network is empty now, and the challenge has a topic that the device knows.
    world.at(2, 1).send(connect("other", Flags::CLEAN)).admit().send(register(0, 1, "t")).take();
    let id = world.deliver("t", 0, 0, &[7; 2_000]).wait(1).fx.sent.pop().map(|(_, datagram)| {
        let Some(Register { topic_id: 3, id, topic: b"t" }) = Packet::decode(&datagram) else { panic!() };
        id
    });
    world.send(regack(3, id.unwrap(), 0)).gets(&[publish(0, 3, 0, &[7; 2_000])]);
}

#[test]
fn firmware_without_register_proves_its_address_by_qos_1() {
    let mut world = World::connected();
    world.flood(250).take();
    (0..100).for_each(|_| _ = world.deliver("ab", 0, 0, b""));
    world.at(2, 1).send(connect("other", Flags::CLEAN)).admit().take();
    let (_, messages, id) = world.deliver("ab", 1, 1, &[7; 100]).take();
    assert!(messages == 1 && id != 1);
    world.send(puback(AB, 1, 0)).calls(&[]).send(puback(AB, id, 0)).calls(&[acked(AckKind::Puback, 1)]);
    assert_eq!(world.flood(600).take().1, 600);
}

#[test]
fn trying_all_message_ids_proves_nothing() {
    let mut world = World::connected();
    world.flood(600).take();
    (1..=0x7FFF).for_each(|id| _ = world.send(regack(0xFFFE, id, 0)));
    assert!(world.flood(100).take().0 < 10_000);
}

#[test]
fn a_trusted_network_needs_no_proof() {
    let mut world = World::with(Sn { verify_address: false, ..Sn::default() });
    assert_eq!(world.send(connect("dev", 0)).admit().flood(600).take().1, 600);
}

#[test]
fn wrong_answers_of_one_device_keep_no_neighbour_from_its_proof() {
    let mut world = World::connected();
    let (_, _, id) = world.flood(600).take();
    (0..500).for_each(|_| _ = world.send(regack(0xFFFE, id ^ 1, 0)));
    world.at(2, 1).send(connect("other", Flags::CLEAN)).admit().take();
    let (_, _, id) = world.deliver("ab", 1, 1, &[7; 100]).take();
    world.send(puback(AB, id, 0));
    assert_eq!(world.flood(600).take().1, 600);
}
