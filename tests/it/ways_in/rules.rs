//! Bad definitions and destructive changes of rules have the same result, whichever way they come in.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::apply::apply;
use crate::emqx5::api::Api;
use crate::live::has_alarm;
use crate::node::{CommandOutput, Node, until};
use crate::quorum::quorum;
use crate::rules::receiver::Receiver;
use crate::rules::{api, becomes, column, data, get};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Rest,
    Command,
    Apply,
    RulesFile,
    Import,
}

const WAYS: [Way; 5] = [Way::Rest, Way::Command, Way::Apply, Way::RulesFile, Way::Import];

/// The text of a refusal.
type Outcome = Result<(), String>;

fn outcome(said: &CommandOutput) -> Outcome {
    if said.code == 0 { Ok(()) } else { Err(format!("{said:?}")) }
}

fn answered(answer: Value) -> Outcome {
    if answer["code"] == 0 { Ok(()) } else { Err(answer.to_string()) }
}

/// Returns a node with an empty rules file, and with the resource `web`, whose receiver fails.
fn started() -> (Node, Arc<Receiver>) {
    let (mut node, receiver) = (Node::new(), Receiver::start());
    fs::write(node.root.join("etc/rules.json"), "{}").unwrap();
    crate::plugins::configure(&node, "emqx_rule_engine", "rule_engine.definitions = etc/rules.json\n");
    receiver.answer_with(503);
    node.start().ctl(&["conf", "set", "dashboard.api_v5", "on"]).ok();
    data(&node, "POST resources", resource("web", &receiver.url));
    (node, receiver)
}

fn resource(id: &str, url: &str) -> Value {
    json!({"id": id, "type": "web_hook", "config": {"url": url}})
}

/// A rule that posts the payloads of the topic with its id, by the action `post`.
fn rule(id: &str, mut params: Value) -> Value {
    for (name, value) in [("$resource", "web"), ("body", "${payload}")] {
        params.as_object_mut().unwrap().entry(name).or_insert(value.into());
    }
    let action = json!({"id": "post", "name": "data_to_webserver", "params": params});
    json!({"id": id, "rawsql": format!("SELECT payload FROM \"{id}\""), "actions": [action]})
}

fn with(mut entry: Value, field: &str, value: Value) -> Value {
    entry[field] = value;
    entry
}

impl Way {
    /// Adds or replaces one of the `rules` or `resources`.
    fn put(self, node: &Node, section: &str, entry: &Value, has_consent: bool) -> Outcome {
        let (id, all) = (entry["id"].as_str().unwrap(), json!({section: [entry]}));
        let (yes, query) = if has_consent { (&["--yes"][..], "?yes=true") } else { (&[][..], "") };
        let exists = column(&get(node, section), "id").as_array().unwrap().contains(&id.into());
        let ctl = |words: &[&str]| outcome(&node.ctl(&[&[section], words, yes].concat()));
        let (sql, actions) = (entry["rawsql"].as_str().unwrap_or_default(), entry["actions"].to_string());
        match self {
            Way::Rest if exists => answered(api(node, &format!("PUT {section}/{id}{query}"), entry.clone())),
            Way::Rest => answered(api(node, &format!("POST {section}"), entry.clone())),
            Way::Command if section == "resources" => {
                ctl(&["create", entry["type"].as_str().unwrap(), "-i", id, "-c", &entry["config"].to_string()])
            }
            Way::Command if exists => ctl(&["update", id, "-s", sql, "-a", &actions]),
            Way::Command => ctl(&["create", sql, &actions, "-i", id]),
            Way::Apply => outcome(&apply(node, "set", &all.to_string(), yes)),
            Way::RulesFile => reload(node, &all),
            Way::Import => {
                let mut export = with(all, "version", "4.4".into());
                export[section][0]["strict_by_default"] = true.into();
                let answer = api(node, &format!("POST data/import{query}"), export);
                let skipped = &answer["data"]["skipped"][section];
                if skipped.is_null() { answered(answer) } else { Err(skipped.to_string()) }
            }
        }
    }

    /// Removes the only rule of this way. An import can remove only its actions.
    fn remove(self, node: &Node, id: &str) {
        let without_actions = with(rule(id, json!({})), "actions", json!([]));
        let done = match self {
            Way::Rest => answered(api(node, &format!("DELETE rules/{id}"), Value::Null)),
            Way::Command => outcome(&node.ctl(&["rules", "delete", id])),
            Way::Apply => outcome(&apply(node, "set", "{}", &["--prune", "--yes"])),
            Way::RulesFile => reload(node, &json!({})),
            Way::Import => self.put(node, "rules", &without_actions, false),
        };
        assert_eq!(done, Ok(()), "{self:?}");
        until("the action is gone", || {
            api(node, &format!("GET rules/{id}"), Value::Null)["data"]["actions"][0].is_null()
        });
    }
}

