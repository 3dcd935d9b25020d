//! ClickHouse, by its HTTP interface. A batch is one `INSERT`.
//!
//! A ClickHouse `INSERT` takes no parameters, so values are escaped: as `JSONEachRow`, or as `Values` if the row has
//! expressions.
//!
//! ClickHouse may deduplicate an insert that equals an earlier insert. A deduplication token made from the record ids limits
//! that to real retries (decisions/rules.md#repeated-writes-to-databases).

use std::sync::Arc;
use std::time::{Duration, Instant};

use connectors::http::{ApiClient, Reply, encode_query, is_timeout};
use connectors::sql::{ErrorClass, Parameter, ParameterKind, Rows, Statement, WriteError};
use parking_lot::Mutex;
use serde_json::Value;
use xxhash_rust::xxh3::Xxh3;

use super::action::compile;
use super::form::{DATABASE, INSERT_MODE, INSERT_NULL, SERVER, SQL, SYNC_TIMEOUT, USERNAME};
use super::lexer::{Dialect, tokenize};
use super::sink::{SqlDatabase, SqlSink};
use crate::component::{ActionType, Behaviour, ResourceType};
use crate::delivery::Sink;
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, Params};
use crate::sinks::data::{FOREIGN, Format};
use crate::sinks::servers::{PASSWORD, POOL_SIZE, REQUEST_TIMEOUT};

/// Error codes for values that cannot be parsed or converted, are out of range or violate a constraint. See
/// `errorCodeToName`.
const OF_VALUE: [u32; 30] = [
    6, 25, 26, 27, 32, 33, 38, 41, 43, 53, 69, 70, 72, 117, 128, 130, 131, 153, 190, 321, 349, 376, 386, 407, 441, 467,
    469, 675, 676, 691,
];
/// Error codes for an unknown column, function, table or database, or for wrong syntax.
const OF_STATEMENT: [u32; 10] = [8, 10, 15, 16, 42, 46, 47, 60, 62, 81];
/// Error codes for a refused login, a read-only account or replica, an exhausted quota or disk, or a lost Keeper or quorum.
const OF_SERVER: [u32; 18] = [164, 192, 193, 194, 195, 201, 202, 209, 210, 225, 242, 243, 285, 286, 319, 497, 516, 999];
/// Error codes for exceeded limits of time, memory or partitions. A smaller batch may succeed.
const OF_SIZE: [u32; 3] = [159, 241, TOO_MANY_PARTS];
const TOO_MANY_PARTS: u32 = 252;
/// Error codes for wrong syntax and an unknown setting, with which servers before version 22 refuse a deduplication token.
const OF_OLD_SERVER: [u32; 2] = [62, 115];
/// Time after which a deduplication token is tried again with an old server, because it may have been upgraded.
const OLD_SERVER_TIME: Duration = Duration::from_secs(600);
const JSON_FORMAT: &str = "FORMAT JSONEachRow\n";

#[rustfmt::skip]
pub const BACKEND_CLICKHOUSE: ResourceType = ResourceType {
    name: "backend_clickhouse",
    provider: "emqx_backend_clickhouse",
    title: ["ClickHouse", "ClickHouse"],
    description: ["A ClickHouse database.", "ClickHouse 数据库。"],
    fields: &[
        Field { description: ["The URL of the HTTP or HTTPS interface.", "HTTP 或 HTTPS 接口的 URL。"], ..SERVER }.default("http://127.0.0.1:8123"),
        DATABASE.default("default"), Field { name: "user", ..USERNAME }.default(""), Field { name: "key", ..PASSWORD },
        POOL_SIZE, REQUEST_TIMEOUT, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open,
};

pub const DATA_TO_CLICKHOUSE: ActionType = ActionType {
    name: "data_to_clickhouse",
    app: BACKEND_CLICKHOUSE.provider,
    category: "data_persist",
    for_events: "$any",
    title: ["Data to ClickHouse", "保存到 ClickHouse"],
    description: ["Inserts a row for each result.", "为每个结果插入一行。"],
    resource_types: &[BACKEND_CLICKHOUSE.name],
    fields: &[SQL, INSERT_NULL, INSERT_MODE, SYNC_TIMEOUT],
    behaviour: Behaviour::Send(compile::<ClickHouse>),
};

pub(super) struct ClickHouse {
    api: ApiClient,
    /// The path and query of all requests.
    target: String,
    /// The time at which the server last refused a deduplication token.
    found_old: Mutex<Option<Instant>>,
}

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let (size, limit) = (config.number("pool_size") as usize, config.duration("request_timeout"));
    let (user, key) = (config.text("user"), config.text("key"));
    let api = ApiClient::new(config.text("server").trim(), &environment.tls(config)?, size, limit)?;
    let api = api.with_basic_auth(if user.is_empty() && !key.is_empty() { "default" } else { user }, key)?;
    // Without `wait_end_of_query`, the server may send the HTTP status before the query has finished.
    let target = format!("/?{}", encode_query(&[("database", config.text("database")), ("wait_end_of_query", "1")]));
    Ok(Arc::new(SqlSink::new(Arc::new(ClickHouse { api, target, found_old: Mutex::default() }), size)))
}

