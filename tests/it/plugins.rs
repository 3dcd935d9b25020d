//! Tests of plugins for logins and rights that are loaded, unloaded and reloaded while clients are connected.

use std::fs;

use serde_json::json;

use crate::client::{Client, Packet};
use crate::http_api::{API, send};
use crate::node::{CommandOutput, Node, cluster_with, until};
use crate::process::Process;
use crate::web_logins::{observer, token, with_plugin};

/// The password is `p`. `/only/TOPIC` allows joe one topic. `/held` allows everything, once the file `go` exists.
const SERVICE: &str = r#"
import os, sys, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

class Service(BaseHTTPRequestHandler):
    def do_POST(self):
        asked = dict(parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
        name, topic = asked["username"], asked.get("topic")
        status, body = 200, b""
        if self.path == "/held":
            open("held-" + name, "w").close()
            while not os.path.exists("go"):
                time.sleep(0.01)
        elif self.path == "/login":
            if name not in ("joe", "u"):
                body = b"ignore"
            elif asked["password"] != "p":
                status = 401
        elif self.path != "/mqtt/acl" and (name, self.path) != ("joe", f"/only/{topic}"):
            status = 403
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.send_header("connection", "close")
        self.end_headers()
        self.wfile.write(body)

ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Service).serve_forever()
"#;

pub fn service(node: &Node, port: u16) -> Process {
    let number = port.to_string();
    Process::start("python3", &["-c", SERVICE, &number], &node.root, &number).listening(port)
}

/// Replaces the file of a plugin.
pub fn configure(node: &Node, plugin: &str, lines: &str) {
    fs::write(node.root.join(format!("etc/plugins/{plugin}.conf")), lines).unwrap();
}

/// Loads, unloads or reloads a plugin or module.
pub fn change(node: &Node, verb: &str, name: &str) -> CommandOutput {
    node.ctl(&[if name.starts_with("emqx_mod_") { "modules" } else { "plugins" }, verb, name])
}

/// Loads or reloads `emqx_auth_http` with these paths.
fn use_paths(node: &Node, login: &str, right: &str) {
    let url = format!("http://127.0.0.1:{}", node.port(6));
    let lines = format!(
        "auth.http.auth_req.url = {url}{login}\nauth.http.auth_req.params = username=%u,password=%P\n\
         auth.http.acl_req.url = {url}{right}\nauth.http.acl_req.params = username=%u,topic=%t\nauth.http.timeout = 15s"
    );
    configure(node, "emqx_auth_http", &lines);
    change(node, "reload", "emqx_auth_http").ok();
}

fn enters(node: &Node, password: &str) -> bool {
    matches!(node.connect("new").login("joe", password).answer().1, Packet::Connack { code: 0, .. })
}

fn may_publish(client: &mut Client, topic: &str) -> bool {
    client.publish_with(topic, "x", 1, false, vec![]) < 0x80
}

#[test]
fn a_reload_replaces_the_secret_on_all_nodes_and_a_failed_one_keeps_it() {
    const JWT: &str = "emqx_auth_jwt";
    let nodes = cluster_with(2, |node| node.set("allow_anonymous", "false"));
    let [old, new] = ["old", "new"].map(|secret| token(secret, "{}"));
    let put = |verb| send(&nodes[0], API, "admin:public", &format!("PUT /api/v4/plugins/{JWT}/{verb}"), "").json();
    nodes.iter().for_each(|node| configure(node, JWT, "auth.jwt.secret = old"));
    assert_eq!(put("load"), json!({"code": 0}));
    let node = &nodes[1];
    let mut client = node.connect("stays").login("joe", &old).open();
    for (line, why) in [
        ("auth.jwt.secrt = x", "auth.jwt.secrt"),
        ("auth.jwt.from = nowhere", "auth.jwt.from"),
        ("no setting", "line 2"),
        ("auth.jwt.pubkey = etc/none.pem", "none.pem"),
        ("auth.jwt.secret = file://etc/none", "etc/none"),
    ] {
        configure(node, JWT, &format!("auth.jwt.secret = new\n{line}"));
        change(node, "reload", JWT).has(why).fails();
        let answer = put("reload").to_string();
        assert!(answer.contains(why) && answer.contains(&node.name), "{answer}");
        assert!(enters(node, &old) && !enters(node, &new), "{line}");
    }
    fs::remove_file(node.root.join("etc/plugins/emqx_auth_jwt.conf")).unwrap();
    change(node, "reload", JWT).has("cannot be read").fails();

    // Neither edits nor errors in other files count.
    node.line("allow_anonymous = true\nno setting");
    configure(node, "emqx_retainer", "no setting");
    nodes.iter().for_each(|node| configure(node, JWT, "auth.jwt.secret = new"));
    assert_eq!(put("reload"), json!({"code": 0, "data": {"result": "ok"}}));
    assert!(nodes.iter().all(|node| enters(node, &new) && !enters(node, &old)));
    configure(node, JWT, "no setting");
    assert_eq!(put("unload"), json!({"code": 0}));
    change(node, "load", JWT).fails();
    assert!(!enters(node, &new));
    assert!(fs::read_to_string(node.root.join("data/loaded_plugins")).unwrap().contains("{emqx_auth_jwt, false}"));
    client.ping();
}

