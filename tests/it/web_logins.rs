//! Tests of logins and rights by a web service and by tokens. The service is a process of its own, which the tests stop, kill and
//! start again.

use std::fs;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use crate::client::{Client, Connect, Packet};
use crate::node::{Node, until};
use crate::process::Process;
use crate::wire::{Wire, bytes};

const NOT_AUTHORIZED: u8 = 0x87;
const UNAVAILABLE: u8 = 0x88;
const BUSY: u8 = 0x89;

const SERVICE: &str = r#"
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

class Service(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        asked = parse_qs(self.rfile.read(int(self.headers["content-length"])).decode())
        [user], [topic] = asked["user"], asked["topic"]
        answers = {
            "/login": {"joe": (200, b'{"mountpoint": "t1/"}'), "root": (200, b""), "stranger": (200, b"ignore"), "keyed": (200, b"") if self.headers["x-key"] == "new" else None}.get(user),
            "/super": (200, b"") if user == "root" else None,
            "/right": (200, b"") if topic.startswith("open/") else None,
        }
        status, body = answers[self.path] or (403, b"")
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Service).serve_forever()
"#;

/// Starts the web service on a port that is reserved for the node.
fn service(node: &Node) -> Process {
    let port = node.port(6);
    let arguments = ["-c", SERVICE, &port.to_string()];
    Process::start("python3", &arguments, &node.root, "service").listening(port)
}

/// Creates a node with a plugin and these lines in its file, not started. The shipped lines do not count.
pub fn with_plugin(plugin: &str, lines: &str) -> Node {
    let node = Node::new();
    node.set("allow_anonymous", "false");
    fs::write(node.root.join("data/loaded_plugins"), format!("{{emqx_management, true}}.\n{{{plugin}, true}}.\n"))
        .expect("written");
    fs::write(node.root.join(format!("etc/plugins/{plugin}.conf")), lines).expect("written");
    node
}

fn with_web_service() -> Node {
    let node = with_plugin("emqx_auth_http", "");
    let mut lines = "auth.http.timeout = 2s\n".to_owned();
    for (request, path) in [("auth_req", "login"), ("super_req", "super"), ("acl_req", "right")] {
        let url = format!("http://127.0.0.1:{}/{path}", node.port(6));
        lines += &format!("auth.http.{request}.url = {url}\nauth.http.{request}.params = user=%u,topic=%t\n");
    }
    fs::write(node.root.join("etc/plugins/emqx_auth_http.conf"), lines).expect("written");
    node
}

/// Connects to the listener whose clients are not checked.
pub fn unchecked(node: &Node, id: &str) -> Client {
    Connect::new(([127, 0, 0, 1], node.port(1)).into(), id).open()
}

/// Such a client that subscribes all topics.
pub fn observer(node: &Node) -> Client {
    let mut observer = unchecked(node, "observer");
    observer.subscribe("#", 1);
    observer
}

#[test]
fn a_web_service_decides_who_connects_and_what_clients_may_do() {
    let mut node = with_web_service();
    let _service = service(&node);
    node.start();
    let mut observer = observer(&node);
    let mut joe = node.connect("joe-1").login("joe", "x").open();
    joe.publish("open/a", "1", 1);
    assert_eq!(observer.message().line(), "t1/open/a 1");
    assert_eq!(joe.publish_with("closed/a", "2", 1, false, vec![]), NOT_AUTHORIZED);
    assert_eq!(joe.subscribe_code("open/#", 1, vec![]), 1);
    assert_eq!(joe.subscribe_code("closed/#", 1, vec![]), NOT_AUTHORIZED);
    node.connect("root-1").login("root", "x").open().publish("closed/a", "3", 1);
    assert_eq!(observer.message().line(), "closed/a 3");
    // A will needs the right for its topic too.
    for (topic, text) in [("closed/will", "no"), ("open/will", "yes")] {
        let mut client = node.connect(topic).login("joe", "x").will(topic, text, 1, false).open();
        // The same question is asked once, so the one about the will has an answer too.
        client.publish_with(topic, "4", 1, false, vec![]);
    }
    let lines = observer.lines_until("yes");
    assert!(!lines.iter().any(|line| line.contains("closed")), "{lines:?}");
    assert_eq!(node.connect("s").login("stranger", "x").refused(), NOT_AUTHORIZED, "nobody knows it");
    assert_eq!(node.connect("a").login("ann", "x").refused(), NOT_AUTHORIZED);
}

