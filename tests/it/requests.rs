//! `POST /api/v4/mqtt/request` and `flockmq request` (decisions/speed.md#requests-to-devices).

use std::thread::scope;

use serde_json::{Value, json};

use crate::client::{Client, Level, Publish, prop};
use crate::http_api::{API, Answer, send};
use crate::node::{Node, cluster, until};
use crate::tenants::{add_api_key, add_tenant, add_user, device};

fn ask_as(node: &Node, login: &str, body: Value) -> Answer {
    send(node, API, login, "POST /api/v4/mqtt/request", &body.to_string())
}

fn ask(node: &Node, body: Value) -> Answer {
    ask_as(node, "admin:public", body)
}

#[track_caller]
fn payload(answer: Answer) -> Value {
    assert_eq!(answer.status, 200, "{}", answer.body);
    answer.json()["data"]["payload"].take()
}

/// Answers as MQTT 5.0 says.
fn answer(device: &mut Client, request: &Publish, payload: &str) {
    let [topic, data] = [prop::RESPONSE_TOPIC, prop::CORRELATION].map(|id| request.prop(id).unwrap());
    let topic = str::from_utf8(&topic[2..]).unwrap();
    device.publish_with(topic, payload, 1, false, vec![(prop::CORRELATION, data.to_vec())]);
}

#[test]
fn each_request_gets_its_own_answer_from_any_node() {
    let nodes = cluster(2);
    let mut device = nodes[0].client("pump");
    device.subscribe("dev/7/cmd", 1);
    scope(|scope| {
        let asked = Vec::from_iter((0..6).map(|number| {
            let node = &nodes[number % 2];
            scope.spawn(move || ask(node, json!({"topic": "dev/7/cmd", "payload": number.to_string()})))
        }));
        let requests = Vec::from_iter((0..6).map(|_| device.message()));
        device.publish_with("dev/7/cmd/reply", "stray", 1, false, vec![(prop::CORRELATION, prop::text("other"))]);
        requests.iter().rev().for_each(|it| answer(&mut device, it, &format!("done {}", it.text())));
        for (number, asked) in asked.into_iter().enumerate() {
            assert_eq!(payload(asked.join().unwrap()), format!("done {number}"));
        }
    });
}

