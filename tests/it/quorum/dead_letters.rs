//! The dead letters of `at_least_once`: their limit, and those of failed SQL.

use serde_json::json;

use super::buffers::{letter_numbers, numbers, posting, rule, taken, total};
use super::*;
use crate::bridges::mosquitto;
use crate::plugins::{change, configure};
use crate::rules::receiver::Receiver;
use crate::rules::{api, becomes, column, data, get};

/// The sum of a metric of a buffer on all nodes.
fn metric(node: &Node, buffer: &str, name: &str) -> u64 {
    let all = api(node, &format!("GET buffers/{}", buffer.replace('/', "%2F")), Value::Null)["data"].take();
    all.as_array().into_iter().flatten().filter_map(|of_node| of_node[name].as_u64()).sum()
}

fn patient(count: usize) -> Vec<Node> {
    quorum_with(count, |node| node.set("mqtt.session_quorum_wait", "60s"))
}

/// The buffer takes the messages to `t`, has a limit of 64 KB, and rejects a larger message. `mend` lets it deliver small ones.
fn holds_up_only_the_bad_device(node: &Node, buffer: &str, mend: impl Fn()) {
    let (mut bad, mut good, mut watcher) = (node.client("bad"), node.client("good"), node.client("watcher"));
    bad.publish("t", &"x".repeat(70_000), 1);
    until("its key is refused", || metric(node, buffer, "refused_keys") == 1);
    until("an alarm says so", || has_alarm(node, &format!("dead_letters_full/{buffer}")));
    mend();
    watcher.subscribe("t", 1);
    bad.send_publish("t", b"held", 1, false, vec![]);
    ["1", "2"].into_iter().for_each(|text| good.publish("t", text, 1));
    until("the healthy device is served", || metric(node, buffer, "success") >= 2);
    assert_eq!(watcher.lines_until("2"), ["t 1"]);
    assert!(metric(node, buffer, "dead_letter_bytes") > 70_000 && metric(node, buffer, "dropped") == 0);
    node.ctl(&["buffers", "dead-letters", buffer, "delete", "--yes"]).ok();
    assert_eq!(watcher.message().text(), "held");
    until("the alarm ends", || !has_alarm(node, &format!("dead_letters_full/{buffer}")));
}

#[test]
fn the_full_dead_letters_of_an_action_hold_up_only_their_keys() {
    let node = &patient(1)[0];
    let receiver = posting(node, 422, json!({"max_dead_letter_bytes": "64KB", "order_key": "of ${clientid}"}));
    let action = get(node, "rules/r")["actions"][0]["id"].take();
    holds_up_only_the_bad_device(node, &format!("r/{}", action.as_str().unwrap()), || receiver.answer_with(200));
}

#[test]
fn the_full_dead_letters_of_the_web_hook_hold_up_only_their_clients() {
    let (node, receiver) = (&patient(1)[0], Receiver::start());
    receiver.answer_with(422);
    let lines = "web.hook.delivery = at_least_once\nweb.hook.max_buffer_bytes = 64KB";
    crate::web_hooks::load(node, &receiver.url, "message.publish", lines);
    holds_up_only_the_bad_device(node, "web_hook", || receiver.answer_with(200));
}

#[test]
fn the_full_dead_letters_of_a_bridge_hold_up_only_their_clients() {
    let node = &patient(1)[0];
    let _broker = mosquitto(node, "max_packet_size 1000");
    let address = format!("address = 127.0.0.1:{}", node.port(6));
    let lines =
        [&address, "proto_ver = mqttv5", "forwards = t", "delivery = at_least_once", "queue.max_total_size = 64KB"];
    configure(node, "emqx_bridge_mqtt", &lines.map(|line| format!("bridge.mqtt.far.{line}\n")).concat());
    change(node, "load", "emqx_bridge_mqtt").ok();
    holds_up_only_the_bad_device(node, "bridge:far", || ());
}

