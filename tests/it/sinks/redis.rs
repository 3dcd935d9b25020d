//! Redis: one server, sentinels and a cluster.

use serde_json::{Value, json};
use tempfile::TempDir;

use super::hanging::{gives_up_a_hanging_record, relay};
use super::{AWKWARD, Example, Story, becomes, data, metric, resource_error, started};
use crate::node::Node;
use crate::process::{Process, certificates, free_port, redis, wait_for};
use crate::rules::bad_records::{gives_up_a_record, keeps_its_records};

const CLIENTS: [&str; 4] = ["oven", "boiler", "fridge", "faulty"];

struct Server {
    process: Process,
    port: u16,
    _dir: TempDir,
}

impl Server {
    fn new(options: &str) -> Server {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
        let server = Server { process: redis::server(dir.path(), port, options), port, _dir: dir };
        wait_for("the start", || server.run("PING") == "PONG");
        server
    }

    fn sentinel_of(master: &Server) -> Server {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
        // With a quorum of 2 only the test changes the master.
        let settings = format!(
            "bind 127.0.0.1\nport {port}\nrequirepass watch\nsentinel monitor plant 127.0.0.1 {} 2\n",
            master.port
        );
        std::fs::write(dir.path().join("s.conf"), settings).unwrap();
        Server {
            process: Process::start("redis-sentinel", &["s.conf"], dir.path(), "sentinel").listening(port),
            port,
            _dir: dir,
        }
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn run(&self, command: &str) -> String {
        redis::run(self.port, &Vec::from_iter(command.split(' '))).trim().to_owned()
    }

    #[track_caller]
    fn ok(&self, command: &str) {
        assert_eq!(self.run(command), "OK", "{command}");
    }

    /// The payloads in a sorted set of the example.
    fn payloads(&self, client: &str) -> Vec<Value> {
        let members = self.run(&format!("ZRANGE readings:{client} 0 -1"));
        members.lines().filter_map(|member| member.split_once(':')?.1.parse().ok()).collect()
    }

    fn sets(&self) -> Vec<(String, u32)> {
        let of = |id: &'static str| {
            self.payloads(id).into_iter().map(move |it| (id.to_owned(), it["celsius"].as_u64().unwrap() as u32))
        };
        CLIENTS.into_iter().flat_map(of).collect()
    }

    /// The readings of [`push_to_lists`], in order of arrival.
    fn lists(&self) -> Vec<(String, u32)> {
        let of = |id: &str| {
            Vec::from_iter(
                self.run(&format!("-c LRANGE {id} 0 -1"))
                    .lines()
                    .filter_map(|it| Some((id.to_owned(), it.parse().ok()?))),
            )
        };
        CLIENTS.into_iter().flat_map(of).collect()
    }
}

