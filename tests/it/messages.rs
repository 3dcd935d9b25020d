//! Messages in a cluster: published on any node, received on any node, once per subscription.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::client::{Client, LIMIT, Level, Packet, prop};
use crate::node::{Node, cluster, cluster_with, sessions_of_4_4, until, until_within};
use crate::timing::on_a_quiet_machine;
use crate::wire::{Wire, bytes};

#[test]
fn messages_arrive_in_every_version_and_qos() {
    let mut node = Node::new();
    node.start();
    for level in [Level::V31, Level::V311, Level::V5] {
        for qos in 0..3 {
            let id = format!("c{level:?}{qos}");
            let mut client = node.connect(&id).level(level).open();
            client.subscribe("t/+/x", qos);
            for sent in 0..3 {
                client.publish("t/1/x", &format!("m{sent}"), sent);
                let got = client.message();
                assert_eq!((got.line(), got.qos), (format!("t/1/x m{sent}"), sent.min(qos)), "{id}");
            }
            client.unsubscribe("t/+/x");
            client.publish("t/1/x", "gone", 1);
            assert_eq!(client.message_within(Duration::from_millis(50)), None);
            client.close();
        }
    }
}

#[test]
fn messages_reach_all_nodes_in_every_qos() {
    let nodes = cluster(3);
    let mut clients: Vec<Client> = nodes.iter().map(|n| n.client(&n.name)).collect();
    for (i, client) in clients.iter_mut().enumerate() {
        client.subscribe("all/#", 2);
        for node in &nodes {
            node.routes("all/#", &nodes[i]);
        }
    }
    for from in 0..3 {
        for qos in 0..3 {
            let text = format!("from {from} qos {qos}");
            clients[from].publish("all/t", &text, qos);
            for client in &mut clients {
                let got = client.message();
                assert_eq!((got.text(), got.qos), (text.clone(), qos));
            }
        }
    }
}

#[test]
fn a_bridge_gets_its_own_messages_back_only_in_5_0() {
    let mut node = Node::new();
    node.start();
    let mut old = Wire::greet(node.mqtt(), "10 * 'MQTT' 84 02 003c", "old", "");
    old.gets("20 02 00 00").send("82 * 0001 't' 00").gets("90 * 0001 00");
    old.send("30 * 't' \"own\"").silent();
    let mut new = Wire::greet(node.mqtt(), "10 * 'MQTT' 85 02 003c {}", "new", "");
    assert_eq!(new.packet()[3], 0);
    new.send("82 * 0001 {} 't' 00").gets("90 * 0001 {} 00");
    new.send("31 * 't' {} \"own\"").gets("30 * 't' {} \"own\"");
    old.gets("31 * 't' \"own\"");
}

/// The lane to a node that is not responding holds 32 MiB.
#[test]
fn acknowledged_messages_of_any_size_reach_a_node_that_is_behind() {
    const LONG: usize = 20 << 20;
    let mut nodes = [Node::new(), Node::new()];
    // Both publishers use one lane.
    nodes[0].set("node.shards", "1");
    for node in &mut nodes {
        sessions_of_4_4(node);
        node.set("mqtt.max_packet_size", "32MB");
        node.start();
    }
    nodes[1].join(&nodes[0]);
    // The messages of a persistent session wait even if its node comes to count as silent.
    let mut subscriber = nodes[1].connect("subscriber").expiry(3600).keep_alive(0).open();
    subscriber.subscribe("t", 1);
    nodes[0].routes("t", &nodes[1]);
    // Each message lacks only its last byte when the node stops, so the length of the pause does not depend on their transfer.
    let mut publishers = ["first", "second"].map(|id| nodes[0].connect(id).keep_alive(0).open());
    let head = bytes("'t' 7777 {}");
    let begun = [vec![0x32], prop::varint((head.len() + LONG) as u32), head, vec![b'x'; LONG - 1]].concat();
    publishers.iter_mut().for_each(|publisher| publisher.send_raw(&begun));
    nodes[1].signal("STOP");
    for publisher in &mut publishers {
        publisher.send_raw(b"x");
        assert_eq!(publisher.packet(), Packet::Puback { id: 0x7777, code: 0 });
    }
    publishers[1].send_publish("t", b"end", 1, false, vec![]);
    nodes[1].signal("CONT");
    let lengths = [0; 3].map(|_| subscriber.message_within(6 * LIMIT).expect("a message").payload.len());
    assert_eq!(lengths, [LONG, LONG, 3]);
}

