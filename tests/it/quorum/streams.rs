//! Streams, as readers and operators use them. The simulation checks their promises among faults.

use std::time::Duration;

use serde_json::json;

use super::*;
use crate::apply::apply;
use crate::client::{Level, Publish, prop};
use crate::http_api::{API, send};
use crate::metrics::scrape;
use crate::tenants::{self, add_api_key, add_tenant, add_user, ctl, platform};

const BAD_FILTER: u8 = 0x8F;
const NOT_AUTHORIZED: u8 = 0x87;

pub fn with_stream(count: usize, options: &str) -> Vec<Node> {
    let nodes = quorum(count);
    ctl(&nodes[0], &format!("streams create meters dev/# {options}")).has("$share/$stream:meters@earliest/dev/#").ok();
    nodes
}

pub fn state(node: &Node) -> Value {
    platform(node, "GET /api/v4/streams/meters", "")["data"].take()
}

pub fn send_numbers(node: &Node, topic: &str, numbers: RangeInclusive<u32>) {
    assert!(node.client("meter").publish_burst(topic, numbers).iter().all(|code| *code == 0));
}

pub fn numbers(client: &mut Client, count: usize) -> Vec<u32> {
    (0..count).map(|_| client.message().text().parse().unwrap()).collect()
}

pub fn user_property(message: &Publish, name: &str) -> Option<String> {
    let key = prop::text(name);
    let mut values = message.props.iter().filter(|(id, _)| *id == prop::USER);
    values.find_map(|(_, pair)| Some(String::from_utf8_lossy(&pair.strip_prefix(&key[..])?[2..]).into_owned()))
}

/// Text that does not compress.
pub fn noise(seed: u64, len: usize) -> String {
    let states = std::iter::successors(Some(seed), |n| Some(n.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1)));
    states.skip(2).take(len).map(|n| char::from(b'0' + (n >> 58) as u8)).collect()
}

#[test]
fn a_reader_starts_anywhere_and_passes_from_history_to_live_messages() {
    let nodes = with_stream(3, "");
    send_numbers(&nodes[1], "dev/1/data", 1..=3_000);
    send_numbers(&nodes[2], "dev/2/data", 3_001..=3_005);
    let mut old = nodes[2].connect("old").level(Level::V311).open();
    let mut one = nodes[0].client("one");
    let mut live = nodes[1].client("live");
    old.subscribe("$stream/meters@earliest", 1);
    one.subscribe("$stream/meters@-1h/dev/2/#", 0);
    live.subscribe("$stream/meters", 2);
    let kind = vec![(prop::CONTENT_TYPE, prop::text("text/plain")), (prop::USER, prop::pair("ts", "forged"))];
    assert_eq!(nodes[0].client("meter").publish_with("dev/2/data", "3006", 0b10, false, kind), 0);
    assert_eq!(numbers(&mut old, 3_006), Vec::from_iter(1..=3_006));
    assert_eq!(numbers(&mut one, 6), Vec::from_iter(3_001..=3_006));
    let last = live.message();
    assert_eq!(
        (last.line().as_str(), last.prop(prop::CONTENT_TYPE)),
        ("dev/2/data 3006", Some(&prop::text("text/plain")[..]))
    );

    let (position, mut late) = (user_property(&last, "ts").unwrap(), nodes[1].client("late"));
    late.subscribe_code("$stream/meters", 1, vec![(prop::USER, prop::pair("stream-offset", &position))]);
    assert_eq!(numbers(&mut late, 1), [3_006]);
    for (start, first) in [
        ("-1h30m", 3_001),
        ("2020-01-31", 3_001),
        ("2020-01-31T12:00:00.5Z", 3_001),
        (&format!("{position}000"), 3_006),
    ] {
        assert_eq!(
            numbers(nodes[1].client(start).subscribe(&format!("$stream/meters@{start}/dev/2/#"), 1), 1),
            [first]
        );
    }
    for filter in [
        "$stream/other",
        "$stream/meters@soon",
        "$stream/meters@-2/dev/#",
        "$stream/meters@20300131",
        "$stream/meters@-6M",
    ] {
        assert_eq!(late.subscribe_code(filter, 1, vec![]), BAD_FILTER, "{filter}");
    }
    assert_eq!(old.subscribe_code("$stream/other", 1, vec![]), 0x80);
    until("Prometheus has it", || {
        nodes.iter().any(|it| scrape(it).contains("stream_messages{stream=\"meters\"} 3006"))
    });
}

