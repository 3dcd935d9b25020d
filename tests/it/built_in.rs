//! Tests of the built-in database: imports of users, superusers, ordered ACL lists, and bans of many clients.

use std::fs;

use serde_json::{Value, json};

use crate::http_api::{API, send};
use crate::node::{Node, cluster, cluster_with, until};

const BANNED: u8 = 0x8A;
const BAD_LOGIN: u8 = 0x86;
const NOT_AUTHORIZED: u8 = 0x87;

/// The SHA-256 digest of the password `sha` followed by the salt `256`.
const DIGEST: &str = "5d5b09f6dcb2d53a5fffc60c4ac0d55fabdf556069d6631545f42aa6e3500f2e";

fn call(node: &Node, request: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = send(node, API, "admin:public", &request.replacen(' ', " /api/v4/", 1), &body);
    serde_json::from_str(&answer.body).unwrap()
}

fn file(node: &Node, name: &str, bytes: &[u8]) -> String {
    let path = node.root.join(name);
    fs::write(&path, bytes).unwrap();
    path.display().to_string()
}

fn may_publish(node: &Node, user: &str, password: &str, topic: &str) -> bool {
    node.connect("publisher").login(user, password).open().publish_with(topic, "x", 1, false, vec![]) != NOT_AUTHORIZED
}

#[test]
fn a_file_of_users_is_imported_whole_or_not_at_all() {
    let nodes = cluster_with(2, |node| node.set("allow_anonymous", "false"));
    let (node, other) = (&nodes[0], &nodes[1]);
    node.ctl(&["acl", "add", "_all", "t", "pub", "deny"]).ok();
    let bad = file(node, "bad.csv", b"user_id,password\nann,first\n\nbob,\n");
    node.ctl(&["users", "import", &bad]).has(&format!("{bad}, line 4: password is missing")).fails();
    let old = file(node, "old.csv", b"user_id;password\r\nj\xf6rg;first\r\n");
    node.ctl(&["users", "import", &old]).has("line 2 is not UTF-8 text. Save the file as UTF-8").fails();
    let saved = "\u{feff}Password;User ID;is_superuser\r\n\"a;b\";jörg;WAHR\r\nfirst;ann;FALSCH\r\n";
    let saved = file(node, "saved.csv", saved.as_bytes());
    node.ctl(&["users", "import", &saved, "--dry-run"]).has("Would import 2 new users").ok();
    assert_eq!(node.ctl(&["users", "list"]).ok(), "");
    node.ctl(&["users", "import", &saved]).has("Imported 2 new users").ok();
    until("the other node has the users", || other.ctl(&["users", "list"]).ok() == "ann\njörg");
    assert!(may_publish(other, "jörg", "a;b", "t") && !may_publish(other, "ann", "first", "t"));

    let hashed = json!([{"user_id": "ann", "password_hash": DIGEST, "salt": "256"}]).to_string();
    let hashed = file(node, "hashed.json", hashed.as_bytes());
    node.ctl(&["users", "import", &hashed]).has("line 1: the hash is none of bcrypt or argon2id").fails();
    node.ctl(&["users", "import", &hashed, "--hash", "sha256,salt"]).has("0 overwritten, 1 left").ok();
    node.ctl(&["users", "import", &hashed, "--hash", "sha256,salt", "--overwrite"]).has("1 overwritten").ok();
    assert_eq!(node.connect("c").login("ann", "first").refused(), BAD_LOGIN);
    node.ctl(&["users", "superuser", "ann", "on"]).ok();
    assert!(may_publish(node, "ann", "sha", "t"));
    node.ctl(&["users", "update", "ann", "third"]).ok();
    assert_eq!(call(node, "GET auth_username/ann", Value::Null)["data"]["is_superuser"], true);
    node.ctl(&["users", "import", &saved, "--group", "misspelt"]).has("no source of authentication").fails();
}

