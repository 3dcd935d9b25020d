//! Tests of the events that rules get from real clients, with their columns.

use serde_json::json;

use crate::client::prop;
use crate::node::{Node, until};
use crate::web_hooks::{Receiver, rest};
use crate::wire::Wire;

/// Starts a web server, and makes a rule that posts all messages and events of the cluster to it.
fn record_events(node: &Node) -> Receiver {
    const EVENTS: &str = "message_delivered message_acked message_dropped delivery_dropped client_connected client_disconnected \
        client_connack session_subscribed session_unsubscribed client_check_acl_complete";
    let receiver = Receiver::start(node, &[]);
    let config = json!({"url": Receiver::url(node, "/"), "request_timeout": "60s"});
    rest(node, "POST /resources", json!({"id": "receiver", "type": "web_hook", "config": config}));
    let topics: String = EVENTS.split(' ').map(|event| format!(r#", "$events/{event}""#)).collect();
    let actions = json!([{"name": "data_to_webserver", "params": {"$resource": "receiver"}}]);
    rest(node, "POST /rules", json!({"rawsql": format!("SELECT * FROM '#'{topics}"), "actions": actions}));
    receiver
}

#[test]
fn events_of_clients_have_the_facts_of_their_packets() {
    let mut node = Node::new();
    node.set("listener.tcp.external", &format!("0.0.0.0:{}", node.mqtt().port()));
    node.set("zone.external.mountpoint", "%u/");
    let receiver = record_events(node.start());
    let sockname = node.mqtt().to_string();
    let mut meter = node.connect("meter").username("acme").expiry(90).prop(prop::RECEIVE_MAX, prop::u16(4)).open();
    meter.subscribe_code("$share/g/in", 2, vec![(prop::SUBSCRIPTION_ID, prop::varint(5))]);
    meter.unsubscribe("$share/g/in");
    meter.publish("out", "1", 1);
    // A PUBLISH with the DUP flag, and a DISCONNECT with a reason code and a reason string.
    meter.send_raw(b"\x3a\x09\0\x03out\0\x09\x002\xe0\x08\x80\x06\x1f\0\x03low");

    let conn_props = json!({"Session-Expiry-Interval": 90, "Receive-Maximum": 4});
    receiver.gets(json!({"event": "client.connected", "username": "acme", "mountpoint": "acme/", "sockname": sockname, "proto_name": "MQTT",
        "clean_start": false, "is_bridge": false, "receive_maximum": 4, "expiry_interval": 90, "conn_props": conn_props}));
    receiver.gets(json!({"event": "client.connack", "reason_code": "success", "sockname": sockname, "keepalive": 600, "conn_props": conn_props}));
    receiver
        .gets(json!({"event": "client.check_acl_complete", "action": "subscribe", "topic": "in", "result": "allow"}));
    receiver.gets(json!({"event": "session.subscribed", "topic": "acme/in", "qos": 2, "sub_props": {"Subscription-Identifier": 5}}));
    receiver.gets(json!({"event": "session.unsubscribed", "topic": "acme/in", "qos": 2, "unsub_props": {}}));
    for (payload, is_second) in [("1", false), ("2", true)] {
        receiver.gets(json!({"action": "publish", "topic": "out", "is_cache": is_second}));
        let published = receiver.gets(
            json!({"event": "message.publish", "payload": payload, "flags": {"retain": false, "dup": is_second}}),
        );
        receiver.gets(
            json!({"event": "message.dropped", "reason": "no_subscribers", "topic": "acme/out", "id": published["id"]}),
        );
    }
    receiver.gets(json!({"event": "client.disconnected", "reason": "unspecified_error", "sockname": sockname, "disconn_props": {"Reason-String": "low"}}));

    Wire::bare(node.mqtt()).send("10 * 'MQTT' 09 02 003c 'future'").packet();
    receiver.gets(json!({"clientid": "", "reason_code": "unsupported_protocol_version"}));
    node.connect("wild").username("a/#").refused();
    receiver.gets(json!({"clientid": "wild", "username": "a/#", "reason_code": "bad_username_or_password"}));
}

#[test]
fn a_queued_message_keeps_its_id_and_its_publisher_with_each_durability() {
    for durability in ["memory", "quorum"] {
        let mut node = Node::new();
        node.set("mqtt.session_durability", durability);
        node.set("zone.external.max_mqueue_len", "1");
        node.set("zone.external.mqueue_overflow", "drop_oldest");
        let receiver = record_events(node.start());
        let connect = || node.connect("display").username("screens").expiry(600).open();
        let mut display = connect();
        display.subscribe_code("t", 0x05, vec![]);
        display.publish("t", "own", 1);
        display.close();
        until("the session has no connection", || {
            node.ctl(&["clients", "show", "display"]).out.contains("connected=false")
        });
        let mut sensor = node.connect("sensor").username("sensors").open();
        ["old", "new"].iter().for_each(|payload| sensor.publish("t", payload, 1));
        sensor.close();
        let mut display = connect();
        assert_eq!(display.message().text(), "new");

        receiver.gets(json!({"event": "delivery.dropped", "reason": "no_local", "payload": "own"}));
        receiver.gets(json!({"event": "delivery.dropped", "reason": "queue_full", "payload": "old"}));
        for (event, payload) in [("delivery.dropped", "old"), ("message.delivered", "new"), ("message.acked", "new")] {
            let id = &receiver.gets(json!({"event": "message.publish", "payload": payload}))["id"];
            receiver.gets(json!({"event": event, "id": id, "username": "screens", "from_clientid": "sensor", "from_username": "sensors"}));
        }
    }
}

#[test]
fn a_message_that_expires_in_a_replicated_queue_is_read_for_its_event() {
    let mut node = Node::new();
    node.set("mqtt.session_durability", "quorum");
    let receiver = record_events(node.start());
    let mut display = node.connect("display").expiry(600).open();
    display.subscribe("t", 1);
    display.close();
    node.client("sensor").publish_with("t", "stale", 1, false, vec![(prop::MESSAGE_EXPIRY, prop::u32(1))]);
    receiver.gets(json!({"event": "delivery.dropped", "reason": "expired", "clientid": "display", "payload": "stale"}));
}