#[test]
fn an_old_device_is_matched_by_a_field_or_by_its_topic() {
    let node = &cluster(1)[0];
    let mut device = node.connect("pump").level(Level::V311).open();
    device.subscribe("cmd", 1);
    device.retain("cmd/reply", "of yesterday");
    scope(|scope| {
        let asked = [1, 2].map(|id| {
            scope.spawn(move || ask(node, json!({"topic": "cmd", "payload": {"head": {"id": id}}, "match": "head.id"})))
        });
        let _ = [device.message(), device.message()];
        let answers = ["text", r#"{"head":{"id":3}}"#, r#"{"head":{"id":2},"b":0}"#, r#"{"head":{"id":1},"a":0}"#];
        answers.iter().for_each(|text| device.publish("cmd/reply", text, 1));
        assert_eq!(asked.map(|it| payload(it.join().unwrap())), [answers[3], answers[2]]);

        let command =
            scope.spawn(|| node.flockmq(&["request", "cmd", "reboot", "--reply", "state", "--timeout", "1m"]));
        assert_eq!(device.message().line(), "cmd reboot");
        device.publish("state", "rebooting", 0);
        assert_eq!(command.join().unwrap().ok(), "rebooting");
    });
}

#[test]
fn the_status_tells_why_there_is_no_answer_and_a_sleeping_device_gets_no_stale_command() {
    let mut node = Node::new();
    node.env("EMQX_MANAGEMENT__LISTENER__HTTP__MAX_CLIENTS", "4");
    node.env("EMQX_DASHBOARD__LISTENER__HTTP__MAX_CLIENTS", "4");
    let node = &*node.start();
    assert_eq!(ask(node, json!({"topic": "cmd"})).status, 404);
    node.flockmq(&["request", "cmd", "x"]).fails();
    for wrong in [
        json!({"topic": "cmd/#"}),
        json!({"topic": "cmd", "reply_topic": "cmd"}),
        json!({"topic": "cmd", "reply_topic": "$share/g/r"}),
        json!({"topic": "cmd", "timeout": 5000}),
        json!({"topic": "cmd", "timeout": "1500ms"}),
        json!({"topic": "cmd", "retain": true}),
        json!({"topic": "cmd", "payload": "text", "match": "id"}),
        json!({"topic": "cmd", "properties": {"correlation_data": "mine"}}),
    ] {
        assert_eq!(ask(node, wrong.clone()).status, 400, "{wrong}");
    }

    let mut sleeper = node.connect("sleeper").expiry(600).open();
    sleeper.subscribe("cmd", 1);
    sleeper.close();
    assert_eq!(ask(node, json!({"topic": "cmd", "payload": "stale", "qos": 1, "timeout": "1s"})).status, 504);
    let mut device = node.connect("sleeper").keep().expiry(600).open();
    node.client("other").publish("cmd", "end", 1);
    assert!(device.lines_until("end").is_empty());

    scope(|scope| {
        let asked = [(); 2].map(|()| scope.spawn(|| ask(node, json!({"topic": "cmd", "timeout": 60}))));
        let requests = [device.message(), device.message()];
        assert_eq!(ask(node, json!({"topic": "cmd"})).status, 429);
        requests.iter().for_each(|it| answer(&mut device, it, "late"));
        assert_eq!(asked.map(|it| payload(it.join().unwrap())), ["late", "late"]);
    });
}

#[test]
fn a_request_keeps_to_its_role_and_its_tenant() {
    let node = &cluster(1)[0];
    for tenant in ["acme", "bolt"] {
        add_tenant(node, tenant);
    }
    add_user(node, "acme", "ann");
    let mut pump = device(node, "ann", "pump").open();
    pump.subscribe("cmd", 1);
    let request = || json!({"topic": "cmd"});
    assert_eq!(ask_as(node, &add_api_key(node, "acme", "wall", "viewer"), request()).status, 403);
    assert_eq!(ask_as(node, &add_api_key(node, "bolt", "rival", "operator"), request()).status, 404);
    let own = add_api_key(node, "acme", "app", "operator");
    for (login, topic, reply) in
        [(&*own, "cmd", "cmd/reply"), ("admin:public", "$tenants/acme/cmd", "$tenants/acme/cmd/reply")]
    {
        scope(|scope| {
            let asked = scope.spawn(|| ask_as(node, login, json!({"topic": topic})));
            let request = pump.message();
            answer(&mut pump, &request, "done");
            assert_eq!(asked.join().unwrap().json()["data"]["topic"], reply);
        });
    }
    scope(|scope| {
        let command = scope.spawn(|| node.flockmq(&["request", "cmd", "x", "--tenant", "acme"]));
        let request = pump.message();
        answer(&mut pump, &request, "done");
        assert_eq!(command.join().unwrap().ok(), "done");
    });
}

#[test]
fn a_request_crosses_a_bridge_in_both_directions() {
    let (centre, mut site) = (cluster(1).remove(0), Node::new());
    let settings = [
        &format!("address = {}", centre.mqtt()),
        "start_type = auto",
        "proto_ver = mqttv5",
        "forwards = up/#",
        "subscription.1.topic = down/#",
        "subscription.1.qos = 1",
    ];
    crate::plugins::configure(&site, "emqx_bridge_mqtt", &settings.map(|it| format!("bridge.mqtt.b.{it}\n")).concat());
    site.start().ctl(&["plugins", "load", "emqx_bridge_mqtt"]).ok();
    until("the bridge subscribes", || centre.ctl(&["subscriptions", "list"]).ok().contains("down/#"));
    for (asker, other, topic, reply) in
        [(&centre, &site, "down/cmd", "up/reply"), (&site, &centre, "up/cmd", "down/reply")]
    {
        let mut device = other.client("pump");
        device.subscribe(topic, 1);
        scope(|scope| {
            let asked = scope.spawn(|| ask(asker, json!({"topic": topic, "reply_topic": reply})));
            let request = device.message();
            assert!(request.prop(prop::MESSAGE_EXPIRY).is_some());
            answer(&mut device, &request, "done");
            assert_eq!(payload(asked.join().unwrap()), "done");
        });
    }
}
