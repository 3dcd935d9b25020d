//! PostgreSQL, directly and behind PgBouncer.

use serde_json::{Value, json};

use super::{BYTES, Resource, from_hex, readings, with};
use crate::process::postgresql::Server;
use crate::process::{free_port, wait_for};
use crate::rules::bad_records::{gives_up_a_record, keeps_its_records};
use crate::sinks::{AWKWARD, Example, Story, data, resource_error, started};

fn config(port: u16) -> Value {
    json!({"server": format!("localhost:{port}"), "database": "postgres", "username": "broker", "password": "secret", "request_timeout": "1m"})
}

#[test]
fn the_example_survives_refusals_locks_a_hang_and_a_standby() {
    let (mut db, node) = (Server::new(), started());
    let example = Example::of("postgresql").with("5432", &db.port.to_string());
    db.sql(&example.code("sql"));
    db.sql("alter table readings add arrival int generated always as identity");
    example.run(&node);
    let mut story =
        Story::new(&node, |db: &Server| readings(&db.sql("select clientid, celsius from readings order by arrival")));
    story.texts_stay_texts(AWKWARD, || {
        from_hex(&db.sql("select encode(convert_to(note, 'UTF8'), 'hex') from readings"))
    });
    story.refusal(&db, r#"{"celsius": "hot"}"#, "22P02");
    db.sql("alter table readings alter celsius type text");
    story.resend(&db);
    story.outage(&mut db, |db| db.process().freeze(), |db| db.process().thaw());

    let demote = |db: &mut Server| {
        db.stop("immediate");
        std::fs::write(db.path("data/standby.signal"), "").unwrap();
        db.start();
    };
    story.outage(&mut db, demote, |db| {
        assert!(resource_error(&node, "backend_pgsql", &config(db.port)).is_some());
        wait_for("a refused write", || db.process().output().contains("in a read-only transaction"));
        db.sql("select pg_promote()");
    });

    // The server itself ends an attempt that waits, so none is left to commit later.
    db.sql("create function stall() returns trigger language plpgsql as 'begin perform pg_sleep(600); end'");
    let stall =
        |db: &mut Server| drop(db.sql("create trigger stall before insert on readings execute function stall()"));
    story.outage(&mut db, stall, |db| drop(db.sql("set lock_timeout = '60s'; drop trigger stall on readings")));
}

#[test]
fn commits_that_wait_for_a_standby_take_no_more_connections_than_the_pool() {
    let (mut db, node) = (Server::new(), started());
    db.sql("create table waits (n int); grant insert on waits to broker");
    db.sql("alter system set synchronous_standby_names = 'away'");
    db.stop("fast");
    db.start();
    // Commits wait from the moment at which the checkpointer has read the setting.
    db.sql("checkpoint");
    let config = with(config(db.port), json!({"pool_size": 3, "request_timeout": "2s"}));
    let resource = Resource::as_given(&node, "backend_pgsql", "data_to_pgsql", config);
    let sessions = "select count(*) from pg_stat_activity where usename = 'broker'";
    resource.write_without_the_standby(
        |sql| db.sql(sql),
        sessions,
        || {
            db.sql("alter system reset synchronous_standby_names");
            db.sql("select pg_reload_conf()");
        },
    );
}

#[test]
fn a_refused_or_slow_row_is_a_dead_letter_but_none_waits_for_a_table_a_privilege_or_a_standby() {
    let (db, node) = (Server::new(), started());
    db.sql(
        "create table denied (v int); alter default privileges grant all on tables to broker;
         create table parted (v int) partition by range (v); create table secured (v int); alter table secured enable row level security;
         create table slow (v int); create table unreplicated (v int primary key);
         create function replicate() returns trigger language plpgsql as $$ begin set local synchronous_commit = on; return new; end $$;
         create trigger replicate before insert on unreplicated for each row execute function replicate()",
    );
    // Only the commits of that one table wait for the standby.
    for setting in ["synchronous_commit = local", "synchronous_standby_names = away"] {
        db.sql(&format!("alter system set {setting}"));
    }
    db.sql("select pg_reload_conf()");
    wait_for("the new settings", || db.sql("show synchronous_standby_names") == "away");
    let resource = Resource::new(&node, "backend_pgsql", "data_to_pgsql", config(db.port));
    for (id, sql) in [
        ("slow", "insert into slow select 1 from pg_sleep(600 * ${item}::int)"),
        ("parted", "insert into parted values (${item})"),
        ("secured", "insert into secured values (${item})"),
        ("denied", "insert into denied values (${item})"),
        ("standby", "insert into unreplicated values (${item}) on conflict do nothing"),
    ] {
        resource.write_with_time_limit("backend_pgsql", config(db.port), id, sql);
    }
    resource.publish("slow", json!([0]));
    resource.blame_only_bad_rows(
        |sql| db.sql(sql),
        |time, table, condition| {
            // A deferred trigger runs latest of all.
            let (kind, deferred) = if time == "after" { ("constraint", "initially deferred") } else { ("", "") };
            format!(
                "create function refuse_{table}() returns trigger language plpgsql as
                 $$ begin if {condition} then raise exception 'no'; end if; return new; end $$;
                 create {kind} trigger refuse {time} insert on {table} {deferred} for each row execute function refuse_{table}()"
            )
        },
        "on conflict do nothing",
    );
    gives_up_a_record(&node, "slow");
    ["denied", "parted", "secured", "standby"].into_iter().for_each(|id| keeps_its_records(&node, id));
}

#[test]
fn a_resend_uses_the_corrected_statement_or_says_why_it_cannot() {
    let (db, node) = (Server::new(), started());
    db.sql("create table t (small int2, large int8); grant insert on t to broker");
    let resource = Resource::new(&node, "backend_pgsql", "data_to_pgsql", config(db.port));
    resource.write("r", "insert into t (small) values (${item})", json!([100_000]), 1);
    let resend_with = |sql: &str| {
        // The last resend has to fail first. Otherwise it could already use the next statement.
        wait_for("the dead letter", || node.ctl(&["rules", "dead-letters", "r"]).ok().contains("100000"));
        let mut rule = data(&node, "GET rules/r", Value::Null);
        rule["actions"][0]["params"]["sql"] = sql.into();
        data(&node, "PUT rules/r", json!({"actions": rule["actions"]}));
        node.ctl(&["rules", "dead-letters", "r", "resend"]).err.contains("it has other placeholders")
    };
    assert!(resend_with("insert into t (small) values (${clientid})"));
    assert!(resend_with("insert into t (small, large) values (${clientid}, ${item})"));
    assert!(!resend_with("insert into t (large) values (${item})"));
    wait_for("the row", || db.sql("select large from t") == "100000");
}

#[test]
fn with_sync_the_acknowledgement_waits_for_the_row_or_for_its_time_limit() {
    let (db, node) = (Server::new(), started());
    db.sql("create table t (v text); grant insert on t to broker");
    let resource = Resource::new(&node, "backend_pgsql", "data_to_pgsql", config(db.port));
    let mut device = node.client("device");
    for (topic, seconds, limit_ms) in [("slow", 1, 600_000), ("stuck", 200, 100)] {
        let sql = format!("insert into t select ${{topic}}::text from pg_sleep({seconds})");
        let params = json!({"$resource": resource.id, "sql": sql, "insert_mode": "sync", "sync_timeout": limit_ms});
        let actions = json!([{"name": resource.action, "params": params}]);
        data(&node, "POST rules", json!({"rawsql": format!("SELECT * FROM \"{topic}\""), "actions": actions}));
        device.publish(topic, "", 1);
        assert_eq!(db.sql("select v from t"), "slow");
    }
}

#[test]
fn usual_statements_work_over_tls_and_behind_pgbouncer() {
    let (db, node, pooled) = (Server::new(), started(), free_port());
    db.sql("alter role broker superuser");
    let tls = with(config(db.port), json!({"ssl": true, "verify": true, "cacertfile": db.path("ca.pem")}));
    let error = |changes| resource_error(&node, "backend_pgsql", &with(tls.clone(), changes)).unwrap();
    assert!(error(json!({"cacertfile": db.path("self.pem")})).contains("TLS"));
    assert!(error(json!({"password": "wrong"})).contains("authentication failed"));
    crate::sinks::refuses_login(&node, "backend_pgsql", &with(tls.clone(), json!({"password": "wrong"})));

    let direct = Resource::new(&node, "backend_pgsql", "data_to_pgsql", tls);
    values_fit_their_columns(&direct, &db);
    any_statement_makes_batches(&direct, &db);
    direct.write_wide_rows(|sql| db.sql(sql));
    db.sql(
        "create sequence arrivals; create procedure meet(key int) language plpgsql as $$ begin
            update counts set n = n + 1 where k = key; perform nextval('arrivals');
            while (select last_value < 2 from arrivals) loop perform pg_sleep(0.02); end loop; end $$",
    );
    direct.write_into_a_deadlock(|sql| db.sql(sql), "40P01");

    db.sql("drop schema public cascade; create schema public");
    let (_pooler, node) = (db.pgbouncer(pooled), started());
    let pooled = Resource::new(&node, "timescaledb", "data_to_timescaledb", config(pooled));
    values_fit_their_columns(&pooled, &db);
    any_statement_makes_batches(&pooled, &db);
    pooled.write("prepared", "insert into late select 'named' from pg_prepared_statements", json!([1]), 0);
    assert_eq!(db.sql("select count(*) from late where v = 'named'"), "0");
}

fn values_fit_their_columns(resource: &Resource, db: &Server) {
    let (time, utc) = (json!(1_700_000_000_123_u64), "2023-11-14 22:13:20.123+00");
    let cases = [
        ("timestamptz", "to_timestamp(${item}::double precision /1000)", time.clone(), utc),
        ("timestamptz", "to_timestamp(${item}/1000)", time.clone(), utc),
        ("timestamptz", "TO_TIMESTAMP((${item} :: bigint)/1000)", time, "2023-11-14 22:13:20+00"),
        ("interval", "interval '${item} days'", json!(2), "2 days"),
        ("numeric", "'${item}'", json!(21.3), "21.3"),
        ("int", "${item}", json!(21.0), "21"),
        ("int", "${item}", json!(true), "1"),
        ("int", "'${item.missing}'", json!({}), ""),
        ("varchar(9)", "'dev-${item}'", json!("o'"), "dev-o'"),
        ("text[]", "${item}", json!(["a\",[", null]), r#"{"a\",[",NULL}"#),
        ("jsonb", "${item}", json!({"a": [1]}), r#"{"a": [1]}"#),
        ("jsonb", r#"'{"a": "${item}"}'::jsonb"#, json!("\""), r#"{"a": "\""}"#),
        ("jsonb", "jsonb_build_object('a', ${item}, 'b', ${item})", json!("x"), r#"{"a": "x", "b": "x"}"#),
    ];
    resource.write_cases(&cases, "", |sql| db.sql(&format!("set timezone = 'UTC'; {sql}")));

    db.sql("create domain blob as bytea; create table raw (a bytea, b blob, t text, n int)");
    resource.write_payload("raw", "insert into raw values (${payload}, '${payload}') returning a", BYTES, 0);
    resource.write_payload("text", "insert into raw (t) values (${payload})", BYTES, 1);
    resource.write_payload("long", "insert into raw (n) values ('${payload}${payload}')", &vec![b'x'; 600_000], 1);
    assert_eq!(db.sql("select a, b from raw"), r"\x5c783431ff0027|\x5c783431ff0027");
}

fn any_statement_makes_batches(resource: &Resource, db: &Server) {
    db.sql("create table latest (clientid text primary key, celsius int)");
    resource.write("upsert", &Example::of("sql").with("payload.celsius", "item").code("sql"), json!([1, 3, 2]), 0);
    let update = "UPDATE latest SET celsius = celsius * 10 + ${item} WHERE clientid = '${clientid}'";
    resource.write("update", update, json!([3, 4, "x", 5]), 1);
    assert_eq!(db.sql("select celsius from latest"), "2345");

    // The error comes at the commit.
    db.sql("create table once (n int unique deferrable initially deferred)");
    resource.write("once", "insert into once values (${item})", (1..=22).chain([1]).collect(), 1);
    assert_eq!(db.sql("select count(*) from once"), "22");
    resource.write_to_a_changing_table(|sql| db.sql(sql), "42P01", "alter table late alter v type text");
}
