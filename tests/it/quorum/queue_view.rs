//! Operators look into queues and save them, in each mode and from each node (decisions/management.md#views-into-queues).

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use super::*;
use crate::client::prop;
use crate::http_api::{API, DASHBOARD, send};
use crate::tenants::{self, add_api_key, add_tenant, add_user};

const QUEUED: &str = "clients/device/mqueue_messages";
const INFLIGHT: &str = "clients/device/inflight_messages";
const BACKLOG: &str = "shared/$share%2Fg%2Ft/mqueue_messages";
const PUBACK: u8 = 0x40;

fn answer(node: &Node, path: &str) -> Value {
    send(node, API, "admin:public", &format!("GET /api/v4/{path}"), "").json()
}

#[track_caller]
fn get(node: &Node, path: &str) -> Value {
    let mut answer = answer(node, path);
    assert_eq!(answer["code"], 0, "{path}: {answer}");
    answer["data"].take()
}

#[track_caller]
fn has_count(node: &Node, path: &str, count: u32) {
    until(&format!("{path} has {count} messages"), || {
        answer(node, &format!("{path}?limit=1"))["data"]["count"] == count
    });
}

fn page(node: &Node, path: &str, position: &Value, limit: usize) -> Value {
    get(node, &format!("{path}?payload=plain&limit={limit}&position={}", position.as_str().unwrap_or("none")))
}

fn numbers(messages: &[Value]) -> Vec<u32> {
    messages.iter().map(|it| it["payload"].as_str().unwrap().parse().unwrap()).collect()
}

/// Reads the numbers behind a position. The nodes take turns with the pages.
fn rest(nodes: &[Node], path: &str, position: &Value, limit: usize) -> Vec<u32> {
    let (mut all, mut position) = (Vec::new(), position.clone());
    for node in nodes.iter().cycle().take(200) {
        let page = page(node, path, &position, limit);
        all.extend(numbers(page["messages"].as_array().unwrap()));
        if page["hasnext"] == false {
            return all;
        }
        position = page["position"].clone();
    }
    panic!("{path} has no end");
}

fn fill(node: &Node, numbers: RangeInclusive<u32>) {
    assert!(node.client("publisher").publish_burst("t", numbers).iter().all(|reason| *reason < 0x80));
}

/// Connects the client `device`, which takes two messages at a time.
fn slow(node: &Node) -> Client {
    let mut client = node.connect("device").expiry(600).prop(prop::RECEIVE_MAX, prop::u16(2)).open();
    client.acknowledge_by_hand();
    client
}

fn consume(client: &mut Client, numbers: RangeInclusive<u32>) {
    for number in numbers {
        let message = client.message();
        assert_eq!(message.text(), number.to_string());
        client.ack(PUBACK, message.id);
    }
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|it| it.parse().unwrap()).collect()
}

/// Saves a queue by `emqx_ctl`, and returns its messages.
fn saved(node: &Node, queue: &str) -> Vec<Value> {
    let file = node.root.join("queue.jsonl");
    node.ctl(&["queues", "save", queue, file.to_str().unwrap()]).has("Saved").ok();
    let mut lines = json_lines(&std::fs::read_to_string(&file).unwrap());
    assert_eq!(lines.pop(), Some(json!({"complete": true, "messages": lines.len()})));
    std::fs::remove_file(file).unwrap();
    lines
}

/// Follows one queue while its client is absent, slow, and absent again.
fn follow_a_queue(nodes: &[Node]) {
    let (home, other) = (nodes.last().unwrap(), &nodes[0]);
    absent(home, "device", "t", 1);
    fill(home, 1..=700);
    nodes.iter().for_each(|node| has_count(node, QUEUED, 700));
    assert_eq!(rest(nodes, QUEUED, &Value::Null, 90), Vec::from_iter(1..=700));
    let (early, late) = (page(other, QUEUED, &Value::Null, 10), page(other, QUEUED, &Value::Null, 600));
    let first = &early["messages"][0];
    assert_eq!(
        json!([first["topic"], first["qos"], first["from_clientid"], first["size"]]),
        json!(["t", 1, "publisher", 1])
    );
    assert!((1 << 20..config::AUTO_BYTES).contains(&early["max_bytes"].as_u64().unwrap()), "{early}");
    assert!((1..=first["age_ms"].as_u64().unwrap()).contains(&early["oldest_age_ms"].as_u64().unwrap()));

    let mut client = slow(home);
    consume(&mut client, 1..=150);
    assert_eq!([client.message().text(), client.message().text()], ["151", "152"]);
    has_count(other, QUEUED, 548);
    assert_eq!(rest(nodes, INFLIGHT, &Value::Null, 1), [151, 152]);
    assert_eq!(rest(nodes, QUEUED, &late["position"], 30), Vec::from_iter(601..=700));
    assert_eq!(rest(nodes, QUEUED, &early["position"], 200), Vec::from_iter(153..=700));
    let lines = saved(other, "device");
    assert_eq!(numbers(&lines), Vec::from_iter(151..=700));
    assert_eq!([&lines[1]["state"], &lines[2]["state"]], ["inflight", "queued"]);

    client.close();
    until("the client is absent", || get(other, "clients/device")[0]["connected"] == false);
    has_count(other, INFLIGHT, 2);
    assert_eq!(numbers(&saved(home, "device")), Vec::from_iter(151..=700));
    assert_eq!(resumed(home, "device").lines_until("700").len(), 549);
}

