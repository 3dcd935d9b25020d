//! The topic tree: levels of retained topics, the deletion of a branch, and watches of live traffic (decisions/management.md#the-topic-tree).

use std::net::TcpStream;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::http_api::{DASHBOARD, exchange_with, send};
use crate::node::{Node, cluster, until, until_within};
use crate::tenants::{PASSWORD, add_account, add_tenant, add_user, await_user, ctl, device};

const ADMIN: &str = "admin:public";
const DELETE: &str = "POST /api/v4/retainer/tree/delete?yes=true";
const WATCH: &str = "POST /api/v4/messages/watches";

/// A node and a login.
struct Api<'a>(&'a Node, &'a str);

impl Api<'_> {
    fn ask(&self, request: &str, body: Value) -> Value {
        send(self.0, DASHBOARD, self.1, request, &body.to_string()).json()
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        let mut answer = self.ask(&format!("GET /api/v4/{path}"), json!({}));
        assert_eq!(answer["code"], 0, "{path}: {answer}");
        answer["data"].take()
    }

    fn count(&self, prefix: &str) -> Value {
        self.get(&format!("retainer/tree?prefix={prefix}"))["count"].take()
    }

    /// Starts a watch, and returns its path.
    fn watch(&self, filter: &str) -> String {
        format!("messages/watches/{}", self.ask(WATCH, json!({"topic": filter}))["data"]["id"].as_str().unwrap())
    }

    /// Reads a watch until it has counted so many messages. Returns them as sorted lines.
    fn watched(&self, path: &str, count: u64) -> Vec<String> {
        let (mut lines, mut counted) = (Vec::new(), 0);
        until("the watch has the messages", || {
            let traffic = self.get(path);
            counted += traffic["count"].as_u64().unwrap();
            assert_eq!(traffic["sampled"], false);
            for topic in items(&traffic["topics"]) {
                assert!(topic["rate"].as_f64() > Some(0.0));
                let line = |it: &Value| format!("{} {} {}", text(&topic["topic"]), payload(it), text(&it["publisher"]));
                lines.extend(items(&topic["messages"]).map(line));
            }
            counted >= count
        });
        lines.sort();
        lines
    }
}

/// The first login on a node needs a slow hash, which on a busy machine outlasts the lease of a watch.
fn logged_in_cluster(count: usize) -> Vec<Node> {
    let nodes = cluster(count);
    nodes.iter().for_each(|node| _ = Api(node, ADMIN).count(""));
    nodes
}

fn items(list: &Value) -> std::slice::Iter<'_, Value> {
    list.as_array().unwrap().iter()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn payload(message: &Value) -> String {
    String::from_utf8(STANDARD.decode(text(&message["payload"])).unwrap()).unwrap()
}

fn rows(level: &Value) -> Vec<String> {
    let row = |it: &Value| format!("{}:{}:{}", text(&it["topic"]), it["below"], payload(&it["message"]));
    items(&level["branches"]).map(row).collect()
}

#[test]
fn the_pages_of_a_level_may_come_from_different_nodes() {
    let nodes = logged_in_cluster(2);
    let (apis, mut client) = ([0, 1].map(|n| Api(&nodes[n], ADMIN)), nodes[0].client("c"));
    client.send_publish("big", &vec![0xFF; 500_000], 0, true, Vec::new());
    for topic in ["/x", "$own/x", "p/", "p//x", "p/a", "p/a!", "p/a/1", "p/a/2/3", "p/温 &%"] {
        client.retain(topic, "v");
    }
    until("the other node has them", || apis[1].count("p/") == 7);
    let (mut all, mut cursor) = (Vec::new(), json!(""));
    while let Some(from) = cursor.as_str() {
        let mut page = apis[all.len() % 2].get(&format!("retainer/tree?prefix=p/&limit=1&cursor={from}"));
        assert_eq!(rows(&page).len(), 1);
        all.extend(rows(&page));
        cursor = page["cursor"].take();
    }
    assert_eq!(all, ["p/:1:v", "p/a:2:v", "p/a!:0:v", "p/温 &%:0:v"]);
    let top = apis[0].get("retainer/tree");
    let names = items(&top["branches"]).map(|it| text(&it["topic"])).filter(|name| *name != "$SYS");
    assert_eq!(Vec::from_iter(names), ["$own", "", "big", "p"]);
    let listed = apis[0].get("retainer/tree?prefix=bi")["branches"][0]["message"].take();
    for message in [listed, apis[0].get("retainer/messages/big?bytes=256")] {
        assert_eq!(message["payload"], STANDARD.encode([0xFF; 256]));
        assert_eq!(message["size"], 500_000);
    }
    assert_eq!(apis[0].ask("GET /api/v4/retainer/tree?cursor=!", json!({}))["code"], 108);
}

