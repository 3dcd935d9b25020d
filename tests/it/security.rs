//! The security report, the protection of ports that are added later, and the answers to changes that have no effect.

mod drawn;
mod visit;

use std::fs;
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use self::visit::{Outcome, visit};
use crate::emqx5::installation;
use crate::http_api::{DASHBOARD, exchange_with, send};
use crate::live::has_alarm;
use crate::node::{Node, until};

const CLOSED_ACL: &str = "{allow, all, pubsub, [\"${username}/#\"]}.\n{deny, all}.\n";

fn findings<'a>(report: &'a Value, id: &str) -> Vec<&'a Value> {
    report["findings"].as_array().unwrap().iter().filter(|finding| finding["id"] == id).collect()
}

fn port(node: &Node, name: &str) -> Value {
    node.json(&["security"])["ports"].as_array().unwrap().iter().find(|port| port["name"] == name).unwrap().clone()
}

fn store_acl(node: &Node, text: &str) {
    let socket = UnixStream::connect(node.root.join("data/ctl.sock")).unwrap();
    let answer = exchange_with(socket, "Accept: */*", "PUT /api/v4/acl_file", &json!({"text": text}).to_string());
    assert_eq!(answer.json()["code"], 0);
}

#[test]
fn all_three_commands_name_the_shipped_weaknesses_and_only_strict_fails() {
    let mut node = Node::new();
    let checked = node.emqx(&["check_conf"]);
    assert!(!checked.out.contains("No effect here") && !checked.out.contains("Not yet"), "{checked:?}");
    node.start();
    for said in [checked, node.ctl(&["cluster", "doctor"]), node.ctl(&["security"])] {
        said.has("anonymous clients").has("the ACL is open").has("user `admin` has the default password").ok();
    }
    node.ctl(&["security", "--strict"]).has("allow_anonymous = true").has("etc/emqx.conf line ").fails();
    let strict = node.ctl(&["security", "--strict", "--json"]);
    assert_eq!(
        serde_json::from_str::<Value>(strict.fails()).unwrap()["findings"],
        node.json(&["security", "--node", &node.name])["findings"]
    );
    assert!(!strict.out.contains("cookie-of-the-tests"));

    node.ctl(&["admins", "passwd", "admin", "another-1"]).ok();
    for said in [node.emqx(&["check_conf"]), node.ctl(&["security"])] {
        assert!(!said.has("application `admin` has").ok().contains("user `admin` has"), "{said:?}");
    }
}

#[test]
fn a_change_names_the_listener_that_does_not_check_it() {
    let mut node = Node::new();
    node.line("enable_acl = off\nenable_ban = off\nzone.external.enable_acl = on\nzone.external.enable_ban = on");
    fs::write(node.root.join("etc/acl.conf"), CLOSED_ACL).unwrap();
    node.start();
    let listener = format!("listener.tcp.plant=127.0.0.1:{}", node.port(6));
    node.ctl(&["conf", "set", &listener]).ok();
    assert!(findings(&node.json(&["security"]), "no_acl").iter().any(|it| it["ports"] == json!(["mqtt:tcp:plant"])));
    assert_eq!(visit(&node, &port(&node, "mqtt:tcp:plant"), "c", None), Outcome::Unconfined);
    node.ctl(&["banned", "add", "clientid", "x"]).has("NOT IN EFFECT on mqtt:tcp:plant,").ok();
    node.ctl(&["acl", "add", "_all", "t", "pub", "deny"]).has("NOT IN EFFECT on mqtt:tcp:plant,").ok();
    let head_of_v5 = |request: &str, body: Value| {
        let socket = UnixStream::connect(node.root.join("data/ctl.sock")).unwrap();
        exchange_with(socket, "Content-Type: application/json", request, &body.to_string()).head
    };
    let ban = |id: &str| head_of_v5("POST /api/v5/banned", json!({"as": "clientid", "who": id}));
    assert!(ban("v5").contains("x-warning: the change is not in effect on mqtt:tcp:plant,"));

    node.ctl(&["conf", "set", "enable_acl=on", "enable_ban=on"]).ok();
    assert_eq!(visit(&node, &port(&node, "mqtt:tcp:plant"), "c", None), Outcome::Confined);
    assert_eq!(node.ctl(&["banned", "add", "clientid", "y"]).err, "");
    assert!(!ban("later").contains("x-warning"));
    node.ctl(&["plugins", "unload", "emqx_auth_mnesia"]).ok();
    let source = json!({"mechanism": "password_based", "backend": "built_in_database", "user_id_type": "username", "enable": false});
    assert!(head_of_v5("POST /api/v5/authentication", source).starts_with("http/1.1 200"));
    let user = json!({"user_id": "unused", "password": "secret"});
    let head = head_of_v5("POST /api/v5/authentication/password_based:built_in_database/users", user);
    assert!(head.contains("as no source of authentication has these users"), "{head}");
}

