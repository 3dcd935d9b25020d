use mqtt::{Epoch, MessageRef, Properties, QoS};
use rules::Value;
use serde_json::{Value as Json, json};

use super::mark::OriginMarker;
use super::producing::decode;
use super::*;
use crate::catalog::all_action_fields;
use crate::component::{ResourceType, ResultOrigin};
use crate::delivery::{Outcome, Record};
use crate::environment::Environment;
use crate::form::Params;

fn environment() -> Environment {
    Environment::new("n@h", &std::env::temp_dir())
}

fn merged(base: Json, changes: Json) -> Params {
    Params([base, changes].iter().flat_map(|it| it.as_object().unwrap().clone()).collect())
}

fn config(kind: &ResourceType, changes: Json) -> Result<Params, String> {
    let mapping = json!([{"kafka_topic": "a", "mqtt_topic": "b"}]);
    merged(json!({"servers": "127.0.0.1:1", "group_id": "g", "topic_mapping": mapping}), changes).complete(kind.fields)
}

/// Returns `TOPIC KEY VALUE NAME=VALUE…` for a message that came from the Kafka topic `in`.
fn encoded(changes: Json, payload: &str) -> Result<String, String> {
    // With `at_least_once` each record has its id as a header.
    let usual = json!({"$resource": "r", "topic": "t", "payload_tmpl": "v", "key": "none", "delivery": "best_effort"});
    let params = merged(usual, changes);
    let config = config(&BRIDGE_KAFKA, json!({}))?;
    let encoder = action::compile(&params.complete(all_action_fields(&DATA_TO_KAFKA))?, &config, &environment())?;
    let publisher = OriginMarker::new(&resource::servers(&config)?).publisher("in");
    let message = MessageRef {
        topic: "a/b",
        payload: payload.as_bytes(),
        properties: Properties::NONE,
        qos: QoS::AtLeastOnce,
        retain: false,
        created: Epoch(0),
        expiry: None,
        publisher: publisher.as_bytes(),
    };
    let (result, mut data) = (Value::object([("payload", Value::Text(message.payload.into()))]), Vec::new());
    encoder.encode(
        &result,
        &ResultOrigin { client_id: "ann", message: Some(message), ..ResultOrigin::default() },
        &mut data,
    )?;
    let (record, text) = (decode(&data, 0).unwrap(), String::from_utf8_lossy);
    let headers: String = record.headers.map(|(name, value)| format!(" {name}={}", text(value))).collect();
    Ok(format!("{} {} {}{headers}", record.topic, text(record.key.unwrap_or(b"-")), text(record.value)))
}

