//! Real databases and a web service name the tenant of a login.

use super::{PASSWORD, add_tenant, ctl, device};
use crate::client_attributes::{NOT_AUTHORIZED, may_subscribe};
use crate::node::Node;
use crate::process::{Process, free_port, mysql, postgresql, redis};
use crate::web_logins::with_plugin;

/// The users of each back end, with their tenants. `root` is a platform client.
const USERS: [(&str, Option<&str>); 6] = [
    ("ann", Some("acme")),
    ("bob", Some("bolt")),
    ("lost", Some("ACME Ltd")),
    ("empty", Some("")),
    ("plain", None),
    ("root", None),
];

const SERVICE: &str = r#"
import json, sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Service(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        user = self.path.split("user=")[1]
        attributes = {"tenant": dict(json.loads(sys.argv[2]))[user]}
        body = json.dumps({"result": "allow", "client_attrs": attributes, "is_platform": user == "root"}).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Service).serve_forever()
"#;

/// Checks that the field `tenant` is ignored until `tenants.attribute` selects it.
fn check_logins(mut node: Node) {
    node.start();
    let mut all = device(&node, "root", "all").open();
    all.subscribe("$tenants/#", 1).subscribe("t", 1);
    let mut topic_of = |user: &str| {
        device(&node, user, user).open().publish("t", "", 1);
        all.message().topic
    };
    assert_eq!(["ann", "lost", "empty"].map(&mut topic_of), ["t"; 3]);
    add_tenant(&node, "acme");
    add_tenant(&node, "bolt");
    assert_eq!(topic_of("ann"), "t");
    node.logs("the tenant from a back end is ignored");

    ctl(&node, "conf set tenants.required false").ok();
    ctl(&node, "conf set tenants.attribute tenant").ok();
    assert_eq!(["ann", "bob", "plain"].map(&mut topic_of), ["$tenants/acme/t", "$tenants/bolt/t", "t"]);
    assert!(!may_subscribe(&mut device(&node, "plain", "d").open(), "$tenants/#"));
    ctl(&node, "tenants suspend bolt").ok();
    ctl(&node, "conf set tenants.required auto").ok();
    assert_eq!(["lost", "empty", "bob", "plain"].map(|user| device(&node, user, "d").refused()), [NOT_AUTHORIZED; 4]);
    assert_eq!(["ann", "root"].map(&mut topic_of), ["$tenants/acme/t", "t"]);
}

/// Creates a node with a named source. Semicolons separate its settings.
fn with_source(settings: &str) -> Node {
    let node = Node::new();
    node.set("allow_anonymous", "false");
    settings.split("; ").for_each(|line| node.line(&format!("auth.source.devices.{line}")));
    node
}

fn sql_table() -> String {
    let rows = USERS.map(|(name, tenant)| {
        let tenant = tenant.map_or("null".to_owned(), |it| format!("'{it}'"));
        format!("('{name}', '{PASSWORD}', {tenant}, {})", name == "root")
    });
    let columns = "name text, password_hash text, tenant text, is_platform boolean";
    format!("create table device ({columns}); insert into device values {};", rows.join(", "))
}

fn check_sql(settings: &str, port: u16) {
    let query = "query = select * from device where name = ${username}";
    check_logins(with_source(&format!(
        "{settings}; server = 127.0.0.1:{port}; password = secret; password_hash = plain; {query}"
    )));
}

#[test]
fn a_column_of_postgresql_names_the_tenant() {
    let server = postgresql::Server::new();
    server.sql(&format!("{} alter role postgres password 'secret'", sql_table()));
    check_sql("type = pgsql; database = postgres; username = postgres", server.port);
}

#[test]
fn a_column_of_mysql_names_the_tenant() {
    let server = mysql::Server::mariadb();
    server.sql(&format!("use mqtt; {}", sql_table()));
    check_sql("type = mysql; database = mqtt; username = broker; ssl = true; ssl.verify = false", server.port);
}

#[test]
fn a_field_of_redis_names_the_tenant() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = redis::server(dir.path(), port, "");
    for (name, tenant) in USERS {
        redis::run(
            port,
            &["HSET", name, "password_hash", PASSWORD, "is_platform", if name == "root" { "1" } else { "0" }],
        );
        if let Some(tenant) = tenant {
            redis::run(port, &["HSET", name, "tenant", tenant]);
        }
    }
    let command = "command = HMGET ${username} tenant password_hash is_platform";
    check_logins(with_source(&format!("type = redis; server = 127.0.0.1:{port}; password_hash = plain; {command}")));
}

#[test]
fn a_web_service_names_the_tenant_to_a_source_and_to_the_plugin() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let arguments = ["-c", SERVICE, &port.to_string(), &serde_json::json!(USERS).to_string()];
    let _service = Process::start("python3", &arguments, dir.path(), "service").listening(port);
    let (url, body) = (format!("url = http://127.0.0.1:{port}/login"), r#"body = {"user":"${username}"}"#);
    check_logins(with_source(&format!("type = http; method = get; {url}; {body}")));
    let lines = [url.as_str(), "method = get", "params = user=%u"].map(|line| format!("auth.http.auth_req.{line}\n"));
    check_logins(with_plugin("emqx_auth_http", &lines.concat()));
}
