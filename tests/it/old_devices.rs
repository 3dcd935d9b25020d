//! Headers of old devices that EMQ X 4.4 accepts: bits that MQTT 3.1 does not use, and lengths with padding.

use crate::node::Node;
use crate::wire::{V5, V311, Wire, bytes};

const V31: &str = "'MQIsdp' 03 02 003c";

/// Encodes a packet with its length in two bytes where one is enough.
fn padded(text: &str) -> Vec<u8> {
    let mut packet = bytes(text);
    assert!(packet[1] < 0x80, "a short packet");
    packet[1] |= 0x80;
    packet.insert(2, 0);
    packet
}

#[test]
fn clients_of_3_1_may_set_unused_header_bits() {
    let mut node = Node::new();
    node.start();
    for (number, first) in ["11", "14", "18", "1f"].iter().enumerate() {
        let mut wire = Wire::bare(node.mqtt());
        wire.send(&format!("{first} * {V31} 'd{number}'")).gets("20 02 00 00");
        // SUBSCRIBE with DUP, with RETAIN and without its QoS, and with unused bits next to the requested QoS.
        wire.send("8a * 0001 'x' 00 | 83 * 0002 'x' fc | 80 * 0003 'x' 01");
        wire.gets("90 * 0001 00 | 90 * 0002 00 | 90 * 0003 01");
        // DUP has no meaning for QoS 0.
        wire.send("38 * 'x' \"m\"").gets("30 * 'x' \"m\"");
        wire.send("c8 *").gets("d0 00").send("ef *").ends();
    }
    // QoS 3 is invalid in all versions.
    let mut wire = Wire::bare(node.mqtt());
    wire.send(&format!("10 * {V31} 'q'")).gets("20 02 00 00").send("36 * 'x' 0001 \"m\"").ends();
    // In 3.1.1 each of these bits has a fixed value.
    for first in ["11", "14", "18", "1f"] {
        Wire::bare(node.mqtt()).send(&format!("{first} * 'MQTT' 04 02 003c 'n'")).ends();
    }
    for packet in ["8a * 0001 'x' 00", "80 * 0001 'x' 00", "82 * 0001 'x' 04", "c8 *", "38 * 'x' \"m\""] {
        Wire::v3(node.mqtt(), "n").send(packet).ends();
    }
}

#[test]
fn padded_lengths_are_accepted_before_5_0() {
    let mut node = Node::new();
    node.start();
    let mut hears = Wire::v3(node.mqtt(), "hears");
    hears.send("82 * 0001 'p' 00").gets("90 * 0001 00");
    for (connect, answer) in [(format!("{V311} 'p'"), "20 02 00 00"), (format!("10 * {V31} 'p'"), "20 02 00 00")] {
        let mut wire = Wire::bare(node.mqtt());
        wire.send_raw(&padded(&connect)).gets(answer);
        wire.send_raw(&padded("82 * 0001 'y' 01")).gets("90 * 0001 01");
        wire.send_raw(&padded("c0 *")).gets("d0 00");
        // The broker may handle several packets at once. Subscribers get them without padding.
        let three = [padded("30 * 'p' \"1\""), padded("30 * 'p' \"2\""), bytes("30 * 'p' \"3\"")].concat();
        wire.send_raw(&three);
        hears.gets("30 * 'p' \"1\" | 30 * 'p' \"2\" | 30 * 'p' \"3\"");
        wire.send_raw(&padded("e0 *")).ends();
    }
    let refused = Wire::bare(node.mqtt()).send_raw(&padded(&format!("{V5} 'p'"))).packet();
    assert_eq!((refused[0], refused[3]), (0x20, 0x81));
    let told = Wire::v5(node.mqtt(), "p").send_raw(&padded("c0 *")).packet();
    assert_eq!((told[0], told[2]), (0xe0, 0x81));
    Wire::bare(node.mqtt()).send_raw(&[0x10, 0x8d, 0x80, 0x80, 0x80, 0]).ends();
}
