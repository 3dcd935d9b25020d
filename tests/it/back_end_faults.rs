//! Each kind of server that knows the clients fails in each way, while clients are connected. The node reaches a real server through
//! a relay of the test. The server does not know the clients, so they get in as anonymous ones exactly if it answers.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, thread};

use crate::client::{Client, Packet};
use crate::node::{Node, until};
use crate::process::{Process, certificates, conda, free_port, mysql, nginx, postgresql, redis, slapd, wait_for};
use crate::web_logins::{observer, unchecked, with_plugin};

const UNAVAILABLE: u8 = 0x88;
/// Longer than a node waits for any answer.
const LOGIN_LIMIT: Duration = Duration::from_secs(25);

/// The fate of the answers of the server.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Answers {
    Pass,
    Late,
    Never,
    Wrong,
    /// The connections are cut, and new ones are refused.
    Dead,
}

/// The relay. It dies when it is dropped.
struct Relay {
    listener: Arc<TcpListener>,
    answers: Arc<Mutex<Answers>>,
    sockets: Arc<Mutex<Vec<TcpStream>>>,
}

impl Relay {
    fn start(address: &str, port: u16, server: u16) -> Relay {
        let listener = Arc::new(TcpListener::bind((address, port)).unwrap());
        let (answers, sockets) = (Arc::new(Mutex::new(Answers::Pass)), Arc::<Mutex<Vec<_>>>::default());
        let relay = Relay { listener: listener.clone(), answers: answers.clone(), sockets: sockets.clone() };
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let mut sockets = sockets.lock().unwrap();
                if *answers.lock().unwrap() == Answers::Dead {
                    return;
                }
                let far = TcpStream::connect(("127.0.0.1", server)).unwrap();
                let [to_node, to_server] = [&near, &far].map(|socket| socket.try_clone().unwrap());
                sockets.push(near.try_clone().unwrap());
                let answers = answers.clone();
                thread::spawn(move || copy(near, to_server, || Answers::Pass));
                thread::spawn(move || copy(far, to_node, || *answers.lock().unwrap()));
            }
        });
        relay
    }

    fn set(&self, answers: Answers) {
        *self.answers.lock().unwrap() = answers;
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.set(Answers::Dead);
        self.sockets.lock().unwrap().iter().for_each(|socket| _ = socket.shutdown(Shutdown::Both));
        // A connection wakes the thread that accepts.
        let _ = TcpStream::connect(self.listener.local_addr().unwrap());
    }
}

fn copy(mut from: TcpStream, mut to: TcpStream, answers: impl Fn() -> Answers) {
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        while answers() == Answers::Never {
            thread::sleep(Duration::from_millis(10));
        }
        match answers() {
            Answers::Late => thread::sleep(Duration::from_millis(200)),
            Answers::Wrong => buffer[..count].fill(b'x'),
            _ => {}
        }
        if to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}

/// Starts a node that asks a back end at `back-end.test`. `lines` are its settings without their prefix.
fn start(name: &str, lines: &str) -> Node {
    let lines: String = lines.lines().map(|line| format!("auth.{name}.{}\n", line.trim())).collect();
    let mut node = with_plugin(&format!("emqx_auth_{name}"), &lines);
    node.line("allow_anonymous = true\nacl_cache_ttl = 1h");
    node.preload("moving_name");
    let link = node.root.join("address");
    node.env("MOVING_NAME", link.to_str().unwrap());
    move_name(&node, "127.0.0.1");
    node.start();
    node
}

fn move_name(node: &Node, address: &str) {
    let _ = fs::remove_file(node.root.join("address"));
    std::os::unix::fs::symlink(address, node.root.join("address")).unwrap();
}

/// Returns the code of a login. Meanwhile two connected clients exchange a message.
fn login(node: &Node, [from, to]: &mut [Client; 2]) -> u8 {
    let mut new_client = node.connect("new").login("stranger", "x").send();
    from.publish("t", "on", 1);
    assert_eq!(to.message().line(), "t on");
    match new_client.packet_within(LOGIN_LIMIT) {
        Some(Packet::Connack { code, .. }) => code,
        other => panic!("CONNECT was answered with {other:?}"),
    }
}

