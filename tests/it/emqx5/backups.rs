//! The import of a backup of a real EMQX 5.8.9, and exports in the mode.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::api::Api;
use super::installation;
use super::takeover::{USERS, admits, has_recorded_content, has_recorded_messages, node_at_recording, patch, tar};
use crate::node::{Node, until};
use crate::web_hooks::Receiver;

const FOLDER: &str = "emqx-export-2026-12-29-03-42-16.717";

/// Returns the recorded backup after a change of its folder. Its connector goes to `port(6)` of the node.
pub fn backup(node: &Node, change: impl FnOnce(PathBuf)) -> Vec<u8> {
    tar(&node.root, &["xzf", installation::path("backup.tar.gz").to_str().unwrap()]);
    patch(&node.root.join(FOLDER).join("cluster.hocon"), b"8099", node.port(6).to_string().as_bytes());
    change(node.root.join(FOLDER));
    tar(&node.root, &["czf", "backup.tar.gz", FOLDER]);
    fs::read(node.root.join("backup.tar.gz")).unwrap()
}

pub fn append(folder: PathBuf, text: &str) {
    let file = folder.join("cluster.hocon");
    fs::write(&file, fs::read_to_string(&file).unwrap() + text).unwrap();
}

#[test]
fn the_recorded_backup_is_imported_into_a_running_cluster_and_lasts() {
    let (mut first, mut second) = (node_at_recording(), node_at_recording());
    let receiver = Receiver::start(&first, &[]);
    first.start();
    second.start().ctl(&["cluster", "join", &first.name]).ok();
    backup(&first, drop);
    assert_eq!(first.ctl(&["data", "import", "backup.tar.gz"]).ok(), "Data has been imported successfully.");
    until("the messages have arrived", || second.retained().len() == 2);
    has_recorded_content(&second, "public", &receiver);
    has_recorded_messages(&second);
    first.stop();
    has_recorded_content(first.start(), "public", &receiver);
}

#[test]
fn the_main_file_and_variables_win_over_a_backup() {
    let by_file = "authorization { deny_action = disconnect, sources = [{type = file, path = \"etc/own.conf\"}] }";
    let by_variables = "EMQX_AUTHORIZATION__DENY_ACTION=disconnect
        EMQX_AUTHORIZATION__SOURCES__1__TYPE=built_in_database
        EMQX_AUTHORIZATION__SOURCES__1__ENABLE=false
        EMQX_AUTHORIZATION__SOURCES__2__TYPE=file
        EMQX_AUTHORIZATION__SOURCES__2__PATH=etc/own.conf";
    for (file, variables) in [(by_file, ""), ("", by_variables)] {
        let mut node = node_at_recording();
        installation::write(&node, "etc/emqx.conf", file);
        installation::write(&node, "etc/own.conf", "{allow, all, all, [\"own\"]}.\n");
        installation::set_variables(&mut node, variables, &[]);
        node.env("EMQX_AUTHORIZATION__NO_MATCH", "deny");
        node.start();
        let access =
            || ["settings", "sources"].map(|part| Api::admin(&node).get(&format!("authorization/{part}")).expect(200));
        let before = access();
        backup(&node, drop);
        node.ctl(&["data", "import", "backup.tar.gz"]).ok();
        assert!(admits(&node, "pump-7", "secret") && !admits(&node, "pump-7", "wrong"));
        assert_eq!(access(), before);
        node.ctl(&["conf", "show", "mqtt"]).has("max_inflight = 64").ok();
    }
}

#[test]
fn own_rules_and_connectors_win_over_a_backup_that_is_named_from_the_installation() {
    let mut node = node_at_recording();
    let own = r#"connectors.http.backend.url = "http://127.0.0.1:18083/rotated"
        rule_engine.rules.hot { sql = "SELECT * FROM \"own\"", enable = false }"#;
    installation::write(&node, "etc/emqx.conf", own);
    node.start();
    backup(&node, drop);
    let mut import = node.command("emqx_ctl");
    let output =
        import.current_dir(node.root.join("etc")).args(["data", "import", "./backup.tar.gz"]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("or a variable sets: connectors.http.backend, rule_engine.rules.hot"), "{output:?}");
    let api = Api::admin(&node);
    assert!(api.get("connectors/http:backend").text().contains("/rotated"));
    assert_eq!(api.get("rules/hot").expect(200)["sql"], "SELECT * FROM \"own\"");
    api.get("rules/store").expect(200);
    api.get("actions/http:store").expect(200);
}

