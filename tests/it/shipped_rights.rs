//! Tests of back ends that are set up for logins only, while their files still have the shipped line for rights.

use std::fs;
use std::process::Command;

use crate::logins_of_4_4::{names_stay_secret, publish};
use crate::node::{Node, until};
use crate::plugins::{change, configure, service};
use crate::process::{Process, conda, free_port, mysql, postgresql, redis};

const REFUSED: &str = "not acknowledged, 0x89";

/// `lines` are added to the shipped file, without their prefix. The back end knows the user `u`. `set_answering` makes the request of
/// `key` work or fail.
fn is_tolerated_until_it_has_worked(name: &str, lines: &str, key: &str, mut set_answering: impl FnMut(bool)) {
    let mut node = Node::new();
    node.set("allow_anonymous", "false");
    fs::write(node.root.join("etc/acl.conf"), "{deny, all, publish, [\"closed\"]}.\n{allow, all}.").unwrap();
    let (plugin, key) = (format!("emqx_auth_{name}"), format!("auth.{name}.{key}"));
    let mut text = fs::read_to_string(node.root.join(format!("etc/plugins/{plugin}.conf"))).unwrap();
    // The file of EMQ X 4.4 has the standard requests as lines.
    for request in ["auth_req.url", "acl_req.url", "auth_query", "super_query", "acl_query", "auth_cmd", "acl_cmd"] {
        text = text.replace(&format!("# auth.{name}.{request} ="), &format!("auth.{name}.{request} ="));
    }
    text.extend(lines.lines().map(|line| format!("\nauth.{name}.{line}")));
    let reload = |node: &Node, text: &str| {
        configure(node, &plugin, text);
        change(node, "reload", &plugin).ok();
    };
    let attempt = |node: &Node, topic| publish(node.connect("c").login("u", "p").open(), topic);
    let alarms = |node: &Node| node.ctl(&["alarms", "list"]).out;
    set_answering(false);
    node.start();

    let (at, shipped) = text.lines().enumerate().find(|(_, line)| line.starts_with(&key)).unwrap();
    reload(&node, &text.replace(shipped, &shipped.replace("mqtt", "own")));
    assert_eq!(attempt(&node, "a"), REFUSED, "a line of the operator is meant to work");

    reload(&node, &text);
    let mut client = node.connect("busy").login("u", "p").open();
    // So many failures would give the back end a pause, also for logins.
    (0..10).for_each(|number| client.publish(&format!("a/{number}"), "x", 1));
    assert_eq!(attempt(&node, "closed"), "denied");
    until("the alarm names the line", || alarms(&node).contains(&format!("{plugin}.conf line {}", at + 1)));
    assert!(alarms(&node).contains(&key) && !alarms(&node).contains("login_back_end_down"));
    names_stay_secret(&node, "u");

    reload(&node, &text.replace(shipped, ""));
    until("the alarm ends without the line", || !alarms(&node).contains(&key));

    reload(&node, &text);
    assert_eq!(client.publish_with("closed", "x", 1, false, vec![]), 0x87);
    set_answering(true);
    until("the back end decides", || attempt(&node, "closed") == "allowed");
    assert_eq!(publish(client, "closed"), "allowed", "the verdict of the other sources has left the cache");
    until("the alarm ends", || !alarms(&node).contains(&key));
    set_answering(false);
    assert_eq!(attempt(&node, "a"), REFUSED);
    node.kill();
    node.start();
    assert_eq!(attempt(&node, "a"), REFUSED, "the first answer is on disk");

    let descriptors = || fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().count();
    let before = descriptors();
    for _ in 0..6 {
        reload(&node, &text);
        attempt(&node, "a");
    }
    until("the replaced back ends have closed their connections", || descriptors() <= before + 2);
}

fn sql_lines(port: u16, database: &str) -> String {
    format!(
        "server = 127.0.0.1:{port}\ndatabase = {database}\nusername = broker\npassword = secret\npassword_hash = plain"
    )
}

#[test]
fn postgresql_without_the_table_of_rights() {
    let server = postgresql::Server::new();
    is_tolerated_until_it_has_worked("pgsql", &sql_lines(server.port, "postgres"), "acl_query", |answers| {
        let (from, to) = if answers { ("away", "mqtt_acl") } else { ("mqtt_acl", "away") };
        server.sql(&format!("alter table {from} rename to {to}"));
    });
}

