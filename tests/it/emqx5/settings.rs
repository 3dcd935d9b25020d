//! The routes of `/api/v5` that change settings, and those that EMQX's operator calls.

use std::net::TcpStream;

use serde_json::json;

use super::accounts::with_keys;
use super::api::{Api, Reply};
use super::installation;
use crate::client::Connect;
use crate::node::{Node, until};

fn started() -> (Node, Api) {
    let node = with_keys("boards:two:viewer\nemqx-operator-controller:one");
    let api = Api::key(&node, "emqx-operator-controller:one");
    (node, api)
}

fn put_text(api: &Api, query: &str, text: &str) -> Reply {
    api.with_header("Content-Type", "text/plain").send("PUT", &format!("configs?{query}"), text.as_bytes())
}

#[test]
fn a_text_is_applied_whole_or_not_at_all_and_a_key_reaches_neither_accounts_nor_files() {
    let (node, api) = started();
    let mqtt = |key: &str| api.get("configs/global_zone").expect(200)["mqtt"][key].take();
    for bad in [
        "node.cookie = s3cret",
        "dashboard.default_password = s3cret",
        "mqtt.nothing = s3cret",
        "a = \"s3cret",
        "include \"etc/keys\"",
        "listeners.ssl.default.ssl_options.certfile = \"etc/keys\"",
    ] {
        let errors = put_text(&api, "", &format!("mqtt.max_inflight = 5\n{bad}")).expect(400)["errors"].take();
        assert!(!errors.as_str().unwrap().contains("s3cret"), "{errors}");
    }
    put_text(&api, "mode=other", "").expect(400);
    assert_eq!(mqtt("max_inflight"), 32);

    let text = "node.role = replicant, dashboard.token_expired_time = 7m, mqtt.max_inflight = 5";
    put_text(&api, "mode=merge&ignore_readonly=true", text).expect(200);
    assert!(!api.get("configs?key=dashboard").text().contains("7m"));
    put_text(&api, "", "mqtt.max_topic_levels = 9").expect(200);
    assert_eq!([mqtt("max_inflight"), mqtt("max_topic_levels")], [5, 9]);
    put_text(&api, "mode=replace", "mqtt.max_inflight = 6").expect(200);
    assert_eq!([mqtt("max_inflight"), mqtt("max_topic_levels")], [6, 128]);

    let viewer = Api::key(&node, "boards:two");
    for path in "configs configs/global_zone mqtt/retainer mqtt/auto_subscribe mqtt/topic_rewrite listeners/tcp:default"
        .split(' ')
    {
        assert_eq!([viewer.get(path).status, viewer.put(path, json!({})).status], [200, 403], "{path}");
    }
}

#[test]
fn a_secret_follows_to_another_server_only_if_the_text_repeats_it() {
    let (node, api) = started();
    let put = |port, password: &str| {
        let source = format!(
            "type = redis, redis_type = single, cmd = \"HGETALL a\", server = \"127.0.0.1:{}\"",
            node.port(port)
        );
        put_text(&api, "", &format!("authorization.sources = [{{{source}\n{password}}}]"))
    };
    put(6, "password = s3cret").expect(200);
    put(7, "").expect(400);
    put(7, "password = \"******\"").expect(400);
    put(7, "password = s3cret").expect(200);
    assert!(!api.get("configs").text().contains("s3cret"));
}

#[test]
fn sections_are_read_changed_and_sent_back() {
    let (mut node, api) = started();
    for (path, pointer, value) in [
        ("mqtt/retainer", "/backend/max_retained_messages", json!(7)),
        ("mqtt/retainer", "/enable", json!(false)),
        ("configs/global_zone", "/mqtt/max_inflight", json!(7)),
        ("listeners/ssl:default", "/max_connections", json!(7)),
        ("listeners/ws:default", "/enable", json!(false)),
        ("listeners/ws:default", "/enable", json!(true)),
        ("listeners/ws:default", "/websocket/mqtt_path", json!("/other")),
    ] {
        let mut document = api.get(path).expect(200);
        *document.pointer_mut(pointer).unwrap() = value.clone();
        let answer = api.put(path, document.clone()).expect(200);
        assert_eq!(answer.pointer(pointer), Some(&value), "{path}");
        assert!(pointer == "/enable" || answer == document, "{answer}\n{document}");
    }
    api.put("configs/global_zone", json!({"authentication": []})).refused(400, "BAD_REQUEST");

    let rule = |action, to| json!({"action": action, "source_topic": "old/#", "re": "^old/(.+)$", "dest_topic": to});
    let topic = |filter| json!({"topic": filter, "qos": 1, "nl": 0, "rap": 0, "rh": 0});
    for (path, list) in [
        ("mqtt/topic_rewrite", json!([rule("subscribe", "a/$1"), rule("all", "b/$1"), rule("publish", "c/$1")])),
        ("mqtt/topic_rewrite", json!([])),
        ("mqtt/topic_rewrite", json!([rule("publish", "new/$1")])),
        ("mqtt/auto_subscribe", json!([topic("a"), topic("b")])),
        ("mqtt/auto_subscribe", json!([topic("new/${clientid}")])),
    ] {
        assert_eq!(api.put(path, list.clone()).expect(200), list);
    }
    for _ in 0..2 {
        let mut client = node.client("pump");
        until("the server has subscribed", || api.get("topics/new%2Fpump").status == 200);
        node.client("sender").publish("old/pump", "on", 1);
        assert_eq!(client.message().text(), "on");
        client.close();
        node.stop();
        node.start();
    }
}

