//! Message traces through the Raft log: each step appears once, whichever nodes have replicas.

use std::time::Instant;

use serde_json::json;

use super::*;
use crate::client::{LIMIT, prop};
use crate::web_hooks::rest;

fn start_trace(node: &Node, field: &str, subject: &str) {
    rest(node, "POST /messages/trace", json!({field: subject, "seconds": 600}));
}

/// The steps of the messages to a topic.
fn steps(node: &Node, topic: &str) -> Vec<Value> {
    let trace = rest(node, "GET /messages/trace", Value::Null);
    let messages = trace["messages"].as_array().unwrap().iter().filter(|message| message["topic"] == topic);
    messages.flat_map(|message| message["steps"].as_array().unwrap().clone()).collect()
}

/// Waits until the steps from the commit on are exactly these. A text of a commit is only `committed`.
#[track_caller]
fn has_way(node: &Node, topic: &str, expected: &[&str]) {
    let (start, mut way) = (Instant::now(), Vec::new());
    crate::node::until_within(2 * LIMIT, topic, || {
        let text = |step: &Value| match step["step"].as_str().unwrap() {
            "received" | "allowed" | "matched" | "forwarded" | "relayed" => None,
            "committed" => Some("committed".to_owned()),
            _ => step["text"].as_str().map(str::to_owned),
        };
        way = steps(node, topic).iter().filter_map(text).collect();
        way == expected || start.elapsed() > LIMIT
    });
    assert_eq!(way, expected, "{topic}");
}

fn divided(count: usize, set: impl Fn(&Node)) -> Vec<Node> {
    let nodes = quorum_with(count, |node| {
        node.set("mqtt.session_groups", "12");
        set(node);
    });
    for node in &nodes {
        until("the cluster is divided", || replica(node)["groups"].as_array().is_some_and(|all| all.len() == 12));
    }
    is_healthy(&nodes);
    nodes
}

fn follows_to_the_acknowledgement(nodes: &[Node]) {
    let last = &nodes[nodes.len() - 1];
    start_trace(&nodes[1], "topic", "t/#");
    let (mut giver, mut here) = (nodes[1].client("giver"), device(last, "here"));
    here.subscribe("t/here/+", 2);
    for (qos, packet) in [(1, "PUBACK"), (2, "PUBREC")] {
        let topic = format!("t/here/{qos}");
        giver.publish(&topic, "x", qos);
        here.message();
        let (sent, received) =
            (format!("it was sent to here with QoS {qos}"), format!("here has received it ({packet})"));
        has_way(last, &topic, &["committed", "it is queued for here", &sent, &received]);
    }

    absent(last, "away", "t/away/+", 2);
    let waiting = ["committed", "it is queued until away connects"];
    for qos in [2, 1, 0] {
        giver.publish(&format!("t/away/{qos}"), &qos.to_string(), qos);
        has_way(last, &format!("t/away/{qos}"), &waiting);
    }
    let mut away = resumed(&nodes[1], "away");
    (0..3).for_each(|_| drop(away.message()));
    for (topic, end) in [
        ("t/away/0", &["it was sent to away with QoS 0"][..]),
        ("t/away/1", &["it was sent to away with QoS 1", "away has received it (PUBACK)"]),
        ("t/away/2", &["it was sent to away with QoS 2", "away has received it (PUBREC)"]),
    ] {
        has_way(&nodes[0], topic, &[&waiting[..], end].concat());
    }

    absent(last, "worker", "$share/g/t/job/+", 1);
    giver.publish("t/job/1", "x", 1);
    let waiting = ["committed", "it waits for a member of $share/g/t/job/+"];
    has_way(last, "t/job/1", &waiting);
    let mut worker = resumed(&nodes[0], "worker");
    worker.message();
    let taken = [
        "it is queued for worker as a member of $share/g/t/job/+",
        "it was sent to worker with QoS 1",
        "worker has received it (PUBACK)",
    ];
    has_way(last, "t/job/1", &[&waiting[..], &taken].concat());
    giver.publish("t/job/2", "x", 1);
    worker.message();
    has_way(last, "t/job/2", &[&["committed"][..], &taken].concat());
}