/// Writes the rules file, and waits until the node has its rules.
fn reload(node: &Node, all: &Value) -> Outcome {
    fs::write(node.root.join("etc/rules.json"), all.to_string()).unwrap();
    outcome(&node.ctl(&["conf", "reload"]))?;
    for rule in all["rules"].as_array().into_iter().flatten() {
        let stored = || api(node, &format!("GET rules/{}", rule["id"].as_str().unwrap()), Value::Null)["data"].take();
        let has = |action: &Value, params: &Value| {
            params.as_object().unwrap().iter().all(|(name, it)| action["params"][name] == *it)
        };
        until("the rule is stored", || {
            let (stored, wanted) = (stored()["actions"].take(), rule["actions"].as_array().unwrap());
            stored.as_array().is_some_and(|it| {
                it.len() == wanted.len() && it.iter().zip(wanted).all(|(it, new)| has(it, &new["params"]))
            })
        });
    }
    Ok(())
}

#[track_caller]
fn is_refused(outcome: Outcome, cause: &str, way: impl std::fmt::Debug) {
    assert!(outcome.as_ref().is_err_and(|text| text.contains(cause)), "{way:?} says {outcome:?}, and not {cause}");
}

/// Publishes three messages for a rule, and returns their payloads.
fn publish(node: &Node, id: &str) -> Vec<String> {
    let (mut client, payloads) =
        (node.client("device"), Vec::from_iter((1..=3).map(|number| format!("{id}-{number}"))));
    payloads.iter().for_each(|payload| client.publish(id, payload, 1));
    payloads
}

/// The sum of a field over the buffers of removed actions.
fn of_removed(node: &Node, field: &str) -> Value {
    let all = get(node, "buffers");
    all.as_array()
        .unwrap()
        .iter()
        .filter(|it| it["removed"] == true)
        .filter_map(|it| it[field].as_u64())
        .sum::<u64>()
        .into()
}

fn has_all(receiver: &Receiver, payloads: Vec<String>) {
    receiver.answer_with(200);
    becomes(json!(BTreeSet::from_iter(payloads)), || json!(BTreeSet::from_iter(receiver.accepted())));
}

#[test]
fn a_bad_rule_or_resource_is_refused_alike() {
    let (node, receiver) = started();
    let (good, long) = (rule("r", json!({})), "x".repeat(257));
    let actions = |list: Value| with(good.clone(), "actions", list);
    let table = [
        ("rules", with(good.clone(), "rawsql", "SELECT * FORM t".into()), "FORM"),
        ("rules", with(good.clone(), "id", long.clone().into()), "id must have 1 to 256 bytes"),
        ("rules", actions(json!([{"name": "nothing_like_it"}])), "nothing_like_it"),
        ("rules", actions(json!(vec![json!({"name": "inspect"}); 33])), "32 actions"),
        ("rules", rule("r", json!({"delivery": "twice"})), "delivery"),
        ("rules", rule("r", json!({"bodi": "x"})), "did you mean"),
        ("rules", rule("r", json!({"$resource": "absent"})), "Resource absent Not Found"),
        ("resources", with(resource("s", &receiver.url), "type", "nothing_like_it".into()), "nothing_like_it"),
        ("resources", with(resource("s", ""), "config", json!({})), "url is missing"),
        ("resources", resource("s", "htp:/127.0.0.1"), "must begin with http"),
        ("resources", resource(&long, &receiver.url), "id must have 1 to 256 bytes"),
    ];
    for (section, entry, cause) in table {
        // An export may have a rule with such a mistake, and must be restored.
        for way in WAYS.into_iter().filter(|way| *way != Way::Import || cause != "did you mean") {
            is_refused(way.put(&node, section, &entry, false), cause, way);
        }
        let checked = outcome(&apply(&node, "set", &json!({section: [entry]}).to_string(), &["--check"]));
        if cause.ends_with("Not Found") { assert_eq!(checked, Ok(())) } else { is_refused(checked, cause, "--check") }
    }
    let v5 = Api::admin(&node);
    for (id, sql, count, cause) in [
        ("r", "SELECT * FORM t", 1, "FORM"),
        (&long, "SELECT * FROM t", 1, "256 bytes"),
        ("r", "SELECT * FROM t", 33, "32 actions"),
    ] {
        let reply =
            v5.post("rules", json!({"id": id, "sql": sql, "actions": vec![json!({"function": "console"}); count]}));
        assert!(reply.status == 400 && reply.text().contains(cause), "{}", reply.text());
    }
    v5.post("connectors", json!({"type": "http", "name": "s", "url": "htp:/127.0.0.1"})).refused(400, "BAD_REQUEST");
    assert_eq!((get(&node, "rules"), column(&get(&node, "resources"), "id")), (json!([]), json!(["web"])));
}

