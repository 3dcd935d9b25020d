//! The answers on which the editor of rules relies: the records of a test, the state of errors, and the words of alarms.

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{api, becomes, column, data, get, started};
use crate::node::Node;

const SQL: &str = "SELECT clientid, payload.celsius AS celsius FROM \"ovens/+\"";

fn test(node: &Node, sql: &str, payload: &str, actions: Value) -> Value {
    let ctx = json!({"clientid": "oven", "topic": "ovens/7", "qos": 1, "payload": payload});
    api(node, "POST rules?test=true", json!({"rawsql": sql, "actions": actions, "ctx": ctx}))
}

/// Rows of the type of a resource, its settings, the action, its parameters, and texts of its record. No server runs at `address`.
fn sinks(address: &str) -> Value {
    let (host, port) = address.split_once(':').unwrap();
    let url = format!("http://{address}");
    let db = json!({"server": address, "database": "d", "username": "u", "password": "sesame"});
    let sql = json!({"sql": "INSERT INTO t VALUES (${clientid}, ${celsius})"});
    json!([
        ["backend_pgsql", db, "data_to_pgsql", sql, ["VALUES ($1, $2)", "oven", "251"]],
        ["backend_timescale", db, "data_to_timescaledb", sql, ["INSERT INTO t", "oven", "251"]],
        ["backend_mysql", db, "data_to_mysql", sql, ["INSERT INTO t", "oven", "251"]],
        ["backend_clickhouse", {"server": url, "key": "sesame"}, "data_to_clickhouse", sql, ["INSERT INTO t", "oven", "251"]],
        ["backend_redis_single", {"server": address, "password": "sesame"}, "data_to_redis",
            {"cmd": "SET ${clientid} ${celsius}"}, ["SET oven", "251"]],
        ["backend_mongo_single", {"servers": address, "database": "d", "request_timeout": "1s"}, "data_to_mongo",
            {"collection": "readings"}, ["readings", "251"]],
        ["bridge_kafka", {"servers": address, "request_timeout": "2s"}, "data_to_kafka",
            {"topic": "heat", "key": "clientid", "payload_tmpl": "${celsius}"}, ["heat", r#""key":"oven""#, "251"]],
        ["bridge_rabbit", {"server": address, "password": "sesame"}, "data_to_rabbit",
            {"exchange": "heat", "routing_key": "${clientid}", "payload_tmpl": "${celsius}"}, ["heat oven", "251"]],
        ["bridge_mqtt", {"address": address, "password": "sesame"}, "data_to_mqtt_broker",
            {"payload_tmpl": "${celsius}"}, ["ovens/7", r#""qos":1"#, "251"]],
        ["backend_influxdb_http", {"host": host, "port": port, "database": "d"}, "data_to_influxdb",
            {"measurement": "heat", "fields": {"c": "${celsius}"}}, ["heat c=251"]],
        ["backend_s3", {"url": url, "bucket": "heat", "access_key_id": "id", "secret_access_key": "sesame"}, "data_to_s3", {}, ["251"]],
        ["backend_file", {"dir": "archive"}, "data_to_file", {}, ["251"]],
        ["web_hook", {"url": format!("http://joe:sesame@{address}/in?token=sesame")}, "data_to_webserver",
            {"path": "/hot?id=${clientid}&api_key=sesame", "headers": {"x-site": "north", "Authorization": "sesame ${clientid}"}},
            ["POST /in/hot", r#""id":"oven""#, r#""x-site":"north""#, r#""authorization":"******""#, "251"]],
    ])
}

#[test]
fn a_test_shows_the_record_of_each_sink_without_secrets_and_a_closed_port_is_unreachable() {
    // The ports of a node that does not run are reserved and closed.
    let (node, absent) = (started(), Node::new());
    let rows = sinks(&absent.mqtt().to_string());
    for kind in get(&node, "actions").as_array().unwrap().iter().filter(|kind| kind["types"] != json!([])) {
        let row = rows.as_array().unwrap().iter().find(|row| row[2] == kind["name"]).expect("each sink has a row");
        data(&node, "POST resources", json!({"id": row[0], "type": row[0], "config": row[1]}));
        let mut action = json!({"name": row[2], "params": row[3]});
        action["params"]["$resource"] = row[0].clone();
        let answer = test(&node, SQL, r#"{"celsius": 251}"#, json!([action]));
        let sent = answer["actions"][0]["sends"][0].to_string();
        let has = |text: &Value| sent.contains(text.as_str().unwrap());
        assert!(row[4].as_array().unwrap().iter().all(has) && !answer.to_string().contains("sesame"), "{answer}");
    }
    assert_eq!(get(&node, "buffers"), json!([]));
    assert!(!node.root.join("data/files/archive").exists());
    becomes(json!([]), || {
        let is_named = |status: &Value| {
            status["fault"] == "unreachable"
                && status["last_error"] != "no answer yet"
                && status["last_error_at"].is_u64()
        };
        let all = get(&node, "resources?status=nodes");
        let others =
            all.as_array().unwrap().iter().filter(|it| it["id"] != "backend_file" && !is_named(&it["status"][0]));
        others.cloned().collect()
    });
}

#[test]
fn a_test_shows_each_result_and_the_errors_of_actions_and_publishes_nothing() {
    let node = started();
    let mut watcher = node.client("watcher");
    watcher.subscribe("alerts/#", 1);
    let alert = json!({"name": "republish", "fallbacks": [{"name": "inspect"}],
        "params": {"target_topic": "alerts/${item}", "target_qos": -1, "payload_tmpl": "${item}"}});
    let actions =
        json!([alert, {"name": "data_to_webserver", "params": {"$resource": "none"}}, {"name": "do_nothing"}]);
    let answer = test(&node, "FOREACH payload.all DO item FROM \"ovens/+\"", r##"{"all": ["a", "#"]}"##, actions);
    let [alert, invalid, nothing] = &answer["actions"].as_array().unwrap()[..] else { panic!("{answer}") };
    assert_eq!(
        alert["sends"][0],
        json!({"target": "alerts/a", "payload": "a", "details": {"qos": 1, "retain": false}})
    );
    assert!(alert["sends"][1]["error"].is_string(), "{answer}");
    assert_eq!(column(&alert["fallbacks"][0]["sends"], "payload"), json!([r#"{"item":"a"}"#, r##"{"item":"#"}"##]));
    assert_eq!((&invalid["error"], &nothing["sends"]), (&json!("Resource none Not Found"), &json!([])));
    node.client("marker").publish("alerts/end", "end", 1);
    assert_eq!(watcher.message().text(), "end");

    let unreadable = test(&node, SQL, "{}", json!([7]));
    assert!(unreadable["code"] == 0 && unreadable["warnings"][0].is_string(), "{unreadable}");
    assert!(get(&node, "rule_functions").as_array().unwrap().contains(&json!("nth(n, array)")));
}

#[test]
fn errors_have_a_time_and_end_with_their_cause_and_alarms_have_the_names_of_the_author() {
    let (node, receiver) = (started(), Receiver::start());
    data(&node, "POST resources", json!({"id": "shop", "type": "web_hook", "config": {"url": receiver.url}}));
    let action = |id: &str| json!({"id": id, "name": "data_to_webserver", "params": {"$resource": "shop"}});
    let rule = data(&node, "POST rules", json!({"id": "hot", "rawsql": SQL, "actions": [action("store"), action("")]}));
    let states = |name: &str| {
        let rule = get(&node, "rules/hot");
        json!([&rule, &rule["actions"][0]].map(|owner| &owner["metrics"][0][name]))
    };
    let mut oven = node.client("oven");
    receiver.answer_with(422);
    oven.publish("ovens/7", r#"{"celsius": 1}"#, 1);
    oven.publish("ovens/7", "no JSON", 1);
    becomes(json!([true, true]), || states("has_error"));
    let times = states("last_error_at");
    assert!([0, 1].iter().all(|at| times[at].as_u64() >= rule["created_at"].as_u64()), "{times}");
    for (at, name) in ["store", "2"].into_iter().enumerate() {
        let alarm = format!("dead_letters/hot/{}", rule["actions"][at]["id"].as_str().unwrap());
        becomes(
            json!([format!("action {name} (Data to Web Server, shop) of rule hot has 1 dead letters"), "hot"]),
            || {
                let all = get(&node, "alarms/activated")[0]["alarms"].take();
                let found = all.as_array().unwrap().iter().find(|it| it["name"] == alarm);
                found.map_or(all.clone(), |it| json!([it["message"], it["details"]["rule"]]))
            },
        );
    }

    // A change mends the statement, and a delivery the action.
    receiver.answer_with(200);
    data(&node, "POST rules/hot/dead_letters/resend", Value::Null);
    receiver.gets(&["200 POST"]);
    data(&node, "PUT rules/hot", json!({"description": "no remedy"}));
    becomes(json!([true, false]), || states("has_error"));
    data(&node, "PUT rules/hot", json!({"rawsql": "SELECT payload FROM \"ovens/+\""}));
    becomes(json!([false, false]), || states("has_error"));
    assert!(states("last_error").as_array().unwrap().iter().all(Value::is_string));

    // Another id costs no action its buffer, and is used only once.
    let actions = ["renamed", "", "third", "third"].map(action);
    let ids = column(&data(&node, "PUT rules/hot", json!({"actions": actions}))["actions"], "id");
    assert_eq!([&ids[0], &ids[1], &ids[2]], [&json!("store"), &rule["actions"][1]["id"], &json!("third")]);
    assert_ne!(ids[3], "third");
}

#[test]
fn a_broker_that_refuses_the_login_is_not_unreachable() {
    let (node, mut closed) = (started(), Node::new());
    closed.set("allow_anonymous", "false");
    closed.start();
    for (kind, mut config) in [
        ("bridge_mqtt", json!({})),
        ("mqtt_subscriber", json!({"subscription_opts": [{"topic": "t"}]})),
        ("cluster_link", json!({"topics": "t", "name": "plant"})),
    ] {
        config["address"] = closed.mqtt().to_string().into();
        (config["username"], config["password"]) = ("joe".into(), "wrong".into());
        data(&node, "POST resources", json!({"id": kind, "type": kind, "config": config}));
        becomes(json!("login_refused"), || get(&node, &format!("resource_status/{kind}"))["fault"].take());
        becomes(json!(format!("Resource {kind}({kind}) refuses the login")), || {
            let all = get(&node, "alarms/activated")[0]["alarms"].take();
            let found = all.as_array().unwrap().iter().find(|it| it["name"] == format!("resource/{kind}/{kind}/down"));
            found.map_or(all.clone(), |it| it["message"].clone())
        });
    }
}