#[test]
fn an_operator_deletes_a_large_branch_after_a_dry_run() {
    let nodes = logged_in_cluster(2);
    let ([api, other], mut client) = ([0, 1].map(|n| Api(&nodes[n], ADMIN)), nodes[0].client("c"));
    (0..5_000).for_each(|n| _ = client.send_publish(&format!("old/{n}"), b"x", 0, true, Vec::new()));
    ["old", "old!", "old0", "older/x"].iter().for_each(|topic| client.retain(topic, "x"));
    until("the other node has them", || other.count("old") == 5_004);
    let [viewer, operator] = ["viewer", "operator"].map(|role| {
        ctl(&nodes[0], &format!("admins add {role} {PASSWORD} --role {role}")).ok();
        format!("{role}:{PASSWORD}")
    });
    let mut body = json!({"topic": "old/#", "dry_run": false});
    for request in [DELETE, WATCH, &format!("GET /api/v4/{}", api.watch("#"))] {
        assert_eq!(send(&nodes[0], DASHBOARD, &viewer, request, &body.to_string()).status, 403, "{request}");
    }
    for topic in ["", "#", "old", "+/#"] {
        assert_eq!(api.ask(DELETE, json!({"topic": topic, "dry_run": false}))["code"], 115);
    }
    assert_eq!(api.ask(DELETE, json!({"topic": "old/#", "dryrun": true}))["code"], 107);
    assert_eq!(api.ask(DELETE, json!({"topic": "old/#", "dry_run": true}))["data"]["matched"], 5_001);
    assert_eq!(Api(&nodes[0], &viewer).count("old"), 5_004);
    let mut deleted = 0;
    until("the branch is deleted", || {
        let answer = Api(&nodes[0], &operator).ask(DELETE, body.clone());
        deleted += answer["data"]["deleted"].as_u64().unwrap();
        body["cursor"] = answer["data"]["cursor"].clone();
        body["cursor"].is_null()
    });
    assert_eq!(deleted, 5_001);
    assert_eq!(rows(&other.get("retainer/tree?prefix=old")), ["old!:0:x", "old0:0:x", "older:1:"]);
    let entry = api.get("audit")[0].take();
    assert_eq!(entry["account"], "operator");
    assert_eq!(entry["details"]["items"], json!([{"topic": "old/#", "dry_run": false}]));
}

#[test]
fn a_watch_sees_each_message_once_and_is_no_subscriber() {
    let nodes = logged_in_cluster(3);
    let mut subscriber = nodes[0].client("s");
    subscriber.subscribe("w/heard", 0);
    nodes[1].routes("w/heard", &nodes[0]);
    let path = Api(&nodes[0], ADMIN).watch("w/#");
    for (n, node) in nodes.iter().enumerate() {
        let mut client = node.client(&format!("c{n}"));
        client.publish("outside", "x", 1);
        assert_eq!(client.publish_with("w/t", "x", 1, false, Vec::new()), 0x10, "no matching subscribers");
    }
    assert_eq!(Api(&nodes[1], ADMIN).watched(&path, 3), ["w/t x c0", "w/t x c1", "w/t x c2"]);
    nodes[1].client("c").publish("w/heard", "y", 1);
    assert_eq!(subscriber.message().text(), "y");
    assert_eq!(Api(&nodes[2], ADMIN).watched(&path, 1), ["w/heard y c"]);
    Api(&nodes[2], ADMIN).ask(&format!("DELETE /api/v4/{path}"), json!({}));
    assert!(nodes.iter().all(|node| Api(node, ADMIN).get("messages/watches") == json!([])));
}

#[test]
fn a_flood_is_sampled_and_the_focus_stays_complete() {
    let nodes = logged_in_cluster(2);
    let (api, mut client) = (Api(&nodes[0], ADMIN), nodes[1].client("c"));
    let path = api.watch("f/#") + "?focus=f/focus";
    api.get(&path);
    let mut traffic = Value::Null;
    until("the sampler pauses", || {
        (0..6_000).for_each(|n| _ = client.send_publish(&format!("f/{n}"), &[b'x'; 200], 0, false, Vec::new()));
        assert_eq!(client.publish_with("f/focus", &"y".repeat(5_000), 1, false, Vec::new()), 0x10);
        traffic = api.get(&path);
        traffic["estimated"] == true
    });
    assert!(traffic["sampled"] == true && traffic.to_string().len() < 300_000);
    let focus = items(&traffic["topics"]).find(|it| it["topic"] == "f/focus").unwrap();
    assert_eq!(payload(&focus["messages"][0]).len(), 5_000);
    until("the sampler resumes", || {
        client.publish("f/later", "x", 1);
        api.get(&path)["topics"][0]["topic"] == "f/later"
    });
}

#[test]
fn watches_are_limited_and_end_without_a_reader() {
    let mut nodes = logged_in_cluster(2);
    let paths = Vec::from_iter((0..8).map(|n| Api(&nodes[0], ADMIN).watch(&format!("t/{n}"))));
    assert_eq!(Api(&nodes[1], ADMIN).ask(WATCH, json!({"topic": "#"}))["message"], "too_many_watches");
    nodes[0].kill();
    let api = Api(&nodes[1], ADMIN);
    until_within(Duration::from_secs(60), "only the watch with a reader is left", || {
        assert_eq!(api.ask(&format!("GET /api/v4/{}", paths[7]), json!({}))["meta"]["silent"], json!([nodes[0].name]));
        api.get("messages/watches") == json!([{"topic": "t/7"}])
    });
    assert_eq!(api.ask(&format!("GET /api/v4/{}", paths[0]), json!({}))["message"], "not_found");
    assert_eq!(api.ask(WATCH, json!({"topic": "a/#/b"}))["code"], 115);
}

