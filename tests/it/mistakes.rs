//! Ordinary mistakes of an operator: the node says what opens it, and ignores nothing that it does not understand.

use std::fs;

use serde_json::{Value, json};

use crate::http_api::{API, DASHBOARD, send};
use crate::live::{has_alarm, set};
use crate::node::{Node, until};
use crate::plugins::change;
use crate::rest_of_4_4::ask;

const NOT_AUTHORIZED: u8 = 0x87;

#[test]
fn a_plugin_that_opens_a_closed_node_says_so_everywhere() {
    const TEXT: &str = "STOMP admits everybody";
    const ALARM: &str = "open_access/emqx_stomp";
    let mut node = Node::new();
    node.set("allow_anonymous", "false");
    crate::gateways::configure(&node, "emqx_stomp", "stomp.allow_anonymous = true");
    node.start();
    let before = || ask(&node, "GET nodes/self/plugins/emqx_stomp/warnings", "")["data"].take();
    assert!(before().to_string().contains(TEXT) && !has_alarm(&node, ALARM));

    change(&node, "load", "emqx_stomp").has(&format!("Warning: {TEXT}")).ok();
    until("the alarm is raised", || has_alarm(&node, ALARM));
    node.emqx(&["check_conf"]).has(TEXT).ok();
    node.ctl(&["cluster", "doctor"]).has(TEXT);
    assert!(ask(&node, "PUT plugins/emqx_stomp/reload", "")["warnings"].to_string().contains(TEXT));

    change(&node, "unload", "emqx_stomp").ok();
    until("the alarm ends", || !has_alarm(&node, ALARM));
    crate::gateways::configure(&node, "emqx_stomp", "stomp.allow_anonymous = false\nstomp.default_user.passcode = own");
    assert_eq!(before(), json!([]), "the file is read as a load reads it");
    assert_eq!(change(&node, "load", "emqx_stomp").err, "");
    set(&node, "stomp.allow_anonymous", "true");
    until("the alarm follows the settings", || has_alarm(&node, ALARM));
    crate::plugins::configure(&node, "emqx_auth_jwt", "auth.jwt.secret = emqxsecret");
    change(&node, "load", "emqx_auth_jwt").has("everybody can sign tokens").ok();
}

#[test]
fn a_command_with_words_that_it_does_not_know_does_nothing() {
    let mut node = Node::new();
    for command in ["start", "foreground", "console", "check_conf"] {
        node.emqx(&[command, "-c", "my.conf"]).has("takes no arguments, but got `-c`").fails();
    }
    node.emqx(&["strat"]).has("Did you mean `start`?").fails();
    node.emqx(&["strat", "--help"]).fails();
    node.emqx(&["help", "stop"]).has("Usage: emqx stop").ok();
    node.emqx(&["pid"]).fails();
    node.start();
    for command in ["stop", "restart", "ping"] {
        node.emqx(&[command, "other@host"]).has("Nothing was done").fails();
    }
    node.emqx(&["ping", "-noshell"]).has("has no effect").has("pong").ok();
    node.ctl(&["users", "ad", "joe", "secret"]).has("the nearest is `users add`").fails();
    node.ctl(&["admins", "add", "joe", "secret-12", "--rank=viewer"]).fails();
    node.ctl(&["retainer", "clean", "a/#/b"]).has("not a topic filter").fails();
    node.ctl(&["mgmt", "update", "admin", "ture"]).has("true or false").fails();
    assert_eq!(node.json(&["mgmt", "lookup", "admin"])["status"], true);
}

