//! Each way out of a node with its way back in, at sizes that do not fit into the body of another request.

use std::fs;

use serde_json::{Value, json};

use crate::http_api::{API, send};
use crate::node::{Node, cluster};
use crate::rest_of_4_4::ask;

/// The hash of `public`, as EMQ X 4.4 exports it.
const HASH: &str = "c2FsdGYyZWY3ZjlhZWRiMmMzYjUwNDBiYzE2NjkxYTExNzc3NThhOTJhZDkxZTFlZTc3NzcwMjE1YTMzMmJmNjA5OWY=";

/// Returns an export of 4.4 with the users `d0`, `d1` and so on, and an ACL rule for each.
fn fleet(count: usize) -> Value {
    let user = |n| json!({"login": format!("d{n}"), "type": "username", "password": HASH, "created_at": 1});
    let rule = |n| json!({"type": "username", "type_value": format!("d{n}"), "topic": "#", "action": "pub", "access": "allow"});
    json!({"version": "4.4", "auth_mnesia": Value::from_iter((0..count).map(user)), "acl_mnesia": Value::from_iter((0..count).map(rule))})
}

/// Returns a figure of the node's process, in MB.
fn memory(node: &Node, name: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    line.trim_matches(|c: char| !c.is_ascii_digit()).parse::<u64>().unwrap() >> 10
}

/// Runs `work`, and returns by how many MB the peak of the node's memory was above its start. The pages of the program do not count.
fn growth(node: &Node, work: impl FnOnce()) -> u64 {
    // The first login hashes a password, which takes 19 MB.
    ask(node, "GET brokers", "");
    send(node, API, "admin:public", "GET /api/v4/brokers", "");
    fs::write(format!("/proc/{}/clear_refs", node.pid()), "5").unwrap();
    let before = memory(node, "RssAnon");
    work();
    memory(node, "VmHWM").saturating_sub(before + memory(node, "RssFile"))
}

#[test]
fn an_export_of_100_mb_is_downloaded_uploaded_and_imported_in_little_memory() {
    const MESSAGES: usize = 75;
    let (mut old, mut new) = (Node::new(), Node::named("new"));
    let (mut client, payload) = (old.start().client("writer"), "x".repeat(1_000_000));
    (0..MESSAGES).for_each(|n| client.retain(&format!("large/{n}"), &payload));
    ask(&old, "POST data/import", fleet(6_000));
    let (mut name, mut wrapped, mut raw) = Default::default();
    let grown = growth(&old, || {
        name = ask(&old, "POST data/export", "")["data"]["filename"].as_str().unwrap().to_owned();
        let get = |query| send(&old, API, "admin:public", &format!("GET /api/v4/data/file/{name}{query}"), "").body;
        (wrapped, raw) = (get(""), get("?raw=true"));
    });
    assert!(grown < 64 && raw.len() > 100_000_000, "{grown} MB for {} bytes", raw.len());
    assert!(raw == fs::read_to_string(old.root.join("data/backup").join(&name)).unwrap());

    new.start();
    let grown = growth(&new, || {
        assert_eq!(ask(&new, "POST data/file", &wrapped)["code"], 0);
        assert_eq!(ask(&new, "POST data/file?raw=true&filename=raw.json", &raw)["code"], 0);
        let done = ask(&new, "POST data/import", &wrapped)["data"].take();
        let counts = ["users", "rights", "retained messages"].map(|kind| done["imported"][kind].clone());
        assert_eq!((json!(counts), &done["skipped"]), (json!([6_000, 6_000, MESSAGES]), &json!({})));
    });
    assert!(grown < MESSAGES as u64 + 64, "{grown} MB");
    for name in [&name, "raw.json"] {
        assert!(raw == fs::read_to_string(new.root.join("data/backup").join(name)).unwrap(), "{name}");
    }
    let mut device = new.connect("d").login("d5999", "public").open();
    assert_eq!(device.publish_with("t", "", 1, false, vec![]) & 0x80, 0);
}

