//! Parameters under their former names, and the warnings about those that have no effect.

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{api, data, get, started};

#[track_caller]
fn has(warnings: &Value, parts: &[&str]) {
    let all = warnings.as_array().unwrap_or_else(|| panic!("no warnings about {parts:?}"));
    assert_eq!(all.len(), parts.len(), "{warnings}");
    all.iter().zip(parts).for_each(|(text, part)| assert!(text.as_str().unwrap().contains(part), "{warnings}"));
}

#[test]
fn a_web_hook_as_4_2_takes_it_sends_its_parts_and_keeps_its_lines() {
    let (node, web) = (started(), Receiver::start());
    let config = json!({"url": web.url, "method": "PUT", "headers": {"token": "letmein"}, "content_type": "application/x-ndjson", "request_timeout": 60});
    let resource = data(&node, "POST resources", json!({"id": "web", "type": "web_hook", "config": config}));
    assert_eq!([&resource["config"]["request_timeout"], &resource["warnings"]], [&json!("60s"), &Value::Null]);
    assert!(!resource.to_string().contains("letmein"), "{resource}");
    let params = json!({"$resource": "web", "payload_tmpl": "{\"index\": {}}\n{\"note\": \"${payload}\"}\n"});
    let rule = json!({"rawsql": "SELECT payload FROM t", "actions": [{"name": "data_to_webserver", "params": params}]});
    has(&data(&node, "POST rules", rule)["warnings"], &[]);
    node.client("oven").publish("t", "5\" pipe\nleaks", 1);
    let body = "\r\n\r\n{\"index\": {}}\n{\"note\": \"5\\\" pipe\\nleaks\"}\n";
    web.gets(&["PUT / ", "token: letmein\r\n", "content-type: application/x-ndjson\r\n", body]);
}

#[test]
fn answers_and_commands_name_input_without_an_effect() {
    let (node, web) = (started(), Receiver::start());
    let config = json!({"url": web.url, "heders": {"a": "b"}});
    let resource = json!({"id": "web", "type": "web_hook", "config": config, "descripton": "x"});
    let expected = ["`description`?", "`headers`?"];
    has(&api(&node, "POST resources?test=true", resource.clone())["warnings"], &expected);
    assert_eq!(api(&node, "POST resources", resource.clone())["code"], 400);
    let plain = json!({"id": "web", "type": "web_hook", "config": {"url": web.url}, "descripton": "x"});
    has(&data(&node, "POST resources", plain)["warnings"], &expected[..1]);
    assert!(api(&node, "PUT resources/web", resource)["message"].to_string().contains("`headers`?"));
    let refused = api(&node, "POST resources", json!({"type": "web_hook", "config": {"urll": web.url}}));
    has(&refused["warnings"], &["`url`?"]);

    let fallback = json!({"name": "republish", "params": {"target_topic": "f", "target_qos": 0}});
    let params = json!({"$resource": "web", "delivey": "at_least_once"});
    let actions = json!([{"name": "data_to_webserver", "params": params, "fallbacks": [fallback]}]);
    let rule = json!({"id": "r", "rawsql": "SELECT topic FROM t", "actions": actions, "enable": false});
    let expected =
        ["action 1 (data_to_webserver): `delivey`", "action 1.1 (republish): payload_tmpl: `${payload}`", "`enabled`?"];
    has(&api(&node, "POST rules?test=true", rule.clone())["warnings"], &expected);
    assert!(api(&node, "POST rules", rule)["message"].to_string().contains(expected[0]));
    has(
        &data(&node, "POST rules", json!({"id": "r", "rawsql": "SELECT topic FROM t", "actions": [], "enable": false}))
            ["warnings"],
        &expected[2..],
    );

    let (config, actions) = (config.to_string(), actions.to_string());
    for (words, name) in [
        (["resources", "create", "web_hook", "-c", &config], "heders"),
        (["resources", "test", "web_hook", "-c", &config], "heders"),
        (["resources", "update", "web", "-c", &config], "heders"),
        (["rules", "update", "r", "-a", &actions], "delivey"),
    ] {
        node.ctl(&words).has(name).fails();
    }
    let said =
        node.ctl(&["resources", "update", "web", "-c", &json!({"url": web.url, "connect_timeout": 120}).to_string()]);
    assert!(!said.ok().contains("unit") && said.err.starts_with("Warning: "), "{}", said.err);
}

#[test]
fn a_method_of_the_action_wins_over_that_of_its_resource_with_a_warning() {
    let (node, web) = (started(), Receiver::start());
    let config = |method| json!({"url": web.url, "method": method});
    data(&node, "POST resources", json!({"id": "web", "type": "web_hook", "config": config("PUT")}));
    let actions = [json!({"path": "/own", "method": "POST"}), json!({"path": "/taken"})].map(|mut params| {
        params["$resource"] = "web".into();
        json!({"name": "data_to_webserver", "params": params})
    });
    let rule = json!({"id": "r", "rawsql": "SELECT * FROM t", "actions": actions});
    has(&data(&node, "POST rules", rule)["warnings"], &["action 1 (data_to_webserver): `method` has no effect"]);
    data(&node, "PUT rules/r", get(&node, "rules/r"));
    node.client("oven").publish("t", "x", 1);
    ["POST /own ", "PUT /taken "].into_iter().for_each(|line| web.gets(&[line]));
    let changed = api(&node, "PUT resources/web", json!({"config": {"url": web.url, "path": "/other"}}));
    has(&changed["warnings"], &["rule r: `path` has no effect"]);
}
