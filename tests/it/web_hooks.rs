//! Tests of the plugin `emqx_web_hook`, against a web server that writes down its requests.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use crate::authority::Authority;
use crate::client::{Level, prop};
use crate::http_api::{API, send};
use crate::node::{Node, until_within};
use crate::plugins::{change, configure};
use crate::process::Process;

/// A request that has failed is repeated after up to five seconds.
const LIMIT: Duration = Duration::from_secs(30);
const PLUGIN: &str = "emqx_web_hook";
const EVENTS: &str = "client.connect client.connack client.connected client.disconnected client.subscribe client.unsubscribe \
    session.subscribed session.unsubscribed session.terminated message.publish message.delivered message.acked";

/// The path `/400` refuses all requests. Further arguments are the files of mutual TLS.
const SERVER: &str = r#"
import json, ssl, sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

log = open("requests.jsonl", "ab", buffering=0)

class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path != "/400":
            headers = {name.lower(): value for name, value in self.headers.items()}
            log.write(json.dumps({"path": self.path, "headers": headers, "body": body}).encode() + b"\n")
        self.send_response(400 if self.path == "/400" else 200)
        self.send_header("content-length", "0")
        self.end_headers()

ThreadingHTTPServer.request_queue_size = 128
server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
if sys.argv[2:]:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_verify_locations(sys.argv[2])
    tls.load_cert_chain(*sys.argv[3:])
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
"#;

/// A web server on a port that is reserved for a node.
pub struct Receiver {
    _process: Process,
    log: PathBuf,
}

impl Receiver {
    pub fn start(node: &Node, tls: &[&str]) -> Receiver {
        let port = node.port(6).to_string();
        let process = Process::start("python3", &[&["-c", SERVER, &port], tls].concat(), &node.root, "receiver");
        Receiver { _process: process.listening(node.port(6)), log: node.root.join("requests.jsonl") }
    }

    pub fn url(node: &Node, path: &str) -> String {
        format!("http://127.0.0.1:{}{path}", node.port(6))
    }