#[test]
fn each_node_refuses_the_key_that_has_filled_the_dead_letters() {
    let nodes = patient(2);
    posting(&nodes[0], 422, json!({"max_dead_letter_bytes": "1KB"}));
    nodes[0].client("bad").publish("t", &"x".repeat(2_000), 1);
    becomes(json!(1), || total(&nodes[0], "refused_keys"));
    for node in &nodes {
        crate::live::reload(node, "mqtt.session_quorum_wait = 3s");
        let mut bad = node.client("bad");
        until("the device is refused", || bad.publish_with("t", "x", 1, false, vec![]) == 0x97);
        let before = total(node, "dropped").as_u64();
        bad.publish("t", "x", 0);
        until("the record of QoS 0 is counted", || total(node, "dropped").as_u64() > before);
    }
}

#[test]
fn any_node_skips_the_oldest_record_of_the_cluster() {
    let nodes = patient(2);
    let receiver = posting(&nodes[0], 503, json!({}));
    for (count, delivery) in [(1, "at_least_once"), (2, "at_least_once"), (3, "best_effort")] {
        data(&nodes[0], "PUT rules/r", json!({"actions": rule(json!({"delivery": delivery}))["actions"]}));
        let retried = total(&nodes[0], "retried").as_u64();
        nodes[0].client("device").publish("t", &count.to_string(), 1);
        until("an attempt has failed", || total(&nodes[0], "retried").as_u64() > retried);
        if delivery == "best_effort" {
            nodes[1].client("other").publish("t", "younger", 1);
            becomes(json!(2), || total(&nodes[0], "queued"));
        }
        // One of the first two turns asks the node that does not have the lease.
        assert_eq!(data(&nodes[count % 2], "POST rules/r/dead_letters/skip", Value::Null)["count"], 1);
        becomes(json!(count), || total(&nodes[0], "dead_letters"));
    }
    receiver.answer_with(200);
    becomes(json!(["younger"]), || taken(&receiver, ""));
}

fn set_statement(node: &Node, sql: &str, params: Value) {
    data(node, "PUT rules/r", json!({"rawsql": sql, "actions": rule(params)["actions"]}));
}

#[test]
fn a_resent_message_of_sparkplug_gets_no_names_of_a_later_birth() {
    let node = &patient(1)[0];
    let receiver = posting(node, 200, json!({}));
    let with = |columns: &str| {
        format!("SELECT clientid, spb_metrics(payload) AS m, {columns} AS payload FROM \"spBv1.0/+/NDATA/+\"")
    };
    set_statement(node, &with("json_decode(payload)"), json!({}));
    let mut edge = node.client("device");
    // Each birth gives a name of one digit to the alias 1.
    let birth = |name| format!("\x12\x07\x0A\x01{name}\x10\x01\x20\x03");
    for (edge_node, later_name) in [("same", 1), ("other", 2)] {
        edge.publish(&format!("spBv1.0/g/NBIRTH/{edge_node}"), &birth(1), 1);
        edge.publish(&format!("spBv1.0/g/NDATA/{edge_node}"), "\x12\x04\x10\x01\x50\x07", 1);
        edge.publish(&format!("spBv1.0/g/NBIRTH/{edge_node}"), &birth(later_name), 1);
    }
    becomes(json!(2), || get(node, "rules/r")["metrics"][0]["dead_letters"].take());
    set_statement(node, &with("coalesce(m[1].name, '0')"), json!({}));
    assert_eq!(data(node, "POST rules/r/dead_letters/resend", Value::Null)["count"], 2);
    becomes(json!(["1", "0"]), || taken(&receiver, "device"));
}

