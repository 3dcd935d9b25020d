//! The switch `EMQX_COMPAT`, the layers of a running node, and the commands about its configuration.

use std::fs;
use std::net::{SocketAddr, TcpStream};

use serde_json::json;

use super::api::Api;
use super::installation::{self, from_input, with_conf, write};
use crate::client::Connect;
use crate::node::{Node, until};

fn is_open(node: &Node, port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", node.port(port))).is_ok()
}

fn value(node: &Node, key: &str) -> String {
    node.ctl(&["conf", "get", key]).ok().to_owned()
}

#[test]
fn the_account_and_the_name_come_from_variables() {
    let mut node = from_input("01-dashboard-account", &[]);
    // The number in the name gives the node a free port for its peers.
    let name = format!("broker{}", node.port(5) - 4370);
    node.env("EMQX_NODE_NAME", "");
    node.env("EMQX_NAME", &name);
    node.start();
    Api::user(&node, "console", "123456").get("nodes").expect(200);
    Api::open(&node).post("login", json!({"username": "admin", "password": "public"})).expect(401);
    node.emqx(&["ctl", "status"]).has(&format!("{name}@127.0.0.1")).has("is started").ok();
    assert_eq!(value(&node, "log.level"), "info");
    assert!(!is_open(&node, 8) && !is_open(&node, 1));
}

#[test]
fn two_nodes_form_a_static_cluster() {
    let mut nodes = [from_input("02-static-cluster", &[]), installation::new()];
    let second = fs::read_to_string(installation::path("02-static-cluster/env.second")).unwrap();
    installation::set_variables(&mut nodes[1], &second, &[]);
    let seeds = format!("[{}, {}]", nodes[0].name, nodes[1].name);
    for node in &mut nodes {
        node.env("EMQX_CLUSTER__STATIC__SEEDS", &seeds);
        node.env("EMQX_FLOCKMQ__CLUSTER__JOIN_WAIT", "200ms");
        node.start();
    }
    let [first, second] = &nodes;
    for node in &nodes {
        until("both nodes run", || node.json(&["cluster", "status"])["running_nodes"].as_array().unwrap().len() == 2);
    }
    let mut subscriber = second.client("subscriber");
    subscriber.subscribe("t", 1);
    until("the route is known", || first.ctl(&["topics", "list"]).out.contains("t -> "));
    first.client("publisher").publish("t", "across", 1);
    assert_eq!(subscriber.message().text(), "across");
    assert!(is_open(first, 3) && !is_open(second, 3));
}

#[test]
fn variables_of_version_4_have_no_effect_but_a_warning() {
    let mut node = from_input("12-leftovers-of-version-4", &[]);
    node.env("EMQX_LISTENER__TCP__EXTERNAL", &node.port(6).to_string());
    node.start().client("anybody").ping();
    assert!(!is_open(&node, 6));
    let said = node.emqx(&["check_config"]);
    for name in [
        "ALLOW_ANONYMOUS",
        "AUTH__USER__1__PASSWORD",
        "LISTENER__TCP__EXTERNAL",
        "CLUSTER__DISCOVERY",
        "LOADED_PLUGINS",
    ] {
        let warning = format!("WARNING: environment EMQX_{name}: this variable of EMQ X 4.x has NO EFFECT");
        assert!(node.console().contains(&warning), "{name}");
        said.has(&warning).ok();
    }
    assert!(!node.console().contains("home-secret"));
}

#[test]
fn mistakes_and_keys_without_effect_are_named() {
    let mut node = with_conf("session { a = 1 }\nforce_gc.count = 1\nlisteners.tcp.default.acceptors = 8");
    node.env("EMQX_MQTT__NOTHING", "1");
    let said = node.emqx(&["check_conf"]);
    said.has("etc/emqx.conf line 1: session has no effect").has("EMQX_MQTT__NOTHING: it has no effect");
    said.has("No effect here: force_gc.count: ").has("listeners.tcp.default.acceptors").ok();
    node.start();
    write(&node, "etc/emqx.conf", "mqtt {\n  nothing_else = 1\n}");
    node.emqx(&["check_conf"]).has("etc/emqx.conf line 2: mqtt.nothing_else").fails();
    node.stop();
    node.emqx(&["foreground"]).has("etc/emqx.conf line 2: mqtt.nothing_else").fails();
    node.env("EMQX_COMPAT", "4");
    node.emqx(&["foreground"]).has("EMQX_COMPAT must be 5").fails();
    node.env("EMQX_COMPAT", "");
    node.emqx(&["foreground"]).has("Set EMQX_COMPAT=5").fails();
}

