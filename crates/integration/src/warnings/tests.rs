use serde_json::json;

use super::*;
use crate::catalog::RESOURCE_TYPES;

fn params(value: Value) -> Params {
    serde_json::from_value(value).unwrap()
}

fn resource(type_name: &str, config: Value) -> Resource {
    Resource { id: "r".into(), type_name: type_name.into(), config: params(config), ..Resource::default() }
}

/// The warnings without the number of the action.
fn action(select: &str, name: &str, given: Value) -> Vec<String> {
    let statement = Statement::compile(&format!("SELECT {select} FROM t")).unwrap();
    let actions = [Action { name: name.into(), params: params(given), ..Action::default() }];
    warnings_for_actions(&statement, &actions, &[])
        .iter()
        .map(|text| text.split_once(": ").unwrap().1.to_owned())
        .collect()
}

fn defaults<'a>(fields: impl IntoIterator<Item = &'a Field>) -> Value {
    fields.into_iter().filter_map(|field| Some((field.name, field.default_value()?))).collect()
}

#[test]
fn each_type_takes_its_defaults_and_names_a_typing_error() {
    let check = |fields: Vec<Field>, warnings: &dyn Fn(Value) -> Vec<String>| {
        assert_eq!(warnings(defaults(&fields)), [""; 0]);
        for Field { name, .. } in fields {
            let mut given = json!({});
            given[format!("{name}x")] = "secret".into();
            let found = warnings(given);
            assert_eq!(found, [format!("`{name}x` is unknown, and has no effect; did you mean `{name}`?")]);
        }
    };
    for kind in ACTION_TYPES {
        check(catalog::all_action_fields(kind).copied().collect(), &|given| action("*", kind.name, given));
    }
    for kind in RESOURCE_TYPES {
        check(kind.fields.to_vec(), &|given| for_resource(&resource(kind.name, given)));
    }
}

#[test]
fn each_template_of_each_action_is_compared_with_the_statement() {
    for kind in ACTION_TYPES {
        for field in catalog::all_action_fields(kind).filter(|field| field.name != "$resource") {
            let value = match field.kind {
                _ if field.name == "sql" => {
                    json!("INSERT INTO t /* ${none} */ VALUES (${celsius}, ${record_id})")
                }
                FieldKind::Text | FieldKind::LongText | FieldKind::Suggested(_) => json!("${celsius}"),
                FieldKind::Object => json!({"${celsius}": "1"}),
                FieldKind::Rows(_) => json!([{"key": "k", "value": "${celsius}"}]),
                _ => continue,
            };
            let given = json!({field.name: value});
            assert_eq!(action("*, 1 AS celsius", kind.name, given.clone()), [""; 0]);
            let expected = format!(
                "{}: `${{celsius}}` is not selected by the statement, so it is always missing; did you mean `${{payload.celsius}}`?",
                field.name
            );
            assert_eq!(action("clientid, payload.celsius", kind.name, given), [expected]);
        }
    }
}

#[test]
fn parameters_of_actions_without_their_effect_are_named() {
    for (name, given, expected) in [
        ("republish", json!({"target_topic": "t", "target_qos": 0}), "payload_tmpl: `${payload}` is not selected"),
        ("republish", json!({"target_topic": "${record_id}"}), "`${record_id}` is not selected"),
        ("republish", json!({"payload_tmpl": "${a[1].b}"}), "has an index"),
        ("republish", json!({"topic": "t"}), "did you mean `target_topic`?"),
        ("republish", json!({"user_properties_template": {"a": "b"}}), "has no effect in FlockMQ"),
        ("data_to_webserver", json!({"url": "http://h"}), "it is a parameter of the resource"),
        ("data_to_webserver", json!({"method": "get", "payload_tmpl": "x"}), "`body` has no effect with `GET`"),
        ("data_to_webserver", json!({"body": "x", "payload_tmpl": "y"}), "`payload_tmpl` has no effect, because"),
        ("data_to_webserver", json!({"body": "m note=\"${a}\""}), "body: `${a}` stands in quotes"),
        ("data_to_webserver", json!({"request_ttl": 120}), "120 milliseconds"),
        ("data_to_webserver", json!({"delivery": "at_least_once", "buffer_mode": "disk"}), "`buffer_mode` has no"),
        ("data_to_file", json!({"payload_tmpl": "'${a}'"}), "is not escaped"),
        ("data_to_mqtt_broker", json!({"payload_tmpl": "{'a': '${a}'}"}), "is not escaped"),
        ("data_to_redis", json!({"cmd": "SET k {\"a\": \"${a}\"}"}), "is not escaped"),
    ] {
        let found = action("a", name, given);
        assert!(found.len() == 1 && found[0].contains(expected), "{expected}: {found:?}");
    }
}

