//! MySQL or PostgreSQL as a named source. Columns count by their names.

use config::template::{self, Part, Placeholder};
use config::{HashScheme, SourcePurpose, SqlSource};
use connectors::sql::{Account, Database, Pool, Table, Value};
use connectors::{Fault, TimeLimits};
use model::access::Verdict;
use serde_json::Value as Json;

use super::answers::{StoredUser, first_match, is_true, pass_on, pass_on_binary_password};
use super::remote::{Explained, Remote, database_servers};
use super::values::Values;
use crate::back_end::{BackEndFuture, LoginAnswer, tenant_fields};

pub(super) struct Sql<D: Database> {
    pool: Pool<D>,
    query: String,
    /// The placeholder of each parameter, as it is written.
    parameters: Vec<String>,
    password_hash: HashScheme,
    limits: TimeLimits,
}

impl<D: Database> Sql<D> {
    pub fn new(settings: &SqlSource, purpose: SourcePurpose) -> Result<Sql<D>, String> {
        let database = &settings.database;
        let (servers, limits) = database_servers(database)?;
        let username = database.username.clone().unwrap_or_default();
        let account = Account { database: database.name.clone(), username, password: database.password.clone() };
        let (query, parameters) = parameterize(&settings.query, purpose, D::placeholder);
        let pool = Pool::new(account, &servers, database.connection.pool_size);
        Ok(Sql { pool, query, parameters, password_hash: database.password_hash, limits })
    }

    /// Returns `None` if the query takes a password that is no text.
    async fn look_up(&self, values: Values<'_>) -> Result<Option<Table>, Fault> {
        let texts: Option<Vec<String>> = self.parameters.iter().map(|written| values.text(written)).collect();
        let Some(texts) = texts else { return Ok(None) };
        let parameters: Vec<Option<&str>> = texts.iter().map(|text| Some(text.as_str())).collect();
        self.pool.look_up(&self.query, &parameters).await.map(Some)
    }
}

/// Replaces each placeholder, with the quotes around it, by a parameter.
fn parameterize(setting: &str, purpose: SourcePurpose, parameter: impl Fn(usize) -> String) -> (String, Vec<String>) {
    let (mut query, mut parameters) = (String::new(), Vec::new());
    let (mut parts, mut skips_quote) = (template::parts(setting).peekable(), false);
    while let Some(part) = parts.next() {
        match part {
            Part::Text(text) => query += &text[usize::from(std::mem::take(&mut skips_quote))..],
            Part::Unknown(text) => query += text,
            Part::Value(Placeholder::Password, text) if purpose == SourcePurpose::Acl => query += text,
            Part::Value(_, written) => {
                let after = if let Some(Part::Text(text)) = parts.peek() { *text } else { "" };
                skips_quote = ['"', '\''].into_iter().any(|quote| query.ends_with(quote) && after.starts_with(quote));
                query.truncate(query.len() - usize::from(skips_quote));
                parameters.push(written.to_owned());
                query += &parameter(parameters.len());
            }
        }
    }
    (query, parameters)
}

fn to_json(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Boolean(truth) => (*truth).into(),
        Value::Integer(number) => (*number).into(),
        Value::Decimal(text) => value.number().map_or_else(|| text.as_str().into(), Json::from),
        Value::Text(text) => text.as_str().into(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into(),
    }
}

impl<D: Database> Remote for Sql<D> {
    fn bypassed_server(&self) -> Option<String> {
        self.pool.bypassed_server()
    }

    fn limits(&self) -> TimeLimits {
        self.limits
    }

    fn login<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
        Box::pin(async move {
            let Some(table) = self.look_up(values).await? else { return Ok(pass_on_binary_password()) };
            let Some(row) = table.rows.first() else { return Ok(pass_on("the query returns no row")) };
            let column = |name: &str| row.get(table.columns.iter().rposition(|known| known == name)?);
            let hash = match column("password_hash").or_else(|| column("password")) {
                None => Err("the query has no column password_hash".to_owned()),
                // With `select count(*)`, every client would have the password 0.
                Some(Value::Integer(_) | Value::Decimal(_)) => Err("the column password_hash is a number".to_owned()),
                Some(hash) => hash.bytes("password_hash"),
            };
            let Some(hash) = hash.map_err(Fault::BadAnswer)? else { return Ok(pass_on("password_hash is NULL")) };
            let salt = column("salt").map_or(Ok(None), |salt| salt.bytes("salt")).map_err(Fault::BadAnswer)?;
            let is_superuser = column("is_superuser").is_some_and(|value| is_true(&to_json(value)));
            let grant = tenant_fields::from_columns(table.columns.iter().zip(row.iter().map(to_json)));
            let user = StoredUser { hash: &hash, salt: salt.as_deref(), is_superuser, grant };
            user.check(self.password_hash, values.password).await
        })
    }

    fn authorize<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
        Box::pin(async move {
            let table = self.look_up(values).await?.unwrap_or_default();
            let rule = |row: &Vec<Value>| table.columns.iter().cloned().zip(row.iter().map(to_json)).collect();
            Ok(first_match(table.rows.iter().chain(&table.later_rows).map(rule), values))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_become_parameters_and_lose_their_quotes() {
        let setting = r#"select ${x}, '${$}' where a = ${username} or b = "${clientid}" or c = '${password}'"#;
        let (query, parameters) = parameterize(setting, SourcePurpose::Login, |number| format!("${number}"));
        assert_eq!(query, "select ${x}, '$' where a = $1 or b = $2 or c = $3");
        assert_eq!(parameters, ["${username}", "${clientid}", "${password}"]);
        assert_eq!(parameterize("'${password}'", SourcePurpose::Acl, |_| "?".into()).0, "'${password}'");
    }
}