#[test]
fn denials_in_the_notation_of_emqx_5_deny() {
    let mut node = Node::new();
    let rules = "{deny, all, subscribe, [\"eq #\"]}.\n{deny, all, publish, [\"to/${clientid}/#\", \"${username}\"]}.\n{allow, all}.\n";
    let file = node.root.join("etc/acl.conf");
    fs::write(&file, rules).unwrap();
    node.start();
    for topic in ["stored/${clientid}", "eq a/+"] {
        node.ctl(&["acl", "add", "_all", topic, "sub", "deny"]).ok();
    }
    let mut client = node.connect("me").login("joe", "").open();
    for (filter, is_denied) in [("#", true), ("a/#", false), ("stored/me", true), ("a/+", true), ("a/b", false)] {
        assert_eq!(client.subscribe_code(filter, 0, vec![]) == NOT_AUTHORIZED, is_denied, "{filter}");
    }
    for (topic, is_denied) in [("to/me/x", true), ("to/you/x", false), ("joe", true), ("ann", false)] {
        assert_eq!(client.publish_with(topic, "x", 1, false, vec![]) == NOT_AUTHORIZED, is_denied, "{topic}");
    }
    fs::write(&file, format!("{rules}{{deny, all, publish, [\"dev-${{client_id}}\"]}}.\n")).unwrap();
    for said in [change(&node, "reload", "emqx_mod_acl_internal"), node.emqx(&["check_conf"])] {
        said.has("means the text ${client_id} itself").has("line 4: the rule never applies").ok();
    }
}

#[test]
fn each_reader_refuses_a_file_of_another_product() {
    let files: [&[u8]; 4] = [
        b"\x1f\x8b\x08\0\0\0\0\0\0\x03\xed\xbd",
        b"\0\xb5\0mosquitto db\0\0\0\0\0\0\0\x06",
        b"listener 1883\nallow_anonymous false\n",
        b"joe:$7$101$c2FsdA==$aGFzaA==\n",
    ];
    let (mut node, stopped) = (Node::new(), Node::new());
    let foreign = node.root.join("foreign");
    let path = foreign.to_str().unwrap();
    let keys = "joe:$7$101$c2FsdA==$aGFzaA==\nkind: Secret\nplain:key\n";
    fs::write(&foreign, keys).unwrap();
    let conf = node.root.join("etc/plugins/emqx_management.conf");
    fs::write(&conf, fs::read_to_string(&conf).unwrap() + &format!("\nmanagement.bootstrap_apps_file = {path}\n"))
        .unwrap();
    node.start();
    for (login, status) in [("plain:key", 200), ("joe:$7$101$c2FsdA==$aGFzaA==", 401), ("kind: Secret", 401)] {
        assert_eq!(send(&node, API, login, "GET /api/v4/nodes", "").status, status, "{login}");
    }
    for bytes in files {
        fs::write(&foreign, bytes).unwrap();
        let cause = if bytes.starts_with(b"\x1f") { "gzip" } else { "line 1" };
        node.ctl(&["data", "import", path]).has(cause).fails();
        node.ctl(&["users", "import", path]).fails();
        stopped.emqx(&["import-4.4", path]).has("line 1").fails();
        let upload =
            ask(&node, "POST data/file", json!({"filename": "a.json", "file": String::from_utf8_lossy(bytes)}));
        assert!(upload.to_string().contains("line 1"), "{upload}");
        for file in ["etc/emqx.conf", "etc/acl.conf", "etc/plugins/emqx_retainer.conf", "data/loaded_plugins"] {
            let file = stopped.root.join(file);
            let own = fs::read(&file).unwrap_or_default();
            fs::write(&file, bytes).unwrap();
            stopped.emqx(&["check_conf"]).has("line 1").fails();
            fs::write(&file, own).unwrap();
        }
    }
    fs::write(&foreign, b"\x30\x82\x03\x0d\x30\x82\x01\xf5").unwrap();
    ["certfile", "keyfile"].iter().for_each(|key| stopped.set(&format!("listener.ssl.external.{key}"), path));
    stopped.emqx(&["check_conf"]).has("PEM").fails();
}