#[test]
fn a_backup_with_a_fault_changes_nothing() {
    let mut node = node_at_recording();
    node.start();
    let faults: [(&dyn Fn(PathBuf), &str); 4] = [
        (&|dir| append(dir, "authentication = [{mechanism = scram, backend = http}]\n"), "cluster.hocon line 129"),
        (
            &|dir| patch(&dir.join("cluster.hocon"), b"{deny, all, sub", b"{deny, all sub"),
            "the ACL file in cluster.hocon, line 2",
        ),
        (&|dir| patch(&dir.join("mnesia/emqx_acl"), b"deny", b"veto"), "mnesia/emqx_acl: the row"),
        (&|dir| fs::write(dir.join("mnesia/emqx_app"), "text").unwrap(), "mnesia/emqx_app: it is not a log file"),
    ];
    for (fault, cause) in faults {
        backup(&node, fault);
        node.ctl(&["data", "import", "backup.tar.gz"]).has("nothing is imported").has(cause).fails();
    }
    node.client("bad-1").ping();
    let admin = Api::admin(&node);
    assert_eq!(admin.get("rules").expect(200)["data"], json!([]));
    assert_eq!(admin.get("api_key").expect(200), json!([]));

    let mut plain = Node::new();
    plain
        .start()
        .ctl(&["data", "import", node.root.join("backup.tar.gz").to_str().unwrap()])
        .has("EMQX_COMPAT=5")
        .fails();
}

#[test]
fn an_uploaded_backup_brings_its_certificates_to_all_nodes_and_names_no_file_of_the_host() {
    let (mut first, mut second) = (node_at_recording(), node_at_recording());
    first.start();
    second.start().ctl(&["cluster", "join", &first.name]).ok();
    let admin = Api::admin(&first);
    let import = |name: &str, text: &str| {
        admin.upload("data/files", name, &backup(&first, |dir| append(dir, text))).expect(204);
        Api::admin(&second).post("data/import", json!({"filename": name, "node": first.name}))
    };
    installation::write(&first, "private.conf", "{allow, all}.\n");
    let of_host = format!("authorization.sources = [{{type = file, path = {:?}}}]\n", first.root.join("private.conf"));
    assert!(import("host.tar.gz", &of_host).refused(400, "BAD_REQUEST").contains("nothing is imported"));

    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let (cert, key) = (made.cert.pem(), made.signing_key.serialize_pem());
    import("tls.tar.gz", &format!("listeners.ssl.default.ssl_options {{ certfile = {cert:?}, keyfile = {key:?} }}\n"))
        .expect(204);
    assert!(admits(&second, "pump-7", "secret") && !admits(&second, "pump-7", "wrong"));
    let files = fs::read_dir(second.root.join("data/certs/uploaded")).unwrap();
    assert!(files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).any(|text| text == cert));
    second.ctl(&["conf", "show", "listeners"]).has("data/certs/uploaded/").ok();
}

#[test]
fn archives_are_listed_fetched_and_deleted_through_any_node_and_keys_get_no_accounts() {
    let (mut first, mut second) = (node_at_recording(), node_at_recording());
    first.start();
    second.start().ctl(&["cluster", "join", &first.name]).ok();
    let (admin, recorded) = (Api::admin(&first), backup(&first, drop));
    admin.upload("data/files", "old.tar.gz", &recorded).expect(204);
    for (name, bytes) in
        [("old.tar.gz", &recorded[..]), ("../x.tar.gz", &recorded), ("x.zip", &recorded), ("x.tar.gz", b"text")]
    {
        admin.upload("data/files", name, bytes).refused(400, "BAD_REQUEST");
    }
    let made = admin
        .post("api_key", json!({"name": "cron", "expired_at": "2099-01-01T00:00:00Z", "desc": "", "enable": true}));
    let made = made.json();
    let key =
        Api::key(&first, &format!("{}:{}", made["api_key"].as_str().unwrap(), made["api_secret"].as_str().unwrap()));
    key.post("data/import", json!({"filename": "old.tar.gz"})).expect(204);
    assert!(admits(&first, "pump-7", "secret"));
    Api::key(&first, "tool:tool-secret").get("nodes").expect(401);
    assert_eq!(key.get("data/files/old.tar.gz").status, 403);

    let file = key.send("POST", "data/export", b"").expect(200);
    assert!(
        Vec::from_iter(file.as_object().unwrap().keys()).len() == 5 && file["node"] == first.name.as_str(),
        "{file}"
    );
    let list = key.at(&second).get("data/files").expect(200);
    assert!(list["data"].as_array().unwrap().contains(&file) && list["meta"]["count"] == 2, "{list}");
    let path = format!("data/files/{}?node={}", file["filename"].as_str().unwrap(), first.name);
    assert_eq!(Value::from(key.at(&second).get(&path).bytes.len()), file["size"]);
    key.at(&second).delete(&path).expect(204);
    key.get(&path).refused(404, "NOT_FOUND");
    key.post("data/import", json!({"filename": "none.tar.gz"})).refused(400, "BAD_REQUEST");
}

