//! The guide, the HTTP API and the commands.

use std::{fs, thread};

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{api, becomes, column, copying, data, get, republish_to, started};
use crate::http_api::{API, DASHBOARD, send};
use crate::node::Node;

/// Returns the words of a shell line, in which single quotes make one word.
fn words(line: &str) -> Vec<&str> {
    let parts = line.split('\'').enumerate();
    parts.flat_map(|(at, part)| if at % 2 == 1 { vec![part] } else { part.split_whitespace().collect() }).collect()
}

fn ctl(node: &Node, line: &str) -> crate::node::CommandOutput {
    node.ctl(&words(line))
}

#[test]
fn the_commands_of_the_guide_work() {
    let (node, receiver) = (started(), Receiver::start());
    let guide = include_str!("../../../docs/guide/rules.md")
        .replace("\\\n", "")
        .replace("http://localhost:9910", &receiver.url);
    for line in guide.lines().filter_map(|line| line.strip_prefix("bin/flockmq ")) {
        node.flockmq(&words(line)).has(" created\n").ok();
    }
    let mut oven = node.client("oven");
    oven.subscribe("alerts/oven", 1);
    oven.publish("sensors/1", r#"{"celsius": 20}"#, 1);
    oven.publish("sensors/1", r#"{"celsius": 95}"#, 1);
    assert_eq!(oven.message().text(), "95");
    oven.close();
    receiver.gets(&["POST /readings ", r#""celsius":95"#, r#""topic":"sensors/1""#]);
    receiver.gets(&["PUT /devices/oven ", "client.connected"]);
    receiver.gets(&["PUT /devices/oven ", "client.disconnected"]);

    let test = format!(r#"resources test web_hook -c '{{"url": "{}"}}'"#, receiver.url);
    for (line, code, text) in [
        ("rules show readings", 0, r#"rule(id='readings', for='[<<"sensors/+">>]', rawsql='SELECT topic"#),
        ("rules list", 0, "rule(id='presence'"),
        ("rules show lost", 1, "Cannot found lost"),
        ("rules create 'SELECT 1 +' []", 1, "Invalid options: "),
        ("rules update lost -d x", 1, r#"{not_found,<<"lost">>}"#),
        ("rule-actions list", 0, "action(name='inspect', app='emqx_rule_engine'"),
        ("rule-actions show lost", 1, "Cannot found lost"),
        ("resource-types show web_hook", 0, "resource_type(name='web_hook'"),
        (&test, 0, "successfully"),
        (
            "resources list -t web_hook",
            0,
            r#"resource(id='webapp', type='web_hook', config=#{<<"cacertfile">> => <<>>,"#,
        ),
        ("rules delete presence", 0, "ok"),
        ("resources delete webapp", 1, r#"{dependent_rules_exists,[<<"readings">>]}"#),
        ("rules update readings -e false", 0, "Rule readings updated"),
        ("resources update webapp --descr=shop", 0, "successfully"),
        ("resources show webapp", 0, "description='shop')"),
        ("resources delete webapp", 0, "ok"),
        ("rules update readings -d kept", 0, "updated"),
        ("rules update readings -e true", 1, "webapp"),
    ] {
        assert_eq!(ctl(&node, line).has(text).code, code, "{line}");
    }
}

#[test]
fn bad_input_is_refused_with_its_cause_and_lists_have_filters() {
    let node = started();
    data(&node, "POST rules", copying("pumps", "pump/+", "out"));
    data(&node, "POST rules", copying("valves", "valve/1", "out"));
    data(&node, "PUT rules/valves", json!({"enabled": false, "description": "spare"}));
    let action = |action| json!({"actions": [action]});
    for (request, body, cause) in [
        ("POST rules", copying("pumps", "a", "b"), "Already Exists"),
        ("POST rules", copying("a\nb", "a", "b"), "id must have"),
        ("POST rules", json!({"actions": []}), "rawsql is missing"),
        ("POST rules", json!([1]), "must be a JSON object"),
        ("PUT rules/pumps", json!({"enabled": 3}), "enabled must be true or false"),
        ("PUT rules/pumps", json!({"on_action_failed": "panic"}), "continue or stop"),
        ("PUT rules/pumps", action(json!({"name": "fax"})), "there is no action"),
        ("PUT rules/pumps", action(republish_to("out/+")), "target_topic"),
        ("PUT rules/pumps", action(json!({"name": "data_to_webserver", "params": {"$resource": "lost"}})), "lost"),
        ("POST resources", json!({"type": "bridge_rpc"}), "use bridge_mqtt"),
        ("POST resources", json!({"type": "web_hook", "config": 1}), "config must be"),
    ] {
        let answer = api(&node, request, body);
        assert!(answer["code"] == 400 && answer["message"].to_string().contains(cause), "{cause}: {answer}");
    }
    let error = api(&node, "PUT rules/pumps", json!({"rawsql": "SELECT a,\n  FROM t"}));
    assert_eq!([&error["code"], &error["line"], &error["column"]], [400, 2, 3]);
    for (query, id) in [
        ("enabled=true", "pumps"),
        ("_like_id=alv", "valves"),
        ("_like_for=pump", "pumps"),
        ("for=valve/1", "valves"),
        ("_match_for=pump/%23", "pumps"),
        ("_like_description=spa&enable_paging=false", "valves"),
        ("_limit=1&_page=2", "pumps"),
    ] {
        assert_eq!(column(&get(&node, &format!("rules?{query}")), "id"), json!([id]), "{query}");
    }
}

#[test]
fn a_statement_is_tested_on_given_and_on_live_events() {
    let node = started();
    let sql = "SELECT payload.n AS n FROM t WHERE n > 0";
    let test = |ctx: Value| {
        let body = json!({"rawsql": sql, "ctx": ctx}).to_string();
        send(&node, API, "admin:public", "POST /api/v4/rules?test=true", &body)
    };
    let with = |number: &str| test(json!({"topic": "t", "payload": format!(r#"{{"n":{number}}}"#)}));
    for number in ["1", "1.0", "123456789012345678901234567"] {
        assert!(with(number).body.contains(&format!(r#""data":{{"n":{number}}}"#)), "{}", with(number).body);
    }
    assert_eq!([&with("0").json()["code"], &with("?").json()["code"]], [404, 400]);
    let trap = api(&node, "POST rules", json!({"test": true, "rawsql": "SELECT * FROM t WHERE clientid = \"pump\""}));
    assert!(trap["warnings"][0].is_string(), "{trap}");

    let mut client = node.client("pump");
    becomes(json!({"n": 4}), || {
        thread::scope(|scope| {
            let sample = scope.spawn(|| api(&node, "POST rule_sample", json!({"rawsql": sql})));
            while !sample.is_finished() {
                client.publish("t", r#"{"n": 4}"#, 1);
            }
            test(sample.join().unwrap()["data"].take()).json()["data"].take()
        })
    });
}

#[test]
fn secrets_reach_only_their_receiver_and_dead_letters_are_sent_again() {
    let (node, receiver, stranger) = (started(), Receiver::start(), Receiver::start());
    let config = |to: &Receiver, password: &str| json!({"url": to.url.replace("//", &format!("//joe:{password}@"))});
    let resource =
        data(&node, "POST resources", json!({"id": "shop", "type": "web_hook", "config": config(&receiver, "sesame")}));
    data(&node, "PUT resources/shop", resource.clone());
    data(&node, "POST resources?test=true", resource.clone());
    assert_eq!(api(&node, "PUT resources/shop", json!({"config": config(&stranger, "******")}))["code"], 400);
    let params = json!({"$resource": "shop", "headers": {"x-api-key": "sesame"}, "body": "${payload}"});
    let actions = json!([{"name": "data_to_webserver", "params": params}]);
    let rule = data(&node, "POST rules", json!({"id": "orders", "rawsql": "SELECT * FROM t", "actions": actions}));
    assert_eq!(data(&node, "PUT rules/orders", rule.clone())["actions"][0]["id"], rule["actions"][0]["id"]);

    receiver.answer_with(422);
    let mut client = node.client("till");
    let letters = || column(&get(&node, "rules/orders/dead_letters"), "payload");
    client.publish("t", "tea", 1);
    becomes(json!(["tea"]), letters);
    ctl(&node, "rules dead-letters orders delete --yes").ok();
    client.publish("t", "milk", 1);
    becomes(json!(["milk"]), letters);
    ctl(&node, "rules dead-letters orders").has("  milk\n").ok();
    let views = [
        "rules",
        "resources",
        "resources/shop",
        "resource_types/web_hook/resources",
        "rules/orders/dead_letters",
        "audit",
    ];
    let metrics = send(&node, API, "", "GET /metrics", "").body;
    let audit = fs::read_to_string(node.root.join("log/audit.log")).unwrap_or_default();
    let shown = json!([resource, rule, views.map(|path| get(&node, path)), node.console(), audit, metrics]).to_string();
    assert!(!shown.contains("sesame"), "{shown}");
    for line in [
        "emqx_rule_matched{rule=\"orders\"} 2",
        "emqx_resource_up{resource=\"shop\"}",
        "emqx_buffer_delay_seconds_count{buffer=",
    ] {
        assert!(metrics.contains(line), "{line}: {metrics}");
    }
    receiver.answer_with(200);
    ctl(&node, "rules dead-letters orders resend").ok();
    receiver.gets(&["200 POST", "x-api-key: sesame", "Basic am9lOnNlc2FtZQ==", "milk"]);
    becomes(json!([]), letters);
}

#[test]
fn a_rule_whose_resource_is_down_is_enabled_and_buffers() {
    // The ports of a node that does not run are reserved and closed.
    let (node, absent) = (started(), Node::new());
    let resource = json!({"id": "shop", "type": "web_hook", "config": {"url": format!("http://{}", absent.mqtt())}});
    let test = api(&node, "POST resources?test=true", resource.clone());
    assert!(test["code"] == 500 && test["cause"].is_string(), "{test}");
    data(&node, "POST resources", resource);
    let actions = json!([{"name": "data_to_webserver", "params": {"$resource": "shop"}}]);
    data(&node, "POST rules", json!({"id": "orders", "rawsql": "SELECT * FROM t", "actions": actions}));
    node.client("till").publish("t", "tea", 1);
    becomes(json!(1), || get(&node, "rules/orders")["actions"][0]["metrics"][0]["queued"].take());
    assert_eq!(get(&node, "resources")[0]["status"], false);
    assert_eq!(api(&node, "POST resources/shop", Value::Null)["code"], 400);
}

#[test]
fn waiting_records_outlive_their_resource_and_follow_a_new_one_with_its_token() {
    let (node, refusing, standby) = (started(), Receiver::start(), Receiver::start());
    for (id, receiver) in [("main", &refusing), ("standby", &standby)] {
        data(&node, "POST resources", json!({"id": id, "type": "web_hook", "config": {"url": receiver.url}}));
    }
    let to = |id: &str| json!([{"name": "data_to_webserver", "params": {"$resource": id, "headers": {"authorization": id}}}]);
    data(&node, "POST rules", json!({"id": "r", "rawsql": "SELECT payload FROM t", "actions": to("main")}));
    refusing.answer_with(401);
    node.client("till").publish("t", "tea", 1);
    refusing.gets(&["authorization: main", "tea"]);
    data(&node, "PUT rules/r", json!({"enabled": false}));
    node.ctl(&["resources", "delete", "main"]).has("stops sending, with waiting records: 1").fails();
    data(&node, "DELETE resources/main?yes=true", Value::Null);
    data(&node, "PUT rules/r", json!({"actions": to("standby")}));
    standby.gets(&["authorization: standby", "tea"]);
}

#[test]
fn a_stop_keeps_the_records_in_memory_from_their_fallback() {
    let (mut node, receiver) = (started(), Receiver::start());
    data(&node, "POST resources", json!({"id": "shop", "type": "web_hook", "config": {"url": receiver.url}}));
    let to = |mode: &str| json!({"name": "data_to_webserver", "params": {"$resource": "shop", "path": mode, "buffer_mode": mode}});
    let mut action = to("memory");
    action["fallbacks"] = json!([to("disk")]);
    data(&node, "POST rules", json!({"rawsql": "SELECT payload FROM t", "actions": [action]}));
    receiver.answer_with(503);
    node.client("till").publish("t", "tea", 1);
    node.stop();
    receiver.answer_with(200);
    node.start();
    receiver.gets(&["200 POST /memory", "tea"]);
    assert_eq!(receiver.accepted().len(), 1);
}

#[test]
fn only_flockmq_fails_to_delete_an_unknown_name() {
    let node = started();
    data(&node, "POST rules", json!({"id": "x", "rawsql": "SELECT * FROM t", "actions": []}));
    let receiver = Receiver::start();
    data(&node, "POST resources", json!({"id": "x", "type": "web_hook", "config": {"url": receiver.url}}));
    node.ctl(&["mgmt", "insert", "x", "X"]).ok();
    for (group, path) in [("rules", "rules"), ("resources", "resources"), ("mgmt", "apps")] {
        let command = [group, "delete", "x"];
        node.flockmq(&command).ok();
        let again = node.flockmq(&command);
        assert!(again.code == 1 && again.err.to_lowercase().contains("there is no"), "{again:?}");
        assert_eq!(node.ctl(&command).ok(), "ok");
        let answer = send(&node, DASHBOARD, "admin:public", &format!("DELETE /api/v4/{path}/x"), "");
        assert_eq!(answer.json(), json!({"code": 0}));
    }
}
