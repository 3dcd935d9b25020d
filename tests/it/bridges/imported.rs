//! Bridges that `emqx import-mosquitto` has converted.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use super::{bridges, each_arrives_once, far, mosquitto, next, subscribed};
use crate::authority::Authority;
use crate::client::{Client, Connect};
use crate::node::{Node, copy_folder};
use crate::process::wait_for;

const STATE: &str = "$SYS/broker/connection/edge/state";

/// Returns a stopped node that has imported these lines.
fn imported(lines: &str) -> Node {
    let node = Node::new();
    fs::write(node.conf(), include_str!("../../../release/etc/emqx.conf")).unwrap();
    node.set("node.name", &node.name);
    node.set("node.cookie", "cookie-of-the-tests");
    node.set("node.shards", "2");
    let conf = node.root.join("old.conf");
    fs::write(&conf, format!("allow_anonymous true\nlistener {} 127.0.0.1\n{lines}\n", node.port(0))).unwrap();
    node.emqx(&["import-mosquitto", "--yes", conf.to_str().unwrap()]).ok();
    node
}

/// Returns a new node with a copy of `etc/`, and with its own name and ports.
fn copy_of(first: &Node) -> Node {
    let mut node = Node::new();
    fs::remove_dir_all(node.root.join("etc")).unwrap();
    copy_folder(&first.root.join("etc"), &node.root.join("etc"));
    node.set("node.name", &node.name);
    node.set(&format!("listener.tcp.port{}", first.port(0)), &node.mqtt().to_string());
    node.env("EMQX_MANAGEMENT__LISTENER__HTTP", &format!("127.0.0.1:{}", node.port(8)));
    node.env("EMQX_DASHBOARD__LISTENER__HTTP", &format!("127.0.0.1:{}", node.port(9)));
    node
}

fn connection(remote: &Node, lines: &str) -> String {
    format!("connection b\naddress 127.0.0.1:{}\nremote_clientid edge\nrestart_timeout 1\n{lines}", remote.port(6))
}

fn status(node: &Node, bridge: &str) -> Value {
    node.json(&["bridges", "show", bridge])
}

fn state_becomes(watcher: &mut Client, state: &str) {
    while next(watcher).text() != state {}
}

/// Returns topic, QoS and retain flag of the next messages, sorted. No further message may follow.
fn received(client: &mut Client, count: usize) -> Vec<String> {
    let messages = std::iter::repeat_with(|| next(client)).take(count);
    let mut all: Vec<_> = messages.map(|it| format!("{} {} {}", it.topic, it.qos, u8::from(it.retain))).collect();
    all.extend(client.message_within(Duration::from_millis(200)).map(|it| it.line()));
    all.sort();
    all
}

/// Starts the remote broker, and checks what crosses the bridge of the local one.
fn assert_behaviour(local: impl Fn(&str) -> Connect, remote: &Node) {
    let mut watcher = subscribed(local("watcher"), STATE);
    state_becomes(&mut watcher, "0");
    let mut here = local("here").open();
    here.retain("plain/kept", "before");
    let broker = mosquitto(remote, "");
    state_becomes(&mut watcher, "1");
    state_becomes(&mut subscribed(far(remote, "watcher"), STATE), "1");
    assert_eq!(next(&mut subscribed(far(remote, "first"), "plain/#")).line(), "plain/kept before");

    let mut there = far(remote, "there").open();
    // The option 8 keeps the retain flags.
    for (client, filters) in [(&mut here, ["l/#", "one", "down/#"]), (&mut there, ["r/#", "single", "plain/new"])] {
        assert_eq!(filters.map(|filter| client.subscribe_code(filter, 2 | 8, vec![])), [2; 3]);
    }
    for (topic, retain) in [("l/a", true), ("plain/new", false), ("one", false), ("down/a", false), ("r/not", false)] {
        here.publish_with(topic, "x", 2, retain, vec![]);
    }
    assert_eq!(received(&mut there, 3), ["plain/new 0 0", "r/a 2 1", "single 1 0"]);
    assert_eq!(received(&mut here, 3), ["down/a 2 0", "l/a 2 1", "one 2 0"]);
    for (topic, retain) in [("r/b", true), ("single", false), ("cmd/b", false), ("l/not", false)] {
        there.publish_with(topic, "x", 2, retain, vec![]);
    }
    assert_eq!(received(&mut here, 2), ["down/cmd/b 1 0", "l/b 2 1"]);
    assert_eq!(received(&mut there, 2), ["r/b 2 1", "single 2 0"]);
    drop(broker);
    state_becomes(&mut watcher, "0");
}