#[test]
fn the_shipped_files_of_this_and_the_last_release_serve_the_mode_of_emqx_5() {
    let node = installation::new();
    assert!(!node.emqx(&["check_conf"]).ok().contains("No effect here"));
    fs::write(node.conf(), include_str!("../../crates/config/src/distributed.conf")).unwrap();
    node.emqx(&["check_conf"]).ok();
}

#[test]
fn a_change_that_listeners_do_not_follow_names_the_cause() {
    let mut node = Node::new();
    node.line("zone.external.allow_anonymous = true\nzone.external.bypass_auth_plugins = true");
    node.set("zone.external.acl_deny_action", "ignore");
    fs::write(node.root.join("etc/acl.conf"), "{allow, all}.\n").unwrap();
    crate::plugins::configure(&node, "emqx_auth_jwt", "auth.jwt.secret = own");
    node.start();
    for (command, cause) in [
        (
            "conf set allow_anonymous=false",
            "NOT IN EFFECT here, as zone.external.allow_anonymous = true (etc/emqx.conf line",
        ),
        ("conf set acl_deny_action=disconnect", "as zone.external.acl_deny_action = ignore"),
        ("conf set acl_nomatch=deny", "{allow,all} wins"),
        ("users add joe pw", "no source of authentication has these users"),
        ("conf set auth.source.a.type=built_in", "auth.source.a is not in effect"),
        ("conf set auth.user.1.username=joe auth.user.1.password=new", "password of joe is NOT IN EFFECT"),
        ("security", "password of joe is NOT IN EFFECT"),
        ("plugins load emqx_auth_jwt", "jwt is not in effect"),
    ] {
        node.ctl(&command.split(' ').collect::<Vec<_>>()).has(cause).ok();
    }
    node.ctl(&["security"]).has("value of the cluster, which hides etc/emqx.conf line");
}

#[test]
fn a_file_that_a_stored_acl_hides_is_reported_once_it_changes() {
    const TEXT: &str = "etc/acl.conf is NOT IN EFFECT";
    let mut node = Node::new();
    node.start();
    store_acl(&node, "{allow, all}.");
    assert!(!node.ctl(&["security"]).has("hides the ACL file").ok().contains(TEXT));
    fs::write(node.root.join("etc/acl.conf"), CLOSED_ACL).unwrap();
    node.emqx(&["check_conf"]).has(TEXT).has("the ACL is open").ok();
    node.ctl(&["conf", "reload"]).has("(no effect)").has(TEXT).ok();
    node.ctl(&["modules", "reload", "emqx_mod_acl_internal"]).has(TEXT).ok();
    node.stop();
    node.start().logs(TEXT);
    until("the alarm is raised", || has_alarm(&node, "open_access/hidden_file"));
    send(&node, DASHBOARD, "admin:public", "DELETE /api/v4/acl_file", "");
    until("the alarm ends", || !has_alarm(&node, "open_access/hidden_file"));
    assert_eq!(visit(&node, &port(&node, "mqtt:tcp:external"), "c", None), Outcome::Confined);
}

#[test]
fn the_recipe_for_tenants_mounts_each_listener_but_the_internal_one() {
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/guide/acl.md")).unwrap();
    let mut node = Node::new();
    node.line(page[page.find("mqtt.client_attrs = tenant").unwrap()..].split("```").next().unwrap());
    node.set("listener.tcp.later", &format!("127.0.0.1:{}", node.port(6)));
    node.start();
    for name in ["tcp:external", "ssl:external", "ws:external", "wss:external", "tcp:later", "tcp:internal"] {
        let mut port = port(&node, &format!("mqtt:{name}"));
        port["mountpoint"] = json!(if name == "tcp:internal" { "" } else { "acme/" });
        assert_eq!(visit(&node, &port, "c", Some(("acme-ann", "pw"))), Outcome::Unconfined);
    }
}
