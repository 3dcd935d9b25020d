//! Fifteen checks of logins and rights by systems of the user, in which FlockMQ can be compared with EMQ X 4.4. A code is that of MQTT
//! 5.0, and behind the stroke that of earlier versions. `docs/differences.md` explains the answers that differ.

use std::fs;

use crate::client::{Client, Connect, Level, Packet};
use crate::node::Node;
use crate::process::{Process, free_port, mysql, postgresql, redis, slapd};
use crate::web_logins::{observer, token, with_plugin};

/// Checks an answer that is the same in 4.4.
fn same(check: &str, answer: &str, expected: &str) {
    assert_eq!(answer, expected, "{check}");
}

/// Checks an answer that is another one in 4.4, on purpose.
fn differs(check: &str, answer: &str, in_4_4: &str, expected: &str) {
    assert_eq!(answer, expected, "{check}; 4.4: {in_4_4}");
}

/// Starts a node that asks one back end. `settings` are lines of `etc/emqx.conf`.
fn start(plugin: &str, lines: &str, settings: &str) -> Node {
    let mut node = with_plugin(plugin, lines);
    node.line(settings);
    node.start();
    node
}

/// A client with this user name and the password `p`.
fn client(node: &Node, name: &str) -> Connect {
    node.connect(name).login(name, "p")
}

/// Tries to connect. Returns `in` or the codes.
fn login(connect: impl Fn() -> Connect) -> String {
    let code = |level| match connect().level(level).answer().1 {
        Packet::Connack { code, .. } => code,
        other => panic!("CONNECT was answered with {other:?}"),
    };
    match [Level::V5, Level::V311].map(code) {
        [0, 0] => "in".into(),
        [new, old] => format!("{new:#x} / {old}"),
    }
}

/// Checks that a refusal does not tell whether a name is known, to a back end or as a built-in user.
pub fn names_stay_secret(node: &Node, known: &str) {
    for has_built_in_user in [false, true] {
        if has_built_in_user {
            node.ctl(&["users", "add", "built-in", "p"]).ok();
        }
        for name in [known, "stranger", "built-in"] {
            assert_eq!(login(|| node.connect("c").login(name, "wrong")), "0x87 / 5", "{name}");
            assert_eq!(login(|| node.connect("c").username(name)), "0x87 / 5", "{name}");
        }
    }
}

/// Publishes a message with QoS 1. Returns `allowed`, `denied`, or how the connection has ended.
pub fn publish(mut client: Client, topic: &str) -> String {
    client.send_publish(topic, b"x", 1, false, vec![]);
    match client.packet() {
        Packet::Puback { code, .. } if code < 0x80 => "allowed".into(),
        Packet::Puback { .. } => "denied".into(),
        Packet::Disconnect { code, .. } => format!("not acknowledged, {code:#x}"),
        other => panic!("PUBLISH was answered with {other:?}"),
    }
}

fn subscribe(mut client: Client, filter: &str) -> &'static str {
    if client.subscribe_code(filter, 1, vec![]) < 0x80 { "allowed" } else { "denied" }
}

/// A web service that knows some bodies of requests.
const SERVICE: &str = r#"
import sys, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Service(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        asked = self.rfile.read(int(self.headers["content-length"])).decode()
        if asked == "t=hangs":
            time.sleep(60)
        status, body = {
            "u=stranger&p=p": (200, b"ignore"),
            "u=odd&p=p": (204, b""),
            "u=joe&p=p": (200, b'{"mountpoint": "t1/"}'),
            "u=undefined&p=undefined": (200, b""),
            "t=a": (200, b""),
        }.get(asked, (403, b""))
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Service).serve_forever()
"#;

