use std::sync::Arc;

use connectors::http::Reply;
use connectors::sql::{ErrorClass, Rows, WriteError};
use futures_util::FutureExt;
use mqtt::Epoch;
use rules::Value;
use serde_json::json;

use super::action::compile;
use super::clickhouse;
use super::lexer::Dialect::{self, ClickHouse, Mysql, Postgresql};
use super::sink::{CurrentStatement, SqlDatabase, SqlSink, leading_rows};
use super::syntax::parse;
use crate::component::ResultOrigin;
use crate::delivery::{Outcome, ProbeResult, Record, Sink};
use crate::environment::Environment;
use crate::form::Params;
use crate::sinks::data::{FOREIGN, Format};
use crate::sinks::mock_server::{MockServer, params};

/// A database that lacks the table `typo`.
struct Fake;

impl SqlDatabase for Fake {
    const FORMAT: Format = Format::Pgsql;
    const DIALECT: Dialect = Postgresql;

    async fn write(&self, rows: &Rows<'_>) -> Result<usize, WriteError> {
        if rows.statement.0.contains("typo") {
            Err(ErrorClass::Statement.into_error("no table".into()))
        } else {
            Ok(rows.count())
        }
    }

    async fn check(&self) -> Result<(), String> {
        Ok(())
    }
}

fn record<T: SqlDatabase>(sql: &str, payload: &str) -> Vec<u8> {
    let params: Params = serde_json::from_value(json!({"sql": sql})).unwrap();
    let params = params.complete([&super::INSERT_NULL]).unwrap();
    let encoder = compile::<T>(&params, &params, &Environment::new("n", &std::env::temp_dir())).unwrap();
    let mut data = Vec::new();
    encoder
        .encode(&Value::object([("p", Value::Text(payload.as_bytes().into()))]), &ResultOrigin::default(), &mut data)
        .unwrap();
    data
}

fn send(latest: &str, batch: &[&[u8]]) -> Vec<Outcome> {
    let batch: Vec<_> = batch.iter().map(|data| Record::new(0, Epoch(0), data)).collect();
    let latest = CurrentStatement { statement: latest.into(), ..CurrentStatement::default() };
    SqlSink::new(Arc::new(Fake), 1).for_action(latest).send(0, &batch).now_or_never().unwrap()
}

/// `?` is a parameter, and `|` encloses the row that is repeated.
#[rustfmt::skip]
const STATEMENTS: &[(Dialect, &str, &str)] = &[
    (Postgresql, "insert into t(a, value) values(${a},'${b}');\n", "insert into t(a, value) values|(?,?)|"),
    (Postgresql, "-- it's ${x}\nINSERT /* a /* ; */ */ INTO t VALUES ('a;\\', ${a}); -- end", "INSERT INTO t VALUES| ('a;\\', ?)|"),
    (Postgresql, "insert into t values (${a}), ($$${b}$$) on conflict do nothing", "insert into t values| (?), (?)| on conflict do nothing"),
    (Postgresql, "insert into t values (${a}) on conflict (a) do update set n = 1", "insert into t values (?) on conflict (a) do update set n = 1"),
    (Postgresql, "insert into t values ((select max(n) from t), ${a})", "insert into t values ((select max(n) from t), ?)"),
    (Postgresql, "insert into t values (${a}) limit 1", "insert into t values (?) limit 1"),
    (Postgresql, "insert into t (select ${a})", "insert into t (select ?)"),
    (Postgresql, "select ${t}/1000, ${t} :: bigint/1000, 1+${a}, doc - ${k}", "select ?::numeric/1000, ? :: bigint/1000, 1+?::numeric, doc - ?"),
    (Postgresql, "select interval '${n} days', extract(day from ${t})", "select CAST(? AS interval), extract(day from ?)"),
    (Postgresql, "delete from t where a like'${a}%'or doc ? E'\\''", "delete from t where a like ? or doc ? E'\\''"),
    (Mysql, "insert ignore `t` value (\"${a}\", '\\'?', 1--${b}) # ?", "insert ignore `t` value| (?, '\\'?', 1--?)|"),
    (Mysql, "insert into t values (${a}) on duplicate key update a = values(a)", "insert into t values| (?)| on duplicate key update a = values(a)"),
    (Mysql, "insert into t values (1) on duplicate key update a = ${a}", "insert into t values (1) on duplicate key update a = ?"),
    (Mysql, "insert /*! IGNORE */ into t set a = ${a}", "insert /*! IGNORE */ into t set a = ?"),
    (ClickHouse, "insert into d.t (a, `b c`) values (${a}, 'x${b}')", "insert into d.t (a, `b c`) FORMAT JSONEachRow\n|{\"a\":?,\"b c\":?}|"),
    (ClickHouse, "insert into t (a, b) values (${a}, now())", "insert into t (a, b) values| (?, now())|"),
    (ClickHouse, "insert into t values (${a})", "insert into t values| (?)|"),
];

