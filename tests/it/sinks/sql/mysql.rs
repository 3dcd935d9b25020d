//! MariaDB and MySQL.

use serde_json::json;

use super::{BYTES, Resource, from_hex, readings, with};
use crate::node::Node;
use crate::process::mysql::Server;
use crate::rules::bad_records::gives_up_a_record;
use crate::sinks::{AWKWARD, Example, Story, started};

#[test]
fn mariadb_takes_the_example_and_usual_statements() {
    let (mut db, node) = (Server::mariadb(), started());
    example(&node, &mut db).outage(&mut db, |db| db.process.kill(), Server::restart);
    statements(&node, &db);
}

#[test]
fn mysql_takes_the_example_and_usual_statements() {
    let Some(mut db) = Server::mysql() else { return };
    let node = started();
    example(&node, &mut db);
    statements(&node, &db);
}

#[test]
fn texts_stay_utf8_and_commits_wait_for_a_replica_on_a_server_with_other_settings() {
    let options = "--skip-character-set-client-handshake --character-set-server=latin1 --log-bin=log --server-id=1";
    let (db, node) = (Server::mariadb_with(options), started());
    let run = |sql: &str| db.sql(&format!("use mqtt; {sql}"));
    run(
        "create table notes (t text) character set utf8mb4; create table waits (n int); grant insert on mqtt.* to broker",
    );
    let config =
        json!({"server": format!("127.0.0.1:{}", db.port), "database": "mqtt", "user": "broker", "password": "secret"});
    let resource = Resource::new(&node, "backend_mysql", "data_to_mysql", config.clone());
    resource.write("notes", "insert into notes values (${item})", json!(["21 °C 🌡"]), 0);
    assert_eq!(from_hex(&run("select hex(t) from notes")), ["21 °C 🌡"]);

    run(
        "set global rpl_semi_sync_master_timeout = 3600000, rpl_semi_sync_master_wait_no_slave = 1, rpl_semi_sync_master_enabled = 1",
    );
    let config = with(config, json!({"pool_size": 2, "request_timeout": "2s"}));
    let resource = Resource::as_given(&node, "backend_mysql", "data_to_mysql", config);
    let sessions = "select count(*) from information_schema.processlist where user = 'broker' and command != 'Sleep'";
    resource.write_without_the_standby(run, sessions, || drop(run("set global rpl_semi_sync_master_enabled = 0")));
}

#[test]
fn a_refused_or_slow_row_is_a_dead_letter_but_none_waits_for_a_table() {
    let (db, node) = (Server::mariadb(), started());
    db.sql("create database other; create user writer identified by 'secret'; grant all on other.* to writer");
    let run = |sql: &str| db.sql(&format!("use other;\n{sql}"));
    run("create table slow (v int)");
    let config = json!({"server": format!("127.0.0.1:{}", db.port), "database": "other", "username": "writer", "password": "secret"});
    let resource = Resource::new(&node, "backend_mysql", "data_to_mysql", config.clone());
    resource.write_with_time_limit("backend_mysql", config, "slow", "insert into slow values (sleep(8 * ${item}))");
    resource.publish("slow", json!([0]));
    let trigger = |time: &str, table: &str, condition: &str| {
        format!(
            "delimiter //\ncreate trigger refuse_{table} {time} insert on {table} for each row
             if {condition} then signal sqlstate '45000'; end if //"
        )
    };
    resource.blame_only_bad_rows(run, trigger, "on duplicate key update id = id");
    gives_up_a_record(&node, "slow");
}