#[test]
fn a_reload_reads_the_layers_and_later_changes_last() {
    let mut node = with_conf("mqtt.max_inflight = 5");
    node.start();
    write(
        &node,
        "etc/emqx.conf",
        "mqtt.max_inflight = 6\nlisteners.ws.default.enable = false\nslow_subs.enable = true",
    );
    node.signal("HUP");
    until("the listener is closed", || !is_open(&node, 3));
    until("the value is new", || value(&node, "zone.default.max_inflight") == "6");
    write(&node, "etc/emqx.conf", "mqtt.max_inflight = 7\nmqtt.max_topic_levels = 9");
    node.ctl(&["conf", "reload"]).has("zone.default.max_inflight: 6 -> 7").ok();

    write(&node, "more.hocon", "mqtt.max_inflight = 8\nflapping_detect.max_count = 3");
    node.ctl(&["conf", "load", "--merge", "more.hocon"]).has("on cluster ok").ok();
    node.ctl(&["modules", "unload", "emqx_mod_delayed"]).ok();
    node.stop();
    node.start().ctl(&["conf", "show", "mqtt"]).has("max_inflight = 8\n").has("max_topic_levels = 9\n").ok();
    node.ctl(&["conf", "show", "delayed"]).has("enable = false").ok();
    node.ctl(&["conf", "show", "mqtt.max_inflight"]).has("key_not_found").fails();
    assert!(!node.root.join("data/loaded_modules").exists() && !node.root.join("data/configs").exists());

    write(&node, "more.hocon", "mqtt.max_inflight = 8");
    node.ctl(&["conf", "load", "--replace", "more.hocon"]).ok();
    assert_eq!(value(&node, "mqtt.max_topic_levels"), "128");
    write(&node, "more.hocon", "mqtt.max_inflight = 9\nmqtt.max_qos_allowed = many");
    node.ctl(&["conf", "load", "--merge", "more.hocon"]).has("more.hocon line 2").fails();
    assert_eq!(value(&node, "zone.default.max_inflight"), "8");
}

#[test]
fn the_settings_are_served_as_hocon_without_secrets() {
    let mut node = with_conf(
        "authentication = [{mechanism = jwt, use_jwks = false, algorithm = hmac-based, secret = s3cret}]\n\
         flockmq.node.cookie_accept = s3cret",
    );
    let api = Api::admin(node.start());
    let expected =
        "flapping_detect {\n  ban_time = \"5m\"\n  enable = false\n  max_count = 15\n  window_time = \"1m\"\n}\n";
    assert_eq!(api.get("configs?key=flapping_detect").text(), expected);
    let all = api.get("configs").text();
    assert!(
        all.contains("mechanism = jwt") && !all.contains("s3cret") && !all.contains("cookie-of-the-tests"),
        "{all}"
    );
    api.post("configs/load", json!({"file": "f", "text": "", "replace": false})).expect(403);

    fs::write(node.root.join("all.hocon"), &all).unwrap();
    node.ctl(&["conf", "load", "--replace", "all.hocon"]).ok();
    assert_eq!(api.get("configs").text(), all);
}