impl SqlDatabase for ClickHouse {
    const FORMAT: Format = Format::ClickHouse;
    const DIALECT: Dialect = Dialect::ClickHouse;

    async fn write(&self, rows: &Rows<'_>) -> Result<usize, WriteError> {
        let body = insert_body(rows).ok_or_else(|| ErrorClass::Value.into_error(FOREIGN.into()))?;
        let is_old = self.found_old.lock().is_some_and(|at| at.elapsed() < OLD_SERVER_TIME);
        if !is_old {
            let reply = self.post(&self.target, with_deduplication_token(rows, &body)).await?;
            if !may_lack_dedup_tokens(&reply) {
                return self.check_reply(&reply, "").map(|()| rows.count());
            }
        }
        let reply = self.post(&format!("{}&insert_deduplicate=0", self.target), body).await?;
        // The server counts as too old for deduplication tokens only if the error disappears without the token. A faulty
        // statement fails with and without it.
        if !is_old && !may_lack_dedup_tokens(&reply) {
            *self.found_old.lock() = Some(Instant::now());
        }
        self.check_reply(&reply, "").map(|()| rows.count())
    }

    async fn check(&self) -> Result<(), String> {
        self.run_query(b"SELECT 1".into(), "1").await.map_err(|error| error.why)
    }
}

impl ClickHouse {
    async fn run_query(&self, body: Vec<u8>, expected: &str) -> Result<(), WriteError> {
        self.check_reply(&self.post(&self.target, body).await?, expected)
    }

    async fn post(&self, target: &str, body: Vec<u8>) -> Result<Reply, WriteError> {
        self.api
            .send("POST", target, &[], body)
            .await
            .map_err(|why| if is_timeout(&why) { ErrorClass::Timeout } else { ErrorClass::Server }.into_error(why))
    }

    /// Checks the response. An unexpected body is an error that occurred after the status was sent, or comes from another
    /// server.
    fn check_reply(&self, reply: &Reply, expected: &str) -> Result<(), WriteError> {
        if reply.status == 200 && reply.body.trim() == expected {
            return Ok(());
        }
        Err(classify_error(reply).into_error(self.api.describe_error(reply.status, &reply.body)))
    }
}

fn may_lack_dedup_tokens(reply: &Reply) -> bool {
    parse_error_code(&reply.body).is_some_and(|code| OF_OLD_SERVER.contains(&code))
}

fn parse_error_code(body: &str) -> Option<u32> {
    body.strip_prefix("Code: ")?.split(['.', ',']).next()?.parse().ok()
}

/// Adds a deduplication token to the `SETTINGS` of the statement in `body`, unless the statement already sets one.
pub(super) fn with_deduplication_token(rows: &Rows<'_>, body: &[u8]) -> Vec<u8> {
    let [head, ..] = rows.statement.split_at_row().unwrap_or_default();
    let start = head.strip_suffix(JSON_FORMAT).unwrap_or_else(|| head.trim_end_matches(char::is_alphabetic));
    let words = tokenize(start, Dialect::ClickHouse).unwrap_or_default();
    if words.iter().any(|word| word.is_any_of(&["insert_deduplication_token"])) {
        return body.to_vec();
    }
    let mut hash = Xxh3::new();
    rows.ids.iter().for_each(|id| hash.update(id));
    hash.update(body);
    // Early stored records have no id. They get a random token, because a duplicate is better than a skipped insert.
    if rows.ids.len() < rows.count() {
        hash.update(&platform::random::bytes::<16>());
    }
    let has_settings = words.iter().any(|word| word.depth == 0 && word.is_any_of(&["="]));
    let before = if has_settings { "," } else { " SETTINGS" };
    let start_text = format!("{}{before} insert_deduplication_token = '{:032x}' ", start.trim_end(), hash.digest128());
    [start_text.as_bytes(), &body[start.len()..]].concat()
}

