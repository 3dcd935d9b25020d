//! Logins to `/api/v5`: API keys, tokens and roles.

use std::net::TcpStream;

use serde_json::{Value, json};

use super::api::Api;
use super::installation;
use crate::http_api::API;
use crate::node::{Node, until};

/// Starts a node in the mode with this file of keys.
pub fn with_keys(keys: &str) -> Node {
    let mut node = installation::with_conf("api_key.bootstrap_file = \"etc/keys\"");
    installation::write(&node, "etc/keys", keys);
    node.start();
    node
}

/// Starts two nodes in the mode, which are no cluster yet.
pub fn two_nodes() -> [Node; 2] {
    [installation::new(), installation::new()].map(|mut node| {
        node.start();
        node
    })
}

#[test]
fn without_the_setting_there_is_no_api_v5() {
    let mut node = Node::new();
    node.start();
    node.ctl(&["mgmt", "insert", "tool", "Tool"]).ok();
    node.ctl(&["mgmt", "secret", "tool", "tool-secret"]).ok();
    let (open, key) = (Api::open(&node), Api::key(&node, "tool:tool-secret"));
    let login = json!({"username": "admin", "password": "public"});
    let statuses = [open.get("status"), open.get("/status"), open.post("login", login), key.get("nodes")];
    assert_eq!(statuses.map(|reply| reply.status), [404; 4]);
    assert_eq!(key.get("/api/v4/nodes").status, 401, "an application has its own port");

    node.ctl(&["conf", "set", "dashboard.api_v5", "on"]).ok();
    assert_eq!(key.get("nodes").expect(200)[0]["node"], node.name);
    assert_eq!(Api::admin(&node).get("api_key/Tool").expect(200)["api_key"], "tool");
}

#[test]
fn the_file_of_keys_is_read_at_each_start() {
    let mut node =
        with_keys("\u{feff}first.key:one\r\n\r\nbroken\r\nboards:two:viewer\r\nodd:three:publisher\r\nlast:four");
    let status = |node: &Node, login| Api::key(node, login).get("nodes").status;
    let logins = ["first.key:one", "boards:two", "last:four", "odd:three", "odd:three:publisher", "admin:public"];
    assert_eq!(logins.map(|login| status(&node, login)), [200, 200, 200, 401, 401, 401]);
    assert_eq!(Api::key(&node, "boards:two").delete("authorization/cache").status, 403);
    node.logs("the role is not viewer, operator or administrator");
    assert!(!node.console().contains("three"), "{}", node.console());
    assert!(TcpStream::connect(("127.0.0.1", node.port(API))).is_err(), "the port of applications is closed");

    let keys = Api::admin(&node).get("api_key").expect(200);
    assert_eq!(keys.as_array().unwrap().len(), 3, "there is no default application: {keys}");
    node.stop();
    installation::write(&node, "etc/keys", "last:five\n");
    node.start();
    assert_eq!(["last:five", "last:four", "first.key:one"].map(|login| status(&node, login)), [200, 401, 200]);
    assert_eq!(Api::admin(&node).get("api_key").expect(200), keys, "names and times stay");
}

#[test]
fn a_key_works_until_it_is_locked_expired_or_deleted() {
    let node = with_keys("");
    let admin = Api::admin(&node);
    let made = admin.post("api_key", json!({"name": "boards", "desc": "d"})).expect(200);
    let key =
        Api::key(&node, &format!("{}:{}", made["api_key"].as_str().unwrap(), made["api_secret"].as_str().unwrap()));
    admin.post("api_key", json!({"name": "boards"})).refused(400, "BAD_REQUEST");
    for (change, status) in [
        (json!({"enable": false}), 401),
        (json!({"enable": true, "expired_at": "2035-01-01T00:00:00Z"}), 200),
        (json!({"expired_at": "2020-01-01T00:00:00Z"}), 401),
        (json!({}), 200),
    ] {
        let changed = admin.put("api_key/boards", change.clone()).expect(200);
        assert_eq!((&changed["desc"], &changed["api_secret"]), (&json!("d"), &Value::Null));
        assert_eq!([key.get("stats").status, key.get("/api/v4/stats").status], [status; 2], "{change}");
    }
    admin.delete("api_key/boards").expect(204);
    key.get("stats").refused(401, "BAD_API_KEY_OR_SECRET");
    admin.get("api_key/boards").refused(404, "NOT_FOUND");
}

#[test]
fn keys_reach_no_accounts_through_either_api() {
    let node = with_keys("tool:tool-secret");
    let (key, user) = (Api::key(&node, "tool:tool-secret"), Api::key(&node, "admin:public"));
    user.get("nodes").refused(401, "BAD_API_KEY_OR_SECRET");
    for api in [&user, &Api::admin(&node)] {
        assert_eq!(api.get("/api/v4/apps").expect(200)["data"][0]["app_id"], "tool");
    }
    assert_eq!(Api::open(&node).get("/").status, 200, "the dashboard is there");
    for (method, path) in
        [("GET", "users"), ("POST", "api_key"), ("POST", "users/admin/change_pwd"), ("GET", "%75sers")]
    {
        key.send_json(method, path, &json!({})).refused(401, "API_KEY_NOT_ALLOW");
    }
    let file = key.post("/api/v4/data/export", json!({})).expect(200)["data"]["filename"].take();
    let download = format!("GET /api/v4/data/file/{}", file.as_str().unwrap());
    for request in [
        "GET /api/v4/apps",
        "POST /api/v4//users",
        "PUT /api/v4/change_pwd/admin",
        "POST /api/v4/data/import",
        "POST /api/v4/settings/undo",
        &download,
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        assert_eq!(key.send_json(method, path, &json!({})).status, 403, "{request}");
    }
    let set = |name: &str, value: &str| key.put("/api/v4/settings", json!({"set": {name: value}})).expect(200);
    for name in
        ["dashboard.default_user.password", "management.default_application.enable", "backup.key", "backup.target"]
    {
        assert!(set(name, "on")["message"].as_str().unwrap().contains("an API key cannot change"), "{name}");
    }
    assert_eq!(set("log.level", "error")["code"], 0);
}

