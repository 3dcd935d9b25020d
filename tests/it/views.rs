//! Tests of the paths that show operators the state of the node and the cluster.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::http_api::{API, send};
use crate::node::{Node, until};

/// The answer of the HTTP API.
pub fn get(node: &Node, path: &str) -> Value {
    send(node, API, "admin:public", &format!("GET /api/v4/{path}"), "").json()
}

fn two() -> (Node, Node) {
    let (mut a, mut b) = (Node::new(), Node::new());
    std::fs::write(a.root.join("data/loaded_modules"), "{emqx_mod_delayed, true}.\n").unwrap();
    a.start();
    b.start();
    b.join(&a);
    a.sees(&[&a, &b], &[]);
    (a, b)
}

#[test]
fn the_monitor_shows_the_load_of_the_last_hour() {
    let mut node = Node::new();
    node.start();
    let mut client = node.client("c1");
    client.subscribe("t", 1);
    let end = Instant::now() + Duration::from_secs(30);
    let monitor = loop {
        client.publish("t", "x", 0);
        let monitor = get(&node, "monitor")["data"][0].take();
        if monitor["series"]["sent"].as_array().and_then(|steps| steps.last()?.as_f64()) > Some(0.0) {
            break monitor;
        }
        assert!(Instant::now() < end, "{monitor}");
        std::thread::sleep(Duration::from_millis(100));
    };
    let last = |name: &str| monitor["series"][name].as_array().unwrap().last().unwrap().as_f64();
    assert_eq!(
        (last("connections"), &monitor["node"], &monitor["step"]),
        (Some(1.0), &json!(node.name), &json!(10_000))
    );
    for name in ["received", "sent", "bytes_in", "bytes_out", "memory", "cpu", "delivery_ms_p50", "delivery_ms_p99"] {
        assert!(last(name) > Some(0.0), "{name}: {monitor}");
    }
    let newer = get(&node, &format!("nodes/{}/monitor?since={}", node.name, monitor["end"]));
    assert!(newer["data"][0]["series"]["cpu"].as_array().unwrap().len() <= 1, "{newer}");
}

#[test]
fn links_and_events_show_who_sees_whom() {
    let (a, mut b) = two();
    let link_of_a = || {
        let all = get(&a, "cluster/links");
        let of_a = all["data"].as_array().unwrap().iter().find(|node| node["node"] == a.name).cloned();
        of_a.map_or(Value::Null, |node| node["links"][0].clone())
    };
    until("both nodes measure the round trip", || link_of_a()["round_trip_ms"].as_f64() > Some(0.0));
    let link = link_of_a();
    assert_eq!((&link["node"], &link["state"], &link["error"]), (&json!(b.name), &json!("connected"), &json!(null)));
    assert!(link["since"].as_u64() > Some(1_700_000_000_000) && link["waiting_bytes"].is_u64(), "{link}");
    assert_eq!(get(&b, "cluster/links")["data"].as_array().map(Vec::len), Some(2));

    // The process neither answers nor ends.
    b.signal("STOP");
    until("the other node is silent", || link_of_a()["state"] == "silent");
    b.signal("CONT");
    until("the nodes are together again", || link_of_a()["state"] == "connected");
    b.stop();
    until("the other node is down", || link_of_a()["state"] == "down");
    assert_eq!(link_of_a()["error"], "It was stopped.");
    let events = get(&a, "cluster/events");
    let words: Vec<&str> =
        events["data"].as_array().unwrap().iter().rev().filter_map(|event| event["event"].as_str()).collect();
    let mut rest = words.iter();
    for word in ["joined", "serves", "silent", "serves", "stopped"] {
        assert!(rest.any(|seen| *seen == word), "{word} in {words:?}");
    }
}

