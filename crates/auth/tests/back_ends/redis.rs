//! Authentication and ACL by real Redis servers.

use std::path::Path;
use std::process::Command;

use auth::BackEnd;
use model::access::Operation;

use crate::process::redis::{run, server};
use crate::process::{Process, certificates, free_port, wait_for};
use crate::requests::{
    authorize, back_end, client, documented, eventually, fault_of, login, login_in_time, try_back_end, within,
};

const COMMANDS: &str = "auth.redis.auth_cmd = HMGET mqtt_user:%u password\nauth.redis.password_hash = plain\n\
                        auth.redis.super_cmd = HGET mqtt_user:%u is_superuser\nauth.redis.acl_cmd = HGETALL mqtt_acl:%u\n";

/// Returns the options for one more port that uses TLS with the certificate `server.pem`.
fn tls_options(dir: &Path, port: u16) -> String {
    let [certificate, key, authority] = ["server.pem", "key.pem", "ca.pem"].map(|name| dir.join(name));
    format!(
        "--tls-port {port} --tls-cert-file {} --tls-key-file {} --tls-ca-cert-file {} --tls-auth-clients no",
        certificate.display(),
        key.display(),
        authority.display()
    )
}

fn settings(port: u16) -> String {
    format!("auth.redis.server = 127.0.0.1:{port}\n{COMMANDS}")
}

#[tokio::test]
async fn answers_of_redis_decide() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let server_of = |options: &str| server(dir.path(), port, options);
    let redis = server_of("");
    let names = ["a b", r#"a"'b"#, "a,b", "%u", "*", "zoë", "{x}", "a\r\nb"];
    for name in names {
        run(port, &["HSET", &format!("mqtt_user:{name}"), "password", &format!("pw {name}")]);
    }
    run(port, &["HSET", "mqtt_user:root", "password", "p", "is_superuser", "1", "salt", "s"]);
    run(port, &["HSET", "mqtt_user:no-salt", "password", "p"]);
    run(port, &["HSET", "mqtt_user:a", "password", "other"]);
    run(port, &["SET", "hash:a", "p"]);
    run(port, &["SET", "mqtt_user:text", "p"]);

    let plain = back_end("emqx_auth_redis", &settings(port));
    for name in names {
        assert_eq!(login(&*plain, &client(name), Some(&format!("pw {name}"))).await, "in", "{name}");
        assert_eq!(login(&*plain, &client(name), Some("pw")).await, "NotAuthorized", "{name}");
    }
    assert_eq!(login(&*plain, &client("root"), Some("p")).await, "superuser");
    assert_eq!(login(&*plain, &client("root"), None).await, "NotAuthorized");
    assert_eq!(login(&*plain, &client("nobody"), Some("p")).await, "unknown");
    let fault = login(&*plain, &client("text"), Some("p")).await;
    assert!(fault.starts_with("fault: Redis refuses HMGET") && fault.contains("WRONGTYPE"), "{fault}");

    // The command, the password hash, the command for superusers, and the answers for three users.
    let cases = [
        ("HGET mqtt_user:%u password", "plain", "HMGET mqtt_user:%u is_superuser", ["in", "unknown", "in"]),
        ("GET hash:a", "plain", "EXISTS mqtt_user:%u", ["superuser", "in", "superuser"]),
        ("HMGET mqtt_user:%u password salt", "plain", "", ["NotAuthorized", "unknown", "in"]),
        ("HMGET mqtt_user:%u password salt", "salt,plain", "", ["NotAuthorized", "unknown", "fault"]),
        ("HMGET mqtt_user:%u password salt", "sha256,salt", "", ["NotAuthorized", "unknown", "fault"]),
        ("", "plain", "EXISTS mqtt_user:%u", ["unknown", "unknown", "unknown"]),
        ("NONSENSE %u", "plain", "", ["fault", "fault", "fault"]),
    ];
    for (auth, hash, superuser, expected) in cases {
        let mut lines = format!("auth.redis.server = localhost:{port}\nauth.redis.password_hash = {hash}\n");
        for (key, command) in [("auth_cmd", auth), ("super_cmd", superuser)] {
            if !command.is_empty() {
                lines += &format!("auth.redis.{key} = {command}\n");
            }
        }
        let redis = back_end("emqx_auth_redis", &lines);
        assert!(!redis.has_acl());
        for (name, expected) in ["root", "nobody", "no-salt"].iter().zip(expected) {
            let answer = login(&*redis, &client(name), Some("p")).await;
            assert_eq!(answer.split(':').next(), Some(expected), "{auth:?} {hash} {name}: {answer}");
        }
    }

    acl_entries_are_lists_of_filters(port, &*plain).await;

    // A server that hangs is given up after the time limit, and asked again when it answers.
    let patient = back_end("emqx_auth_redis", &format!("{}auth.redis.query_timeout = 1s\n", settings(port)));
    assert_eq!(login_in_time(&*patient, &client("root"), Some("p")).await, "superuser");
    redis.signal("STOP");
    let fault = within(5, login(&*patient, &client("root"), Some("p"))).await;
    assert!(fault.starts_with("fault: Redis does not answer"), "{fault}");
    redis.signal("CONT");
    assert_eq!(login_in_time(&*patient, &client("root"), Some("p")).await, "superuser");

    // A lost connection is made anew, also if the server needs a password now.
    drop(redis);
    let fault = login(&*plain, &client("root"), Some("p")).await;
    assert!(fault.contains(&format!("127.0.0.1:{port}")) && fault.contains("refused"), "{fault}");
    let redis = server_of("");
    assert_eq!(login(&*plain, &client("root"), Some("p")).await, "unknown");
    drop(redis);
    let _redis = server_of("--requirepass secret");
    let fault = login(&*plain, &client("root"), Some("p")).await;
    assert!(fault.contains("NOAUTH"), "{fault}");
}