#[test]
fn parameters_of_resources_without_their_effect_are_named() {
    let of_4_x = json!({"headers": [], "method": "PUT", "content_type": "text/plain", "auto_reconnect": true, "x": ""});
    assert_eq!(for_resource(&resource("web_hook", of_4_x)), [""; 0]);
    for (name, given, expected) in [
        ("web_hook", json!({"ulr": "secret"}), "did you mean `url`?"),
        ("web_hook", json!({"heders": {}}), "did you mean `headers`?"),
        ("web_hook", json!({"headers": {"a b": "secret"}}), "`headers.a b` is not valid"),
        ("web_hook", json!({"method": "secret"}), "`method` is not valid"),
        ("web_hook", json!({"url": "http://h/${secret}"}), "`url` is no template"),
        ("web_hook", json!({"delivery": "at_least_once"}), "it is a parameter of the action"),
        ("backend_clickhouse", json!({"password": "secret"}), "did you mean `key`?"),
        ("backend_mysql", json!({"auto_reconnect": false}), "has no effect in FlockMQ"),
        ("bridge_mqtt", json!({"ssl": "on", "ciphers": "secret"}), "`ciphers` has no effect"),
        ("mqtt_subscriber", json!({"subscription_opts": [{"qoss": 1}]}), "subscription_opts: `qoss` is unknown"),
        #[cfg(feature = "kafka")]
        ("kafka_consumer", json!({"topic_mapping": [{"mqtt_topic": "${payload}"}]}), "no part of a Kafka record"),
    ] {
        let found = for_resource(&resource(name, given));
        assert!(found.len() == 1 && found[0].contains(expected) && !found[0].contains("secret"), "{found:?}");
    }
}

#[test]
fn an_action_takes_from_its_resource_what_it_has_not_set() {
    let config = params(
        json!({"method": "put", "path": 7, "headers": {"Token": "t", "X_Own": "r", "a b": ""}, "content_type": "a/b"}),
    );
    let own = params(json!({"payload_tmpl": "x", "path": "/own", "headers": {"x-own": "a"}}));
    let (all, unused) = former::apply_legacy_params(&http::DATA_TO_WEBSERVER, &own, &config);
    assert_eq!([all.text("method"), all.text("path"), all.text("body")], ["PUT", "/own", "x"]);
    assert_eq!(all.0["headers"], json!({"x-own": "a", "Token": "t", "content-type": "a/b"}));
    assert_eq!(
        Vec::from_iter(unused.iter().filter_map(|text| text.split('`').nth(1))),
        ["path", "headers.X_Own", "headers.a b"]
    );

    let own = params(json!({"method": "POST", "headers": {"Content-Type": "application/json"}}));
    let (all, unused) = former::apply_legacy_params(&http::DATA_TO_WEBSERVER, &own, &config);
    assert_eq!(all.text("method"), "POST");
    assert_eq!(all.0["headers"]["Content-Type"], "application/json");
    assert!(unused[0].starts_with("`method` has no effect") && unused[2].starts_with("`content_type` has no"));

    let influx = catalog::action_type("data_to_influxdb").unwrap();
    let (all, _) = former::apply_legacy_params(
        influx,
        &params(json!({"insert_mode": "sync"})),
        &params(json!({"batch_size": "7"})),
    );
    assert_eq!([all.number("batch_size"), all.number("sync_timeout")], [7, 5_000]);
}

#[test]
fn the_subscribing_bridge_of_4_2_is_a_source() {
    let upgraded = former::upgrade_resource(resource(
        "bridge_mqtt_sub",
        json!({"topic": "a", "subscription_opts": [{"topic": "b", "qos": 2}]}),
    ));
    let config =
        json!({"proto_ver": "mqttv4", "subscription_opts": [{"topic": "b", "qos": 2}, {"topic": "a", "qos": 0}]});
    assert_eq!(upgraded, resource("mqtt_subscriber", config));
}
