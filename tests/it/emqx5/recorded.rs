//! Replays calls that a real EMQX 5.8.9 has answered, in their order and with the same clients.
//!
//! A line of `calls.txt` has these columns, with tabs between them: the request, its login, its header, its body, the status,
//! and the shape of the answer or its content type. In a shape each text is `""` and each number 0, except for the codes of
//! errors. A list has one item of each shape.

use serde_json::{Value, json};

use super::api::{Api, Reply};
use super::installation;
use crate::client::Client;
use crate::node::{Node, until};
use crate::rules::receiver::Receiver;

/// The start of a request, a part of the difference in its answer, and the reason.
const DIFFERENCES: &[(&str, &str, &str)] = &[
    ("GET /api/v4/nodes", "status", "the port serves this API too"),
    ("GET clients_v2", "status", "it has the same clients as `clients`"),
    ("GET metrics", "is new", "the node has further counters"),
];

/// Adds the differences between an answer and a shape to `found`.
fn compare(path: &str, shape: &Value, answer: &Value, found: &mut Vec<String>) {
    match (shape, answer) {
        (Value::Object(shapes), Value::Object(fields)) => {
            for (name, shape) in shapes {
                match fields.get(name) {
                    Some(field) => compare(&format!("{path}.{name}"), shape, field, found),
                    None => found.push(format!("{path}.{name} is missing")),
                }
            }
            found.extend(
                fields.keys().filter(|name| !shapes.contains_key(*name)).map(|name| format!("{path}.{name} is new")),
            );
        }
        (Value::Array(shapes), Value::Array(items)) => {
            found.extend((items.is_empty() && !shapes.is_empty()).then(|| format!("{path} is empty")));
            for item in items {
                let of_shape = |shape: &Value| {
                    let mut found = Vec::new();
                    compare(&format!("{path}[]"), shape, item, &mut found);
                    found
                };
                found.extend(shapes.iter().map(of_shape).min_by_key(Vec::len).unwrap_or_default());
            }
        }
        _ if *shape == "" && answer.is_string() => {}
        _ if *shape == 0 && answer.is_number() => {}
        _ if shape == answer || (shape.is_boolean() && answer.is_boolean()) => {}
        _ => found.push(format!("{path} is {answer}, not like {shape}")),
    }
}

fn differences(reply: &Reply, status: &str, expected: &str) -> Vec<String> {
    let content_type = reply.head.lines().find_map(|line| line.strip_prefix("content-type: ")).unwrap_or("-");
    let shape = serde_json::from_str::<Value>(expected).ok();
    let mut found = Vec::new();
    if reply.status.to_string() != status {
        found.push(format!("the status is {}, not {status}: {:.300}", reply.status, reply.text()));
    } else if !content_type.starts_with(if shape.is_some() { "application/json" } else { expected }) {
        found.push(format!("the content type is {content_type}"));
    } else if let Some(shape) = shape {
        compare("", &shape, &reply.json(), &mut found);
    }
    found.sort();
    found.dedup();
    found
}

fn connect_clients(node: &Node) -> Vec<Client> {
    let mut watch = node.connect("watch").login("root", "root-secret").open();
    watch.subscribe("$SYS/brokers/+/clients/#", 0);
    let mut device = node.connect("c1").login("pump-7", "secret").keep().expiry(3_600).open();
    device.subscribe("plant/pump-7/#", 1).subscribe("$share/g/jobs/#", 1);
    device.publish("plant/pump-7/temp", r#"{"t": 31}"#, 1);
    device.retain("state/one", "on");
    device.publish("$delayed/3600/later", "x", 1);
    vec![watch, device]
}

#[test]
fn the_recorded_calls_get_the_same_status_and_fields() {
    let (mut node, service) = (installation::with_conf("api_key.bootstrap_file = \"etc/keys\""), Receiver::start());
    installation::write(&node, "etc/keys", "tool:tool-secret\n");
    node.start();
    let (key, old_token) = (Api::key(&node, "tool:tool-secret"), Api::admin(&node));
    let (mut token, mut clients, mut found) = (old_token.clone(), Vec::new(), Vec::new());
    for line in include_str!("calls.txt").lines().filter(|line| !line.starts_with('#')) {
        let [call, login, header, body, status, expected] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line} does not have six columns");
        };
        match (call, login) {
            ("GET rules/hot/metrics", _) => clients = connect_clients(&node),
            ("GET connectors/http:backend", _) => {
                until("the connector is connected", || {
                    key.get("connectors/http:backend").json()["status"] == "connected"
                });
            }
            (_, "old-token") => {
                node.ctl(&["admins", "passwd", "admin", "longer-secret1"]).ok();
                token = Api::user(&node, "admin", "longer-secret1");
            }
            _ => {}
        }
        let api = match login {
            "key" => key.clone(),
            "token" => token.clone(),
            "old-token" => old_token.clone(),
            "account" => Api::key(&node, "admin:public"),
            "forged" => Api::open(&node).with_header("Authorization", "Bearer unknown"),
            _ => Api::open(&node),
        };
        let api = match (header, header.split_once('=')) {
            ("json", _) => api.with_header("Content-Type", "application/json"),
            (_, Some((name, value))) => api.with_header(name, value),
            _ => api,
        };
        let (method, path) = call.split_once(' ').unwrap();
        let body = if body == "-" { String::new() } else { body.replace("http://127.0.0.1:8099", &service.url) };
        let path = path.replace("nodes/emqx", &format!("nodes/{}", node.name.trim_end_matches("@127.0.0.1")));
        // A message waits for this client, so its end needs consent here.
        let path = if call == "DELETE clients/c1" { format!("{path}?yes=true") } else { path };
        let reply = api.send(method, &path, body.as_bytes());
        found.extend(differences(&reply, status, expected).into_iter().map(|difference| (call, difference)));
    }
    drop(clients);
    let explains = |(start, part, _): &(&str, &str, &str), (call, difference): &(&str, String)| {
        call.starts_with(start) && difference.contains(part)
    };
    let unexplained = found.iter().filter(|one| !DIFFERENCES.iter().any(|known| explains(known, one)));
    let unexplained: Vec<_> = unexplained.map(|(call, difference)| format!("{call}: {difference}")).collect();
    assert!(unexplained.is_empty(), "{}", unexplained.join("\n"));
    let outdated: Vec<_> = DIFFERENCES.iter().filter(|known| !found.iter().any(|one| explains(known, one))).collect();
    assert!(outdated.is_empty(), "these are no differences: {outdated:?}");
}

#[test]
fn the_comparison_finds_missing_new_and_mistyped_fields() {
    let mut found = Vec::new();
    let shape = json!({"code": "A", "list": [{"a": 0, "b": ""}], "none": [""]});
    compare("", &shape, &json!({"code": "B", "list": [{"a": "1", "c": 1}], "none": []}), &mut found);
    let expected = [
        r#".code is "B", not like "A""#,
        r#".list[].a is "1", not like 0"#,
        ".list[].b is missing",
        ".list[].c is new",
        ".none is empty",
    ];
    assert_eq!(found, expected);
}