#[test]
fn checks_1_to_5_of_a_web_service() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let arguments = ["-c", SERVICE, &port.to_string()];
    let _service = Process::start("python3", &arguments, dir.path(), "service").listening(port);
    let url = format!("http://127.0.0.1:{port}/");
    let lines = format!(
        "auth.http.auth_req.url = {url}\nauth.http.auth_req.params = u=%u,p=%P\n\
         auth.http.acl_req.url = {url}\nauth.http.acl_req.params = t=%t\nauth.http.timeout = 1s\n"
    );
    let open = start("emqx_auth_http", &lines, "allow_anonymous = true");
    let node = start("emqx_auth_http", &lines, "allow_anonymous = false");
    let connect = |name| login(|| client(&node, name));

    same("1. 200 `ignore`, allow_anonymous = true", &login(|| client(&open, "stranger")), "in");
    same("1. 200 `ignore`, allow_anonymous = false", &connect("stranger"), "0x87 / 5");
    same("2. 204", &connect("odd"), "0x88 / 3");
    let mut observer = observer(&node);
    same("3. a mountpoint", &publish(client(&node, "joe").open(), "a"), "allowed");
    same("3. a mountpoint", &observer.message().topic, "t1/a");
    let answer = publish(client(&node, "joe").open(), "hangs");
    differs(
        "4. no answer about a right",
        &answer,
        "the other sources and acl_nomatch decide",
        "not acknowledged, 0x89",
    );
    same("5. neither name nor password: the service gets `undefined`", &login(|| node.connect("c")), "in");
}

#[test]
fn checks_6_to_8_of_mysql() {
    let server = mysql::Server::mariadb();
    let lines = format!(
        "auth.mysql.server = 127.0.0.1:{}\nauth.mysql.username = broker\nauth.mysql.password = secret\n\
         auth.mysql.auth_query = select password from mqtt_user where username = '%u'\nauth.mysql.password_hash = plain\n\
         auth.mysql.acl_query = select allow, ipaddr, username, clientid, access, topic from mqtt_acl where username = '%u'\n",
        server.port
    );
    let node = start("emqx_auth_mysql", &lines, "acl_nomatch = deny");
    let right = |allow, access| {
        let row = format!("({allow}, 'u', {access}, 'a')");
        server.sql(&format!("insert into mqtt.mqtt_acl (allow, username, access, topic) values {row}"));
    };

    right(0, 2);
    right(1, 2);
    same("6. a row denies, a later one allows", &publish(client(&node, "u").open(), "a"), "allowed");
    right(1, 0);
    let answer = publish(client(&node, "u").open(), "a");
    differs("7. and one more has access = 0", &answer, "acl_nomatch decides", "not acknowledged, 0x89");
    drop(server);
    differs("8. MySQL has stopped", &login(|| client(&node, "u")), "0x87 / 5", "0x88 / 3");
}

#[test]
fn check_9_of_stopped_databases() {
    let mut server = postgresql::Server::new();
    let lines = format!(
        "auth.pgsql.server = 127.0.0.1:{}\nauth.pgsql.database = postgres\nauth.pgsql.username = broker\n\
         auth.pgsql.password = secret\nauth.pgsql.password_hash = plain\n\
         auth.pgsql.auth_query = select password from mqtt_user where username = '%u'\n",
        server.port
    );
    let node = start("emqx_auth_pgsql", &lines, "allow_anonymous = true");
    same("9. PostgreSQL runs", &login(|| client(&node, "u")), "in");
    server.stop("fast");
    differs("9. PostgreSQL has stopped", &login(|| client(&node, "u")), "in", "0x88 / 3");

    let (server, node) = with_redis("plain", "allow_anonymous = true");
    same("9. Redis runs", &login(|| client(&node, "u")), "in");
    drop(server);
    differs("9. Redis has stopped", &login(|| client(&node, "u")), "in", "0x88 / 3");
}

struct Redis {
    port: u16,
    _process: Process,
    _dir: tempfile::TempDir,
}

