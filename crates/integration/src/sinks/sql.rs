//! The sinks for SQL databases. An action is a statement with placeholders, and each placeholder becomes a parameter.
//!
//! `lexer` and `syntax` parse the statement once, `action` creates the records, and `sink` writes them. Each database has
//! its own file.

mod action;
mod clickhouse;
mod form;
mod lexer;
mod mysql;
mod postgresql;
mod probe;
mod sink;
mod syntax;
#[cfg(test)]
mod tests;

pub use clickhouse::{BACKEND_CLICKHOUSE, DATA_TO_CLICKHOUSE};
pub use form::{INSERT_NULL, SYNC_TIMEOUT};
pub use mysql::{BACKEND_MYSQL, DATA_TO_MYSQL};
pub use postgresql::{BACKEND_PGSQL, BACKEND_TIMESCALE, DATA_TO_PGSQL, DATA_TO_TIMESCALEDB, TIMESCALEDB};

/// Returns the templates in the SQL statement of an action. Placeholders in SQL comments are ignored.
pub fn templates_in(action: &str, sql: &str) -> Vec<String> {
    let dialect = match action {
        name if name == DATA_TO_CLICKHOUSE.name => lexer::Dialect::ClickHouse,
        name if name == DATA_TO_MYSQL.name => lexer::Dialect::Mysql,
        _ => lexer::Dialect::Postgresql,
    };
    let parameters = syntax::parse(sql, dialect).into_iter().flat_map(|parsed| parsed.parameters);
    parameters.map(|(template, _)| template).collect()
}