/// The message itself arrives before the write that retains it on the other nodes. [MQTT-4.6.0-6]
#[test]
fn a_repeated_subscription_gets_no_outdated_retained_message() {
    let nodes = cluster(2);
    let (mut publisher, mut subscriber) = (nodes[0].client("publisher"), nodes[1].client("subscriber"));
    subscriber.subscribe("state", 0);
    for n in 0..200 {
        let state = n.to_string();
        publisher.send_publish("state", state.as_bytes(), 0, true, vec![]);
        assert_eq!(subscriber.message().text(), state);
        subscriber.subscribe("state", 0);
        let retained = subscriber.message();
        assert_eq!((retained.text(), retained.retain), (state, true));
    }
}

/// As in 4.4: clients with a retained will or message are still served.
#[test]
fn without_the_retainer_plugin_messages_are_delivered_but_not_retained() {
    let mut node = Node::new();
    std::fs::write(node.root.join("data/loaded_plugins"), "{emqx_management, true}.\n").unwrap();
    node.start();
    for level in [Level::V311, Level::V5] {
        let mut device = node.connect("device").level(level).will("state", "offline", 1, true).open();
        device.subscribe("state", 1);
        device.retain("state", "online");
        let got = device.message();
        assert_eq!((got.line(), got.retain), ("state online".into(), false));
    }
    assert!(node.retained().is_empty());
}

#[test]
fn wildcard_and_exact_subscriptions_on_two_nodes_get_one_copy_each() {
    let nodes = cluster(3);
    let mut wild = nodes[0].client("wild");
    let mut exact = nodes[1].client("exact");
    let mut both = nodes[1].client("both");
    let mut all = nodes[0].client("all");
    wild.subscribe("t/#", 1);
    exact.subscribe("t/a", 1);
    // Overlapping subscriptions with identifiers get a copy each.
    both.subscribe_code("t/+", 1, vec![(prop::SUBSCRIPTION_ID, prop::varint(7))]);
    both.subscribe_code("t/a", 1, vec![(prop::SUBSCRIPTION_ID, prop::varint(8))]);
    all.subscribe("#", 0);
    for (filter, to) in [("t/#", 0), ("t/a", 1), ("t/+", 1), ("#", 0)] {
        nodes[2].routes(filter, &nodes[to]);
    }
    let mut publisher = nodes[2].client("publisher");
    publisher.publish("t/a", "one", 1);
    publisher.publish("t/a", "end", 1);
    assert_eq!(wild.lines_until("end"), ["t/a one"]);
    assert_eq!(exact.lines_until("end"), ["t/a one"]);
    assert_eq!(all.lines_until("end"), ["t/a one"], "# hears no $SYS");
    let mut ids = vec![];
    while ids.len() < 2 {
        let got = both.message();
        assert_eq!(got.line(), "t/a one");
        ids.extend(got.props.iter().filter(|(id, _)| *id == prop::SUBSCRIPTION_ID).map(|(_, v)| v[0]));
    }
    ids.sort_unstable();
    assert_eq!(ids, [7, 8]);
}

/// [MQTT-4.6.0-5] [MQTT-4.6.0-6], [MQTT-4.6.0-5] (3.1.1) [MQTT-4.6.0-6] (3.1.1)
#[test]
fn order_is_kept_per_publisher_and_topic_across_nodes() {
    let nodes = cluster(2);
    let mut listener = nodes[0].connect("listener").prop(prop::RECEIVE_MAX, prop::u16(20)).open();
    listener.subscribe("order/#", 2);
    nodes[1].routes("order/#", &nodes[0]);
    let mut publishers: Vec<Client> = (0..4).map(|i| nodes[1].client(&format!("p{i}"))).collect();
    for round in 0..100 {
        for (p, publisher) in publishers.iter_mut().enumerate() {
            publisher.publish(&format!("order/{p}"), &round.to_string(), p as u8 % 3);
        }
    }
    let mut next = BTreeMap::new();
    for _ in 0..400 {
        let got = listener.message();
        let want: &mut u32 = next.entry(got.topic.clone()).or_default();
        assert_eq!(got.text(), want.to_string(), "{}", got.topic);
        *want += 1;
    }
}

