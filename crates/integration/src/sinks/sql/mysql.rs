//! MySQL and MariaDB.

use connectors::mysql::Mysql;
use connectors::sql::{Rows, WriteError, WritePool};

use super::action::compile;
use super::form::{DATABASE, INSERT_MODE, INSERT_NULL, SERVER, SQL, SYNC_TIMEOUT, USERNAME, open};
use super::lexer::Dialect;
use super::sink::SqlDatabase;
use crate::component::{ActionType, Behaviour, ResourceType};
use crate::environment::{CACERTFILE, CERTFILE, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::Field;
use crate::sinks::data::Format;
use crate::sinks::servers::{PASSWORD, POOL_SIZE, REQUEST_TIMEOUT, SSL};

#[rustfmt::skip]
pub const BACKEND_MYSQL: ResourceType = ResourceType {
    name: "backend_mysql",
    provider: "emqx_backend_mysql",
    title: ["MySQL", "MySQL"],
    description: ["A MySQL or MariaDB database.", "MySQL 或 MariaDB 数据库。"],
    fields: &[
        SERVER.default("127.0.0.1:3306"), DATABASE.default("mqtt").required(), Field { name: "user", ..USERNAME }, PASSWORD,
        POOL_SIZE, REQUEST_TIMEOUT, SSL, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open: |config, environment| open::<Mysql>(config, environment, 3306),
};

pub const DATA_TO_MYSQL: ActionType = ActionType {
    name: "data_to_mysql",
    app: BACKEND_MYSQL.provider,
    category: "data_persist",
    for_events: "$any",
    title: ["Data to MySQL", "保存到 MySQL"],
    description: ["Runs a statement for each result.", "为每个结果执行一条 SQL 语句。"],
    resource_types: &[BACKEND_MYSQL.name],
    fields: &[SQL, INSERT_NULL, INSERT_MODE, SYNC_TIMEOUT],
    behaviour: Behaviour::Send(compile::<WritePool<Mysql>>),
};

impl SqlDatabase for WritePool<Mysql> {
    const FORMAT: Format = Format::Mysql;
    const DIALECT: Dialect = Dialect::Mysql;

    async fn write(&self, rows: &Rows<'_>) -> Result<usize, WriteError> {
        WritePool::write(self, rows).await
    }

    async fn check(&self) -> Result<(), String> {
        WritePool::check(self).await
    }
}
