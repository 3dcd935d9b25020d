//! Tests of following messages: `emqx_ctl message follow`, its API, and spans for OpenTelemetry.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use crate::client::LIMIT;
use crate::node::{Node, cluster, sessions_of_4_4, until};

/// Sends a request to the HTTP API. Returns the data of the answer.
fn ask(node: &Node, request: &str, body: &Value) -> Value {
    let mut stream = TcpStream::connect(("127.0.0.1", node.port(8))).unwrap();
    let (login, body) = ("Authorization: Basic YWRtaW46cHVibGlj", body.to_string());
    let length = body.len();
    write!(stream, "{request} HTTP/1.0\r\nHost: localhost\r\n{login}\r\nContent-Length: {length}\r\n\r\n{body}")
        .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    let answer: Value = serde_json::from_str(body).unwrap();
    assert_eq!(answer["code"], 0, "{answer}");
    answer["data"].clone()
}

/// The steps of a message as `node:step:client`, where the node is its position in `nodes`.
fn steps(message: &Value, nodes: &[Node]) -> Vec<String> {
    let step = |step: &Value| {
        let node = nodes.iter().position(|node| step["node"] == node.name.as_str()).unwrap();
        let client = step["client"].as_str().unwrap_or("-");
        format!("{node}:{}:{client}", step["step"].as_str().unwrap())
    };
    message["steps"].as_array().unwrap().iter().map(step).collect()
}

#[test]
fn a_message_is_followed_over_two_nodes_until_its_acknowledgement() {
    let nodes = cluster(2);
    let mut taker = nodes[1].client("taker");
    taker.subscribe("a/+", 1);
    nodes[0].routes("a/+", &nodes[1]);
    let started = ask(&nodes[0], "POST /api/v4/messages/trace", &json!({"topic": "a/#", "seconds": 60}));
    assert_eq!((&started["running"], &started["topic"]), (&json!(true), &json!("a/#")));
    let mut giver = nodes[0].client("giver");
    for topic in ["a/b", "a/b", "other"] {
        giver.publish(topic, "same", 1);
    }
    assert_eq!([taker.message().text(), taker.message().text()], ["same", "same"]);
    let expected = [
        "0:received:giver",
        "0:allowed:giver",
        "0:forwarded:-",
        "1:received:-",
        "1:matched:-",
        "1:delivered:taker",
        "1:acknowledged:taker",
    ];
    let mut seen = Value::Null;
    until("both messages have all steps", || {
        seen = ask(&nodes[1], "GET /api/v4/messages/trace", &json!({}));
        let messages = seen["messages"].as_array().unwrap();
        messages.len() == 2 && messages.iter().all(|message| steps(message, &nodes) == expected)
    });
    let first = &seen["messages"][0];
    assert_eq!(
        (&first["topic"], &first["publisher"], &first["qos"], &first["size"]),
        (&json!("a/b"), &json!("giver"), &json!(1), &json!(4))
    );
    let rule = first["steps"][1]["text"].as_str().unwrap();
    assert!(rule.starts_with("allowed: acl_nomatch decides"), "{rule}");
    assert_eq!(first["steps"][2]["text"], format!("it goes to {}", nodes[1].name));
    assert!(seen["clock_skew_ms"][&nodes[0].name].as_f64().unwrap().abs() < 1_000.0, "{seen}");
    ask(&nodes[1], "DELETE /api/v4/messages/trace", &json!({}));
    giver.publish("a/b", "later", 1);
    let ended = ask(&nodes[0], "GET /api/v4/messages/trace", &json!({}));
    assert_eq!((&ended["running"], ended["messages"].as_array().unwrap().len()), (&json!(false), 2));
}

#[test]
fn a_message_for_a_replicated_session_has_a_step_that_says_so() {
    let nodes = cluster(1);
    nodes[0].connect("away").expiry(600).open().subscribe("kept", 1);
    ask(&nodes[0], "POST /api/v4/messages/trace", &json!({"clientid": "giver"}));
    nodes[0].client("giver").publish("kept", "x", 1);
    until("the step is there", || {
        let seen = ask(&nodes[0], "GET /api/v4/messages/trace", &json!({}));
        seen.to_string().contains("it is handed to the replicated sessions")
    });
}

#[test]
fn a_message_that_nobody_gets_has_a_step_that_says_why() {
    let mut node = Node::new();
    sessions_of_4_4(&node);
    let rules = node.conf().with_file_name("own.acl");
    std::fs::write(&rules, "{deny, all, publish, [\"secret\"]}.\n{allow, all}.\n").unwrap();
    node.set("acl_file", &rules.display().to_string());
    node.set("zone.external.max_mqueue_len", "1");
    node.start();
    let nodes = [node];
    let node = &nodes[0];
    let mut away = node.connect("away").keep().expiry(600).open();
    away.subscribe("kept", 1);
    away.close();
    ask(node, "POST /api/v4/messages/trace", &json!({"clientid": "giver"}));
    let mut giver = node.client("giver");
    for topic in ["secret", "nobody", "kept", "kept"] {
        giver.publish_with(topic, "x", 1, false, vec![]);
    }
    let last = |message: &Value| steps(message, &nodes).pop().unwrap_or_default();
    let expected = ["0:denied:giver", "0:no_subscribers:-", "0:dropped:away", "0:queued:away"];
    until("each message has its end", || {
        let seen = ask(node, "GET /api/v4/messages/trace", &json!({}));
        seen["messages"].as_array().unwrap().iter().map(last).collect::<Vec<_>>() == expected
    });
    let said = node.ctl(&["message", "follow", "a", "1"]);
    assert_eq!(said.ok(), "No message has come.");
    let seen = node.json(&["message", "follow-client", "none", "1"]);
    assert_eq!((&seen["clientid"], &seen["messages"]), (&json!("none"), &json!([])));
}

