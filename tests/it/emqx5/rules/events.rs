//! The fields of events and of the messages about clients, as EMQX 5.8.9 sends them.

use serde_json::{Value, json};

use super::started_with;
use crate::client::{Client, Level};
use crate::emqx5::api::Api;
use crate::node::Node;
use crate::rules::becomes;
use crate::rules::receiver::Receiver;

const CONF: &str = r#"
authentication = [{mechanism = password_based, backend = built_in_database}]
sys_topics.sys_event_messages { client_subscribed = true, client_unsubscribed = true }
connectors.http.web.url = "URL"
actions.http.web { connector = web, parameters {} }
rule_engine.rules.hot {
  sql = "SELECT payload.t AS t FROM \"plant/+/temp\""
  actions = [{function = republish, args {topic = "alarm/hot", payload = "${t}", qos = 1}}]
}
rule_engine.rules.ev {
  actions = ["http:web"]
  sql = """SELECT * FROM "plant/#", "$events/client_check_authn_complete", "$events/client_connack", "$events/client_connected",
    "$events/client_check_authz_complete", "$events/session_subscribed", "$events/session_unsubscribed", "$events/message_dropped",
    "$events/message_delivered", "$events/message_acked", "$events/client_disconnected" """
}"#;

/// Replaces the values that differ from run to run: times by `TIME`, ports by `PORT`, and the ids of the node and the message.
fn normalize(node: &Node, text: &str) -> Value {
    let mut body: Value = text.replace(&node.name, "NODE").parse().unwrap();
    for (name, value) in body.as_object_mut().unwrap() {
        let text = value.as_str().unwrap_or_default();
        *value = match name.as_str() {
            _ if value.as_u64().is_some_and(|time| (1_700_000_000_000..3_000_000_000_000).contains(&time)) => {
                "TIME".into()
            }
            "sockport" if *value == node.port(0) => "PORT".into(),
            "sockname" if text == node.mqtt().to_string() => "PORT".into(),
            "peername" if text.starts_with("127.0.0.1:") => "PORT".into(),
            "id" if text.len() == 32 => "ID".into(),
            _ => continue,
        };
    }
    body
}

fn joined(parts: &[&Value]) -> Value {
    parts.iter().flat_map(|part| part.as_object().unwrap().clone()).collect()
}