#[test]
fn a_queue_in_memory_is_read_from_each_node() {
    let mut nodes = cluster_with(2, |node| node.set("mqtt.session_durability", "memory"));
    follow_a_queue(&nodes);
    assert_eq!(answer(&nodes[0], "clients/nobody/mqueue")["code"], 112);
    nodes[1].kill();
    let refusal = answer(&nodes[0], QUEUED).to_string();
    assert!(refusal.contains(&format!("{} does not answer", nodes[1].name)), "{refusal}");
}

#[test]
fn a_replicated_queue_is_read_without_the_raft_log() {
    let mut nodes = quorum_with(3, undivided);
    follow_a_queue(&nodes);
    absent(&nodes[0], "later", "t", 1);
    fill(&nodes[0], 1..=5);
    until("the third node has them", || replica(&nodes[2])["applied"] == replica(&nodes[0])["applied"]);
    nodes[..2].iter_mut().for_each(Node::kill);
    nodes[2].sees(&[&nodes[2]], &[&nodes[0], &nodes[1]]);
    until("it does not lead", || replica(&nodes[2])["role"] != "leader");
    let file = nodes[2].root.join("later.jsonl");
    nodes[2].ctl(&["queues", "save", "later", file.to_str().unwrap()]).has("latest messages may be missing").ok();
    let mut lines = json_lines(&std::fs::read_to_string(file).unwrap());
    assert_eq!(lines.pop(), Some(json!({"complete": true, "messages": 5, "without_leader": true})));
    assert_eq!(numbers(&lines), [1, 2, 3, 4, 5]);
}

#[test]
fn messages_with_qos_0_behind_a_backlog_are_counted_and_listed() {
    let node = &quorum_with(1, |node| node.set("zone.external.max_mqueue_len", "0"))[0];
    absent(node, "device", "t", 1);
    let mut publisher = node.client("p");
    fill(node, 1..=1_500);
    publisher.publish("t", "1501", 0);
    has_count(node, QUEUED, 1_501);
    let _client = slow(node);
    has_count(node, QUEUED, 1_499);
    (1_502..=1_600).for_each(|number| publisher.publish("t", &number.to_string(), 0));
    let mut listed = Vec::new();
    until("the count is that of the list, which has the last message", || {
        listed = rest(std::slice::from_ref(node), QUEUED, &Value::Null, 70);
        listed.contains(&1_600) && get(node, &format!("{QUEUED}?limit=1"))["count"] == listed.len()
    });
    listed.sort_unstable();
    // For a moment after the CONNACK, a message with QoS 0 waits both in the Raft log and in memory.
    listed.dedup_by(|next, first| next == first && *first > 1_501);
    assert_eq!(listed, Vec::from_iter(3..=1_600));
}

#[test]
fn a_save_keeps_the_messages_that_are_sent_meanwhile_and_not_acknowledged() {
    for durability in ["memory", "quorum"] {
        let node = &cluster_with(1, |node| node.set("mqtt.session_durability", durability))[0];
        absent(node, "device", "t", 1);
        let mut publisher = node.client("p");
        (1..=40).for_each(|n| publisher.publish("t", &format!("{}{n}", "0".repeat(200_000)), 1));
        has_count(node, QUEUED, 40);
        // The node waits for this reader. HTTP/1.0 has no chunks.
        let mut stream = UnixStream::connect(node.root.join("data/ctl.sock")).unwrap();
        write!(stream, "GET /api/v4/clients/device/mqueue_download?payload=plain HTTP/1.0\r\nHost: n\r\n\r\n").unwrap();
        stream.read_exact(&mut [0; 10]).unwrap();
        let mut client = node.connect("device").expiry(600).prop(prop::RECEIVE_MAX, prop::u16(30)).open();
        client.acknowledge_by_hand();
        (0..30).for_each(|_| drop(client.message()));
        let mut lines = json_lines(std::io::read_to_string(stream).unwrap().split_once("\r\n\r\n").unwrap().1);
        assert_eq!(lines.pop().unwrap()["complete"], true);
        let mut all = numbers(&lines);
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(1..=40), "{durability}");
    }
}

