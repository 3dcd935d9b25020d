//! Messages that are read straight into their buffers, and read and written in steps.

use std::net::TcpStream;
use std::path::Path;

use crate::authority::Authority;
use crate::carriers::{Web, client_config, tls};
use crate::metrics::{scrape, value};
use crate::node::{Node, cluster_with, until};
use crate::wire::{V311, Wire, bytes};

/// Sizes on both sides of each limit of the read path.
const SIZES: [usize; 14] =
    [0, 100, 1_023, 1_024, 4_096, 16_400, 32_750, 32_768, 65_530, 65_536, 100_000, 262_144, 279_000, 700_000];

fn random(state: &mut u64) -> usize {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
    (*state >> 33) as usize
}

fn payload(mut seed: u64, length: usize) -> Vec<u8> {
    (0..length).map(|_| random(&mut seed) as u8).collect()
}

/// A PUBLISH with this first byte and variable header.
fn publish(first: u8, header: &str, payload: &[u8]) -> Vec<u8> {
    let header = bytes(header);
    let length = crate::client::prop::varint((header.len() + payload.len()) as u32);
    [&[first][..], &length, &header, payload].concat()
}

/// Sends messages of all sizes in writes of all sizes, and checks that each arrives unchanged and in order.
fn exchange(publisher: &mut Wire, subscriber: &mut Wire, topic: &str, mut seed: u64) {
    let packet = |id: usize| {
        let size = SIZES[if id <= SIZES.len() { id - 1 } else { random(&mut seed) % SIZES.len() }];
        publish(0x32, &format!("'{topic}' {id:04x}"), &payload(id as u64, size))
    };
    let packets: Vec<_> = (1..=40).map(packet).collect();
    let mut rest = &packets.concat()[..];
    while !rest.is_empty() {
        let length = [1, 3, 511, 1_448, 40_000, 300_000][random(&mut seed) % 6].min(rest.len());
        publisher.send_whole(rest.split_off(..length).unwrap());
    }
    for (id, packet) in (1..).zip(&packets) {
        assert!(subscriber.packet() == *packet, "{topic}: message {id} of {} bytes", packet.len());
        subscriber.send(&format!("40 02 {id:04x}"));
        publisher.gets(&format!("40 02 {id:04x}"));
    }
    subscriber.alive();
}

fn read_in_place(node: &Node) -> f64 {
    value(&scrape(node), "emqx_sockets_read_in_place")
}

#[test]
fn messages_of_all_sizes_in_pieces_of_all_sizes_arrive_unchanged_on_each_transport() {
    let mut node = Node::new();
    let authority = Authority::new(&node.root.join("etc"), "root");
    let own = authority.issue("server", &["localhost"]);
    for listener in ["listener.ssl.external", "listener.wss.external"] {
        node.set(&format!("{listener}.certfile"), own.cert());
        node.set(&format!("{listener}.keyfile"), own.key());
    }
    node.start();
    let config = client_config(Path::new(authority.file()), None);
    for (name, port) in [("tcp", 0), ("ssl", 2), ("ws", 3), ("wss", 4)] {
        let [mut publisher, mut subscriber] = ["publisher", "subscriber"].map(|role| {
            let tcp = TcpStream::connect(("127.0.0.1", node.port(port))).unwrap();
            let wire = match name {
                "tcp" => Wire::on(tcp),
                "ssl" => Wire::on(tls(tcp, &config).unwrap()),
                "ws" => Wire::on(Web::upgrade(tcp)),
                _ => Wire::on(Web::upgrade(tls(tcp, &config).unwrap())),
            };
            wire.login(&format!("{name}-{role}"))
        });
        subscriber.send(&format!("82 * 0001 '{name}' 01")).gets("90 03 0001 01");
        let before = read_in_place(&node);
        exchange(&mut publisher, &mut subscriber, name, port.into());
        until("the large ones are counted", || read_in_place(&node) >= before + 3.0);
    }
}

#[test]
fn they_cross_nodes_to_persistent_sessions_of_each_durability_in_spite_of_a_rate_limit() {
    for durability in ["memory", "quorum"] {
        let nodes = cluster_with(2, |node| {
            node.set("mqtt.session_durability", durability);
            node.set("zone.external.rate_limit.conn_bytes_in", "2MB,1s");
        });
        let mut subscriber = Wire::bare(nodes[1].mqtt());
        subscriber.send("10 * 'MQTT' 04 00 003c 'subscriber'").gets("20 02 00 00");
        subscriber.send("82 * 0001 't' 01").gets("90 03 0001 01");
        exchange(&mut Wire::v3(nodes[0].mqtt(), "publisher"), &mut subscriber, "t", 7);
    }
}