#[test]
fn a_record_has_its_topic_key_value_and_headers() {
    let (all, own) = (
        "${payload.h}",
        json!([{"key": "site", "value": "s${payload.n}"}, {"key": "${payload.k}", "value": "${payload.n}"}]),
    );
    let mixed = r#"{"h": {"a": "x", "b": 1, "c": {}}}"#;
    for (params, payload, expected) in [
        (json!({"payload_tmpl": ""}), "p", r#"t - {"payload":"p"}"#),
        (json!({"key": null, "topic": "in.${payload}"}), "x", "in.x ann v"),
        (json!({"key": "topic", "strategy": "first_key_dispatch"}), "", "t a/b v"),
        (json!({"key": "username", "kafka_headers": all}), "", "t - v"),
        (json!({"key": "k${payload}"}), "1", "t k1 v"),
        (json!({"kafka_headers": all}), mixed, "t - v a=x b=1"),
        (json!({"kafka_headers": all, "kafka_header_value_encode_mode": "JSON"}), mixed, r#"t - v a="x" b=1 c={}"#),
        (
            json!({"kafka_headers": all}),
            r#"{"h": [{"key": "a", "value": 1}, {"key": "a", "value": 2}]}"#,
            "t - v a=1 a=2",
        ),
        (json!({"kafka_ext_headers": own}), r#"{"k": "n", "n": 7}"#, "t - v site=s7 n=7"),
        (
            json!({"kafka_headers": all, "kafka_ext_headers": own, "delivery": "at_least_once"}),
            r#"{"h": {"record_id": "x", "site": "x"}, "k": "site", "n": 7}"#,
            "t - v record_id=000000000000000000000000 site=s7",
        ),
    ] {
        assert_eq!(encoded(params, payload).as_deref(), Ok(expected));
    }
}

#[test]
fn a_key_chooses_the_partition_unless_the_action_names_a_strategy() {
    use connectors::kafka::PartitionStrategy::{Key, Random};
    for (given, expected) in
        [(json!({}), Key), (json!({"key": "none"}), Random), (json!({"strategy": "random"}), Random)]
    {
        let params = merged(json!({"$resource": "r", "topic": "t"}), given).complete(all_action_fields(&DATA_TO_KAFKA));
        let options = action::action_producer_options(&params.unwrap(), &config(&BRIDGE_KAFKA, json!({})).unwrap());
        assert_eq!(options.unwrap().strategy, expected);
    }
}

#[test]
fn a_wrong_action_or_value_is_refused_with_its_cause() {
    for (params, payload, expected) in [
        (json!({"topic": "a/${payload}"}), "x", "a Kafka topic has"),
        (json!({"topic": "${payload}"}), "..", "a Kafka topic has"),
        (json!({"topic": "${payload}"}), "_schemas", "would begin"),
        (json!({"topic": "t.${payload.site}"}), "{}", "has no value"),
        (json!({"topic": "in"}), "", "would loop"),
        (json!({"strategy": "key_dispatch"}), "", "needs a key"),
        (json!({"required_acks": "none", "delivery": "at_least_once"}), "", "cannot be none"),
        (json!({"kafka_headers": "${a}${b}"}), "", "one placeholder"),
        (json!({"kafka_headers": "${payload.h}"}), r#"{"h": 1}"#, "neither an object"),
        (json!({"kafka_headers": "${payload.h}"}), r#"{"h": {"a\u0000": 1}}"#, "U+0000"),
    ] {
        let error = encoded(params, payload).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_wrong_resource_is_refused_without_its_secrets() {
    for (kind, changes, expected) in [
        (&BRIDGE_KAFKA, json!({"servers": "ssl://joe:secret@h:1"}), "servers must be"),
        (&BRIDGE_KAFKA, json!({"servers": " , "}), "servers must be"),
        (&BRIDGE_KAFKA, json!({"authentication_mechanism": "KERBEROS"}), "must be one of"),
        (&BRIDGE_KAFKA, json!({"authentication_mechanism": "SCRAM_SHA_256"}), "needs username"),
        (&BRIDGE_KAFKA, json!({"username": "joe", "password": "secret\0"}), "U+0000"),
        (&BRIDGE_KAFKA, json!({"max_batch_bytes": "1"}), "max_batch_bytes"),
        (&BRIDGE_KAFKA, json!({"request_timeout": "0"}), "request_timeout"),
        (&BRIDGE_KAFKA, json!({"ssl": true, "verify": true, "cacertfile": "/no/ca.pem"}), "/no/ca.pem"),
        (&BRIDGE_KAFKA, json!({"ssl": true, "verify": true, "server_name_indication": "x"}), "auto or disable"),
        (&KAFKA_CONSUMER, json!({"group_id": " "}), "group_id"),
        (&KAFKA_CONSUMER, json!({"topic_mapping": []}), "needs a row"),
        (&KAFKA_CONSUMER, json!({"topic_mapping": [{"kafka_topic": "^a.*", "mqtt_topic": "b"}]}), "a Kafka topic has"),
        (&KAFKA_CONSUMER, json!({"topic_mapping": [{"kafka_topic": "a", "mqtt_topic": "#"}]}), "wildcard"),
    ] {
        let error = config(kind, changes).and_then(|config| (kind.open)(&config, &environment())).err().unwrap();
        assert!(error.contains(expected) && !error.contains("secret"), "{error}");
    }
}

#[tokio::test]
async fn foreign_bytes_are_rejected_without_a_connection() {
    let sink = (BRIDGE_KAFKA.open)(&config(&BRIDGE_KAFKA, json!({})).unwrap(), &environment()).unwrap();
    for data in [&b""[..], b"POST /", b"\x80\xff\xff\xff\xff"] {
        assert!(matches!(sink.send(0, &[Record::new(0, Epoch(0), data)]).await[..], [Outcome::Rejected(_)]));
        assert_eq!(sink.describe(data)["target"], "");
    }
}