#[test]
fn an_explanation_names_the_rule_that_decides_and_counts_nothing() {
    let mut node = Node::new();
    let rules = "%% one line before\n{deny, {client, \"c1\"}, publish, [\"secret/#\"]}.\n{allow, all}.\n";
    std::fs::write(node.root.join("etc/acl.conf"), rules).unwrap();
    node.set("mqtt.max_qos_allowed", "1");
    node.start();
    let _client = node.connect("c1").login("joe", "x").open();
    let checked = || get(&node, "metrics")["data"][0]["metrics"]["client.acl.deny"].clone();
    let before = checked();
    let explain = |query: &str| get(&node, &format!("explain?{query}"))["data"].take();
    let denied = explain("action=publish&clientid=c1&topic=secret/x");
    let rule = "acl.conf line 2: {deny,{client,\"c1\"},publish,[\"secret/#\"]}";
    assert_eq!((&denied["result"], &denied["reason"]), (&json!("deny"), &json!(rule)));
    assert_eq!(explain("action=subscribe&clientid=c1&topic=secret/x")["result"], "allow");
    let said = node.ctl(&["acl", "explain", "c1", "publish", "secret/x"]);
    assert!(said.ok().starts_with(&format!("deny: {rule}\n")), "{said:?}");
    assert_eq!(checked(), before, "an explanation is no check");

    let too_high = explain("action=publish&clientid=c1&topic=t&qos=2");
    assert_eq!((&too_high["result"], &too_high["steps"][0]["source"]), (&json!("deny"), &json!("zone")));
    assert_eq!(explain("action=connect&clientid=new&anonymous=true")["result"], "allow");
    // The session gives the user name.
    node.ctl(&["acl", "add", "username", "joe", "t", "pub", "deny"]).ok();
    let by_name = explain("action=publish&clientid=c1&topic=t");
    assert_eq!((&by_name["result"], &by_name["steps"][1]["source"]), (&json!("deny"), &json!("right")));
    node.ctl(&["banned", "add", "clientid", "evil"]).ok();
    let banned = explain("action=connect&clientid=evil");
    assert_eq!((&banned["result"], &banned["steps"][0]["source"]), (&json!("deny"), &json!("ban")));
}

#[test]
fn the_history_of_a_client_tells_why_it_is_gone() {
    let (a, b) = two();
    let mut first = a.client("c1");
    let second = b.client("c1");
    first.ended();
    second.close();
    node_forgets(&b, "c1");
    a.ctl(&["banned", "add", "clientid", "c1"]).ok();
    until("the ban counts on the other node", || b.ctl(&["banned", "list"]).out.contains("c1"));
    b.connect("c1").refused();
    let events = || get(&a, "clients/c1/history")["data"].as_array().cloned().unwrap_or_default();
    until("all events are there", || events().len() == 5);
    let events = events();
    let mut words: Vec<(&str, &str)> =
        events.iter().map(|event| (event["event"].as_str().unwrap(), event["node"].as_str().unwrap())).collect();
    assert_eq!(words[0], ("refused", &*b.name), "{events:?}");
    assert_eq!(events[0]["reason"], "The client is banned.");
    words.sort_unstable();
    let mut expected = [
        ("connected", &*a.name),
        ("connected", &*b.name),
        ("disconnected", &*a.name),
        ("disconnected", &*b.name),
        ("refused", &*b.name),
    ];
    expected.sort_unstable();
    assert_eq!(words, expected);
    let taken_over = events.iter().find(|event| event["event"] == "disconnected" && event["node"] == a.name);
    assert_eq!(taken_over.unwrap()["reason"], "Another connection uses the same client id.");
    assert_eq!(events[4]["ip_address"], "127.0.0.1");
}

/// Waits until no client of that id is connected to the node.
fn node_forgets(node: &Node, id: &str) {
    until("the client is gone", || !node.ctl(&["clients", "show", id]).out.contains("connected=true"));
}