#[test]
fn properties_cross_nodes_unchanged() {
    let nodes = cluster(2);
    let mut listener = nodes[0].client("listener");
    listener.subscribe("p", 1);
    nodes[1].routes("p", &nodes[0]);
    let props = vec![
        (prop::MESSAGE_EXPIRY, prop::u32(100)),
        (prop::CONTENT_TYPE, prop::text("text/plain")),
        (prop::RESPONSE_TOPIC, prop::text("answers/1")),
        (prop::CORRELATION, prop::text("c-1")),
        (prop::USER, prop::pair("k", "v1")),
        (prop::USER, prop::pair("k", "v2")),
    ];
    let (mut publisher, began) = (nodes[1].client("publisher"), Instant::now());
    publisher.publish_with("p", "x", 1, false, props.clone());
    let mut got = listener.message();
    let expiry = got.prop(prop::MESSAGE_EXPIRY).map(|v| u32::from_be_bytes(v.try_into().unwrap()));
    let least = 99u32.saturating_sub(began.elapsed().as_secs() as u32);
    assert!(expiry.is_some_and(|left| (least..=100).contains(&left)), "{expiry:?}");
    let mut want = props;
    want.retain(|(id, _)| *id != prop::MESSAGE_EXPIRY);
    got.props.retain(|(id, _)| *id != prop::MESSAGE_EXPIRY);
    want.sort();
    let users = |p: &Vec<(u8, Vec<u8>)>| p.iter().filter(|(i, _)| *i == prop::USER).cloned().collect::<Vec<_>>();
    assert_eq!(users(&got.props), [(prop::USER, prop::pair("k", "v1")), (prop::USER, prop::pair("k", "v2"))]);
    got.props.sort();
    assert_eq!(got.props, want);
}

#[test]
fn a_shared_group_over_two_nodes_gets_each_message_once() {
    let nodes = cluster(3);
    let mut members: Vec<Client> = (0..4).map(|i| nodes[i % 2].client(&format!("member{i}"))).collect();
    for member in &mut members {
        member.subscribe("$share/g/jobs/#", 1);
    }
    for i in 0..2 {
        nodes[2].routes("jobs/#", &nodes[i]);
    }
    let mut publisher = nodes[2].client("publisher");
    for i in 0..100 {
        publisher.publish("jobs/x", &i.to_string(), 1);
    }
    let mut got: Vec<u32> = vec![];
    let end = Instant::now() + Duration::from_secs(10);
    while got.len() < 100 && Instant::now() < end {
        for member in &mut members {
            while let Some(m) = member.message_within(Duration::from_millis(20)) {
                got.push(m.text().parse().unwrap());
            }
        }
    }
    for member in &mut members {
        assert_eq!(member.message_within(Duration::from_millis(50)), None, "nothing comes twice");
    }
    got.sort_unstable();
    assert_eq!(got, (0..100).collect::<Vec<_>>());
}

#[test]
fn each_shared_group_and_each_plain_subscriber_gets_a_copy() {
    let nodes = cluster(2);
    let mut g1 = nodes[0].client("g1");
    let mut g2 = nodes[1].client("g2");
    let mut queue = nodes[0].client("queue");
    let mut plain = nodes[1].client("plain");
    g1.subscribe("$share/one/t", 0);
    g2.subscribe("$share/two/t", 0);
    queue.subscribe("$queue/t", 0);
    plain.subscribe("t", 0);
    nodes[1].routes_times("t", &nodes[0], 2);
    nodes[0].routes_times("t", &nodes[1], 2);
    for node in &nodes {
        node.client("publisher").publish("t", "x", 1);
        for client in [&mut g1, &mut g2, &mut queue, &mut plain] {
            assert_eq!(client.message().line(), "t x", "{}", client.id);
        }
    }
}

/// Starts two nodes with one group member each. Returns for each publisher how many of 40 messages the members got.
fn spread(strategy: &str, publishers: &[(usize, &str)]) -> Vec<Vec<usize>> {
    let mut nodes: Vec<Node> = (0..2).map(|_| Node::new()).collect();
    for node in &mut nodes {
        node.set("broker.shared_subscription_strategy", strategy);
        node.start();
    }
    nodes[1].join(&nodes[0]);
    let mut members: Vec<Client> = nodes.iter().map(|n| n.client(&format!("m-{}", n.port(0)))).collect();
    for member in &mut members {
        member.subscribe("$share/g/t", 1);
    }
    for from in &nodes {
        for to in &nodes {
            from.routes("t", to);
        }
    }
    publishers
        .iter()
        .map(|(at, id)| {
            let mut publisher = nodes[*at].client(id);
            for i in 0..40 {
                publisher.publish("t", &i.to_string(), 1);
            }
            let mut counts = vec![0, 0];
            until("forty deliveries", || {
                for (i, member) in members.iter_mut().enumerate() {
                    while member.message_within(Duration::from_millis(5)).is_some() {
                        counts[i] += 1;
                    }
                }
                counts[0] + counts[1] >= 40
            });
            counts
        })
        .collect()
}