#[test]
fn an_imported_bridge_behaves_as_in_mosquitto() {
    for version in ["mqttv311", "mqttv50"] {
        let (remote, old) = (Node::new(), Node::new());
        // The user of the bridge has no rights, and Mosquitto does not ask for them.
        let acl = old.root.join("acl");
        fs::write(&acl, "topic #\ntopic read $SYS/#\nuser nobody\ntopic read nothing\n").unwrap();
        let topics = "topic plain/#\ntopic # both 2 l/ r/\ntopic \"\" out 1 one single\ntopic cmd/+ in 1 down/ \"\"";
        let bridge =
            connection(&remote, &format!("{topics}\nbridge_protocol_version {version}\nlocal_username nobody"));
        let lines = format!("acl_file {}\n{bridge}", acl.display());
        let original = mosquitto(&old, &lines);
        assert_behaviour(|id| far(&old, id), &remote);
        drop(original);
        let mut node = imported(&lines);
        node.start();
        assert_behaviour(|id| node.connect(id), &remote);
    }
}

#[test]
fn a_cluster_shares_the_connection_of_an_imported_bridge() {
    let remote = Node::new();
    let _broker = mosquitto(&remote, "");
    let first = imported(&connection(&remote, "topic both/# both 2"));
    let mut nodes = [copy_of(&first), copy_of(&first), first];
    let mut watcher = subscribed(far(&remote, "watcher"), STATE);
    nodes[2].start();
    assert_eq!(next(&mut watcher).text(), "1");
    for n in 0..2 {
        nodes[n].start();
        wait_for("the node to wait", || bridges(&nodes[n], "show b").ok().contains("waits until it has joined"));
        nodes[n].join(&nodes[2]);
    }
    let mut there = subscribed(far(&remote, "there"), "both/#");
    for node in &nodes {
        node.sees(&nodes.each_ref(), &[]);
        wait_for("the active node", || status(node, "b")["active_node"] == *nodes[2].name);
        let mut sides = [subscribed(node.connect("here"), "both/#"), there];
        each_arrives_once(&mut sides, &node.name);
        [_, there] = sides;
    }
    let (mut here, large) = (nodes[0].client("large"), "x".repeat(700_000));
    here.publish("both/large", &large, 1);
    assert!(next(&mut there).text() == large);
    assert_eq!(watcher.message_within(Duration::from_millis(100)).map(|it| it.text()), None, "a node took the session");
    bridges(&nodes[0], "add-forward b more").has("change the settings").fails();

    // The messages of both sides wait for the next connection.
    let mut listener = subscribed(nodes[1].connect("listener"), "both/down");
    nodes[2].kill();
    assert_eq!(next(&mut watcher).text(), "0");
    there.unsubscribe("both/#");
    there.subscribe("both/up", 1).publish("both/down", "waited", 1);
    here.publish("both/up", "waited", 1);
    assert_eq!(
        [next(&mut listener).text(), next(&mut there).text(), next(&mut watcher).text()],
        ["waited", "waited", "1"]
    );

    // A node that stops hands the connection over, and the last node keeps it.
    let active = usize::from(status(&nodes[0], "b")["active_node"] == *nodes[1].name);
    nodes[active].stop();
    assert_eq!([next(&mut watcher).text(), next(&mut watcher).text()], ["0", "1"]);
    nodes[1 - active].client("last").publish("both/up", "last", 0);
    assert_eq!(next(&mut there).text(), "last");
}