#[test]
fn a_listener_is_added_stopped_and_removed() {
    let (node, api) = started();
    let (bind, path) = (format!("127.0.0.1:{}", node.port(1)), "listeners/tcp:extra");
    let is_open = || TcpStream::connect(&bind).is_ok();
    put_text(&api, "", "authentication = [{mechanism = password_based, backend = built_in_database}]").expect(200);
    for _ in 0..2 {
        api.get(path).refused(404, "BAD_LISTENER_ID");
        let body = json!({"type": "tcp", "name": "extra", "bind": bind});
        assert_eq!(api.post("listeners", body.clone()).expect(200)["zone"], "default");
        assert_ne!(Connect::new(bind.parse().unwrap(), "stranger").refused(), 0);
        api.post(path, body).refused(400, "BAD_LISTENER_ID");
        api.put(path, json!({"id": "tcp:default"})).refused(400, "BAD_LISTENER_ID");
        api.put(path, json!({"enable": false})).refused(400, "BAD_REQUEST");
        for rate in ["5/1s", "infinity"] {
            let answer = api.put(path, json!({"messages_rate": rate})).expect(200);
            assert_eq!(answer["messages_rate"].as_str().unwrap_or("infinity"), rate);
        }
        for (action, expected) in [("stop", false), ("stop", false), ("start", true), ("restart", true)] {
            api.post(&format!("{path}/{action}"), json!({})).expect(200);
            until(action, || is_open() == expected);
        }
        api.delete(path).expect(204);
        until("the port is closed", || !is_open());
    }

    let shown = api.get("listeners/ssl:default").expect(200);
    let pair = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    api.delete("listeners/ssl:default").expect(204);
    let body = json!({"bind": shown["bind"], "ssl_options": {"certfile": pair.cert.pem(), "keyfile": pair.signing_key.serialize_pem()}});
    let made = api.post("listeners/ssl:default", body).expect(200);
    assert_eq!(json!([made["running"], made["zone"]]), json!([true, "default"]));
    assert!(made["ssl_options"]["keyfile"].as_str().unwrap().contains("certs/uploaded/"), "{made}");
}

#[test]
fn a_new_listener_inherits_nothing_from_a_deleted_one_and_keeps_its_restrictions() {
    let mut node = installation::new();
    let (bind, path) = (format!("127.0.0.1:{}", node.port(1)), "listeners/tcp:inner");
    let text = format!(
        r#"authentication = [{{mechanism = password_based, backend = built_in_database}}]
           listeners.tcp.inner {{bind = "{bind}", enable_authn = false, mountpoint = "old/"}}"#
    );
    installation::write(&node, "etc/emqx.conf", &text);
    node.start();
    let api = Api::admin(&node);
    api.delete(path).expect(204);
    assert_eq!(api.post(path, json!({"bind": bind})).expect(200)["mountpoint"], "");
    assert_ne!(Connect::new(bind.parse().unwrap(), "stranger").refused(), 0);

    api.put(path, json!({"mountpoint": "new/"})).expect(200);
    put_text(&api, "", "listeners.tcp.inner.enable = false").expect(400);
    assert_eq!(api.get(path).expect(200)["mountpoint"], "new/");
}