fn push_to_lists(node: &Node, kind: &str, mut config: Value) {
    // All clients share their batches.
    config["pool_size"] = 1.into();
    data(node, "POST resources", json!({"id": "redis", "type": kind, "config": config}));
    let params = json!({"$resource": "redis", "cmd": "RPUSH ${clientid} ${payload.celsius}", "batch_time": 50});
    let actions = json!([{"name": "data_to_redis", "params": params}]);
    data(node, "POST rules", json!({"id": "readings", "rawsql": r#"SELECT * FROM "sensors/+""#, "actions": actions}));
}

#[test]
fn the_example_stores_readings_over_a_crash() {
    let (node, mut server) = (started(), Server::new("--appendonly yes --appendfsync no"));
    Example::of("redis").with("127.0.0.1:6379", &server.address()).run(&node);
    let mut story = Story::new(&node, Server::sets);
    story.in_order(&server);
    story.outage(&mut server, |it| it.process.kill(), |it| it.process.start_again(it.port));
    story.texts_stay_texts(AWKWARD, || {
        server.payloads("writer").iter().map(|it| it["note"].as_str().unwrap().to_owned()).collect()
    });
    assert!(!server.run("ZRANGE readings:oven 0 0").starts_with("undefined"));
}

#[test]
fn commands_wait_in_order_while_the_server_takes_no_writes() {
    let (node, mut server) = (started(), Server::new(""));
    server.ok("ACL SETUSER node on >secret ~* +rpush +multi +exec");
    let config = json!({"server": server.address(), "username": "node", "password": "secret", "request_timeout": "1s"});
    push_to_lists(&node, "backend_redis_single", config);
    let mut story = Story::new(&node, Server::lists);
    for (begin, end) in [
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
        (&format!("REPLICAOF 127.0.0.1 {}", free_port()), "REPLICAOF NO ONE"),
        ("ACL SETUSER node -rpush", "ACL SETUSER node +rpush"),
    ] {
        story.outage(&mut server, |it| it.ok(begin), |it| it.ok(end));
    }
    story.outage(&mut server, |it| it.process.freeze(), |it| it.process.thaw());
    server.ok("SET faulty text");
    story.refusal(&server, r#"{"celsius": 1}"#, "WRONGTYPE");
    server.run("DEL faulty");
    story.resend(&server);
}

#[test]
fn an_unknown_error_or_a_time_out_makes_a_dead_letter_and_a_missing_privilege_or_a_pause_makes_none() {
    let (node, server) = (started(), Server::new(""));
    server.ok("ACL SETUSER default -rpush");
    let config = json!({"server": server.address(), "request_timeout": "60s"});
    data(&node, "POST resources", json!({"id": "redis", "type": "backend_redis_single", "config": config}));
    // This server answers each ping.
    let paused = Server::new("");
    paused.ok("CLIENT PAUSE 900000 WRITE");
    let config = json!({"server": paused.address(), "request_timeout": "2s"});
    data(&node, "POST resources", json!({"id": "paused", "type": "backend_redis_single", "config": config}));
    for (id, resource, cmd) in [
        ("odd", "redis", "EVAL return(ARGV[1]==ARGV[2])and(1)or{err=ARGV[1]} 0 ${payload} fine"),
        ("denied", "redis", "RPUSH list ${payload}"),
        ("paused", "paused", "RPUSH list ${payload}"),
    ] {
        let actions = json!([{"name": "data_to_redis", "params": {"$resource": resource, "cmd": cmd}}]);
        data(&node, "POST rules", json!({"id": id, "rawsql": format!("SELECT * FROM {id}"), "actions": actions}));
        node.client("device").publish(id, "ODD reading", 1);
    }
    node.client("device").publish("odd", "fine", 1);
    let config = json!({"server": relay(server.port), "request_timeout": "5s"});
    let action = ("data_to_redis", json!({"cmd": "SET last ${payload}"}));
    gives_up_a_hanging_record(&node, ("backend_redis_single", config), action);
    gives_up_a_record(&node, "odd");
    ["denied", "paused"].into_iter().for_each(|id| keeps_its_records(&node, id));
}

#[test]
fn a_resource_checks_certificate_login_and_database() {
    let (node, files, port) = (started(), tempfile::tempdir().unwrap(), free_port());
    certificates(files.path());
    let [ca, cert, key, other] =
        ["ca", "server", "key", "self"].map(|name| format!("{}/{name}.pem", files.path().display()));
    let server =
        Server::new(&format!("--tls-port {port} --tls-cert-file {cert} --tls-key-file {key} --tls-ca-cert-file {ca}"));
    server.ok("CONFIG SET requirepass secret");
    let good = json!({"server": format!("localhost:{port}"), "password": "secret", "database": 3, "request_timeout": "30s",
        "ssl": true, "verify": true, "cacertfile": ca, "certfile": cert, "keyfile": key});
    assert_eq!(resource_error(&node, "backend_redis_single", &good), None);
    let mut refused = good.clone();
    refused["password"] = "wrong".into();
    super::refuses_login(&node, "backend_redis_single", &refused);
    for (field, value, expected) in [
        ("password", "no-secret", "WRONGPASS"),
        ("password", "", "NOAUTH"),
        ("database", "99", "out of range"),
        ("cacertfile", &other, "TLS"),
        ("server", &format!("redis://:secret@{}", server.address()), "HOST:PORT"),
    ] {
        let mut config = good.clone();
        config[field] = value.into();
        let error = resource_error(&node, "backend_redis_single", &config).unwrap();
        assert!(error.contains(expected) && !error.contains("secret"), "{error}");
    }
}

#[test]
fn records_wait_for_a_replica_and_follow_the_sentinels() {
    let (node, [first, mut second]) = (started(), ["--repl-diskless-sync-delay 0"; 2].map(Server::new));
    let sentinel = Server::sentinel_of(&first);
    let servers = format!("127.0.0.1:{}, {}", free_port(), sentinel.address());
    let config = json!({"servers": servers, "sentinel": "plant", "sentinel_password": "watch", "wait_replicas": 1, "request_timeout": "2s"});
    push_to_lists(&node, "backend_redis_sentinel", config);
    let mut story = Story::new(&node, Server::lists);
    let replicate = |second: &mut Server| {
        assert_eq!(first.lists(), []);
        second.ok(&format!("REPLICAOF 127.0.0.1 {}", first.port));
    };
    story.outage(&mut second, |_| (), replicate);
    let demote = |second: &mut Server| {
        sentinel.ok("-a watch SENTINEL REMOVE plant");
        second.ok("REPLICAOF NO ONE");
        first.ok(&format!("REPLICAOF 127.0.0.1 {}", second.port));
    };
    story.outage(&mut second, demote, |it| {
        sentinel.ok(&format!("-a watch SENTINEL MONITOR plant 127.0.0.1 {} 2", it.port))
    });
}

#[test]
fn a_key_gets_each_command_once_and_in_order_while_its_slot_migrates() {
    let (node, buses) = (started(), [free_port(), free_port()]);
    let [first, second] = buses.map(|bus| Server::new(&format!("--cluster-enabled yes --cluster-port {bus}")));
    first.ok("CLUSTER SET-CONFIG-EPOCH 1");
    second.ok("CLUSTER SET-CONFIG-EPOCH 2");
    first.ok("CLUSTER ADDSLOTSRANGE 1 16383");
    second.ok("CLUSTER ADDSLOTS 0");
    first.ok(&format!("CLUSTER MEET 127.0.0.1 {} {}", second.port, buses[1]));
    wait_for("the cluster", || [&first, &second].iter().all(|it| it.run("CLUSTER INFO").contains("cluster_state:ok")));
    let servers = format!("127.0.0.1:{},{}", free_port(), second.address());
    push_to_lists(&node, "backend_redis_cluster", json!({"servers": servers, "request_timeout": "30s"}));
    let mut story = Story::new(&node, Server::lists);
    story.in_order(&first);

    let (slot, [from, to]) = (first.run("CLUSTER KEYSLOT oven"), [&first, &second].map(|it| it.run("CLUSTER MYID")));
    second.ok(&format!("CLUSTER SETSLOT {slot} IMPORTING {from}"));
    first.ok(&format!("CLUSTER SETSLOT {slot} MIGRATING {to}"));
    first.ok(&format!("MIGRATE 127.0.0.1 {} oven 0 30000", second.port));
    story.in_order(&first);
    for server in [&second, &first] {
        server.ok(&format!("CLUSTER SETSLOT {slot} NODE {to}"));
    }
    story.in_order(&first);
    becomes(first.lists().len().into(), || metric(&node, "readings", "success"));
}
