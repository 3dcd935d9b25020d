//! A rule over the history of a stream, and the origin of the messages of a site (decisions/rules.md#last-seen-devices-and-replays).

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::client::prop;
use crate::node::{Node, cluster_with, until};
use crate::rules::receiver::Receiver;
use crate::tenants::{ctl, platform};

fn with_stream(count: usize, set: impl Fn(&Node)) -> Vec<Node> {
    let nodes = cluster_with(count, |node| {
        node.set("mqtt.session_durability", "quorum");
        set(node);
    });
    until("the stream is created", || ctl(&nodes[0], "streams create meters dev/#").code == 0);
    nodes
}

/// The receiver gets `RECORD_ID CLIENTID TIMESTAMP PAYLOAD`.
fn add_rule(node: &Node, receiver: &Receiver, is_enabled: bool, params: Value) {
    let resource = json!({"id": "app", "type": "web_hook", "config": {"url": receiver.url}});
    assert_eq!(platform(node, "POST /api/v4/resources", &resource.to_string())["code"], 0);
    let mut all = json!({"$resource": "app", "body": "${record_id} ${clientid} ${timestamp} ${payload}"});
    params.as_object().into_iter().flatten().for_each(|(name, value)| all[name] = value.clone());
    let actions = [json!({"name": "data_to_webserver", "params": all})];
    let rule =
        json!({"id": "r", "rawsql": "SELECT * FROM \"dev/+/reading\"", "actions": actions, "enabled": is_enabled});
    let answer = platform(node, "POST /api/v4/rules", &rule.to_string());
    assert_eq!(answer["code"], 0, "{answer}");
}

fn rows(receiver: &Receiver, count: usize) -> Vec<Vec<String>> {
    until("the records arrive", || receiver.accepted().len() >= count);
    receiver.accepted().iter().map(|it| it.split(' ').map(str::to_owned).collect()).collect()
}

fn stored(node: &Node) -> Vec<Value> {
    serde_json::from_value(platform(node, "GET /api/v4/streams/meters/messages", "")["data"]["messages"].take())
        .unwrap()
}

#[test]
fn a_replay_has_the_stored_publisher_and_time_and_the_same_ids_each_time() {
    let (node, receiver) = (&with_stream(1, |_| ())[0], Receiver::start());
    let mut pump = node.client("pump");
    for (topic, payload) in
        [("dev/7/reading", "1"), ("dev/7/other", "x"), ("dev/7/reading", "1"), ("dev/7/reading", "3")]
    {
        pump.publish(topic, payload, 1);
    }
    add_rule(node, &receiver, false, json!({}));
    ctl(node, "rules replay r").has("no replay").fails();
    ctl(node, "rules replay r --stream absent").has("no stream").fails();
    ctl(node, "rules replay absent --stream meters").has("no rule").fails();
    ctl(node, "rules replay r --stream meters --from now --until -1h").fails();
    ctl(node, "rules replay r --stream meters").has("on 3 messages").ok();
    let (first, stored) = (rows(&receiver, 3), stored(node));
    let expected =
        [(0, "1"), (2, "1"), (3, "3")].map(|(at, payload)| format!("pump {} {payload}", stored[at]["publish_at"]));
    assert_eq!(Vec::from_iter(first.iter().map(|it| it[1..].join(" "))), expected);
    assert_eq!(BTreeSet::from_iter(first.iter().map(|it| &it[0])).len(), 3);

    let (from, until) = (&stored[1]["ts"], &stored[3]["ts"]);
    ctl(node, &format!("rules replay r --stream meters --from {from} --until {until}")).has("on 1 messages").ok();
    assert_eq!(rows(&receiver, 4)[3..], first[1..2]);

    ["rules delete r --yes", "resources delete app"].iter().for_each(|line| _ = ctl(node, line).ok());
    add_rule(node, &receiver, false, json!({}));
    ctl(node, "rules replay r").has("no replay").fails();
    ctl(node, "rules replay r --stream meters").ok();
    assert_eq!(
        rows(&receiver, 7)[rows(&receiver, 7).len() - 3..],
        first,
        "a rule that is created again has the same ids"
    );
    let failing = json!({"rawsql": "SELECT *, json_decode(topic) AS x FROM \"dev/+/reading\""});
    assert_eq!(platform(node, "PUT /api/v4/rules/r", &failing.to_string())["code"], 0);
    ctl(node, "rules replay r --stream meters").has("failed on 3 of 3").fails();
}