#[test]
fn a_bad_schema_is_refused_alike() {
    let (node, _receiver) = started();
    let schema =
        |name: &str, text: &str| json!({"name": name, "files": {"a.proto": format!("syntax = 'proto3'; {text}")}});
    let through_all = |entries: Vec<Value>| {
        let manifest = json!({"schemas": entries}).to_string();
        let rows = Value::from_iter(entries.iter().map(|it| (it["name"].as_str().unwrap().to_owned(), it.clone())));
        [
            outcome(&apply(&node, "set", &manifest, &[])),
            answered(api(&node, "POST data/import", json!({"version": "4.4", "flockmq": {"schemas1": rows}}))),
            outcome(&apply(&node, "set", &manifest, &["--check"])),
        ]
    };
    for (entry, cause) in [
        (schema("-s", "message A {}"), "begins with a letter"),
        (schema("s", "message A { Absent a = 1; }"), "Absent"),
        (with(schema("s", "message A {}"), "message", "Other".into()), "Other"),
    ] {
        is_refused(answered(api(&node, "POST payload_schemas", entry.clone())), cause, Way::Rest);
        through_all(vec![entry]).into_iter().enumerate().for_each(|(way, said)| is_refused(said, cause, way));
    }
    let many = Vec::from_iter((0..=1_000).map(|number| json!({"name": format!("s{number}"), "type": "cbor"})));
    through_all(many).into_iter().enumerate().for_each(|(way, said)| is_refused(said, "1000 schemas", way));
    assert_eq!(get(&node, "payload_schemas"), json!([]));

    data(&node, "POST payload_schemas", schema("s", "message A {}"));
    data(
        &node,
        "POST rules",
        json!({"id": "r", "rawsql": "SELECT schema_decode('s', payload, 'A') AS v FROM t", "actions": []}),
    );
    let (renamed, cause) = (schema("s", "message B {}"), "the rule r would fail");
    is_refused(answered(api(&node, "PUT payload_schemas/s", renamed.clone())), cause, Way::Rest);
    let [applied, imported, checked] = through_all(vec![renamed]);
    is_refused(applied, cause, Way::Apply);
    is_refused(imported, cause, Way::Import);
    assert_eq!(checked, Ok(()));
}

#[test]
fn a_removed_rule_or_action_sends_its_records_also_after_a_restart() {
    let ((mut node, receiver), mut sent) = (started(), Vec::new());
    for (way, delivery) in WAYS.into_iter().flat_map(|way| [(way, "at_least_once"), (way, "best_effort")]) {
        let (id, params) = (format!("{way:?}-{delivery}"), json!({"delivery": delivery}));
        way.put(&node, "rules", &rule(&id, params.clone()), false).unwrap();
        sent.extend(publish(&node, &id));
        way.remove(&node, &id);
        node.client("late").publish(&id, "too late", 1);

        let id = format!("{id}-edited");
        way.put(&node, "rules", &rule(&id, params.clone()), false).unwrap();
        sent.extend(publish(&node, &id));
        let other = json!([{"name": "do_nothing", "params": {}}]);
        way.put(&node, "rules", &with(rule(&id, params), "actions", other), false).unwrap();
        node.client("late").publish(&id, "too late", 1);
    }
    // The connector of EMQX 5 goes together with its action.
    let v5 = Api::admin(&node);
    let bridge =
        json!({"type": "webhook", "name": "b", "url": receiver.url, "body": "${payload}", "local_topic": "bridge"});
    v5.post("bridges", bridge).expect(201);
    v5.post("rules", json!({"id": "v5", "sql": "SELECT payload FROM v5", "actions": ["webhook:b"]})).expect(201);
    sent.extend([publish(&node, "bridge"), publish(&node, "v5")].concat());
    v5.delete("bridges/webhook:b?also_delete_dep_actions=true").expect(204);
    v5.delete("rules/v5").expect(204);

    becomes(json!(sent.len()), || of_removed(&node, "queued"));
    node.stop();
    node.start();
    becomes(json!(sent.len()), || of_removed(&node, "queued"));
    has_all(&receiver, sent);
    becomes(json!([]), || get(&node, "buffers"));
}