#[test]
fn mariadb_without_the_table_of_rights() {
    let server = mysql::Server::mariadb();
    is_tolerated_until_it_has_worked("mysql", &sql_lines(server.port, "mqtt"), "acl_query", |answers| {
        let (from, to) = if answers { ("away", "mqtt_acl") } else { ("mqtt_acl", "away") };
        server.sql(&format!("rename table mqtt.{from} to mqtt.{to}"));
    });
}

#[test]
fn redis_without_the_permission_to_read_rights() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = redis::server(dir.path(), port, "");
    redis::run(port, &["HSET", "mqtt_user:u", "password", "p"]);
    redis::run(port, &["HSET", "mqtt_acl:u", "#", "3"]);
    is_tolerated_until_it_has_worked("redis", &format!("server = 127.0.0.1:{port}"), "acl_cmd", |answers| {
        redis::run(port, &["ACL", "SETUSER", "default", if answers { "+hgetall" } else { "-hgetall" }]);
    });
}

#[test]
fn a_new_node_knows_that_the_query_has_worked_in_its_cluster() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = redis::server(dir.path(), port, "");
    let [first, new] = [(); 2].map(|()| {
        let mut node = Node::new();
        node.env("EMQX_AUTH__REDIS__SERVER", &format!("127.0.0.1:{port}"));
        change(node.start(), "load", "emqx_auth_redis").ok();
        node
    });
    let attempt = |node: &Node| publish(node.connect("c").login("u", "p").open(), "a");
    assert_eq!(attempt(&first), "allowed");
    redis::run(port, &["ACL", "SETUSER", "default", "-hgetall"]);
    assert_eq!(attempt(&new), "allowed");
    new.join(&first);
    new.sees(&[&first, &new], &[]);
    until("a failure refuses", || attempt(&new) == REFUSED);
}

#[test]
fn mongodb_without_the_permission_to_read_rights() {
    let Some(program) = conda::program("mongod") else { return };
    let port = free_port();
    let start = |more: &str| {
        let dir = tempfile::tempdir().unwrap();
        let options =
            format!("--dbpath . --bind_ip 127.0.0.1 --port {port} --nounixsocket --wiredTigerCacheSizeGB 0.25 {more}");
        let options: Vec<_> = options.split(' ').collect();
        (Process::start(&program, &options, dir.path(), "mongod").listening(port), dir)
    };
    let mut node = Node::new();
    node.env("EMQX_AUTH__MONGO__SERVER", &format!("127.0.0.1:{port}"));
    let server = start("--auth");
    node.start();
    let [mut first, second] = ["1", "2"].map(|id| node.connect(id).username("u").open());
    let nameless = node.client("nameless");
    change(&node, "load", "emqx_auth_mongo").ok();
    assert_eq!(publish(nameless, "a"), "allowed", "this needs no query, so it is no answer");
    let mut topics = (0..).map(|number| format!("a/{number}"));
    let mut has_alarm = || {
        first.publish(&topics.next().unwrap(), "x", 1);
        node.ctl(&["alarms", "list"]).out.contains("auth.mongo.acl_query.selector")
    };
    until("the alarm is raised", &mut has_alarm);
    drop(server);
    let server = start("--noauth");
    until("the alarm ends", || !has_alarm());
    drop(server);
    let _server = start("--auth");
    change(&node, "reload", "emqx_auth_mongo").ok();
    assert_eq!(publish(second, "a"), REFUSED);
}

/// The shipped URL has port 80, so the test runs itself in a network of its own.
#[test]
fn a_web_service_for_logins_only() {
    if std::env::var_os("IN_OWN_NETWORK").is_none() {
        let script = "ip link set lo up && IN_OWN_NETWORK=1 exec \"$0\" --exact \"$1\"";
        let mut again = Command::new("unshare");
        again.args(["-rn", "sh", "-c", script]).arg(std::env::current_exe().unwrap());
        let output = again.arg("shipped_rights::a_web_service_for_logins_only").output().unwrap();
        return assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
    }
    let host = Node::new();
    let (_logins, mut _rights) = (service(&host, 81), None);
    is_tolerated_until_it_has_worked("http", "auth_req.url = http://127.0.0.1:81/login", "acl_req.url", |answers| {
        _rights = answers.then(|| service(&host, 80));
    });
}
