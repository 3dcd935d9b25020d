use std::path::Path;

use serde_json::Value;

use super::documents::{self, Name};
use super::*;
use crate::entry::{Findings, Reading, translate_json};
use crate::hocon;

fn translated(text: &str) -> (Value, Findings) {
    let (tree, environment) = (hocon::parse(text, "emqx.conf").unwrap(), config::Environment::default());
    let (reading, mut out) = (Reading::new(&tree, Path::new("/nowhere"), &environment), Translation::default());
    translate(&reading.root(), &mut out);
    (out.value(DEFINITIONS_KEY).map_or(Value::Null, |text| text.parse().unwrap()), reading.finish())
}

fn read_json(document: Value) -> Result<Definitions, String> {
    translate_json(&document, Path::new("/nowhere"), |root| read(root, Unsupported::Refuse).0)
}

#[test]
fn documents_come_back_as_they_were_given() {
    let http = json!({"url": "https://h/in/${clientid}?a=1", "enable_pipelining": 7, "pool_type": "hash", "headers": {"a": "b"}});
    let ids = json!([{"node": "a@h", "ids": [{"clientid": "one", "username": "u", "password": "p"}]}]);
    let mqtt = json!({"server": "h:1", "proto_ver": "v5", "keepalive": "300s", "clientid_prefix": "p", "static_clientids": ids});
    let action = json!({"connector": "c", "enable": false, "local_topic": "t/#", "parameters": {"topic": "t", "qos": "${qos}", "retain": true, "payload": ""}});
    let source = json!({"connector": "c", "parameters": {"topic": "t", "qos": 0, "no_local": true}});
    let all = json!({"connectors": {"http": {"c": http}, "mqtt": {"c": mqtt}}, "actions": {"mqtt": {"a": action}}, "sources": {"mqtt": {"s": source}}});
    let Definitions { resources, shared_actions, .. } = read_json(all).unwrap();
    assert_eq!(
        resources.iter().map(|it| Name::of_resource(it).id()).collect::<Vec<_>>(),
        ["http:c", "mqtt:c", "mqtt:s"]
    );
    assert_eq!(
        (resources[0].config.text("url"), resources[0].config.text("base_path")),
        ("https://h", "/in/${clientid}?a=1")
    );
    for (given, shown) in [
        (http, documents::connector(&resources[0])),
        (mqtt, documents::connector(&resources[1])),
        (action, documents::action(&shared_actions[0], "c")),
        (source, documents::source(&resources[2], "c")),
    ] {
        given.as_object().unwrap().iter().for_each(|(key, value)| assert_eq!(shown[key], *value, "{key}"));
    }
}

#[test]
fn bridges_of_all_releases_become_connectors_with_actions_and_sources() {
    let (all, findings) = translated(
        r#"bridges.webhook.hook { url = "http://h/in", method = put, body = "${payload}", local_topic = "t/#", request_timeout = 5s, direction = egress }
        bridges.mqtt.both { server = "h:1883", mode = cluster_shareload, ingress { remote.topic = "in/#", local.topic = "l/${topic}" }
          egress { local.topic = "out/#", remote { topic = "r/${topic}", qos = 2 } } }
        bridges.mqtt.first { connector { server = "h:1883" }, direction = ingress, remote_topic = "a", remote_qos = 0, local_topic = "b" }"#,
    );
    assert!(
        findings.problems.is_empty() && findings.leftovers.is_empty() && findings.warnings.is_empty(),
        "{findings:?}"
    );
    let rows = all["resources"].as_array().unwrap();
    let ids: Vec<_> = rows.iter().map(|row| row["id"].as_str().unwrap()).collect();
    assert_eq!(ids, ["http:hook", "mqtt:both", "source:mqtt:both", "mqtt:first", "source:mqtt:first"]);
    let action = |at: usize, param: &str| {
        json!([rows[at]["shared_actions"][0]["topic"], rows[at]["shared_actions"][0]["params"][param]])
    };
    assert_eq!([action(0, "method"), action(1, "target_qos")], [json!(["t/#", "PUT"]), json!(["out/#", 2])]);
    assert_eq!(rows[4]["config"]["subscription_opts"], json!([{"topic": "a", "qos": 0}]));
    assert_eq!([&rows[2]["config"]["local_topic"], &rows[4]["config"]["local_topic"]], ["l/${topic}", "b"]);
}

#[test]
fn a_definition_that_cannot_run_is_reported_with_its_line_and_stops_nothing() {
    let (all, findings) = translated(
        r#"connectors.kafka_producer.k { bootstrap_hosts = "h:9092" }
        connectors.http.bad.url = "ftp://h"
        actions.http.alone { connector = none, parameters {} }
        rule_engine.rules.r { sql = "SELECT jq('.', payload) AS v FROM t"
          actions = [{function = "my:fun"}, {function = republish, args.topic = "a/#"}] }"#,
    );
    assert!(findings.problems.is_empty() && findings.leftovers.is_empty(), "{findings:?}");
    assert_eq!(all["problems"], json!(findings.warnings));
    for (line, cause) in [
        (1, "kafka_producer"),
        (2, "http://"),
        (3, "connector"),
        (4, "`jq`"),
        (5, "republish and console"),
        (4, "wildcard"),
    ] {
        let is_it = |text: &String| text.contains(&format!("{line}: ")) && text.contains(cause);
        assert!(findings.warnings.iter().any(is_it), "{cause}: {:?}", findings.warnings);
    }
}

#[test]
fn wrong_values_and_keys_of_tls_that_would_be_lost_are_refused() {
    for (connector, cause) in [
        (json!({}), "url: is missing"),
        (json!({"url": "http://h", "pool_size": "many"}), "pool_size: must be"),
        (json!({"url": "http://h", "poolsize": 1}), "poolsize: unknown field"),
        (json!({"url": "https://h", "ssl": {"versions": ["tlsv1.3"]}}), "versions: cannot be applied"),
        (json!({"url": "https://h", "ssl": {"password": "sesame"}}), "password: cannot be applied"),
    ] {
        let error = read_json(json!({"connectors": {"http": {"c": connector}}})).unwrap_err();
        assert!(error.contains(cause) && !error.contains("sesame"), "{error}");
    }
    let from_file = json!({"connectors": {"mqtt": {"c": {"server": "h", "password": "file://etc/secret"}}}});
    assert!(read_json(from_file).unwrap_err().contains("own configuration"));
}
