//! Changes of access after `emqx import-mosquitto`: later users, rules, listeners and gateways, and commands to `$CONTROL`.

use std::fs;
use std::io::{BufRead, BufReader, Write};

use serde_json::{Value, json};

use crate::certificates::connected;
use crate::client::{Client, Connect, LIMIT};
use crate::node::Node;

/// The password of each user is `pw-` and its name.
const PASSWORDS: &str = include_str!("../../crates/mosquitto/src/access/tests/passwords.txt");
const ACL: &str = "user mid\ntopic plant/#\ntopic deny plant/key\nuser old\ntopic #\npattern id-%c\n";

/// Imports a `mosquitto.conf` in which `@0` to `@4` are addresses of the node, and starts the node.
pub fn import_and_start(node: &mut Node, conf: &str) {
    fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/release/etc/emqx.conf"), node.conf()).unwrap();
    node.set("node.name", &node.name);
    node.set("node.dist_use_interface", "127.0.0.1");
    let fill = |conf: String, n| conf.replace(&format!("@{n}"), &format!("{} 127.0.0.1", node.port(n)));
    let conf = (0..5).fold(conf.to_owned(), fill);
    for (name, text) in [("mosquitto.conf", conf.as_str()), ("passwd", PASSWORDS), ("acl", ACL)] {
        fs::write(node.root.join(name), text).unwrap();
    }
    node.emqx(&["import-mosquitto", "--yes", "--from-version", "2.0.11", "mosquitto.conf"]).ok();
    node.start();
}

fn imported(conf: &str) -> Node {
    let mut node = Node::new();
    import_and_start(&mut node, conf);
    node
}

fn ctl(node: &Node, line: &str) {
    node.ctl(&line.split(' ').collect::<Vec<_>>()).ok();
}

fn at(node: &Node, port: u16, id: &str) -> Connect {
    Connect::new(([127, 0, 0, 1], node.port(port)).into(), id)
}

fn may_publish(client: &mut Client, topic: &str) -> bool {
    client.publish_with(topic, "x", 1, false, vec![]) < 0x80
}

#[test]
fn an_import_without_passwords_and_acl_can_be_closed() {
    let node = imported("listener @0\nallow_anonymous true");
    assert!(may_publish(&mut node.connect("a").login("pump", "any").open(), "secret"));
    for line in ["users add pump pw", "conf set allow_anonymous=false", "acl add _all secret pub deny"] {
        ctl(&node, line);
    }
    node.connect("b").refused();
    node.connect("c").login("pump", "any").refused();
    let pump = || node.connect("d").login("pump", "pw").open();
    assert!(may_publish(&mut pump(), "other") && !may_publish(&mut pump(), "secret"));
    ctl(&node, "conf set acl_nomatch=deny");
    assert!(!may_publish(&mut pump(), "other"));
}

#[test]
fn later_users_and_rules_count_on_listeners_with_different_files() {
    let node = imported(
        "per_listener_settings true\nlistener @0\npassword_file passwd\nacl_file acl\n\
         listener @1\nallow_anonymous true\nlistener @2",
    );
    ctl(&node, "acl add username mid plant/stop pub deny");
    for (port, password, verdicts) in [(0, "pw-mid", [true, false, false]), (1, "any", [true, true, false])] {
        let mut client = at(&node, port, "a").login("mid", password).open();
        assert_eq!(["plant/a", "plant/key", "plant/stop"].map(|topic| may_publish(&mut client, topic)), verdicts);
    }
    at(&node, 2, "b").login("mid", "pw-mid").refused();
    let group = format!("port{}", node.port(2));
    ctl(&node, &format!("users add pump first --group {group}"));
    ctl(&node, &format!("users update pump pw --group {group}"));
    assert_eq!(node.ctl(&["users", "list", "--group", &group]).ok(), "pump");
    at(&node, 2, "c").login("pump", "pw").open();
    at(&node, 0, "d").login("pump", "pw").refused();
    ctl(&node, &format!("users del pump --group {group}"));
    at(&node, 2, "e").login("pump", "pw").refused();
}

