//! Wills and waiting messages after a ban, after the loss of a right, and after a failure of an ACL back end.

use std::sync::Arc;

use crate::client_attributes::may_publish;
use crate::metrics::{scrape, value};
use crate::node::{Node, cluster_with, until};
use crate::plugins::{change, configure};
use crate::rules::receiver::Receiver;
use crate::web_logins::observer;

/// Starts a node that asks a web service about the ACL.
fn with_service(key: &str, setting: &str) -> (Node, Arc<Receiver>) {
    let (mut node, service) = (Node::new(), Receiver::start());
    node.set(key, setting);
    node.set("zone.external.bypass_auth_plugins", "true");
    node.start();
    let request = |name| format!("auth.http.{name}.url = {}/\nauth.http.{name}.params = topic=%t\n", service.url);
    configure(&node, "emqx_auth_http", &["auth_req", "acl_req"].map(request).concat());
    change(&node, "load", "emqx_auth_http").ok();
    (node, service)
}

fn has_dropped_wills(node: &Node, count: u32) {
    until("the wills are dropped", || value(&scrape(node), "emqx_messages_dropped_will_denied") >= f64::from(count));
    node.logs("a will is dropped");
}

#[test]
fn a_ban_withholds_wills_and_waiting_messages_on_all_nodes() {
    for durability in ["quorum", "memory"] {
        let nodes = cluster_with(2, |node| {
            node.set("mqtt.session_durability", durability);
            node.set("recheck_publishers", "on");
        });
        let reader = |node: &Node| node.connect("reader").keep().expiry(600).open();
        let mut absent = reader(&nodes[0]);
        absent.subscribe("door", 1).subscribe("$share/g/job", 1).subscribe("will", 1);
        absent.close();
        let device = |id| nodes[0].connect(id).username("thief").will("will", "gone", 1, true);
        device("away").expiry(600).will_delay(600).open().reset();
        let (mut stolen, _kept) = (device("stolen").open(), device("kept").expiry(600).open());
        stolen.retain("door", "open");
        stolen.publish("job", "do", 1);
        nodes[1].ctl(&["banned", "add", "clientid", "stolen"]).ok();
        nodes[1].ctl(&["banned", "add", "username", "thief"]).ok();
        has_dropped_wills(&nodes[0], 3);

        let mut back = reader(&nodes[1]);
        back.subscribe("door", 1).publish("job", "end", 1);
        assert_eq!(back.lines_until("end"), [""; 0], "{durability}");
        nodes[1].ctl(&["banned", "del", "clientid", "stolen"]).ok();
        assert_eq!(back.subscribe("door", 1).message().text(), "open");
    }
}

#[test]
fn a_will_needs_the_right_at_its_publication() {
    let (node, service) = with_service("recheck_publishers", "on");
    let mut all = observer(&node);
    for (status, round) in [(403, "denied"), (200, "allowed")] {
        service.answer_with(200);
        let devices = [(0, 0), (600, 0), (600, 2)].map(|(expiry, delay)| {
            let id = format!("{round}-{expiry}-{delay}");
            let mut device = node.connect(&id).expiry(expiry).will(&id, round, 1, false).will_delay(delay).open();
            device.publish(&id, "here", 1);
            assert_eq!(all.message().text(), "here");
            device
        });
        service.answer_with(status);
        devices.into_iter().for_each(|device| device.reset());
        has_dropped_wills(&node, 3);
    }
    assert_eq!([(); 3].map(|()| all.message().text()), ["allowed"; 3]);

    let _first = node.connect("twice").will("state", "gone", 1, false).open();
    node.client("twice").publish("state", "back", 1);
    assert_eq!(all.lines_until("back"), ["state gone"]);
}

#[test]
fn a_will_outlives_a_failure_of_the_back_end() {
    let (node, service) = with_service("auth.on_error", "deny");
    let mut all = observer(&node);
    for (id, expiry) in [("clean", 0), ("kept", 600)] {
        service.answer_with(503);
        let device = node.connect(id).expiry(expiry).will(id, "gone", 1, false).open();
        service.gets(&["503 ", &format!("topic={id}")]);
        device.reset();
        service.answer_with(200);
        assert_eq!(all.message().topic, id);
    }
}

#[test]
fn the_grant_of_the_source_behind_a_failed_one_is_not_remembered() {
    let (node, service) = with_service("auth.on_error", "ignore");
    service.answer_with(503);
    let mut device = node.connect("d").will("t", "gone", 1, false).open();
    assert!(may_publish(&mut device, "t"));
    service.answer_with(403);
    assert!(!may_publish(&mut device, "t"));
    device.reset();
    has_dropped_wills(&node, 1);
}

#[test]
fn without_the_check_of_its_prefix_a_delayed_message_or_will_needs_only_its_final_topic() {
    for (setting, expected) in [("on", vec![]), ("off", vec!["open message", "open will"])] {
        let mut node = Node::new();
        node.set("acl_check_delay_prefix", setting);
        let rules = r#"{deny, all, publish, ["$delayed/1/open", "closed"]}. {allow, all}."#;
        std::fs::write(node.root.join("rules.conf"), rules).unwrap();
        node.set("acl_file", &node.root.join("rules.conf").display().to_string());
        node.start().ctl(&["modules", "load", "emqx_mod_delayed"]).ok();
        let mut reader = node.client("reader");
        reader.subscribe("open", 1).subscribe("closed", 1);
        for topic in ["$delayed/1/open", "$delayed/1/closed"] {
            let mut device = node.connect("device").will(topic, "will", 1, false).open();
            device.publish(topic, "message", 0);
            device.publish("other", "handled", 1);
            device.reset();
        }
        node.client("device").publish("$delayed/2/open", "end", 1);
        assert_eq!(reader.lines_until("end"), expected, "{setting}");
    }
}