#[test]
fn round_robin_shares_evenly() {
    assert_eq!(spread("round_robin", &[(0, "p")]), [[20, 20]]);
}

#[test]
fn random_gives_each_member_some() {
    let counts = spread("random", &[(0, "p")]);
    assert!(counts[0].iter().all(|n| *n > 5), "{counts:?}");
}

#[test]
fn hash_clientid_and_sticky_keep_a_publisher_on_one_member() {
    for strategy in ["hash_clientid", "sticky", "hash_topic", "hash"] {
        for counts in spread(strategy, &[(0, "p1"), (1, "p2")]) {
            assert!(counts.contains(&40), "{strategy}: {counts:?}");
        }
    }
}

#[test]
fn local_prefers_the_publishers_node() {
    assert_eq!(spread("local", &[(0, "p1"), (1, "p2")]), [[40, 0], [0, 40]]);
}

#[test]
fn no_local_and_retain_as_published_hold_across_nodes() {
    let nodes = cluster(2);
    let mut client = nodes[0].client("both");
    client.subscribe_code("t", 0x04 | 1, vec![]);
    let mut keeps = nodes[1].client("keeps");
    keeps.subscribe_code("t", 0x08 | 1, vec![]);
    nodes[0].routes("t", &nodes[1]);
    client.publish_with("t", "x", 1, true, vec![]);
    let got = keeps.message();
    assert!(got.retain, "retain as published");
    assert_eq!(client.message_within(Duration::from_millis(100)), None, "no local");
}

#[test]
fn the_will_of_a_lost_client_reaches_other_nodes() {
    let nodes = cluster(2);
    let mut listener = nodes[0].client("listener");
    listener.subscribe("wills/#", 2);
    nodes[1].routes("wills/#", &nodes[0]);
    for level in [Level::V31, Level::V311, Level::V5] {
        let topic = format!("wills/{}", level as u8);
        let client = nodes[1].connect("dying").level(level).will(&topic, "gone", 1, false).open();
        drop(client);
        assert_eq!(listener.message().line(), format!("{topic} gone"));
        // A DISCONNECT discards the will.
        nodes[1].connect("friendly").level(level).will(&topic, "never", 1, false).open().close();
    }
    listener.publish("wills/end", "end", 1);
    assert_eq!(listener.lines_until("end"), Vec::<String>::new());
}

#[test]
fn a_client_that_returns_in_time_cancels_its_delayed_will() {
    let mut node = Node::new();
    node.start();
    let mut listener = node.client("listener");
    listener.subscribe("wills/#", 1);
    let will = || node.connect("w").expiry(60).will("wills/w", "gone", 1, false);
    let client = will().will_delay(1).open();
    let begin = Instant::now();
    drop(client);
    assert_eq!(listener.message().line(), "wills/w gone");
    assert!(begin.elapsed() > Duration::from_millis(700), "after {:?}", begin.elapsed());
    // A return that a busy machine has delayed beyond the second shows nothing, and is repeated.
    let mut back = None;
    until_within(6 * LIMIT, "the client is back in time", || {
        let (client, left) = (will().will_delay(1).open(), Instant::now());
        drop(client);
        back = Some(node.connect("w").expiry(60).open());
        let is_in_time = left.elapsed() < Duration::from_millis(900);
        while !is_in_time && listener.message_within(Duration::from_secs(1)).is_some() {}
        is_in_time
    });
    assert_eq!(listener.message_within(Duration::from_millis(1500)), None);
}

#[test]
fn keep_alive_ends_a_silent_client_and_sends_its_will() {
    let mut node = Node::new();
    node.start();
    let mut listener = node.client("listener");
    listener.subscribe("wills/#", 1);
    let begin = Instant::now();
    let mut silent = node.connect("silent").keep_alive(1).will("wills/s", "silent", 0, false).open();
    assert_eq!(silent.ended(), Some(0x8d));
    let took = begin.elapsed();
    assert!(took > Duration::from_millis(1200), "{took:?}");
    on_a_quiet_machine(took, Duration::from_millis(3500));
    assert_eq!(listener.message().line(), "wills/s silent");
}