#[test]
fn a_converted_configuration_runs_without_the_mode() {
    let mut node = from_input("05-bootstrap-files", &[]);
    node.env("EMQX_LISTENERS__TCP__MORE__BIND", &format!("127.0.0.1:{}", node.port(6)));
    node.env("EMQX_DASHBOARD__DEFAULT_PASSWORD", "file://etc/password");
    write(&node, "etc/password", "from-a-file\n");
    let converted = node.emqx(&["convert"]).ok().to_owned();
    assert!(
        converted.contains("node.cookie = cookie-of-the-tests\n") && !converted.contains("from-a-file"),
        "{converted}"
    );
    fs::write(node.conf(), converted).unwrap();
    fs::remove_file(node.root.join("etc/base.hocon")).unwrap();
    node.no_env();
    node.start().connect("stranger").login("home", "wrong").refused();
    Connect::new(SocketAddr::from(([127, 0, 0, 1], node.port(6))), "home").login("home", "home-secret").open().ping();
    Api::user(&node, "admin", "from-a-file").get("nodes").expect(200);
    assert_eq!(value(&node, "acl_nomatch"), "deny");
    assert!(node.ctl(&["conf", "show", "management.listener.http"]).out.lines().all(|line| !line.contains("8081")));
}

#[test]
fn login_variables_without_a_place_neither_stop_the_start_nor_change_the_chain() {
    let users = "{mechanism = password_based, backend = built_in_database}";
    let of_token = "EMQX_AUTHENTICATION__MECHANISM=jwt\nEMQX_AUTHENTICATION__SECRET=a";
    for (chain, variables, ids) in [
        ("[]", "EMQX_AUTHENTICATION__ALLOW_ANONYMOUS=true\nEMQX_AUTHENTICATION__ENABLE=false", json!([])),
        (users, "EMQX_AUTHENTICATION__ENABLE=false", json!(["password_based:built_in_database"])),
        (&format!("[{users}]"), of_token, json!(["password_based:built_in_database"])),
        ("[]", of_token, json!(["jwt"])),
    ] {
        let mut node = with_conf(&format!("authentication = {chain}"));
        installation::set_variables(&mut node, variables, &[]);
        let all = Api::admin(node.start()).get("authentication").expect(200);
        let enabled = all.as_array().unwrap().iter().filter(|it| it["enable"] == true);
        assert_eq!(json!(Vec::from_iter(enabled.map(|it| &it["id"]))), ids, "{chain} {variables}");
    }
}

#[test]
fn flapping_is_off_in_the_form_of_release_5_1() {
    let mut node = with_conf("flapping_detect { window_time = disable, max_count = 15, ban_time = 5m }");
    assert_eq!(value(node.start(), "zone.default.enable_flapping_detect"), "off");
}

#[test]
fn a_text_in_the_place_of_a_section_stops_the_start() {
    for name in ["EMQX_LISTENERS__SSL__DEFAULT__SSL_OPTIONS", "EMQX_LISTENERS__SSL__DEFAULT", "EMQX_AUTHENTICATION"] {
        let mut node = installation::new();
        node.env(name, "{verify=verify_peer");
        node.emqx(&["check_conf"]).has(name).has("this is not valid HOCON").fails();
    }
    let mut node = installation::new();
    node.env("EMQX_MQTT__NOTHING", "{a=1");
    node.emqx(&["check_conf"]).has("it has no effect").ok();
    node.env("EMQX_LISTENERS__SSL__DEFAULT__SSL_OPTIONS", "verify_peer");
    node.emqx(&["foreground"]).has("ssl_options: must be an object").fails();
}

#[test]
fn an_empty_default_password_admits_nobody() {
    let mut node = installation::new();
    node.env("EMQX_DASHBOARD__DEFAULT_PASSWORD", "");
    node.emqx(&["check_conf"]).has("the default user gets a random password").ok();
    node.start();
    for password in ["public", ""] {
        assert_ne!(Api::open(&node).post("login", json!({"username": "admin", "password": password})).status, 200);
    }
    node.ctl(&["admins", "passwd", "admin", "longer-secret1"]).ok();
    Api::user(&node, "admin", "longer-secret1").get("nodes").expect(200);
}

