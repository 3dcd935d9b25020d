//! Logins and ACL rules in real databases.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use super::{BAD_PASSWORD, NOT_AUTHORIZED, login, may_publish};
use crate::emqx5::installation;
use crate::node::Node;
use crate::process::{free_port, mysql, postgresql, redis};

/// Prints the CONNACK that a client without a login gets over TLS.
const TLS_CLIENT: &str = r#"
import socket, ssl, sys
tls = ssl._create_unverified_context().wrap_socket(socket.create_connection(("127.0.0.1", int(sys.argv[1])), 60))
tls.sendall(b"\x10\x0d\x00\x04MQTT\x04\x02\x00\x3c\x00\x01c")
print(tls.recv(4).hex(), end="")
"#;

/// Checks a database with the users `pump-7` and the superuser `root`, both with the password `secret`.
fn check_users(node: &Node) {
    let attempts = [("pump-7", "secret"), ("pump-7", "wrong"), ("stranger", "secret"), ("x' or '1'='1", "secret")];
    let codes = attempts.map(|(name, password)| login(node, name, password));
    assert_eq!(codes, [0, BAD_PASSWORD, NOT_AUTHORIZED, NOT_AUTHORIZED], "{}", node.console());
    assert_eq!(node.connect("c").username("stranger").refused(), BAD_PASSWORD);
    let mut pump = node.connect("c").login("pump-7", "secret").open();
    assert_eq!(["plant/a", "plant/valve", "other"].map(|topic| may_publish(&mut pump, topic)), [true, false, false]);
    assert!(may_publish(&mut node.connect("r").login("root", "secret").open(), "other"));
}

fn started_with(source: &str, login: &str, acl: &str) -> Node {
    let mut node = installation::new();
    let (kind, server) = source.split_once(',').unwrap();
    let conf = format!(
        "authentication {{ mechanism = password_based, backend = {kind}, {server}, {login} }}
         authorization {{ no_match = deny, sources = [{{ type = {kind}, {server}, {acl} }}] }}"
    );
    fs::write(node.root.join("etc/emqx.conf"), conf).unwrap();
    node.start();
    node
}

#[test]
fn an_installation_with_postgresql_on_one_listener_goes_on() {
    let mut server = postgresql::Server::new();
    server.sql(&fs::read_to_string(installation::path("07-postgresql-on-a-listener/tables.sql")).unwrap());
    server.sql("insert into device select 'root', upper(password_hash), salt, true from device");
    server.sql("alter role postgres password 'of-the-node'");
    let mut node = installation::from_input("07-postgresql-on-a-listener", &[(5432, server.port)]);
    node.env("EMQX_LISTENERS__TCP__DEFAULT__AUTHENTICATION__1__PASSWORD", "of-the-node");
    node.env("EMQX_AUTHORIZATION__SOURCES__1__PASSWORD", "of-the-node");
    node.start();
    check_users(&node);
    let over_tls = Command::new("python3").args(["-c", TLS_CLIENT, &node.port(2).to_string()]).output().unwrap();
    assert_eq!(over_tls.stdout, b"20020000", "{}", String::from_utf8_lossy(&over_tls.stderr));
    assert!([3, 4, 9].iter().all(|port| TcpStream::connect(("127.0.0.1", node.port(*port))).is_err()));
    server.stop("fast");
    assert_eq!(login(&node, "pump-7", "secret"), NOT_AUTHORIZED, "an outage admits nobody");
}

#[test]
fn mysql_has_columns_by_name_and_the_first_valid_row_decides() {
    let server = mysql::Server::mariadb();
    server.sql(
        "use mqtt; create table device (name text, hash text, salt text, root tinyint);
         insert into device values ('pump-7', sha2('x1secret', 512), 'x1', 0), ('root', sha2('secret', 512), null, 1);
         create table rule (n int, permission text, action text, topic text, qos text);
         insert into rule values (1, 'perhaps', 'all', '#', null), (2, 'deny', 'publish', 'plant/valve', '0,1'),
             (3, 'deny', 'all', 'plant/a', '2'), (4, 'allow', 'all', 'plant/#', null);",
    );
    let account = "database = mqtt, username = broker, password = secret, ssl.enable = true";
    check_users(&started_with(
        &format!("mysql, server = \"127.0.0.1:{}\", {account}", server.port),
        r#"password_hash_algorithm.name = sha512
           query = "select root as is_superuser, salt, hash as password_hash from device where name = \"${username}\"""#,
        r#"query = "select topic, qos, action, permission from rule where ${username} = 'pump-7' order by n""#,
    ));
}

#[test]
fn redis_has_fields_by_name_and_rules_that_allow() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = redis::server(dir.path(), port, "");
    let derive = "import hashlib; print(hashlib.pbkdf2_hmac('sha256', b'secret', b'x1', 10).hex(), end='')";
    let hash = String::from_utf8(Command::new("python3").args(["-c", derive]).output().unwrap().stdout).unwrap();
    redis::run(port, &["HSET", "user:pump-7", "password_hash", &hash, "salt", "x1"]);
    redis::run(port, &["HSET", "user:root", "password_hash", &hash, "salt", "x1", "is_superuser", "1"]);
    let valve = r#"{"action": "publish", "qos": [0]}"#;
    redis::run(port, &["HSET", "acl:pump-7", "other", "3", "plant/valve", valve, "plant/a", "publish"]);
    check_users(&started_with(
        &format!("redis, redis_type = single, server = \"127.0.0.1:{port}\""),
        r#"cmd = "HMGET user:${username} is_superuser salt password_hash"
           password_hash_algorithm { name = pbkdf2, mac_fun = sha256, iterations = 10 }"#,
        r#"cmd = "HGETALL acl:${username}""#,
    ));
}

#[cfg(feature = "mongo")]
#[tokio::test]
async fn mongodb_has_a_filter_and_a_rule_in_each_document() {
    use mongodb::bson::doc;

    let Some(server) = crate::process::mongo::Server::new("") else { return };
    let users =
        vec![doc! {"name": "pump-7", "pw": "secret"}, doc! {"name": "root", "pw": "secret", "is_superuser": true}];
    server.insert("mqtt", "users", users).await;
    let rules = vec![
        doc! {"who": "all", "permission": "allow", "action": "all", "topic": "#"},
        doc! {"who": "pump-7", "permission": "deny", "action": "publish", "topics": ["plant/valve"], "qos": [0, 1]},
        doc! {"who": "stranger", "permission": "deny", "action": "all", "topic": "#"},
        doc! {"who": "all", "permission": "allow", "action": "all", "topic": "plant/#"},
    ];
    server.insert("mqtt", "rules", rules).await;
    check_users(&started_with(
        &format!("mongodb, mongo_type = single, server = \"127.0.0.1:{}\", database = mqtt", server.port),
        r#"collection = users, filter.name = "${username}", password_hash_field = pw
           password_hash_algorithm { name = plain, salt_position = disable }"#,
        r#"collection = rules, skip = 1, filter { "$or" = [{ who = "${username}" }, { who = all }] }"#,
    ));
}