#[test]
fn twelve_groups_are_read_from_a_replicant() {
    let mut nodes = quorum_with(3, |node| node.set("mqtt.session_groups", "12"));
    let mut guest = Node::new();
    replicating(&guest);
    guest.set("mqtt.session_groups", "12");
    guest.set("node.role", "replicant");
    guest.start().join(&nodes[0]);
    nodes.push(guest);
    nodes.iter().for_each(|node| node.sees(&Vec::from_iter(&nodes), &[]));
    follow_a_queue(&nodes);
    (0..6).for_each(|n| absent(&nodes[0], &format!("worker-{n}"), "$share/g/t", 1));
    fill(&nodes[0], 1..=300);
    has_count(&nodes[3], BACKLOG, 300);
    for mut all in [rest(&nodes, BACKLOG, &Value::Null, 17), numbers(&saved(&nodes[3], "$share/g/t"))] {
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(1..=300));
    }
}

#[test]
fn the_backlog_of_a_group_keeps_its_cursor_and_shows_its_lag() {
    let nodes = quorum_with(2, undivided);
    absent(&nodes[0], "device", "$share/g/t", 1);
    fill(&nodes[0], 1..=4_000);
    has_count(&nodes[1], BACKLOG, 4_000);
    let position = page(&nodes[1], BACKLOG, &Value::Null, 3_500)["position"].take();
    let mut client = slow(&nodes[0]);
    consume(&mut client, 1..=300);
    assert_eq!(rest(&nodes, BACKLOG, &position, 200), Vec::from_iter(3_501..=4_000));
    let kinds_behind = || {
        let metrics = send(&nodes[0], API, "admin:public", "GET /metrics", "").body;
        metrics.lines().filter(|it| it.starts_with("emqx_consumer_lag_seconds{") && !it.ends_with(" 0")).count()
    };
    until("the client and its group are behind", || kinds_behind() == 2);
    assert_eq!([client.message().text(), client.message().text()], ["301", "302"]);
    client.close();
    has_count(&nodes[1], BACKLOG, 3_700);
    assert_eq!(rest(&nodes, BACKLOG, &position, 200), Vec::from_iter(3_501..=4_000));
    let mut fast = resumed(&nodes[0], "device");
    fast.lines_until("4000");
    until("nobody is behind", || kinds_behind() == 0);
}

#[test]
fn equal_messages_and_priorities_are_listed_once() {
    for (durability, expected) in [("memory", [2, 2, 1, 1]), ("quorum", [1, 1, 2, 2])] {
        let nodes = cluster_with(1, |node| {
            node.set("mqtt.session_durability", durability);
            node.set("zone.external.mqueue_priorities", "t/1=1,t/2=2");
        });
        let (mut client, mut publisher) = (slow(&nodes[0]), nodes[0].client("publisher"));
        client.subscribe("t/#", 1);
        (0..4).for_each(|_| _ = publisher.send_publish("t/1", b"1", 1, false, Vec::new()));
        has_count(&nodes[0], QUEUED, 2);
        let first = client.message();
        (0..3).for_each(|_| _ = publisher.send_publish("t/2", b"2", 1, false, Vec::new()));
        has_count(&nodes[0], QUEUED, 5);
        client.ack(PUBACK, first.id);
        has_count(&nodes[0], QUEUED, 4);
        assert_eq!(rest(&nodes, INFLIGHT, &Value::Null, 1), [1, 2], "{durability}");
        assert_eq!(rest(&nodes, QUEUED, &Value::Null, 1), expected, "{durability}");
    }
}

