//! The sessions of absent clients: operators list them, end them, and change their limits.

use super::*;
use crate::client::Level;
use crate::http_api::{API, send};

fn listed(node: &Node, options: &[&str]) -> Vec<String> {
    let all = node.json(&[&["sessions", "list"], options].concat());
    all.as_array().unwrap().iter().map(|one| one["clientid"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_selection_of_absent_sessions_ends_after_a_dry_run() {
    for durability in ["quorum", "memory"] {
        let nodes = cluster_with(2, |node| node.set("mqtt.session_durability", durability));
        absent(&nodes[1], "app-idle", "other", 1);
        absent(&nodes[0], "app-full", "t", 1);
        publish(&nodes[0], 1..=3);
        absent(&nodes[1], "device", "t", 1);
        publish(&nodes[1], 4..=5);
        let mut online = device(&nodes[0], "app-online");
        until("the largest queue is first", || listed(&nodes[1], &["-m", "2"]) == ["app-full", "device"]);
        assert_eq!(listed(&nodes[0], &["--sort", "absence"]), ["app-idle", "app-full", "device"]);
        assert_eq!(listed(&nodes[0], &["--sort", "bytes", "--limit", "1"]), ["app-full"]);
        assert!(listed(&nodes[0], &["--absent", "1h"]).is_empty());

        let typo = send(&nodes[0], API, "admin:public", "POST /api/v4/sessions/end?clientd=x", r#"{"dry_run":false}"#);
        assert!(typo.json()["message"].as_str().unwrap().contains("unknown filter clientd"));
        for (query, body) in [("?_like_clientid=", "{}"), ("?_limit=1", "{}"), ("", r#"{"clientid":"x"}"#)] {
            let answer = send(&nodes[0], API, "admin:public", &format!("POST /api/v4/sessions/end{query}"), body);
            assert_ne!(answer.json()["code"], 0, "{query} {body}");
        }
        let end = |yes: &[&str]| nodes[0].ctl(&[&["sessions", "end", "--clientid", "app-"], yes].concat());
        until("the dry run counts them", || end(&[]).ok().contains("would delete 2 sessions with 5 queued"));
        assert_eq!(listed(&nodes[0], &[]).len(), 3);
        end(&["--yes"]).has("Deleted 2 sessions with 5 queued messages").has("app-idle").ok();
        assert_eq!(listed(&nodes[0], &[]), ["device"]);
        online.ping();
        nodes[1].logs("an operator has deleted absent sessions");
        assert!(!device(&nodes[1], "app-full").present);
        assert_eq!(resumed(&nodes[1], "device").message().text(), "4");
    }
}

#[test]
fn a_lowered_limit_and_expiry_reach_absent_sessions_at_once_and_after_a_restart() {
    let mut nodes = cluster_with(1, |node| node.set("mqtt.session_durability", "quorum"));
    let node = &mut nodes[0];
    absent(node, "own-expiry", "t", 1);
    let leave = |node: &Node| node.connect("zone-expiry").level(Level::V311).keep().open().close();
    leave(node);
    node.ctl(&["conf", "set", "zone.external.max_mqueue_len", "2"]).ok();
    until("the session has the limit", || node.json(&["clients", "show", "own-expiry"])["max_mqueue"] == 2);
    publish(node, 1..=5);
    node.ctl(&["conf", "set", "zone.external.session_expiry_interval", "1s"]).has("end at once").ok();
    until("one session ends", || listed(node, &[]) == ["own-expiry"]);
    node.ctl(&["conf", "unset", "zone.external.session_expiry_interval"]).ok();

    leave(node);
    until("both are absent", || listed(node, &[]).len() == 2);
    node.stop();
    node.set("zone.external.session_expiry_interval", "1s");
    node.start();
    until("that session ends again", || listed(node, &[]) == ["own-expiry"]);
    assert_eq!(resumed(node, "own-expiry").message().text(), "4");
}