#[test]
fn a_large_message_has_its_alias_properties_and_rewritten_topic_and_is_retained() {
    let mut node = Node::new();
    node.line("module.rewrite.pub.rule.1 = old ^old$ new");
    node.env("EMQX_LOADED_MODULES", "emqx_mod_rewrite");
    node.start();
    let [mut publisher, mut subscriber] = ["publisher", "subscriber"].map(|id| Wire::v5(node.mqtt(), id));
    subscriber.send("82 * 0001 {} '+' 00").gets("90 04 0001 00 00");
    let large = payload(1, 200_000);
    for (sent, received) in [
        ("'t' {26 'k' 'v' 23 0001 03 'type'}", "'t' {26 'k' 'v' 03 'type'}"),
        ("'' {23 0001}", "'t' {}"),
        ("'old' {}", "'new' {}"),
    ] {
        publisher.send_whole(&publish(0x31, sent, &large));
        assert!(subscriber.packet() == publish(0x30, received, &large), "{sent}");
    }
    subscriber.send("82 * 0002 {} 'new' 00").gets("90 04 0002 00 00");
    assert!(subscriber.packet() == publish(0x31, "'new' {}", &large));
    until("all are counted", || read_in_place(&node) == 3.0);
    publisher.send_raw(&publish(0x30, "'' {23 0002}", &large));
    assert_eq!(publisher.packet()[0], 0xE0, "an unknown alias ends the connection");
    subscriber.alive();
}

#[test]
fn the_last_message_before_the_end_of_a_connection_is_published_only_if_it_is_complete() {
    let mut node = Node::new();
    node.start();
    let mut subscriber = Wire::v3(node.mqtt(), "subscriber");
    subscriber.send("82 * 0001 't' 00").gets("90 03 0001 00");
    let packet = publish(0x30, "'t'", &payload(1, 300_000));
    for missing in [1, 0] {
        let mut publisher = Wire::bare(node.mqtt());
        publisher.send("10 * 'MQTT' 04 06 003c 'publisher' 't' 'will'").gets("20 02 00 00");
        publisher.send_whole(&packet[..packet.len() - missing]).half_close();
        assert!(missing > 0 || subscriber.packet() == packet);
        subscriber.gets("30 * 't' \"will\"");
    }
}

#[test]
fn an_announced_length_reserves_no_memory() {
    let mut node = Node::new();
    node.set("mqtt.max_packet_size", "250MB");
    node.start();
    let address_space_gib = || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
        let kib = status.split("VmSize:").nth(1).unwrap().split_whitespace().next().unwrap();
        kib.parse::<u64>().unwrap() >> 20
    };
    let before = address_space_gib();
    let announce = |n| {
        let mut client = Wire::bare(node.mqtt());
        client.send(&format!("{V311} 'c{n}'")).gets("20 02 00 00");
        client.send("c0 00 30 80 80 80 60 't' \"start\"").gets("d0 00");
        client
    };
    let _clients: Vec<_> = (0..100).map(announce).collect();
    assert!(address_space_gib() < before + 5, "they have announced 19 GiB");
}

#[test]
fn those_of_many_publishers_cross_shards_and_links_with_and_without_tls() {
    for protocol in ["inet_tcp", "inet_tls"] {
        let nodes = cluster_with(2, |node| {
            let etc = node.root.join("etc");
            let own = Authority::new(&etc, "root").issue("node", &["localhost"]);
            let server = format!("{{certfile, {:?}}}, {{keyfile, {:?}}}", own.cert(), own.key());
            std::fs::write(etc.join("link.conf"), format!("[{{server, [{server}]}}, {{client, []}}].")).unwrap();
            node.set("node.ssl_dist_optfile", "etc/link.conf");
            node.set("cluster.proto_dist", protocol);
            node.set("node.shards", "3");
        });
        std::thread::scope(|scope| {
            for (seed, to) in (0..).zip([0, 0, 1, 1, 1, 1]) {
                let topic = format!("t{seed}");
                let mut subscriber = Wire::v3(nodes[to].mqtt(), &format!("subscriber-{seed}"));
                subscriber.send(&format!("82 * 0001 '{topic}' 01")).gets("90 03 0001 01");
                nodes[0].routes(&topic, &nodes[to]);
                let mut publisher = Wire::v3(nodes[0].mqtt(), &format!("publisher-{seed}"));
                scope.spawn(move || exchange(&mut publisher, &mut subscriber, &topic, seed));
            }
        });
    }
}