#[test]
fn a_persistent_reader_resumes_on_another_node_until_it_unsubscribes() {
    let mut nodes = with_stream(3, "");
    send_numbers(&nodes[0], "dev/1", 1..=5);
    let mut reader = device(&nodes[0], "billing");
    assert_eq!(numbers(reader.subscribe("$stream/meters@earliest", 2), 5), [1, 2, 3, 4, 5]);
    reader.ping();
    reader.close();
    send_numbers(&nodes[1], "dev/1", 6..=2_500);
    nodes[0].kill();
    let mut reader = resumed(&nodes[1], "billing");
    assert_eq!(numbers(reader.subscribe("$stream/meters@earliest", 2), 2_495), Vec::from_iter(6..=2_500));
    reader.unsubscribe("$stream/meters@earliest");
    assert_eq!(numbers(reader.subscribe("$stream/meters@earliest", 2), 2), [1, 2]);
}

#[test]
fn one_device_is_found_by_the_index_also_after_a_restart() {
    let mut nodes = with_stream(1, "");
    let (mut meter, padding) = (nodes[0].client("meter"), " ".repeat(140_000));
    // Each of these fills a block.
    (0..600).for_each(|n| meter.publish(&format!("dev/{}/data", n % 200), &format!("{n}{padding}"), 1));
    until("the messages are packed", || state(&nodes[0])["bytes"].as_u64() < Some(300_000));
    nodes[0].kill();
    nodes[0].start();
    for filter in ["dev/47/#", "+/47/data"] {
        let mut reader = nodes[0].client("reader");
        reader.subscribe(&format!("$stream/meters@earliest/{filter}"), 1);
        assert_eq!([0; 3].map(|_| reader.message().text().trim().to_owned()), ["47", "247", "447"]);
        assert_eq!(reader.message_within(Duration::from_millis(200)), None);
    }
}

#[test]
fn trimming_passes_an_absent_reader_which_is_told_of_the_gap() {
    let nodes = with_stream(1, "--max-bytes 1MB");
    let mut reader = device(&nodes[0], "sleeper");
    reader.subscribe("$stream/meters@earliest", 1);
    reader.close();
    let mut meter = nodes[0].client("meter");
    (1..=60).for_each(|n| meter.publish(&format!("dev/{n}"), &noise(n, 50_000), 1));
    until("the stream is trimmed", || state(&nodes[0])["bytes"].as_u64() < Some(1_300_000));
    let mut reader = resumed(&nodes[0], "sleeper");
    let (first, second) = (reader.message(), reader.message());
    assert!(first.topic != "dev/1" && user_property(&first, "stream-gap").is_some(), "{}", first.topic);
    assert_eq!(user_property(&second, "stream-gap"), None);
    until("the alarm is raised", || has_alarm(&nodes[0], "stream_gap/meters"));
    until("the early cut is reported", || has_alarm(&nodes[0], "stream_cut/meters"));
    let listed = nodes[0].flockmq(&["streams", "list"]);
    let is_date = |word: &str| word.starts_with("20") && word.matches('-').count() == 2;
    assert!(listed.ok().split_whitespace().any(is_date), "it is complete since a date: {listed:?}");
    assert_eq!(
        user_property(&nodes[0].client("new").subscribe("$stream/meters@earliest", 1).message(), "stream-gap"),
        None
    );

    ctl(&nodes[0], "streams update meters --max-age 1s --yes").ok();
    until("all messages are too old", || state(&nodes[0])["messages"] == 0);
    until("age raises no alarm", || !has_alarm(&nodes[0], "stream_cut/meters"));
}

