//! Rules, connectors and actions in the files and variables of an installation.

mod bridges;
mod events;
mod lasting;
mod routes;

use serde_json::{Value, json};

use super::api::Api;
use super::installation::{self, from_input, with_conf};
use crate::client::prop;
use crate::node::Node;
use crate::rules::receiver::Receiver;
use crate::rules::{becomes, column};

fn started_with(conf: &str) -> Node {
    let mut node = with_conf(conf);
    node.start();
    node
}

/// Returns the message of an active alarm, or `null`.
fn alarm(api: &Api, name: &str) -> Value {
    let all = api.get("alarms").expect(200);
    all["data"].as_array().unwrap().iter().find(|it| it["name"] == name).map_or(Value::Null, |it| it["message"].clone())
}

#[test]
fn the_web_hook_of_the_dashboard_reports_who_comes_and_goes() {
    let receiver = Receiver::start();
    let port = receiver.url.rsplit(':').next().unwrap().parse().unwrap();
    let mut node = from_input("09-web-hook-from-the-dashboard", &[(8099, port)]);
    node.start().client("c1").close();
    let bodies = ["connected", "disconnected"].map(|event| format!(r#"{{"id": "c1", "event": "client.{event}"}}"#));
    becomes(json!(bodies), || receiver.accepted().into());
    receiver.gets(&["POST /presence HTTP/1.1", "x-token: example", "content-type: application/json"]);
    let listed = "Rule{id=presence_WH_D, name=, enabled=true, descr=}";
    assert_eq!(node.emqx(&["ctl", "rules", "list"]).ok(), listed);
    node.emqx(&["ctl", "rules", "show", "presence_WH_D"]).has("Id:\n  presence_WH_D\n").has("Action Type:  http").ok();
    let api = Api::admin(&node);
    assert!(api.get("rules/presence_WH_D").expect(200)["created_at"].as_str().unwrap().starts_with("2024-07-0"));
    assert_eq!(alarm(&api, "rule_definitions"), Value::Null);
}

#[test]
fn variables_define_an_action_that_serves_two_rules() {
    let (receiver, mut node) = (Receiver::start(), installation::new());
    node.env("EMQX_CONNECTORS__HTTP__WEB__URL", &format!("{}/in/${{clientid}}", receiver.url));
    let variables = r#"
        EMQX_ACTIONS__HTTP__STORE__CONNECTOR=web
        EMQX_ACTIONS__HTTP__STORE__PARAMETERS={method = put, path = "/${kind}"}
        EMQX_RULE_ENGINE__RULES__ONE__SQL=SELECT clientid, 'one' AS kind, payload.none AS gone FROM "a/#"
        EMQX_RULE_ENGINE__RULES__ONE__ACTIONS=["http:store"]
        EMQX_RULE_ENGINE__RULES__TWO={sql = "SELECT clientid, coalesce(payload.kind, 'two') AS kind FROM b", actions = ["webhook:store"]}"#;
    installation::set_variables(&mut node, variables, &[]);
    let mut client = node.start().client("c 1");
    client.publish("a/1", "{}", 1);
    client.publish("b", "{}", 1);
    receiver.gets(&["PUT /in/c%201/one ", r#"{"kind":"one","gone":"undefined","clientid":"c 1"}"#]);
    receiver.gets(&["PUT /in/c%201/two ", r#"{"kind":"two","clientid":"c 1"}"#]);
    let api = Api::admin(&node);
    assert_eq!(api.get("actions/http:store").expect(200)["rules"], json!(["one", "two"]));
    becomes(json!(2), || api.get("actions/http:store/metrics").expect(200)["metrics"]["success"].take());
}

#[test]
fn republish_takes_all_its_arguments_from_templates() {
    let node = started_with(
        r#"rule_engine.rules {
          plain { sql = "SELECT * FROM \"in/plain\"", actions = [{function = republish, args.topic = "out/${topic}"}, {function = console}] }
          full {
            sql = "SELECT payload.q AS q, payload.user AS user FROM \"in/full\""
            actions = [{function = republish, args {
              topic = "out/${none}", qos = "${q}", retain = false, payload = "${none} ${.}", user_properties = "${user}"
              mqtt_properties { "Content-Type" = "text/${q}" }, direct_dispatch = true
            }}]
          }
          next { sql = "SELECT * FROM \"out/undefined\"", actions = [{function = republish, args.topic = "out/again"}] }
          off { enable = false, sql = "SELECT * FROM \"in/#\"", actions = [{function = republish, args.topic = "out/off"}] }
        }"#,
    );
    let mut client = node.client("c");
    client.subscribe("out/#", 2);
    client.publish("in/full", r#"{"q": 1, "user": {"k": "v"}}"#, 0);
    let message = client.message();
    assert_eq!((message.line().as_str(), message.qos), (r#"out/undefined undefined {"user":{"k":"v"},"q":1}"#, 1));
    assert_eq!(message.prop(prop::USER).unwrap(), prop::pair("k", "v"));
    assert_eq!(message.prop(prop::CONTENT_TYPE).unwrap(), prop::text("text/1"));
    client.publish("in/plain", "last", 2);
    let message = client.message();
    assert_eq!((message.line().as_str(), message.qos), ("out/in/plain last", 2));
}

#[test]
fn definitions_that_cannot_run_are_reported_everywhere_and_stop_nothing() {
    let mut node = with_conf(
        r#"connectors.kafka_producer.events.bootstrap_hosts = "127.0.0.1:9"
        rule_engine.rules.query.sql = "SELECT jq('.a', payload) AS a FROM t"
        rule_engine.rules.good { sql = "SELECT * FROM t", actions = ["mqtt:down", {function = republish, args.topic = copy}] }
        actions.mqtt.down { connector = down, parameters.topic = t }"#,
    );
    node.env("EMQX_CONNECTORS__MQTT__DOWN__SERVER", &format!("127.0.0.1:{}", node.port(8)));
    let places =
        ["emqx.conf line 1: connectors.kafka_producer.events", "emqx.conf line 2: rule_engine.rules.query.sql"];
    node.emqx(&["check_conf"]).has(places[0]).has(places[1]).has("`jq`").ok();
    let mut client = node.start().client("c");
    client.subscribe("copy", 0).publish("t", "m", 1);
    assert_eq!(client.message().line(), "copy m");
    let api = Api::admin(&node);
    for place in places {
        node.logs(place);
        assert!(alarm(&api, "rule_definitions").as_str().unwrap().contains(place));
    }
    let mut ids: Vec<String> = serde_json::from_value(column(&api.get("rules").expect(200)["data"], "id")).unwrap();
    ids.sort();
    assert_eq!(ids, ["good", "query"]);
    assert_eq!(api.get("connectors/mqtt:down").expect(200)["status"], "disconnected");
    assert_eq!(api.get("actions/mqtt:down/metrics").expect(200)["metrics"]["queuing"], 1);
    assert!(
        api.post("rules", json!({"sql": "SELECT jq('.', payload) AS a FROM t"}))
            .refused(400, "BAD_REQUEST")
            .contains("jq")
    );
}