#[test]
fn large_binary_messages_stay_whole_and_a_broken_save_has_no_end() {
    for durability in ["memory", "quorum"] {
        let nodes = cluster_with(2, |node| node.set("mqtt.session_durability", durability));
        absent(&nodes[1], "device", "t", 1);
        let (payload, mut publisher) = (Vec::from_iter((0..900_000).map(|n| (n % 251) as u8)), nodes[1].client("p"));
        (0..12).for_each(|_| _ = publisher.send_publish("t", &payload, 1, false, Vec::new()));
        has_count(&nodes[0], QUEUED, 12);
        let messages =
            |query: &str| get(&nodes[0], &format!("{QUEUED}?{query}"))["messages"].as_array().unwrap().clone();
        let [whole] = &messages("payload=plain")[..] else { panic!("the first message fills the page") };
        assert!(whole["encoding"] == "base64" && whole["payload"] == STANDARD.encode(&payload));
        let cut = messages("truncate=3&max_payload_bytes=1GB");
        assert_eq!((cut.len(), &cut[8]["payload"], &cut[8]["size"]), (9, &json!("AAEC"), &json!(900_000)));

        // The node waits for this reader, so the session ends in the middle of the save.
        let mut stream = UnixStream::connect(nodes[0].root.join("data/ctl.sock")).unwrap();
        write!(stream, "GET /api/v4/clients/device/mqueue_download HTTP/1.1\r\nHost: n\r\nConnection: close\r\n\r\n")
            .unwrap();
        stream.read_exact(&mut [0; 1_000]).unwrap();
        nodes[0].ctl(&["clients", "kick", "device", "--yes"]).ok();
        until("the session has ended", || answer(&nodes[0], "clients/device/mqueue")["code"] == 112);
        // The empty queue of a new session is not the end of the old one.
        let _new = (durability == "memory").then(|| device(&nodes[1], "device"));
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        assert!(!text.contains("\"complete\"") && !text.ends_with("0\r\n\r\n"));
        nodes[0].logs("a queue was not saved completely");
        let file = nodes[0].root.join("none");
        nodes[0].ctl(&["queues", "save", "nobody", file.to_str().unwrap()]).has("there is no client").fails();
        assert!(!file.exists() && !file.with_extension("partial").exists());
    }
}

#[test]
fn a_tenant_reads_only_its_queues_in_both_apis_and_is_audited() {
    let node = &quorum(1)[0];
    node.ctl(&["conf", "set", "dashboard.api_v5", "on"]).ok();
    for tenant in ["acme", "bolt"] {
        add_tenant(node, tenant);
        add_user(node, tenant, tenant);
        let mut client = tenants::device(node, tenant, "device").expiry(600).open();
        client.subscribe("t", 1).subscribe("$share/g/t", 1);
        client.close();
        until("it is absent", || get(node, &format!("clients/device?_tenant={tenant}"))[0]["connected"] == false);
        let mut publisher = tenants::device(node, tenant, "sender").open();
        publisher.publish("t", tenant, 1);
        publisher.send_publish("t", &[0xff], 1, false, Vec::new());
        until("both wait", || get(node, &format!("clients/device/mqueue?_tenant={tenant}"))["count"] == 2);
    }
    let key = add_api_key(node, "acme", "acme-key", "viewer");
    let ask = |path: &str| send(node, DASHBOARD, &key, &format!("GET /api/{path}"), "");
    for path in [QUEUED, BACKLOG, "clients/device/mqueue_download"] {
        let body = ask(&format!("v4/{path}?payload=plain")).body;
        assert!(body.contains(r#""payload":"acme""#) && !body.contains("bolt") && !body.contains("$tenants"), "{body}");
    }
    assert_eq!(ask("v4/shared/$share%2Fg%2F$tenants%2Fbolt%2Ft/mqueue").json()["data"]["count"], 0);
    assert_eq!(ask("v5/clients/$tenants%2Fbolt%2Fdevice/mqueue_messages").json()["code"], "CLIENTID_NOT_FOUND");
    node.ctl(&["queues", "show", "device", "--tenant", "bolt"])
        .has("sender         4     plain     bolt\n")
        .has("base64    /w==");

    let first = ask(&format!("v5/{QUEUED}?max_payload_bytes=9B")).json();
    let (message, position) = (&first["data"][0], first["meta"]["position"].as_str().unwrap());
    let expected = json!({"msgid": message["msgid"], "topic": "t", "qos": 1, "publish_at": message["publish_at"],
        "inserted_at": format!("{}000000", message["publish_at"]), "from_clientid": "sender", "from_username": "",
        "mqueue_priority": 0, "payload": "YWNtZQ=="});
    assert_eq!(first, json!({"data": [expected], "meta": {"start": position, "position": position}}));
    assert_eq!(ask(&format!("v5/{QUEUED}?position={position}")).json()["data"][0]["payload"], "/w==");
    assert_eq!(
        ask(&format!("v5/{INFLIGHT}")).json(),
        json!({"data": [], "meta": {"start": "none", "position": "none"}})
    );
    for query in ["payload=plain", "position=1_0", "limit=0", "payload=hex", "max_payload_bytes=0MB"] {
        assert_eq!(ask(&format!("v5/{QUEUED}?{query}")).status, 400, "{query}");
    }

    ask("v5/clients/device/mqueue%5Fmessages");
    let audit = get(node, "audit");
    for end in [QUEUED, INFLIGHT, BACKLOG, "mqueue_download", "mqueue%5Fmessages"] {
        let is_it =
            |it: &Value| it["path"].as_str().unwrap().ends_with(end) && it["tenant"] == "acme" && it["code"] == 0;
        assert!(audit.as_array().unwrap().iter().any(is_it), "{end}: {audit}");
    }
    assert!(!audit.to_string().contains("/mqueue\""), "a size is no read of messages");
}