#[test]
fn an_imported_bridge_uses_certificates_keys_and_passwords() {
    let remote = Node::new();
    let [authority, other] = ["plant", "other"].map(|name| Authority::new(&remote.root, name));
    let (server, own) = (authority.issue("far", &["far.example"]), authority.issue("edge", &[]));
    fs::write(remote.root.join("keys"), "edge:0badc0de\n").unwrap();
    fs::write(remote.root.join("passwords"), "joe:a b#c\n").unwrap();
    let hashed = std::process::Command::new("mosquitto_passwd").arg("-U").arg(remote.root.join("passwords")).status();
    assert!(hashed.unwrap().success());
    let files = format!("cafile {}\ncertfile {}\nkeyfile {}", authority.file(), server.cert(), server.key());
    let (tls, psk, plain) = (remote.port(7), remote.port(2), remote.port(6));
    let _broker = mosquitto(
        &remote,
        &format!(
            "psk_file keys\npassword_file passwords\nlistener {tls} 127.0.0.1\nrequire_certificate true\n{files}\n\
             listener {psk} 127.0.0.1\npsk_hint far"
        ),
    );
    let trusting = |by: &Authority, lines: &str| {
        format!("bridge_cafile {}\nbridge_certfile {}\nbridge_keyfile {}\n{lines}", by.file(), own.cert(), own.key())
    };
    let key = |key: &str| format!("bridge_identity edge\nbridge_psk {key}");
    let cases = [
        (
            "any-name",
            tls,
            trusting(&authority, "bridge_insecure true\nbridge_tls_version tlsv1.3\nbridge_alpn mqtt"),
            "",
        ),
        ("wrong-name", tls, trusting(&authority, ""), "TLS: "),
        ("wrong-authority", tls, trusting(&other, "bridge_insecure true"), "certificate is refused"),
        ("key", psk, key("badc0de"), ""),
        ("wrong-key", psk, key("1234"), "TLS: "),
        ("key-at-certificate", tls, key("badc0de"), "TLS: "),
        ("password", plain, "remote_username joe\nremote_password a b#c\nbridge_protocol_version mqttv31".into(), ""),
        ("wrong-password", plain, "remote_username joe\nremote_password a".into(), "refused the connection"),
    ];
    let blocks = cases.each_ref().map(|(name, port, lines, _)| {
        format!("connection {name}\naddress 127.0.0.1:{port}\nremote_clientid {name}\ntopic {name} both 1\n{lines}\n")
    });
    let mut node = imported(&blocks.concat());
    node.start();
    let large = "x".repeat(300_000);
    for (name, _, _, error) in cases {
        if error.is_empty() {
            wait_for(name, || status(&node, name)["status"] == "connected");
            let mut sides = [node.connect("here"), far(&remote, "there")].map(|side| subscribed(side, name));
            for side in [0, 1] {
                sides[side].publish(name, &large, 1);
                assert!(sides.iter_mut().all(|side| next(side).text() == large));
            }
        } else {
            wait_for(name, || status(&node, name)["error"].as_str().is_some_and(|text| text.contains(error)));
        }
    }
}

#[test]
fn an_imported_bridge_falls_back_and_returns_to_its_first_address() {
    let (main, spare) = (Node::new(), Node::new());
    let addresses = format!("addresses 127.0.0.1:{} 127.0.0.1:{}", main.port(6), spare.port(6));
    let mut node = imported(&format!(
        "connection b\n{addresses}\nremote_clientid edge\nrestart_timeout 1\ntopic t out 1\nbridge_outgoing_retain false\n\
         connection r\n{addresses}\nround_robin true\nrestart_timeout 1\ntopic r out 1"
    ));
    let mut here = node.start().client("here");
    wait_for("a failed attempt", || status(&node, "b")["error"].is_string());
    for qos in [0, 1] {
        here.publish("t", "queued", qos);
    }
    assert_eq!(status(&node, "b")["queue"]["queued"], 1);

    let _spare = mosquitto(&spare, "");
    let mut watcher = subscribed(far(&spare, "watcher"), STATE);
    state_becomes(&mut watcher, "1");
    wait_for("the second bridge", || status(&node, "r")["status"] == "connected");
    let _main = mosquitto(&main, "");
    let mut there = [(&main, "t"), (&spare, "r")].map(|(broker, topic)| {
        let mut client = far(broker, "there").open();
        client.subscribe_code(topic, 1 | 8, vec![]);
        client
    });
    state_becomes(&mut watcher, "0");
    here.retain("t", "x");
    here.retain("r", "x");
    assert_eq!(there.each_mut().map(next).map(|it| (it.topic, it.retain)), [("t".into(), false), ("r".into(), true)]);
}