#[test]
fn a_text_may_repeat_the_files_of_the_configuration_but_not_redirect_them() {
    let mut node = installation::new();
    let [redis, cloud, other] = [6, 7, 1].map(|at| format!("127.0.0.1:{}", node.port(at)));
    let text = format!(
        r#"authorization.sources = [
             {{type = redis, redis_type = single, cmd = "HGETALL a", server = "{redis}", password = "file://etc/one"}}
           ]
           connectors.mqtt.cloud {{
             server = "{cloud}", username = u, password = "file://etc/two", ssl {{enable = true, cacertfile = "${{OWN}}/cert"}}
           }}
           listeners.ssl.default.ssl_options {{certfile = "${{OWN}}/cert", keyfile = "${{OWN}}/key"}}"#
    );
    let pair = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let (cert, key) = (pair.cert.pem(), pair.signing_key.serialize_pem());
    for (name, content) in [("emqx.conf", &*text), ("one", "1"), ("two", "2"), ("cert", &cert), ("key", &key)] {
        installation::write(&node, &format!("etc/{name}"), content);
    }
    node.env("OWN", "etc");
    node.start();
    let api = Api::admin(&node);
    for mode in ["mode=merge", "mode=replace"] {
        put_text(&api, mode, &text).expect(200);
        assert_eq!(api.get("connectors/mqtt:cloud").expect(200)["ssl"]["cacertfile"], "etc/cert");
        for (old, new) in [("etc/one", "etc/key"), ("etc/two", "etc/key"), (&redis, &other), (&cloud, &other)] {
            assert_eq!(put_text(&api, mode, &text.replace(old, new)).status, 400, "{mode} {old}");
        }
    }
}

#[test]
fn only_the_operator_sees_the_edition_that_it_evacuates() {
    let (node, api) = started();
    let edition = |api: &Api| api.get("nodes").expect(200)[0]["edition"].take();
    assert_eq!([edition(&api), edition(&Api::admin(&node))], ["Enterprise", "Opensource"]);
    let path = |action| format!("load_rebalance/{}/evacuation/{action}", node.name);
    let availability = || Api::open(&node).get("load_rebalance/availability_check").status;
    Api::key(&node, "boards:two").post(&path("start"), json!({})).expect(403);
    api.post(&path("start"), json!({"wait_health_check": "10m", "migrate_to": []})).expect(200);
    assert!(api.post(&path("start"), json!({})).refused(400, "BAD_REQUEST").contains("already_started"));
    assert_eq!(api.get("load_rebalance/global_status").expect(200)["evacuations"][0]["node"], node.name);
    assert_eq!(api.get("load_rebalance/status").expect(200)["process"], "evacuation");
    assert_eq!(availability(), 503);
    api.send("POST", &path("stop"), b"").expect(200);
    until("the node takes clients", || availability() == 200);
    api.post("load_rebalance/no@127.0.0.1/start", json!({})).refused(404, "NOT_FOUND");
}

#[test]
fn a_loaded_file_drops_no_restriction_of_a_listener() {
    let mut node = installation::new();
    let text = format!(r#"listeners.tcp.inner {{bind = "127.0.0.1:{}", enable = false}}"#, node.port(1));
    installation::write(&node, "etc/emqx.conf", &text);
    let api = Api::admin(node.start());
    let load = |mode: &str, keys: &str| {
        installation::write(&node, "more.hocon", &format!("listeners.tcp.inner {{{keys}}}"));
        node.ctl(&["conf", "load", mode, "more.hocon"])
    };
    load("--merge", "enable = true").ok();
    load("--merge", "enable = false").ok();
    load("--merge", "mountpoint = in").has("its keys are not kept").ok();
    load("--merge", "enable = true, mountpoint = in").ok();
    for (mode, keys) in [("--merge", "enable = false"), ("--replace", "enable = false, mountpoint = in")] {
        load(mode, keys).has("keeps only the settings of the files").fails();
    }
    assert_eq!(api.get("listeners/tcp:inner").expect(200)["mountpoint"], "in");
}

#[test]
fn a_listener_needs_a_zone_that_exists() {
    let (node, api) = started();
    let body = json!({"type": "tcp", "name": "extra", "bind": format!("127.0.0.1:{}", node.port(1)), "zone": "slow"});
    for reply in [api.post("listeners", body.clone()), api.put("listeners/tcp:default", json!({"zone": "slow"}))] {
        assert_eq!(reply.refused(400, "BAD_REQUEST"), "{unknown_zone,slow}");
    }
    put_text(&api, "", "zones.slow.mqtt.max_inflight = 1").expect(200);
    assert_eq!(api.post("listeners", body).expect(200)["zone"], "slow");
}