#[test]
fn without_limits_a_stream_and_a_queue_get_their_part_of_the_disk() {
    let nodes = with_stream(1, "--max-age 7d");
    assert_eq!(state(&nodes[0])["max_bytes"], "auto");
    ctl(&nodes[0], "queues create print jobs/#").ok();
    let queue = platform(&nodes[0], "GET /api/v4/queues/print", "")["data"].take();
    assert_eq!((&queue["max_jobs"], &queue["max_bytes"]), (&json!(0), &json!("auto")));
    absent(&nodes[0], "device", "dev/#", 1);
    send_numbers(&nodes[0], "dev/1", 1..=3);
    nodes[0].client("office").publish("jobs/1", "page", 1);
    let room = config::queue_room(::platform::host::disk_space(&nodes[0].conf()).unwrap().1);
    until("all three have that limit", || {
        let status = platform(&nodes[0], "GET /api/v4/durable_sessions", "").to_string();
        status.matches(&format!("\"bytes_max\":{room}")).count() >= 3
    });
}

#[test]
fn a_start_in_seconds_or_milliseconds_skips_the_older_messages() {
    let nodes = with_stream(1, "");
    let seconds = || ::platform::Clock::epoch().0 / 1_000;
    send_numbers(&nodes[0], "dev/1", 1..=2);
    let start = seconds() + 1;
    until("the next second begins", || seconds() >= start);
    send_numbers(&nodes[0], "dev/1", 3..=3);
    for start in [start, start * 1_000, start * 1_000_000_000] {
        assert_eq!(numbers(nodes[0].client("reader").subscribe(&format!("$stream/meters@{start}"), 1), 1), [3]);
        assert_eq!(ctl(&nodes[0], &format!("streams read meters --from {start}")).ok().lines().count(), 1);
    }
}

#[test]
fn a_stream_that_refuses_keeps_its_messages() {
    let nodes = with_stream(1, "--max-bytes 1MB --overflow refuse");
    let mut meter = nodes[0].client("meter");
    let stored =
        (0..100).take_while(|n| meter.publish_with("dev/1", &noise(*n, 50_000), 1, false, vec![]) == 0).count();
    assert!((20..100).contains(&stored), "{stored}");
    assert_eq!(state(&nodes[0])["messages"], stored);
    ctl(&nodes[0], "streams update meters --max-bytes 10MB").ok();
    until("it takes messages again", || meter.publish_with("dev/1", "more", 1, false, vec![]) == 0);
}

/// Checks the code of the SUBACK, and that `acl explain` foretells it for the client of this stored id.
pub fn subscribes_as_explained(node: &Node, client: &mut Client, id: &str, filter: &str, code: u8) {
    let [id, topic] = [id, filter].map(|text| text.replace('#', "%23"));
    let explained = platform(node, &format!("GET /api/v4/explain?action=subscribe&clientid={id}&topic={topic}"), "");
    assert_eq!(explained["data"]["result"], if code == 1 { "allow" } else { "deny" }, "{id} {filter}: {explained}");
    assert_eq!(client.subscribe_code(filter, 1, vec![]), code, "{id} {filter}");
}

#[test]
fn history_needs_its_own_right_beside_that_of_the_topics() {
    let nodes = with_stream(1, "");
    send_numbers(&nodes[0], "dev/1/data", 1..=1);
    for rule in ["live $stream/# sub deny", "past dev/# sub deny", "own $stream/meters/dev/2/# sub deny"] {
        ctl(&nodes[0], &format!("acl add clientid {rule}")).ok();
    }
    for (id, filter, code) in [
        ("live", "dev/1/#", 1),
        ("live", "$stream/meters@earliest/dev/1/#", NOT_AUTHORIZED),
        ("past", "$stream/meters@earliest", NOT_AUTHORIZED),
        ("own", "$stream/meters@-1h/dev/2/#", NOT_AUTHORIZED),
        ("own", "$stream/meters@-1h/dev/1/#", 1),
    ] {
        subscribes_as_explained(&nodes[0], &mut nodes[0].client(id), id, filter, code);
    }
}