#[test]
fn cached_rights_of_connected_clients_end_with_each_change() {
    let mut node = Node::new();
    node.set("acl_cache_ttl", "1h");
    let _service = service(&node, node.port(6));
    node.start();
    let mut joe = node.connect("joe").login("joe", "p").open();
    let mut rights = || ["a", "b"].map(|topic| may_publish(&mut joe, topic));
    assert_eq!(rights(), [true, true]);
    use_paths(&node, "/login", "/only/a");
    assert_eq!(rights(), [true, false]);
    use_paths(&node, "/login", "/only/b");
    assert_eq!(rights(), [false, true]);
    change(&node, "unload", "emqx_auth_http").ok();
    assert_eq!(rights(), [true, true]);
    fs::write(node.root.join("etc/acl.conf"), "{deny, all}.").unwrap();
    for (verb, may) in [("reload", false), ("unload", true), ("load", false)] {
        change(&node, verb, "emqx_mod_acl_internal").ok();
        assert_eq!(rights(), [may; 2], "{verb}");
    }
}

#[test]
fn a_new_back_end_is_asked_about_the_wills_of_connected_clients() {
    let mut node = Node::new();
    let _service = service(&node, node.port(6));
    node.start();
    let mut observer = observer(&node);
    let clients =
        ["no", "yes"].map(|topic| (topic, node.connect(topic).login("joe", "p").will(topic, topic, 1, false).open()));
    use_paths(&node, "/login", "/only/yes");
    for (topic, mut client) in clients {
        // The same question is asked once, so the one about the will has an answer too.
        may_publish(&mut client, topic);
    }
    assert_eq!(observer.lines_until("yes").iter().find(|line| line.starts_with("no")), None);
}

#[test]
fn late_answers_of_a_replaced_back_end_do_not_count() {
    let mut node = Node::new();
    let _service = service(&node, node.port(6));
    node.start();
    let mut joe = node.connect("joe").login("joe", "p").open();
    use_paths(&node, "/held", "/held");
    joe.send_publish("b", b"x", 1, false, vec![]);
    let mut new_client = node.connect("u").login("u", "wrong").send();
    until("both wait", || ["held-joe", "held-u"].iter().all(|file| node.root.join(file).exists()));
    use_paths(&node, "/login", "/only/a");
    fs::write(node.root.join("go"), "").unwrap();
    assert!(matches!(joe.packet(), Packet::Puback { code: 0x87, .. }));
    assert!(matches!(new_client.packet(), Packet::Connack { code: 0x87, .. }));
}

#[test]
fn built_in_users_follow_their_plugin() {
    const MNESIA: &str = "emqx_auth_mnesia";
    let mut node = Node::new();
    node.set("allow_anonymous", "false");
    node.start();
    for (verb, password, other) in [("load", "old", "new"), ("reload", "new", "old")] {
        configure(&node, MNESIA, &format!("auth.user.1.username = joe\nauth.user.1.password = {password}"));
        change(&node, verb, MNESIA).ok();
        assert!(enters(&node, password) && !enters(&node, other), "{verb}");
    }
    change(&node, "unload", MNESIA).ok();
    assert!(!enters(&node, "new"));
    configure(&node, MNESIA, "");
    change(&node, "load", MNESIA).ok();
    assert!(enters(&node, "new"), "an unload deletes no user");
}

#[test]
fn a_back_end_that_a_zone_names_is_not_unloaded() {
    let mut node = with_plugin("emqx_auth_jwt", "auth.jwt.secret = s");
    node.set("zone.external.auth_sources", "jwt");
    node.start();
    change(&node, "unload", "emqx_auth_jwt").has("zone.external.auth_sources").fails();
    assert!(enters(&node, &token("s", "{}")));
}

#[test]
fn nobody_slips_through_while_a_back_end_is_reloaded() {
    let mut node = Node::new();
    let _service = service(&node, node.port(6));
    node.start();
    use_paths(&node, "/login", "/only/a");
    let mut joe = node.connect("joe").login("joe", "p").open();
    std::thread::scope(|scope| {
        let reloads = scope.spawn(|| (0..10).for_each(|_| use_paths(&node, "/login", "/only/a")));
        while !reloads.is_finished() {
            assert!((0..50).all(|_| may_publish(&mut joe, "a") && !may_publish(&mut joe, "b")));
            assert!(enters(&node, "p") && !enters(&node, "wrong"));
        }
    });
}