#[test]
fn a_lower_limit_needs_consent_only_over_waiting_records() {
    let (mut node, receiver) = started();
    let (ttl, weaker) = (json!({"request_ttl": "1s"}), json!({"delivery": "best_effort"}));
    for way in WAYS {
        let id = format!("{way:?}");
        let put = |params: &Value, has_consent| way.put(&node, "rules", &rule(&id, params.clone()), has_consent);
        for params in [&json!({"request_ttl": "1h"}), &ttl, &json!({"request_ttl": "2h"})] {
            assert_eq!(put(params, false), Ok(()), "{way:?}: nothing waits");
        }
        publish(&node, &id);
        is_refused(put(&ttl, false), &format!("up to 3 records of the buffer {id}/post are deleted"), way);
        assert_eq!(put(&weaker, false), Ok(()), "{way:?}: another delivery deletes nothing");
        let queued = || get(&node, &format!("buffers/{id}%2Fpost"))[0]["queued"].take();
        becomes(json!(3), queued);
        if way != Way::RulesFile {
            assert_eq!(put(&ttl, true), Ok(()), "{way:?}");
            becomes(json!(0), queued);
        }
    }
    // Nobody can be asked at a start, so the change waits for the buffer.
    fs::write(node.root.join("etc/rules.json"), json!({"rules": [rule("RulesFile", ttl)]}).to_string()).unwrap();
    node.stop();
    node.start();
    until("the alarm begins", || has_alarm(&node, "rule_definitions"));
    has_all(&receiver, Vec::from_iter((1..=3).map(|number| format!("RulesFile-{number}"))));
    becomes(json!("1s"), || get(&node, "rules/RulesFile")["actions"][0]["params"]["request_ttl"].take());

    receiver.answer_with(503);
    let in_memory = |bytes: &str| rule("large", json!({"buffer_mode": "memory", "max_buffer_bytes": bytes}));
    data(&node, "POST rules", in_memory("100MB"));
    (0..3).for_each(|_| node.client("device").publish("large", &"x".repeat(500_000), 1));
    data(&node, "PUT rules/large", in_memory("50MB"));
    is_refused(Way::Rest.put(&node, "rules", &in_memory("1MB"), false), "up to 3 records", "a size");
}

#[test]
fn records_and_dead_letters_of_a_removed_rule_are_deleted_only_with_consent() {
    let (node, receiver) = started();
    for (id, status, field) in [("refused", 400, "dead_letters"), ("waiting", 503, "queued")] {
        receiver.answer_with(status);
        data(&node, "POST rules", rule(id, json!({})));
        publish(&node, id);
        data(&node, &format!("DELETE rules/{id}"), Value::Null);
        becomes(json!(3), || of_removed(&node, field));
    }
    let (letters, records) =
        ("3 dead letters of the buffer refused/post are deleted", "3 records of the buffer waiting/post are deleted");
    node.ctl(&["resources", "delete", "web"]).has(letters).has(records).fails();
    node.ctl(&["buffers", "delete", "waiting/post"]).has(records).fails();
    node.ctl(&["rules", "dead-letters", "refused", "delete"]).has(letters).fails();
    node.ctl(&["buffers", "dead-letters", "refused/post", "delete"]).has(letters).fails();
    node.ctl(&["buffers", "dead-letters", "refused/post", "delete", "--yes"]).ok();
    becomes(json!(["waiting/post"]), || column(&get(&node, "buffers"), "name"));
    node.ctl(&["resources", "delete", "web", "--yes"]).ok();
    assert_eq!(get(&node, "buffers"), json!([]));

    // The same ids find nothing of that, and an empty buffer needs no consent.
    data(&node, "POST resources", resource("web", &receiver.url));
    data(&node, "POST rules", rule("waiting", json!({})));
    node.client("device").publish("waiting", "new", 1);
    has_all(&receiver, vec!["new".into()]);
    node.ctl(&["rules", "delete", "waiting"]).ok();
    node.ctl(&["resources", "delete", "web"]).ok();
}