#[test]
fn history_needs_its_right_also_below_a_mountpoint_and_if_deliveries_are_checked() {
    let nodes = quorum_with(1, |node| {
        node.set("listener.tcp.external.mountpoint", "plant/");
        node.set("acl_read_check", "delivery");
    });
    ctl(&nodes[0], "streams create meters plant/dev/#").ok();
    for rule in ["live $stream/meters/dev/# sub deny", "past dev/# sub deny"] {
        ctl(&nodes[0], &format!("acl add clientid {rule}")).ok();
    }
    for (id, code) in [("live", NOT_AUTHORIZED), ("past", 1)] {
        subscribes_as_explained(&nodes[0], &mut nodes[0].client(id), id, "$stream/meters@earliest", code);
    }
}

#[test]
fn the_history_of_a_tenant_needs_both_rights() {
    let node = &quorum(1)[0];
    add_tenant(node, "acme");
    add_user(node, "acme", "user");
    ctl(node, "streams create meters dev/# --tenant acme").ok();
    ctl(node, "acl add clientid c dev/2/# sub deny --tenant acme").ok();
    let mut client = tenants::device(node, "user", "c").open();
    for (filter, code) in [("$stream/meters@-1h/dev/1/#", 1), ("$stream/meters@-1h/dev/2/#", NOT_AUTHORIZED)] {
        subscribes_as_explained(node, &mut client, "$tenants/acme/c", filter, code);
    }
}

#[test]
fn a_stream_stays_inside_its_tenant_and_goes_with_it() {
    let nodes = quorum(1);
    let node = &nodes[0];
    for name in ["acme", "beta"] {
        add_tenant(node, &format!("{name} --max-stored-bytes 100MB"));
        add_user(node, name, &format!("{name}-user"));
    }
    ctl(node, "streams create meters # --tenant acme").has("max_stored_bytes").fails();
    ctl(node, "streams create meters # --tenant acme --max-bytes 10MB").ok();
    let (mut own, mut other) =
        (tenants::device(node, "acme-user", "c").open(), tenants::device(node, "beta-user", "c").open());
    other.publish("dev/1", "foreign", 1);
    node.client("platform").publish("dev/1", "foreign", 1);
    own.publish("dev/1", &noise(1, 50_000), 1);
    assert_eq!(own.subscribe("$stream/meters@earliest", 1).message().text(), noise(1, 50_000));
    // The other tenant has no stream, so this is an ordinary topic.
    other.subscribe("$stream/meters@earliest", 1).publish("$stream/meters@earliest", "plain", 1);
    assert_eq!(other.message().text(), "plain");
    let key = add_api_key(node, "beta", "beta-key", "administrator");
    assert_eq!(send(node, API, &key, "GET /api/v4/streams", "").json()["data"], json!([]));
    assert!(send(node, API, &key, "GET /api/v4/streams/meters/messages", "").json()["data"].is_null());
    let stored = || platform(node, "GET /api/v4/tenants/acme/usage", "")["data"]["stored_bytes"].as_u64();
    until("it counts towards the stored bytes", || stored() > Some(30_000));
    let data = node.json(&["tenants", "delete", "acme"]);
    assert!(data["streams_and_queues"] == 1 && data["stored_messages"].as_u64() > Some(0), "{data}");
    assert_eq!([node.json(&["streams", "list", "--tenant", "beta"]), data["schemas"].clone()], [json!([]), json!(0)]);
    ctl(node, "tenants delete acme --yes").ok();
    until("the stream is gone", || node.json(&["streams", "list"]) == json!([]));
}

#[test]
fn a_replay_runs_no_rule_and_a_new_stream_of_the_name_is_empty() {
    let nodes = with_stream(1, "");
    let rule = r#"{"id":"r","rawsql":"SELECT * FROM \"dev/#\"","actions":[{"name":"do_nothing"}]}"#;
    platform(&nodes[0], "POST /api/v4/rules", rule);
    send_numbers(&nodes[0], "dev/1", 1..=3);
    let mut reader = nodes[0].client("reader");
    assert_eq!(numbers(reader.subscribe("$stream/meters@earliest", 1), 3), [1, 2, 3]);
    assert_eq!(platform(&nodes[0], "GET /api/v4/rules/r", "")["data"]["metrics"][0]["matched"], 3);
    ctl(&nodes[0], "streams delete meters").has("--yes").fails();
    ctl(&nodes[0], "streams delete meters --yes").ok();
    ctl(&nodes[0], "streams create meters dev/#").ok();
    send_numbers(&nodes[0], "dev/1", 4..=4);
    assert_eq!(numbers(&mut reader, 1), [4]);
    assert_eq!(numbers(nodes[0].client("new").subscribe("$stream/meters@earliest", 1), 1), [4]);
}

