//! A receiver of OpenTelemetry that rejects or throttles, played by nginx.

use serde_json::json;

use crate::node::{Node, until};
use crate::process::{free_port, nginx};
use crate::rest_of_4_4::ask;

/// Answers the spans of one message in this way, and checks whether they come again. Returns the log of the node.
fn check(answer: &str, requests: usize) -> String {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let server = format!(
        "listen 127.0.0.1:{port}; access_log requests; location /v1/metrics {{ return 200; }} location /v1/traces {{ {answer}; }}"
    );
    let _receiver = nginx::start(dir.path(), port, &server);
    let count = |path: &str| std::fs::read_to_string(dir.path().join("requests")).unwrap().matches(path).count();
    let mut node = Node::new();
    node.set("opentelemetry.endpoint", &format!("http://127.0.0.1:{port}"));
    node.set("opentelemetry.interval", "100ms");
    node.start();
    ask(&node, "POST messages/trace", json!({"topic": "t"}));
    node.client("c").publish("t", "x", 1);
    until(answer, || count("/v1/traces") >= requests);
    // The metrics go on, and count the intervals.
    let before = count("/v1/metrics");
    until("further intervals", || count("/v1/metrics") > before + 4);
    assert_eq!(count("/v1/traces").min(2), requests, "{answer}");
    node.console()
}

#[test]
fn rejected_spans_are_not_sent_again() {
    for answer in ["return 400", "return 500"] {
        assert_eq!(check(answer, 1).matches("the data is dropped").count(), 1);
    }
    let partial = r#"return 200 '{"partialSuccess": {"rejectedSpans": "1", "errorMessage": "too old"}}'"#;
    assert!(check(partial, 1).contains("1 rejected: too old"));
}

#[test]
fn spans_are_sent_again_after_the_pause_that_the_receiver_asks_for() {
    check("add_header Retry-After 600 always; return 429", 1);
    check("add_header Retry-After 'Fri, 01 Jan 2100 00:00:00 GMT' always; return 503", 1);
    check("add_header Retry-After 1 always; return 429", 2);
    assert_eq!(check("return 502", 2).matches("takes nothing").count(), 1);
}