#[test]
fn harmless_later_keys_and_rare_forms_are_taken() {
    let mut node = with_conf(
        r#"connectors.http.a { url = "http://127.0.0.1:18083", max_inactive = 10s }
        authentication_settings.node_cache.enable = true, authorization.node_cache.enable = true
        authentication { mechanism = password_based, backend = http, url = "http://127.0.0.1:18083"
          request_timeout = 0s, max_inactive = 10s }
        listeners.ws.default.websocket.supported_subprotocols = [mqtt, mqtt-v5]
        sysmon.os.sysmem_high_watermark = 0.75"#,
    );
    let said = node.emqx(&["check_conf"]);
    said.has("authentication_settings.node_cache.enable").has("authorization.node_cache.enable");
    said.has("connectors.http.a.max_inactive").has("the default of 5s counts").ok();
    node.start();
    assert_eq!(value(&node, "os_mon.sysmem_high_watermark"), "75%");
    assert_eq!(value(&node, "listener.ws.default.supported_subprotocols"), "mqtt, mqtt-v5");
}

#[test]
fn the_check_passes_with_an_empty_main_file_and_without_test_certificates() {
    let mut node = with_conf("");
    node.env("EMQX_NODE__COOKIE", "");
    node.emqx(&["check_conf"]).has("is empty").fails();
    write(&node, "etc/base.hocon", "node.cookie = of-the-base-file");
    let _ = fs::remove_dir_all(node.root.join("etc/certs"));
    for text in ["", "# nothing\n"] {
        write(&node, "etc/emqx.conf", text);
        node.emqx(&["check_conf"]).ok();
    }
    fs::create_dir_all(node.root.join("etc/certs")).unwrap();
    node.emqx(&["check_conf"]).has("WARNING: The node starts without this listener").ok();
    write(&node, "etc/certs/own.pem", "");
    assert!(!node.emqx(&["check_conf"]).ok().contains("without this listener"));
    write(&node, "etc/emqx.conf", "listeners.ssl.default.ssl_options.certfile = \"etc/certs/lost.pem\"");
    node.emqx(&["check_conf"]).has("lost.pem").fails();
}

#[test]
fn a_listener_that_a_load_adds_to_a_gateway_keeps_its_name() {
    let mut node = installation::new();
    node.start();
    let added = format!(r#"gateway.stomp.listeners.tcp.default.bind = "127.0.0.1:{}""#, node.port(6));
    fs::write(node.root.join("added.hocon"), added).unwrap();
    node.ctl(&["conf", "load", "added.hocon"]).ok();
    for _ in 0..2 {
        until("STOMP listens", || is_open(&node, 6));
        node.ctl(&["conf", "show", "gateway"]).has("default {");
        node.stop();
        node.start();
    }
}

#[test]
fn a_gateway_keeps_its_settings_when_it_is_loaded_later_and_when_its_display_is_loaded() {
    let mut node = installation::new();
    let (stomp, coap) = (node.port(6), node.port(7));
    let conf = format!(
        r#"gateway.stomp {{ enable = false, mountpoint = "in/", listeners.ssl.own.bind = "127.0.0.1:{stomp}" }}
        gateway.coap {{ listeners.udp.own.bind = "127.0.0.1:{coap}"
          authentication {{ mechanism = password_based, backend = built_in_database }} }}
        gateway.mqttsn {{ enable = false, listeners.udp.own {{ bind = 1, access_rules = ["deny all"] }} }}"#
    );
    fs::write(node.root.join("etc/emqx.conf"), conf).unwrap();
    node.start();
    assert!(!is_open(&node, 6));
    Api::admin(&node).put("/api/v4/plugins/emqx_stomp/load", json!({})).expect(200);
    until("STOMP listens", || is_open(&node, 6));
    assert_eq!(value(&node, "stomp.listener.ssl"), "on");
    assert_eq!(value(&node, "zone.gateway_mqttsn.allow_anonymous"), "false");

    let show = || node.ctl(&["conf", "show", "gateway"]).ok().to_owned();
    let shown = show();
    assert!(["in/", "built_in_database", &coap.to_string()].iter().all(|part| shown.contains(part)), "{shown}");
    fs::write(node.root.join("shown.hocon"), &shown).unwrap();
    node.ctl(&["conf", "load", "--replace", "shown.hocon"]).ok();
    assert_eq!(show(), shown);
    assert!(is_open(&node, 6));
}
