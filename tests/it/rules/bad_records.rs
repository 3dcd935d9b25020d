//! Records that a web server keeps refusing, without other traffic. `pipeline` tests the bounds of time.

use std::time::Duration;

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{becomes, data, get, started};
use crate::node::{Node, until_within};
use crate::web_hooks::load;

/// A bad record is given up after 20 s of failures, and a good one has to outlast that.
pub const GIVEN_UP_WITHIN: Duration = Duration::from_secs(150);
const OUTLASTED_MS: u64 = 27_000;

/// Asks seldom, as the wait is long.
#[track_caller]
fn until(what: &str, mut holds: impl FnMut() -> bool) {
    until_within(GIVEN_UP_WITHIN, what, || {
        std::thread::sleep(Duration::from_millis(200));
        holds()
    });
}

/// Returns a metric of the first action of a rule on a single node.
fn metric(node: &Node, rule: &str, name: &str) -> u64 {
    get(node, &format!("rules/{rule}"))["actions"][0]["metrics"][0][name].as_u64().unwrap()
}

#[track_caller]
pub fn gives_up_a_record(node: &Node, rule: &str) {
    until(&format!("{rule} has a dead letter"), || metric(node, rule, "dead_letters") > 0);
}

/// The oldest record of a rule waits for longer than a bad one would.
#[track_caller]
pub fn keeps_its_records(node: &Node, rule: &str) {
    until(&format!("a record of {rule} waits"), || {
        assert_eq!(metric(node, rule, "failed"), 0, "{}", get(node, &format!("rules/{rule}/dead_letters")));
        metric(node, rule, "oldest_ms") > OUTLASTED_MS
    });
}

/// Creates a rule with its id as its topic, whose web server gives this answer.
fn refused_with(node: &Node, id: &str, status: u16, delivery: &str) -> std::sync::Arc<Receiver> {
    let receiver = Receiver::start();
    receiver.answer_with(status);
    let config = json!({"url": receiver.url, "request_timeout": "60s"});
    data(node, "POST resources", json!({"id": id, "type": "web_hook", "config": config}));
    let params = json!({"$resource": id, "delivery": delivery, "body": "${payload}"});
    let actions = json!([{"name": "data_to_webserver", "params": params}]);
    data(node, "POST rules", json!({"id": id, "rawsql": format!("SELECT * FROM \"{id}\""), "actions": actions}));
    receiver
}

#[test]
fn a_failing_record_is_a_dead_letter_only_beside_records_that_pass() {
    let node = started();
    let mut device = node.client("device");
    let waiting = [500, 401, 404, 409, 429, 502, 504].map(|status| {
        let id = format!("r{status}");
        let receiver = refused_with(&node, &id, status, "best_effort");
        device.publish(&id, "reading", 1);
        (id, receiver)
    });
    let [outage, unknown] =
        [("outage", 500), ("unknown", 404)].map(|(id, status)| refused_with(&node, id, status, "best_effort"));
    for mut client in ["a", "b"].map(|id| node.client(id)) {
        (0..5).for_each(|_| client.publish("outage", "reading", 1));
    }
    ["reading", "welcome"].into_iter().for_each(|payload| device.publish("unknown", payload, 1));
    let greeted = refused_with(&node, "greeted", 500, "best_effort");
    for mut client in ["x", "y", "z"].map(|id| node.client(id)) {
        ["online", "welcome"].into_iter().for_each(|payload| client.publish("greeted", payload, 1));
    }
    let hook = Receiver::start();
    hook.answer_with(500);
    load(&node, &hook.url, "message.publish", "web.hook.request_timeout = 60s");
    device.publish("status", "online", 1);
    until("the event has failed", || !get(&node, "web_hook")[0]["last_error"].is_null());
    // A request that overlaps an attempt of the failing record proves nothing, so the healthy device goes on.
    let mut healthy = node.client("healthy");
    until("the event is a dead letter", || {
        healthy.publish("status", "welcome", 1);
        get(&node, "web_hook")[0]["dead_letters"] == 1
    });
    gives_up_a_record(&node, "unknown");
    assert_eq!(unknown.accepted(), ["welcome"]);
    until("each greeting is a dead letter", || metric(&node, "greeted", "dead_letters") == 3);
    assert_eq!(greeted.accepted(), ["welcome"; 3]);
    keeps_its_records(&node, "outage");
    until("the requests of a healthy device show that the server works", || {
        healthy.publish("outage", "welcome", 1);
        metric(&node, "outage", "dead_letters") > 0
    });
    outage.gets(&["200 POST", "welcome"]);
    for (id, receiver) in &waiting {
        keeps_its_records(&node, id);
        receiver.answer_with(200);
    }
    waiting.iter().for_each(|(_, receiver)| receiver.gets(&["200 POST", "reading"]));
}

#[test]
fn the_web_hook_has_a_time_limit_and_a_time_to_live() {
    let node = started();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let status = |name: &str| get(&node, "web_hook")[0][name].take();
    load(&node, &url, "message.publish", "web.hook.request_timeout = 70ms");
    node.client("device").publish("status", "online", 1);
    becomes(json!(true), || status("last_error").to_string().contains("within 70ms").into());
    node.ctl(&["conf", "set", "web.hook.request_ttl=1ms", "--yes"]).ok();
    becomes(Value::from(1), || status("dropped"));
}

#[test]
fn an_operator_turns_the_oldest_record_into_a_dead_letter() {
    let mut node = Node::new();
    node.set("mqtt.session_durability", "quorum");
    node.set("mqtt.session_quorum_wait", "30s");
    let mut device = node.start().client("device");
    for id in ["best_effort", "at_least_once"] {
        let receiver = refused_with(&node, id, 404, id);
        let skip = || data(&node, &format!("POST rules/{id}/dead_letters/skip"), Value::Null)["count"].take();
        assert_eq!(skip(), 0);
        ["first", "second"].into_iter().for_each(|payload| device.publish(id, payload, 1));
        until("an attempt has failed", || metric(&node, id, "retried") > 0);
        assert_eq!(skip(), 1);
        gives_up_a_record(&node, id);
        let letter = &get(&node, &format!("rules/{id}/dead_letters"))[0];
        assert!(letter["payload"] == "first" && letter["error"].to_string().contains("404"), "{letter}");
        receiver.answer_with(200);
        receiver.gets(&["200 POST", "second"]);
    }
}

#[test]
fn no_request_follows_retry_after_until_the_resource_is_changed() {
    let node = started();
    let receiver = refused_with(&node, "r", 429, "best_effort");
    node.client("first").publish("r", "ask for a pause", 1);
    until("the pause has begun", || get(&node, "rules/r").to_string().contains("Retry-After"));
    receiver.answer_with(200);
    node.client("second").publish("r", "reading", 1);
    let retried = metric(&node, "r", "retried");
    until("further attempts are due", || metric(&node, "r", "retried") > retried + 3);
    assert_eq!(receiver.accepted(), [""; 0]);
    data(&node, "PUT resources/r", json!({"config": {"url": receiver.url, "pool_size": 2}}));
    receiver.gets(&["200 POST", "reading"]);
}