#[test]
fn sys_topics_of_every_node_are_readable_on_every_node() {
    let mut nodes: Vec<Node> = (0..2).map(|_| Node::new()).collect();
    for node in &mut nodes {
        node.set("broker.sys_interval", "1s");
        node.set("broker.sys_heartbeat", "1s");
        node.start();
    }
    nodes[1].join(&nodes[0]);
    let mut names: Vec<&str> = nodes.iter().map(|n| n.name.as_str()).collect();
    names.sort_unstable();
    let both = names.join(",");
    for (at, of) in [(0, 1), (1, 0), (0, 0)] {
        let mut client = nodes[at].client("sys");
        client.subscribe("$SYS/brokers", 0);
        until("both nodes in $SYS/brokers", || {
            client.message_within(Duration::from_secs(3)).is_some_and(|m| m.text() == both)
        });
        client.unsubscribe("$SYS/brokers");
        // More of them may have come before the UNSUBACK.
        while client.message_within(Duration::ZERO).is_some() {}
        let uptime = format!("$SYS/brokers/{}/uptime", nodes[of].name);
        client.subscribe(&uptime, 0);
        assert_eq!(client.message().topic, uptime);
        client.unsubscribe(&uptime);
        let version = format!("$SYS/brokers/{}/version", nodes[of].name);
        // The retained message may take a moment to reach this node. Live messages before it do not have the flag.
        until("the version is readable here", || {
            client.subscribe(&version, 0);
            let retained = client.message_within(Duration::from_secs(3)).is_some_and(|m| m.retain);
            client.unsubscribe(&version);
            while client.message_within(Duration::ZERO).is_some() {}
            retained
        });
        client.close();
    }
}

#[test]
fn a_sys_interval_of_zero_is_a_short_interval() {
    let mut node = Node::new();
    node.set("broker.sys_interval", "0.0s");
    node.start();
    let mut client = node.client("sys");
    client.subscribe("$SYS/brokers/+/stats/connections.count", 0);
    client.message();
    client.message();
}

#[test]
fn routes_to_a_killed_node_disappear_at_once_and_return_with_it() {
    let mut nodes = cluster_with(3, sessions_of_4_4);
    let mut on_dying = nodes[1].connect("on-dying").expiry(600).open();
    on_dying.subscribe("only/there", 1);
    let mut on_living = nodes[2].client("on-living");
    on_living.subscribe("both", 1);
    on_dying.subscribe("both", 1);
    nodes[0].routes("only/there", &nodes[1]);
    nodes[0].routes("both", &nodes[1]);
    nodes[0].routes("both", &nodes[2]);
    let begin = Instant::now();
    nodes[1].kill();
    nodes[0].routes_nowhere("only/there");
    on_a_quiet_machine(begin.elapsed(), Duration::from_secs(3));
    nodes[0].sees(&[&nodes[0], &nodes[2]], &[&nodes[1]]);
    let mut publisher = nodes[0].client("publisher");
    publisher.publish("both", "still", 1);
    assert_eq!(on_living.message().line(), "both still");
    nodes[1].start();
    let all: Vec<&Node> = nodes.iter().collect();
    nodes[0].sees(&all, &[]);
    let mut again = nodes[1].connect("again").open();
    again.subscribe("only/there", 1);
    nodes[0].routes("only/there", &nodes[1]);
    publisher.publish("only/there", "back", 1);
    assert_eq!(again.message().line(), "only/there back");
}

#[test]
fn a_subscription_reaches_the_other_node_within_milliseconds() {
    let nodes = cluster(2);
    let mut subscriber = nodes[0].client("s");
    let mut publisher = nodes[1].client("p");
    let mut times = vec![];
    for i in 0..30 {
        let topic = format!("new/{i}");
        subscriber.subscribe(&topic, 0);
        let begin = Instant::now();
        loop {
            publisher.publish(&topic, "x", 0);
            if subscriber.message_within(Duration::from_millis(2)).is_some() {
                break;
            }
            assert!(LIMIT > begin.elapsed(), "{topic} has no route");
        }
        times.push(begin.elapsed());
    }
    times.sort_unstable();
    // The goal is 10 ms. A debug build gets more.
    on_a_quiet_machine(times[27], Duration::from_millis(100));
}