#[test]
fn a_role_gets_no_more_than_from_version_4_and_changes_are_audited() {
    let node = with_keys("");
    let admin = Api::admin(&node);
    let [viewer, operator] = ["viewer", "operator"].map(|role| {
        admin.post("users", json!({"username": role, "password": "secret-123", "role": role})).expect(200);
        Api::user(&node, role, "secret-123")
    });
    let password = json!({"old_pwd": "public", "new_pwd": "other-secret1"});
    for (method, path, body, statuses) in [
        ("GET", "clients", Value::Null, [200, 200]),
        ("POST", "publish", json!({"topic": "t", "payload": "payload-text"}), [403, 202]),
        ("POST", "banned", json!({"as": "clientid", "who": "spam"}), [403, 200]),
        ("POST", "authentication", json!({}), [403, 403]),
        ("POST", "rules", json!({}), [403, 403]),
        ("GET", "api_key", Value::Null, [403, 403]),
        ("GET", "data/files", Value::Null, [403, 403]),
        ("POST", "users/admin/change_pwd", password, [403, 403]),
    ] {
        assert_eq!([&viewer, &operator].map(|api| api.send_json(method, path, &body).status), statuses, "{path}");
    }
    let change =
        |old: &str| viewer.post("users/viewer/change_pwd", json!({"old_pwd": old, "new_pwd": "other-secret1"}));
    change("wrong").refused(400, "ERROR_PWD_NOT_MATCH");
    change("secret-123").expect(204);
    viewer.get("clients").refused(401, "BAD_TOKEN");
    admin.delete("users/admin").refused(400, "NOT_ALLOWED");
    admin.delete("users/operator").expect(204);
    operator.get("clients").refused(401, "BAD_TOKEN");

    let audit = admin.get("/api/v4/audit").expect(200)["data"].take();
    let bans = audit.as_array().unwrap().iter().filter(|entry| entry["path"] == "/api/v5/banned");
    let bans: Vec<_> =
        bans.map(|it| json!([it["account"], it["status"], it["code"], it["details"]["items"][0]["who"]])).collect();
    assert_eq!(bans, [json!(["operator", 200, 0, "spam"]), json!(["viewer", 403, null, null])]);
    assert!(["secret", "payload-text", "/publish"].iter().all(|text| !audit.to_string().contains(text)), "{audit}");
}

#[test]
fn logins_have_the_guards_of_version_4() {
    let node = with_keys("tool:tool-secret");
    let login = |api: &Api, password: &str| api.post("login", json!({"username": "admin", "password": password}));
    let open = Api::open(&node);
    let outside = open.with_header("X-Forwarded-For", "192.0.2.1");
    assert!(login(&outside, "public").refused(401, "BAD_USERNAME_OR_PWD").contains("admins passwd admin NEW"));
    let of_other_site = Api::key(&node, "tool:tool-secret").with_header("Sec-Fetch-Site", "cross-site");
    of_other_site.delete("authorization/cache").refused(403, "FORBIDDEN");
    assert!(open.get("nodes").head.contains("www-authenticate: basic"));
    login(&open, &"x".repeat(17_000)).refused(413, "BAD_REQUEST");
    until("wrong passwords are slowed down", || login(&open, "wrong").status == 429);
}

#[test]
fn a_line_with_the_password_public_counts_only_on_the_host() {
    let node = with_keys("");
    let login = |api: &Api| api.post("login", json!({"username": "admin", "password": "public"})).status;
    // A request that names the node as a sibling container does is not local.
    assert_eq!(login(&Api::open(&node).with_header("Host", "emqx:18083")), 401);
    assert_eq!(login(&Api::open(&node)), 200);
}

#[test]
fn without_a_line_the_password_is_random() {
    let mut node = installation::new();
    let base = std::fs::read_to_string(node.root.join("etc/base.hocon")).unwrap();
    std::fs::write(node.root.join("etc/base.hocon"), base.replace("dashboard.default_password", "#")).unwrap();
    node.start();
    Api::open(&node).post("login", json!({"username": "admin", "password": "public"})).expect(401);
    Api::user(&node, "admin", node.ctl(&["admins", "password"]).ok()).get("nodes").expect(200);
}

#[test]
fn a_token_holds_on_all_nodes_until_its_logout_or_its_end() {
    let nodes = two_nodes();
    let [first, second] = &nodes;
    second.join(first);
    let token = Api::admin(first);
    token.at(second).get("nodes").expect(200);
    token.at(second).post("logout", json!({"username": "other"})).refused(401, "WRONG_TOKEN_OR_USERNAME");
    token.at(second).post("logout", json!({"username": "admin"})).expect(204);
    token.get("nodes").refused(401, "BAD_TOKEN");

    let token = Api::admin(first);
    first.ctl(&["conf", "set", "dashboard.token_expired_time", "1s"]).ok();
    let short = Api::admin(first).at(second);
    until("the token ends", || short.get("nodes").json()["code"] == "TOKEN_TIME_OUT");
    token.at(second).get("nodes").expect(200);
    first.ctl(&["admins", "passwd", "admin", "longer-secret1"]).ok();
    until("the new password ends the token", || token.at(second).get("nodes").status == 401);
}