#[test]
fn a_denial_holds_in_a_subscribe_with_more_filters_than_the_cache_has_entries() {
    let mut node = with_web_service();
    node.set("acl_cache_max_size", "2");
    let _service = service(&node);
    node.start();
    let mut joe = Wire::on(crate::certificates::connected(&node, 0));
    assert_eq!(joe.send("10 * 'MQTT' 04 c2 003c 'joe' 'joe' 'x'").packet(), bytes("20 02 00 00"));
    assert_eq!(joe.send("82 * 0001 'closed' 00").packet(), bytes("90 * 0001 80"));
    let many = "82 * 0002 'open/a' 00 'open/b' 00 'open/c' 00 'closed' 00 'shut' 00 'shut' 00";
    for _ in 0..2 {
        assert_eq!(joe.send(many).packet(), bytes("90 * 0002 00 00 00 80 80 80"));
    }
}

#[test]
fn a_web_service_that_hangs_or_dies_stops_new_clients_only() {
    let mut node = with_web_service();
    let mut web_service = service(&node);
    node.start();
    let mut observer = observer(&node);
    let joe = |number: &str| node.connect(&format!("joe-{number}")).login("joe", "x");
    let can_connect = |number: &str| matches!(joe(number).answer().1, Packet::Connack { code: 0, .. });
    let mut first = joe("1").open();
    first.publish("open/a", "1", 1);
    assert_eq!(observer.message().line(), "t1/open/a 1");

    web_service.signal("STOP");
    assert_eq!(joe("2").refused(), UNAVAILABLE);
    // The right is in the cache of the client.
    first.publish("open/a", "2", 1);
    assert_eq!(observer.message().line(), "t1/open/a 2");
    // A new one cannot be asked for. The message must not be acknowledged and lost.
    first.send_publish("open/b", b"3", 1, false, vec![]);
    assert_eq!(first.ended(), Some(BUSY));
    web_service.signal("CONT");
    until("the service is asked again", || can_connect("3"));
    first = joe("1").open();
    first.publish("open/b", "3", 1);
    assert_eq!(observer.message().line(), "t1/open/b 3");

    drop(web_service);
    assert_eq!(joe("4").refused(), UNAVAILABLE);
    first.publish("open/b", "4", 1);
    assert_eq!(observer.message().line(), "t1/open/b 4");
    web_service = service(&node);
    until("the new service is asked", || can_connect("5"));
    drop(web_service);
}