async fn acl_entries_are_lists_of_filters(port: u16, redis: &dyn BackEnd) {
    run(port, &["HSET", "mqtt_acl:u", "in/+", "1", "out/#", "2", "both", "3", "dev-%c/%u", "3", "none", "0"]);
    run(port, &["HSET", "mqtt_acl:bad", "a", "3", "b", "yes"]);
    run(port, &["SET", "mqtt_acl:text", "a"]);
    run(port, &["HSET", "mqtt_acl:five", "five/%c", r#"{"action": "publish", "qos": [0, 1], "retain": false}"#]);
    run(port, &["HSET", "mqtt_acl:five", "five/+", r#"{"action": "subscribe", "qos": 2}"#, "word", "all"]);
    run(port, &["HSET", "mqtt_acl:five-bad", "#", r#"{"action": "all", "qos": 3}"#]);
    crate::requests::check_qos_and_retain(redis, "deny").await;
    let cases = [
        ("u", Operation::SUBSCRIBE, "in/1", "allow"),
        ("u", Operation::SUBSCRIBE, "in/+", "allow"),
        ("u", Operation::SUBSCRIBE, "in/#", "deny"),
        ("u", Operation::PUBLISH, "in/1", "deny"),
        ("u", Operation::PUBLISH, "out/a/b", "allow"),
        ("u", Operation::SUBSCRIBE, "out/a", "deny"),
        ("u", Operation::PUBLISH, "both", "allow"),
        ("u", Operation::SUBSCRIBE, "both", "allow"),
        ("u", Operation::SUBSCRIBE, "none", "deny"),
        ("u", Operation::PUBLISH, "dev-c1/u", "allow"),
        ("u", Operation::PUBLISH, "dev-c2/u", "deny"),
        ("nobody", Operation::PUBLISH, "both", "none"),
        ("five", Operation::PUBLISH, "word", "allow"),
        ("bad", Operation::PUBLISH, "a", "fault"),
        ("text", Operation::PUBLISH, "a", "fault"),
    ];
    for (name, operation, topic, expected) in cases {
        let answer = authorize(redis, &client(name), operation, topic).await;
        assert_eq!(answer.split(':').next(), Some(expected), "{name} {operation:?} {topic}: {answer}");
    }
}

#[tokio::test]
async fn accounts_databases_and_tls_are_used() {
    let (dir, port, tls_port) = (tempfile::tempdir().unwrap(), free_port(), free_port());
    let dir = dir.path();
    certificates(dir);
    let path = |name: &str| dir.join(name).display().to_string();
    let options = tls_options(dir, tls_port);
    let _server = server(dir, port, &options);
    run(port, &["-n", "3", "HSET", "mqtt_user:u", "password", "p"]);
    run(port, &["ACL", "SETUSER", "broker", "on", ">secret", "~*", "+@all"]);
    run(port, &["ACL", "SETUSER", "default", "off"]);
    let base = format!("{COMMANDS}auth.redis.server = localhost:{tls_port}\nauth.redis.database = 3\n");
    let with = |more: &str| back_end("emqx_auth_redis", &format!("{base}{more}"));
    let account = "auth.redis.username = broker\nauth.redis.password = secret\n";
    let tls = |authority: &str| {
        format!("{account}auth.redis.ssl = on\nauth.redis.ssl.verify = true\nauth.redis.cafile = {}\n", path(authority))
    };
    let u = client("u");
    assert_eq!(login(&*with(&tls("ca.pem")), &u, Some("p")).await, "in");
    let lax = "auth.redis.ssl = on\nauth.redis.ssl.verify = false\n";
    assert_eq!(login(&*with(&format!("{account}{lax}")), &u, Some("p")).await, "in");
    let refused = login(&*with(&format!("{account}auth.redis.ssl = on\n")), &u, Some("p")).await;
    assert!(refused.contains("cacertfile") && refused.contains("verify = false"), "{refused}");
    let refused = login(&*with(&tls("self.pem")), &u, Some("p")).await;
    assert!(refused.contains("certificate is refused"), "{refused}");
    let clear = login(&*with(account), &u, Some("p")).await;
    assert!(clear.starts_with("fault"), "{clear}");
    let wrong =
        login(&*with(&format!("auth.redis.username = broker\nauth.redis.password = pw-x\n{lax}")), &u, None).await;
    assert!(wrong.contains("WRONGPASS") && !wrong.contains("pw-x"), "{wrong}");
    let none = login(&*with(lax), &u, Some("p")).await;
    assert!(none.contains("Authentication required"), "{none}");

    // The server wants a certificate.
    run(port, &["--user", "broker", "--pass", "secret", "CONFIG", "SET", "tls-auth-clients", "yes"]);
    let encrypted = format!("{account}{lax}");
    assert!(login(&*with(&encrypted), &u, Some("p")).await.starts_with("fault"));
    for group in ["auth.redis.ssl", "auth.redis"] {
        let own = format!("{group}.certfile = {}\n{group}.keyfile = {}\n", path("server.pem"), path("key.pem"));
        assert_eq!(login(&*with(&(encrypted.clone() + &own)), &u, Some("p")).await, "in", "{group}");
    }
}

#[tokio::test]
async fn a_new_password_in_its_file_counts() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = server(dir.path(), port, "--requirepass old");
    run(port, &["-a", "old", "HSET", "mqtt_user:u", "password", "p"]);
    let file = dir.path().join("password");
    std::fs::write(&file, "old\n").unwrap();
    let lines = format!("{}auth.redis.password = file://{}\n", settings(port), file.display());
    let (redis, u) = (back_end("emqx_auth_redis", &lines), client("u"));
    assert_eq!(login(&*redis, &u, Some("p")).await, "in");
    run(port, &["-a", "old", "CONFIG", "SET", "requirepass", "new"]);
    run(port, &["-a", "new", "CLIENT", "KILL", "TYPE", "normal"]);
    let fault = login(&*redis, &u, Some("p")).await;
    assert!(fault.contains("WRONGPASS"), "{fault}");
    std::fs::write(&file, "new\n").unwrap();
    eventually("the new password", async || login(&*redis, &u, Some("p")).await == "in").await;
}

#[tokio::test]
async fn the_example_of_the_manual_works() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = server(dir.path(), port, "");
    let commands = documented("Plugin for Redis", "sh").replace("redis-cli", &format!("redis-cli -p {port}"));
    assert!(Command::new("sh").args(["-ec", &commands]).output().unwrap().status.success());
    let lines = documented("Plugin for Redis", "conf").replace("6379", &port.to_string());
    let (redis, pump) = (back_end("emqx_auth_redis", &lines), client("pump-7"));
    assert_eq!(login(&*redis, &pump, Some("secret")).await, "in");
    assert_eq!(login(&*redis, &pump, Some("other")).await, "NotAuthorized");
    assert_eq!(authorize(&*redis, &pump, Operation::PUBLISH, "plant/pump-7/state").await, "allow");
    assert_eq!(authorize(&*redis, &pump, Operation::PUBLISH, "plant/alarm").await, "deny");
}

#[test]
fn settings_without_sense_stop_the_start() {
    let cases = [
        ("auth.redis.type = sentinel\n", "auth.redis.sentinel"),
        ("auth.redis.server = a:b\n", "auth.redis.server"),
        ("auth.redis.query_timeout = soon\n", "auth.redis.query_timeout"),
        ("auth.redis.password_hash = rot13\n", "rot13"),
        ("auth.redis.ssl = on\nauth.redis.ssl.verify = true\nauth.redis.ssl.cacertfile = x.pem\n", "x.pem"),
    ];
    for (lines, cause) in cases {
        let why = try_back_end("emqx_auth_redis", &format!("{COMMANDS}{lines}")).map(|_| ()).unwrap_err();
        assert!(why.contains(cause), "{lines}: {why}");
    }
    assert!(try_back_end("emqx_auth_redis", "").is_ok(), "the defaults make sense");
}

#[tokio::test]
async fn sentinels_name_the_master() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second, sentinel, absent] = std::array::from_fn(|_| free_port());
    let master = server(dir.path(), first, "");
    let _replica = server(dir.path(), second, &format!("--replicaof 127.0.0.1 {first}"));
    run(first, &["HSET", "mqtt_user:u", "password", "p"]);
    wait_for("the replica", || run(second, &["HGET", "mqtt_user:u", "password"]) == "p\n");
    let lines = format!(
        "port {sentinel}\nbind 127.0.0.1\nsentinel monitor mymaster 127.0.0.1 {first} 1\n\
         sentinel down-after-milliseconds mymaster 60000\nsentinel failover-timeout mymaster 3000\n"
    );
    std::fs::write(dir.path().join("sentinel.conf"), lines).unwrap();
    let _sentinel = Process::start("redis-sentinel", &["sentinel.conf"], dir.path(), "sentinel").listening(sentinel);
    wait_for("the sentinel's replica", || run(sentinel, &["SENTINEL", "REPLICAS", "mymaster"]).contains("runid"));
    let lines =
        format!("auth.redis.type = sentinel\nauth.redis.server = 127.0.0.1:{absent},127.0.0.1:{sentinel}\n{COMMANDS}");
    let redis = back_end("emqx_auth_redis", &format!("{lines}auth.redis.sentinel = mymaster\n"));
    assert_eq!(login(&*redis, &client("u"), Some("p")).await, "in");
    run(first, &["HSET", "mqtt_user:u", "password", "p2"]);
    wait_for("the replica", || run(second, &["HGET", "mqtt_user:u", "password"]) == "p2\n");
    drop(master);
    // Set earlier, this would take a slow master for a dead one.
    run(sentinel, &["SENTINEL", "SET", "mymaster", "down-after-milliseconds", "300"]);
    let fault = login(&*redis, &client("u"), Some("p2")).await;
    assert!(fault == "in" || fault.starts_with("fault"), "{fault}");
    wait_for("the failover", || run(second, &["ROLE"]).starts_with("master"));
    wait_for("the new address", || {
        run(sentinel, &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"]).contains(&second.to_string())
    });
    assert_eq!(login(&*redis, &client("u"), Some("p2")).await, "in");
    let other = back_end("emqx_auth_redis", &format!("{lines}auth.redis.sentinel = other\n"));
    let fault = login(&*other, &client("u"), Some("p2")).await;
    assert!(fault.contains("does not know the master \"other\""), "{fault}");
}

#[tokio::test]
async fn a_cluster_is_asked_where_the_key_is() {
    let dir = tempfile::tempdir().unwrap();
    certificates(dir.path());
    let ports: [u16; 4] = std::array::from_fn(|_| free_port());
    let tls_ports: [u16; 4] = std::array::from_fn(|_| free_port());
    let node = |(port, tls_port): (&u16, &u16)| {
        // The bus has a port of its own, which is by default 10,000 higher and may not exist. No node counts as failed for a pause.
        let options = format!(
            "--cluster-enabled yes --cluster-node-timeout 600000 --cluster-port {} --tls-cluster yes --tls-replication yes {}",
            free_port(),
            tls_options(dir.path(), *tls_port)
        );
        Some(server(dir.path(), *port, &options))
    };
    let mut nodes: Vec<Option<Process>> = ports.iter().zip(&tls_ports).map(node).collect();
    let address = |port: u16| format!("127.0.0.1:{port}");
    let cluster = |words: &[&str]| {
        let output = Command::new("redis-cli").arg("--cluster").args(words).arg("--cluster-yes").output().unwrap();
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stdout));
    };
    cluster(&["create", &address(ports[0]), &address(ports[1]), &address(ports[2])]);
    let is_ready = || ports[..3].iter().all(|port| run(*port, &["CLUSTER", "INFO"]).contains("cluster_state:ok"));
    wait_for("the cluster", is_ready);
    let master = run(ports[1], &["CLUSTER", "MYID"]).trim().to_owned();
    cluster(&["add-node", &address(ports[3]), &address(ports[0]), "--cluster-slave", "--cluster-master-id", &master]);
    let names: Vec<String> = (0..30).map(|number| format!("user {number}")).collect();
    for name in &names {
        run(ports[0], &["-c", "HSET", &format!("mqtt_user:{name}"), "password", name]);
    }

    // The nodes name each other by address, and their certificates have a name.
    let lines = format!(
        "auth.redis.type = cluster\nauth.redis.server = {}\n{COMMANDS}auth.redis.ssl = on\nauth.redis.ssl.verify = true\n\
         auth.redis.ssl.cacertfile = {}\nauth.redis.ssl.server_name_indication = localhost\n\
         auth.redis.connect_timeout = 1m\nauth.redis.query_timeout = 1m\n",
        address(tls_ports[0]),
        dir.path().join("ca.pem").display()
    );
    let redis = back_end("emqx_auth_redis", &lines);
    for name in &names {
        assert_eq!(login(&*redis, &client(name), Some(name)).await, "in", "{name}");
        assert_eq!(login(&*redis, &client(name), Some("p")).await, "NotAuthorized", "{name}");
    }

    // A slot that moves: a key that has left already, and then the whole slot.
    let key = names
        .iter()
        .map(|name| format!("mqtt_user:{name}"))
        .find(|key| run(ports[0], &["HGETALL", key]).contains("password"));
    let key = key.expect("one of 30 keys is on the first node");
    let name = key.strip_prefix("mqtt_user:").unwrap();
    let slot = run(ports[0], &["CLUSTER", "KEYSLOT", &key]).trim().to_owned();
    let [from, to] = [ports[0], ports[2]].map(|port| run(port, &["CLUSTER", "MYID"]).trim().to_owned());
    run(ports[2], &["CLUSTER", "SETSLOT", &slot, "IMPORTING", &from]);
    run(ports[0], &["CLUSTER", "SETSLOT", &slot, "MIGRATING", &to]);
    assert_eq!(run(ports[0], &["MIGRATE", "127.0.0.1", &tls_ports[2].to_string(), &key, "0", "60000"]), "OK\n");
    assert_eq!(login(&*redis, &client(name), Some(name)).await, "in");
    for port in [ports[2], ports[0], ports[1]] {
        run(port, &["CLUSTER", "SETSLOT", &slot, "NODE", &to]);
    }
    assert_eq!(login(&*redis, &client(name), Some(name)).await, "in");

    // The replica takes the place of a master that ends.
    let is_linked = || run(ports[3], &["INFO", "replication"]).contains("master_link_status:up");
    wait_for("the replica", is_linked);
    wait_for("the keys of the replica", || run(ports[3], &["DBSIZE"]) == run(ports[1], &["DBSIZE"]));
    let replica = run(ports[3], &["CLUSTER", "MYID"]).trim().to_owned();
    wait_for("all nodes know the replica", || {
        ports.iter().all(|port| run(*port, &["CLUSTER", "REPLICAS", &master]).contains(&replica))
    });
    nodes[1] = None;
    assert_eq!(run(ports[3], &["CLUSTER", "FAILOVER", "TAKEOVER"]), "OK\n");
    wait_for("the failover", || {
        let is_current = |port| {
            run(port, &["CLUSTER", "INFO"]).contains("cluster_state:ok")
                && !run(port, &["CLUSTER", "SLOTS"]).contains(&master)
        };
        run(ports[3], &["ROLE"]).starts_with("master") && [0, 2, 3].iter().all(|at| is_current(ports[*at]))
    });
    for name in &names {
        assert_eq!(login(&*redis, &client(name), Some(name)).await, "in", "{name}");
    }
}

#[tokio::test]
async fn a_node_that_has_left_the_cluster_is_passed_over() {
    let dir = tempfile::tempdir().expect("a directory");
    let ports @ [removed, member] = [free_port(), free_port()];
    let _nodes =
        ports.map(|port| server(dir.path(), port, &format!("--cluster-enabled yes --cluster-port {}", free_port())));
    for port in ports {
        run(port, &["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
        wait_for("the slots", || run(port, &["HSET", "mqtt_user:u", "password", "p"]) == "1\n");
    }
    let lines =
        format!("{COMMANDS}auth.redis.type = cluster\nauth.redis.server = 127.0.0.1:{removed},127.0.0.1:{member}\n");
    let leave = |port| assert_eq!(run(port, &["FLUSHALL"]) + &run(port, &["CLUSTER", "RESET"]), "OK\nOK\n");
    let [running, restarted] = [(); 2].map(|()| back_end("emqx_auth_redis", &lines));
    assert_eq!(login(&*running, &client("u"), Some("p")).await, "in");
    leave(removed);
    for redis in [&running, &restarted] {
        assert_eq!(login(&**redis, &client("u"), Some("p")).await, "in");
    }
    leave(member);
    assert_eq!(fault_of(&*running, "u").await, "server");
}

#[tokio::test]
async fn the_second_server_answers_while_the_first_is_in_trouble() {
    let (dir, second) = (tempfile::tempdir().unwrap(), free_port());
    let _second = server(dir.path(), second, "");
    run(second, &["HSET", "mqtt_user:u", "password", "p"]);
    let stale = format!("--replicaof 127.0.0.1 {} --replica-serve-stale-data no", free_port());
    let alone = format!("--cluster-enabled yes --cluster-port {}", free_port());
    // The last server hangs.
    for options in ["--requirepass x", &stale, &alone, "--user default off", ""] {
        let port = free_port();
        let first = server(dir.path(), port, options);
        if options.is_empty() {
            first.signal("STOP");
        } else {
            assert_eq!(fault_of(&*back_end("emqx_auth_redis", &settings(port)), "u").await, "server", "{options}");
        }
        let both = format!(
            "{COMMANDS}auth.redis.server = 127.0.0.1:{port},127.0.0.1:{second}\nauth.redis.query_timeout = 1h\n"
        );
        assert_eq!(login(&*back_end("emqx_auth_redis", &both), &client("u"), Some("p")).await, "in", "{options}");
    }
}

#[tokio::test]
async fn values_may_be_any_bytes_and_errors_of_super_cmd_mean_no() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = server(dir.path(), port, "");
    let script = r"redis.call('HSET', 'mqtt_user:u', 'salt', '\255\0', 'password', redis.sha1hex('\255\0p'), 'raw', '\254')
        redis.call('HSET', 'mqtt_acl:u', '\255', 3, 'a', 2)";
    run(port, &["EVAL", script, "0"]);
    run(port, &["SET", "mqtt_user:text", "p"]);
    run(port, &["ACL", "SETUSER", "default", "-strlen"]);
    let with = |line: &str| {
        let salted = "auth.redis.auth_cmd = HMGET mqtt_user:%u password salt\nauth.redis.password_hash = salt,sha";
        back_end("emqx_auth_redis", &format!("{}{salted}\nauth.redis.{line}\n", settings(port)))
    };
    for (command, concerns) in
        [("GET mqtt_user:%u", "client"), ("NONSENSE", "query"), ("HGET %u", "query"), ("STRLEN %u", "query")]
    {
        assert_eq!(login(&*with(&format!("super_cmd = {command}")), &client("u"), Some("p")).await, "in", "{command}");
        assert_eq!(fault_of(&*with(&format!("auth_cmd = {command}")), "u").await, concerns, "{command}");
    }
    let raw = with("auth_cmd = HGET mqtt_user:%u raw\nauth.redis.password_hash = plain");
    assert!(matches!(raw.login(&client("u"), Some(b"\xfe")).await, Ok(auth::LoginAnswer::Allow(_))));
    assert!(matches!(raw.login(&client("u"), Some(b"\xff")).await, Ok(auth::LoginAnswer::Deny(_))));
    assert!(login(&*raw, &client("text"), Some("p")).await.contains("mqtt_user:text"));
    assert_eq!(authorize(&*raw, &client("u"), Operation::PUBLISH, "a").await, "allow");
    assert_eq!(authorize(&*raw, &client("u"), Operation::PUBLISH, "\u{fffd}").await, "deny");
}