fn example<'a>(node: &'a Node, db: &mut Server) -> Story<'a, Server> {
    let example = Example::of("mysql").with("3306", &db.port.to_string());
    db.sql(&example.code("sql"));
    db.sql("alter table mqtt.readings add arrival int invisible auto_increment unique");
    example.run(node);
    let mut story = Story::new(node, |db: &Server| {
        readings(&db.sql("select clientid, celsius from mqtt.readings order by arrival"))
    });
    story.texts_stay_texts(AWKWARD, || from_hex(&db.sql("select hex(note) from mqtt.readings")));
    story.refusal(db, r#"{"celsius": "hot"}"#, "error 1");
    db.sql("alter table mqtt.readings modify celsius text");
    story.resend(db);
    story.outage(db, |db| drop(db.sql("set global read_only = 1")), |db| drop(db.sql("set global read_only = 0")));
    story
}

fn statements(node: &Node, db: &Server) {
    db.sql(
        "create database other character set utf8mb4; create user writer identified by 'secret' require ssl;
         grant all on other.* to writer; set global time_zone = '+00:00', max_allowed_packet = 524288",
    );
    let run = |sql: &str| db.sql(&format!("use other;\n{sql}"));
    let config = json!({"server": format!("127.0.0.1:{}", db.port), "database": "other", "username": "writer", "password": "secret", "ssl": true, "verify": false});
    crate::sinks::refuses_login(node, "backend_mysql", &super::with(config.clone(), json!({"password": "wrong"})));
    let resource = Resource::new(node, "backend_mysql", "data_to_mysql", config);
    let cases = [
        ("datetime(3)", "FROM_UNIXTIME(${item}/1000)", json!(1_700_000_000_123_u64), "2023-11-14 22:13:20.123"),
        ("datetime", "FROM_UNIXTIME(${item})", json!(1_700_000_000), "2023-11-14 22:13:20"),
        ("datetime", "${item}", json!("2023-11-14 22:13:20"), "2023-11-14 22:13:20"),
        ("double", "${item} * 2", json!(1.25), "2.5"),
        ("double", "${item} * 2", json!("1.25"), "2.5"),
        ("double", "'${item}'", json!(21.3), "21.3"),
        ("bigint unsigned", "${item}", json!(u64::MAX), "18446744073709551615"),
        ("int", "${item}", json!(21.0), "21"),
        ("bit", "${item}", json!(true), "\x01"),
        ("int", "'${item.missing}'", json!({}), "NULL"),
        ("text", "\"dev-${item}\"", json!("o'"), "dev-o'"),
        ("json", "${item}", json!(["é"]), r#"["é"]"#),
    ];
    resource.write_cases(&cases, "", run);

    run("create table raw (b longblob, t text, j json)");
    resource.write_payload("raw", "insert into raw (b) values (${payload})", BYTES, 0);
    resource.write_payload("text", "insert into raw (t) values (${payload})", BYTES, 1);
    resource.write_payload("json", "insert into raw (j) values (${payload})", b"{", 1);
    resource.write_payload("long", "insert into raw (b) values (${payload})", &vec![b'x'; 600_000], 1);
    assert_eq!(run("select hex(b) from raw"), "5C783431FF0027");

    run("create table latest (k varchar(9) primary key, n int)");
    let upsert = "insert into latest values (${clientid}, ${item}) on duplicate key update";
    resource.write("upsert", &format!("{upsert} n = values(n)"), json!([1, "x", "1x", 1e30, 3, 2]), 3);
    resource.write("each", &format!("{upsert} n = n * 10 + ${{item}}"), json!([3, 4, "x", 5]), 1);
    resource.write("update", "update latest set n = n * 10 where k = ${item}", json!([0, false, "device"]), 0);
    assert_eq!(run("select n from latest"), "23450");

    resource.write_wide_rows(run);
    resource.write_to_a_changing_table(run, "1146", "alter table late modify v text");
    run("create table arrivals (k int) engine memory;\ndelimiter //\ncreate procedure meet(id int) begin
            update counts set n = n + 1 where k = id; insert into arrivals values (id);
            while (select count(*) < 2 from arrivals) do do sleep(0.02); end while; select now(); end");
    resource.write_into_a_deadlock(run, "1213");
}