#[test]
fn placeholders_become_parameters_and_plain_inserts_get_many_rows() {
    for (dialect, sql, expected) in STATEMENTS {
        assert_eq!(parse(sql, *dialect).unwrap().statement.replace('\0', "?").replace('\x01', "|"), *expected);
    }
}

#[test]
fn no_damaged_statement_causes_a_panic() {
    for (_, sql, _) in STATEMENTS {
        for (head, tail) in (0..sql.len()).map(|at| sql.split_at(at)) {
            for text in [head.to_owned(), format!("{head}é{tail}"), format!("insert {tail}")] {
                let _ = [Postgresql, Mysql, ClickHouse].map(|dialect| parse(&text, dialect));
            }
        }
    }
}

#[test]
fn a_statement_that_cannot_be_safe_is_refused() {
    for (dialect, sql, error) in [
        (Postgresql, "insert into ${t} values (1)", "${t} stands for a name"),
        (Postgresql, "insert into t (a, ${c}) values (1, 2)", "stands for a name"),
        (Postgresql, "insert into t values (\"${a}\")", "stands for a name"),
        (Postgresql, "update t set a = 1, ${c} = 2", "stands for a name"),
        (Postgresql, "delete from ${t}", "stands for a name"),
        (Postgresql, "update t_${t} set a = 1", "a part of a name"),
        (Postgresql, "select ${a}000", "a part of a name or a value"),
        (Postgresql, "select 1; select 2", "only one statement"),
        (Postgresql, "select $1", "instead of $1"),
        (Postgresql, "begin", "must begin with"),
        (Postgresql, "${sql}", "must begin with"),
        (Postgresql, "select '\0'", "control character"),
        (Mysql, "update `t${t}` set a = 1", "stands for a name"),
        (Mysql, "select '\\${a}'", "the escape"),
        (Mysql, "select 'a\\'", "not closed"),
        (ClickHouse, "insert into t select ${a}", "must be INSERT"),
    ] {
        assert!(parse(sql, dialect).err().is_some_and(|why| why.contains(error)), "{sql}");
    }
}

