//! A node has no published password: the cluster makes one, and an API key exists only while an operator wants it.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use crate::http_api::{API, DASHBOARD, send};
use crate::node::{Node, until};

fn admits(node: &Node, port: u16, secret: &str) -> bool {
    send(node, port, &format!("admin:{secret}"), "GET /api/v4/brokers", "").status == 200
}

fn shown(node: &Node) -> String {
    node.flockmq(&["admins", "password"]).ok().to_owned()
}

fn restart(node: &mut Node) {
    node.stop();
    node.start();
}

#[test]
fn the_first_start_makes_a_private_password_that_lasts_until_it_is_replaced() {
    let mut node = Node::as_shipped();
    let (first, file) = (shown(node.start()), node.root.join("data/dashboard_password"));
    assert!(admits(&node, DASHBOARD, &first) && !admits(&node, DASHBOARD, "public"));
    assert!(!admits(&node, API, "public") && !admits(&node, API, &first) && !admits(&node, API, ""));
    assert_eq!(node.ctl(&["mgmt", "list"]).ok(), "");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let export = node.json(&["data", "export"]);
    let export = fs::read_to_string(node.root.join("data/backup").join(export["filename"].as_str().unwrap())).unwrap();
    assert!(!export.contains(&first) && !node.console().contains(&first));

    fs::remove_file(&file).unwrap();
    restart(&mut node);
    assert_eq!(shown(&node), first);
    let second = node.flockmq(&["admins", "password", "reset"]).ok().to_owned();
    assert!(admits(&node, DASHBOARD, &second) && !admits(&node, DASHBOARD, &first));
    node.flockmq(&["admins", "password"]).has("flockmq admins password reset").fails();

    node.ctl(&["admins", "del", "admin"]).ok();
    assert!(admits(&node, DASHBOARD, &shown(&node)) && !admits(&node, DASHBOARD, &first));
}

#[test]
fn flockmq_run_prints_the_password() {
    let node = Node::as_shipped();
    let mut run = node.command("flockmq").arg("run").stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(run.stdout.take().unwrap()).lines().map_while(Result::ok);
    let said = lines.find(|line| line.contains("Dashboard password") || line.contains("Ctrl-C"));
    let is_admitted = said.as_ref().is_some_and(|line| admits(&node, DASHBOARD, line.rsplit(' ').next().unwrap()));
    run.kill().unwrap();
    run.wait().unwrap();
    assert!(is_admitted, "{said:?}");
}

#[test]
fn a_node_takes_the_password_of_the_cluster_that_it_joins_and_loses_it_when_it_leaves() {
    let (mut older, mut cluster) = (Node::as_shipped(), Node::as_shipped());
    let (own, common) = (shown(older.start()), shown(cluster.start()));
    assert_ne!(own, common);
    older.join(&cluster);
    until("the node has the password of the cluster", || shown(&older) == common);
    assert!([&older, &cluster].iter().all(|node| admits(node, DASHBOARD, &common) && !admits(node, DASHBOARD, &own)));
    older.ctl(&["cluster", "leave"]).ok();
    until("the node has a password of its own", || shown(&older) != common);
    assert_eq!(shown(&cluster), common);
    older.join(&cluster);
    cluster.ctl(&["admins", "passwd", "admin", "chosen-by-1"]).ok();
    until("no node shows a password that is not in force", || older.ctl(&["admins", "password"]).code == 1);
}

#[test]
fn a_stored_account_loses_the_password_public_with_its_line() {
    let mut node = Node::new();
    node.start().ctl(&["mgmt", "role", "admin", "viewer"]).ok();
    send(&node, DASHBOARD, "admin:public", "PUT /api/v4/users/admin", r#"{"tags": "edited"}"#);
    restart(&mut node);
    assert!(admits(&node, DASHBOARD, "public") && admits(&node, API, "public"));
    node.env("EMQX_DASHBOARD__DEFAULT_USER__PASSWORD", "");
    node.env("EMQX_MANAGEMENT__DEFAULT_APPLICATION__SECRET", "");
    restart(&mut node);
    assert!(admits(&node, DASHBOARD, &shown(&node)));
    assert!(!admits(&node, DASHBOARD, "public") && !admits(&node, API, "public"));
    node.ctl(&["mgmt", "lookup", "admin"]).has("role: viewer").ok();
}

#[test]
fn a_removed_key_of_the_configuration_returns_only_with_another_secret() {
    let mut node = Node::new();
    fs::write(node.root.join("etc/apps"), "tool:one").unwrap();
    node.env("EMQX_MANAGEMENT__BOOTSTRAP_APPS_FILE", "etc/apps");
    let has_tool = |node: &Node, login| send(node, API, login, "GET /api/v4/brokers", "").status == 200;
    assert!(has_tool(node.start(), "tool:one"));
    node.ctl(&["mgmt", "secret", "admin", "another"]).ok();
    for id in ["admin", "tool"] {
        node.ctl(&["mgmt", "delete", id]).ok();
    }
    for _ in 0..2 {
        assert!(!admits(&node, API, "public") && !has_tool(&node, "tool:one"));
        assert_eq!(node.ctl(&["mgmt", "list"]).ok(), "");
        restart(&mut node);
    }
    fs::write(node.root.join("etc/apps"), "tool:two").unwrap();
    node.env("EMQX_MANAGEMENT__DEFAULT_APPLICATION__SECRET", "second");
    restart(&mut node);
    assert!(admits(&node, API, "second") && has_tool(&node, "tool:two"));
}

#[test]
fn the_plugin_for_tokens_has_no_secret_of_its_own() {
    let mut node = Node::as_shipped();
    node.start().ctl(&["plugins", "load", "emqx_auth_jwt"]).has("set auth.jwt.secret").fails();
}
