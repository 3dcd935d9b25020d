//! ClickHouse: the old server that Debian has, and the engine of a current one.

use std::path::Path;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use super::{BYTES, Resource, from_hex, readings, with};
use crate::process::{Process, certificates, free_port};
use crate::sinks::{AWKWARD, Example, Story, resource_error, started};

struct Server {
    process: Process,
    port: u16,
    tls_port: u16,
    dir: TempDir,
}

impl Server {
    fn new() -> Server {
        let (dir, port, tls_port) = (tempfile::tempdir().unwrap(), free_port(), free_port());
        certificates(dir.path());
        let path = dir.path().display();
        let config = format!(
            "<yandex><path>{path}/</path><listen_host>127.0.0.1</listen_host><http_port>{port}</http_port><https_port>{tls_port}</https_port>
             <logger><console>1</console><level>warning</level></logger><timezone>UTC</timezone><mark_cache_size>1000000</mark_cache_size>
             <openSSL><server><certificateFile>{path}/server.pem</certificateFile><privateKeyFile>{path}/key.pem</privateKeyFile>
             <verificationMode>none</verificationMode></server></openSSL>
             <users_config>{path}/config.xml</users_config><profiles><default/></profiles><quotas><default/></quotas>
             <users><broker><password>secret</password><networks><ip>127.0.0.1</ip></networks><profile>default</profile>
             <quota>default</quota></broker></users></yandex>"
        );
        std::fs::write(dir.path().join("config.xml"), config).unwrap();
        let process = Process::start(
            "/usr/sbin/clickhouse-server",
            &[&format!("--config-file={path}/config.xml")],
            dir.path(),
            "server",
        );
        Server { process: process.listening(port), port, tls_port, dir }
    }

    /// It has neither TLS nor logins.
    fn current() -> Server {
        let (dir, port, mut command) = (tempfile::tempdir().unwrap(), free_port(), Command::new("python3"));
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/sinks/sql/clickhouse.py");
        command.args([script, "data", &port.to_string()]).env("TZ", "UTC");
        command.env("PYTHONPATH", Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("chdb"));
        Server { process: Process::spawn(command, dir.path(), "server").listening(port), port, tls_port: 0, dir }
    }

    fn sql(&self, statement: &str) -> String {
        let url = format!("http://broker:secret@127.0.0.1:{}", self.port);
        let output = Command::new("curl")
            .args(["-s", "--noproxy", "*", "--fail-with-body", "--data-binary", statement, &url])
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{statement}: {text}");
        text.trim().to_owned()
    }
}

#[test]
#[ignore = "make test-all ONLY=sinks"]
fn clickhouse_takes_the_example_and_usual_statements() {
    let (mut db, node) = (Server::new(), started());
    let example = Example::of("clickhouse")
        .with("8123", &db.port.to_string())
        .with(r#""batch_time": 1000"#, r#""batch_time": 20"#);
    db.sql(&example.code("sql"));
    db.sql("create materialized view arrivals engine = Log as select clientid, celsius from readings");
    example.run(&node);
    let mut story =
        Story::new(&node, |db: &Server| readings(&db.sql("select * from arrivals settings max_threads = 1")));
    story.texts_stay_texts(AWKWARD, || from_hex(&db.sql("select hex(note) from readings final")));
    story.refusal(&db, r#"{"celsius": "hot"}"#, "Code: ");
    story.outage(&mut db, |db| db.process.kill(), |db| db.process.start_again(db.port));
    story.outage(&mut db, |db| db.process.freeze(), |db| db.process.thaw());

    let (server, authority) = (format!("https://localhost:{}", db.tls_port), db.dir.path().join("ca.pem"));
    let config = json!({"server": server, "user": "broker", "key": "secret", "verify": true, "cacertfile": authority});
    let error = |changes| resource_error(&node, "backend_clickhouse", &with(config.clone(), changes));
    assert_eq!(error(json!({})), None);
    assert!(error(json!({"key": "other"})).unwrap().contains("password"));
    crate::sinks::refuses_login(&node, "backend_clickhouse", &with(config.clone(), json!({"key": "other"})));

    let resource = Resource::new(&node, "backend_clickhouse", "data_to_clickhouse", config);
    let cases = [
        ("DateTime", "toDateTime(${item}/1000)", json!(1_700_000_000_123_u64), "2023-11-14 22:13:20"),
        ("Int32", "1-${item}", json!(-1), "2"),
        ("UInt8", "${item}", json!(true), "1"),
        ("Nullable(Int8)", "${item.missing}", json!({}), r"\N"),
        ("String", "'${item}'", json!(21.3), "21.3"),
        ("Array(String)", "${item}", json!(["o'"]), r"['o\'']"),
    ];
    resource.write_cases(&cases, "engine = Memory", |sql| db.sql(sql));

    resource.rule("late", "insert into late values (${item}, concat(${item}, ''))");
    resource.publish("late", json!(AWKWARD));
    resource.fails("late", "Code: 60");
    db.sql("create table late (a String, b String) engine = Memory");
    resource.ends("late", [AWKWARD.len(), 0]);
    assert_eq!(from_hex(&db.sql("select hex(a) from late where a = b settings max_threads = 1")), AWKWARD);

    db.sql("create table raw (b String, n UInt8) engine = Memory");
    resource.write_payload("json", "insert into raw (b) values (${payload})", BYTES, 0);
    resource.write_payload("values", "insert into raw values (${payload}, 0)", BYTES, 0);
    assert_eq!(db.sql("select distinct hex(b) from raw"), "5C783431FF0027");
    let items = json!([1, "x", [1], {"a": 1}, true]);
    resource.write("json_types", "insert into raw (n) values (${item})", items.clone(), 3);
    resource.write("value_types", "insert into raw values ('', ${item})", items, 3);
    assert_eq!(db.sql("select sum(n) from raw"), "4");
}

#[test]
#[ignore = "make test-all ONLY=sinks"]
fn a_current_clickhouse_takes_the_example_and_keeps_equal_rows() {
    let (mut db, node) = (Server::current(), started());
    let example = Example::of("clickhouse")
        .with("8123", &db.port.to_string())
        .with(r#""batch_time": 1000"#, r#""batch_time": 20"#);
    db.sql(&example.code("sql"));
    db.sql("create materialized view arrivals engine = Log as select clientid, celsius from readings");
    example.run(&node);
    let mut story =
        Story::new(&node, |db: &Server| readings(&db.sql("select * from arrivals settings max_threads = 1")));
    story.texts_stay_texts(AWKWARD, || from_hex(&db.sql("select hex(note) from readings final")));
    story.refusal(&db, r#"{"celsius": "hot"}"#, "Code: ");
    story.outage(&mut db, |db| db.process.kill(), |db| db.process.start_again(db.port));

    let config = json!({"server": format!("http://127.0.0.1:{}", db.port)});
    let resource = Resource::new(&node, "backend_clickhouse", "data_to_clickhouse", config);
    for (table, rest) in [
        ("named", "(state) values (${item})"),
        ("unnamed", "values (${item})"),
        ("tuned", "settings max_threads = 1 values (${item})"),
    ] {
        db.sql(&format!(
            "create table {table} (state String) engine = MergeTree order by state settings non_replicated_deduplication_window = 100"
        ));
        resource.rule(table, &format!("insert into {table} {rest}"));
        for count in 1..=3 {
            resource.publish(table, json!(["open"]));
            resource.ends(table, [count, 0]);
        }
        assert_eq!(db.sql(&format!("select count() from {table}")), "3");
    }
}