#[test]
fn an_operator_prints_and_saves_the_history() {
    let nodes = with_stream(1, "");
    send_numbers(&nodes[0], "dev/1", 1..=6_000);
    nodes[0].client("meter").publish("dev/2", "a\x1b[2Jb", 1);
    let printed = ctl(&nodes[0], "streams read meters dev/2 --from -1h");
    assert!(printed.ok().contains("  dev/2  a") && !printed.out.contains('\x1b') && printed.out.lines().count() == 1);
    assert_eq!(ctl(&nodes[0], "streams read meters --limit 7").ok().lines().count(), 7);
    assert_eq!(ctl(&nodes[0], "streams read meters --until -1h").out, "");
    ctl(&nodes[0], "streams read meters --from yesterday").has("is no time").fails();
    let file = nodes[0].root.join("saved.jsonl");
    let save = format!("streams read meters --save {}", file.display());
    ctl(&nodes[0], &save).has("Saved 6001 messages").ok();
    ctl(&nodes[0], &save).has("it exists").fails();
    let saved = std::fs::read_to_string(file).unwrap();
    let payloads = saved.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["payload"].take());
    assert!(payloads.take(6_000).eq((1..=6_000).map(|n| json!(n.to_string()))));
}

#[test]
fn files_and_exports_declare_streams_and_queues() {
    let (nodes, other) = (quorum(1), quorum(1));
    let queue = "queues:\n  - {name: print, filter: 'jobs/#', ack_timeout: 30s, prefetch: 4, retry_after: '2s,1m'}\n";
    let both = format!("{queue}streams:\n  - {{name: meters, filter: 'dev/#', max_age: 2d}}\n");
    apply(&nodes[0], "set", &both, &[]).ok();
    send_numbers(&nodes[0], "dev/1", 1..=3);
    assert_eq!(apply(&nodes[0], "set", &both, &["--dry-run", "--exit-code"]).code, 0);
    apply(&nodes[0], "set", &both.replace("dev/#", "other/#"), &[]).has("set.yaml:4").has("cannot change").fails();
    let dumped = nodes[0].flockmq(&["dump"]).out;
    assert!(dumped.contains("max_age: '2d'") && dumped.contains("ack_timeout: '30s'"), "{dumped}");

    let export = nodes[0].ctl(&["data", "export"]);
    let import = || other[0].ctl(&["data", "import", export.ok().rsplit(' ').next().unwrap().trim_end_matches('.')]);
    import().ok();
    assert_eq!([&state(&other[0])["max_age"], &state(&other[0])["messages"]], [&json!("2d"), &json!(0)]);
    let copy = other[0].json(&["queues", "list"])[0].take();
    assert_eq!([&copy["ack_timeout"], &copy["prefetch"], &copy["retry_after"]], ["30s", "4", "2s,1m"]);
    ctl(&other[0], "streams update meters --max-age 0").ok();
    import().has("other limits").has("stream meters").ok();
    assert_eq!(state(&other[0])["max_age"], "0");
    ctl(&other[0], "streams read meters --from 20990101").has("Write a date as").fails();

    apply(&nodes[0], "set", queue, &["--prune"]).has("--yes").fails();
    assert_eq!(state(&nodes[0])["messages"], 3);
    apply(&nodes[0], "set", queue, &["--prune", "--yes"]).ok();
    assert_eq!(nodes[0].json(&["streams", "list"]), json!([]));
}

#[test]
fn without_the_raft_log_nothing_is_declared_and_the_prefix_is_an_ordinary_topic() {
    let mut node = Node::new();
    sessions_of_4_4(&node);
    node.start();
    ctl(&node, "streams create meters dev/#").has("mqtt.session_durability = quorum").fails();
    let mut client = node.client("c");
    client.subscribe("$stream/meters", 1).publish("$stream/meters", "plain", 1);
    assert_eq!(client.message().line(), "$stream/meters plain");
}
