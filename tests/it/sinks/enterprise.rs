//! An export in the form of EMQX Enterprise 4.4.

use serde_json::{Value, json};

use super::{column, get, started};
use crate::http_api::{DASHBOARD, send};
use crate::process::free_port;
use crate::rules::receiver::Receiver;

/// The dashboard of 4.4 stores each field of its form, also the empty ones.
fn resource(id: &str, kind: &str, mut config: Value) -> Value {
    for name in ["cacertfile", "certfile", "keyfile"] {
        config[name] = json!({"filename": "", "file": ""});
    }
    config["server_name_indication"] = json!("auto");
    json!({"id": id, "type": kind, "config": config, "created_at": 1_700_000_000_000_u64, "description": ""})
}

/// Its topic and its resource are named like the rule.
fn rule(id: &str, action: &str, mut args: Value) -> Value {
    if action.starts_with("data_to_") {
        args["$resource"] = json!(id);
    }
    let actions = json!([{"id": format!("{action}_1"), "name": action, "fallbacks": [], "args": args}]);
    json!({"id": id, "rawsql": format!("SELECT\n  *\nFROM\n  \"{id}\""), "actions": actions, "enabled": true})
}

fn export(influx: &Receiver) -> Value {
    let (closed, port) = (format!("127.0.0.1:{}", free_port()), influx.url.rsplit(':').next());
    let subscriber = json!({"address": closed, "clientid": "pull", "append": true, "subscription_opts": [{"topic": "far/#", "qos": 1}]});
    json!({
        "version": "4.4",
        "resources": [
            resource("cache", "backend_redis_single", json!({"server": closed, "database": 0, "auto_reconnect": true})),
            resource("pulsar", "bridge_pulsar", json!({"servers": closed})),
            resource("series", "backend_influxdb_http", json!({"host": "127.0.0.1", "port": port, "database": "plant", "tls_version": "tlsv1.2"})),
            resource("table", "backend_pgsql", json!({"server": closed, "database": "plant", "username": "joe"})),
        ],
        "rules": [
            rule("cache", "data_to_redis", json!({"cmd": "SET last:${clientid} ${payload}"})),
            rule("echo", "republish", json!({"target_topic": "t", "target_qos": 0, "mqtt_properties_template": [], "user_properties_template": {"a": "b"}})),
            rule("pulsar", "data_to_pulsar", json!({"topic": "t"})),
            rule("series", "data_to_influxdb", json!({"measurement": "pump", "tags": [], "fields": {"rpm": "${payload.rpm}i"}, "int_suffix": "float", "batch_pool_size": 2})),
            rule("table", "data_to_pgsql", json!({"sql": "insert into log(text) values (${payload})", "insert_mode": "async", "sync_timeout": 5000})),
        ],
        "modules": [
            {"id": "module:pull", "type": "mqtt_subscriber", "config": subscriber, "enabled": true, "created_at": {"created_at_ns": 1}},
            {"id": "module:off", "type": "mqtt_subscriber", "config": subscriber, "enabled": false},
            {"id": "module:jwt", "type": "jwt_authentication", "config": {}, "enabled": true},
        ],
        "users": [{"username": "guest", "password": "c2FsdMkehZc87uBfAFmWWE8GenI=", "tags": {"role": "viewer", "desc": "reception"}}],
        "configs": [{"name": "emqx", "confs": {}}],
    })
}

#[test]
fn an_export_loads_and_names_what_stays_behind() {
    let (node, influx) = (started(), Receiver::start());
    influx.answer_with(204);
    let file = node.root.join("enterprise.json");
    std::fs::write(&file, export(&influx).to_string()).unwrap();
    node.ctl(&["data", "import", file.to_str().unwrap()])
        .has("Not imported: modules: jwt_authentication, mqtt_subscriber\n")
        .has("Not imported: parameters of rules: echo (user_properties_template)\n")
        .has(r#"Not imported: resources: pulsar (there is no resource type "bridge_pulsar")"#)
        .has(r#"Not imported: rules: pulsar (there is no action "data_to_pulsar")"#)
        .has("Not imported: settings: emqx")
        .ok();
    for (list, expected) in
        [("resources", ["cache", "module:pull", "series", "table"]), ("rules", ["cache", "echo", "series", "table"])]
    {
        let mut ids: Vec<String> = serde_json::from_value(column(&get(&node, list), "id")).unwrap();
        ids.sort();
        assert_eq!(ids, expected);
    }
    let users = send(&node, DASHBOARD, "admin:public", "GET /api/v4/users", "").json()["data"].take();
    let guest = users.as_array().unwrap().iter().find(|user| user["username"] == "guest").unwrap();
    assert_eq!([&guest["role"], &guest["tags"]], ["viewer", "reception"]);
    node.client("pump").publish("series", r#"{"rpm": 900}"#, 1);
    influx.gets(&["POST /write?db=plant ", "pump rpm=900i "]);
}