#[test]
fn sys_topics_report_connects_and_disconnects() {
    let mut node = Node::new();
    node.start();
    let mut watcher = node.client("watcher");
    watcher.subscribe("$SYS/brokers/+/clients/+/+", 1);
    let mut next = |client: &str, word: &str| -> serde_json::Value {
        let message = watcher.message();
        assert_eq!(message.topic, format!("$SYS/brokers/{}/clients/{client}/{word}", node.name));
        let said: serde_json::Value = serde_json::from_str(&message.text()).expect("JSON");
        assert_eq!((&said["clientid"], &said["sockport"]), (&client.into(), &node.port(0).into()), "{said}");
        for key in ["username", "ipaddress", "proto_name", "proto_ver", "connected_at", "ts"] {
            assert!(!said[key].is_null(), "{key} in {said}");
        }
        said
    };
    let one = node.connect("c").login("u", "p").keep_alive(60).open();
    let came = next("c", "connected");
    assert_eq!((&came["username"], &came["keepalive"]), (&"u".into(), &60.into()), "{came}");
    // No disconnect is reported for a connection that a newer one has replaced.
    let two = node.client("c");
    next("c", "connected");
    drop(one);
    two.close();
    let gone = next("c", "disconnected");
    assert_eq!(gone["reason"], "normal");
    assert!(gone["disconnected_at"].as_u64() >= gone["connected_at"].as_u64(), "{gone}");
}

#[test]
fn no_client_id_makes_a_topic_that_subscribers_refuse() {
    let mut node = Node::new();
    node.set("zone.internal.mountpoint", "of/%c/%u/");
    node.start();
    let mut watcher = node.client("watcher");
    watcher.subscribe("$SYS/brokers/+/clients/+/connected", 1);
    let prefix = format!("$SYS/brokers/{}/clients/", node.name);
    let (longest, fitting) = ("\n".repeat(25_000), "%0A".repeat((65_535 - prefix.len() - "/connected".len()) / 3));
    for (id, level) in [("meter\r\n", "meter%0D%0A"), ("a+\u{ffff}", "a%2B%EF%BF%BF"), (&longest, &fitting)] {
        let _device = node.client(id);
        let message = watcher.message();
        assert_eq!(message.topic, format!("{prefix}{level}/connected"));
        assert_eq!(serde_json::from_str::<serde_json::Value>(&message.text()).unwrap()["clientid"], id);
    }
    let mounted = |id| crate::client::Connect::new(([127, 0, 0, 1], node.port(1)).into(), id);
    assert_eq!([mounted("a\n").refused(), mounted("a").username("u\n").refused()], [0x85, 0x86]);
}

#[test]
fn a_subscription_is_in_force_on_all_nodes_when_its_suback_arrives() {
    let nodes = cluster(3);
    let mut publishers: Vec<_> = nodes.iter().enumerate().map(|(n, node)| node.client(&format!("p{n}"))).collect();
    let mut subscriber = nodes[0].client("s");
    for round in 0..60 {
        let topic = format!("now/{round}");
        subscriber.subscribe(&topic, 1);
        publishers[round % 3].publish(&topic, "x", 1);
        assert_eq!(subscriber.message().topic, topic);
    }
}

#[test]
fn packets_sent_together_with_the_connect_are_handled_even_if_the_client_has_gone() {
    let mut node = Node::new();
    node.start();
    node.ctl(&["users", "add", "joe", "secret"]).ok();
    let mut watcher = node.client("watcher");
    watcher.subscribe("gone/+", 0);
    for round in 0..12 {
        let login = if round % 2 == 0 { "02 003c 'ID'" } else { "c2 003c 'ID' 'joe' 'secret'" };
        let breath = format!("10 * 'MQTT' 04 {login} | 30 * 'gone/ID' \"x\" | e0 *");
        let mut stream = TcpStream::connect(node.mqtt()).expect("the node listens");
        stream.write_all(&bytes(&breath.replace("ID", &format!("c{round}")))).expect("sent");
        drop(stream);
        assert_eq!(watcher.message().topic, format!("gone/c{round}"));
    }
}

#[test]
fn a_busy_member_that_unsubscribes_and_ends_leaves_its_messages_to_the_group() {
    let nodes = cluster(2);
    let (mut publisher, mut busy) = (nodes[0].client("publisher"), nodes[0].client("busy"));
    busy.subscribe("$share/g/jobs", 1).acknowledge_by_hand();
    for n in 0..200 {
        publisher.publish("jobs", &n.to_string(), 1);
    }
    let mut heir = nodes[1].client("heir");
    heir.subscribe("$share/g/jobs", 1);
    busy.unsubscribe("$share/g/jobs");
    drop(busy);
    let mut got: Vec<u32> = (0..200).map(|_| heir.message().text().parse().unwrap()).collect();
    got.sort_unstable();
    assert_eq!(got, Vec::from_iter(0..200));
}