/// Starts a Redis, and a node that asks it.
fn with_redis(password_hash: &str, settings: &str) -> (Redis, Node) {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let process = redis::server(dir.path(), port, "");
    redis::run(port, &["HSET", "mqtt_user:u", "password", "p"]);
    let lines = format!(
        "auth.redis.server = 127.0.0.1:{port}\nauth.redis.auth_cmd = HMGET mqtt_user:%u password\n\
         auth.redis.password_hash = {password_hash}\nauth.redis.acl_cmd = HGETALL mqtt_acl:%u\n"
    );
    (Redis { port, _process: process, _dir: dir }, start("emqx_auth_redis", &lines, settings))
}

#[test]
fn check_10_of_rights_in_redis() {
    let (server, node) = with_redis("plain", "acl_nomatch = allow");
    redis::run(server.port, &["HSET", "mqtt_acl:u", "a", "1"]);
    same("10. `a` may be subscribed: publish `a`", &publish(client(&node, "u").open(), "a"), "denied");
    same("10. `a` may be subscribed: subscribe `b`", subscribe(client(&node, "u").open(), "b"), "denied");
}

#[test]
fn checks_11_and_12_of_tokens() {
    let mut node = with_plugin("emqx_auth_jwt", "auth.jwt.secret = s3cret\n");
    let plugins = "{emqx_auth_jwt, true}.\n{emqx_auth_mnesia, true}.\n";
    fs::write(node.root.join("data/loaded_plugins"), plugins).unwrap();
    let user = "auth.user.1.username = u\nauth.user.1.password = p\n";
    fs::write(node.root.join("etc/plugins/emqx_auth_mnesia.conf"), user).unwrap();
    node.start();
    let password = token("s3cret", r#"{"acl": {"pub": ["a"]}}"#);
    let answer = subscribe(node.connect("c").login("c", &password).open(), "a");
    same("11. the token allows to publish `a`: subscribe `a`", answer, "denied");
    same("12. no token, but the password of a built-in user", &login(|| client(&node, "u")), "in");
}

#[test]
fn check_13_of_ldap() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    // The hash of `p`.
    let entry = |name: &str, is_enabled: &str| {
        format!(
            "dn: uid={name},ou=device,dc=emqx,dc=io\nobjectClass: mqttDevice\nobjectClass: mqttUser\nobjectClass: mqttSecurity\n\
             uid: {name}\nuserPassword: {{SHA}}UWuXg/ylF+7L0dBk2i0WUxCxl1k=\nisEnabled: {is_enabled}\n\n"
        )
    };
    slapd::fill(dir.path(), "", &(entry("on", "TRUE") + &entry("off", "FALSE")));
    let _server = slapd::server(dir.path(), "ldap", port);
    let lines = format!("auth.ldap.servers = 127.0.0.1\nauth.ldap.port = {port}\nauth.ldap.bind_password = public\n");
    let node = start("emqx_auth_ldap", &lines, "allow_anonymous = true");
    same("13. isEnabled: TRUE", &login(|| client(&node, "on")), "in");
    same("13. isEnabled: FALSE", &login(|| client(&node, "off")), "0x87 / 5");
    names_stay_secret(&start("emqx_auth_ldap", &lines, ""), "on");
}

#[test]
fn checks_14_and_15_of_password_hashes() {
    let (server, node) = with_redis("sha256", "allow_anonymous = true");
    let hash = "148de9c5a7a44d19e56cd9ae1a554bf67847afb0c58f6e12fa29ac7ddfca9940";
    redis::run(server.port, &["HSET", "mqtt_user:u", "password", hash]);
    same("14. a known user with its password", &login(|| client(&node, "u")), "in");
    let answer = login(|| node.connect("c").username("u"));
    differs("14. a known user without a password", &answer, "in", "0x87 / 5");
    redis::run(server.port, &["HSET", "mqtt_user:u", "password", &hash.to_uppercase()]);
    same("15. the hash is stored in upper case", &login(|| client(&node, "u")), "0x87 / 5");
}