/// Signs a token with a secret.
pub fn token(secret: &str, claims: &str) -> String {
    let [header, claims] = [r#"{"alg":"HS256"}"#, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
    let signed = format!("{header}.{claims}");
    let sign = "printf %s \"$0\" | openssl dgst -sha256 -hmac \"$1\" -binary";
    let signed_by = Command::new("sh").args(["-c", sign, &signed, secret]).output();
    let signature = signed_by.expect("openssl can be run").stdout;
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

#[test]
fn the_rights_of_a_token_end_with_it() {
    let mut node = with_plugin("emqx_auth_jwt", "auth.jwt.secret = s3cret\nauth.jwt.disconnect_after_expire = false\n");
    node.start();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let expired = token("s3cret", &format!(r#"{{"exp":{now}}}"#));
    assert_eq!(node.connect("a").login("joe", &expired).refused(), NOT_AUTHORIZED);
    let claims = format!(r#"{{"sub":"joe","exp":{},"acl":{{"pub":["p/%u"],"sub":["s/#"],"all":["a"]}}}}"#, now + 5);
    let mut joe = node.connect("b").login("joe", &token("s3cret", &claims)).open();
    for (topic, may_publish, may_subscribe) in
        [("p/joe", true, false), ("s/0", false, true), ("a", true, true), ("p/ann", false, false)]
    {
        assert_eq!(joe.publish_with(topic, "x", 1, false, vec![]) < 0x80, may_publish, "{topic}");
        assert_eq!(joe.subscribe_code(topic, 0, vec![]) < 0x80, may_subscribe, "{topic}");
    }
    // Each filter is a new one, as answers are cached for a while.
    let mut number = 0;
    until("the token has expired", || {
        number += 1;
        joe.subscribe_code(&format!("s/{number}"), 0, vec![]) == NOT_AUTHORIZED
    });
    assert!(number > 1);
}

/// A shard checks a token itself once its key is known. That must not keep the pause after the errors from ending.
#[test]
fn a_key_set_that_comes_late_lets_clients_in_and_ends_the_alarm() {
    let mut node = with_plugin("emqx_auth_jwt", "");
    let port = node.port(6);
    let lines = format!("auth.jwt.jwks = http://127.0.0.1:{port}/keys\nauth.jwt.jwks.refresh_interval = 1s\n");
    fs::write(node.root.join("etc/plugins/emqx_auth_jwt.conf"), lines).expect("written");
    let made = include_str!("../../crates/auth/tests/back_ends/web/pyjwt.json");
    fs::write(node.root.join("keys"), made).expect("written");
    let made: serde_json::Value = serde_json::from_str(made).expect("JSON");
    node.start();
    let pump = || node.connect("pump").login("pump-7", made["tokens"]["RS256"].as_str().expect("a token"));
    let has_alarm = || node.ctl(&["alarms", "list"]).out.contains("login_back_end_down/jwt");
    until("the alarm is raised", || {
        assert_eq!(pump().refused(), UNAVAILABLE);
        has_alarm()
    });
    let series = r#"emqx_problems{alarm="login_back_end_down"}"#;
    assert!(include_str!("../../deploy/prometheus/rules.yml").contains(series));
    until("the series of the shipped alert is set", || crate::health::has_metric(&node, &format!("{series} 1")));
    let arguments = ["-m", "http.server", "--bind", "127.0.0.1", &port.to_string()];
    let _keys = Process::start("python3", &arguments, &node.root, "keys").listening(port);
    until("the token counts", || matches!(pump().answer().1, Packet::Connack { code: 0, .. }));
    until("the alarm ends", || !has_alarm());
    pump().open().ping();
}

#[test]
fn new_secrets_in_files_count_without_a_restart() {
    let mut node = with_web_service();
    let _service = service(&node);
    let write = |file: &str, text: &str| fs::write(node.root.join(file), text).expect("written");
    write("data/loaded_plugins", "{emqx_auth_http, true}.\n{emqx_auth_jwt, true}.\n");
    write("etc/plugins/emqx_auth_jwt.conf", "auth.jwt.secret = file://etc/jwt\n");
    write("etc/jwt", "old");
    write("etc/header", "old");
    let http = fs::read_to_string(node.root.join("etc/plugins/emqx_auth_http.conf")).expect("the lines");
    let header = "auth.http.auth_req.headers.x-key = file://etc/header\n";
    write("etc/plugins/emqx_auth_http.conf", &format!("{http}{header}"));
    node.start();
    let can_connect = |name: &str, password: &str| {
        matches!(node.connect(name).login(name, password).answer().1, Packet::Connack { code: 0, .. })
    };
    let [old, new] = ["old", "new"].map(|secret| token(secret, "{}"));
    assert!(can_connect("stranger", &old) && !can_connect("stranger", &new) && !can_connect("keyed", "x"));
    fs::write(node.root.join("etc/jwt"), "new\n").expect("written");
    fs::write(node.root.join("etc/header"), "new\n").expect("written");
    until("the new secret counts", || can_connect("stranger", &new));
    until("the new header counts", || can_connect("keyed", "x"));
    assert!(!can_connect("stranger", &old));
}