/// Lets three clients cause all events. Returns the client that watches `$SYS`.
fn run_clients(node: &Node) -> Client {
    let (api, users) = (Api::admin(node), "authentication/password_based:built_in_database/users");
    api.post(users, json!({"user_id": "root", "password": "p", "is_superuser": true})).expect(201);
    api.post(users, json!({"user_id": "pump-7", "password": "p"})).expect(201);
    let mut watcher = node.connect("watch").login("root", "p").keep_alive(60).open();
    watcher.subscribe("$SYS/brokers/+/clients/#", 0);
    let mut client = node.connect("c1").login("pump-7", "p").keep_alive(60).keep().expiry(3_600).open();
    client.subscribe("tmp", 0).unsubscribe("tmp");
    client.subscribe("plant/#", 1).publish("plant/pump-7/temp", r#"{"t":40}"#, 1);
    client.message();
    client.close();
    node.connect("old").login("pump-7", "p").level(Level::V311).open().close();
    watcher
}

fn expected_events() -> Vec<Value> {
    let none = json!({"User-Property": {}});
    let (root, pump) =
        (json!({"clientid": "watch", "username": "root"}), json!({"clientid": "c1", "username": "pump-7"}));
    let (attributes, host) = (json!({"client_attrs": {}}), json!({"peerhost": "127.0.0.1"}));
    let connect = json!({"conn_props": none, "expiry_interval": 0, "proto_name": "MQTT", "proto_ver": 5, "clean_start": true,
        "keepalive": 60, "sockname": "PORT"});
    let message = json!({"publish_received_at": "TIME", "pub_props": none, "topic": "plant/pump-7/temp", "qos": 1,
        "payload": "{\"t\":40}", "id": "ID", "flags": {"retain": false, "dup": false}});
    let (sender, filter) =
        (json!({"from_clientid": "c1", "from_username": "pump-7"}), json!({"topic": "$SYS/brokers/+/clients/#"}));
    let event = |name: &str, shared: &[&Value], own: Value| {
        let always = json!({"event": name, "metadata": {"rule_id": "ev"}, "timestamp": "TIME", "node": "NODE", "peername": "PORT"});
        joined(&[&always, &joined(shared), &own])
    };
    vec![
        event(
            "client.check_authn_complete",
            &[&root, &attributes],
            json!({"is_superuser": true, "is_anonymous": false, "reason_code": "success"}),
        ),
        event("client.connack", &[&root, &connect], json!({"reason_code": "success"})),
        event(
            "client.connected",
            &[&root, &connect, &attributes],
            json!({"receive_maximum": 32, "mountpoint": "undefined", "is_bridge": false, "connected_at": "TIME"}),
        ),
        event(
            "client.check_authz_complete",
            &[&root, &attributes, &host, &filter],
            json!({"authz_source": "superuser", "action": "subscribe", "result": "allow"}),
        ),
        event("session.subscribed", &[&root, &attributes, &host, &filter], json!({"sub_props": none, "qos": 0})),
        event(
            "session.unsubscribed",
            &[&pump, &attributes, &host],
            json!({"unsub_props": none, "topic": "tmp", "qos": 0}),
        ),
        event("message.publish", &[&pump, &attributes, &host, &message], json!({})),
        event("message.delivered", &[&pump, &host, &message, &sender], json!({})),
        event("message.acked", &[&pump, &host, &message, &sender], json!({"puback_props": none})),
        event(
            "message.dropped",
            &[&message],
            json!({"clientid": "hot", "username": "undefined", "peerhost": "undefined", "peername": "undefined",
            "topic": "alarm/hot", "payload": "40", "reason": "no_subscribers"}),
        ),
        event(
            "client.disconnected",
            &[&attributes],
            json!({"clientid": "old", "username": "pump-7", "disconnected_at": "TIME", "connected_at": "TIME",
            "disconn_props": none, "proto_name": "MQTT", "proto_ver": 4, "sockname": "PORT", "reason": "normal"}),
        ),
    ]
}

#[test]
fn events_have_exactly_the_fields_of_version_5() {
    let receiver = Receiver::start();
    let node = started_with(&CONF.replace("URL", &receiver.url));
    let _watcher = run_clients(&node);
    for expected in expected_events() {
        let is_it = |body: &Value| ["event", "clientid"].iter().all(|name| body[name] == expected[name]);
        becomes(expected.clone(), || receiver.accepted().iter().map(|body| normalize(&node, body)).find(is_it).into());
    }
}

#[test]
fn messages_about_clients_have_exactly_the_fields_of_version_5() {
    let receiver = Receiver::start();
    let node = started_with(&CONF.replace("URL", &receiver.url));
    let (mut watcher, mut bodies) = (run_clients(&node), json!({}));
    while bodies.get("old/disconnected").is_none() {
        let message = watcher.message();
        let topic = message.topic.strip_prefix(&format!("$SYS/brokers/{}/clients/", node.name)).unwrap();
        bodies[topic] = normalize(&node, &message.text());
    }
    let connection =
        json!({"ipaddress": "127.0.0.1", "sockport": "PORT", "connected_at": "TIME", "proto_name": "MQTT"});
    let options = json!({"sub_props": {}, "rh": 0, "rap": 0, "qos": 1, "is_new": true, "nl": 0});
    for (topic, own) in [
        ("c1/subscribed", json!({"topic": "plant/#", "subopts": options})),
        (
            "c1/connected",
            joined(&[
                &connection,
                &json!({"expiry_interval": 3_600_000, "clean_start": false, "proto_ver": 5, "keepalive": 60}),
            ]),
        ),
        ("c1/unsubscribed", json!({"topic": "tmp"})),
        (
            "old/disconnected",
            joined(&[&connection, &json!({"disconnected_at": "TIME", "proto_ver": 4, "reason": "normal"})]),
        ),
    ] {
        let always =
            json!({"clientid": topic.split('/').next(), "username": "pump-7", "ts": "TIME", "protocol": "mqtt"});
        assert_eq!(bodies[topic], joined(&[&always, &own]), "{topic}");
    }
}

#[test]
fn rules_see_alarms_attributes_and_refused_logins() {
    let conf = r#"
        mqtt.client_attrs_init = [{expression = "nth(1, tokens(clientid, '-'))", set_as_attr = plant}]
        rule_engine.rules.attributes {
          sql = "SELECT client_attrs.plant AS plant FROM t"
          actions = [{function = republish, args {topic = out, payload = "${plant}"}}]
        }
        rule_engine.rules.logins {
          sql = "SELECT * FROM \"$events/client_check_authn_complete\" WHERE reason_code != 'success'"
          actions = [{function = republish, args {topic = out, payload = "${clientid} ${reason_code}"}}]
        }
        rule_engine.rules.alarms {
          sql = """SELECT * FROM "$events/sys/alarm_activated", "$events/sys/alarm_deactivated" WHERE name = 'rule_definitions'"""
          actions = [{function = republish, args {topic = out, payload = "${event} ${name}"}}]
        }"#;
    let node = started_with(conf);
    let mut client = node.client("north-1");
    client.subscribe("out", 0).publish("t", "", 0);
    assert_eq!(client.message().text(), "north");
    for (more, event) in [("\nconnectors.pulsar.p.servers = h", "activated"), ("", "deactivated")] {
        crate::emqx5::installation::write(&node, "etc/emqx.conf", &format!("{conf}{more}"));
        node.ctl(&["conf", "reload"]).ok();
        assert_eq!(client.message().text(), format!("alarm.{event} rule_definitions"));
    }
    Api::admin(&node)
        .post("authentication", json!({"mechanism": "password_based", "backend": "built_in_database"}))
        .expect(200);
    node.connect("stranger").login("nobody", "p").refused();
    assert_eq!(client.message().text(), "stranger not_authorized");
}