#[test]
fn a_message_on_which_the_sql_fails_outlives_a_crash_and_runs_the_corrected_rule() {
    let node = &mut patient(1)[0];
    let receiver = posting(node, 200, json!({}));
    set_statement(node, "SELECT clientid, payload.n as payload FROM \"t\"", json!({}));
    assert_eq!(column(&get(node, "buffers"), "name").as_array().unwrap().len(), 1);
    let mut client = node.client("device");
    ["n=1", "n=2", "n=skip"].into_iter().for_each(|payload| client.publish("t", payload, 1));
    node.kill();
    node.start();
    let letters = |field| column(&get(node, "rules/r/dead_letters"), field);
    becomes(json!(["n=skip", "n=2", "n=1"]), || letters("payload"));
    assert_eq!(letters("target")[0], "t");
    assert!(letters("error")[0].as_str().unwrap().contains("JSON"), "{}", letters("error"));
    becomes(json!(3), || get(node, "rules/r")["metrics"][0]["dead_letters"].take());
    until("an alarm reports them", || has_alarm(node, "dead_letters/sql:r"));

    node.ctl(&["buffers", "dead-letters", "sql:r", "resend"]).has("resent: 3").ok();
    becomes(json!([6, 5, 4]), || letter_numbers(node, ""));
    set_statement(node, "SELECT clientid, substr(payload, 2) as payload FROM \"t\" WHERE payload != 'skip'", json!({}));
    assert_eq!(data(node, "POST rules/r/dead_letters/resend", Value::Null)["count"], 3);
    becomes(numbers(1..=2), || taken(&receiver, "device"));
    becomes(json!(0), || replica(node)["queued"].clone());
}

#[test]
fn a_message_on_which_the_sql_fails_is_shown_with_its_topic_and_all_its_bytes() {
    let node = &patient(1)[0];
    posting(node, 200, json!({}));
    set_statement(node, "SELECT clientid, payload.n FROM \"dev/+\"", json!({}));
    let mut client = node.client("device");
    client.send_publish("dev/7", b"\xff\xfe\x00", 0, false, vec![]);
    becomes(json!(["base64://4A"]), || column(&get(node, "rules/r/dead_letters"), "payload"));
    node.flockmq(&["rules", "dead-letters", "r"]).has("dev/7").ok();
}

#[test]
fn of_failed_sql_the_newest_messages_stay_and_go_with_their_rule() {
    let node = &patient(1)[0];
    posting(node, 200, json!({}));
    set_statement(node, "SELECT clientid, payload.n FROM \"t\"", json!({"max_dead_letter_bytes": "35KB"}));
    let (mut client, payload) = (node.client("device"), |number: u32| format!("{number:x>10000}"));
    (1..=10).for_each(|number| client.publish("t", &payload(number), 1));
    becomes(json!([10, 9, 8].map(payload)), || column(&get(node, "rules/r/dead_letters"), "payload"));
    becomes(json!(7), || get(node, "rules/r")["metrics"][0]["dropped"].take());
    data(node, "DELETE rules/r", Value::Null);
    node.ctl(&["resources", "delete", "web"]).has("3 dead letters of the buffer sql:r are deleted").fails();
    node.ctl(&["resources", "delete", "web", "--yes"]).ok();
    assert_eq!(replica(node)["queued"], 0);
}

#[test]
fn without_a_quorum_a_message_on_which_the_sql_fails_is_not_acknowledged() {
    let mut nodes = quorum_with(2, |node| node.set("mqtt.session_quorum_wait", "1s"));
    posting(&nodes[0], 200, json!({}));
    set_statement(&nodes[0], "SELECT clientid, payload.n FROM \"t\"", json!({}));
    let mut client = nodes[0].client("device");
    nodes[1].kill();
    assert_eq!(client.publish_with("t", "no JSON", 1, false, vec![]), 0x97);
}

#[test]
fn a_message_trace_ends_where_its_record_has_ended() {
    let nodes = patient(2);
    let receiver = posting(&nodes[0], 200, json!({}));
    data(&nodes[0], "POST messages/trace", json!({"topic": "t", "seconds": 600}));
    let cases = [
        (200, "has taken the record"),
        (422, "the record is a dead letter"),
        (200, "has taken the record"),
        (503, "waits for another attempt"),
    ];
    // One of each two records is delivered by the other node.
    for (at, (status, end)) in cases.into_iter().enumerate() {
        receiver.answer_with(status);
        nodes[at / 2].client("device").publish("t", &at.to_string(), 1);
        until(end, || {
            let steps = get(&nodes[1], "messages/trace")["messages"][at]["steps"].take();
            steps.as_array().and_then(|all| all.last()?["text"].as_str()).is_some_and(|text| text.contains(end))
        });
    }
}