#[test]
fn a_file_in_another_encoding_stops_the_start() {
    let node = Node::new();
    let conf = node.root.join("etc/plugins/emqx_management.conf");
    fs::write(&conf, fs::read_to_string(&conf).unwrap() + "\nmanagement.bootstrap_apps_file = etc/apps\n").unwrap();
    node.set("plugins.preset.emqx_lwm2m", "on");
    fs::create_dir_all(node.root.join("etc/lwm2m_xml")).unwrap();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    for (file, bytes) in [
        ("etc/acl.conf", utf16("{deny, all}.\n")),
        ("etc/plugins/emqx_retainer.conf", utf16("## Nothing\n")),
        ("etc/apps", utf16("id:secret\n")),
        ("etc/lwm2m_xml/3303.xml", b"<LWM2M><Units>\xb0C</Units></LWM2M>".to_vec()),
    ] {
        let own = fs::read(node.root.join(file)).unwrap_or_default();
        fs::write(node.root.join(file), bytes).unwrap();
        for command in ["check_conf", "start"] {
            node.emqx(&[command]).has(file).has("line 1 is not UTF-8 text. Save the file as UTF-8").fails();
        }
        fs::write(node.root.join(file), own).unwrap();
    }
}

#[test]
fn the_saved_answer_with_an_export_can_be_imported_in_each_way() {
    let mut node = Node::new();
    node.start().ctl(&["users", "add", "joe", "secret"]).ok();
    let name = node.json(&["data", "export"])["filename"].as_str().unwrap().to_owned();
    let saved = ask(&node, &format!("GET data/file/{name}"), "").to_string();
    ask(&node, &format!("DELETE data/file/{name}"), "");
    let file = node.root.join("saved.json");
    fs::write(&file, &saved).unwrap();
    ask(&node, "POST data/file", json!({"filename": "uploaded.json", "file": saved}));
    let path = file.to_str().unwrap();
    let ways: [&dyn Fn(); 4] = [
        &|| _ = node.ctl(&["data", "import", path]).ok(),
        &|| _ = node.ctl(&["users", "import", path]).ok(),
        &|| _ = ask(&node, "POST data/import", &saved),
        &|| _ = ask(&node, "POST data/import", json!({"filename": "uploaded.json"})),
    ];
    for (number, import) in ways.into_iter().enumerate() {
        node.ctl(&["users", "del", "joe"]).ok();
        import();
        assert_eq!(node.ctl(&["users", "list"]).ok(), "joe", "way {number}");
    }
}

#[test]
fn a_viewer_sees_no_secret_in_a_list_of_parameters_or_headers() {
    let mut node = Node::new();
    crate::plugins::configure(&node, "emqx_auth_http", "auth.http.auth_req.params = id=%c,apikey=hidden-1");
    node.start();
    let receiver = crate::rules::receiver::Receiver::start();
    receiver.answer_with(400);
    let config = json!({"url": format!("{}/?token=hidden-2", receiver.url)});
    let params = json!({"$resource": "web", "strict_values": false, "path": "in?apikey=hidden-3",
        "rows": [{"key": "Authorization", "value": "hidden-4"}]});
    let actions = json!([{"name": "data_to_webserver", "params": params}]);
    for (request, body) in [
        ("POST users", json!({"username": "wall", "password": "screen-1", "role": "viewer"})),
        ("POST resources", json!({"id": "web", "type": "web_hook", "config": config})),
        ("POST rules", json!({"id": "r", "rawsql": "SELECT * FROM t", "actions": actions})),
    ] {
        assert_eq!(ask(&node, request, body)["code"], 0, "{request}");
    }
    node.client("c").publish("t", "x", 1);
    let view = |path: &str| send(&node, DASHBOARD, "wall:screen-1", &format!("GET /api/v4/{path}"), "");
    until("the record is refused", || view("rules/r/dead_letters").json()["data"][0] != Value::Null);
    for path in
        "settings settings/cluster resources resources/web rules rules/r rules/r/dead_letters buffers alarms".split(' ')
    {
        let answer = view(path);
        assert!(answer.json()["code"] == 0 && !answer.body.contains("hidden-"), "{path}: {}", answer.body);
    }
    assert!(view("settings").body.contains("id=%c,apikey=******"));
}