fn with_short_queues(node: &Node) {
    node.set("zone.external.max_mqueue_len", "1");
    node.set("acl_read_check", "delivery");
}

fn names_each_loss(nodes: &[Node]) {
    let node = &nodes[2];
    node.ctl(&["acl", "add", "_all", "t/denied/#", "receive", "deny"]).ok();
    absent(node, "denied", "+/denied/+", 1);
    absent(node, "worker", "$share/g/t/job/+", 1);
    absent(node, "idler", "$share/g/t/idle/+", 1);
    for id in ["full", "late", "kicked", "renewed"] {
        absent(node, id, &format!("t/{id}/+"), 1);
    }
    start_trace(node, "clientid", "giver");
    let mut giver = nodes[1].client("giver");
    // The replica keeps a small message for its trace, and reads a large one from the disk.
    giver.publish("t/full/1", &"x".repeat(100_000), 1);
    ["t/full/2", "t/kicked/1", "t/renewed/1", "t/job/1", "t/job/2"]
        .into_iter()
        .for_each(|topic| giver.publish(topic, "x", 1));
    for topic in ["t/late/1", "t/idle/1"] {
        giver.publish_with(topic, "x", 1, false, vec![(prop::MESSAGE_EXPIRY, prop::u32(1))]);
    }
    rest(node, "DELETE /clients/kicked?yes=true", Value::Null);
    nodes[0].client("renewed").close();
    for (id, end) in [
        ("full", "full does not get it: its queue was full, and a newer message came"),
        ("kicked", "kicked does not get it: its session has ended"),
        ("renewed", "renewed does not get it: it has begun a new session"),
        ("late", "it expired before late could take it"),
    ] {
        has_way(node, &format!("t/{id}/1"), &["committed", &format!("it is queued until {id} connects"), end]);
    }
    for (topic, end) in [
        ("t/job/1", "$share/g/t/job/+ does not get it: its queue was full, and a newer message came"),
        ("t/idle/1", "it expired before $share/g/t/idle/+ could take it"),
    ] {
        let waits = format!("it waits for a member of $share/g/{}", topic.replace('1', "+"));
        has_way(node, topic, &["committed", &waits, end]);
    }

    let mut brief = node.connect("brief").expiry(1).open();
    brief.subscribe("t/brief", 1).acknowledge_by_hand();
    giver.publish("t/brief", "x", 1);
    brief.message();
    brief.close();
    let end = "brief does not get it: its session has expired";
    has_way(node, "t/brief", &["committed", "it is queued for brief", "it was sent to brief with QoS 1", end]);

    // An absent session gets its read rules a moment after the end of its connection.
    until("the ACL is named", || {
        giver.publish("t/denied/1", "x", 1);
        let denial = "denied does not get it: the ACL denies it the topic";
        steps(node, "t/denied/1").iter().any(|step| step["text"] == denial)
    });

    // The trace of a subscriber also has the messages that are older than the trace.
    start_trace(node, "clientid", "full");
    giver.publish("t/full/3", "x", 1);
    has_way(node, "t/full/2", &["full does not get it: its queue was full, and a newer message came"]);
}

/// Returns the number of sessions that the trace of a broadcast names.
fn bounds_a_broadcast(nodes: &[Node], groups: usize) -> usize {
    const CROWD: usize = 300;
    let mut crowd = Vec::from_iter((0..CROWD).map(|n| nodes[0].connect(&format!("c{n}")).expiry(600).send()));
    let subscribe = |client: &mut Client| {
        assert!(matches!(client.packet(), Packet::Connack { code: 0, .. }));
        client.send_subscribe(&["all"], 1, vec![])
    };
    let ids = Vec::from_iter(crowd.iter_mut().map(subscribe));
    for (mut client, id) in crowd.into_iter().zip(ids) {
        client.suback(id);
        client.close();
    }
    let disconnected = || rest(&nodes[0], "GET /clients?_like_clientid=c&conn_state=disconnected", Value::Null);
    until("all are absent", || disconnected().as_array().unwrap().len() == CROWD);
    start_trace(&nodes[0], "topic", "all");
    // In a divided cluster, QoS 2 of a replicated publisher takes the relay queues.
    device(&nodes[1], "sender").publish("all", "x", 2);
    let count = |word: &str| steps(&nodes[0], "all").iter().filter(|step| step["step"] == word).count();
    let unlisted = |step: &Value| step["text"].as_str()?.split_once(" more subscriptions")?.0.parse::<usize>().ok();
    until("each session is named or counted", || {
        count("queued") + steps(&nodes[0], "all").iter().filter_map(unlisted).sum::<usize>() == CROWD
    });
    assert_eq!([count("committed"), count("relayed")], [groups, groups - 1]);
    let is_handed = |step: &&Value| step["text"] == "it is handed to the replicated sessions";
    assert_eq!(steps(&nodes[0], "all").iter().filter(is_handed).count(), 1);
    let named = count("queued");

    start_trace(&nodes[0], "clientid", "c299");
    nodes[1].client("giver").publish("all", "x", 1);
    has_way(&nodes[0], "all", &["committed", "it is queued until c299 connects"]);
    named
}