/// `lines` has `PORT` for the port of the server. `tls`: the lines for a checked certificate, and the port of a server whose certificate
/// the node's authority has not signed.
fn survives_all_faults(name: &str, lines: &str, server: u16, (tls, impostor): (&str, u16)) {
    let port = free_port();
    let mut relay = Relay::start("127.0.0.1", port, server);
    let node = start(name, &lines.replace("PORT", &port.to_string()));
    let clients = &mut [node.connect("device").login("stranger", "x").open(), observer(&node)];
    assert_eq!(login(&node, clients), 0);
    relay.set(Answers::Late);
    assert_eq!(login(&node, clients), 0, "a slow server");
    for fault in [Answers::Never, Answers::Wrong, Answers::Dead] {
        if fault == Answers::Dead {
            drop(relay);
            assert_eq!(login(&node, clients), UNAVAILABLE, "{fault:?}");
            relay = Relay::start("127.0.0.2", port, server);
            move_name(&node, "127.0.0.2");
        } else {
            relay.set(fault);
            assert_eq!(login(&node, clients), UNAVAILABLE, "{fault:?}");
            relay.set(Answers::Pass);
        }
        wait_for(&format!("a login after {fault:?}"), || login(&node, clients) == 0);
    }

    let authority = tempfile::tempdir().unwrap();
    certificates(authority.path());
    let lines = format!("{lines}\n{tls}\nssl.cacertfile = {}/ca.pem", authority.path().display());
    let node = start(name, &lines.replace("PORT", &impostor.to_string()).replace("http:", "https:"));
    let clients = &mut [unchecked(&node, "program"), observer(&node)];
    assert_eq!(login(&node, clients), UNAVAILABLE, "a wrong certificate");
    let names_it = |line: &str| line.contains("a question about a client has failed") && line.contains("certificate");
    until("the log names the certificate", || node.console().to_lowercase().lines().any(names_it));
}

/// The same for a protocol that begins with the TLS handshake.
fn survives_with_impostor(name: &str, lines: &str, server: u16, tls: &str, dir: &Path) {
    certificates(dir);
    let port = free_port();
    let arguments = format!("s_server -accept 127.0.0.1:{port} -cert self.pem -key key.pem -quiet");
    let _impostor =
        Process::start("openssl", &arguments.split(' ').collect::<Vec<_>>(), dir, "impostor").listening(port);
    survives_all_faults(name, lines, server, (tls, port));
}

const VERIFY: &str = "ssl = on\nssl.verify = true";
const QUERIES: &str = "server = back-end.test:PORT\nusername = broker\npassword = secret\npassword_hash = plain
    auth_query = select password from mqtt_user where username = '%u'
    acl_query = select allow, ipaddr, username, clientid, access, topic from mqtt_acl where username = '%u'";

#[test]
fn postgresql_fails() {
    let server = postgresql::Server::new();
    survives_all_faults(
        "pgsql",
        &format!("{QUERIES}\ndatabase = postgres\nquery_timeout = 3s"),
        server.port,
        (VERIFY, server.port),
    );
}

#[test]
fn mariadb_fails() {
    let server = mysql::Server::mariadb();
    survives_all_faults("mysql", &format!("{QUERIES}\nquery_timeout = 3s"), server.port, (VERIFY, server.port));
}

#[test]
fn redis_fails() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = redis::server(dir.path(), port, "");
    let lines = "server = back-end.test:PORT\nquery_timeout = 3s\npassword_hash = plain
        auth_cmd = HMGET u:%u password\nacl_cmd = HGETALL a:%u";
    survives_with_impostor("redis", lines, port, VERIFY, dir.path());
}

#[test]
fn ldap_fails() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    slapd::fill(dir.path(), "", "");
    let _server = slapd::server(dir.path(), "ldap", port);
    let lines = "servers = back-end.test\nport = PORT\ntimeout = 3s\nbind_password = public";
    survives_with_impostor("ldap", lines, port, "ssl = true\nssl.verify = verify_peer", dir.path());
}