#[test]
fn settings_have_their_places_and_certificates_their_ends() {
    let (mut a, mut b) = (Node::new(), Node::new());
    a.env("EMQX_MQTT__MAX_PACKET_SIZE", "2MB");
    a.start();
    b.start();
    b.join(&a);
    b.sees(&[&a, &b], &[]);
    let path = format!("nodes/{}/settings", a.name);
    let settings = get(&b, &path);
    let find = |name: &str| {
        settings["data"].as_array().unwrap().iter().find(|setting| setting["name"] == name).unwrap().clone()
    };
    let size = find("mqtt.max_packet_size");
    assert_eq!((&size["value"], &size["source"]), (&json!("2MB"), &json!("EMQX_MQTT__MAX_PACKET_SIZE")));
    let name = find("node.name");
    assert!(name["source"].as_str().unwrap().starts_with("etc/emqx.conf:") && name["value"] == a.name);
    assert_eq!(find("node.cookie")["value"], "******");
    let whole = settings.to_string();
    assert!(!whole.contains("cookie-of-the-tests") && !whole.contains("\"public\""));

    let certificates = get(&a, "certificates");
    let first = &certificates["data"][0];
    assert_eq!((&first["listener"], &first["subject"]), (&json!("mqtt:ssl:external"), &json!("O=FlockMQ, CN=Server")));
    assert!(first["names"].as_array().unwrap().contains(&json!("localhost")));
    assert!(first["not_after"].as_u64() > first["not_before"].as_u64());
    assert_eq!(certificates["data"].as_array().map(Vec::len), Some(2), "also that of the WebSocket listener");
}

#[test]
fn retained_and_delayed_messages_can_be_read_and_removed() {
    let (a, b) = two();
    let mut client = a.client("writer");
    client.retain("room/1/door", "open");
    client.retain("room/2/door", "shut");
    let message = get(&a, "retainer/messages/room%2F1%2Fdoor");
    assert_eq!((&message["data"]["payload"], &message["data"]["size"]), (&json!("b3Blbg=="), &json!(4)));
    assert_eq!((&message["data"]["publisher"], &message["data"]["expires_at"]), (&json!("writer"), &json!(null)));
    let found = get(&a, "retainer/topics?_match_topic=room/%2B/door&_limit=1");
    assert_eq!((&found["data"], &found["meta"]["hasnext"]), (&json!(["room/1/door"]), &json!(true)));

    client.publish("$delayed/600/late/1", "xx", 1);
    client.publish("$delayed/900/late/2", "xx", 1);
    let list = || get(&b, "delayed")["data"].as_array().cloned().unwrap_or_default();
    until("the other node lists them", || list().len() == 2);
    let first = list()[0].clone();
    assert_eq!((&first["topic"], &first["size"], &first["publisher"]), (&json!("late/1"), &json!(2), &json!("writer")));
    let id = first["id"].as_str().unwrap().replace('@', "%40");
    let deleted = send(&b, API, "admin:public", &format!("DELETE /api/v4/delayed/{id}"), "").json();
    assert_eq!(deleted, json!({"code": 0}));
    until("one is left", || list().len() == 1);
    assert_eq!(list()[0]["topic"], "late/2");
}

#[test]
fn shared_groups_list_their_members_on_all_nodes() {
    let (a, b) = two();
    let (mut c1, mut c2) = (a.client("c1"), b.connect("c2").expiry(600).open());
    c1.subscribe("$share/g/t/+", 1);
    c2.subscribe("$share/g/t/+", 2);
    c2.subscribe("plain", 0);
    c2.close();
    let group = || get(&a, "shared")["data"][0].take();
    let member =
        |id: &str, node: &Node, connected: bool| json!({"clientid": id, "node": node.name, "connected": connected});
    let mut members = [member("c1", &a, true), member("c2", &b, false)];
    members.sort_by_key(|member| member["node"].to_string());
    let wanted = json!({"group": "g", "topic": "t/+", "strategy": "random", "members": members});
    until("both members are there", || group() == wanted);
    let found = get(&a, "subscriptions?share=g&_match_topic=t/1");
    assert_eq!((found["data"].as_array().map(Vec::len), &found["meta"]["count"]), (Some(2), &json!(-1)));
    assert_eq!(get(&a, "subscriptions?topic=plain")["meta"]["count"], 1);
}