#[test]
fn records_outlast_a_disabled_resource_and_one_that_goes_with_its_rule() {
    let ((node, receiver), mut sent) = (started(), Vec::new());
    for way in [Way::Apply, Way::RulesFile] {
        let id = format!("{way:?}");
        let all = json!({"resources": [resource(&id, &receiver.url)], "rules": [rule(&id, json!({"$resource": id}))]});
        if way == Way::Apply { outcome(&apply(&node, "set", &all.to_string(), &[])) } else { reload(&node, &all) }
            .unwrap();
        sent.extend(publish(&node, &id));
        way.remove(&node, &id);
        becomes(json!(["web"]), || column(&get(&node, "resources"), "id"));
    }
    let again = data(&node, "POST resources", resource("Apply", &receiver.url));
    assert!(again["warnings"].to_string().contains("removed action Apply/post now go to this resource"), "{again}");
    data(&node, "POST rules", rule("off", json!({})));
    data(&node, "PUT resources/web", json!({"enabled": false}));
    sent.extend(publish(&node, "off"));
    becomes(json!(3), || get(&node, "buffers/off%2Fpost")[0]["queued"].take());
    data(&node, "PUT resources/web", json!({"enabled": true}));
    has_all(&receiver, sent);
}

#[test]
fn a_cluster_keeps_the_records_of_a_removed_rule_and_deletes_none_without_a_quorum() {
    let (mut nodes, receiver) = (quorum(3), Receiver::start());
    receiver.answer_with(503);
    data(&nodes[0], "POST resources", resource("web", &receiver.url));
    data(&nodes[0], "POST rules", rule("shared", json!({})));
    data(&nodes[0], "POST rules", rule("own", json!({"buffer_mode": "disk"})));
    let sent = [publish(&nodes[1], "shared"), publish(&nodes[2], "own")].concat();
    nodes[2].stop();
    for id in ["shared", "own"] {
        data(&nodes[0], &format!("DELETE rules/{id}"), Value::Null);
    }
    nodes[0].ctl(&["buffers", "delete", "own/post"]).has(&format!("{} does not answer", nodes[2].name)).fails();
    nodes[1].kill();
    for command in [["buffers", "delete", "shared/post", "--yes"], ["resources", "delete", "web", "--yes"]] {
        nodes[0].ctl(&command).has("there is no quorum").fails();
    }
    nodes[1..].iter_mut().for_each(|node| _ = node.start());
    has_all(&receiver, sent);
    becomes(json!([]), || get(&nodes[0], "buffers"));
    assert_eq!(column(&get(&nodes[2], "resources"), "id"), json!(["web"]));
}

#[test]
fn a_lower_limit_of_the_web_hook_needs_consent_only_over_waiting_records() {
    let (node, receiver) = started();
    let set = |ttl: &str, more: &[&str]| node.ctl(&[&["conf", "set", "web.hook.request_ttl", ttl], more].concat());
    let lines = format!(
        "web.hook.url = {}\nweb.hook.rule.message.publish.1 = {}\n",
        receiver.url,
        json!({"action": "on_message_publish", "topic": "t"})
    );
    crate::plugins::configure(&node, "emqx_web_hook", &lines);
    crate::plugins::change(&node, "load", "emqx_web_hook").ok();
    set("1h", &[]).ok();
    publish(&node, "t");
    set("2h", &[]).ok();
    let cause = "up to 3 records of the buffer web_hook are deleted";
    set("1s", &[]).has(cause).fails();
    apply(&node, "set", "settings: {web.hook.request_ttl: 1s}", &[]).has(cause).fails();
    set("1s", &["--yes"]).ok();
    becomes(json!(0), || get(&node, "buffers/web_hook")[0]["queued"].take());
}

#[test]
fn an_action_of_emqx_5_does_not_get_the_records_of_the_one_that_it_replaces() {
    let ((node, receiver), other) = (started(), Receiver::start());
    let v5 = Api::admin(&node);
    for (name, url) in [("old", &receiver.url), ("new", &other.url)] {
        v5.post("bridges", json!({"type": "webhook", "name": name, "url": url, "body": "${payload}"})).expect(201);
    }
    v5.post("rules", json!({"id": "r", "sql": "SELECT payload FROM r", "actions": ["webhook:old"]})).expect(201);
    let sent = publish(&node, "r");
    v5.put("rules/r", json!({"actions": ["webhook:new"]})).expect(200);
    node.client("device").publish("r", "later", 1);
    has_all(&receiver, sent);
    has_all(&other, vec!["later".into()]);
}