#[test]
fn a_later_listener_and_gateway_have_the_imported_logins_rules_and_bans() {
    for other in ["", "listener @1\nallow_anonymous true"] {
        let node =
            imported(&format!("per_listener_settings true\nlistener @0\npassword_file passwd\nacl_file acl\n{other}"));
        ctl(&node, &format!("conf set listener.tcp.new=127.0.0.1:{} listener.tcp.new.zone=external", node.port(2)));
        ctl(&node, &format!("conf set stomp.listener=127.0.0.1:{}", node.port(3)));
        ctl(&node, "plugins load emqx_stomp");
        ctl(&node, "banned add clientid thief");
        at(&node, 2, "a").refused();
        at(&node, 2, "thief").login("mid", "pw-mid").refused();
        let mut reader = at(&node, 2, "b").login("mid", "pw-mid").open();
        assert!(may_publish(&mut reader, "id-b") && !may_publish(&mut reader, "plant/key"));
        reader.subscribe("#", 0);

        let stomp = |login: &str, more: &str| {
            let mut socket = connected(&node, 3);
            socket.set_read_timeout(Some(LIMIT)).unwrap();
            socket.write_all(format!("CONNECT\naccept-version:1.2\n{login}\n\0{more}").as_bytes()).unwrap();
            BufReader::new(socket).split(0).map(|frame| String::from_utf8(frame.unwrap()).unwrap())
        };
        for login in ["", "login:guest\npasscode:guest\n"] {
            assert!(stomp(login, "").next().unwrap().contains("ERROR"));
        }
        let mut frames = stomp("login:mid\npasscode:pw-mid\n", "SUBSCRIBE\nid:1\ndestination:plant/#\nreceipt:r\n\n\0");
        assert!(frames.nth(1).unwrap().contains("RECEIPT"));

        let mut writer = node.connect("c").login("old", "pw-old").open();
        assert!(may_publish(&mut writer, "plant/key") && may_publish(&mut writer, "plant/state"));
        assert_eq!(reader.message().topic, "plant/state");
        assert!(frames.next().unwrap().contains("destination:plant/state"));
    }
}

#[test]
fn commands_to_control_topics_get_an_error_and_reach_nobody() {
    const TOPIC: &str = "$CONTROL/dynamic-security/v1";
    let mut node = imported("listener @0\nallow_anonymous true");
    let first_message = |node: &Node, request: &str| {
        let mut tool = node.connect("tool").open();
        tool.subscribe("$CONTROL/#", 0).retain(TOPIC, request);
        tool.message()
    };
    let create = json!({"command": "createClient", "password": "s3cret", "correlationData": "7"});
    let answer = first_message(&node, &json!({"commands": [create, {"command": "addRoleACL"}]}).to_string());
    assert_eq!(answer.topic, format!("{TOPIC}/response"));
    let errors = &serde_json::from_str::<Value>(&answer.text()).unwrap()["responses"];
    assert_eq!([&errors[0]["command"], &errors[0]["correlationData"]], ["createClient", "7"]);
    for (number, ours) in ["emqx_ctl users add", "emqx_ctl acl"].into_iter().enumerate() {
        assert!(errors[number]["error"].as_str().unwrap().ends_with(ours));
    }
    assert!(!answer.text().contains("s3cret") && !node.console().contains("s3cret"));

    // An import by release 0.4 lacks the setting.
    node.stop();
    let conf = fs::read_to_string(node.conf()).unwrap();
    fs::write(node.conf(), conf.replace("broker.refuse_control_topics = on\n", "")).unwrap();
    node.start();
    let text = first_message(&node, "{s3cret").text();
    assert!(text.contains("Unknown command") && !text.contains("s3cret"), "{text}");
    assert_eq!(first_message(Node::new().start(), "ordinary").text(), "ordinary");
}
