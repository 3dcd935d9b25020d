//! Exports, imports, backups and the audit, with exports of EMQ X 4.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::http_api::{API, Answer, DASHBOARD, send};
use crate::node::{Node, until};
use crate::rules::receiver::Receiver;

/// An export as EMQ X 4.4.19 writes it: a line, lists of all plugins, addresses as character codes. The hashes are of `public`.
const OF_4_4: &str = r#"{"version":"4.4","rules":[{"id":"rule:837208","rawsql":"SELECT * FROM \"t/#\"","actions":[{"id":"inspect_1","name":"inspect","fallbacks":[],"args":{}}],"enabled":true,"description":""}],"resources":[{"id":"resource:1","type":"web_hook","config":{"url":"RECEIVER"},"created_at":null,"description":""}],"blacklist":[{"who":{"peerhost":[49,57,50,46,48,46,50,46,55]},"by":"user","reason":"stolen","at":1600000000,"until":4000000000},{"who":{"clientid":"thief"},"by":"user","reason":"","at":1600000000,"until":4000000000}],"apps":[{"id":"ci","secret":"plain-secret","name":"CI","desc":"Builds","status":true,"expired":"undefined"}],"users":[{"username":"night","password":"c2FsdMkehZc87uBfAFmWWE8GenI=","tags":"on call"}],"auth_mnesia":[{"login":"joe","type":"username","password":"c2FsdGYyZWY3ZjlhZWRiMmMzYjUwNDBiYzE2NjkxYTExNzc3NThhOTJhZDkxZTFlZTc3NzcwMjE1YTMzMmJmNjA5OWY=","created_at":1600000000001}],"acl_mnesia":[{"type":"username","type_value":"joe","topic":"plant/#","action":"pubsub","access":"deny","created_at":1600000000002},{"type":"all","topic":"free/#","action":"pub","access":"allow","created_at":1600000000003}],"date":"2020-09-13 12:26:40"}"#;

/// The node connects to an imported resource, so the test starts one.
fn of_4_4() -> String {
    OF_4_4.replace("RECEIVER", &Receiver::start().url)
}

fn files(node: &Node) -> Vec<String> {
    let entries = fs::read_dir(node.root.join("data/backup")).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.sort();
    names
}

fn ask(node: &Node, login: &str, request: &str, body: &Value) -> Answer {
    send(node, DASHBOARD, login, request, &body.to_string())
}

