//! A password that changes in the configuration replaces the stored one, and an unchanged line replaces nothing.

use std::fs;

use crate::client::Packet;
use crate::http_api::{API, DASHBOARD, send};
use crate::node::{Node, cluster_with, until};
use crate::plugins::configure;

/// Gives this password to an MQTT user and to an application of the bootstrap file.
fn write_files(node: &Node, password: &str) {
    configure(node, "emqx_auth_mnesia", &format!("auth.user.1.username = joe\nauth.user.1.password = {password}"));
    fs::write(node.root.join("etc/apps"), format!("tool:{password}")).unwrap();
}

fn prepare(node: &Node) {
    node.set("allow_anonymous", "false");
    let listener = format!("management.listener.http = 127.0.0.1:{}", node.port(API));
    configure(node, "emqx_management", &format!("{listener}\nmanagement.bootstrap_apps_file = etc/apps"));
    write_files(node, "one");
}

fn restart(node: &mut Node) {
    node.stop();
    node.start();
}

fn enters(node: &Node, name: &str, password: &str) -> bool {
    matches!(node.connect("c").login(name, password).answer().1, Packet::Connack { code: 0, .. })
}

fn is_account(node: &Node, port: u16, login: &str) -> bool {
    send(node, port, login, "GET /api/v4/brokers", "").status == 200
}

#[test]
fn a_change_counts_once_in_a_cluster_whose_files_differ() {
    let mut nodes = cluster_with(2, prepare);
    let has = |node: &Node, password: &str| {
        enters(node, "joe", password) && is_account(node, API, &format!("tool:{password}"))
    };
    write_files(&nodes[0], "two");
    restart(&mut nodes[0]);
    assert!(has(&nodes[0], "two") && !enters(&nodes[0], "joe", "one"));
    until("the other node has it", || enters(&nodes[1], "joe", "two"));
    restart(&mut nodes[1]);
    assert!(has(&nodes[1], "two"), "an old file takes nothing back");

    nodes[1].ctl(&["users", "update", "joe", "by-command"]).ok();
    write_files(&nodes[1], "two");
    nodes[1].ctl(&["conf", "reload"]).ok();
    assert!(enters(&nodes[1], "joe", "by-command"));
    write_files(&nodes[1], "one");
    nodes[1].ctl(&["conf", "reload"]).ok();
    assert!(has(&nodes[1], "one"));
}

#[test]
fn a_node_that_has_not_seen_its_lines_keeps_the_password_of_a_command() {
    let mut node = Node::new();
    prepare(&node);
    node.start();
    for (in_file, expected) in [("two", "two"), ("two", "by-command"), ("three", "by-command")] {
        write_files(&node, in_file);
        node.stop();
        fs::remove_file(node.root.join("data/configured_passwords")).unwrap();
        assert!(enters(node.start(), "joe", expected), "{in_file}");
        node.ctl(&["users", "update", "joe", "by-command"]).ok();
    }
}

#[test]
fn a_stored_default_account_follows_its_line_but_not_back_to_public() {
    let mut node = Node::new();
    node.start().ctl(&["admins", "passwd", "admin", "by-command-1"]).ok();
    send(&node, DASHBOARD, "admin:by-command-1", "PUT /api/v4/apps/admin", r#"{"status": true}"#);
    for password in ["in-file-2", "public"] {
        node.env("EMQX_DASHBOARD__DEFAULT_USER__PASSWORD", password);
        node.env("EMQX_MANAGEMENT__DEFAULT_APPLICATION__SECRET", password);
        restart(&mut node);
        assert!(is_account(&node, DASHBOARD, "admin:in-file-2") && is_account(&node, API, "admin:in-file-2"));
    }
}

#[test]
fn an_undo_deletes_only_the_user_that_the_change_has_created() {
    let nodes = cluster_with(2, prepare);
    let node = &nodes[0];
    node.ctl(&["users", "add", "old", "p"]).ok();
    for name in ["new", "old"] {
        node.ctl(&["conf", "set", &format!("auth.user.2.username={name}"), "auth.user.2.password=p"]).ok();
        assert!(enters(node, name, "p"));
        node.ctl(&["conf", "undo"]).ok();
        assert_eq!(enters(node, name, "p"), name == "old");
    }
}
