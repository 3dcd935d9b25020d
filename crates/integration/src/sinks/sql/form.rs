//! The parameters that SQL databases share.

use std::sync::Arc;

use connectors::sql::{Account, Database, WritePool};

use super::sink::{SqlDatabase, SqlSink};
use crate::delivery::Sink;
use crate::environment::Environment;
use crate::form::{Field, FieldKind, Params};
use crate::sinks::servers::{addresses, secret, servers, tls};

pub(super) const SERVER: Field =
    Field::new("server", FieldKind::Text, ["Server", "服务器"], ["`HOST` or `HOST:PORT`.", "`HOST` 或 `HOST:PORT`。"])
        .required();
pub(super) const DATABASE: Field =
    Field::new("database", FieldKind::Text, ["Database", "数据库"], ["The name of the database.", "数据库名称。"]);
pub(super) const USERNAME: Field =
    Field::new("username", FieldKind::Text, ["User name", "用户名"], ["The account of the nodes.", "节点使用的账号。"]);

#[rustfmt::skip]
pub(super) const SQL: Field = Field::new("sql", FieldKind::LongText, ["Statement", "SQL 语句"],
    ["One statement. Placeholders stand for values, with or without quotes.", "一条 SQL 语句。占位符代表值，可带引号，也可不带。"])
    .default("INSERT INTO messages (clientid, topic, payload) VALUES (${clientid}, ${topic}, ${payload})").required();
#[rustfmt::skip]
pub const INSERT_NULL: Field = Field::new("sql_insert_null", FieldKind::Flag, ["Missing is NULL", "缺失值写为 NULL"],
    ["A missing value becomes NULL instead of the text `undefined`.", "缺失的值写为 NULL，而不是文本 `undefined`。"]).default("true").advanced();
#[rustfmt::skip]
pub(super) const INSERT_MODE: Field = Field::new("insert_mode", FieldKind::Choice(&["async", "sync"]), ["Mode", "写入模式"],
    ["With `sync` the PUBACK waits for the first answer of the database.", "`sync` 表示 PUBACK 等待数据库的首次应答。"]).default("async");
#[rustfmt::skip]
pub const SYNC_TIMEOUT: Field = Field::new("sync_timeout", FieldKind::Number(0, 3_600_000), ["Sync timeout", "同步超时"],
    ["Milliseconds that a PUBACK may wait with `sync`.", "`sync` 模式下 PUBACK 最长等待的毫秒数。"]).default("5000");

/// Prepares the connections to PostgreSQL or MySQL.
pub(super) fn open<D: Database>(
    config: &Params,
    environment: &Environment,
    default_port: u16,
) -> Result<Arc<dyn Sink>, String>
where
    WritePool<D>: SqlDatabase,
{
    let address = addresses(config, "server", default_port).ok().filter(|all| all.len() == 1);
    let address = address.ok_or("server must be one HOST or HOST:PORT")?;
    let limit = config.duration("request_timeout");
    if !(100..=3_600_000).contains(&limit.as_millis()) {
        return Err("request_timeout must be from 100ms to 1h".into());
    }
    let given = |name| Some(config.text(name)).filter(|text| !text.is_empty());
    let account = Account {
        database: config.text("database").to_owned(),
        username: given("user").or(given("username")).ok_or("the user name is missing")?.to_owned(),
        password: secret(config, "password"),
    };
    let server = servers(&address, tls(config, environment)?, limit)?.remove(0);
    let size = config.number("pool_size") as usize;
    Ok(Arc::new(SqlSink::new(Arc::new(WritePool::<D>::new(account, server, size)), size)))
}
