//! PostgreSQL, and its extension TimescaleDB.

use connectors::pgsql::Postgresql;
use connectors::sql::{Rows, WriteError, WritePool};

use super::action::compile;
use super::form::{DATABASE, INSERT_MODE, INSERT_NULL, SERVER, SQL, SYNC_TIMEOUT, USERNAME, open};
use super::lexer::Dialect;
use super::sink::SqlDatabase;
use crate::component::{ActionType, Behaviour, ResourceType};
use crate::environment::{CACERTFILE, CERTFILE, KEYFILE, SERVER_NAME, VERIFY};
use crate::sinks::data::Format;
use crate::sinks::servers::{PASSWORD, POOL_SIZE, REQUEST_TIMEOUT, SSL};

#[rustfmt::skip]
pub const BACKEND_PGSQL: ResourceType = ResourceType {
    name: "backend_pgsql",
    provider: "emqx_backend_pgsql",
    title: ["PostgreSQL", "PostgreSQL"],
    description: ["A PostgreSQL database, also behind PgBouncer.", "PostgreSQL 数据库，也可经由 PgBouncer 连接。"],
    fields: &[
        SERVER.default("127.0.0.1:5432"), DATABASE.default("mqtt").required(), USERNAME.required(), PASSWORD,
        POOL_SIZE, REQUEST_TIMEOUT, SSL, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open: |config, environment| open::<Postgresql>(config, environment, 5432),
};

pub const DATA_TO_PGSQL: ActionType = ActionType {
    name: "data_to_pgsql",
    app: BACKEND_PGSQL.provider,
    category: "data_persist",
    for_events: "$any",
    title: ["Data to PostgreSQL", "保存到 PostgreSQL"],
    description: ["Runs a statement for each result.", "为每个结果执行一条 SQL 语句。"],
    resource_types: &[BACKEND_PGSQL.name],
    fields: &[SQL, INSERT_NULL, INSERT_MODE, SYNC_TIMEOUT],
    behaviour: Behaviour::Send(compile::<WritePool<Postgresql>>),
};

pub const TIMESCALEDB: ResourceType = ResourceType {
    name: "timescaledb",
    title: ["TimescaleDB", "TimescaleDB"],
    description: ["A PostgreSQL database with TimescaleDB.", "带有 TimescaleDB 扩展的 PostgreSQL 数据库。"],
    ..BACKEND_PGSQL
};

pub const BACKEND_TIMESCALE: ResourceType = ResourceType {
    name: "backend_timescale",
    title: ["Timescale", "Timescale"],
    description: ["Another name for `timescaledb`.", "`timescaledb` 的别名。"],
    ..BACKEND_PGSQL
};

pub const DATA_TO_TIMESCALEDB: ActionType = ActionType {
    name: "data_to_timescaledb",
    title: ["Data to TimescaleDB", "保存到 TimescaleDB"],
    resource_types: &[TIMESCALEDB.name, BACKEND_TIMESCALE.name],
    ..DATA_TO_PGSQL
};

impl SqlDatabase for WritePool<Postgresql> {
    const FORMAT: Format = Format::Pgsql;
    const DIALECT: Dialect = Dialect::Postgresql;

    async fn write(&self, rows: &Rows<'_>) -> Result<usize, WriteError> {
        WritePool::write(self, rows).await
    }

    async fn check(&self) -> Result<(), String> {
        WritePool::check(self).await
    }
}