#[test]
fn a_trace_follows_messages_through_one_session_group() {
    let nodes = quorum_with(3, undivided);
    follows_to_the_acknowledgement(&nodes);
    assert_eq!(bounds_a_broadcast(&nodes, 1), 20);
}

/// Of four nodes, one is a guest in each group.
#[test]
fn a_trace_follows_messages_through_twelve_session_groups() {
    let nodes = divided(4, |_| {});
    follows_to_the_acknowledgement(&nodes);
    assert!(bounds_a_broadcast(&nodes, 12) <= 12 * 20);
}

#[test]
fn a_trace_says_why_a_queued_message_is_lost() {
    names_each_loss(&quorum_with(3, with_short_queues));
}

#[test]
fn a_trace_says_why_a_queued_message_is_lost_in_twelve_session_groups() {
    names_each_loss(&divided(3, with_short_queues));
}

#[test]
fn a_new_leader_continues_a_trace_and_a_restart_adds_no_step() {
    let mut nodes = quorum_with(3, undivided);
    absent(&nodes[1], "away", "t", 1);
    start_trace(&nodes[1], "topic", "t");
    publish(&nodes[1], 1..=1);
    has_way(&nodes[1], "t", &["committed", "it is queued until away connects"]);
    is_healthy(&nodes);
    // The steps of the leader end with its process.
    nodes[0].kill();
    until("another node leads", || nodes[1..].iter().any(|node| replica(node)["role"] == "leader"));
    nodes[0].start();
    is_healthy(&nodes);
    rest(&nodes[1], "DELETE /clients/away?yes=true", Value::Null);
    has_way(&nodes[0], "t", &["away does not get it: its session has ended"]);
    for node in &nodes {
        assert_eq!(rest(node, "GET /messages/trace", Value::Null)["untraced_nodes"], json!([nodes[0].name]));
    }
}

#[test]
fn a_busy_trace_shows_no_delivered_message_as_stuck() {
    let nodes = quorum_with(2, undivided);
    let mut takers = Vec::from_iter((0..12).map(|n| device(&nodes[1], &format!("taker-{n}"))));
    takers.iter_mut().for_each(|taker| _ = taker.subscribe("t", 1));
    start_trace(&nodes[0], "topic", "t");
    publish(&nodes[0], 1..=250);
    takers.iter_mut().for_each(|taker| drop(taker.lines_until("250")));
    let is_done = |it: &Value| it["steps"].as_array().unwrap().iter().any(|step| step["step"] == "acknowledged");
    until("each listed message has its end", || {
        let trace = rest(&nodes[0], "GET /messages/trace", Value::Null);
        let messages = trace["messages"].as_array().unwrap();
        trace["truncated"] == true && messages.len() > 100 && messages.iter().all(is_done)
    });
}