#[test]
fn a_record_has_each_value_with_its_type() {
    let sql = r#"call p(${p.n}, '${p.n}', 'it''s ${p.t}', '{"t": "${p.t}"}', ${p.list}, '${p.null}', ${none})"#;
    let data = record::<Fake>(sql, r#"{"n": 21.3, "t": "\"", "list": [65], "null": null}"#);
    let values = json!([21.3, "21.3", "it's \"", r#"{"t": "\""}"#, [65], null, null]).to_string();
    assert_eq!(
        SqlSink::new(Arc::new(Fake), 1).describe(&data),
        json!({"target": "call p($1, $2, $3, $4, $5, $6, $7)", "payload": values})
    );
}

#[test]
fn the_stored_format_stays_and_other_bytes_are_rejected() {
    let data = record::<Fake>("call p(${p})", "x");
    assert_eq!(data, b"\x81\0\0\0\x09call p(\0)\0\0\0\x08\x83\x28\xc9\x53\x67\x94\xd1\x2c\0\0\0\x02\x01x");
    for cut in (0..data.len()).map(|length| &data[..length]) {
        assert_eq!(send("", &[cut, &data]), [Outcome::Rejected(FOREIGN.into()), Outcome::Skipped]);
        assert_eq!(send("", &[&data, cut, &data]), [Outcome::Delivered, Outcome::Skipped, Outcome::Skipped]);
    }
}

#[test]
fn records_with_a_wrong_statement_wait_until_the_action_has_a_right_one() {
    let [wrong, right] = ["delete from typo", "delete from t"].map(|sql| record::<Fake>(sql, ""));
    for latest in ["delete from typo", "delete from typo2"] {
        assert!(matches!(send(latest, &[&wrong, &right])[..], [Outcome::Blocked(_), Outcome::Skipped]));
    }
    assert!(matches!(send("delete from t", &[&wrong, &right])[..], [Outcome::Rejected(_), Outcome::Skipped]));
}

#[test]
fn values_for_clickhouse_are_escaped_for_their_format() {
    let body = |sql| {
        let data = record::<clickhouse::ClickHouse>(sql, r#"{"t": "'\"\\", "n": -1, "list": ["'", null]}"#);
        let rows = leading_rows(Format::ClickHouse, [&data[..]].into_iter()).unwrap();
        String::from_utf8(clickhouse::insert_body(&rows).unwrap()).unwrap()
    };
    assert_eq!(
        body("insert into t values (${p.t}, 1-${p.n}, ${p.list})"),
        r#"insert into t values ('\x27"\x5c', 1- -1, ['\x27',NULL])"#
    );
    let json = body("insert into t (t, n) values (${p.t}, ${p.n})");
    assert_eq!(json.lines().last().unwrap().parse::<serde_json::Value>().unwrap(), json!({"t": "'\"\\", "n": -1}));
}

#[test]
fn only_a_repeated_batch_has_the_same_token_for_clickhouse() {
    let sent = |data: &[u8]| {
        let rows = leading_rows(Format::ClickHouse, [data].into_iter()).unwrap();
        String::from_utf8(clickhouse::with_deduplication_token(&rows, &clickhouse::insert_body(&rows).unwrap()))
            .unwrap()
    };
    for (sql, start, end) in [
        ("insert into t (a) values (${p})", "insert into t (a) SETTINGS ", "' FORMAT JSONEachRow\n{\"a\":\"x\"}"),
        ("insert into settings(a)values(${p}, 1)", "insert into settings(a) SETTINGS ", "' values('x', 1)"),
        ("insert into t settings a = 1 values (${p})", "insert into t settings a = 1, ", "' values ('x')"),
    ] {
        let data = record::<clickhouse::ClickHouse>(sql, "x");
        let text = sent(&data);
        assert!(text.starts_with(&format!("{start}insert_deduplication_token = '")) && text.ends_with(end), "{text}");
        assert_eq!(sent(&data), text);
        assert_ne!(sent(&[&data[..data.len() - 1], &[1]].concat()), text);
        let (of_0_3, id) = data.split_at(data.len() - 4 - 2 - 12);
        assert_eq!(id[..6], [0, 0, 0, 14, 0xff, 1]);
        for without_id in [of_0_3, &[of_0_3, &[0, 0, 0, 3, 0xff, 2, 9]].concat()] {
            assert!(sent(without_id) != sent(without_id) && sent(without_id).ends_with(end));
        }
    }
}

#[test]
fn errors_of_clickhouse_are_known_by_their_codes() {
    for (status, body, class) in [
        (500, "Code: 27, e.displayText() = …", ErrorClass::Value),
        (400, "Code: 62. DB::Exception: …", ErrorClass::Statement),
        (500, "Code: 252. Too many parts", ErrorClass::Server),
        (500, "Code: 252. Too many partitions", ErrorClass::Timeout),
        (400, "<html>", ErrorClass::Unknown),
    ] {
        assert_eq!(clickhouse::classify_error(&Reply { status, body: body.into() }), class, "{body}");
    }
}

#[tokio::test]
async fn an_answer_of_clickhouse_decides_whether_its_rows_may_be_bad() {
    let server = MockServer::start(200).await;
    let address = json!({"server": format!("http://127.0.0.1:{}", server.port)});
    let config = params(clickhouse::BACKEND_CLICKHOUSE.fields, address, json!({"request_timeout": "60s"}));
    let sink = (clickhouse::BACKEND_CLICKHOUSE.open)(&config, &Environment::new("n", "unused".as_ref())).unwrap();
    let batch = [Record::new(0, Epoch(0), &record::<clickhouse::ClickHouse>("insert into t values (${p})", "x"))];
    for (status, body, expected) in [
        (400, "Code: 27. Cannot parse input", "BatchRejected"),
        (404, "Code: 60. The table does not exist", "Blocked"),
        (500, "Code: 252. Too many parts", "Retry"),
        (500, "Code: 99999. Something new", "Failed"),
    ] {
        *server.answer.lock() = (status, body.into());
        assert!(format!("{:?}", sink.send(0, &batch).await[0]).starts_with(expected), "{body}");
    }
    assert!(sink.probe().await.is_err());
    *server.answer.lock() = (200, "1".into());
    assert_eq!(sink.probe().await, Ok(ProbeResult::Answers));
}
