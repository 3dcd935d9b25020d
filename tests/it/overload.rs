//! The memory limit of a node: the measures as it comes near, and that it holds.

use std::os::unix::fs::FileExt;
use std::time::Duration;

use crate::client::{Level, Packet, prop};
use crate::node::{Node, sessions_of_4_4, until};

const LIMIT: u64 = 96 << 20;
/// More than twice the code that an unoptimised node maps, so that it limits the whole resident set.
const WHOLE_LIMIT: u64 = 160 << 20;
const SERVER_BUSY: u8 = 0x89;
const QUOTA_EXCEEDED: u8 = 0x97;

fn limit(node: &Node, bytes: u64) {
    node.set("node.max_memory", &format!("{}MB", bytes >> 20));
    node.set("zone.external.max_mqueue_len", "0");
}

/// Returns the resident memory of the node in bytes, now and at most.
pub fn resident(node: &Node) -> (u64, u64) {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).expect("the node runs");
    let of = |name: &str| {
        let line = status.lines().find(|line| line.starts_with(name)).expect("Linux says so");
        line.split_whitespace().nth(1).and_then(|word| word.parse::<u64>().ok()).expect("a number") * 1024
    };
    (of("VmRSS:"), of("VmHWM:"))
}

fn counter(node: &Node, name: &str) -> u64 {
    node.json(&["broker", "metrics"])[name].as_u64().unwrap_or(0)
}

/// Reads all code of the node through its address space, which makes that code resident.
fn map_code(node: &Node) {
    let memory = std::fs::File::open(format!("/proc/{}/mem", node.pid())).expect("the node is a child");
    let maps = std::fs::read_to_string(format!("/proc/{}/maps", node.pid())).expect("the node runs");
    for line in maps.lines().filter(|line| line.contains(" r-xp ")) {
        let mut ends = line.split(['-', ' ']).map_while(|end| u64::from_str_radix(end, 16).ok());
        let (start, end) = (ends.next().expect("a start"), ends.next().expect("an end"));
        memory.read_exact_at(&mut vec![0; (end - start) as usize], start).expect("code is readable");
    }
}

#[test]
fn the_code_of_the_program_does_not_lock_clients_out() {
    let mut node = Node::new();
    limit(&node, 64 << 20);
    node.start();
    map_code(&node);
    // The node measures its memory for a new limit, and refuses one that it is near to.
    node.ctl(&["conf", "set", "node.max_memory", "60MB"]).ok();
    node.client("device").ping();
}