#[test]
fn a_command_does_not_print_the_trace_that_has_replaced_its_own() {
    let node = &quorum(1)[0];
    let follower =
        node.command("emqx_ctl").args(["message", "follow", "mine"]).stdout(std::process::Stdio::piped()).spawn();
    let mut follower = follower.unwrap();
    until("it runs", || rest(node, "GET /messages/trace", Value::Null)["topic"] == "mine");
    node.client("giver").publish("mine", "x", 1);
    std::io::Read::read_exact(follower.stdout.as_mut().unwrap(), &mut [0]).unwrap();
    rest(node, "POST /messages/trace", json!({"topic": "other", "seconds": 1}));
    assert_eq!(follower.wait_with_output().unwrap().status.code(), Some(1));
}

#[test]
fn a_trace_shows_that_a_full_queue_refuses_a_message() {
    let node = &quorum_with(1, |node| {
        node.set("zone.external.max_mqueue_len", "1");
        node.set("zone.external.mqueue_overflow", "refuse");
    })[0];
    absent(node, "full", "t/+", 2);
    let mut giver = device(node, "giver");
    until("the queue refuses", || giver.publish_with("t/fill", "x", 1, false, vec![]) >= 0x80);
    start_trace(node, "topic", "t/+");
    for qos in 0..=2 {
        let topic = format!("t/{qos}");
        giver.publish_with(&topic, "x", qos, false, vec![]);
        has_way(
            node,
            &topic,
            &["the replicated sessions refuse it: the queue of a subscriber is full (mqueue_overflow)"],
        );
    }
}

#[test]
fn a_trace_shows_the_messages_that_end_with_a_clean_session() {
    let node = &quorum(1)[0];
    let mut taker = node.connect("taker").prop(prop::RECEIVE_MAX, prop::u16(1)).open();
    taker.subscribe("t/+", 2).acknowledge_by_hand();
    start_trace(node, "topic", "t/+");
    let mut giver = node.client("giver");
    ["t/1", "t/2"].into_iter().for_each(|topic| giver.publish(topic, "x", 2));
    has_way(node, "t/2", &["it waits until taker can take it"]);
    taker.reset();
    let end = "taker does not get it: its session has ended";
    has_way(node, "t/1", &["it was sent to taker with QoS 2", end]);
    has_way(node, "t/2", &["it waits until taker can take it", end]);
}

#[test]
fn a_stream_is_named_as_a_stream_and_its_list_takes_both_names_of_the_limit() {
    let node = &quorum(1)[0];
    node.ctl(&["streams", "create", "meters", "m/#"]).ok();
    start_trace(node, "topic", "m/#");
    ["m/1", "m/2"].iter().for_each(|topic| node.client("giver").publish(topic, "x", 1));
    has_way(node, "m/2", &["committed", "it is stored in the stream meters"]);
    for (query, count) in [("limit=1", 1), ("_limit=1", 1), ("_limit=5", 2)] {
        let page = rest(node, &format!("GET /streams/meters/messages?{query}"), Value::Null);
        assert_eq!(page["messages"].as_array().unwrap().len(), count, "{query}");
    }
}

#[test]
fn a_failed_job_and_its_dead_letter_have_steps() {
    let node = &quorum(1)[0];
    node.ctl(&["queues", "create", "print", "jobs/#", "--max-deliveries", "1"]).ok();
    start_trace(node, "topic", "jobs/#");
    let mut worker = device(node, "w");
    worker.acknowledge_by_hand();
    worker.subscribe("$share/print/jobs/#", 1);
    let way = |topic, failure: &str, cause: &str| {
        let (queued, letter) = (
            "it is queued for w as a member of $share/print/jobs/#",
            format!("it is a dead letter of the queue print: {cause}"),
        );
        has_way(node, topic, &["committed", queued, "it was sent to w with QoS 1", failure, &letter]);
        let words = Vec::from_iter(steps(node, topic).iter().rev().take(2).map(|step| step["step"].clone()));
        assert_eq!(words, ["dead_letter", "failed"]);
    };
    node.client("giver").publish("jobs/bad", "x", 1);
    let [high, low] = worker.message().id.to_be_bytes();
    worker.send_raw(&[0x40, 3, high, low, 0x99]);
    way("jobs/bad", "w has refused it: payload_format_invalid", "its worker refused it");
    node.client("giver").publish("jobs/fatal", "x", 1);
    worker.message();
    worker.reset();
    way("jobs/fatal", "it has failed at w: its worker disconnected", "its worker disconnected");
}
