//! A session belongs to its user, and a connection ends with its login.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::client::Connect;
use crate::node::{Node, cluster, cluster_with, sessions_of_4_4, until};
use crate::web_logins::token;

const FOREIGN: u8 = 0x85;

fn add_login(nodes: &[Node], kind: &str, name: &str) {
    nodes[0].ctl(&[kind, "add", name, name]).ok();
    nodes.iter().for_each(|node| until("the login is known", || node.ctl(&[kind, "list"]).out.contains(name)));
}

/// Leaves a session with one queued message.
fn leave_session(node: &Node, connect: Connect, topic: &str) {
    let mut client = connect.expiry(600).open();
    client.subscribe(topic, 1);
    client.close();
    node.client("publisher").publish(topic, "waited", 1);
}

fn resumes(connect: Connect) {
    let mut client = connect.expiry(600).open();
    assert!(client.present);
    assert_eq!(client.message().text(), "waited");
}

fn keeps_users_apart(nodes: &[Node]) {
    let (here, there) = (&nodes[0], &nodes[1]);
    leave_session(here, here.connect("nameless"), "a");
    leave_session(here, here.connect("made-up").username("anything"), "b");
    ["ann", "bob"].iter().for_each(|name| add_login(nodes, "users", name));
    add_login(nodes, "clientid", "pump");
    leave_session(here, here.connect("of-ann").login("ann", "ann"), "c");
    leave_session(here, here.connect("pump").login("first", "pump"), "d");
    for node in [here, there] {
        for id in ["of-ann", "pump"] {
            assert_eq!(node.connect(id).login("bob", "bob").expiry(600).refused(), FOREIGN);
            assert_eq!(node.connect(id).login("bob", "bob").refused(), FOREIGN, "a clean start");
        }
        assert_eq!(node.connect("of-ann").refused(), FOREIGN);
    }
    resumes(there.connect("of-ann").login("ann", "ann"));
    resumes(there.connect("pump").login("second", "pump"));
    for id in ["nameless", "made-up"] {
        resumes(there.connect(id).login("bob", "bob"));
        assert_eq!(here.connect(id).login("ann", "ann").refused(), FOREIGN, "the session has an owner now");
    }
}

#[test]
fn a_replicated_session_goes_only_to_its_user_unless_it_had_none() {
    keeps_users_apart(&cluster(2));
}

#[test]
fn a_session_in_memory_goes_only_to_its_user_unless_it_had_none() {
    keeps_users_apart(&cluster_with(2, sessions_of_4_4));
}

#[test]
fn a_removed_user_is_disconnected_on_every_node_and_keeps_its_session() {
    let nodes = cluster(2);
    ["ann", "bob"].iter().for_each(|name| add_login(&nodes, "users", name));
    add_login(&nodes, "clientid", "pump");
    let mut ann = nodes[1].connect("a").login("ann", "ann").expiry(600).open();
    ann.subscribe("t", 1);
    let mut pump = nodes[1].connect("pump").login("any", "pump").open();
    let mut bob = nodes[1].connect("b").login("bob", "bob").open();
    nodes[0].ctl(&["users", "del", "ann"]).ok();
    nodes[0].ctl(&["clientid", "del", "pump"]).ok();
    assert!(ann.ended().is_some() && pump.ended().is_some());
    bob.publish("t", "waited", 1);
    add_login(&nodes, "users", "ann");
    resumes(nodes[0].connect("a").login("ann", "ann"));
}

#[test]
fn a_token_ends_its_connection_and_its_successor_resumes_the_session() {
    let mut node = Node::new();
    node.set("plugins.enabled", "emqx_auth_jwt");
    let lines = "auth.jwt.secret = s3cret\nauth.jwt.from = username\n";
    std::fs::write(node.root.join("etc/plugins/emqx_auth_jwt.conf"), lines).unwrap();
    node.start();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let of =
        |subject: &str, seconds: u64| token("s3cret", &format!(r#"{{"sub":"{subject}","exp":{}}}"#, now + seconds));
    let mut short = node.connect("d").username(&of("ann", 5)).expiry(600).open();
    short.subscribe("t", 1);
    assert!(short.ended().is_some());
    node.client("publisher").publish("t", "waited", 1);
    assert_eq!(node.connect("d").username(&of("bob", 600)).expiry(600).refused(), FOREIGN);
    resumes(node.connect("d").username(&of("ann", 600)));
}