#[test]
fn a_list_replaces_all_rules_of_a_user_and_commands_change_the_same_rules() {
    let nodes = cluster(2);
    let (node, other) = (&nodes[0], &nodes[1]);
    node.ctl(&["acl", "add", "username", "joe", "old", "pub", "deny"]).ok();
    let rules = json!([
        {"topic": "a/${username}-x", "action": "pubsub", "access": "allow"},
        {"topic": "eq #", "action": "sub", "access": "deny", "qos": [1]},
        {"topic": "a/#", "action": "pubsub", "access": "deny"},
    ]);
    assert_eq!(call(node, "PUT acl_lists/username/joe", json!({"rules": rules}))["code"], 0);
    until("the other node has the list", || {
        call(other, "GET acl_lists/username/joe", Value::Null)["data"]["rules"] == rules
    });
    let allowed = |node| ["old", "a/joe-x", "a/b"].map(|topic| may_publish(node, "joe", "", topic));
    assert_eq!(allowed(other), [true, true, false]);
    other.ctl(&["acl", "add", "username", "joe", "a/b", "pub", "allow"]).ok();
    other.ctl(&["acl", "del", "username", "joe", "a/${username}-x"]).ok();
    assert_eq!(allowed(other), [true, false, true]);
    let shown = other.json(&["acl", "show", "username", "joe"]);
    assert!(shown.as_array().unwrap().iter().map(|rule| &rule["topic"]).eq(["a/b", "eq #", "a/#"]), "{shown}");

    let invalid = json!({"rules": [rules[0], {"topic": "a/#/b", "action": "pub", "access": "deny"}]});
    let refusal = call(other, "PUT acl_lists/username/joe", invalid);
    assert!(refusal["message"].as_str().unwrap().contains("rule 2"), "{refusal}");
    assert_eq!(other.json(&["acl", "list"]), shown);
    call(other, "DELETE acl_lists/username/joe", Value::Null);
    until("all rules are gone", || node.ctl(&["acl", "list"]).ok().is_empty());
}

#[test]
fn bans_of_networks_and_patterns_end_connections_on_all_nodes() {
    let nodes = cluster(2);
    let (node, other) = (&nodes[0], &nodes[1]);
    let mut spared = other.connect("my-test-1").username("joe").open();
    for (kind, who, id, user) in [("clientid_re", "^test-", "test-1", "joe"), ("username_re", "(?i)bot$", "c", "a-Bot")]
    {
        let mut client = other.connect(id).username(user).open();
        node.ctl(&["banned", "add", kind, who]).ok();
        client.ended();
        assert_eq!(other.connect(id).username(user).refused(), BANNED);
    }
    node.ctl(&["banned", "add", "clientid_re", "("]).has("regular expression").fails();
    spared.ping();
    node.ctl(&["banned", "add", "peerhost_net", "127.1.2.3/8"]).ok();
    spared.ended();
    assert_eq!(other.connect("any").refused(), BANNED);
    other.ctl(&["banned", "list"]).has("peerhost_net  127.0.0.0/8").ok();
    other.ctl(&["banned", "del", "peerhost_net", "127.0.0.0/8"]).ok();
    other.client("any").ping();
}

#[test]
fn an_export_has_superusers_hashes_lists_and_all_bans() {
    let (mut node, mut new) = (Node::new(), Node::new());
    let users =
        file(&node, "users.csv", format!("user_id,password_hash,salt,is_superuser\nann,{DIGEST},256,true").as_bytes());
    node.start().ctl(&["users", "import", &users, "--hash", "sha256,salt"]).ok();
    let rules = json!([{"topic": "a", "action": "pub", "access": "allow"}, {"topic": "#", "action": "pubsub", "access": "deny"}]);
    call(&node, "PUT acl_lists/$all", json!({"rules": rules}));
    node.ctl(&["banned", "add", "clientid_re", "^test-"]).ok();
    let name = node.json(&["data", "export"])["filename"].as_str().unwrap().to_owned();
    let saved =
        file(&new, "saved.json", call(&node, &format!("GET data/file/{name}"), Value::Null).to_string().as_bytes());
    new.start().ctl(&["data", "import", &saved]).ok();
    assert_eq!(call(&new, "GET acl_lists/$all", Value::Null)["data"]["rules"], rules);
    assert!(may_publish(&new, "ann", "sha", "b") && !may_publish(&new, "joe", "", "b"));
    assert_eq!(new.connect("test-1").refused(), BANNED);
}

#[test]
fn the_bans_of_a_file_are_in_force_before_clients_connect() {
    let mut node = Node::new();
    node.set("ban_bootstrap_file", &file(&node, "bans.csv", b"as,who\nclientid,a\nclientid_re,(\n"));
    node.emqx(&["check_conf"]).has("bans.csv, line 3").fails();
    file(&node, "bans.csv", b"as,who,until\nclientid_re,^a,\nclientid,b,1\n");
    assert_eq!(node.start().connect("a1").refused(), BANNED);
    node.client("b").ping();
}