#[test]
fn an_export_of_4_4_comes_in_whole_and_goes_on_to_another_cluster() {
    let (mut node, mut other) = (Node::new(), Node::named("other"));
    node.start();
    let post = |request: &str, body: &str| send(&node, API, "admin:public", request, body).json();
    let imported = post("POST /api/v4/data/import", &of_4_4());
    assert_eq!(imported["code"], 0, "{imported}");
    assert_eq!(imported["data"]["skipped"], json!({}));
    assert_eq!(imported["data"]["imported"]["rights"], 3, "publishing and subscribing are separate");

    let is_whole = |node: &Node| {
        node.connect("a").login("joe", "public").open();
        node.ctl(&["banned", "list"]).has("peerhost  192.0.2.7").has("clientid  thief").ok();
        node.ctl(&["rules", "list"]).has("rule:837208").ok();
        node.ctl(&["acl", "list"]).has("plant/#").has("free/#").ok();
        assert_eq!(send(node, API, "ci:plain-secret", "GET /api/v4/brokers", "").status, 200);
        assert_eq!(ask(node, "night:public", "GET /api/v4/brokers", &json!({})).status, 200);
        assert_eq!(ask(node, "night:Public", "GET /api/v4/brokers", &json!({})).status, 401);
    };
    is_whole(&node);

    ask(&node, "admin:public", "PUT /api/v4/users/night", &json!({"tags": "on call", "role": "viewer"}));
    node.client("pump").retain("plant/1/state", "on");
    let export = node.ctl(&["data", "export"]);
    export.has("Not in an export: sessions and their queues");
    let path = export.ok().strip_prefix("The emqx data has been successfully exported to ").unwrap();
    let path = PathBuf::from(path.strip_suffix('.').unwrap());
    let text = fs::read_to_string(&path).unwrap();
    assert!(!text.contains("plain-secret") && !text.contains("emqx4:"), "{text}");
    assert!(text.contains(r#""secret":"$argon2id$"#), "{text}");
    let renewed = format!(r#""username":"night","password":"{}"#, "JGFyZ29uMmlk");
    assert!(text.contains(&renewed), "the login has replaced the MD5 digest: {text}");
    let in_list = &send(&node, API, "admin:public", "GET /api/v4/data/export", "").json()["data"][0];
    assert_eq!((&in_list["node"], &in_list["size"]), (&json!(node.name), &json!(text.len())));
    assert_eq!(in_list["filename"], path.file_name().unwrap().to_str().unwrap());

    other.start();
    let path = path.to_str().unwrap();
    other.ctl(&["data", "import", path]).has("The emqx data has been imported successfully.").ok();
    is_whole(&other);
    let users = ask(&other, "admin:public", "GET /api/v4/users", &json!({})).json();
    let night = users["data"].as_array().unwrap().iter().find(|user| user["username"] == "night").unwrap();
    assert_eq!(night["role"], "viewer");
    other.ctl(&["retainer", "topics"]).has("plant/1/state").ok();
}

#[test]
fn files_go_to_and_from_a_node_by_name_only() {
    let mut node = Node::new();
    node.start();
    let call = |request: &str, body: Value| send(&node, API, "admin:public", request, &body.to_string()).json();
    let made = call("POST /api/v4/data/export", json!({}));
    let name = made["data"]["filename"].as_str().unwrap().to_owned();
    let file = call(&format!("GET /api/v4/data/file/{name}"), json!({}));
    assert_eq!((&file["filename"], &file["code"]), (&json!(name), &Value::Null));

    let upload =
        |filename: &str, file: &str| call("POST /api/v4/data/file", json!({"filename": filename, "file": file}));
    assert_eq!(upload("copy.json", &of_4_4()), json!({"code": 0, "data": {"node": node.name}}));
    for name in ["../copy.json", "/tmp/copy.json", "copy.txt"] {
        assert_eq!(upload(name, "{}"), json!({"message": "bad_filename"}), "{name}");
    }
    let half = upload("half.json", &OF_4_4[..90]);
    assert!(half["message"] == "bad_json" && half["cause"].to_string().contains("it is not JSON"), "{half}");
    assert_eq!(files(&node), ["copy.json", &name]);

    let import = |body: Value| call("POST /api/v4/data/import", body);
    assert_eq!(import(json!({"filename": "copy.json"}))["data"]["imported"]["users"], 1);
    assert_eq!(import(json!({"filename": "etc/emqx.conf"})), json!({"message": "not_found"}));
    assert_eq!(import(json!({"filename": "copy.json", "node": "emqx@none"})), json!({"message": "no_existent_node"}));
    let refused = import(json!({"version": "5.0", "users": []}));
    assert_eq!(refused, json!({"code": "unsupported_version", "message": "\"5.0\""}));
    let cause = "it is not an export of EMQ X: it has no version";
    assert_eq!(import(json!({"apps": []})), json!({"message": "import_failed", "cause": cause}));

    assert_eq!(call("DELETE /api/v4/data/file/copy.json", json!({})), json!({"code": 0}));
    assert_eq!(call("DELETE /api/v4/data/file/copy.json", json!({})), json!({"message": "not_found"}));
    assert_eq!(call("GET /api/v4/data/file/..%2F..%2Fetc%2Femqx.conf", json!({})), json!({"message": "not_found"}));
}

#[test]
fn exports_of_older_releases_and_of_editors_are_read() {
    let mut node = Node::new();
    node.start();
    let import = |name: &str, bytes: &[u8], more: &[&str]| {
        let path = node.root.join(name);
        fs::write(&path, bytes).unwrap();
        node.ctl(&[&["data", "import", path.to_str().unwrap()], more].concat())
    };
    // 4.2 does not say whether its logins are user names.
    let old = r#"{"version":"4.2","auth_clientid":[],"auth_username":[],"apps":[],"users":[],
        "auth_mnesia":[{"login":"ann","password":"c2FsdGYyZWY3ZjlhZWRiMmMzYjUwNDBiYzE2NjkxYTExNzc3NThhOTJhZDkxZTFlZTc3NzcwMjE1YTMzMmJmNjA5OWY=","is_superuser":false}],
        "acl_mnesia":[{"login":"ann","topic":"t","action":"sub","allow":true}]}"#;
    import("old.json", old.as_bytes(), &[]).has("auth.mnesia.as").fails();
    import("old.json", old.as_bytes(), &["--env", r#"{"auth.mnesia.as":"username"}"#]).ok();
    node.connect("a").login("ann", "public").open();

    // 4.0 has hashes without salt. Notepad saves UTF-16 with a byte-order mark, and people write numbers without quotes.
    let first = "{\"version\": 4.0,\r\n \"auth_username\": [{\"username\": \"bob\",\r\n \"password\": \"\
        ZWZhMWYzNzVkNzYxOTRmYTUxYTM1NTZhOTdlNjQxZTYxNjg1ZjkxNGQ0NDY5NzlkYTUwYTU1MWE0MzMzZmZkNw==\"}]}";
    let utf16: Vec<u8> = [0xFEFF].into_iter().chain(first.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    import("first.json", &utf16, &[]).ok();
    node.ctl(&["users", "list"]).has("ann").has("bob").ok();

    import("half.json", &OF_4_4.as_bytes()[..500], &[]).has("is not JSON").fails();
    import("five.json", br#"{"version": "5.0"}"#, &[]).has("\"5.0\"").fails();
    node.ctl(&["data", "import", "none.json"])
        .has("The emqx data import failed: not_found while reading none.json.")
        .fails();
    assert!(!node.ctl(&["users", "list"]).ok().contains("joe"), "nothing of the half file came in");
}

#[test]
fn a_ban_that_has_ended_since_its_export_lifts_no_later_one() {
    let node = &crate::node::cluster(1)[0];
    node.ctl(&["banned", "add", "clientid", "thief"]).ok();
    let ban = json!({"who": {"clientid": "thief"}, "by": "user", "reason": "", "at": 1600000000, "until": 1600000003});
    let file = node.root.join("old.json");
    fs::write(&file, json!({"version": "4.4", "blacklist": [ban]}).to_string()).unwrap();
    node.ctl(&["data", "import", file.to_str().unwrap()]).ok();
    assert_eq!(node.connect("thief").refused(), 0x8A);
}

#[test]
fn a_ban_in_milliseconds_has_one_end() {
    let node = &crate::node::cluster(1)[0];
    for (who, given, stored) in
        [("a", 4_000_000_000_000_u64, 4_000_000_000_u64), ("b", 1_600_000_000_000, 1_600_000_000_000)]
    {
        let ban = json!({"as": "clientid", "who": who, "until": given});
        assert_eq!(crate::tenants::platform(node, "POST /api/v4/banned", &ban.to_string())["code"], 0);
        let listed = node.json(&["banned", "list"]);
        assert!(listed.as_array().unwrap().iter().any(|it| it["who"] == who && it["until"] == stored), "{listed}");
    }
}

#[test]
fn backups_are_made_on_a_schedule_and_only_they_are_deleted() {
    let mut node = Node::new();
    node.set("backup.interval", "1d");
    node.set("backup.keep", "2");
    let backup = node.root.join("data/backup");
    fs::create_dir_all(&backup).unwrap();
    fs::write(backup.join("emqx-backup-2020-03-24T18-31-21Z.json"), "{}").unwrap();
    node.start();
    until("the first backup is there", || files(&node).len() == 2);
    node.stop();
    node.start();
    until("the node answers", || node.ctl(&["data", "export"]).code == 0);
    assert_eq!(files(&node).len(), 3, "a restart makes no other backup: {:?}", files(&node));
    node.stop();

    fs::remove_dir_all(&backup).unwrap();
    fs::write(&backup, "a file in the place of the directory").unwrap();
    node.start();
    until("an alarm", || node.ctl(&["alarms", "list"]).out.contains("backup_failed"));
}

#[test]
fn the_shipped_schedule_does_not_begin_with_the_start() {
    let mut node = Node::new();
    node.start();
    until("the node answers", || node.ctl(&["data", "export"]).code == 0);
    assert_eq!(files(&node).len(), 1, "{:?}", files(&node));
}

#[test]
fn a_scheduled_backup_restores_retained_messages() {
    let (mut old, mut new) = (Node::new(), Node::new());
    old.start().client("writer").retain("kept", "yes");
    old.ctl(&["conf", "set", "backup.interval=1d"]).ok();
    let find = || files(&old).into_iter().find(|name| name.starts_with("emqx-backup-"));
    until("the backup is there", || find().is_some());
    let backup = old.root.join("data/backup").join(find().unwrap());
    new.start().ctl(&["data", "import", backup.to_str().unwrap()]).ok();
    assert_eq!(new.retained(), ["kept"]);
}

#[test]
fn applications_of_a_file_are_created_again_at_each_start() {
    let mut node = Node::new();
    let conf = node.root.join("etc/plugins/emqx_management.conf");
    let more = "management.bootstrap_apps_file = etc/apps\nmanagement.max_row_limit = 1\n";
    fs::write(&conf, fs::read_to_string(&conf).unwrap() + more).unwrap();
    fs::write(node.root.join("etc/apps"), "ci:first-secret\nno secret\ngrafana:a:b\n").unwrap();
    node.start();
    let status = |node: &Node, login: &str| send(node, API, login, "GET /api/v4/brokers", "").status;
    until("the applications are there", || status(&node, "grafana:a:b") == 200);
    assert_eq!(status(&node, "ci:first-secret"), 200);
    until("the log names the line", || node.console().contains("line=2"));
    assert!(!node.console().contains("no secret"), "it may be one");
    let page = send(&node, API, "ci:first-secret", "GET /api/v4/routes", "").json();
    assert_eq!(page["meta"]["limit"], 1);

    node.ctl(&["mgmt", "role", "ci", "viewer"]).ok();
    node.ctl(&["mgmt", "secret", "ci", "another"]).ok();
    node.stop();
    node.start();
    until("the secret is that of the file again", || status(&node, "ci:first-secret") == 200);
    node.ctl(&["mgmt", "lookup", "ci"]).has("role: viewer").ok();
}

#[test]
fn changes_by_operators_are_audited_on_all_nodes() {
    let (mut node, mut other) = (Node::new(), Node::new());
    node.start();
    other.start();
    other.join(&node);
    node.ctl(&["users", "add", "joe", "secret-of-joe"]).ok();
    let body = json!({"username": "wall", "password": "screen-1", "role": "viewer"});
    ask(&other, "admin:public", "POST /api/v4/users?token=in-the-query", &body);
    assert_eq!(ask(&other, "wall:screen-1", "DELETE /api/v4/clients/x%0Ay", &json!({})).status, 403);
    assert_eq!(ask(&other, "wall:screen-1", "GET /api/v4/audit", &json!({})).status, 403);

    let audit = |node: &Node| ask(node, "admin:public", "GET /api/v4/audit?_limit=3", &json!({})).json();
    let all = audit(&node);
    let short = |change: &Value| {
        let [account, method, path, status, code] =
            ["account", "method", "path", "status", "code"].map(|name| change[name].to_string());
        format!("{account} {method} {path} {status} {code}").replace('"', "")
    };
    let changes: Vec<String> = all["data"].as_array().unwrap().iter().map(short).collect();
    assert_eq!(changes[0], "wall DELETE /api/v4/clients/x%0Ay 403 null");
    assert_eq!(changes[1], "admin POST /api/v4/users 200 0");
    assert!(changes[2].ends_with(" POST /api/v4/auth_username 200 0"), "{changes:?}");
    let origin = |n: usize| (all["data"][n]["node"].clone(), all["data"][n]["from"].as_str().unwrap().to_owned());
    assert!(origin(1).0 == other.name && origin(1).1.starts_with("127.0.0.1:"));
    assert_eq!(origin(2), (json!(node.name), "socket".to_owned()));

    let file = fs::read_to_string(other.root.join("log/audit.log")).unwrap();
    assert!(!file.contains("screen-1") && !file.contains("in-the-query"), "{file}");
    other.stop();
    other.start();
    until("the members see each other", || audit(&node) == all);
}