#[test]
fn an_export_with_a_large_cluster_hocon_is_imported() {
    let zones: String =
        (0..1_200).map(|n| format!("zones.a_zone_with_a_rather_long_name_{n}.mqtt.max_inflight = 7\n")).collect();
    let mut old = installation::new();
    fs::create_dir_all(old.root.join("data/configs")).unwrap();
    fs::write(old.root.join("data/configs/cluster.hocon"), zones).unwrap();
    let admin = Api::admin(old.start());
    let name = admin.post("/api/v4/data/export", json!({})).expect(200)["data"]["filename"].take();
    let export = admin.get(&format!("/api/v4/data/file/{}", name.as_str().unwrap())).expect(200);
    let mut new = installation::new();
    let imported = Api::admin(new.start()).post("/api/v4/data/import", export).expect(200);
    assert!(imported["data"]["imported"]["settings"].as_u64() >= Some(1_200), "{imported}");
    new.ctl(&["conf", "set", "retainer.max_retained_messages=9"]).ok();
}

#[test]
fn exports_of_a_migrated_node_restore_it_whole_on_an_empty_one() {
    let mut old = node_at_recording();
    tar(&old.root, &["xzf", installation::path("data-volume.tar.gz").to_str().unwrap(), "--no-same-owner"]);
    patch(&old.root.join("data/configs/cluster.hocon"), b"8099", old.port(6).to_string().as_bytes());
    let receiver = Receiver::start(&old, &[]);
    old.start().connect("writer").login("root", "root-secret").open().retain("kept", "yes");
    old.ctl(&["data", "export", "--dir", "out"]).has("Data has been successfully exported to out/emqx-export-").ok();
    let archive = fs::read_dir(old.root.join("out")).unwrap().next().unwrap().unwrap().path();
    let admin = Api::user(&old, "admin", "longer-secret1");
    let name = admin.post("/api/v4/data/export", json!({})).expect(200)["data"]["filename"].take();
    let export = admin.get(&format!("/api/v4/data/file/{}", name.as_str().unwrap())).expect(200);

    let mut new = node_at_recording();
    new.start().ctl(&["data", "import", archive.to_str().unwrap()]).ok();
    has_recorded_content(&new, "longer-secret1", &receiver);
    assert_eq!(new.retained(), ["kept"]);

    // The edited ACL text and a change by the API come along too.
    let admin = admin.at(&old);
    let source = json!({"type": "file", "enable": true, "rules": "{deny, all, publish, [\"edited\"]}."});
    admin.put("authorization/sources/file", source).expect(204);
    admin.post(USERS, json!({"user_id": "later", "password": "later-secret"})).expect(201);
    let name = admin.send("POST", "data/export", b"").expect(200)["filename"].take();
    let archive = admin.get(&format!("data/files/{}", name.as_str().unwrap())).bytes;
    let mut third = node_at_recording();
    assert_eq!(Api::admin(third.start()).post("/api/v4/data/import", export).expect(200)["data"]["skipped"], json!({}));
    has_recorded_content(&third, "longer-secret1", &receiver);
    let answer = Api::user(&third, "admin", "longer-secret1").send("POST", "/api/v4/data/import", &archive).expect(200);
    assert_eq!(answer["data"]["imported"]["ACL file"], 1, "{answer}");
    let mut client = third.connect("c").login("later", "later-secret").open();
    assert_eq!(client.publish_with("edited", "", 1, false, vec![]), 0x87);
}

#[test]
fn a_large_archive_is_fetched_through_another_node_uploaded_and_imported() {
    let (mut first, mut second, mut new) = (node_at_recording(), node_at_recording(), node_at_recording());
    first.start();
    second.start().ctl(&["cluster", "join", &first.name]).ok();
    // Random letters keep the archive large.
    let mut state = 7_u64;
    let mut letter = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(b'0' + (state >> 58) as u8)
    };
    let (mut client, topics) = (first.client("writer"), ["a", "b", "c", "d"]);
    topics.iter().for_each(|topic| client.retain(topic, &String::from_iter((0..900_000).map(&mut letter))));
    let name = Api::admin(&first).send("POST", "data/export", b"").expect(200)["filename"].take();
    let name = name.as_str().unwrap();
    let archive = Api::admin(&second).get(&format!("data/files/{name}?node={}", first.name)).bytes;
    assert!(archive.len() > 2 << 20 && archive == fs::read(first.root.join("data/backup").join(name)).unwrap());

    let admin = Api::admin(new.start());
    admin.upload("data/files", name, &archive).expect(204);
    assert!(archive == fs::read(new.root.join("data/backup").join(name)).unwrap());
    let in_base64 = admin.get(&format!("/api/v4/data/file/{name}")).bytes;
    let done = admin.send("POST", "/api/v4/data/import", &in_base64).expect(200);
    assert_eq!(done["data"]["imported"]["retained messages"], 4, "{done}");
    assert_eq!(new.retained(), topics);
}