#[test]
fn mongodb_fails() {
    let Some(program) = conda::program("mongod") else { return };
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let options = format!("--dbpath . --bind_ip 127.0.0.1 --port {port} --nounixsocket --wiredTigerCacheSizeGB 0.25");
    let _server =
        Process::start(&program, &options.split(' ').collect::<Vec<_>>(), dir.path(), "mongod").listening(port);
    let lines = "server = back-end.test:PORT\nauth_query.selector = username=%u\nacl_query.collection = mqtt_acl
        acl_query.selector = username=%u\nauth_query.password_hash = plain";
    survives_with_impostor("mongo", lines, port, VERIFY, dir.path());
}

#[test]
fn a_web_service_fails() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = nginx::start(dir.path(), port, &format!("listen 127.0.0.1:{port}; return 200 ignore;"));
    let lines = "auth_req.url = http://back-end.test:PORT/\nacl_req.url = http://back-end.test:PORT/\ntimeout = 3s";
    survives_with_impostor("http", lines, port, "ssl.verify = true", dir.path());
}

const REDIS: &str = "password_hash = plain\nauth_cmd = HMGET u:%u password";

#[test]
fn errors_for_all_clients_raise_the_alarm_and_those_of_one_client_do_not() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = redis::server(dir.path(), port, "--user admin on nopass ~* +@all");
    let run = |command: &str| {
        redis::run(port, &format!("--user admin --pass x {command}").split(' ').collect::<Vec<_>>());
    };
    let node = start("redis", &format!("server = 127.0.0.1:{port}\n{REDIS}"));
    let is_admitted =
        |name: &str| matches!(node.connect("c").login(name, "x").answer().1, Packet::Connack { code: 0, .. });
    let has_alarm = || node.ctl(&["alarms", "list"]).out.contains("login_back_end_down/redis");
    run("MSET u:a 1 u:b 1 u:c 1 u:d 1 u:e 1");
    assert!((0..20).all(|_| !is_admitted("a")) && !has_alarm() && is_admitted("good"));

    assert!(!["a", "b", "c", "d", "e"].into_iter().any(is_admitted));
    until("five users with bad data raise the alarm", has_alarm);
    assert!(is_admitted("good"), "they cause no pause");
    until("the alarm ends", || !has_alarm());
    for (damage, repair) in [("-hmget", "+hmget"), (">secret", "nopass")] {
        run(&format!("ACL SETUSER default {damage}"));
        run("CLIENT KILL USER default");
        until("the alarm is raised", || !is_admitted("good") && has_alarm());
        run(&format!("ACL SETUSER default {repair}"));
        until("the alarm ends", || is_admitted("good") && !has_alarm());
    }
}

#[test]
fn an_alarm_lasts_while_another_server_than_the_first_is_in_use() {
    let (dir, first, second) = (tempfile::tempdir().unwrap(), free_port(), free_port());
    let spare = redis::server(dir.path(), second, "");
    let node = start("redis", &format!("server = 127.0.0.1:{first},127.0.0.1:{second}\n{REDIS}"));
    let is_admitted = || matches!(node.connect("c").login("a", "x").answer().1, Packet::Connack { code: 0, .. });
    let alarms = || node.ctl(&["alarms", "list"]).out;
    assert!(is_admitted());
    until("the alarm is raised", || alarms().contains("login_back_end_failover/redis"));
    assert!(alarms().contains(&format!("127.0.0.1:{first}")) && !alarms().contains("login_back_end_down"));
    let _server = redis::server(dir.path(), first, "");
    drop(spare);
    until("the alarm ends", || is_admitted() && !alarms().contains("login_back_end_failover"));
}

#[test]
fn a_long_time_limit_of_a_back_end_is_not_cut_short() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = redis::server(dir.path(), port, "");
    let node =
        start("redis", &format!("server = 127.0.0.1:{port}\n{REDIS}\nauth_cmd = BLPOP empty 17\nquery_timeout = 1m"));
    let answer = node.connect("c").login("stranger", "x").send().packet_within(2 * LOGIN_LIMIT);
    assert!(matches!(answer, Some(Packet::Connack { code: 0, .. })), "{answer:?}");
}
