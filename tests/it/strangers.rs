//! With the shipped files, a client without a login gets in only from this host, and only until the cluster has a login.

use crate::client::{Connect, Level, Packet};
use crate::node::{Node, until};

const REASON_STRING: u8 = 31;

/// Starts a node whose listener takes the address of a client from a PROXY header on port 6.
fn shipped() -> Node {
    let mut node = Node::as_shipped();
    node.set("listener.tcp.far", &format!("127.0.0.1:{}", node.port(6)));
    node.set("listener.tcp.far.proxy_protocol", "on");
    node.start();
    node
}

fn admits_stranger(node: &Node) -> bool {
    [Connect::new(node.mqtt(), "a"), Connect::new(node.mqtt(), "b").login("nobody", "x")]
        .map(|connect| connect.attempt().is_some())
        .contains(&true)
}

/// Returns the reason code and the Reason String of the CONNACK for a client with this address.
fn answer_from(node: &Node, address: &str, login: Option<(&str, &str)>) -> (u8, String) {
    let mut connect = Connect::new(([127, 0, 0, 1], node.port(6)).into(), "far").proxied_for(address);
    if let Some((name, password)) = login {
        connect = connect.login(name, password);
    }
    let (_, Packet::Connack { code: reason, props, .. }) = connect.answer() else { panic!("no CONNACK") };
    let text = props.iter().find(|(id, _)| *id == REASON_STRING).map(|(_, text)| String::from_utf8_lossy(&text[2..]));
    (reason, text.unwrap_or_default().into_owned())
}

#[test]
fn another_host_needs_a_login_and_is_told_how_to_get_one() {
    let node = shipped();
    assert!(admits_stranger(&node));
    node.flockmq(&["security"]).has("THIS HOST, mnesia").ok();
    assert_eq!(answer_from(&node, "127.0.0.1", None).0, 0);
    for login in [None, Some(("nobody", "x"))] {
        let (reason, text) = answer_from(&node, "192.168.0.9", login);
        assert!(reason >= 0x80 && text.contains("flockmq users add"), "{reason} {text}");
    }
    node.logs("flockmq users add");
    node.ctl(&["users", "add", "ann", "secret"]).has("each new client needs a login, also on this host").ok();
    assert_eq!(node.ctl(&["users", "add", "bob", "secret"]).err, "");
    assert_eq!(answer_from(&node, "192.168.0.9", Some(("ann", "secret"))), (0, String::new()));
    let refusals = ["ann", "nobody"].map(|name| answer_from(&node, "192.168.0.9", Some((name, "wrong"))));
    assert_eq!(refusals[0], refusals[1], "the refusal does not tell whether a user exists");
}

#[test]
fn the_first_login_of_any_kind_closes_the_node_and_its_removal_opens_nothing() {
    let source = "conf set auth.source.a.type=jwt auth.source.a.secret=0123456789abcdef0123456789abcdef";
    for (add, remove) in [
        ("users add ann secret", "users del ann"),
        ("clientid add pump secret", "clientid del pump"),
        ("tenants add acme", "tenants delete acme --yes"),
        (source, "conf unset auth.source.a"),
    ] {
        let mut node = shipped();
        node.ctl(&Vec::from_iter(add.split(' '))).ok();
        assert!(!admits_stranger(&node), "{add}");
        node.ctl(&Vec::from_iter(remove.split(' '))).ok();
        assert!(!admits_stranger(&node), "{remove}");
        node.stop();
        node.start();
        assert!(!admits_stranger(&node), "{remove}, and a restart");
        node.ctl(&["conf", "set", "allow_anonymous", "true"]).ok();
        assert!(admits_stranger(&node), "a line counts");
    }
}

#[test]
fn a_node_that_joins_is_as_closed_as_its_cluster() {
    let (first, second) = (shipped(), shipped());
    first.ctl(&["users", "add", "ann", "secret"]).ok();
    first.ctl(&["users", "del", "ann"]).ok();
    second.ctl(&["cluster", "join", &first.name]).ok();
    until("the second node refuses strangers", || !admits_stranger(&second));
}