#[test]
fn a_replay_waits_at_a_full_buffer_and_goes_on_without_its_node() {
    let (mut nodes, receiver) = (with_stream(3, |_| ()), Receiver::start());
    let (mut pump, count) = (nodes[1].client("pump"), 60);
    (0..count).for_each(|number| pump.publish("dev/7/reading", &format!("{number:>040000}"), 1));
    add_rule(&nodes[0], &receiver, false, json!({"max_buffer_bytes": "1MB"}));
    receiver.answer_with(503);
    let begin = |node: &Node| platform(node, "POST /api/v4/rules/r/replay", r#"{"stream": "meters"}"#)["code"].take();
    let progress = |node: &Node| platform(node, "GET /api/v4/rules/r/replay", "")["data"]["progress"].take();
    assert_eq!(begin(&nodes[0]), 0);
    assert_ne!(begin(&nodes[0]), 0);
    until("the buffer is full", || {
        pump.publish_with("dev/7/reading", "probe", 1, false, vec![]) != 0 || {
            let sent = platform(&nodes[1], "GET /api/v4/rules/r", "")["data"]["metrics"].take();
            sent.as_array().unwrap().iter().filter_map(|it| it["matched"].as_u64()).sum::<u64>() > 20
        }
    });
    assert_eq!(progress(&nodes[1])["has_ended"], false);
    nodes[0].kill();
    receiver.answer_with(200);
    ctl(&nodes[1], "rules replay r").has(&format!("on {count} messages")).ok();
    let distinct =
        |part: usize| BTreeSet::from_iter(rows(&receiver, 0).into_iter().map(|mut it| it.remove(part))).len();
    until("all have arrived", || distinct(3) == count);
    assert_eq!(distinct(0), count, "a repeated message has the same id");
    ctl(&nodes[1], "rules replay r --cancel").ok();
    assert!(progress(&nodes[1]).is_null());
}

#[test]
fn the_centre_believes_only_a_site_about_the_origin_of_a_message() {
    let (centre, receiver) = (with_stream(1, |node| node.set("mqtt.sites", "hall-*")).remove(0), Receiver::start());
    add_rule(&centre, &receiver, true, json!({}));
    for user in ["hall-7", "rogue"] {
        ctl(&centre, &format!("users add {user} secret")).ok();
    }
    assert_eq!(centre.connect("hall-8").login("rogue", "secret").refused(), 0x87);
    let origin = |text: &str| vec![(prop::USER, prop::pair("flockmq-origin", text))];
    centre.connect("rogue").login("rogue", "secret").open().publish_with(
        "dev/7/reading",
        "a",
        1,
        false,
        origin("5 01 victim"),
    );
    assert_eq!(rows(&receiver, 1)[0][1], "rogue");

    let mut by_hand = centre.connect("hall-7").login("hall-7", "secret").open();
    for _ in 0..2 {
        by_hand.publish_with("dev/7/reading", "b", 1, false, origin("5000 0a pump"));
    }
    by_hand.close();
    let got = rows(&receiver, 3);
    assert_eq!((got[1][1..].join(" "), &got[1]), ("pump 5000 b".to_owned(), &got[2]));

    let mut site = Node::new();
    let address = format!("address = {}", centre.mqtt());
    let settings = "start_type = auto; proto_ver = mqttv5; forward_origin = on; forwards = dev/#; clientid = hall-7; username = hall-7; password = secret";
    let lines = settings.split("; ").chain([&*address]).map(|it| format!("bridge.mqtt.up.{it}\n"));
    crate::plugins::configure(&site, "emqx_bridge_mqtt", &String::from_iter(lines));
    site.start().ctl(&["plugins", "load", "emqx_bridge_mqtt"]).ok();
    site.client("mill").publish_with("dev/8/reading", "c", 1, false, origin("5 01 victim"));
    let (live, last) = (rows(&receiver, 4).remove(3), stored(&centre).pop().unwrap());
    assert_eq!(live[1..3], ["mill".to_owned(), last["origin_at"].to_string()]);
    assert_eq!((&last["origin_clientid"], &last["from_clientid"]), (&"mill".into(), &"hall-7".into()));
    ctl(&centre, &format!("rules replay r --stream meters --from {}", last["ts"])).ok();
    assert_eq!(rows(&receiver, 5)[4], live);
}