#[test]
fn a_tenant_has_a_tree_of_its_own() {
    let nodes = logged_in_cluster(2);
    let logins = ["acme", "bolt"].map(|tenant| {
        add_tenant(&nodes[0], tenant);
        add_user(&nodes[0], tenant, tenant);
        add_account(&nodes[0], tenant, tenant, "operator")
    });
    await_user(&nodes, "bolt");
    let [acme, bolt, platform] = [logins[0].as_str(), logins[1].as_str(), ADMIN].map(|login| Api(&nodes[0], login));
    let mut devices = ["acme", "bolt"].map(|tenant| (device(&nodes[1], tenant, "pump").open(), tenant));
    assert!(acme.count("") == 0 && bolt.count("") == 0);
    let path = acme.watch("#");
    platform.ask("POST /api/v4/mqtt/publish", json!({"topic": "$tenants/acme", "payload": "x", "retain": true}));
    devices.iter_mut().for_each(|(client, tenant)| client.retain("a/b", tenant));
    assert_eq!(acme.watched(&path, 1), ["a/b acme pump"]);
    assert_eq!(bolt.ask(&format!("GET /api/v4/{path}"), json!({}))["message"], "not_found");
    assert_eq!(bolt.get("messages/watches"), json!([]));
    assert_eq!(platform.get("messages/watches"), json!([{"topic": "$tenants/acme/#"}]));
    until("the first node has the messages", || platform.count("$tenants/") == 3);
    assert_eq!(rows(&acme.get("retainer/tree")), ["a:1:"]);
    let deleted = acme.ask(DELETE, json!({"topic": "a/#", "dry_run": false}));
    assert_eq!(deleted["data"], json!({"matched": 1, "examples": ["a/b"], "deleted": 1, "cursor": null}));
    assert_eq!(rows(&bolt.get("retainer/tree?prefix=a/")), ["a/b:0:bolt"]);
}

#[test]
fn huge_topics_hide_no_others() {
    let node = &logged_in_cluster(1)[0];
    let (api, mut client) = (Api(node, ADMIN), node.client("c"));
    let long = ["a", "b"].map(|name| format!("t/{name}{}", "x".repeat(65_300)));
    let watch = api.watch("t/#");
    for huge in [&long[..], &[format!("t/c{}", "\"".repeat(65_000))][..]] {
        huge.iter().for_each(|topic| client.retain(topic, "v"));
        client.retain("t/good", "v");
        until("the watch shows it", || items(&api.get(&watch)["topics"]).any(|it| it["topic"] == "t/good"));
    }
    let first = api.get("retainer/tree?prefix=t/&limit=3");
    assert_eq!(rows(&api.get(&format!("retainer/tree?prefix=t/&cursor={}", text(&first["cursor"])))), ["t/good:0:v"]);
}

#[test]
fn a_viewer_reads_topics_that_are_too_long_for_an_address() {
    let node = &logged_in_cluster(1)[0];
    ctl(node, &format!("admins add reader {PASSWORD} --role viewer")).ok();
    let post = |header: &str, path: &str, body: Value| {
        let headers = format!("Authorization: Basic {}{header}", STANDARD.encode(format!("reader:{PASSWORD}")));
        let stream = TcpStream::connect(("127.0.0.1", node.port(DASHBOARD))).unwrap();
        exchange_with(stream, &headers, &format!("POST /api/v4/{path}"), &body.to_string())
    };
    let read = |path: &str, body: Value| post("\r\nX-HTTP-Method-Override: GET", path, body).json()["data"].take();
    let (prefix, mut client) = ("é".repeat(32_000), node.client("c"));
    ["a", "b"].iter().for_each(|name| client.retain(&format!("{prefix}{name}"), name));
    let first = read("retainer/tree", json!({"limit": 1, "prefix": "é"}));
    let second = read("retainer/tree", json!({"prefix": "é", "cursor": first["cursor"]}));
    assert!(second["branches"][0]["topic"] == format!("{prefix}b"));
    assert_eq!(read("retainer/message", json!({"topic": format!("{prefix}a")}))["payload"], STANDARD.encode("a"));
    let deletion = json!({"topic": format!("{prefix}a/#"), "dry_run": false});
    assert_eq!(post("", "retainer/tree/delete", deletion.clone()).status, 403);
    assert_eq!(post("\r\nX-HTTP-Method-Override: GET", "retainer/tree/delete", deletion).status, 404);
    assert_eq!(read("retainer/tree", json!({"prefix": prefix}))["count"], 2);
}