#[test]
fn a_large_file_of_another_node_is_imported() {
    let nodes = cluster(2);
    assert_eq!(ask(&nodes[0], "POST data/file?raw=true&filename=fleet.json", fleet(8_000))["code"], 0);
    let done = ask(&nodes[1], "POST data/import", json!({"filename": "fleet.json", "node": nodes[0].name}));
    assert_eq!(done["data"]["imported"], json!({"rights": 8_000, "users": 8_000}), "{done}");
}

#[test]
fn a_fault_in_the_last_batch_cancels_the_whole_import() {
    let (mut node, mut export) = (Node::new(), fleet(6_000));
    export["apps"] = json!([{"id": "ci", "secret": "secret", "status": true}]);
    export["flockmq"] = json!({"retained": [{"topic": "t", "payload": "eA==", "qos": 0, "created_at": "today"}]});
    let answer = ask(node.start(), "POST data/import", &export);
    assert_eq!(answer["message"], "the field created_at of the retained message t cannot be read", "{answer}");
    let text = fleet(6_000).to_string();
    let answer = ask(&node, "POST data/import", &text[..text.len() - 1]);
    assert!(answer["cause"].as_str().is_some_and(|it| it.starts_with("it is not JSON: EOF")), "{answer}");
    assert_eq!(
        [ask(&node, "GET auth_username", "")["data"].take(), ask(&node, "GET acl", "")["data"].take()],
        [json!([]), json!([])]
    );
    assert!(!ask(&node, "GET apps", "").to_string().contains("\"ci\""));
}

#[test]
fn the_settings_of_an_export_count_for_its_messages_and_a_missing_certificate_cancels_all() {
    let (mut old, mut new) = (Node::new(), Node::named("new"));
    new.start().ctl(&["conf", "set", "retainer.max_payload_size=1KB"]).ok();
    old.start().ctl(&["conf", "set", "retainer.max_payload_size=5KB"]).ok();
    old.client("writer").retain("wide", &"x".repeat(3_000));
    ask(&old, "POST data/import", fleet(1));
    let name = old.json(&["data", "export"])["filename"].take();
    let file = old.root.join("data/backup").join(name.as_str().unwrap());

    let mut export: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    for (key, value) in [
        ("", &*format!("127.0.0.1:{}", new.port(6))),
        (".certfile", "etc/certs/gone.pem"),
        (".keyfile", "etc/certs/gone.key"),
    ] {
        export["flockmq"]["settings"][format!("listener.ssl.second{key}")] = value.into();
    }
    let broken = old.root.join("broken.json");
    fs::write(&broken, export.to_string()).unwrap();
    new.ctl(&["data", "import", broken.to_str().unwrap()]).has("nothing is imported").has("gone.").fails();
    assert!(new.retained().is_empty() && ask(&new, "GET auth_username", "")["data"] == json!([]));

    let done = new.json(&["data", "import", file.to_str().unwrap()]);
    assert_eq!((&done["imported"]["settings"], &done["skipped"]), (&json!(1), &json!({})), "{done}");
    assert_eq!(new.retained(), ["wide"]);
}

#[test]
fn a_node_that_does_not_run_takes_a_long_export_in_parts() {
    let mut node = Node::new();
    let (file, mut export) = (node.root.join("export.json"), fleet(2_500));
    let root = json!({"hash": "emqx4:plain:73616c7478", "created_at": 1, "is_superuser": true});
    export["flockmq"] = json!({"users": [{"group": "", "type": "username", "login": "d7", "user": root}]});
    fs::write(&file, export.to_string()).unwrap();
    fs::create_dir_all(node.root.join("data")).unwrap();
    fs::write(node.root.join("data/loaded_plugins"), "{emqx_auth_mnesia, true}.\n{emqx_dashboard, true}.\n").unwrap();
    node.emqx(&["import-4.4", "--yes", file.to_str().unwrap()]).has("users: 2500\n").has("ACL rules: 2500\n").ok();
    node.start().connect("d").login("d2499", "public").open();
    assert_eq!(ask(&node, "GET auth_username/d7", "")["data"]["is_superuser"], true);
}