/// A receiver of OpenTelemetry that keeps the requests: path, headers and document.
#[derive(Clone, Default)]
struct Receiver(Arc<Mutex<Vec<(String, String, Value)>>>);

impl Receiver {
    fn start() -> (Receiver, u16) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (receiver, port) = (Receiver::default(), listener.local_addr().unwrap().port());
        let all = receiver.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let all = all.clone();
                std::thread::spawn(move || all.serve(stream));
            }
        });
        (receiver, port)
    }

    fn serve(&self, stream: TcpStream) {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if reader.read_line(&mut head).unwrap_or(0) == 0 {
                    return;
                }
            }
            let head = head.to_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
            let mut body = vec![0; length.parse().unwrap()];
            reader.read_exact(&mut body).unwrap();
            let path = head.split(' ').nth(1).unwrap().to_owned();
            self.0.lock().unwrap().push((path, head, serde_json::from_slice(&body).unwrap()));
            let answer = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}";
            (&stream).write_all(answer.as_bytes()).unwrap();
        }
    }

    /// Waits for a document at a path that has `field` somewhere.
    fn document(&self, path: &str, fits: impl Fn(&Value) -> bool) -> (String, Value) {
        let mut found = None;
        until(path, || {
            let all = self.0.lock().unwrap();
            found = all
                .iter()
                .find(|(at, _, body)| at == path && fits(body))
                .map(|(_, head, body)| (head.clone(), body.clone()));
            found.is_some()
        });
        found.unwrap()
    }
}

#[test]
fn opentelemetry_gets_metrics_and_followed_messages() {
    let (receiver, port) = Receiver::start();
    let mut node = Node::new();
    node.set("opentelemetry.endpoint", &format!("http://127.0.0.1:{port}/"));
    node.set("opentelemetry.headers", "Authorization=Bearer hidden");
    node.set("opentelemetry.interval", "200ms");
    node.start();
    let (head, metrics) = receiver.document("/v1/metrics", |_| true);
    assert!(head.contains("authorization: bearer hidden") && head.contains("content-type: application/json"));
    let resource = &metrics["resourceMetrics"][0];
    let attribute = |name: &str, of: &Value| {
        let all = of["attributes"].as_array().unwrap();
        all.iter().find(|one| one["key"] == name).map(|one| one["value"].clone()).unwrap()
    };
    assert_eq!(attribute("service.instance.id", &resource["resource"]), json!({"stringValue": node.name}));
    let metrics = resource["scopeMetrics"][0]["metrics"].as_array().unwrap();
    let metric = |name: &str| metrics.iter().find(|one| one["name"] == name).unwrap();
    let received = &metric("emqx.messages.received")["sum"];
    assert_eq!((&received["isMonotonic"], &received["aggregationTemporality"]), (&json!(true), &json!(2)));
    let point = &received["dataPoints"][0];
    assert!(point["asDouble"].is_number() && point["timeUnixNano"].is_string(), "{point}");
    assert!(metric("emqx.connections.count")["gauge"]["dataPoints"][0]["asDouble"].is_number());
    for one in metrics.iter().filter_map(|one| one.get("histogram")) {
        let point = &one["dataPoints"][0];
        let (bounds, counts) = (point["explicitBounds"].as_array(), point["bucketCounts"].as_array());
        assert_eq!(bounds.unwrap().len() + 1, counts.unwrap().len(), "{point}");
        assert!(point["count"].is_string() && counts.unwrap().iter().all(Value::is_string), "{point}");
    }

    let mut taker = node.client("taker");
    taker.subscribe("a/b", 1);
    ask(&node, "POST /api/v4/messages/trace", &json!({"topic": "a/b"}));
    node.client("giver").publish("a/b", "x", 1);
    taker.message();
    let spans = |body: &Value| body["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().cloned();
    let (_, body) = receiver.document("/v1/traces", |body| spans(body).is_some_and(|spans| spans.len() == 2));
    let spans = spans(&body).unwrap();
    assert_eq!((&spans[0]["name"], &spans[1]["name"]), (&json!("publish a/b"), &json!("deliver to taker")));
    assert_eq!(spans[1]["parentSpanId"], spans[0]["spanId"]);
    for span in &spans {
        let is_hex = |field: &str, length: usize| {
            let text = span[field].as_str().unwrap();
            text.len() == length && text.bytes().all(|b| b.is_ascii_hexdigit())
        };
        assert!(is_hex("traceId", 32) && is_hex("spanId", 16), "{span}");
        let time = |field: &str| span[field].as_str().unwrap().parse::<u64>().unwrap();
        assert!(time("startTimeUnixNano") <= time("endTimeUnixNano"), "{span}");
    }
    assert!(!node.console().contains("hidden"), "headers are secret");
}

#[test]
fn a_receiver_that_is_down_costs_a_line_in_the_log() {
    let mut node = Node::new();
    node.set("opentelemetry.endpoint", &format!("http://127.0.0.1:{}", node.port(7)));
    node.set("opentelemetry.interval", "100ms");
    node.start();
    let line = "the receiver of OpenTelemetry takes nothing";
    until(line, || node.console().contains(line));
    node.client("unaffected").ping();
    let began = std::time::Instant::now();
    until("some more attempts", || began.elapsed() > LIMIT / 50);
    assert_eq!(node.console().matches(line).count(), 1);
}