    fn requests(&self) -> Vec<Value> {
        fs::read_to_string(&self.log).unwrap().lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    /// The bodies so far that have these fields.
    pub fn bodies(&self, fields: &Value) -> Vec<Value> {
        let has_fields =
            |body: &Value| fields.as_object().unwrap().iter().all(|(name, value)| body.get(name) == Some(value));
        self.requests().into_iter().map(|mut request| request["body"].take()).filter(has_fields).collect()
    }

    /// Waits for the only body that has these fields.
    pub fn gets(&self, fields: Value) -> Value {
        until_within(LIMIT, &format!("a body has {fields}"), || !self.bodies(&fields).is_empty());
        let mut all = self.bodies(&fields);
        assert_eq!(all.len(), 1, "{all:?}");
        all.remove(0)
    }

    /// One field of the bodies that have these fields, in their order.
    pub fn words(&self, fields: Value, name: &str) -> String {
        self.bodies(&fields).iter().filter_map(|body| body[name].as_str()).collect::<Vec<_>>().join(" ")
    }
}

/// Loads or reloads the plugin for these events, with further lines.
pub fn load(node: &Node, url: &str, events: &str, lines: &str) {
    let rule = |event: &str| format!("web.hook.rule.{event}.1 = {{\"action\": \"on_{}\"}}\n", event.replace('.', "_"));
    configure(
        node,
        PLUGIN,
        &format!("web.hook.url = {url}\n{}{lines}\n", events.split_whitespace().map(rule).collect::<String>()),
    );
    change(node, "reload", PLUGIN).has("successfully").ok();
}

pub fn rest(node: &Node, request: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let mut answer = send(node, API, "admin:public", &request.replace(" /", " /api/v4/"), &body).json();
    assert_eq!(answer["code"], 0, "{request}: {answer}");
    answer["data"].take()
}

fn status(node: &Node) -> Value {
    rest(node, "GET /web_hook", Value::Null)[0].take()
}

#[test]
fn all_events_are_posted_in_the_order_of_each_client() {
    let mut node = Node::new();
    let receiver = Receiver::start(&node, &[]);
    node.start();
    load(
        &node,
        &Receiver::url(&node, "/in?site=a"),
        EVENTS,
        "web.hook.headers.X_Api_Key = k\nweb.hook.headers.content-type = text/plain",
    );
    // The check of a password queues the login a second time.
    rest(&node, "POST /auth_username", json!({"username": "lights", "password": "p"}));
    let mut lamp = node.connect("lamp").login("lights", "p").keep_alive(600).open();
    lamp.subscribe_code("$share/hall/cmd/+", 0x29, vec![(prop::SUBSCRIPTION_ID, prop::varint(12))]);
    let mut switch = node.connect("switch").level(Level::V31).username("wall").will("gone", "bye", 0, false).open();
    switch.publish("cmd/1", "on", 2);
    lamp.message();
    lamp.unsubscribe("$share/hall/cmd/+");
    lamp.close();
    drop(switch);

    receiver.gets(json!({"action": "session_terminated", "clientid": "lamp", "reason": "normal"}));
    assert_eq!(
        receiver.words(json!({"clientid": "lamp", "username": "lights", "node": node.name}), "action"),
        "client_connect client_connected client_connack client_subscribe session_subscribed message_delivered message_acked \
         client_unsubscribe session_unsubscribed client_disconnected session_terminated"
    );
    let connack =
        receiver.gets(json!({"conn_ack": "success", "ipaddress": "127.0.0.1", "keepalive": 600, "proto_ver": 5}));
    receiver
        .gets(json!({"action": "client_disconnected", "reason": "normal", "connected_at": connack["connected_at"]}));
    let mut opts = json!({"qos": 1, "nl": 0, "rap": 1, "rh": 2, "subid": 12, "share": "hall"});
    receiver.gets(json!({"action": "client_subscribe", "topic": "cmd/+", "opts": opts}));
    (opts["is_new"], opts["sub_props"]) = (true.into(), json!({"Subscription-Identifier": 12}));
    receiver.gets(json!({"action": "session_subscribed", "topic": "cmd/+", "opts": opts}));
    let published = receiver.gets(json!({"action": "message_publish", "topic": "cmd/1", "qos": 2, "retain": false}));
    receiver.gets(json!({"action": "message_acked", "from_client_id": "switch", "from_username": "wall", "qos": 1, "payload": "on", "ts": published["ts"]}));
    receiver.gets(json!({"topic": "gone", "from_client_id": "switch", "from_username": "wall"}));
    let first = &receiver.requests()[0];
    assert_eq!(
        [&first["path"], &first["headers"]["x-api_key"], &first["headers"]["content-type"]],
        ["/in?site=a", "k", "application/json"]
    );

    rest(&node, "POST /banned", json!({"as": "clientid", "who": "thief"}));
    node.connect("thief").refused();
    receiver.gets(json!({"clientid": "thief", "username": null, "conn_ack": "banned"}));
    assert_eq!(receiver.words(json!({"clientid": "thief"}), "action"), "client_connect client_connack");
    until_within(LIMIT, "the events are counted", || {
        let metrics = &rest(&node, "GET /metrics", Value::Null)[0]["metrics"];
        metrics["webhook.client_connect"] == 3 && metrics["webhook.message_publish"] == 2
    });

    let _last = node.client("last");
    node.stop();
    receiver.gets(json!({"action": "client_disconnected", "clientid": "last", "reason": "server_shutting_down"}));
}

#[test]
fn waiting_events_outlive_reloads_a_restart_and_an_unload() {
    const RULE: &str = r#"web.hook.rule.message.publish.1 = {"action": "on_message_publish", "topic": "t/#"}"#;
    let mut node = Node::new();
    let url = Receiver::url(node.start(), "/old");
    let publish = |node: &Node, topic, payload| node.client("p").publish(topic, payload, 1);
    load(&node, &url, "", &format!("{RULE}\nweb.hook.buffer_mode = memory"));
    publish(&node, "other", "0");
    publish(&node, "t/a", "1");
    until_within(LIMIT, "the backlog and its cause are shown", || {
        status(&node)["queued"] == 1 && status(&node)["last_error"].is_string()
    });

    configure(&node, PLUGIN, &format!("web.hook.url = {url}\nweb.hook.rule.client.connect.1 = yes\n"));
    change(&node, "reload", PLUGIN).has("web.hook.rule.client.connect.1 must be JSON");
    publish(&node, "t/a", "2");
    let lines = format!("{RULE}\nweb.hook.buffer_mode = disk\nweb.hook.body.encoding_of_payload_field = base64");
    load(&node, &Receiver::url(&node, "/new"), "", &lines);
    node.stop();
    publish(node.start(), "t/a", "3");
    change(&node, "unload", PLUGIN).ok();
    publish(&node, "t/a", "4");

    let receiver = Receiver::start(&node, &[]);
    receiver.gets(json!({"payload": "Mw=="}));
    change(&node, "load", PLUGIN).ok();
    publish(&node, "t/a", "5");
    receiver.gets(json!({"payload": "NQ=="}));
    assert_eq!(receiver.words(json!({}), "payload"), "1 2 Mw== NQ==");
    assert!(receiver.requests().iter().all(|request| request["path"] == "/new"));
}

#[test]
fn events_wait_while_the_certificate_of_the_server_is_refused() {
    let mut node = Node::new();
    let authority = Authority::new(&node.root, "hooks");
    let (server, client) = (authority.issue("server", &["hooks.test"]), authority.issue("client", &["node.test"]));
    let receiver = Receiver::start(&node, &[authority.file(), server.cert(), server.key()]);
    node.start();
    let url = Receiver::url(&node, "/").replace("http", "https");
    let own = format!("web.hook.ssl.certfile = {}\nweb.hook.ssl.keyfile = {}\n", client.cert(), client.key());
    let use_lines = |lines: &str| load(&node, &url, "client.connected", &format!("{own}{lines}"));
    let trusted = format!("web.hook.ssl.cacertfile = {}\n", authority.file());
    for (lines, id, why) in
        [("", "unknown authority", "in certificate chain"), (trusted.as_str(), "wrong name", "not valid for name")]
    {
        use_lines(lines);
        node.client(id).close();
        until_within(LIMIT, "the error names its cause and the ways out", || {
            let status = status(&node).to_string();
            [why, "cacertfile", "verify = false"].iter().all(|part| status.contains(part))
        });
    }
    assert!(receiver.bodies(&json!({})).is_empty());
    assert!(!node.ctl(&["security"]).out.contains("can pass for it"));

    node.stop();
    node.start();
    load(&node, &url, "client.connected", &format!("{own}web.hook.ssl.verify = false"));
    for id in ["unknown authority", "wrong name"] {
        receiver.gets(json!({"clientid": id}));
    }
    assert_eq!(rest(&node, "GET /web_hook/dead_letters", Value::Null), json!([]));
    let config = json!({"url": url, "certfile": client.cert(), "keyfile": client.key(), "verify": false});
    rest(&node, "POST /resources", json!({"id": "lax", "type": "web_hook", "config": config}));
    let strict = json!({"type": "web_hook", "config": {"url": url}});
    assert!(rest(&node, "POST /resources", strict)["warnings"].to_string().contains("certificate is refused"));
    node.ctl(&["security"]).has("web.hook.ssl.verify is off").has("The resource lax does not verify");
}

#[test]
fn a_refused_event_is_a_dead_letter_that_can_be_sent_again_over_tls() {
    let mut node = Node::new();
    let authority = Authority::new(&node.root, "hooks");
    let (server, client) = (authority.issue("server", &["hooks.test"]), authority.issue("client", &["node.test"]));
    let receiver = Receiver::start(&node, &[authority.file(), server.cert(), server.key()]);
    let tls = [
        ("verify", "true"),
        ("server_name_indication", "hooks.test"),
        ("cacertfile", authority.file()),
        ("certfile", client.cert()),
        ("keyfile", client.key()),
    ];
    let tls = tls.map(|(key, value)| format!("web.hook.ssl.{key} = {value}\n")).concat();
    node.start();
    let use_path = |path| load(&node, &Receiver::url(&node, path).replace("http", "https"), "client.connected", &tls);
    let letters = || rest(&node, "GET /web_hook/dead_letters", Value::Null);
    let is_refused = |id: &str| {
        node.client(id).close();
        until_within(LIMIT, "the event is a dead letter", || {
            letters()[0]["payload"].as_str().is_some_and(|body| body.contains(id))
        });
    };
    use_path("/400");
    is_refused("deleted");
    assert!(letters()[0]["error"].as_str().unwrap().contains("400"));
    rest(&node, "DELETE /web_hook/dead_letters?yes=true", Value::Null);
    is_refused("resent");
    use_path("/");
    rest(&node, "POST /web_hook/dead_letters/resend", Value::Null);
    assert_eq!(receiver.gets(json!({}))["clientid"], "resent");
}

#[test]
fn a_node_with_an_invalid_web_hook_starts_and_tells_the_cause() {
    let mut node = Node::new();
    node.env("EMQX_LOADED_PLUGINS", PLUGIN);
    configure(&node, PLUGIN, "web.hook.url = ftp://name:hidden@127.0.0.1\n");
    let error = status(node.start())["error"].to_string();
    assert!(error.contains("web.hook.url") && !error.contains("hidden"), "{error}");
    load(&node, &Receiver::url(&node, "/"), "", "");
    assert!(status(&node)["active"] == true && status(&node)["error"].is_null());
}

#[test]
fn an_invalid_rule_line_is_an_alarm_until_it_is_corrected() {
    let mut node = Node::new();
    node.env("EMQX_LOADED_PLUGINS", PLUGIN);
    configure(&node, PLUGIN, "web.hook.url = http://127.0.0.1\nweb.hook.rule.client.connected.1 = {action}\n");
    node.start();
    let alarms = || rest(&node, "GET /alarms/activated", Value::Null).to_string();
    until_within(LIMIT, "the alarm names the line", || {
        ["web_hook_invalid", "web.hook.rule.client.connected.1"].iter().all(|text| alarms().contains(text))
    });
    load(&node, &Receiver::url(&node, "/"), "", "");
    until_within(LIMIT, "the alarm ends", || !alarms().contains("web_hook_invalid"));
}

#[test]
fn bodies_of_the_web_hook_and_of_an_action_that_lose_bytes_are_counted() {
    let mut node = Node::new();
    let (receiver, url) = (Receiver::start(&node, &[]), Receiver::url(&node, "/"));
    load(node.start(), &url, "message.publish", "web.hook.body.encoding_of_payload_field = plain");
    rest(&node, "POST /resources", json!({"id": "web", "type": "web_hook", "config": {"url": url}}));
    let action = json!({"name": "data_to_webserver", "params": {"$resource": "web", "strict_values": false}});
    rest(&node, "POST /rules", json!({"rawsql": "SELECT payload FROM \"t\"", "actions": [action]}));
    let mut client = node.client("device");
    for payload in [&b"21 \xb0C"[..], "\u{fffd}".as_bytes(), b"end"] {
        client.send_publish("t", payload, 0, false, vec![]);
    }
    until_within(LIMIT, "both have posted all", || receiver.bodies(&json!({"payload": "end"})).len() >= 2);
    assert_eq!(crate::rules::column(&rest(&node, "GET /buffers", Value::Null), "not_utf8"), json!([1, 1]));
}