#[test]
fn a_node_refuses_more_and_more_as_its_memory_limit_comes_near() {
    let mut node = Node::new();
    sessions_of_4_4(&node);
    limit(&node, WHOLE_LIMIT);
    node.start();
    let stats = node.json(&["broker", "stats"]);
    assert_eq!(stats["memory.limit"], WHOLE_LIMIT);
    assert!(stats["memory.used"].as_u64().is_some_and(|used| used > 1 << 20));
    let mut good = node.connect("good").keep_alive(0).open();
    good.subscribe("q0", 0);
    node.connect("away").expiry(3600).open().subscribe("big/#", 1);
    let mut old = node.connect("old").level(Level::V311).keep_alive(600).open();
    let mut new = node.client("new");
    // No client takes these messages, so they are kept until there is no room.
    let payload = "x".repeat(50_000);
    let mut refused = 0;
    for _ in 0..4_000 {
        match new.publish_with("big/1", &payload, 1, false, vec![]) {
            QUOTA_EXCEEDED => refused += 1,
            code => assert!(code < 0x80, "{code:#x}"),
        }
        if refused == 3 {
            break;
        }
    }
    assert_eq!(refused, 3, "a publish is refused before 200 MB are kept");
    assert!(counter(&node, "overload.refused") >= 3);
    crate::drops::names(&node, "messages_refused/memory", "new");
    // Connected clients are served, except for QoS 0. New clients are refused as the server is busy.
    good.ping();
    new.publish_with("q0", "x", 0, false, vec![]);
    until("QoS 0 is dropped", || counter(&node, "overload.qos0") >= 1);
    assert_eq!(good.subscribe_code("more", 1, vec![]), QUOTA_EXCEEDED);
    assert_eq!(node.connect("late").refused(), SERVER_BUSY);
    assert_eq!(node.connect("late").level(Level::V311).refused(), 3);
    assert!(counter(&node, "overload.connects") >= 2);
    old.ping();
    // Before 5.0 there is no reason code for it: the packet waits, and the following ones too.
    old.send_publish("big/2", b"waits", 1, false, vec![]);
    old.send_raw(&[0xc0, 0]);
    until("the client is paused", || counter(&node, "overload.paused") >= 1);
    let (_, said) = crate::alarms::request(&node, "PUT", "/api/v4/clients/old/keepalive", r#"{"interval":1}"#);
    assert!(said.contains(r#""code":0"#), "{said}");
    // The keep-alive, of which 1.5 s are left, stands still: the PINGREQ has arrived, but the node does not read it.
    assert_eq!(old.packet_within(Duration::from_millis(2500)), None);
    assert!(resident(&node).1 <= WHOLE_LIMIT, "{} bytes", resident(&node).1);
    // With enough memory everything is accepted again.
    node.ctl(&["clients", "kick", "away", "--yes"]).ok();
    assert!(matches!(old.packet_within(crate::client::LIMIT), Some(Packet::Puback { .. })));
    assert_eq!(old.packet(), Packet::Pingresp);
    assert_eq!(old.ended(), None, "once it is read its silence counts");
    until("clients come in again", || matches!(node.connect("late").answer().1, Packet::Connack { code: 0, .. }));
    until("all is delivered again", || {
        new.publish_with("q0", "y", 0, false, vec![]);
        good.message_within(Duration::from_millis(100)).is_some()
    });
}

#[test]
fn messages_from_peers_evict_the_client_with_the_most_waiting_bytes() {
    let (mut free, mut short) = (Node::new(), Node::new());
    sessions_of_4_4(&free);
    sessions_of_4_4(&short);
    limit(&short, WHOLE_LIMIT);
    free.start();
    short.start();
    short.join(&free);
    let (free, short) = (&free, &short);
    free.sees(&[free, short], &[]);
    short.connect("greedy").expiry(3600).open().subscribe("big/#", 1);
    short.connect("modest").expiry(3600).open().subscribe("small/#", 1);
    free.routes("big/#", short);
    free.routes("small/#", short);
    let mut publisher = free.client("p");
    publisher.publish("small/1", "kept", 1);
    let payload = "x".repeat(50_000);
    for _ in 0..800 {
        (0..5).for_each(|_| publisher.publish("big/1", &payload, 1));
        if counter(short, "overload.clients") > 0 {
            break;
        }
    }
    assert!(counter(short, "overload.clients") > 0, "200 MB do not end the client that they are kept for");
    assert!(short.ctl(&["clients", "show", "greedy"]).fails().contains("Not Found"));
    crate::drops::names(short, "messages_dropped/evicted", "greedy");
    assert!(resident(short).1 <= WHOLE_LIMIT, "{} bytes", resident(short).1);
    until("there is room again", || {
        matches!(
            short.connect("modest").prop(prop::SESSION_EXPIRY, prop::u32(60)).keep().answer().1,
            Packet::Connack { present: true, code: 0, .. }
        )
    });
}

#[test]
fn a_consumer_takes_a_queue_that_has_filled_its_node_to_another_one() {
    let nodes = crate::node::cluster_with(2, |node| {
        sessions_of_4_4(node);
        limit(node, LIMIT);
    });
    nodes[0].connect("device").expiry(3600).open().subscribe("t", 1).ping();
    let (mut publisher, payload) = (nodes[0].client("publisher"), "x".repeat(50_000));
    let mut taken = 0;
    while resident(&nodes[0]).0 < LIMIT / 100 * 75 {
        publisher.publish("t", &payload, 1);
        taken += 1;
    }
    let mut client = nodes[1].connect("device").expiry(3600).send();
    let answer = client.packet_within(6 * crate::client::LIMIT);
    assert!(matches!(answer, Some(Packet::Connack { present: true, code: 0, .. })), "{answer:?}");
    (0..taken).for_each(|_| assert_eq!(client.message().payload.len(), payload.len()));
}

#[test]
fn a_client_with_random_ids_cannot_fill_a_node_and_costs_a_sleeping_device_nothing() {
    // Sessions end at 70 %, and logins at 80 %. An unoptimised node maps 10 MB more of its code in between.
    const MEMORY: u64 = 2 * WHOLE_LIMIT;
    for durability in ["quorum", "memory"] {
        let mut node = Node::new();
        limit(&node, MEMORY);
        node.set("mqtt.session_durability", durability);
        node.start();
        let connect = |user: &str, id: &str| node.connect(id).level(Level::V311).username(user).keep().open();
        let mut sleeper = connect("meter", "sleeper");
        sleeper.subscribe("commands", 1);
        sleeper.close();
        node.client("back end").publish("commands", "wake up", 1);
        assert_eq!(node.json(&["clients", "show", "sleeper"])["expiry_interval"], u32::MAX);
        // The filters alone are larger than the memory.
        for number in 0..MEMORY / 200_000 {
            let mut client = connect("app", &format!("app-{number}"));
            let filters = ["a", "b", "c", "d"].map(|level| format!("{number}/{}", level.repeat(50_000)));
            let id = client.send_subscribe(&filters.each_ref().map(String::as_str), 1, vec![]);
            assert_eq!(client.suback(id), [1; 4]);
            client.close();
        }
        until("the log names the user", || {
            node.console().lines().any(|line| line.contains("never resumed") && line.contains("Users: \"app\""))
        });
        assert_eq!(connect("meter", "sleeper").message().text(), "wake up");
    }
}