#[test]
fn one_user_with_one_rule_leaves_only_the_test_certificate_to_report() {
    let mut node = Node::as_shipped();
    for (key, port) in [("tcp", 0), ("ssl", 2), ("ws", 3), ("wss", 4)] {
        node.set(&format!("listener.{key}.external"), &format!("0.0.0.0:{}", node.port(port)));
    }
    node.start();
    node.flockmq(&["users", "add", "ann", "secret"]).ok();
    node.flockmq(&["acl", "add", "username", "ann", "plant/#", "pubsub", "allow"]).ok();
    let report = node.json(&["security"]);
    let ids = Vec::from_iter(report["findings"].as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap()));
    assert_eq!(ids, ["test_certificate"], "{report:#}");
}

#[test]
fn an_import_whose_settings_fail_imports_nothing() {
    let mut old = Node::new();
    old.start();
    let (cert, moved) = (old.root.join("etc/certs/cert.pem"), old.root.join("etc/plant.pem"));
    std::fs::copy(cert, &moved).unwrap();
    let listener = format!("listener.ssl.external.certfile={}", moved.display());
    old.ctl(&["conf", "set", "allow_anonymous=false", &listener]).ok();
    old.ctl(&["users", "add", "ann", "secret"]).ok();
    let file = old.root.join("data/backup").join(old.json(&["data", "export"])["filename"].as_str().unwrap());
    std::fs::remove_file(moved).unwrap();
    let mut new = Node::new();
    new.start().ctl(&["data", "import", file.to_str().unwrap()]).has("nothing is imported").has("plant.pem").fails();
    assert_eq!(new.ctl(&["users", "list"]).ok(), "");
}

#[test]
fn a_restored_node_is_as_closed_as_the_exported_one() {
    let restore = |old: &Node| {
        let file = old.root.join("data/backup").join(old.json(&["data", "export"])["filename"].as_str().unwrap());
        let new = shipped();
        new.ctl(&["data", "import", file.to_str().unwrap()]).ok();
        new
    };
    let old = shipped();
    let new = restore(&old);
    assert!(admits_stranger(&new));
    new.flockmq(&["security"]).has("else ALLOW").ok();
    old.ctl(&["users", "add", "ann", "secret"]).ok();
    old.ctl(&["acl", "add", "username", "ann", "plant/#", "pubsub", "allow"]).ok();
    old.ctl(&["acl", "del", "username", "ann", "plant/#"]).ok();
    old.ctl(&["users", "del", "ann"]).ok();
    let new = restore(&old);
    assert!(!admits_stranger(&new));
    assert!(!new.flockmq(&["security"]).ok().contains("else ALLOW"));
}

#[test]
fn the_session_of_a_refused_device_outlasts_its_expiry() {
    let node = shipped();
    let device = |id| Connect::new(node.mqtt(), id).level(Level::V311).keep();
    let has_session = |id: &str| node.ctl(&["clients", "list"]).ok().contains(id);
    node.ctl(&["conf", "set", "allow_anonymous=true", "zone.external.session_expiry_interval=2h"]).ok();
    node.ctl(&["users", "add", "ann", "secret"]).ok();
    for connect in [device("anonymous"), device("no-rule").login("ann", "secret"), device("absent")] {
        let mut client = connect.open();
        client.subscribe("news", 1);
        client.close();
    }
    node.client("source").publish("news", "waits", 1);
    node.ctl(&["conf", "unset", "allow_anonymous"]).ok();
    node.ctl(&["acl", "add", "username", "ann", "other", "sub", "allow"]).ok();
    for (id, connect) in [("anonymous", device("anonymous")), ("no-rule", device("no-rule").login("ann", "secret"))] {
        assert!(connect.attempt().is_none());
        until("the session is held", || node.flockmq(&["clients", "show", id, "--json"]).ok().contains("2592001"));
    }
    node.ctl(&["conf", "set", "zone.external.session_expiry_interval", "1s", "--yes"]).ok();
    until("the device that has not tried loses its session", || !has_session("absent"));
    node.ctl(&["conf", "set", "allow_anonymous=true", "acl_nomatch=allow"]).ok();
    for connect in [device("anonymous"), device("no-rule").login("ann", "secret")] {
        assert_eq!(connect.open().message().text(), "waits");
    }
}
