//! The writer of streams and declared queues: its limits and its guard, through the commands, the REST API, `apply` and imports.

use serde_json::json;

use super::streams::noise;
use super::*;
use crate::apply::apply;
use crate::tenants::{add_tenant, ctl, platform};

fn state(node: &Node, path: &str) -> Value {
    platform(node, &format!("GET /api/v4/{path}"), "")["data"].take()
}

fn stream_file(limits: &str) -> String {
    format!("streams:\n  - {{name: meters, filter: 'dev/#', {limits}}}\n")
}

#[test]
fn ages_and_sizes_are_taken_as_people_type_them() {
    let node = &quorum(1)[0];
    ctl(node, "streams create meters dev/#").ok();
    for (field, typed, shown) in [
        ("max_age", "7 days", "7d"),
        ("max_age", "60D", "60d"),
        ("max_age", "168h0m0s", "7d"),
        ("max_age", "1h30m", "90m"),
        ("max_bytes", "50 GB", "50GB"),
        ("max_bytes", "50Gi", "50GB"),
        ("max_bytes", "1.5GB", "1536MB"),
        ("max_bytes", "1TB", "1024GB"),
    ] {
        node.ctl(&["streams", "update", "meters", &format!("--{}", field.replace('_', "-")), typed]).ok();
        assert_eq!(state(node, "streams/meters")[field], shown, "{typed}");
    }
    ctl(node, "streams update meters --max-age 6M").has("minutes or months").fails();
    apply(node, "set", &stream_file("max_age: 6M"), &["--check"]).has("minutes or months").fails();
    assert_eq!(state(node, "streams/meters")["max_age"], "90m");
    platform(node, "POST /api/v4/tenants", r#"{"name": "acme", "limits": {"max_stored_bytes": "1.5 GiB"}}"#);
    assert_eq!(state(node, "tenants/acme")["limits"]["max_stored_bytes"], 3 << 29);
}

#[test]
fn a_lower_limit_needs_consent_only_if_it_deletes_messages() {
    let node = &quorum(1)[0];
    apply(node, "set", &stream_file("max_bytes: 100MB"), &[]).ok();
    let mut meter = node.client("meter");
    (1..=60).for_each(|n| meter.publish("dev/1", &noise(n, 50_000), 1));
    let needs_yes = |body| platform(node, "PUT /api/v4/streams/meters", body)["needs_yes"].take();
    for harmless in
        [r#"{"max_age": "1h"}"#, r#"{"max_bytes": "50MB"}"#, r#"{"max_bytes": "1MB", "overflow": "refuse"}"#]
    {
        assert_eq!(needs_yes(harmless), Value::Null, "{harmless}");
    }
    let sentence = needs_yes(r#"{"overflow": "drop_oldest"}"#)[0].as_str().unwrap().to_owned();
    let count: u64 = sentence.strip_suffix(" messages of the stream meters are deleted").unwrap().parse().unwrap();
    assert!((25..=45).contains(&count), "{sentence}");
    apply(node, "set", &stream_file("max_bytes: 1MB"), &[]).has("messages of the stream meters").has("--yes").fails();

    let sent = ::platform::Clock::epoch().0;
    until("all messages are a second old", || ::platform::Clock::epoch().0 > sent + 1_000);
    let all = "60 messages of the stream meters are deleted";
    ctl(node, "streams update meters --max-age 1s").has(all).fails();
    ctl(node, "streams delete meters").has(all).fails();
    assert_eq!(platform(node, "DELETE /api/v4/streams/meters", "")["needs_yes"], json!([all]));
    apply(node, "set", &stream_file("max_age: 1s"), &[]).has(all).fails();
    assert_eq!(state(node, "streams/meters")["messages"], 60);

    apply(node, "set", &stream_file("max_age: 1s"), &["--yes"]).ok();
    until("the messages are gone", || state(node, "streams/meters")["messages"] == 0);
    ctl(node, "streams delete meters").ok();
}

#[test]
fn lower_limits_of_a_queue_keep_its_jobs_and_its_deletion_counts_those_of_all_workers() {
    let node = &quorum(1)[0];
    ctl(node, "queues create print jobs/# --ack-timeout 0").ok();
    let mut employer = node.client("employer");
    let mut worker_with_jobs = |id, qos| {
        let mut worker = device(node, id);
        worker.acknowledge_by_hand();
        worker.subscribe("$share/print/jobs/#", qos);
        for _ in 0..2 {
            employer.publish("jobs/a", "page", qos);
            worker.message();
        }
        worker
    };
    let mut leaver = worker_with_jobs("leaver", 1);
    leaver.unsubscribe("$share/print/jobs/#");
    worker_with_jobs("absent", 2).close();
    until("no worker is left", || state(node, "queues/print")["workers"] == 0);
    ctl(node, "queues delete print").has("4 jobs of the queue print are deleted").fails();

    (0..5).for_each(|_| employer.publish("jobs/a", &noise(1, 300_000), 1));
    ctl(node, "queues update print --max-jobs 1 --max-bytes 1MB --max-deliveries 1").ok();
    let queue = state(node, "queues/print");
    assert_eq!([&queue["waiting"], &queue["working"]], [5, 4]);
}

#[test]
fn without_a_quorum_nothing_is_stored_even_with_consent() {
    let mut nodes = quorum(3);
    ctl(&nodes[0], "queues create print jobs/#").ok();
    nodes[0].client("employer").publish("jobs/a", "page", 1);
    nodes[1..].iter_mut().for_each(Node::kill);
    let node = &nodes[0];
    std::thread::scope(|scope| {
        for line in ["queues delete print --yes", "queues update print --max-jobs 1", "streams create meters dev/#"] {
            scope.spawn(|| _ = ctl(node, line).has("has no quorum").fails());
        }
        scope.spawn(|| _ = apply(node, "set", &stream_file("max_age: 1d"), &["--yes"]).has("has no quorum").fails());
    });
    until("the list warns", || {
        platform(node, "GET /api/v4/streams", "")["warnings"].to_string().contains("out of date")
    });
    ctl(node, "queues list").has("may be out of date").ok();
    node.flockmq(&["streams", "list"]).has("may be out of date").ok();

    nodes[1..].iter_mut().for_each(|node| _ = node.start());
    is_healthy(&nodes);
    ctl(&nodes[0], "streams create other other/#").ok();
    for node in &nodes {
        until("the warning ends", || platform(node, "GET /api/v4/streams", "")["warnings"].is_null());
        let queue = state(node, "queues/print");
        assert_eq!([&queue["waiting"], &queue["max_jobs"]], [1, 0]);
        assert_eq!(state(node, "streams").as_array().unwrap().len(), 1);
    }
}

#[test]
fn of_three_nodes_that_create_one_name_at_once_one_succeeds() {
    let nodes = quorum(3);
    for name in 0..5 {
        let create = |at: usize| {
            let body = json!({"name": format!("q{name}"), "filter": format!("jobs/{at}")});
            platform(&nodes[at], "POST /api/v4/queues", &body.to_string())["code"] == 0
        };
        let outcomes = std::thread::scope(|scope| {
            [0, 1, 2].map(|at| scope.spawn(move || create(at))).map(|it| it.join().unwrap())
        });
        let winners = Vec::from_iter((0..3).filter(|at| outcomes[*at]));
        assert_eq!(winners.len(), 1, "{outcomes:?}");
        nodes.iter().for_each(|node| {
            assert_eq!(state(node, &format!("queues/q{name}"))["filter"], format!("jobs/{}", winners[0]))
        });
    }
}

#[test]
fn the_rules_between_a_tenant_and_its_streams_and_queues_hold_from_both_sides() {
    let node = &quorum(1)[0];
    add_tenant(node, "acme --max-stored-bytes 4MB");
    let export = node.ctl(&["data", "export"]);
    let file = |tenant: u32, stream: u32| {
        let tenants = format!("tenants:\n  - {{name: acme, limits: {{max_stored_bytes: {tenant}MB}}}}\n");
        tenants + &stream_file(&format!("tenant: acme, max_bytes: {stream}MB"))
    };
    apply(node, "set", &file(100, 51), &["--check"]).has("half its max_stored_bytes").fails();
    apply(node, "set", &file(100, 50), &[]).ok();
    ctl(node, "tenants update acme --max-stored-bytes 99MB").has("100MB or more").fails();
    apply(node, "set", &file(99, 50), &[]).has("100MB or more").fails();
    let older = export.ok().rsplit(' ').next().unwrap().trim_end_matches('.');
    node.ctl(&["data", "import", older]).has("100MB or more").fails();
    ctl(node, "streams update meters --tenant acme --max-bytes 51MB").has("half its max_stored_bytes").fails();
    apply(node, "set", &file(20, 10), &[]).ok();
    assert_eq!(state(node, "tenants/acme")["limits"]["max_stored_bytes"], 20 << 20);

    ctl(node, "queues create print jobs/# --tenant acme").ok();
    ctl(node, "queues create print $tenants/acme/jobs/#").has("would share its jobs").fails();
    ctl(node, "queues create print jobs/#").ok();
}

#[test]
fn a_thousand_streams_are_declared_just_after_the_first_start_and_no_more() {
    let file = |count| {
        "streams:\n".to_owned() + &String::from_iter((0..count).map(|n| format!("  - {{name: s{n}, filter: t/{n}}}\n")))
    };
    let mut node = Node::new();
    replicating(&node);
    node.start();
    apply(&node, "set", &file(1_000), &[]).ok();
    assert!(state(&node, "streams").as_array().unwrap().iter().filter(|it| it["messages"] == 0).count() == 1_000);
    apply(&node, "set", &file(1_001), &["--check"]).has("at most 1000").fails();
    ctl(&node, "queues create print jobs/#").has("at most 1000").fails();
    apply(&node, "set", &file(1), &["--prune", "--yes"]).ok();
    assert_eq!(state(&node, "streams").as_array().unwrap().len(), 1);
}
