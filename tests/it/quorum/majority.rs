//! Retained messages need a second disk, and changes of users, rights and bans need a majority.

use std::fs;

use super::*;
use crate::disk::with_hanging_syncs;
use crate::http_api::{API, DASHBOARD, exchange_with, send};

#[test]
fn the_deletion_of_a_retained_message_fails_without_a_second_disk() {
    let mut nodes = quorum_with(3, |node| node.set("mqtt.session_quorum_wait", "1s"));
    assert!(nodes[2].client("p").publish_with("setpoint", "20", 1, true, vec![]) < 0x80);
    nodes[..2].iter_mut().for_each(Node::kill);
    let said = nodes[2].flockmq(&["retainer", "clean", "setpoint"]);
    assert_eq!(said.has("no majority").code, 1, "{said:?}");
}

#[test]
fn without_a_majority_a_change_acts_on_its_node_and_its_command_fails() {
    let mut nodes = quorum_with(3, |node| node.set("mqtt.session_quorum_wait", "1s"));
    nodes[2].ctl(&["conf", "set", "dashboard.api_v5", "on"]).ok();
    nodes[2].ctl(&["users", "add", "leaver", "secret"]).ok();
    let keeps = |topic| {
        format!(
            r#"{{"name": "republish", "params": {{"target_topic": "{topic}", "target_qos": 1, "target_retain": true}}}}"#
        )
    };
    nodes[2]
        .ctl(&["rules", "create", r#"SELECT * FROM "reading""#, &format!("[{}, {}]", keeps("last/1"), keeps("last/2"))])
        .ok();
    until("the rule runs", || {
        assert!(nodes[2].client("p").publish_with("reading", "20", 1, true, vec![]) < 0x80);
        nodes[2].retained().contains(&"last/2".to_owned())
    });
    nodes[0].kill();
    nodes[2].ctl(&["users", "add", "ann", "secret"]).ok();
    nodes[2].ctl(&["retainer", "clean", "last/1"]).ok();
    nodes[1].kill();
    let (node, manifest) = (&nodes[2], nodes[2].root.join("plant.yaml"));
    fs::write(&manifest, "users:\n  - username: bob\n    password: secret\n").unwrap();
    let apply = ["apply", manifest.to_str().unwrap()];
    let fails = |words: &[&str]| {
        let said = node.flockmq(words);
        assert_eq!(said.has("no majority").has(&nodes[0].name).has(&nodes[1].name).code, 1, "{said:?}");
    };
    let stream = std::net::TcpStream::connect(("127.0.0.1", node.port(DASHBOARD))).unwrap();
    let account = r#"{"username": "admin", "password": "public"}"#;
    let login = exchange_with(stream, "Content-Type: application/json", "POST /api/v5/login", account);
    let token = format!("Authorization: Bearer {}", login.json()["token"].as_str().unwrap());
    std::thread::scope(|scope| {
        scope.spawn(|| fails(&["users", "del", "leaver"]));
        scope.spawn(|| fails(&["banned", "add", "clientid", "intruder"]));
        scope.spawn(|| fails(&["acl", "add", "username", "ann", "secret/#", "sub", "deny"]));
        // The second run has nothing to change.
        scope.spawn(|| [(); 2].map(|()| fails(&["retainer", "clean", "last/2"])));
        scope.spawn(|| [(); 2].map(|()| fails(&apply)));
        scope.spawn(|| {
            let answer = send(node, API, "admin:public", "POST /api/v4/banned", r#"{"as": "clientid", "who": "a"}"#);
            assert_eq!(answer.json()["message"], "no_quorum");
            assert_eq!(answer.json()["lacking"].as_array().unwrap().len(), 2);
        });
        scope.spawn(|| {
            let stream = std::net::TcpStream::connect(("127.0.0.1", node.port(DASHBOARD))).unwrap();
            let answer = exchange_with(stream, &token, "DELETE /api/v5/users/nobody", "");
            assert_eq!(answer.status, 404, "an error of the request stays visible");
        });
        scope.spawn(|| {
            let stream = std::net::TcpStream::connect(("127.0.0.1", node.port(DASHBOARD))).unwrap();
            let header = format!("{token}\r\nContent-Type: application/json");
            let answer = exchange_with(stream, &header, "POST /api/v5/banned", r#"{"as": "clientid", "who": "b"}"#);
            assert_eq!(answer.status, 503);
        });
    });
    let users = node.ctl(&["users", "list"]);
    assert!(users.ok().contains("bob") && !users.ok().contains("leaver"), "{users:?}");
    node.ctl(&["banned", "list"]).has("intruder");
    node.flockmq(&[&apply[..], &["--dry-run"]].concat()).ok();
    assert_eq!(node.client("p").publish_with("setpoint", "25", 1, true, vec![]), 0x97);
    assert_eq!(node.client("p").publish_with("reading", "25", 1, false, vec![]), 0x97, "a rule retains it");
    until("an alarm says so", || has_alarm(node, "sessions_no_quorum"));
    let body = r#"{"topic": "by/api", "payload": "25", "qos": 1, "retain": true}"#;
    assert_eq!(send(node, API, "admin:public", "POST /api/v4/mqtt/publish", body).json()["message"], "busy");
    assert!(!node.retained().contains(&"by/api".to_owned()));
    node.client("p").publish("no quorum needed", "x", 1);

    nodes[0].start();
    nodes[2].flockmq(&apply).ok();
    nodes[2].ctl(&["retainer", "clean", "last/2"]).ok();
    assert!(!nodes[0].retained().contains(&"last/2".to_owned()));
    let users = nodes[0].ctl(&["users", "list"]);
    assert!(users.ok().contains("bob") && !users.ok().contains("leaver"), "{users:?}");
}

#[test]
fn a_change_and_a_retained_message_wait_for_the_sync_of_the_other_node() {
    let mut nodes = [Node::new(), Node::new()];
    let switch = with_hanging_syncs(&mut nodes[1]);
    for node in &mut nodes {
        replicating(node);
        node.start();
    }
    nodes[1].join(&nodes[0]);
    is_healthy(&nodes);
    let mut publisher = nodes[0].client("p");
    fs::write(&switch, "").unwrap();
    std::thread::scope(|scope| {
        let changes = [
            scope.spawn(|| _ = nodes[0].ctl(&["users", "add", "ann", "secret"]).ok()),
            scope.spawn(|| publisher.retain("t", "1")),
        ];
        until("the other node has both", || {
            nodes[1].retained() == ["t"] && nodes[1].ctl(&["users", "list"]).ok().contains("ann")
        });
        // This command takes longer than a confirmation without a receipt.
        nodes[0].ctl(&["cluster", "status"]).ok();
        let is_confirmed = changes.iter().any(|change| change.is_finished());
        fs::remove_file(&switch).unwrap();
        assert!(!is_confirmed);
    });
}

#[test]
fn one_of_two_nodes_is_a_majority_when_it_goes_on_alone() {
    for durability in ["quorum", "memory"] {
        let mut nodes = cluster_with(2, |node| {
            undivided(node);
            node.set("mqtt.session_durability", durability);
        });
        if durability == "quorum" {
            is_healthy(&nodes);
        }
        nodes[1].kill();
        nodes[0].ctl(&["users", "add", "ann", "secret"]).ok();
        nodes[0].client("p").retain("t", "1");
    }
}