/// Classifies an error mainly by its ClickHouse code, because older servers answer most errors with status 500.
pub(super) fn classify_error(Reply { status, body }: &Reply) -> ErrorClass {
    match (parse_error_code(body), status) {
        (Some(TOO_MANY_PARTS), _) if !body.contains("Too many partitions") => ErrorClass::Server,
        (Some(code), _) if OF_VALUE.contains(&code) => ErrorClass::Value,
        (Some(code), _) if OF_STATEMENT.contains(&code) => ErrorClass::Statement,
        (Some(code), _) if OF_SERVER.contains(&code) => ErrorClass::Server,
        (Some(code), _) if OF_SIZE.contains(&code) => ErrorClass::Timeout,
        (None, 413) => ErrorClass::Value,
        (None, 429 | 502..=504) => ErrorClass::Server,
        _ => ErrorClass::Unknown,
    }
}

/// Returns the request body: the statement with its rows. Returns `None` if the statement is not an `INSERT`.
pub(super) fn insert_body(rows: &Rows<'_>) -> Option<Vec<u8>> {
    let [head, row, _] = rows.statement.split_at_row()?;
    let (pieces, is_json) = (Vec::from_iter(row.split(Statement::PARAMETER)), row.starts_with('{'));
    let mut out = head.as_bytes().to_vec();
    for (index, parameters) in rows.iter_rows().enumerate() {
        if index > 0 {
            out.push(if is_json { b'\n' } else { b',' });
        }
        out.extend_from_slice(pieces[0].as_bytes());
        for (Parameter { kind, bytes }, piece) in parameters.iter().zip(&pieces[1..]) {
            match kind {
                ParameterKind::Text if is_json => write_string(bytes, b'"', b"\\u00", &mut out),
                _ if is_json => out.extend_from_slice(bytes),
                _ => write_literal(*kind, bytes, &mut out),
            }
            out.extend_from_slice(piece.as_bytes());
        }
    }
    Some(out)
}

fn write_literal(kind: ParameterKind, bytes: &[u8], out: &mut Vec<u8>) {
    match kind {
        ParameterKind::Null => out.extend_from_slice(b"NULL"),
        ParameterKind::Boolean => out.push(if bytes == b"true" { b'1' } else { b'0' }),
        ParameterKind::Number | ParameterKind::Operand => {
            // Two minus signs would begin a comment.
            out.extend(out.ends_with(b"-").then_some(b' '));
            out.extend_from_slice(bytes);
        }
        ParameterKind::Array => match serde_json::from_slice(bytes) {
            Ok(array) => write_json_as_literal(&array, out),
            Err(_) => write_literal(ParameterKind::Text, bytes, out),
        },
        ParameterKind::Text | ParameterKind::Object => write_string(bytes, b'\'', b"\\x", out),
    }
}

/// Writes a JSON value as an SQL literal. The recursion is safe, because the JSON parser limits the depth.
fn write_json_as_literal(item: &Value, out: &mut Vec<u8>) {
    let kind = match item {
        Value::Array(items) => {
            out.push(b'[');
            for (index, item) in items.iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                write_json_as_literal(item, out);
            }
            return out.push(b']');
        }
        Value::String(text) => return write_literal(ParameterKind::Text, text.as_bytes(), out),
        Value::Null => ParameterKind::Null,
        Value::Bool(_) => ParameterKind::Boolean,
        Value::Number(_) => ParameterKind::Number,
        Value::Object(_) => ParameterKind::Object,
    };
    write_literal(kind, item.to_string().as_bytes(), out);
}

/// Writes a quoted string. Quotes, backslashes and control bytes become `escape` and two hex digits; other bytes stay, even
/// in JSON.
fn write_string(text: &[u8], quote: u8, escape: &[u8], out: &mut Vec<u8>) {
    out.push(quote);
    for &byte in text {
        if byte == quote || byte == b'\\' || byte < b' ' {
            out.extend_from_slice(escape);
            out.extend([byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]));
        } else {
            out.push(byte);
        }
    }
    out.push(quote);
}
